// One round of requests to the other voters, which is the only way in which a detector learns of them. Each detector
// decides when it needs a round, so a healthy member asks nobody.
import type { ClusterMember } from "../../core/cluster/membership.ts";
import type { PeerReports, Report } from "../network/peer-reports.ts";
import type { Replica } from "../replica.ts";

/** `silent` is the number of members that were asked, and have not reported. */
export type Round = { readonly reports: readonly Report[]; readonly silent: number };

type IsEnough = (reports: readonly Report[]) => boolean;

export type RoundOptions = {
  /** See PeerReports. */
  readonly ageMillisMax?: number;
  readonly onReport?: (report: Report) => void;
  /** Once the reports so far are enough, the other members get only one more heartbeat interval. */
  readonly isEnough?: IsEnough;
};

type Host = Pick<Replica, "clock" | "options">;

export class Polling {
  readonly #host: Host;
  readonly #reports: PeerReports;

  constructor(host: Host, reports: PeerReports) {
    this.#host = host;
    this.#reports = reports;
  }

  async round(members: readonly ClusterMember[], options: RoundOptions = {}): Promise<Round> {
    const { isEnough } = options;
    const reports = await (isEnough === undefined
      ? this.#reports.refresh(members, options)
      : this.#untilEnough(members, options, isEnough));
    return { reports, silent: members.length - reports.length };
  }

  #untilEnough(
    members: readonly ClusterMember[],
    options: RoundOptions,
    isEnough: IsEnough,
  ): Promise<Report[]> {
    const { clock } = this.#host;
    const arrived: Report[] = [];
    return new Promise((resolve, reject) => {
      const onReport = (report: Report): void => {
        options.onReport?.(report);
        if (arrived.push(report) < members.length && isEnough(arrived))
          clock.after(this.#host.options.heartbeatMillis, () => resolve([...arrived]));
      };
      this.#reports.refresh(members, { ...options, onReport }).then(resolve, reject);
    });
  }
}
