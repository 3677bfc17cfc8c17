// Runs one member process with the probe (probe.ts), and measures what an input of a given size costs that member. Wall
// time is used only to decide when the member is idle, never as a cost.
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import type { Certificates } from "../../../test/framework/certificates.ts";
import { Delivery } from "../../../test/framework/cost/delivery.ts";
import type { Input, Target } from "../../../test/framework/cost/input.ts";
import { clearScratch, prepareTarget, startMembers } from "../../../test/framework/cost/setup.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { freePort } from "../../../test/framework/ports.ts";
import type { Server } from "../../../test/framework/server.ts";
import { Bystander, type Experience } from "./bystander.ts";
import { type Cost, HELD_MIB_FLOOR } from "./oracle.ts";
import type { Command, Reading } from "./probe.ts";

const MIB = 1 << 20;
const POLL_MILLIS = 2;
/** The member counts as finished after being idle for this long, with or without having responded. */
const IDLE_MILLIS = { answered: 5, silent: 80 } as const;
/** An idle member still runs its timers. */
const IDLE_CPU_SHARE = 0.15;
/** CPU time in one turn after which the member counts as frozen. */
const FROZEN_MILLIS = 3000;
/** CPU time after which the client abandons its requests. The measurement ends, and the input grows no further. */
const ABANDON_MILLIS = 5000;
/** The same for many requests at once. It is several times the longest wait that is allowed. */
const CROWD_MILLIS = 2000;
/** A member that neither uses CPU nor responds for this long counts as blocked. */
const BLOCKED_WALL_MILLIS = 120_000;
/** Protects the host. This is more than the limits in docs/limits.md allow one connection to use. */
const RESIDENT_MIB_MAX = 3072;

export class Meter {
  readonly #server: Server;
  readonly #target: Target;
  readonly #probe: Socket;
  readonly #dir: string;
  readonly #bystander: Bystander;

  private constructor(server: Server, target: Target, probe: Socket, dir: string) {
    this.#server = server;
    this.#target = target;
    this.#probe = probe;
    this.#dir = dir;
    this.#bystander = new Bystander({
      pid: server.pid!,
      port: target.ports.client,
      token: target.tokens.root,
    });
  }

  static async start(program: string, tls: Certificates): Promise<Meter> {
    const dir = makeRunDir("cost");
    const port = await freePort();
    const options = `${process.env["NODE_OPTIONS"] ?? ""} --import=${new URL(`probe.js?port=${port}`, import.meta.url)}`;
    const [member] = await startMembers(
      { label: program, argv: ["env", `NODE_OPTIONS=${options}`, program] },
      dir,
      tls,
      1,
    );
    const target = await prepareTarget(member!, tls);
    const probe = connect({ port, host: "127.0.0.1", noDelay: true });
    await once(probe, "connect");
    // The exit of the member is reported with its log.
    probe.on("error", () => {});
    return new Meter(member!.server, target, probe, dir);
  }

  async stop(): Promise<void> {
    this.#probe.destroy();
    await this.#bystander.stop();
    await this.#server.kill();
    removeRunDir(this.#dir);
  }

  /** Also proves that the member still serves a client. */
  clean(): Promise<void> {
    return clearScratch(this.#target);
  }

  /** Throws if the member exits or freezes, or harms the bystander. */
  async measure(input: Input, size: number): Promise<Cost> {
    const script = await input.build(size, this.#target);
    await this.#untilIdle([]);
    await this.#experience();
    const before = await this.#ask("read");
    const readings: Reading[] = [];
    const delivery = new Delivery(script, this.#target);
    let isAbandoned: boolean;
    const waits: Experience[] = [];
    let live: number | undefined;
    try {
      isAbandoned = !(await this.#untilIdle(
        readings,
        delivery,
        input.isCrowd ? CROWD_MILLIS : ABANDON_MILLIS,
      ));
      waits.push(await this.#experience());
      readings.push(await this.#ask("read"));
      // A forced garbage collection discards optimized code and slows the next measurement, so it must be rare.
      if (!input.isCrowd && readings.at(-1)!.usedBytes - before.usedBytes > HELD_MIB_FLOOR * MIB) {
        readings.push(await this.#ask("collect"));
        live = readings.at(-1)!.usedBytes;
        await this.#experience();
      }
    } finally {
      delivery.close();
    }
    const { outcome, sentBytes } = delivery;
    // The cleanup after the connections close counts towards the input's cost.
    if (!(await this.#untilIdle(readings)))
      throw new Error(
        `the member is still busy ${ABANDON_MILLIS} ms of CPU time after the client disconnected`,
      );
    waits.push(await this.#experience());
    const { wait, waitedFor } = waits.sort((a, b) => b.wait - a.wait)[0]!;
    readings.push(await this.#ask(live === undefined ? "read" : "collect"));
    const base = Math.min(before.usedBytes, readings.at(-1)!.usedBytes);
    return {
      size,
      cpu: readings.reduce((sum, { cpu }) => sum + cpu, 0),
      gc: readings.reduce((sum, { gc }) => sum + gc, 0),
      turn: Math.max(...readings.map(({ turn }) => turn)),
      wait,
      waitedFor,
      heldMib: live === undefined ? 0 : Math.max(0, live - base) / MIB,
      sentMib: sentBytes / MIB,
      isHttp2: script.http2 === true,
      isAbandoned,
      outcome,
    };
  }

  async #experience(): Promise<Experience> {
    const experience = await this.#bystander.report();
    if (experience.harm !== undefined) throw new Error(`the bystander has failed: ${experience.harm}`);
    return experience;
  }

  /** Returns false if the member is still busy after `cpuMax` milliseconds of CPU time. */
  async #untilIdle(readings: Reading[], delivery?: Delivery, cpuMax = ABANDON_MILLIS): Promise<boolean> {
    const first = this.#thread().cpu;
    let [last, asked, progress, idle] = [first, first, 0, 0];
    while (idle < IDLE_MILLIS[delivery?.isAnswered === false ? "silent" : "answered"]) {
      const from = performance.now();
      await delay(POLL_MILLIS);
      // Time during which this process was descheduled does not count as idle, because the member got no input then.
      const waited = Math.min(performance.now() - from, 2 * POLL_MILLIS);
      const { cpu, isSleeping } = this.#thread();
      const moved = delivery?.progress ?? 0;
      if (moved !== progress || cpu - last > waited) idle = 0;
      else if (isSleeping && cpu - last < IDLE_CPU_SHARE * waited) idle += waited;
      [last, progress] = [cpu, moved];
      if (cpu - first > cpuMax) return false;
      if (cpu - asked < FROZEN_MILLIS / 6) continue;
      readings.push(await this.#ask("read"));
      asked = this.#thread().cpu;
    }
    return true;
  }

  async #ask(command: Command): Promise<Reading> {
    const first = this.#thread().cpu;
    const from = performance.now();
    const reply = new Promise<Buffer>((resolve) => this.#probe.once("data", resolve));
    this.#probe.write(command);
    for (;;) {
      const data = await Promise.race([reply, delay(50)]);
      if (data !== undefined) return JSON.parse(String(data)) as Reading;
      if (this.#thread().cpu - first > FROZEN_MILLIS)
        throw new Error(`the member is frozen: one turn has taken more than ${FROZEN_MILLIS} ms of CPU time`);
      if (performance.now() - from > BLOCKED_WALL_MILLIS)
        throw new Error("the member is blocked without using CPU time");
    }
  }

  /** Reads the main thread's state from the kernel, which works even while the member is frozen. */
  #thread(): { cpu: number; isSleeping: boolean } {
    const { pid, running } = this.#server;
    if (!running) {
      const log = this.#server.log();
      throw new Error(
        `the member has exited: ${/FATAL ERROR.*/.exec(log)?.[0] ?? log.trimEnd().slice(-1000)}`,
      );
    }
    const read = (name: string): string => readFileSync(`/proc/${pid}/task/${pid}/${name}`, "latin1");
    const status = read("status");
    const residentMib = Number(/VmRSS:\s+(\d+)/.exec(status)?.[1] ?? 0) / 1024;
    if (residentMib > RESIDENT_MIB_MAX) throw new Error(`the member uses ${Math.round(residentMib)} MiB`);
    return { cpu: Number.parseInt(read("schedstat"), 10) / 1e6, isSleeping: /State:\s+S/.test(status) };
  }
}
