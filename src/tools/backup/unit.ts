// The settings of deploy/cairn-backup.service on this machine. A command that names the unit's store opens it as the unit
// does, so that a restore in an emergency needs no further flags.
import { setFlag } from "../../cli/flag.ts";
import type { FlagSet } from "../../cli/flag-set.ts";
import { operators, otherWriters } from "../../node/host/file-trust.ts";
import { readText } from "../../node/read-text.ts";
import type { Flags } from "../host/settings/member-settings.ts";
import { variablesIn } from "../host/settings/systemd/syntax.ts";
import { STORE_FLAGS } from "./store/flags.ts";

export const BACKUP_UNIT = "cairn-backup.service";
export const BACKUP_SETTINGS = "/etc/default/cairn-backup";
export const USUAL_STORE = "/var/lib/cairn-backup";

export function storeIn(variables: Flags): string {
  return variables["BACKUP_STORE"] || USUAL_STORE;
}

/** The value of a flag in BACKUP_FLAGS, or "". */
export function flagIn(variables: Flags, name: string): string {
  return new RegExp(`(?:^|\\s)--${name}[= ]([^\\s"']+)`).exec(variables["BACKUP_FLAGS"] ?? "")?.[1] ?? "";
}

/** Whatever a flag says stays, and so do credentials in the environment. */
export function useUnitSettings(url: string, flags: FlagSet, path = BACKUP_SETTINGS): void {
  const variables = variablesIn(readText(path));
  const isSame = storeIn(variables).replace(/\/$/, "") === url.replace(/\/$/, "");
  if (!isSame || Object.keys(variables).length === 0 || otherWriters(path, operators()).length > 0) return;
  for (const { name } of STORE_FLAGS)
    if (!flags.changed(name) && flagIn(variables, name) !== "")
      setFlag(flags.lookup(name)!, flagIn(variables, name));
  if (!process.env["AWS_ACCESS_KEY_ID"] && !process.env["AWS_PROFILE"]) useCredentials(variables);
}

export function useCredentials(variables: Flags): void {
  for (const [name, value] of Object.entries(variables))
    if (name.startsWith("AWS_")) process.env[name] ??= value;
}
