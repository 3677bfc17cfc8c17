// Chooses the next leader, for a stop, a removal and an automatic transfer. It uses the reports that this member already
// has, and never waits for a peer.
import type { MemberId } from "../../base/brand.ts";
import { CAIRN_RELEASE } from "../../base/version.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { rankSuccessors } from "../../core/cluster/successor.ts";
import type { MemberProgress } from "../consensus/engine.ts";
import { conditionsOf, type PeerReports, type Report } from "../network/peer-reports.ts";
import type { Replica } from "../replica.ts";
import { rulesOf } from "../rules.ts";
import type { LeaseKeeper } from "../upkeep/lease-keeper.ts";
import { leadershipWith } from "./conditions.ts";

type Host = Pick<Replica, "engine" | "lessor" | "localId" | "logger" | "membership" | "network" | "options">;

/** Whether a leader that cannot go on may hand over to this member. */
export function canLead(report: Report): boolean {
  return leadershipWith(conditionsOf(report)) !== "unfit";
}

export type ConnectedVoter = {
  readonly id: MemberId;
  readonly activeSince: number;
  /** Only a leader knows it. */
  readonly progress: Omit<MemberProgress, "recentActive"> | undefined;
  readonly report: Report | undefined;
};

/** Where acknowledgements are unknown, the oldest connection wins, as in etcd. */
export function chooseSuccessor(voters: readonly ConnectedVoter[]): MemberId | undefined {
  const candidates = voters.map(({ id, activeSince, progress, report }) => ({
    id,
    isFit: leadershipWith(conditionsOf(report)) === "fit",
    match: progress?.match ?? 0,
    arrival: progress?.arrival ?? activeSince,
  }));
  return rankSuccessors(candidates)[0]?.id;
}

type Leases = Pick<LeaseKeeper, "beforeTransfer">;

export class Succession {
  readonly #replica: Host;
  readonly #reports: PeerReports;
  readonly #leases: Leases;
  /** The members for which an earlier leader has vouched that they run this release. */
  #vouched: readonly MemberId[] = [];

  constructor(replica: Host, reports: PeerReports, leases: Leases) {
    this.#replica = replica;
    this.#reports = reports;
    this.#leases = leases;
  }

  /** Call on a new leader. A predecessor that has left lease checkpoints vouches for the members that are down. */
  promoted(): void {
    const { lessor, membership } = this.#replica;
    if (lessor.unsortedLeases().some(({ remainingTtl }) => remainingTtl > 0))
      this.#vouched = membership.members().map(({ id }) => id);
  }

  /** The best of the connected `voters`. */
  best(voters: readonly ClusterMember[] = this.#replica.membership.voters): MemberId | undefined {
    const { engine, network, localId } = this.#replica;
    const progress = engine.progress();
    const connected = voters.flatMap(({ id }) => {
      const activeSince = id === localId ? undefined : network.transport.activeSince(id);
      if (activeSince === undefined) return [];
      return { id, activeSince, progress: progress.get(id), report: this.#reports.latest(id) };
    });
    return chooseSuccessor(connected);
  }

  /** On a leader, transfers leadership to the best candidate. Call it again to retry a failed attempt. */
  handOver(candidates: readonly ClusterMember[], why: string): void {
    const { engine, logger, membership, localId, options } = this.#replica;
    const to = engine.isLeader && rulesOf(options).handsOver ? this.best(candidates) : undefined;
    if (to === undefined) return;
    logger.warn(`transferring leadership; ${why}`, { "transferee-member-id": hexId(to) });
    if (membership.members().every(({ id }) => id === localId || this.#runsThisRelease(id)))
      this.#leases.beforeTransfer();
    // The last entry may wait for a running fsync, and then for its own.
    engine.transferLeader(to, 2 * (this.#reports.latest(to)?.cairn?.slowness?.diskMillis ?? 0));
  }

  #runsThisRelease(id: MemberId): boolean {
    const report = this.#reports.latest(id);
    return report === undefined ? this.#vouched.includes(id) : report.cairn?.version === CAIRN_RELEASE;
  }
}
