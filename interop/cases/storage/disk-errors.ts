// Makes each system call on each kind of file fail with each errno that the call can return. The faults are injected
// first into simulated members, which reach every operation, then into real processes under load. The member may
// continue, exit, or refuse to start, but it must name the file, and no acknowledged write may be lost.
import { writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { errorText } from "../../../src/base/error-text.ts";
import { countOperations, type DiskErrorPlan, tryDiskError } from "../../../src/sim/disk-errors.ts";
import { type Case, check, type Settings, type Suite, withServer } from "../../../test/framework/case.ts";
import { callOnce } from "../../../test/framework/load/closed-loop.ts";
import type { Target } from "../../../test/framework/load/connection.ts";
import { Ledger, load, prefix, readAll, verify } from "../../../test/framework/load/ledger.ts";
import { compact, paths, put } from "../../../test/framework/load/requests.ts";
import { random } from "../../../test/framework/random.ts";
import type { Server, ServerCommand } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";
import { Campaign, simulation } from "./campaign.ts";
import { type DiskFault, FAULT_MARK, FAULT_VARIABLE, NEXT_FAULT_SIGNAL, REPEAT_MARK } from "./disk-faults.ts";

const DEFRAGMENT = "/etcdserverpb.Maintenance/Defragment";
/** Frequent checkpoints, so that images, runs and manifests are written all the time. */
const FLAGS = ["--snapshot-count", "200", "--snapshot-catchup-entries", "10"];
const FAULT_LIMIT_MILLIS = 6_000;
const LAST_VALUE = Buffer.from("last");
/** A running member rarely performs these operations. */
const ONLY_AT_START: ReadonlySet<string> = new Set(["open segment", "read segment", "read image"]);
const BULK_KEY = Buffer.from("bulk");
const BULK_VALUE = Buffer.alloc(1 << 20, "b");
const BULK_PUTS = 5;
const POLL_MILLIS = 10;
/** Small puts are enough to reach these files. */
const WRITTEN_BY_PUTS: ReadonlySet<string> = new Set(["segment", "FLUSHED"]);

function codesOf(operation: string): string[] {
  if (operation === "read" || operation.startsWith("sync")) return ["EIO"];
  return operation === "open" ? ["EIO", "EMFILE", "EROFS", "ENOSPC"] : ["EIO", "ENOSPC", "EROFS"];
}

async function simulated({ rounds, seed }: Settings): Promise<void> {
  const next = random(seed);
  const options = simulation(seed);
  const counts = [...(await countOperations(options))];
  const plans = counts.flatMap(([key, count]) => {
    const [operation, ...file] = key.split(" ");
    return codesOf(operation!).map((code) => ({ operation: operation!, file: file.join(" "), code, count }));
  });
  const campaign = new Campaign();
  // Covers every plan at least once.
  for (let round = 0; round < Math.max(rounds, plans.length); round++) {
    const { operation, file, code, count } = plans[round % plans.length]!;
    const plan = {
      ...{ operation: operation as DiskErrorPlan["operation"], file, code },
      ...{ nth: 1 + Math.floor(next() * count), lasting: next() < 0.5 },
    };
    const { reaction, violations } = await tryDiskError(plan, options);
    check(reaction !== "missed", `the fault did not happen: seed ${seed}, ${JSON.stringify(plan)}`);
    campaign.add(
      `${code} ${operation} ${file}`,
      reaction,
      violations,
      `seed ${seed}, ${JSON.stringify(plan)}`,
    );
  }
  campaign.close(`simulated disk errors, seed ${seed}`);
}

const CALLS: readonly (readonly [DiskFault["operation"], string])[] = [
  ["write", "segment"],
  ["sync", "segment"],
  ["open", "new segment"],
  ["write", "new segment"],
  ["rename", "new segment"],
  ["open", "segment"],
  ["truncate", "segment"],
  ["write", "run"],
  ["sync", "run"],
  ["open", "run"],
  ["write", "image"],
  ["sync", "image"],
  ["open", "image"],
  ["write", "new MANIFEST"],
  ["sync", "new MANIFEST"],
  ["rename", "new MANIFEST"],
  ["write", "FLUSHED"],
  ["write", "RESERVE"],
  ["sync", "directory"],
  ["read", "segment"],
  ["read", "image"],
  ["remove", "image"],
];

/** Real processes on one data directory. Each start verifies what the processes before it acknowledged. */
class FaultyMember {
  readonly ledger = new Ledger();
  readonly #server: Server;
  readonly #usual: ServerCommand;
  readonly #target: Target;
  readonly #planFile: string;
  /** Rounds whose keys have not been verified yet. */
  #unread: number[] = [];
  /** True if the next fault needs a new process. */
  #isSpent = true;

  constructor(server: Server) {
    this.#server = server;
    this.#usual = server.command;
    this.#target = { host: "127.0.0.1", port: server.clientPort };
    this.#planFile = `${server.options.dataDir}.fault`;
  }

  /** Puts the member under load until the fault has occurred and the member has had time to exit. */
  async tryFault(round: number, fault: DiskFault): Promise<{ reaction: string; output: string }> {
    const server = this.#server;
    const logged = server.log().length;
    const output = (): string => server.log().slice(logged);
    const hasFailed = (): boolean => output().includes(FAULT_MARK);
    if (this.#isSpent || fault.atStart || !server.running) await server.kill();
    writeFileSync(this.#planFile, JSON.stringify(fault));
    if (!server.running) {
      try {
        await this.#restart();
      } catch (error) {
        if (!hasFailed()) throw error;
        return { reaction: "start refused", output: output() };
      }
    }
    // A read may fail only because of the fault.
    await this.#verifyUnread().catch((error: unknown) => {
      if (!hasFailed() || error instanceof LostWriteError) throw error;
    });
    if (!fault.atStart) process.kill(server.pid, NEXT_FAULT_SIGNAL);
    await this.#loadUntil(round, fault.file, hasFailed);
    // The next round may need a new process: a fault that has not fired yet would affect that round, and after ENOSPC a
    // member is slow to accept writes again.
    this.#isSpent = !hasFailed() || (fault.lasting && fault.code === "ENOSPC");
    const reaction = !hasFailed() ? "not triggered" : server.running ? "continued" : "exited";
    return { reaction, output: output() };
  }

  async #restart(): Promise<void> {
    const faulty = `NODE_OPTIONS=--import=${new URL("./disk-faults.js", import.meta.url).href}`;
    const argv = ["env", faulty, `${FAULT_VARIABLE}=${this.#planFile}`, ...this.#usual.argv];
    this.#server.command = { label: this.#usual.label, argv };
    await this.#server.restart();
  }

  async #loadUntil(round: number, file: string, hasFailed: () => boolean): Promise<void> {
    const server = this.#server;
    const target = this.#target;
    const broken: { error?: Error } = {};
    this.#unread.push(round);
    const close = await load(target, round, this.ledger, new Set(), broken).catch(() => () => {});
    const end = Date.now() + FAULT_LIMIT_MILLIS;
    // A member with a full device responds only after its request timeout.
    const failed = until(async () => !server.running || hasFailed() || Date.now() >= end, "the fault");
    const ask = (path: string, request: Buffer): Promise<unknown> =>
      Promise.race([failed, callOnce(target, path, request).catch(() => undefined)]);
    while (server.running && !hasFailed() && Date.now() < end) {
      if (WRITTEN_BY_PUTS.has(file)) {
        await delay(POLL_MILLIS);
        continue;
      }
      // Large values fill segments, so that new ones are needed and old ones are reclaimed.
      for (let n = 0; n < BULK_PUTS && !hasFailed(); n++) await ask(paths.put, put(BULK_KEY, BULK_VALUE));
      if (file === "new segment") continue;
      await ask(paths.compact, compact(this.ledger.highest, false));
      await ask(DEFRAGMENT, Buffer.alloc(0));
    }
    // A member whose log has failed acknowledges no more writes and soon exits, however slow the host is.
    await callOnce(target, paths.put, put(BULK_KEY, LAST_VALUE)).catch(() =>
      until(
        async () => !server.running || (await server.httpStatus("/livez")) !== 0,
        "a response, or the member to exit",
      ),
    );
    close();
    if (broken.error !== undefined) throw broken.error;
  }

  async #verifyUnread(): Promise<void> {
    for (const scope of ["hot", ...this.#unread].map((name) => `${prefix}${name}`)) {
      const seen = await readAll(this.#target, `${scope}/`, `${scope}0`);
      this.#verify(seen, `${scope}/`);
    }
    this.#unread = [];
  }

  #verify(seen: Awaited<ReturnType<typeof readAll>>, scope: string): void {
    try {
      verify(this.ledger, seen, (key) => key.startsWith(scope));
    } catch (error) {
      throw new LostWriteError(errorText(error));
    }
  }

  /** Starts a member without any fault and reads everything. */
  async verifyAll(): Promise<void> {
    await this.#server.kill();
    this.#server.command = this.#usual;
    await this.#server.restart();
    this.#verify(await readAll(this.#target, prefix, "crash0"), prefix);
  }
}

class LostWriteError extends Error {}

async function real(settings: Settings): Promise<void> {
  const next = random(settings.seed);
  const campaign = new Campaign();
  await withServer(settings.subject, { extra: FLAGS }, async (server) => {
    const member = new FaultyMember(server);
    const faults = CALLS.flatMap(([operation, file]) =>
      codesOf(operation).map((code) => ({ operation, file, code: code as DiskFault["code"] })),
    );
    const rounds = settings.quick ? 3 : settings.rounds;
    const first = Math.floor(next() * faults.length);
    // A round counts only if the member reached the system call that is set to fail.
    for (let round = 0, met = 0; met < rounds; round++) {
      check(round < 2 * rounds + faults.length, `only ${met} of ${round} faults happened`);
      const kind = faults[(first + round) % faults.length]!;
      const atStart = ONLY_AT_START.has(`${kind.operation} ${kind.file}`) || next() < 0.2;
      const fault: DiskFault = { ...kind, nth: 1 + Math.floor(next() * 2), lasting: next() < 0.5, atStart };
      const replay = `round ${round}, seed ${settings.seed}, ${JSON.stringify(fault)}`;
      const { reaction, output } = await member.tryFault(round, fault).catch((error: unknown) => {
        throw new Error(`${replay}: ${errorText(error)}`);
      });
      if (reaction !== "not triggered") met++;
      const what = `${fault.code} ${fault.operation} ${fault.file}`;
      campaign.add(what, reaction, checkLog(reaction, output), replay);
      if (round % 20 === 19) console.log(`        ${round + 1} faults, none lost a write so far`);
    }
    await member.verifyAll();
    console.log(`        ${member.ledger.acknowledged} acknowledged writes, none lost`);
  });
  campaign.close(`disk errors in real processes, seed ${settings.seed}`);
}

/** Checks the log: a member that exits or refuses to start must name the file and a next step. */
function checkLog(reaction: string, output: string): string[] {
  // A lasting fault can strike several files.
  const marked = new RegExp(`(?:${FAULT_MARK}|${REPEAT_MARK}) \\w+ (.*)`, "g");
  const paths = [...output.matchAll(marked)].map(([, path]) => path!);
  const lines = output.split("\n").filter((line) => !line.startsWith(FAULT_MARK));
  const violations = lines.filter((line) => /uncaught exception|assertion failed/.test(line));
  if (reaction === "continued" || reaction === "not triggered") return violations;
  const last = lines.find((line) => line.includes('"level":"fatal"')) ?? "";
  // A full device is not specific to one file, so naming the file's directory is enough.
  const places = last.includes('"kind":"no-space"') ? paths.map(dirname) : paths;
  if (!places.some((place) => last.includes(place))) violations.push(`${paths[0]} is not named: ${last}`);
  if (!/dmesg|free some|raise|restore/.test(last)) violations.push(`no next step: ${last}`);
  return violations;
}

export const suite: Suite = { schedule: "weekly/storage", covers: ["src/storage/", "src/member/health/"] };
export const cases: readonly Case[] = [
  {
    name: "storage errors: any failed operation of a simulated disk loses no data, and the member names the file",
    longOnly: true,
    limitMs: 1_800_000,
    run: simulated,
  },
  {
    name: "storage errors: failed system calls under load lose no data, and the member names the file",
    limitMs: 3_600_000,
    run: real,
  },
];
