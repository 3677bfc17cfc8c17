// Runs a server in a cgroup with a memory limit. Needs root.
import { existsSync, mkdirSync, rmdirSync, writeFileSync } from "node:fs";
import { type ServerExtras, withServer } from "./case.ts";
import type { Server, ServerCommand } from "./server.ts";

const IS_V2 = existsSync("/sys/fs/cgroup/cgroup.controllers");
export const MEMORY_LIMIT_FILE: string = IS_V2 ? "memory.max" : "memory.limit_in_bytes";

/**
 * Passes `body` a command that runs the server in a new cgroup, and that cgroup's directory. The server must have exited
 * when `body` ends.
 */
export async function withCgroup(
  controller: string,
  { label, argv }: ServerCommand,
  body: (inside: ServerCommand, group: string) => Promise<void>,
): Promise<void> {
  const group = `/sys/fs/cgroup/${IS_V2 ? "" : `${controller}/`}cairn-${crypto.randomUUID()}`;
  mkdirSync(group);
  try {
    const enter = `echo $$ > ${group}/cgroup.procs; exec "$@"`;
    await body({ label, argv: ["sh", "-c", enter, "sh", ...argv] }, group);
  } finally {
    rmdirSync(group);
  }
}

export function withMemoryLimit(
  command: ServerCommand,
  memoryBytes: number,
  body: (limited: ServerCommand) => Promise<void>,
): Promise<void> {
  return withCgroup("memory", command, (limited, group) => {
    writeFileSync(`${group}/${MEMORY_LIMIT_FILE}`, `${memoryBytes}`);
    return body(limited);
  });
}

/** Like withServer. The server also restarts within the limit. */
export function withLimitedServer(
  command: ServerCommand,
  { memoryBytes, ...extras }: ServerExtras & { readonly memoryBytes: number },
  body: (server: Server, dir: string) => Promise<void>,
): Promise<void> {
  return withMemoryLimit(command, memoryBytes, (limited) => withServer(limited, extras, body));
}
