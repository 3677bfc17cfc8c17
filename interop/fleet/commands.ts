// The commands with --ssh, as the manual prints them. The tests must have no copy of them.
import { documented, documentedProcedures } from "../../test/framework/documented.ts";
import type { Server, Site } from "./site.ts";

/** The line of a page's first block that acts. */
function applied(page: string, heading: string, language = "bash"): string {
  return documented(page, heading, language)
    .split("\n")
    .find((line) => line.includes("--apply"))!
    .replace(/ #.*/, "");
}

export const RESTORE: string = applied("restore.md", "Restore a snapshot");
export const RESTART: string = applied("restart.md", "Restart a member");
export const SWITCH: Readonly<Record<Server, string>> = {
  cairn: applied("migration.md", "A live cluster, one member at a time"),
  etcd: applied("migration.md", "Back to etcd"),
};

export const RENEW: string = applied("certificates.md", "Renew", "sh");
export const JOIN: string = documentedProcedures().get("Join a member")!.at(-1)!.command;

export function saveFrom(site: Site): string {
  return `etcdctl ${site.etcdctlFlags(site.nodes[0]!)} snapshot save snapshot.db`;
}
