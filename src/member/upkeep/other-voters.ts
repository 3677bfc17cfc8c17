// What a member that is slow, or has a full disk or full memory, asks the other voters, to learn whether the cluster can
// do without it. Cairn members report in the headers of /version. An etcd member exits when it runs out of disk or memory,
// so any response from it shows that it has both.
import type { MemberId } from "../../base/brand.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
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

export function canLead({ cairn }: Report): boolean {
  return cairn?.deviceFull !== true && cairn?.memory?.isOut !== true;
}

/**
 * On a leader, transfers leadership to the most up-to-date candidate. Returns false if there is none. Call it again to
 * retry a failed attempt.
 */
export function handOver(
  { engine, logger, network }: Replica,
  candidates: readonly Report[],
  why: string,
): boolean {
  if (!engine.isLeader) return false;
  const progress = engine.progress();
  let best: MemberId | undefined;
  let most = -1;
  for (const { id } of candidates) {
    const one = progress.get(id);
    if (one === undefined || network.transport.activeSince(id) === undefined || one.match <= most) continue;
    best = id;
    most = one.match;
  }
  if (best === undefined) return false;
  logger.warn(`transferring leadership; ${why}`, { "transferee-member-id": hexId(best) });
  engine.transferLeader(best);
  return true;
}
