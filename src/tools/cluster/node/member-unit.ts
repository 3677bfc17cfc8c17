// Gives a host what a member needs, and takes it away again. Each task can be repeated after an interruption.
import { createPublicKey, generateKeyPairSync } from "node:crypto";
import { existsSync, readdirSync } from "node:fs";
import { dirname } from "node:path";
import { environmentName } from "../../../config/environment.ts";
import * as guarded from "../../../node/guarded/files.ts";
import { readText } from "../../../node/read-text.ts";
import { createFile, type Owner } from "../../cert/files.ts";
import { ownerNamed } from "../../host/data-directory/owner.ts";
import { deployedText, install } from "../../host/procedure/install.ts";
import { runProgram, tryProgram } from "../../host/procedure/programs.ts";
import type { Flags } from "../../host/settings/member-settings.ts";
import { editFile } from "../../member/configuration.ts";
import {
  DATA,
  HEADER,
  LEAVES,
  REMOVED,
  SETTINGS,
  TLS,
  TLS_FILES,
  UNIT,
  USER,
  withVariables,
} from "./layout.ts";

export const UNITS = "/etc/systemd/system";
/** systemd gives a unit 90 s to exit. */
const SYSTEMCTL_SECONDS = 120;

export async function systemctl(...words: readonly string[]): Promise<void> {
  await runProgram(["systemctl", ...words], SYSTEMCTL_SECONDS);
}

/** A different earlier version is kept beside the file. */
export function write(path: string, text: string, mode?: number): void {
  editFile(
    path,
    () => text,
    () => {},
    mode,
  );
}

export function memberUser(): Owner {
  return ownerNamed(USER, "create it with useradd --system");
}

function variablesOf(flags: Flags): Flags {
  return Object.fromEntries(Object.entries(flags).map(([name, value]) => [environmentName(name), value]));
}

/** Installs the executable and the user, and creates the member's keys. Returns their public halves, in PEM. */
export async function prepare({ executable }: { readonly executable: string }): Promise<string[]> {
  await install(executable);
  if (!(await tryProgram(["id", "--", USER])).ok) {
    const group = (await tryProgram(["getent", "group", USER])).ok ? ["--gid", USER] : ["--user-group"];
    await runProgram([
      "useradd",
      "--system",
      ...group,
      "--home-dir",
      DATA,
      "--shell",
      "/usr/sbin/nologin",
      USER,
    ]);
  }
  guarded.createDirectories(TLS, 0o755);
  return LEAVES.map((leaf) => {
    const path = `${TLS}/${leaf}.key`;
    // No key is used twice: another user may have read or written the one that is there.
    guarded.rmSync(path, { force: true });
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    createFile(path, `${privateKey.export({ format: "pem", type: "pkcs8" })}`, {
      mode: 0o600,
      owner: memberUser(),
    });
    return `${createPublicKey(privateKey).export({ format: "pem", type: "spki" })}`;
  });
}

/** `files` are certificates, by their names. The unit is enabled last, which is the sign that the host is set up. */
export async function configure({
  flags,
  files,
}: {
  readonly flags: Flags;
  readonly files: Flags;
}): Promise<void> {
  for (const [name, text] of Object.entries(files)) write(`${TLS}/${name}`, text);
  write(SETTINGS, withVariables(HEADER, variablesOf(flags)));
  write(`${UNITS}/${UNIT}`, deployedText("etcd.service"));
  await systemctl("enable", UNIT);
}

/** A unit of Type=notify does not finish starting until there is a quorum. */
export function start(): Promise<void> {
  return systemctl("start", "--no-block", UNIT);
}

export async function setFlags({ flags }: { readonly flags: Flags }): Promise<void> {
  editFile(
    SETTINGS,
    (text) => withVariables(text, variablesOf(flags)),
    () => {},
  );
}

/** Returns the new path of the data, if there was any. Settings that an operator has written stay. */
export async function retire({
  unit,
  dataDirectory,
}: Record<"unit" | "dataDirectory", string>): Promise<string | undefined> {
  await systemctl("disable", "--now", unit);
  const names = existsSync(dataDirectory) ? guarded.readdirSync(dataDirectory) : [];
  const kept = `${dataDirectory}/${REMOVED}${new Date().toISOString().replace(/\D/g, "").slice(0, 14)}`;
  const moved = names.filter((name) => !name.startsWith(REMOVED) && name !== "lost+found");
  if (moved.length > 0) guarded.createDirectories(kept);
  for (const name of moved) guarded.renameSync(`${dataDirectory}/${name}`, `${kept}/${name}`);
  if (moved.length > 0) guarded.syncDirectory(dataDirectory);
  if (readText(SETTINGS).startsWith(HEADER)) {
    for (const path of TLS_FILES) removeWithVersions(path);
    guarded.rmSync(`${UNITS}/${UNIT}`, { force: true });
    removeWithVersions(SETTINGS);
    await systemctl("daemon-reload");
  }
  return moved.length > 0 ? kept : undefined;
}

/** `write` has kept the earlier versions of a file, which may have its secrets too. */
export function removeWithVersions(path: string): void {
  const [directory, name] = [dirname(path), path.split("/").at(-1)!];
  for (const one of existsSync(directory) ? readdirSync(directory) : [])
    if (one === name || one === `.${name}` || one.startsWith(`.${name}.`))
      guarded.rmSync(`${directory}/${one}`);
}
