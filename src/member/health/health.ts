// Runs the detectors of a member's conditions, and tells other members about them. It decides nothing itself:
// conditions.ts says what each condition does.
import { memoryUseOf } from "../../core/apply/memory-quota.ts";
import type { Timer } from "../../ports/clock.ts";
import type { Cpu } from "../../ports/cpu.ts";
import type { Metronome } from "../../ports/metronome.ts";
import type { Job } from "../job.ts";
import type { PeerReports } from "../network/peer-reports.ts";
import type { CairnTraits } from "../network/transport.ts";
import type { Replica } from "../replica.ts";
import type { AlarmRaiser } from "../upkeep/alarm-raiser.ts";
import type { LeaseKeeper } from "../upkeep/lease-keeper.ts";
import { Degradation } from "./degradation.ts";
import { FullDevice } from "./full-device.ts";
import { FullMemory } from "./full-memory.ts";
import { Stalls } from "./stalls.ts";
import { Succession } from "./succession.ts";

type HealthParts = {
  readonly alarms: Pick<AlarmRaiser, "announce" | "spaceChanged">;
  readonly leases: Pick<LeaseKeeper, "beforeTransfer">;
  readonly reports: PeerReports;
  readonly cpu: Cpu | undefined;
};

export class Health implements Job {
  readonly succession: Succession;
  readonly device: FullDevice;
  readonly memory: FullMemory;
  readonly stalls: Stalls;
  readonly degradation: Degradation;
  readonly #replica: Replica;
  #timer: Timer | undefined;

  constructor(replica: Replica, { alarms, leases, reports, cpu }: HealthParts) {
    const succession = new Succession(replica, reports, leases);
    this.#replica = replica;
    this.succession = succession;
    this.device = new FullDevice(replica, { alarms, reports, succession });
    this.memory = new FullMemory(replica, { alarms, reports, succession });
    this.stalls = new Stalls(replica);
    this.degradation = new Degradation(replica, { cpu, reports, succession });
  }

  start(metronome: Metronome): void {
    const replica = this.#replica;
    const tick = (): void => {
      this.stalls.tick();
      this.memory.check();
      if (replica.engine.raft !== undefined) this.degradation.tick(timer.due);
    };
    const timer = metronome.every(replica.options.heartbeatMillis, tick, (error) => replica.fatal(error));
    this.#timer = timer;
    this.device.changed(replica.log.full);
  }

  stop(): void {
    this.#timer?.cancel();
    this.device.stop();
    this.#replica.clock.endOfTurn(() => this.stalls.poll());
  }

  /** Call after each flush of the log. */
  flushed(millis: number): void {
    this.stalls.flushed(millis);
    this.degradation.flushed(millis);
  }

  /** Call after each applied batch. */
  applied(): void {
    this.memory.applied();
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
      slowness: this.degradation.slowness,
      ...(memory && { memory: { ...memory, ...memoryUseOf(replica) } }),
    };
  }
}
