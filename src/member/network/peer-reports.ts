// Asks the other members for their versions and conditions, and keeps their last reports. Cairn members report in the
// headers of /version. An etcd member exits when it runs out of disk or memory, so any response shows that it has both.
// Nothing is asked unless a caller needs it, so a healthy follower sends no request.
import type { MemberId } from "../../base/brand.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { peerTimeoutMillis } from "../options.ts";
import type { Replica } from "../replica.ts";
import type { PeerVersions } from "./transport.ts";

const TIMEOUT_MILLIS = 1500;
/** Periodic jobs share a report for this long, which is less than any of their intervals. */
export const SHARED_MILLIS = 500;

export type Report = ClusterMember & PeerVersions;

export type RefreshOptions = {
  /** A request that is younger than this is not repeated, whether or not it has ended. */
  readonly ageMillisMax?: number;
  readonly timeoutMillis?: number;
  readonly onReport?: (report: Report) => void;
  readonly onError?: (id: MemberId, error: unknown) => void;
};

type Asked = { readonly at: number; readonly timeoutMillis: number; readonly report: Promise<Report> };
type Host = Pick<Replica, "clock" | "network" | "options">;

export function askTimeoutMillis({ options }: Pick<Replica, "options">): number {
  return peerTimeoutMillis(options, TIMEOUT_MILLIS);
}

/** Empty for an etcd member, and for one that has not reported. */
export function conditionsOf(report: Report | undefined): readonly string[] {
  return report?.cairn?.conditions ?? [];
}

/**
 * How many voters respond to the leader, although they have sent this member no report. The cluster has not lost them, so
 * their silence is no reason for an alarm. The leader counts this member, and the reports count the leader instead.
 */
export function reachedOnlyByLeader(reports: readonly Report[]): number {
  return Math.max(0, ...reports.map(({ cairn }) => (cairn?.followers ?? 0) - reports.length));
}

export class PeerReports {
  readonly #host: Host;
  /** Like the membership's list of removed ids, these have one entry for each member that there ever was. */
  readonly #latest = new Map<MemberId, Report>();
  readonly #asked = new Map<MemberId, Asked>();

  constructor(host: Host) {
    this.#host = host;
  }

  /** The last report that has arrived, however old. A leader refreshes all of them every four seconds. */
  latest(id: MemberId): Report | undefined {
    return this.#latest.get(id);
  }

  /** Resolves to the reports of the members that respond in time. */
  async refresh(members: readonly ClusterMember[], options: RefreshOptions = {}): Promise<Report[]> {
    const reports = members.map((member) =>
      this.#ask(member, options).then(
        (report) => {
          options.onReport?.(report);
          return report;
        },
        (error: unknown) => void options.onError?.(member.id, error),
      ),
    );
    return (await Promise.all(reports)).filter((report) => report !== undefined);
  }

  #ask(member: ClusterMember, options: RefreshOptions): Promise<Report> {
    const { clock, network } = this.#host;
    const { ageMillisMax = 0, timeoutMillis = askTimeoutMillis(this.#host) } = options;
    const last = this.#asked.get(member.id);
    if (last !== undefined && clock.now() - last.at < ageMillisMax && last.timeoutMillis <= timeoutMillis)
      return last.report;
    const report = network.peers.versions(member.peerUrls, timeoutMillis).then((versions) => {
      const received = { ...member, ...versions };
      this.#latest.set(member.id, received);
      return received;
    });
    this.#asked.set(member.id, { at: clock.now(), timeoutMillis, report });
    return report;
  }
}
