// The continuous backup of a host: its store, its settings and its unit. A store is never deleted.

import { existsSync, statSync } from "node:fs";
import { dirname } from "node:path";
import { errorText } from "../../../base/error-text.ts";
import { httpGet } from "../../../client/transport/http-get.ts";
import * as guarded from "../../../node/guarded/files.ts";
import { readText } from "../../../node/read-text.ts";
import { Catalog } from "../../backup/catalog.ts";
import { parseKey } from "../../backup/format/key.ts";
import { RECORD_NAME } from "../../backup/format/records.ts";
import { Repository } from "../../backup/repository.ts";
import { openStore } from "../../backup/store/open.ts";
import type { Store } from "../../backup/store/store.ts";
import {
  BACKUP_SETTINGS,
  BACKUP_UNIT,
  flagIn,
  storeIn,
  USUAL_STORE,
  useCredentials,
} from "../../backup/unit.ts";
import { createFile } from "../../cert/files.ts";
import { deployedText } from "../../host/procedure/install.ts";
import { type Print, Refusal, waitAtSafePoint } from "../../host/procedure/plan.ts";
import { volumesOf } from "../../host/procedure/room.ts";
import type { Flags } from "../../host/settings/member-settings.ts";
import { askProperties } from "../../host/settings/systemd/ask.ts";
import { variablesIn } from "../../host/settings/systemd/syntax.ts";
import { editFile } from "../../member/configuration.ts";
import { BACKUP_KEY, DATA, withVariables } from "./layout.ts";
import { memberUser, removeWithVersions, systemctl, UNITS, write } from "./member-unit.ts";

const STORE_DROP_IN = `${UNITS}/${BACKUP_UNIT}.d/store.conf`;
/** A first snapshot of the largest database takes minutes. */
const HEALTHY_SECONDS = 600;
/** An alarm that lasts this long is not one of the start. Without --listen-metrics, the backup must run this long. */
const SETTLED_MILLIS = 5000;
const STARTING = /^the (timeline has no full snapshot|backup has not caught up)|held back/;

const isDirectory = (store: string): boolean => !store.startsWith("s3://");
const isForBackups = (names: readonly string[]): boolean =>
  names.includes("timelines") || names.every((name) => name === "lost+found");

/** Throws a Refusal if the backup could not use the store from this host. A `key` of "" is one that is still to be made. */
export async function tryStore({
  variables,
  key,
}: {
  readonly variables: Flags;
  readonly key?: string | undefined;
}) {
  const url = storeIn(variables);
  if (isDirectory(url) && !isForBackups(existsSync(url) ? guarded.readdirSync(url) : []))
    throw new Refusal(`${url} has other files than a backup's: name a directory below it`);
  const deviceOf = (path: string): number =>
    statSync(volumesOf({ dataDirectory: path, walDirectory: "" }).data.path).dev;
  const isBesideData = isDirectory(url) && deviceOf(url) === deviceOf(DATA);
  if (isDirectory(url) && !existsSync(url)) return { hasBackup: false, isBesideData };
  useCredentials(variables);
  const [endpoint = "", region = "", caFile = "", addressing = ""] = [
    "endpoint",
    "region",
    "cacert",
    "addressing",
  ].map((name) => flagIn(variables, `s3-${name}`));
  const unreadable = (error: unknown): never => {
    throw new Refusal(
      `it cannot read the store (${errorText(error)})${isDirectory(url) ? "" : ". For credentials, see --backup-env"}`,
    );
  };
  const store = await openStore(url, { endpoint, region, caFile, addressing }).catch(unreadable);
  try {
    const hasBackup = (await store.list().catch(unreadable)).some(({ name }) => RECORD_NAME.test(name));
    if (hasBackup && key !== undefined && !(key !== "" && (await opens(store, key))))
      throw new Refusal(
        `${url} has the backup of an earlier cluster, with another key. To restore it, name that cluster's folder in --keys. Otherwise choose another --store`,
      );
    return { hasBackup, isBesideData };
  } finally {
    store.close();
  }
}

async function opens(store: Store, key: string): Promise<boolean> {
  return await Catalog.existing(new Repository(store, await parseKey(BACKUP_KEY, key))).then(
    () => true,
    () => false,
  );
}

/** The unit is written last, which is the sign that the host can take the backup over. It is not started. */
export async function configureBackup({
  variables,
  key,
  enables,
}: {
  readonly enables: boolean;
  readonly variables: Flags;
  readonly key: string;
}) {
  editFile(
    BACKUP_SETTINGS,
    (text) => withVariables(text, variables),
    () => {},
    0o600,
  );
  if (key !== "" && readText(BACKUP_KEY) !== key) {
    guarded.createDirectories(dirname(BACKUP_KEY), 0o755);
    // It may be the only key of an earlier store.
    if (existsSync(BACKUP_KEY)) guarded.renameSync(BACKUP_KEY, `${BACKUP_KEY}.old-${Date.now()}`);
    createFile(BACKUP_KEY, key, { mode: 0o600, owner: memberUser() });
  }
  const store = variables["BACKUP_STORE"];
  if (store !== undefined && isDirectory(store) && store !== USUAL_STORE)
    write(STORE_DROP_IN, `[Unit]\nRequiresMountsFor=${store}\n\n[Service]\nReadWritePaths=${store}\n`);
  if (!existsSync(`${UNITS}/${BACKUP_UNIT}`)) write(`${UNITS}/${BACKUP_UNIT}`, deployedText(BACKUP_UNIT));
  await (enables ? systemctl("enable", BACKUP_UNIT) : systemctl("daemon-reload"));
}

/** Starts or restarts the backup. With `waits`, it throws a Refusal unless the backup becomes healthy. */
export async function startBackup({ waits }: { readonly waits: boolean }, report: Print): Promise<void> {
  const variables = variablesIn(readText(BACKUP_SETTINGS));
  const store = storeIn(variables);
  if (existsSync(STORE_DROP_IN) && isDirectory(store)) {
    guarded.createDirectories(dirname(store), 0o755);
    guarded.createDirectories(store);
    // On a shared mount, the user of the host that has run the backup may have had another id.
    const gift = { isMeant: isForBackups, isRecursive: true, isMeantFile: () => false };
    if (statSync(store).uid !== memberUser().uid) guarded.giveTree(store, memberUser(), gift);
  }
  await systemctl("restart", BACKUP_UNIT);
  const address = flagIn(variables, "listen-metrics").replace(/^(0\.0\.0\.0)?:/, "127.0.0.1:");
  const log = `"journalctl -u ${BACKUP_UNIT}" there shows why`;
  const obstacle = async (waitedMillis: number): Promise<string | undefined> => {
    const state = (await askProperties(BACKUP_UNIT, ["ActiveState"]))?.get("ActiveState")?.[0];
    if (state !== "active") throw new Refusal(`the backup exits after its start. ${log}`);
    if (address === "") return waitedMillis < SETTLED_MILLIS ? "the backup is starting" : undefined;
    const page = await httpGet(`http://${address}/health`, SETTLED_MILLIS);
    if (!page.ok) return `the backup does not respond (${page.error})`;
    const problem = page.code === 200 ? undefined : page.body.split("\n")[0]!;
    if (problem !== undefined && !STARTING.test(problem) && waitedMillis > SETTLED_MILLIS)
      throw new Refusal(`the backup runs, but has an alarm: ${problem}`);
    return problem;
  };
  if (waits) await waitAtSafePoint(obstacle, HEALTHY_SECONDS, report);
}

/** `forgets` also deletes the settings and the key, which other hosts have by then. */
export async function stopBackup({ forgets }: { readonly forgets: boolean }): Promise<void> {
  await systemctl("disable", "--now", BACKUP_UNIT);
  if (!forgets) return;
  for (const path of [BACKUP_SETTINGS, BACKUP_KEY, STORE_DROP_IN, `${UNITS}/${BACKUP_UNIT}`])
    removeWithVersions(path);
  await systemctl("daemon-reload");
}
