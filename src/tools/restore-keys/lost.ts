// `cairn restore-keys --lost-values`: writes values that are damaged on disk from a backup into the running cluster. It never
// changes a key that can be read. A value that the backup lacks is given up only with --accept-loss, and only if every
// member confirms that it has no sound copy.

import { latin1FromBytes } from "../../base/bytes.ts";
import { countOf } from "../../base/count-of.ts";
import { escapeKey, quotedKey } from "../../base/key-escape.ts";
import { ZERO_BYTE } from "../../base/key-range.ts";
import { type Shell, sh } from "../../base/shell.ts";
import type { Invocation } from "../../cli/command.ts";
import { RpcError } from "../../client/errors.ts";
import { compare, op } from "../../client/services/kv.ts";
import type { ServiceClient } from "../../client/services/service-client.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { BoltFile } from "../../storage/bbolt/reader.ts";
import { AlarmType } from "../../wire/generated/etcdserverpb.ts";
import type { Catalog } from "../backup/catalog.ts";
import { BackupError } from "../backup/errors.ts";
import type { PlainTask, Task } from "../backup/flags.ts";
import { findPoint, type Wish } from "../backup/point.ts";
import { rebuild } from "../backup/rebuild.ts";
import { argv, commandOn, type Next, type Words } from "../host/command.ts";
import { nextJson } from "../host/procedure/result.ts";
import { describePoint } from "../restore/describe-point.ts";
import { withSnapshotOf } from "./from-file.ts";
import { findLostKeys, hasLostValue, isSaved, type LostKey, withSavedValues } from "./lost-keys.ts";
import { type Connect, checkBackupIsOf, type WithCluster, withRunningCluster } from "./running-cluster.ts";

export function restoreLostFromStore(
  task: Task,
  catalog: Catalog,
  wish: Wish,
  withCluster: WithCluster = withRunningCluster,
): Promise<void> {
  return withCluster(task, async (client, connect) => {
    const { header } = await client.cluster.memberList();
    if (!task.flags.bool("adopt")) checkBackupIsOf(header!.clusterId, catalog);
    const point = await findPoint(catalog, wish);
    await rebuild(catalog, { ...point, compactRevision: point.revision }, task.work, async (rebuilt) => {
      for (const line of describePoint(catalog, point, rebuilt)) task.print(line);
      await restoreLost(task, client, connect, new BoltFile(rebuilt.snapshot));
    });
  });
}

export function restoreLostFromFile(
  task: PlainTask,
  path: string,
  withCluster: WithCluster = withRunningCluster,
): Promise<void> {
  return withCluster(task, (client, connect) =>
    withSnapshotOf(task, path, client, (file) => restoreLost(task, client, connect, file)),
  );
}

async function restoreLost(
  task: PlainTask,
  client: ServiceClient,
  connect: Connect,
  backup: BoltFile,
): Promise<void> {
  const { flags, print, record, work } = task;
  // The alarm causes the same error as a lost value.
  if ((await client.maintenance.alarmList()).alarms.some(({ alarm }) => alarm === AlarmType.CORRUPT))
    throw new BackupError(
      "the cluster has a CORRUPT alarm, which this restore cannot repair: run cairn doctor",
    );
  const lost = withSavedValues(await findLostKeys(client, work), backup);
  if (lost.length === 0) {
    print("The current value of every key can be read.");
    return printCompaction(task, client);
  }
  for (const each of lost) print(planLine(each));
  const unsaved = lost.filter((each) => !isSaved(each));
  const lack = `the backup lacks the newest value of ${countOf(unsaved.length, "key")}`;
  const choice = "Use a newer backup, or add --accept-loss to continue as listed";
  record({
    plan: lost.map((each) => planLine(each).trim()),
    loss: unsaved.length === 0 ? null : lack,
    lostKeys: unsaved.map(({ now }) => escapeKey(latin1FromBytes(now.key))),
  });
  if (!flags.bool("apply")) {
    print(unsaved.length === 0 ? "Nothing will be lost." : `Lost: ${lack}. ${choice}.`);
    return print("This was a dry run. To write the keys, run this command again with --apply.");
  }
  const givenUp = flags.bool("accept-loss") ? unsaved : [];
  await checkLostEverywhere(givenUp, client, connect);
  await write(task, client, [...lost.filter(isSaved), ...givenUp]);
  if (givenUp.length < unsaved.length) throw new BackupError(`${lack}. ${choice}`);
  await printCompaction(task, client);
}

function planLine(lost: LostKey): string {
  const { now, saved } = lost;
  const key = `${quotedKey(now.key)}: revision ${now.modRevision} is damaged`;
  if (saved === undefined) return `  delete   ${key}, and the backup does not have the key`;
  if (isSaved(lost)) return `  restore  ${key}, and the backup has that value`;
  const which = saved.modRevision < now.modRevision ? "an older value" : "a value from a different history";
  return `  replace  ${key}, and the backup has ${which}, of revision ${saved.modRevision}`;
}

/** A member also reports a value as lost while it cannot reach the member that has a sound copy. */
async function checkLostEverywhere(
  keys: readonly LostKey[],
  client: ServiceClient,
  connect: Connect,
): Promise<void> {
  const { members } = await client.cluster.memberList();
  if (keys.length === 0 || members.length === 1) return;
  // A member without client URLs has never started.
  for (const { id, name, clientUrls } of members.filter((each) => each.clientUrls.length > 0)) {
    const refusal = (why: string): BackupError =>
      new BackupError(
        `nothing was written, because ${name} may have a sound copy (${why}). Run cairn doctor; if that member is gone for good, remove it first`,
      );
    const member = connect(clientUrls);
    try {
      const { memberId } = (await member.maintenance.status()).header!;
      if (memberId !== id) throw refusal(`member ${hexId(memberId)} responds at its client URL`);
      for (const { now } of keys)
        if (!(await hasLostValue(member, [now]))) throw refusal(`it can read ${quotedKey(now.key)}`);
    } catch (error) {
      throw error instanceof RpcError ? refusal(error.message) : error;
    }
  }
}

async function write(
  { print, record, work }: PlainTask,
  { kv }: ServiceClient,
  keys: readonly LostKey[],
): Promise<void> {
  let [restored, deleted] = [0, 0];
  for (const [at, { now, saved }] of keys.entries()) {
    work.progress("writing keys", at, keys.length);
    record({ changed: true });
    const { succeeded } = await kv.txn({
      compare: [compare.modRevision(now.key, "=", now.modRevision)],
      success: [
        saved === undefined ? op.delete(now.key) : op.put(now.key, saved.value, { ignoreLease: true }),
      ],
    });
    if (!succeeded) print(`  skipped  ${quotedKey(now.key)}: a client has changed it meanwhile`);
    else if (saved === undefined) deleted++;
    else restored++;
  }
  print(`Restored ${countOf(restored, "key")}${deleted === 0 ? "" : `, and deleted ${deleted}`}.`);
}

/** The compaction is left to the operator, because it discards the history of all keys. */
async function printCompaction({ flags, print, record }: PlainTask, { kv }: ServiceClient): Promise<void> {
  const { header } = await kv.get(ZERO_BYTE, { countOnly: true });
  print(
    "Snapshots and hashes fail as long as the history has a lost value. A compaction discards the history; take a new backup after it.",
  );
  const next = etcdctlCommand(flags, argv`compact --physical ${header!.revision}`);
  record({ next: [nextJson(next)] });
  print(`Next: ${next.command}`);
}

/**
 * Runs etcdctl on the same cluster, without the password. A variable is repeated, because it may have been set for one
 * command only, and it stays a variable, because etcdctl refuses a flag whose variable is set.
 */
function etcdctlCommand(flags: Invocation["flags"], rest: Words): Next {
  const values = {
    endpoints: flags.strings("endpoints").join(","),
    cacert: flags.string("cacert"),
    cert: flags.string("cert"),
    key: flags.string("key"),
    user: flags.string("user").split(":")[0]!,
  };
  const [words, variables]: [string[], Shell[]] = [["etcdctl"], []];
  for (const [name, value] of Object.entries(values)) {
    const variable = `ETCDCTL_${name.toUpperCase()}`;
    if (value === "") continue;
    if (!process.env[variable]) words.push(`--${name}=${value}`);
    else if (name !== "user") variables.unshift(sh`${variable}=${value}`);
  }
  const plain = commandOn("default", [...words, ...rest]);
  return variables.length === 0 ? plain : { on: plain.on, command: sh`${[...variables, plain.command]}` };
}
