// Runs a server in a cgroup with a memory limit. Needs root.
import { existsSync, mkdirSync, rmdirSync, writeFileSync } from "node:fs";
import { type ServerExtras, withServer } from "./case.ts";
import type { Server, ServerCommand } from "./server.ts";

/** The root of the memory controller, and the file that limits a group, in cgroup v2 or v1. */
const CGROUP = existsSync("/sys/fs/cgroup/cgroup.controllers")
  ? { root: "/sys/fs/cgroup", limit: "memory.max" }
  : { root: "/sys/fs/cgroup/memory", limit: "memory.limit_in_bytes" };

/** Passes `body` a command that runs the server in a new cgroup. The server must have exited when `body` ends. */
export async function withMemoryLimit(
  { label, argv }: ServerCommand,
  memoryBytes: number,
  body: (limited: ServerCommand) => Promise<void>,
): Promise<void> {
  const group = `${CGROUP.root}/cairn-${crypto.randomUUID()}`;
  mkdirSync(group);
  try {
    writeFileSync(`${group}/${CGROUP.limit}`, `${memoryBytes}`);
    const enter = `echo $$ > ${group}/cgroup.procs; exec "$@"`;
    await body({ label, argv: ["sh", "-c", enter, "sh", ...argv] });
  } finally {
    rmdirSync(group);
  }
}

/** Like withServer. The server also restarts within the limit. */
export function withLimitedServer(
  command: ServerCommand,
  { memoryBytes, ...extras }: ServerExtras & { readonly memoryBytes: number },
  body: (server: Server, dir: string) => Promise<void>,
): Promise<void> {
  return withMemoryLimit(command, memoryBytes, (limited) => withServer(limited, extras, body));
}
