// Runs the detectors of a member's conditions, and reports them to other members. A detector observes and waits, the pure
// functions of its policy decide, and actions.ts carries that out. conditions.ts says what each condition does.
import { memoryUseOf } from "../../core/apply/memory-quota.ts";
import type { Timer } from "../../ports/clock.ts";
import type { Cpu } from "../../ports/cpu.ts";
import type { Metronome } from "../../ports/metronome.ts";
import type { Job } from "../job.ts";
import type { PeerReports } from "../network/peer-reports.ts";
import type { CairnTraits } from "../network/transport.ts";
import type { Replica } from "../replica.ts";
import { rulesOf } from "../rules.ts";
import type { AlarmRaiser } from "../upkeep/alarm-raiser.ts";
import type { LeaseKeeper } from "../upkeep/lease-keeper.ts";
import { type Perform, perform } from "./actions.ts";
import { Degradation } from "./degradation.ts";
import { DiskPressure } from "./disk-pressure.ts";
import { FullMemory, type Recovery } from "./full-memory.ts";
import { Polling } from "./polling.ts";
import { Stalls } from "./stalls.ts";
import { Succession } from "./succession.ts";

type HealthParts = {
  readonly alarms: Pick<AlarmRaiser, "announce" | "spaceChanged">;
  readonly leases: Pick<LeaseKeeper, "beforeTransfer">;
  readonly reports: PeerReports;
  readonly cpu: Cpu | undefined;
  /** Only a Raft member has it. The engine cannot be asked, because it is created later, with `memory`. */
  readonly recovery: Recovery | undefined;
};

export class Health implements Job {
  readonly succession: Succession;
  readonly disk: DiskPressure;
  readonly stalls: Stalls;
  /** Undefined on a journal. */
  readonly degradation: Degradation | undefined;
  /** Undefined if the memory limit is unknown, and on a journal, whose replicas cannot stop applying. */
  readonly memory: FullMemory | undefined;
  readonly #replica: Replica;
  #timer: Timer | undefined;

  constructor(replica: Replica, { alarms, leases, reports, cpu, recovery }: HealthParts) {
    const succession = new Succession(replica, reports, leases);
    const act: Perform = (actions) => perform(actions, replica, { alarms, succession, recovery });
    const shared = { polling: new Polling(replica, reports), perform: act };
    this.#replica = replica;
    this.succession = succession;
    this.disk = new DiskPressure(replica, shared);
    this.stalls = new Stalls(replica, act);
    if (recovery === undefined || !rulesOf(replica.options).watchesHealth) return;
    this.degradation = new Degradation(replica, { ...shared, cpu });
    if (replica.options.memory !== undefined)
      this.memory = new FullMemory(replica, { ...shared, succession, recovery });
  }

  start(metronome: Metronome): void {
    const replica = this.#replica;
    const tick = (): void => {
      this.stalls.tick();
      this.memory?.tick();
      this.degradation?.tick(timer.due);
    };
    this.disk.changed(replica.log.full);
    if (!rulesOf(replica.options).watchesHealth) return;
    const timer = metronome.every(replica.options.heartbeatMillis, tick, (error) => replica.fatal(error));
    this.#timer = timer;
  }

  stop(): void {
    this.#timer?.cancel();
    this.disk.stop();
    this.#replica.clock.endOfTurn(() => this.stalls.poll());
  }

  /** Call after each flush of the log. */
  flushed(millis: number): void {
    this.stalls.flushed(millis);
    this.degradation?.flushed(millis);
  }

  /** Call after each applied batch. */
  applied(): void {
    this.memory?.applied();
    this.stalls.poll();
  }

  get report(): Pick<CairnTraits, "conditions" | "memory" | "slowness" | "followers" | "storedIndex"> {
    const replica = this.#replica;
    const { memory } = replica.options;
    const { raft, committedIndex } = replica.engine;
    const replication = raft?.replication;
    return {
      conditions: replica.conditions.active.map(({ name }) => name),
      followers: replication?.followers,
      storedIndex: replication && Math.min(replication.flushedIndex, committedIndex),
      slowness: this.degradation?.slowness,
      ...(memory && { memory: { ...memory, ...memoryUseOf(replica) } }),
    };
  }
}
