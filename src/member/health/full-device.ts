// Limits the effect of a full disk. A single member rejects writes (NOSPACE). In a cluster, the other members continue:
// a full follower stops acknowledging once its reserve is used up, and a full leader transfers leadership to a member
// with space. NOSPACE is raised only when the members with space do not form a quorum, because writes would then soon
// block.
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { quorumOf } from "../../core/cluster/quorum.ts";
import type { Timer } from "../../ports/clock.ts";
import { nowAndEvery } from "../job.ts";
import {
  conditionsOf,
  type PeerReports,
  type Report,
  reachedOnlyByLeader,
  SHARED_MILLIS,
} from "../network/peer-reports.ts";
import type { Replica } from "../replica.ts";
import type { AlarmRaiser } from "../upkeep/alarm-raiser.ts";
import { canLead, type Succession } from "./succession.ts";

export const ASK_INTERVAL_MILLIS = 2000;
/** A restarting member does not respond for a moment, so silence counts only after this many consecutive rounds. */
export const ROUNDS_BEFORE_ALARM = 2;

type Parts = {
  readonly alarms: Pick<AlarmRaiser, "spaceChanged">;
  readonly reports: PeerReports;
  readonly succession: Succession;
};

export class FullDevice {
  readonly #replica: Replica;
  readonly #parts: Parts;
  #refusing = false;
  #checksWithoutQuorum = 0;
  #asking = false;
  #timer: Timer | undefined;

  constructor(replica: Replica, parts: Parts) {
    this.#replica = replica;
    this.#parts = parts;
  }

  get #full(): boolean {
    return this.#replica.conditions.has("diskFull");
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Called when the log runs out of space, or has space again. */
  changed(full: boolean): void {
    if (full === this.#full) return;
    this.#replica.conditions.set("diskFull", full);
    this.#checksWithoutQuorum = 0;
    this.#timer?.cancel();
    if (!full) this.#refuseWrites(false);
    else if (!this.#replica.stopped)
      this.#timer = nowAndEvery(
        this.#replica.clock,
        ASK_INTERVAL_MILLIS,
        () => this.#check(),
        (error) => this.#replica.fatal(error),
      );
  }

  #check(): void | Promise<void> {
    const { membership, localId } = this.#replica;
    const others = membership.voters.filter(({ id }) => id !== localId);
    if (others.length === 0) this.#refuseWrites(true);
    else if (!this.#asking) return this.#checkOthers(others);
  }

  async #checkOthers(others: readonly ClusterMember[]): Promise<void> {
    this.#asking = true;
    const reports = await this.#parts.reports.refresh(others, { ageMillisMax: SHARED_MILLIS });
    this.#asking = false;
    if (!this.#full || this.#replica.stopped) return;
    this.#evaluate(reports, others.length - reports.length);
  }

  #evaluate(reports: readonly Report[], silent: number): void {
    const { engine, membership } = this.#replica;
    const isCutOff = !engine.isLeader && !reports.some(({ id }) => id === engine.leader);
    const withSpace = reports.filter((each) => !conditionsOf(each).includes("diskFull"));
    const quorum = engine.quorum ?? quorumOf(membership.voters.length);
    if (withSpace.length + reachedOnlyByLeader(reports) >= quorum) {
      this.#parts.succession.handOver(withSpace.filter(canLead), "the device of this member is full");
      this.#checksWithoutQuorum = 0;
      this.#refuseWrites(false);
    } else if (isCutOff && withSpace.length + silent >= quorum) {
      // The others may be working without this member, which must not come back with an alarm.
      this.#checksWithoutQuorum = 0;
    } else if (++this.#checksWithoutQuorum >= ROUNDS_BEFORE_ALARM) this.#refuseWrites(true);
  }

  #refuseWrites(refusing: boolean): void {
    if (refusing === this.#refusing) return;
    this.#refusing = refusing;
    this.#parts.alarms.spaceChanged(refusing);
  }
}
