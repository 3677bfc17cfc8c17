// Reads other processes of this host from /proc, for tools that inspect a server. The lists are empty on systems
// without /proc or without permission.

import { lstatSync, readdirSync, readlinkSync, statSync } from "node:fs";
import { uptime } from "node:os";
import { readText } from "../read-text.ts";
import { type Expected, evidenceOf, whyForeign } from "./process-trust.ts";
import { isSamePath } from "./same-path.ts";
import { unlessRefused } from "./unless-refused.ts";

type HostProcess = {
  readonly pid: number;
  /** The command line, split into arguments. */
  readonly words: readonly string[];
};

export function processIds(): number[] {
  return entries("/proc").map(Number).filter(Number.isInteger);
}

/** The processes of the node itself whose command line `matches`. Those of other users and of their pods are omitted. */
export function nodeProcesses(matches: (words: readonly string[]) => boolean, expected?: Expected): number[] {
  return unverifiedProcesses().flatMap(({ pid, words }) => {
    const evidence = matches(words) ? evidenceOf(pid) : undefined;
    return evidence !== undefined && whyForeign(evidence, expected) === undefined ? pid : [];
  });
}

/** Any user can give a process any command line, so tools use `nodeProcesses`. */
export function unverifiedProcesses(): HostProcess[] {
  return processIds().flatMap((pid) => {
    // A process that has changed its title leaves trailing NUL bytes.
    const line = readText(`/proc/${pid}/cmdline`).replace(/(?<!\0)\0+$/, "");
    return line === "" ? [] : [{ pid, words: line.split("\0") }];
  });
}

/** The environment variables that begin with `prefix`; {} without permission. */
export function processVariables(pid: number, prefix: string): Record<string, string> {
  const pairs = readText(`/proc/${pid}/environ`)
    .split("\0")
    .filter((pair) => pair.startsWith(prefix))
    .map((pair) => [pair.slice(0, pair.indexOf("=")), pair.slice(pair.indexOf("=") + 1)]);
  return Object.fromEntries(pairs) as Record<string, string>;
}

/** The file that receives the process's standard error; undefined for a pipe or a terminal. */
export function outputFile(pid: number): string | undefined {
  try {
    const path = readlinkSync(`/proc/${pid}/fd/2`);
    // In a container, the same path is another file.
    return isSamePath(path, `/proc/${pid}/fd/2`) && statSync(path).isFile() ? path : undefined;
  } catch {
    return undefined;
  }
}

/** The path of a file as the process sees it. A container has its own root directory. */
export function pathInside(pid: number, path: string): string {
  if (!path.startsWith("/")) return `/proc/${pid}/cwd/${path}`;
  try {
    const root = readlinkSync(`/proc/${pid}/root`);
    const isOurs = statSync(`/proc/${pid}/root/`).ino === statSync("/").ino;
    return root === "/" && isOurs ? path : `/proc/${pid}/root${path}`;
  } catch {
    return path;
  }
}

/** `path` is the name that the process sees; `link` is a path that the caller can open. */
type OpenFile = { readonly link: string; readonly path: string; readonly isWritable: boolean };

export function filesOpenForWriting(pid: number): OpenFile[] {
  return openFiles(pid).filter(({ isWritable }) => isWritable);
}

export function openFiles(pid: number): OpenFile[] {
  return entries(`/proc/${pid}/fd`).flatMap((fd) => {
    const link = `/proc/${pid}/fd/${fd}`;
    try {
      const path = readlinkSync(link);
      return path.startsWith("/") ? [{ link, path, isWritable: (lstatSync(link).mode & 0o200) !== 0 }] : [];
    } catch {
      return [];
    }
  });
}

/** Whether the `path` of an open file means the same to this process. `link` is that of an `OpenFile`. */
export function isOnOurMount(link: string): boolean {
  const id = /^mnt_id:\s*(\d+)/m.exec(readText(link.replace("/fd/", "/fdinfo/")))?.[1];
  return id !== undefined && `\n${readText("/proc/self/mountinfo")}`.includes(`\n${id} `);
}

export function descriptors(pid: number): { readonly used: number; readonly limit: number } | undefined {
  const limit = /^Max open files\s+(\d+)/m.exec(readText(`/proc/${pid}/limits`))?.[1];
  const used = entries(`/proc/${pid}/fd`).length;
  return limit === undefined || used === 0 ? undefined : { used, limit: Number(limit) };
}

/** Undefined if the process has exited. A frozen process was stopped by a signal or a debugger. */
export function processState(
  pid: number,
): Readonly<{ isFrozen: boolean; isRunnable: boolean; cpuTicks: number; uptimeSeconds: number }> | undefined {
  const stat = readText(`/proc/${pid}/stat`);
  // The fields after the name begin with the state. The twentieth is the start time, in hundredths of a second.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  if (fields.length < 20) return undefined;
  return {
    isFrozen: /^t$/i.test(fields[0]!),
    isRunnable: fields[0] === "R",
    cpuTicks: Number(fields[11]) + Number(fields[12]),
    uptimeSeconds: Math.max(0, uptime() - Number(fields[19]) / 100),
  };
}

/** The systemd unit of the process: "etcd.service". */
export function systemdUnit(pid: number): string | undefined {
  return /\/([^/\n]+\.service)(\/|$)/m.exec(readText(`/proc/${pid}/cgroup`))?.[1];
}

function entries(path: string): string[] {
  return unlessRefused(() => readdirSync(path)) ?? [];
}
