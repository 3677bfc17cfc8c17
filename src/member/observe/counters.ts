// A member's counters, as plain numbers: counting costs one addition, and the metrics read them on request.
// Operations on keys are counted in core/apply/op-counts.ts.

import type { OnLimit } from "../../base/limits.ts";
import type { ServerCall } from "../../ports/call.ts";

export class Counters {
  /** Set by the server, which logs and counts each limit that is reached. */
  onLimit: OnLimit = () => {};
  readonly watchStreams: Set<{ readonly call: ServerCall; readonly watchCount: number }> = new Set();
  /** Counts client messages on watch streams that could not be decoded. */
  watchReceiveFailures = 0;
  keepAliveReceiveFailures = 0;
  /** Proposals that were refused or timed out, or whose client had left before their result. */
  proposalsFailed = 0;
  slowApplies = 0;
  slowReadIndexes = 0;
  readIndexesFailed = 0;
  /** The heartbeats that this member, as the leader, sent too late: one for each follower. */
  heartbeatsLate = 0;
  leaderChanges = 0;
  leasesGranted = 0;
  leasesRevoked = 0;
  /** Entries that this member has rejected, and that etcd 3.5 or 3.6 may have applied. */
  disputedEntries = 0;
  leasesRenewed = 0;
  leasesExpired = 0;
  learnersPromoted = 0;
  /** Keyed by etcd's message for the reason. */
  readonly promotionsFailed = new Map<string, number>();
  compactedKeys = 0;
  /** The Unix time in seconds at which the last compaction completed; 0 if there was none since the start. */
  lastCompaction = 0;
  /** Snapshots that are being installed. */
  snapshotsApplying = 0;
  /** Requested reclaims (`Defragment`) that are in progress. */
  reclaims = 0;
}
