// One node of a cluster, as accidents and the judge see it, and the processes that a trial has started.

import type { ChildProcess } from "node:child_process";
import * as fs from "node:fs";
import { join } from "node:path";
import { signalInside } from "../namespaces.ts";
import { killOnExit } from "../process/children.ts";
import { until } from "../until.ts";
import type { GatewayResponse, View } from "./gateway.ts";

export type Step = {
  readonly command: string;
  /** The index of the node: 0 for cp1. */
  readonly on: number;
  /** Runs the command without root's privileges. */
  readonly isUnprivileged?: boolean;
  /** Kills the command at its nth line of progress or change to the node's files, counted from 1. */
  readonly killAt?: number;
};

export const USERS = { member: 65534, unprivileged: 65533 } as const;
export const LIMIT_MS = 240_000;

export interface Machine {
  readonly name: string;
  /** The test finds the node's files below this directory. */
  readonly home: string;
  /** The data directory and the WAL directory, as the test reaches them. */
  readonly dataPaths: readonly string[];
  readonly url: string;
  /** All peer URLs that the member list must have, sorted and joined with commas. */
  readonly peerUrl: string;
  readonly isRunning: boolean;
  /** The machine is switched off, so no command can be run on it. */
  readonly isGone: boolean;
  /** The real path of the program that the next start runs. */
  readonly program: string;
  /** The unit file with its drop-ins; undefined for a static pod. */
  readonly unit: string | undefined;
  /** Adds flags to the member's settings, or replaces them. */
  setFlags(flags: Readonly<Record<string, string>>): void;
  /** Runs a command in the node's shell, and resolves when it has exited. */
  run(step: Omit<Step, "on">): Promise<Run>;
  /** Resolves when the member responds on its peer port, or has exited. */
  start(): Promise<void>;
  /** The member stays down until the test or a command starts it. */
  stop(signal?: NodeJS.Signals): Promise<void>;
  switchOff(): Promise<void>;
  /** Gives the machine another address, and returns it. The member's settings stay as they are. */
  move(): Promise<string>;
  /** Undefined if the member does not serve. */
  view(): Promise<View | undefined>;
  call(method: string, request: object): Promise<GatewayResponse | undefined>;
}

/** `code` is undefined while the process runs, and null when the test has killed it. */
export type Run = {
  readonly child: ChildProcess;
  readonly what: string;
  readonly closed: Promise<unknown>;
  readonly kill: (signal: NodeJS.Signals) => void;
  output: string;
  code?: number | null;
};

export type Shared = {
  readonly variables: Record<string, string>;
  readonly runs: Run[];
  /** If false, everything runs as the test's own user. */
  readonly hasUsers: boolean;
};

/** Records a process that nsenter has started on a machine, and its output. */
export function track({ runs }: Shared, child: ChildProcess, what: string): Run {
  killOnExit(child);
  let isKilled = false;
  const closed = new Promise<void>((resolve) => {
    child.on("close", (code) => {
      run.code = isKilled ? null : (code ?? 128);
      resolve();
    });
  });
  const kill: Run["kill"] = (signal) => {
    isKilled ||= child.exitCode === null;
    signalInside(child, signal);
    // nsenter suspends itself together with its child. systemd also sends SIGCONT after its signal.
    if (signal !== "SIGSTOP") child.kill("SIGCONT");
  };
  const run: Run = { child, closed, what, kill, output: "" };
  runs.push(run);
  for (const stream of [child.stdout!, child.stderr!])
    stream.on("data", (chunk) => {
      run.output += chunk;
    });
  return run;
}

/** Waits for a command to exit. With `killAt`, it is killed at that line of progress or change in `directories`. */
export async function finish(
  run: Run,
  killAt: number | undefined,
  directories: readonly string[],
): Promise<Run> {
  if (killAt !== undefined) killAtEvent(run, killAt, directories);
  await until(() => run.code !== undefined, `${run.what} to exit`, 2 * LIMIT_MS, 100);
  return run;
}

function killAtEvent({ child, kill }: Run, count: number, directories: readonly string[]): void {
  let left = count;
  const countEvent = (): void => {
    if (--left === 0) kill("SIGKILL");
  };
  const watch = (path: string): void => {
    try {
      if (!fs.statSync(path).isDirectory()) return;
      // A running member writes to its files all the time, so only new and renamed files count.
      const watcher = fs.watch(path, (event, name) => {
        if (event !== "rename") return;
        countEvent();
        if (left > 0) watch(join(path, name ?? ""));
      });
      child.on("exit", () => watcher.close());
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
    }
  };
  child.setMaxListeners(0);
  for (const path of directories) watch(path);
  child.stdout!.on("data", (chunk) => {
    for (const _ of String(chunk).matchAll(/^\[\d+\/\d+\]/gm)) countEvent();
  });
}
