// The commands that start the Node that the executable ships, and Cairn on it. Memory and pauses differ between Node's
// versions.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { nodeDir, OWN_ARCHITECTURE } from "../scripts/executable/node-binary.ts";
import { START_FLAGS } from "../src/node/process/v8-flags.ts";
import { findCommit, programsOf } from "../test/framework/commit-build.ts";
import { cacheDir } from "../test/framework/paths.ts";
import { ownProgram } from "../test/framework/process/own-programs.ts";
import { type ServerCommand, subject } from "../test/framework/server.ts";

/** Sets the same environment and flags as the shell preamble of bin/etcd. */
export function shippedNode(flags: readonly string[] = START_FLAGS): string[] {
  return [
    "env",
    "-u",
    "NODE_EXTRA_CA_CERTS",
    join(nodeDir(OWN_ARCHITECTURE, cacheDir), "bin/node"),
    ...flags,
  ];
}

export function cairnOnShippedNode(nodeFlags: readonly string[]): ServerCommand {
  return { label: "cairn", argv: [...shippedNode(), ...nodeFlags, ownProgram("etcd")] };
}

/** `text` is a commit, which is built and run on the shipped Node with its own start flags, or else a command. */
export async function serverNamed(text: string): Promise<ServerCommand> {
  const commit = text.startsWith("etcd") ? undefined : await findCommit(text);
  if (commit === undefined) return await subject(text);
  return cairnIn(await programsOf(commit));
}

/** Runs the server of a `bin` folder on the shipped Node, with its own start flags. */
export function cairnIn(programs: string): ServerCommand {
  const program = join(programs, "etcd");
  const flags = /exec node((?: --\S+)*)/.exec(readFileSync(program, "utf8"))?.[1]?.split(" ").slice(1) ?? [];
  return { label: "cairn", argv: [...shippedNode(flags), program] };
}
