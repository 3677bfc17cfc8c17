// The switches for those rules of docs/design/replication.md that are no part of their own. A server has all of them on.
// Only the simulation turns them off, for the members that behave like etcd.

export type Rules = {
  /** Raft goes on while the log is flushed. */
  readonly flushesInBackground: boolean;
  /** A forwarded proposal waits for a leader that takes it. */
  readonly holdsForwardedProposals: boolean;
  /** A membership change waits until the leader can apply it, and is dropped if its check is outdated by then. */
  readonly guardsMembershipChanges: boolean;
  /** While a leader probes, the responses to its heartbeats wait for the disk. */
  readonly holdsHeartbeatResponses: boolean;
  /** A repeated acknowledgement waits for a newer one. */
  readonly mergesAcknowledgements: boolean;
  /** The member detects a stalled or slow disk, and a lack of CPU time or memory. */
  readonly watchesHealth: boolean;
  /** An unhealthy leader transfers its leadership. */
  readonly handsOver: boolean;
  /** A new leader's renewal keeps the time that covers the renewals of its predecessor. */
  readonly keepsLeaseOverlap: boolean;
};

const ALL_RULES: Rules = {
  flushesInBackground: true,
  holdsForwardedProposals: true,
  guardsMembershipChanges: true,
  holdsHeartbeatResponses: true,
  mergesAcknowledgements: true,
  watchesHealth: true,
  handsOver: true,
  keepsLeaseOverlap: true,
};

export function rulesOf({ rules = ALL_RULES }: { readonly rules?: Rules | undefined }): Rules {
  return rules;
}
