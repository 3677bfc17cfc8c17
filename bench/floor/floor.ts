// The floor of the ordinary day: what three bare Node processes use to pass the same messages and do the same fsyncs
// (decision 233). The load comes from this process, whose timers are too coarse to measure latency. A missing response
// or event fails the run.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { connect, type TLSSocket } from "node:tls";
import { fileURLToPath } from "node:url";
import type { Certificates } from "../../interop/lib/certificates.ts";
import { makeRunDir, removeRunDir } from "../../interop/lib/paths.ts";
import { killOnExit } from "../../interop/lib/process/children.ts";
import { readTls } from "../../interop/lib/server.ts";
import { until } from "../../interop/lib/until.ts";
import { DAYS, dayTimes, leadInOf, usageOf, usedSince } from "../day.ts";
import type { Measures, Session } from "../session.ts";
import { ENVELOPE_BYTES, Kind, Link, MEMBER_COUNT, type Message, RESOURCES, writeBytes } from "./link.ts";

export interface FloorOptions extends Pick<Session, "quick" | "seconds" | "log"> {
  /** The command that starts Node. */
  readonly node: readonly string[];
  readonly tls: Certificates;
}

/** Of ten requests, as in interop/go/dayload: the resource of each write, and two gets of a pod. */
const WRITES = [0, 0, 0, 0, 0, 1, 1, 2];
const PODS = 1;
/** The shortest time between two progress requests of a cache. */
const PROGRESS_PERIOD_MS = 100;

export async function floor(options: FloorOptions): Promise<Measures> {
  const dir = makeRunDir("bench-floor");
  const members: ChildProcess[] = [];
  const load = new Load();
  try {
    const ports: number[] = [];
    for (let index = 0; index < MEMBER_COUNT; index++) {
      const member = startMember(options, index, dir, ports[0] ?? 0);
      members.push(member);
      ports.push(await portOf(member));
    }
    await load.connect(ports, options.tls);
    const pids = members.map(({ pid }) => pid!);
    const { warmUp, seconds } = dayTimes(options);
    for (const phase of leadInOf(DAYS.ordinary, { ...options, hasSpareCpu: true }))
      await load.run(phase.rate, phase.seconds);
    await load.run(DAYS.ordinary.rate, warmUp);
    options.log(`measuring, process ids ${pids.join(" ")}`);
    const before = usageOf(pids);
    return usedSince(before, await load.run(DAYS.ordinary.rate, seconds));
  } finally {
    load.close();
    for (const member of members) member.kill("SIGKILL");
    removeRunDir(dir);
  }
}

function startMember(
  { node, tls }: FloorOptions,
  index: number,
  dir: string,
  leaderPort: number,
): ChildProcess {
  const program = fileURLToPath(new URL("member.js", import.meta.url));
  const args = [
    `${index}`,
    join(dir, `log-${index}`),
    tls.ca,
    tls.serverCert,
    tls.serverKey,
    `${leaderPort}`,
  ];
  const member = spawn(node[0]!, [...node.slice(1), program, ...args], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  killOnExit(member);
  return member;
}

function portOf(member: ChildProcess): Promise<number> {
  return new Promise((resolve, reject) => {
    member.stdout!.once("data", (line) => resolve(Number(String(line))));
    member.once("error", reject).once("exit", () => reject(new Error("a process of the floor exited")));
  });
}

class Load {
  readonly #sockets: TLSSocket[] = [];
  /** By member and resource. */
  readonly #links: Link[][] = [];
  /** Responses and events that have not arrived yet. */
  #outstanding = 0;
  #id = 0;
  #lastWritten = PODS;
  /** The caches of pods, by the member that serves their watch. */
  readonly #caches = Array.from({ length: MEMBER_COUNT }, () => ({ isAwaited: false, isPausing: false }));

  async connect(ports: readonly number[], tls: Certificates): Promise<void> {
    for (const [origin, port] of ports.entries()) {
      this.#links.push([]);
      for (const resource of RESOURCES.keys()) {
        const socket = connect({ ...readTls(tls), host: "127.0.0.1", port });
        this.#sockets.push(socket);
        await once(socket, "secureConnect");
        const link = new Link(socket, (message) => this.#receive(message, origin));
        this.#links[origin]!.push(link);
        link.send(Kind.Hello, { resource, origin, id: 0 });
        this.#outstanding++;
      }
    }
    Link.flush();
    await this.#drain();
  }

  /** Sends requests as a Poisson process, to the members in turn. Returns their number. */
  async run(rate: number, seconds: number): Promise<number> {
    const requests = Math.floor(rate * seconds);
    let due = performance.now();
    for (let n = 0; n < requests; n++) {
      due -= (Math.log(1 - Math.random()) / rate) * 1000;
      if (due > performance.now()) await delay(due - performance.now());
      this.#send(WRITES[Math.floor(Math.random() * 10)]);
    }
    await this.#drain();
    return requests;
  }

  close(): void {
    for (const cache of this.#caches) cache.isAwaited = false;
    for (const socket of this.#sockets) socket.destroy();
  }

  #send(written: number | undefined): void {
    const message = { resource: written ?? PODS, origin: this.#id % MEMBER_COUNT, id: ++this.#id };
    const link = this.#links[message.origin]![message.resource]!;
    if (written === undefined) link.send(Kind.Get, message, ENVELOPE_BYTES);
    else link.send(Kind.Write, message, writeBytes(written));
    Link.flush();
    this.#lastWritten = written ?? this.#lastWritten;
    this.#outstanding += written !== undefined && RESOURCES[written]!.watched ? 1 + MEMBER_COUNT : 1;
  }

  #receive({ kind, resource }: Message, member: number): void {
    this.#outstanding--;
    if (resource !== PODS) return;
    if (kind === Kind.Event || kind === Kind.Progress) this.#caches[member]!.isAwaited = false;
    // A cache is behind the store unless the last write was one of its own objects.
    if (kind === Kind.Revision && this.#lastWritten !== PODS) {
      this.#caches[member]!.isAwaited = true;
      this.#requestProgress(member);
    }
  }

  #requestProgress(member: number): void {
    const cache = this.#caches[member]!;
    if (!cache.isAwaited || cache.isPausing) return;
    this.#links[member]![PODS]!.send(Kind.Progress, { resource: PODS, origin: member, id: 0 });
    Link.flush();
    this.#outstanding++;
    cache.isPausing = true;
    setTimeout(() => {
      cache.isPausing = false;
      this.#requestProgress(member);
    }, PROGRESS_PERIOD_MS);
  }

  async #drain(): Promise<void> {
    await until(async () => this.#outstanding === 0, "all responses and events of the floor");
  }
}
