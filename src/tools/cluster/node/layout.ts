// Where `cairn cluster` puts a member's files, and how it writes their variables. These files are the only record of a
// cluster: there is no inventory.
import { HOST_TLS } from "../../cert/cluster-folders.ts";
import type { Flags } from "../../host/settings/member-settings.ts";

export const UNIT = "etcd.service";
export const USER = "etcd";
export const DATA = "/var/lib/etcd";
export const SETTINGS = "/etc/default/etcd";
export const TLS: string = HOST_TLS;
export const BACKUP_KEY = "/etc/cairn/backup.key";
export const ENDPOINTS = "ETCDCTL_ENDPOINTS";
/** The first line of the settings that `cairn cluster` may rewrite and delete. */
export const HEADER = "# Written by cairn cluster. After a change, run: cairn member restart --apply\n";
/** `cairn cluster remove` gives a member's data a name with this prefix. */
export const REMOVED = "removed-";

/** Each port has a certificate of its own, from a CA of its own. The prefix is that of the member's flags. */
export const PORTS = [
  { prefix: "", leaf: "server", ca: "ca" },
  { prefix: "peer-", leaf: "peer", ca: "peer-ca" },
] as const;

/** The names of a host's keys. The last is for its commands and its backup. */
export const LEAVES = ["server", "peer", "client"] as const;

export const TLS_FILES: readonly string[] = [
  ...LEAVES.flatMap((leaf) => [`${leaf}.crt`, `${leaf}.key`]),
  ...PORTS.map(({ ca }) => `${ca}.crt`),
].map((name) => `${TLS}/${name}`);

/** Sets variables in the text of an EnvironmentFile=. If a line is too unusual to replace, the last assignment wins. */
export function withVariables(text: string, variables: Flags): string {
  return Object.entries(variables).reduce((rest, [name, value]) => {
    const line = `${name}=${/^[\w@%+=:,./[\]-]*$/.test(value) ? value : `"${value.replace(/["\\$`]/g, "\\$&")}"`}`;
    const lines = rest === "" ? [] : rest.replace(/\n$/, "").split("\n");
    const at = lines.findLastIndex((one) => one.trimStart().startsWith(`${name}=`));
    const isSimple = /^[^"'\\]*("[^"\\]*")?$/.test(lines[at] ?? "\\");
    return `${(isSimple ? lines.with(at, line) : [...lines, line]).join("\n")}\n`;
  }, text);
}
