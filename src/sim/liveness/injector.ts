// Applies lasting faults to the machines, and restarts every process that exits unless a fault keeps it down.

import { ReopenError } from "../../member/membership/advice.ts";
import { sleep } from "../../ports/clock.ts";
import { leading, type SimContext } from "../context.ts";
import { isLikeEtcd } from "../etcd-member.ts";
import { limitMemory } from "../fault/memory.ts";
import type { Machine } from "../machine.ts";
import type { SeededRandom } from "../random.ts";
import { type LastingFault, mayStrikeEtcd } from "./plan.ts";

const RESTART_MILLIS = 250;
const EVICTION_MILLIS = 1000;

type Link = readonly [from: Machine, to: Machine];

export class Injector {
  /** How often periodic faults have struck. */
  returns = 0;
  readonly #sim: SimContext;
  readonly #machines: readonly Machine[];
  readonly #random: SeededRandom;
  readonly #dead = new Set<Machine>();
  readonly #partitions = new Set<readonly Link[]>();

  /** `machines` are in the order of the plan. */
  constructor(sim: SimContext, machines: readonly Machine[], random: SeededRandom) {
    this.#sim = sim;
    this.#machines = machines;
    this.#random = random;
  }

  async inject(fault: LastingFault): Promise<void> {
    const { member, period } = fault;
    const { clock } = this.#sim;
    if (period !== undefined) await sleep(clock, period.firstMillis);
    for (;;) {
      const machine = member === "leader" ? leading(this.#sim) : this.#machines[member];
      const isSpared = machine === undefined || (isLikeEtcd(machine) && !mayStrikeEtcd(fault));
      const end = isSpared ? undefined : this.#begin(fault, machine);
      if (period === undefined) return;
      this.returns++;
      await sleep(clock, period.forMillis);
      end?.();
      await sleep(clock, period.everyMillis - period.forMillis);
    }
  }

  /** Calls `started` as soon as a new process accepts requests. */
  async supervise(machine: Machine, started: () => void): Promise<void> {
    const check = (error: Error | undefined): void => {
      if (error === undefined || error instanceof ReopenError) return;
      if (!/no space left/.test(`${error.message} ${error.cause}`))
        this.#sim.history.violation(`${machine.memberOptions.name} exited: ${error.stack}`);
    };
    for (;;) {
      await machine.whenOff();
      check(machine.fatal);
      await sleep(this.#sim.clock, RESTART_MILLIS);
      if (!this.#dead.has(machine) && (await machine.start().catch(check))) started();
    }
  }

  /** Returns the function that ends the fault. */
  #begin(fault: LastingFault, machine: Machine): () => void {
    const { disk, diskMillis } = machine;
    const { distances } = this.#sim.network!;
    // An operation cannot be shortened once it has begun, so none takes longer than its fault.
    const millis = "millis" in fault ? Math.min(fault.millis, fault.period?.forMillis ?? fault.millis) : 0;
    switch (fault.kind) {
      case "fsync":
        diskMillis.flush = millis;
        return () => {
          diskMillis.flush = 0;
        };
      case "reads":
        return repeat(async () => {
          diskMillis.coldRead = millis;
          disk.evict();
          await sleep(machine.clock, EVICTION_MILLIS);
          diskMillis.coldRead = 0;
        });
      case "cpu":
        return repeat(() => this.#throttle(machine, millis, fault.burstMillis));
      case "distance":
        distances.set(machine.id, millis);
        return () => distances.delete(machine.id);
      case "partition": {
        const peers = this.#machines.filter((each, id) => each !== machine && (fault.peer ?? id) === id);
        return this.#partition([
          ...(fault.drops === "out" ? [] : peers.map((peer): Link => [peer, machine])),
          ...(fault.drops === "in" ? [] : peers.map((peer): Link => [machine, peer])),
        ]);
      }
      case "memory":
        return limitMemory(machine, fault.share);
      case "full-disk":
        disk.capacityBytes = disk.usedBytes;
        return () => {
          disk.capacityBytes = Number.POSITIVE_INFINITY;
        };
      case "dead":
        this.#dead.add(machine);
        if (this.#random.once(2)) machine.kill();
        else machine.powerLoss();
        return () => this.#dead.delete(machine);
    }
  }

  /** One burst and one stop. Some stops begin in the middle of a read, which then looks like that of a slow disk. */
  async #throttle(machine: Machine, millis: number, burstMillis: number): Promise<void> {
    const { clock, diskMillis } = machine;
    diskMillis.nextCachedRead = this.#random.once(4) ? millis : 0;
    diskMillis.poolRead = this.#random.once(2) ? millis : 0;
    await sleep(clock, burstMillis);
    diskMillis.nextCachedRead = 0;
    diskMillis.poolRead = 0;
    machine.pause();
    await sleep(clock, millis);
    machine.resume();
  }

  #partition(links: readonly Link[]): () => void {
    const network = this.#sim.network!;
    const update = (): void => {
      network.heal();
      for (const [from, to] of [...this.#partitions].flat()) network.cut(from.id, to.id);
    };
    this.#partitions.add(links);
    update();
    return () => {
      this.#partitions.delete(links);
      update();
    };
  }
}

/** Repeats `step` until the returned function is called. */
function repeat(step: () => Promise<void>): () => void {
  let continues = true;
  void (async () => {
    while (continues) await step();
  })();
  return () => {
    continues = false;
  };
}
