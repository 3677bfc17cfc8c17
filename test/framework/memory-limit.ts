// Runs a server in a cgroup with a memory limit. Needs root.
import { type ServerExtras, withServer } from "./case.ts";
import { type Cgroup, type Controller, withCgroup } from "./cgroup.ts";
import type { Server, ServerCommand } from "./server.ts";

/** Passes `body` a command that runs the server in a new cgroup, and that cgroup. */
export function withServerCgroup(
  controller: Controller,
  { label, argv }: ServerCommand,
  body: (inside: ServerCommand, cgroup: Cgroup) => Promise<void>,
): Promise<void> {
  return withCgroup([controller], (cgroup) => body({ label, argv: [...cgroup.launcher, ...argv] }, cgroup));
}

export function withMemoryLimit(
  command: ServerCommand,
  memoryBytes: number,
  body: (limited: ServerCommand) => Promise<void>,
): Promise<void> {
  return withServerCgroup("memory", command, (limited, cgroup) => {
    cgroup.limitMemory(memoryBytes);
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
