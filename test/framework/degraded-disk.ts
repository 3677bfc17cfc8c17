// Runs a server so that a case can delay or stall its fsyncs while it runs. It works on any program, through seccomp.
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { readText } from "../../src/node/read-text.ts";
import { realPeer } from "./peers/go-programs.ts";
import type { Server, ServerCommand } from "./server.ts";

const delayFile = (dataDir: string): string => `${dataDir}.fsync-delay`;

export async function withDegradedDisk({ label, argv }: ServerCommand): Promise<ServerCommand> {
  return { label, argv: [await realPeer("incident"), "fsync", ...argv] };
}

/** Delays each fsync by `millis` on average. "stall" holds them until the next call. */
export function delayFsyncs({ options }: Server, millis: number | "stall"): void {
  writeFileSync(delayFile(options.dataDir), `${millis}`);
}

/** The process id of the server itself, which is a child of the program that delays it. */
export function serverPid({ pid }: Server): number {
  const tasks = `/proc/${pid}/task`;
  return Number(
    readdirSync(tasks)
      .map((id) => readText(join(tasks, id, "children")))
      .join("")
      .trim(),
  );
}
