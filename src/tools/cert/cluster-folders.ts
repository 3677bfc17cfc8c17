// Where `cairn cluster create` keeps the keys of each cluster on the operator's machine, and those of a member on its host.
import { readdirSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { unlessRefused } from "../../node/host/unless-refused.ts";

/** Besides the member's certificates it has client.crt, with which the host's commands and its backup log in. */
export const HOST_TLS = "/etc/etcd/tls";

export function clustersFolder(): string {
  return join(process.env["XDG_CONFIG_HOME"] || join(homedir(), ".config"), "cairn", "clusters");
}

/** A key is matched with its CA by content, so a command need not know which folder is its cluster's. */
export function clusterFolders(): string[] {
  const names = unlessRefused(() => readdirSync(clustersFolder())) ?? [];
  return names.map((name) => join(clustersFolder(), name));
}
