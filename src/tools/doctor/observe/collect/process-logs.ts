// Reads the last lines of a process's log from a file, a static pod's log or systemd's journal, and what the kernel and
// the kubelet have logged about it.

import { closeSync, fstatSync, readSync } from "node:fs";
import { uptime } from "node:os";
import { dirname } from "node:path";
import * as guarded from "../../../../node/guarded/files.ts";
import { isDiskErrorCode } from "../../../../storage/log/errors.ts";
import { tryProgram } from "../../../host/procedure/programs.ts";
import type { LogSource } from "../../../host/settings/member-settings.ts";
import type { Gap } from "../../model/observation.ts";
import { podLogFiles } from "./static-pods.ts";
import { gapOf } from "./why.ts";

const TAIL_BYTES = 2 << 20;
/** kubelet writes one file for each attempt. The newest may have only just been created. */
const ATTEMPTS_MAX = 3;
const JOURNAL_LINES = "5000";
/** The kubelet waits up to five minutes before it starts a container again. */
const RECENT_MINUTES = 6;

class NoLog extends Error {}

/** A log that the machine does not keep hides nothing, unless the operator has named it. */
export function logGap(name: string, error: unknown, advice: string, isNamed = false): Gap {
  const isNeeded = isNamed || !(error instanceof NoLog || isDiskErrorCode(error, "ENOENT"));
  return { ...gapOf(`the log of ${name}`, error), advice, ...(isNeeded && { isNeeded }) };
}

/**
 * Rejects if the log cannot be read. `root` is the directory in which the machine's file system is mounted; "" =
 * this one.
 */
export async function logLines(source: LogSource, root: string, timeoutMillis: number): Promise<string[]> {
  if (source.kind === "unit") return await journal(["-u", source.name], root, timeoutMillis);
  const paths = source.kind === "file" ? [source.path] : podLogFiles(root).slice(0, ATTEMPTS_MAX).reverse();
  if (paths.length === 0) throw new NoLog("kubelet keeps no log of etcd here");
  return paths.flatMap(tail);
}

/** Empty if kubelet runs no API server here. The file of a container that has just been restarted says little. */
export function apiServerLogLines(root: string): string[] {
  return podLogFiles(root, "kube-apiserver").slice(0, 2).reverse().flatMap(tail);
}

/** Returns the log lines of each run of a static pod, newest run first. Runs with an earlier manifest are omitted. */
export function podRuns(name: string, root: string): string[][] {
  const paths = podLogFiles(root, name);
  return paths
    .filter((path) => dirname(path) === dirname(paths[0]!))
    .slice(0, ATTEMPTS_MAX)
    .map(tail);
}

/** A unit's lines since the boot, each after its time and the name of the process that wrote it. */
export function unitLines(unit: string, root: string, timeoutMillis: number): Promise<string[]> {
  return journal([...(root === "" ? ["-b"] : []), "-u", unit], root, timeoutMillis, "short-iso");
}

/** A pod that is killed, or never created, writes nothing: only the kernel and kubelet know why. */
export async function podKillLines(name: string, root: string, timeoutMillis: number): Promise<string[]> {
  const [kernel, kubelet] = await Promise.all([
    kernelKills(name, root, timeoutMillis),
    journal(["-u", "kubelet", `--since=-${RECENT_MINUTES}min`], root, timeoutMillis).catch(() => []),
  ]);
  const isAbout = (line: string): boolean =>
    line.includes(`Container ${name} failed`) ||
    /StartContainer\W{1,4}for\W{1,4}([\w-]{1,63})\\?"/.exec(line)?.[1] === name;
  return [...kernel, ...kubelet.filter(isAbout)];
}

/** The kernel's recent reports that it has killed this program for lack of memory. */
export async function kernelKills(name: string, root: string, timeoutMillis: number): Promise<string[]> {
  // k3s renames its process to k3s-server.
  const isKill = (line: string): boolean =>
    /Killed process \d+ \(([^)]{1,16})\)/.exec(line)?.[1]?.replace(/^k3s-server$/, "k3s") === name;
  const logged = await journal(["-k", `--since=-${RECENT_MINUTES}min`], root, timeoutMillis).catch(() => []);
  if (logged.length > 0) return logged.filter(isKill);
  // The journal of a container has no lines of the kernel.
  const buffer = await tryProgram(["dmesg"], timeoutMillis / 1000);
  const isRecent = (line: string): boolean =>
    Number(/^\[ *(\d+)/.exec(line)?.[1]) > uptime() - RECENT_MINUTES * 60;
  return buffer.ok ? buffer.output.split("\n").filter((line) => isKill(line) && isRecent(line)) : [];
}

export function tail(path: string): string[] {
  const file = guarded.openSync(path, "r");
  try {
    const { size } = fstatSync(file);
    const bytes = Buffer.alloc(Math.min(size, TAIL_BYTES));
    const read = readSync(file, bytes, 0, bytes.length, size - bytes.length);
    const lines = bytes.toString("utf8", 0, read).split("\n");
    // The first line is incomplete.
    return lines.slice(size > TAIL_BYTES ? 1 : 0).filter((line) => line !== "");
  } finally {
    closeSync(file);
  }
}

async function journal(
  filter: readonly string[],
  root: string,
  millis: number,
  format = "cat",
): Promise<string[]> {
  const place = root === "" ? [] : [`--root=${root}`];
  const words = [...filter, ...place, "-n", JOURNAL_LINES, "-o", format, "--no-pager"];
  const outcome = await tryProgram(["journalctl", ...words], millis / 1000);
  if (!outcome.ok)
    throw outcome.isMissing ? new NoLog("journalctl is not installed") : new Error(outcome.problem);
  return outcome.output.split("\n").filter((line) => line !== "" && !line.startsWith("-- "));
}
