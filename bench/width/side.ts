// What a job of the benchmark `width` works with: one side's server and programs, and ways to time a command.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { peer } from "../../test/framework/peers/go-programs.ts";
import { killOnExit } from "../../test/framework/process/children.ts";
import { mustRun, tail } from "../../test/framework/process/command.ts";
import type { Server } from "../../test/framework/server.ts";

export const JOB_MILLIS_MAX = 900_000;
/** All keys of `interop/go/width` have this prefix. */
export const PREFIX = "/registry/";

export interface Side {
  readonly isCairn: boolean;
  readonly server: Server;
  /** For the files of this run. */
  readonly directory: string;
  readonly keys: number;
  /** The same for both sides of a pair. */
  readonly seed: number;
  readonly etcdctl: readonly string[];
  readonly etcdutl: readonly string[];
  /** Only for Cairn's side. */
  readonly cairn: readonly string[];
}

/** Returns the seconds of each of its rows. Jobs run in order on one store, so a job may use what an earlier one has left. */
export type Job = (side: Side) => Promise<Record<string, number>>;

export async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const began = performance.now();
  await work();
  return (performance.now() - began) / 1000;
}

/** Discards the output, because reading it here would take longer than writing it. */
export function secondsOfCommand(...[program, ...args]: readonly string[]): Promise<number> {
  return secondsOf(async () => {
    const child = spawn(program!, args, { stdio: ["ignore", "ignore", "pipe"], timeout: JOB_MILLIS_MAX });
    killOnExit(child);
    const [errors, [code]] = await Promise.all([text(child.stderr), once(child, "close")]);
    if (code !== 0) throw new Error(`exit ${code}: ${program} ${args.join(" ")}\n${tail(errors)}`);
  });
}

/** Runs a job of `interop/go/width`. */
export async function secondsOfCalls(
  side: Side,
  job: string,
  endpoint = side.server.endpoint,
): Promise<number> {
  const flags = [`-endpoint=${endpoint}`, `-keys=${side.keys}`, `-seed=${side.seed}`];
  return Number(await mustRun([await peer("width"), ...flags, job], { timeoutMs: JOB_MILLIS_MAX }));
}
