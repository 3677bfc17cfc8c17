// What a member that is slow, or has a full disk or full memory, asks the other voters, to learn whether the cluster can
// do without it. Cairn members report in the headers of /version. An etcd member exits when it runs out of disk or memory,
// so any response from it shows that it has both.
import { hexId } from "../../core/cluster/ids.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { rankSuccessors } from "../../core/cluster/successor.ts";
import type { CairnTraits } from "../network/transport.ts";
import { peerTimeoutMillis } from "../options.ts";
import type { Replica } from "../replica.ts";

export const ASK_INTERVAL_MILLIS = 2000;
const ASK_TIMEOUT_MILLIS = 1500;
/** A restarting member does not respond for a moment, so silence counts only after this many consecutive rounds. */
export const ROUNDS_BEFORE_ALARM = 2;

/** `cairn` is undefined for an etcd member. */
export type Report = ClusterMember & { readonly cairn: CairnTraits | undefined };

export function askTimeoutMillis({ options }: Pick<Replica, "options">): number {
  return peerTimeoutMillis(options, ASK_TIMEOUT_MILLIS);
}

/** Resolves to the reports of the members that respond in time. `onReport` gets each as it arrives. */
export async function askVoters(
  replica: Replica,
  voters: readonly ClusterMember[],
  onReport?: (report: Report) => void,
): Promise<Report[]> {
  const reports = await Promise.all(
    voters.map((voter) =>
      replica.network.peers.versions(voter.peerUrls, askTimeoutMillis(replica)).then(
        ({ cairn }): Report => {
          const report = { ...voter, cairn };
          onReport?.(report);
          return report;
        },
        () => undefined,
      ),
    ),
  );
  return reports.filter((report) => report !== undefined);
}

/**
 * How many voters respond to the leader, although they have sent this member no report. The cluster has not lost them, so
 * their silence is no reason for an alarm. The leader counts this member, and the reports count the leader instead.
 */
export function reachedOnlyByLeader(reports: readonly Report[]): number {
  return Math.max(0, ...reports.map(({ cairn }) => (cairn?.health?.followers ?? 0) - reports.length));
}

export function canLead({ cairn }: Report): boolean {
  return cairn?.deviceFull !== true && cairn?.memory?.isOut !== true;
}

/** The best of the connected `voters`. Replicas on a journal acknowledge nothing, so there the oldest connection wins. */
export function successorAmong<T extends ClusterMember>(
  { engine, network, localId }: Replica,
  voters: readonly T[],
): T | undefined {
  const progress = engine.progress();
  const candidates = voters.flatMap((voter) => {
    const since = voter.id === localId ? undefined : network.transport.activeSince(voter.id);
    if (since === undefined) return [];
    const { match = 0, arrival = since } = progress.get(voter.id) ?? {};
    return { voter, isFit: true, match, arrival };
  });
  return rankSuccessors(candidates)[0]?.voter;
}

/** On a leader, transfers leadership to the best candidate. Call it again to retry a failed attempt. */
export type HandOver = (candidates: readonly Report[], why: string) => void;

/** `prepare` may propose the last entries of this leader. */
export function handingOver(replica: Replica, prepare: () => void): HandOver {
  return (candidates, why) => {
    const { engine, logger } = replica;
    const to = engine.isLeader ? successorAmong(replica, candidates) : undefined;
    if (to === undefined) return;
    logger.warn(`transferring leadership; ${why}`, { "transferee-member-id": hexId(to.id) });
    prepare();
    // The last entry may wait for a running fsync, and then for its own.
    engine.transferLeader(to.id, 2 * (to.cairn?.health?.diskMillis ?? 0));
  };
}
