// Leadership transfers, requested by an operator (MoveLeader) or made before a leader stops. Waits until raft has
// completed the transfer, and uses etcd's log lines and errors.
import type { MemberId } from "../../base/brand.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { goDuration } from "../../base/go/duration.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { quorumOf } from "../../core/cluster/quorum.ts";
import { sleep } from "../../ports/clock.ts";
import { countConnected } from "../network/connectivity.ts";
import { requestTimeoutMillis } from "../options.ts";
import type { Replica } from "../replica.ts";

type Host = Pick<
  Replica,
  "clock" | "engine" | "localId" | "logger" | "membership" | "network" | "options" | "stopped"
>;

/**
 * Resolves when `to` is the leader, or with the error for the client. Call only on the leader. Returns "unhealthy
 * cluster" early once `isFutile` is true.
 */
export async function transferLeadership(
  replica: Host,
  to: MemberId,
  timeoutMillis: number,
  isFutile?: () => boolean,
): Promise<EtcdError | undefined> {
  const { membership, engine, clock, logger, options } = replica;
  const target = membership.member(to);
  if (target === undefined || target.isLearner) return errors.badLeaderTransferee;
  const from = engine.leader;
  const local = { "local-member-id": hexId(replica.localId) };
  logger.info("leadership transfer starting", {
    ...local,
    "current-leader-member-id": hexId(from),
    "transferee-member-id": hexId(to),
  });
  const started = clock.now();
  engine.transferLeader(to);
  while (engine.leader !== to) {
    if (clock.now() - started >= timeoutMillis) return errors.timeoutLeaderTransfer;
    if (replica.stopped) return errors.stopped;
    if (isFutile?.()) return errors.unhealthy;
    await sleep(clock, options.heartbeatMillis);
  }
  logger.info("leadership transfer finished", {
    ...local,
    "old-leader-member-id": hexId(from),
    "new-leader-member-id": hexId(to),
    took: goDuration(clock.now() - started),
  });
  return undefined;
}

/**
 * Transfers leadership before the leader stops, so that the others need not wait for an election timeout. `successor`
 * is re-evaluated during the wait: a peer that has just stopped still looks connected for a moment, and waiting for it
 * would delay the shutdown by seven seconds.
 */
export async function transferBeforeStop(
  replica: Host,
  successor: () => MemberId | undefined,
): Promise<void> {
  const { engine, membership, logger, localId, options, clock } = replica;
  const fields = { "local-member-id": hexId(localId), "current-leader-member-id": hexId(engine.leader) };
  if (!engine.isLeader) {
    logger.info("skipped leadership transfer; local server is not leader", fields);
    return;
  }
  if (membership.voters.length <= 1) {
    logger.info("skipped leadership transfer for single voting member cluster", fields);
    return;
  }
  const deadline = clock.now() + requestTimeoutMillis(options);
  const electable = () => (isQuorumConnected(replica) ? successor() : undefined);
  const isLedByAnother = () => !engine.isLeader && engine.leader !== 0n;
  let error: EtcdError | undefined = errors.unhealthy;
  while (error === errors.unhealthy && engine.isLeader) {
    const to = electable();
    if (to === undefined) break;
    const isGone = () =>
      replica.network.transport.activeSince(to) === undefined || !isQuorumConnected(replica);
    const isFutile = () => isGone() || isLedByAnother();
    error = await transferLeadership(replica, to, deadline - clock.now(), isFutile);
  }
  if (error === undefined) return;
  logger.warn("leadership transfer failed", { "local-member-id": hexId(localId), error: error.message });
}

function isQuorumConnected({ engine, membership, network, localId }: Host): boolean {
  const { voters } = membership;
  const connected = countConnected(network.transport, Number.POSITIVE_INFINITY, localId, voters);
  return connected >= (engine.quorum ?? quorumOf(voters.length));
}
