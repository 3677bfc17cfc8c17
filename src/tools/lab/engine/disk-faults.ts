// Creates disk faults without root privileges: slow fsyncs (inside Cairn's process, or with strace for etcd), and a
// small volume that can fill up. The volume is a tmpfs on the member's node.

import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { IS_EXECUTABLE } from "../../../node/process/own-files.ts";
import { packageRoot } from "../../../node/process/package-root.ts";
import { seenBy } from "../../../node/process/process-mark.ts";
import { execFileSync } from "../../../node/programs.ts";
import { memberPaths, NODE_PATHS } from "../../lab-state/layout.ts";
import { DISK_DELAY_VARIABLE, type DiskDelay } from "./disk-delay.ts";
import type { Lab } from "./lab.ts";
import { mountVolume } from "./namespaces.ts";

const NULL_DEVICE = "/dev/null";
const MODULE = "dist/bin/slow-disk.js";
/** etcd preallocates its log in steps of 64 MB. */
const VOLUME_MEGABYTES = 200;

/** Restarts the member with delayed fsyncs. */
async function slowDown(lab: Lab, name: string, delay: DiskDelay): Promise<void> {
  await lab.ask({ op: "wrap", name, prefix: lab.state.etcd === "" ? importing(delay) : tracing(delay) });
  await lab.member("restart", name);
  await lab.until(() => lab.isHealthy(), "three healthy members");
}

/** Slows a member's disk down and writes steadily, so that the delays show. */
export async function writeToSlowDisk(lab: Lab, name: string, delay: DiskDelay): Promise<void> {
  await slowDown(lab, name, delay);
  await lab.work("writes", {
    kind: "writes",
    clients: 4,
    valueBytes: 100,
    keys: 100,
    prefix: "/lab/disk/",
    rate: 40,
  });
}

export async function speedUp(lab: Lab, name: string): Promise<void> {
  await lab.ask({ op: "wrap", name, prefix: [] });
  await lab.member("restart", name);
}

function importing(delay: DiskDelay): string[] {
  const variable = `${DISK_DELAY_VARIABLE}=${JSON.stringify(delay)}`;
  // The single executable's launcher loads the module when the variable is set.
  if (IS_EXECUTABLE) return ["env", variable];
  const module = pathToFileURL(join(packageRoot(), MODULE)).href;
  return ["env", `NODE_OPTIONS=--import=${module}`, variable];
}

function tracing({ millis, every }: DiskDelay): string[] {
  const when = every === 1 ? "" : `:when=${every}+${every}`;
  const inject = `inject=fdatasync:delay_enter=${millis * 1000}${when}`;
  return ["strace", "-f", "-qq", "--seccomp-bpf", "-o", NULL_DEVICE, "-e", "trace=fdatasync", "-e", inject];
}

export function whyNoSlowDisk(etcd: string): string | undefined {
  if (etcd === "") return undefined;
  const works = succeeds("strace", ["-f", "-qq", "-o", NULL_DEVICE, "-e", "trace=fdatasync", "true"]);
  return works
    ? undefined
    : "a slow disk under etcd needs strace and permission to trace processes (kernel.yama.ptrace_scope below 3)";
}

function succeeds(command: string, args: readonly string[]): boolean {
  try {
    execFileSync(command, args, { stdio: "ignore", timeout: 5000 });
    return true;
  } catch {
    return false;
  }
}

/**
 * Moves a member's data directory to its own volume of 200 MB, restarts the member, and returns the volume's
 * path.
 */
export async function moveToSmallVolume(lab: Lab, name: string): Promise<string> {
  const volume = volumeOf(lab, name);
  await lab.member("stop", name);
  mountVolume(lab.node(name), dirname(NODE_PATHS.data), VOLUME_MEGABYTES);
  // The host still sees the directory that the volume hides on the node.
  execFileSync("cp", ["-a", memberPaths(lab.directory, name).data, volume]);
  await lab.member("start", name);
  await lab.until(() => lab.isHealthy(), "three healthy members");
  return volume;
}

/** The path of the small volume that holds a member's data. */
export function volumeOf(lab: Lab, name: string): string {
  return seenBy(lab.node(name), dirname(NODE_PATHS.data));
}
