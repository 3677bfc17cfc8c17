// Runs this checkout's `cairn backup` and `cairn restore` as processes on one store, using only their command lines.
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { errorText } from "../../src/base/error-text.ts";
import type { Status } from "../../src/tools/backup/status.ts";
import { nextLines } from "../../src/tools/lab/follower.ts";
import { type Case, check, equal, match } from "./case.ts";
import type { Cluster } from "./cluster.ts";
import type { Point } from "./load/backup-load.ts";
import { makeRunDir, removeRunDir } from "./paths.ts";
import { peer } from "./peers/go-programs.ts";
import { killOnExit } from "./process/children.ts";
import { type CommandOptions, type CommandResult, mustRun, runCommand, tail } from "./process/command.ts";
import { ownProgram } from "./process/own-programs.ts";
import { realEtcd, type Server } from "./server.ts";
import { until } from "./until.ts";

const WAIT_MILLIS = 90_000;
const COMMAND_MILLIS = 180_000;
/**
 * Full snapshots, test restores and cleanups run back to back, so that injected faults occur during these operations.
 */
export const SHORT_INTERVALS = ["--full-snapshot-interval=2s", "--verify-interval=2s"];
export const PROMPT = ["--flush-interval=200ms"];

export function cairn(args: readonly string[], options: CommandOptions = {}): Promise<CommandResult> {
  return runCommand([ownProgram("cairn"), ...args], options);
}

/** Returns the flags for a new encryption key. */
export function makeKey(dir: string): string[] {
  const path = join(dir, "backup.key");
  writeFileSync(path, execFileSync("age-keygen", { stdio: "pipe" }));
  return ["--encryption-key-file", path];
}

/** The flags that describe this member to `cairn restore` and `cairn member`, as an operator would paste them. */
export function restoreFlags(server: Server): string[] {
  const wanted = /^--(name|data-dir|initial-advertise-peer-urls|initial-cluster|advertise-client-urls)$/;
  return server.flags().flatMap((flag, at, all) => (wanted.test(flag) ? [`${flag}=${all[at + 1]}`] : []));
}

/** Runs a command for this member. The command stops and starts it through files, which this process watches. */
export async function runOn(server: Server, args: readonly string[]): Promise<CommandResult> {
  const [stop, start] = [`${server.options.dataDir}.stop`, `${server.options.dataDir}.start`];
  const request = (path: string): string => `touch ${path}; while [ -e ${path} ]; do sleep 0.05; done`;
  const service = [`--stop-command=${request(stop)}`, `--start-command=${request(start)}`];
  let isDone = false;
  const running = cairn([...args, ...restoreFlags(server), ...service], { timeoutMs: COMMAND_MILLIS });
  const supervise = async (): Promise<boolean> => {
    if (existsSync(stop)) await server.stop().then(() => rmSync(stop));
    if (existsSync(start)) {
      server.spawn();
      rmSync(start);
    }
    return isDone;
  };
  const [result] = await Promise.all([
    running.finally(() => {
      isDone = true;
    }),
    until(supervise, "the end of the command", 2 * COMMAND_MILLIS, 50),
  ]);
  return result;
}

export async function mustRunOn(server: Server, args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await runOn(server, args);
  check(code === 0, `cairn ${args.join(" ")} exited with ${code}:\n${stdout}${stderr}`);
  return stdout;
}

/** Replaces the cluster of one member with a restore of its own data. */
export async function restoreInPlace(server: Server): Promise<void> {
  await server.stop();
  const argv = [ownProgram("cairn"), "restore", "--from-member", "--apply", ...restoreFlags(server)];
  match(await mustRun(argv, { timeoutMs: COMMAND_MILLIS }), /continues at revision \d{10}/, "the restore");
  await server.restart();
}

/** Runs the commands with which the output of a restore ends. There must be one for each other member. */
export async function joinOthers(
  cluster: Cluster,
  output: string,
  more: readonly string[] = [],
): Promise<void> {
  const lines = nextLines(output).filter(
    ({ on, command }) => !on.includes(" ") && command.startsWith("cairn member join "),
  );
  equal(lines.length, cluster.members.length - 1, `the join commands in\n${output}`);
  for (const { on, command } of lines) {
    const words = [...command.split(" ").slice(1), ...more];
    const text = await mustRunOn(cluster.member(on).server, words);
    if (words.includes("--apply")) continue;
    // The rest of the dry run's line repeats the flags that `runOn` adds.
    const confirmation = nextLines(text)
      .at(-1)!
      .command.match(/--(accept-loss|apply)\b/g)!;
    await mustRunOn(cluster.member(on).server, [...words, ...confirmation]);
  }
}

/** Returns the case, and a copy of it that runs on a real etcd. */
export function alsoOnEtcd(one: Case): Case[] {
  const run: Case["run"] = async (settings) => one.run({ ...settings, subject: await realEtcd() });
  return [one, { ...one, name: one.name.replace(":", " of etcd:"), longOnly: true, run }];
}

/** The backup store is a new directory, unless `storeFlags` specify another location. */
export async function withBackup(
  storeFlags: readonly string[],
  body: (backup: BackupProcess) => Promise<void>,
): Promise<void> {
  const backup = new BackupProcess(storeFlags);
  try {
    await body(backup);
    check(!backup.log.includes("test restore failed"), "a test restore failed");
  } catch (error) {
    throw new Error(`${errorText(error)}\nlog of the backup:\n${tail(backup.log)}`);
  } finally {
    await backup.kill();
    removeRunDir(backup.dir);
  }
}

export class BackupProcess {
  readonly dir = makeRunDir("backup");
  /** The combined output of all runs. */
  log = "";
  readonly storeFlags: readonly string[];
  #runFlags: readonly string[] = [];
  #child: ChildProcess | undefined;
  #closed: Promise<unknown> | undefined;
  #readUpTo = 0;

  constructor(storeFlags: readonly string[]) {
    this.storeFlags = ["--store", join(this.dir, "store"), ...storeFlags];
  }

  /** Starts `cairn backup run`, by default with the flags of the last start. */
  start(flags = this.#runFlags): void {
    this.#runFlags = flags;
    this.skipOutput();
    this.#child = this.spawn(["backup", "run", ...flags]);
    this.#closed = once(this.#child, "close");
    for (const stream of [this.#child.stdout!, this.#child.stderr!])
      stream.on("data", (chunk) => {
        this.log += chunk;
      });
  }

  spawn(args: readonly string[]): ChildProcess {
    const child = spawn(ownProgram("cairn"), [...args, ...this.storeFlags], {
      stdio: ["ignore", "pipe", "pipe"],
    });
    killOnExit(child);
    return child;
  }

  async kill(): Promise<void> {
    this.#child?.kill("SIGKILL");
    await this.#closed;
  }

  async stop(): Promise<void> {
    this.#child!.kill();
    await this.#closed;
    equal(this.#child!.exitCode, 0, "the exit code after SIGTERM");
  }

  expectRunning(): void {
    equal(this.#child!.exitCode ?? this.#child!.signalCode, null, "the backup exited unexpectedly");
  }

  skipOutput(): void {
    this.#readUpTo = this.log.length;
  }

  /** Waits for output that matches `pattern`. Ignores output from before the last start, match or skip. */
  async prints(pattern: RegExp): Promise<void> {
    const isPrinted = async (): Promise<boolean> => {
      this.expectRunning();
      const found = pattern.exec(this.log.slice(this.#readUpTo));
      if (found !== null) this.#readUpTo += found.index + found[0].length;
      return found !== null;
    };
    await until(isPrinted, `the output ${pattern}`, WAIT_MILLIS);
  }

  run(args: readonly string[], options: CommandOptions = {}): Promise<CommandResult> {
    return cairn([...args, ...this.storeFlags], options);
  }

  must(args: readonly string[]): Promise<string> {
    return mustRun([ownProgram("cairn"), ...args, ...this.storeFlags]);
  }

  async ranges(): Promise<Status["ranges"]> {
    const { stdout } = await this.run(["backup", "status", "--output=json"]);
    // Before the first snapshot, the result is an error.
    return (JSON.parse(stdout || "{}") as Partial<Status>).ranges ?? [];
  }

  async reaches(revision: number): Promise<void> {
    const isStored = async (): Promise<boolean> => {
      this.expectRunning();
      return ((await this.ranges()).at(-1)?.to.revision ?? 0) >= revision;
    };
    await until(isStored, `revision ${revision} in the backup`, WAIT_MILLIS, 500);
  }

  /** Restores a snapshot file and returns what the real etcdutl finds in it. */
  async restoredHash(flags: readonly string[]): Promise<{ hash: number; hashRevision: number }> {
    const file = join(this.dir, "restored.db");
    rmSync(file, { force: true });
    // A backup that is killed may not have queried the TTLs of its last leases.
    const output = await this.must(["export", file, "--accept-loss", ...flags]);
    const found = JSON.parse(await mustRun([await peer("etcdutl"), "hashkv", file, "-w", "json"]));
    equal(Number(match(output, /HashKV (\d+)/, "the restore")[1]), found.hash, "the HashKV that is printed");
    return found;
  }

  /** Restores `count` different restore points from the retention window, or all of them if there are fewer. */
  async checkPoints(points: readonly Point[], count: number, next: () => number): Promise<void> {
    const left = (await this.ranges()).flatMap(({ timeline, from, to }) =>
      points
        .filter(({ revision }) => revision >= from.revision && revision <= to.revision)
        .map((point) => ({ ...point, timeline })),
    );
    check(left.length > 0, "the retention window contains none of the load's points");
    const chosen = Math.min(count, left.length);
    for (let n = 0; n < chosen; n++) {
      const { timeline, revision, compactRevision, hash } = left.splice(
        Math.floor(next() * left.length),
        1,
      )[0]!;
      const flags = [
        `--timeline=${timeline}`,
        `--revision=${revision}`,
        `--compact-revision=${Math.max(0, compactRevision)}`,
      ];
      equal((await this.restoredHash(flags)).hash, hash, `the HashKV of ${flags.join(" ")}`);
    }
    const cleanUps = this.log.split("cleaned up").length - 1;
    console.log(
      `        ${chosen} random points have the cluster's HashKV in etcdutl, after ${cleanUps} clean-ups`,
    );
  }
}
