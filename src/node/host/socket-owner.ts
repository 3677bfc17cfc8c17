// Finds which of several processes opened a connection from a local port. The result is undefined for other users'
// processes, and on systems other than Linux.

import { readdirSync, readlinkSync } from "node:fs";
import { readText } from "../read-text.ts";
import { unlessRefused } from "./unless-refused.ts";

export type Candidate = { readonly name: string; readonly pid: number };

/** Returns the process that has connected from local port `port` to port `to`, both on 127.0.0.1. */
export function socketOwner(port: number, to: number, candidates: readonly Candidate[]): string | undefined {
  const inode = socketOf(readText("/proc/net/tcp"), port, to);
  if (inode === undefined) return undefined;
  return candidates.find(({ pid }) => family(pid).some((one) => holds(one, inode)))?.name;
}

/**
 * Returns the inode of the socket that connects 127.0.0.1:port to 127.0.0.1:to, from /proc/net/tcp. Both ports must
 * match, because the kernel can reuse a local port for another destination while the old connection is in TIME_WAIT.
 */
export function socketOf(table: string, port: number, to: number): string | undefined {
  const end = (one: number): string => `0100007F:${one.toString(16).toUpperCase().padStart(4, "0")}`;
  const line = table.split("\n").find((each) => each.includes(`: ${end(port)} ${end(to)} `));
  // The columns are: sl local remote st tx:rx tr:when retransmits uid timeout inode
  return line?.trim().split(/\s+/)[9];
}

/** Returns the process and its descendants, because a member may run as a child of `strace` or a shell. */
export function family(pid: number): number[] {
  const children = readText(`/proc/${pid}/task/${pid}/children`).trim();
  return [pid, ...(children === "" ? [] : children.split(" ").flatMap((child) => family(Number(child))))];
}

function holds(pid: number, inode: string): boolean {
  try {
    return readdirSync(`/proc/${pid}/fd`).some(
      (fd) => linkOf(`/proc/${pid}/fd/${fd}`) === `socket:[${inode}]`,
    );
  } catch {
    return false;
  }
}

function linkOf(path: string): string {
  return unlessRefused(() => readlinkSync(path)) ?? "";
}
