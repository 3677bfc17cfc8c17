// Measures a Raft member's disk and CPU, and compares it with the other voters once a second while it is slow.
// degradation-policy.ts and diversion-policy.ts decide what follows.
import { quorumOf } from "../../core/cluster/quorum.ts";
import type { Cpu } from "../../ports/cpu.ts";
import { type Report, SHARED_MILLIS } from "../network/peer-reports.ts";
import type { Slowness } from "../network/transport.ts";
import type { Replica } from "../replica.ts";
import type { Perform } from "./actions.ts";
import {
  compare,
  decideDegradation,
  FIRST_DEGRADATION_STATE,
  isHealthy,
  planRound,
  ROUND_MILLIS,
  type SlowRound,
} from "./degradation-policy.ts";
import { type DiversionObservation, decideDiversion, FIRST_DIVERSION_STATE } from "./diversion-policy.ts";
import type { Polling } from "./polling.ts";
import { stalledMillis } from "./problems.ts";
import { type Resource, SlownessMeter, slowResources } from "./slowness.ts";

type Parts = { readonly cpu: Cpu | undefined; readonly polling: Polling; readonly perform: Perform };

export class Degradation {
  readonly #replica: Replica;
  readonly #parts: Parts;
  readonly #meter: SlownessMeter;
  #state = FIRST_DEGRADATION_STATE;
  #diversion = FIRST_DIVERSION_STATE;
  #roundAt = 0;
  #transferredAt = Number.NEGATIVE_INFINITY;
  #isAsking = false;
  #isReading = false;

  constructor(replica: Replica, parts: Parts) {
    const { clock } = replica;
    this.#replica = replica;
    this.#parts = parts;
    this.#meter = new SlownessMeter(clock.jumps === true ? undefined : parts.cpu, clock.now());
  }

  /** Empty unless this member is degraded. */
  get resources(): readonly Resource[] {
    return this.#state.resources;
  }

  /** Undefined until something has been measured. */
  get slowness(): Slowness | undefined {
    if (this.#roundAt === 0) return undefined;
    return { ...this.#meter.figures(this.#flushingMillis), cores: this.#meter.cores };
  }

  /** Call after each flush of the log. */
  flushed(millis: number): void {
    this.#meter.flushed(millis);
  }

  /** Call once per heartbeat interval, with the time at which the call was due. */
  tick(due: number): void {
    const replica = this.#replica;
    const { clock, membership, options, conditions } = replica;
    const now = clock.now();
    if (clock.jumps !== true) this.#meter.ticked(now - due);
    if (replica.engine.raft!.isHandingOver) this.#transferredAt = now;
    if (now < this.#roundAt || this.#isAsking) return;
    this.#roundAt = now + ROUND_MILLIS - Math.min(options.heartbeatMillis, ROUND_MILLIS) / 2;
    const hasPeers = membership.voters.length > 1 && membership.local?.isLearner === false;
    const hasFlushed = hasPeers && this.#meter.sample(now);
    const plan = planRound({
      slow: hasPeers ? slowResources(this.#meter.figures(this.#flushingMillis)) : [],
      hasUsedDisk: hasFlushed || this.#flushingMillis > 0,
      isDiverting: conditions.has("lagging"),
    });
    if (plan === "ask") this.#round().catch((error: unknown) => replica.fatal(error));
    else if (plan === "not slow") this.#decide(plan);
  }

  get #flushingMillis(): number {
    const { engine, clock } = this.#replica;
    return clock.now() - (engine.flushingSince ?? clock.now());
  }

  get #quorum(): number {
    return quorumOf(this.#replica.membership.voters.length);
  }

  async #round(): Promise<void> {
    const replica = this.#replica;
    const { engine, membership, localId, conditions } = replica;
    this.#isAsking = true;
    this.#read();
    const others = membership.voters.filter(({ id }) => id !== localId);
    const { reports } = await this.#parts.polling.round(others, {
      ageMillisMax: SHARED_MILLIS,
      // A voter that hangs must not stretch the rounds of a member that has the reports of a healthy quorum.
      isEnough: (arrived) => arrived.filter(isHealthy).length >= this.#quorum,
    });
    this.#isAsking = false;
    if (replica.stopped) return;
    const round = this.#observe(reports);
    const { isBehind, hasHealthyQuorum } = compare(this.#state, round);
    this.#decide(round);
    this.#divert({
      isDiverting: conditions.has("lagging"),
      isBehind,
      roundsOutpaced: this.#state.roundsOutpaced,
      isDispensable: hasHealthyQuorum && engine.leader !== 0n,
      lacksCpu: slowResources(round.own).includes("cpu"),
      isWriteStalled: stalledMillis(replica) > 0,
      timeoutError: conditions.timeoutError,
    });
  }

  #observe(reports: readonly Report[]): SlowRound {
    const { engine, conditions, options, clock, log } = this.#replica;
    return {
      ...engine.raft!.replication,
      reports,
      quorum: this.#quorum,
      own: this.slowness!,
      flushingMillis: this.#flushingMillis,
      conditions: conditions.active.map(({ name }) => name),
      electionMillis: options.electionMillis,
      isLeader: engine.isLeader,
      tenureMillis: clock.now() - this.#transferredAt,
      progress: engine.progress(),
      committedIndex: engine.committedIndex,
      lastIndex: log.raft.lastIndex(),
    };
  }

  /** Reads as a client would, so that the lag is known without clients too. */
  #read(): void {
    this.#divert(this.#isReading ? "read is late" : "read has ended");
    if (this.#isReading) return;
    this.#isReading = true;
    const ended = (): void => {
      this.#isReading = false;
    };
    this.#replica.engine.barrier(ended, () => {
      ended();
      this.#divert("read has failed");
    });
  }

  #decide(observation: SlowRound | "not slow"): void {
    const { state, actions } = decideDegradation(this.#state, observation);
    this.#state = state;
    this.#parts.perform(actions);
  }

  #divert(observation: DiversionObservation): void {
    const { state, actions } = decideDiversion(this.#diversion, observation);
    this.#diversion = state;
    this.#parts.perform(actions);
  }
}
