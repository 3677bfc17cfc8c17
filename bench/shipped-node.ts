// The commands that start the Node that the executable ships, and Cairn on it (decision 180).
import { join } from "node:path";
import { cacheDir } from "../interop/lib/paths.ts";
import { ownProgram } from "../interop/lib/process/own-programs.ts";
import type { ServerCommand } from "../interop/lib/server.ts";
import { nodeDir, OWN_ARCHITECTURE } from "../scripts/executable/node-binary.ts";
import { START_FLAGS } from "../src/node/process/v8-flags.ts";

/** Sets the same environment and flags as the shell preamble of bin/etcd. */
export function shippedNode(): string[] {
  return [
    "env",
    "-u",
    "NODE_EXTRA_CA_CERTS",
    join(nodeDir(OWN_ARCHITECTURE, cacheDir), "bin/node"),
    ...START_FLAGS,
  ];
}

export function cairnOnShippedNode(nodeFlags: readonly string[]): ServerCommand {
  return { label: "cairn", argv: [...shippedNode(), ...nodeFlags, ownProgram("etcd")] };
}
