// The commands with --ssh, as the manual prints them. The tests must have no copy of them.
import { documented } from "../../test/framework/documented.ts";
import type { Server } from "./site.ts";

/** The line of a page's first `bash` block that acts. */
function applied(page: string, heading: string): string {
  return documented(page, heading, "bash")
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

export function saveFrom(url: string): string {
  return `etcdctl --endpoints ${url} snapshot save snapshot.db`;
}
