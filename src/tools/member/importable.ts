// Checks, while etcd still serves, that Cairn will import the member's data and can hold it in the member's memory. It
// reads the data with the import's own code, and never changes it.

import { totalmem } from "node:os";
import { errorText } from "../../base/error-text.ts";
import { FormatError } from "../../base/format-error.ts";
import { sh } from "../../base/shell.ts";
import { RpcError } from "../../client/errors.ts";
import { advisedLimitMib, memoryQuotaBytes } from "../../core/apply/memory-quota.ts";
import { indexBytesOf } from "../../member/snapshot/import-etcd.ts";
import { smallTables } from "../../member/snapshot/small-tables.ts";
import { Cgroup } from "../../node/host/cgroup.ts";
import { readTables } from "../../storage/etcdfile/backend.ts";
import { KeyCursor } from "../../storage/etcdfile/key-cursor.ts";
import { BackupError } from "../backup/errors.ts";
import { argv } from "../host/command.ts";
import { storeOf } from "../host/data-directory/etcd-contents.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import { tableOptions } from "../host/data-directory/replay.ts";
import { enforce, Refusal } from "../host/procedure/plan.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { etcdDatabaseBytes, LOG_BYTES, requireRoom } from "../host/procedure/room.ts";
import type { Surroundings } from "../host/procedure/surroundings.ts";
import type { MemberSettings } from "../host/settings/member-settings.ts";
import { withSnapshotOf } from "./served-data.ts";

/** The data grows between the plan and the import, which refuses at the whole memory quota. */
const QUOTA_SHARE_MAX = 0.9;
const MIB = 2 ** 20;

type Asker = Pick<Procedure, "local" | "access" | "print" | "here">;

/** Cairn would refuse such a directory only after the member has been stopped and its settings changed. */
export async function requireImportable(
  asker: Asker,
  facts: DirectoryFacts,
  found: Surroundings,
): Promise<void> {
  const { dataDirectory, condition, problem, uncarried, clusterVersion = "" } = facts;
  if (uncarried !== undefined)
    throw new Refusal(
      `${dataDirectory} has ${uncarried}, which Cairn does not serve: move or delete them first, as docs/migration.md describes`,
    );
  if (/^3\.[1-4]\./.test(clusterVersion))
    throw new Refusal(`the cluster has version ${clusterVersion}: upgrade it to etcd 3.5 or later first`);
  if (problem !== undefined && condition !== "busy") throw damaged(asker, found, problem);
  // The import keeps etcd's files.
  requireRoom(facts, { data: etcdDatabaseBytes(facts), log: LOG_BYTES });
  const indexBytes = condition === "busy" ? await readSnapshot(asker, found) : facts.indexBytes;
  if (indexBytes === undefined) return;
  const { name, settings } = asker.local;
  const limitBytes = limitOf(settings, facts.use.pids[0]);
  enforce(checkMemory({ name, settings }, indexBytes, limitBytes));
  const limit =
    limitBytes === undefined
      ? "Check its limit, which this command cannot see"
      : `It may use ${mib(limitBytes)}`;
  asker.print(
    `With this data, a memory limit of ${advisedLimitMib(indexBytes)} MiB or more is advised for ${name}. ${limit}.`,
  );
}

export function checkMemory(
  { name, settings }: { readonly name: string; readonly settings: Pick<MemberSettings, "pod" | "unit"> },
  indexBytes: number,
  limitBytes: number | undefined,
): Refusal | undefined {
  if (limitBytes === undefined || indexBytes <= QUOTA_SHARE_MAX * memoryQuotaBytes(limitBytes))
    return undefined;
  const needed = advisedLimitMib(indexBytes);
  const { pod, unit } = settings;
  const how =
    needed * MIB > totalmem()
      ? "Give this machine more memory"
      : pod !== undefined
        ? `Set resources.limits.memory to ${needed}Mi in ${pod.manifest}`
        : unit !== undefined
          ? `Run "${sh`systemctl set-property ${unit} MemoryMax=${needed}M`} MemoryHigh=infinity"`
          : "Raise the limit";
  return new Refusal(
    `${name} may use ${mib(limitBytes)} of memory, but Cairn needs a limit of ${needed} MiB for its keys and revisions. ${how}, or compact the history first`,
  );
}

/** The limit in force, or else the configured one. Undefined for a stopped member that the operator starts. */
function limitOf(
  { pid, memoryLimitBytes, kind }: MemberSettings,
  user: number | undefined,
): number | undefined {
  const running = pid ?? user;
  if (running === undefined && kind !== "unit" && kind !== "static-pod") return undefined;
  return Math.min(totalmem(), (running && new Cgroup(running).memoryLimit()) ?? memoryLimitBytes ?? Infinity);
}

/** A busy etcd rewrites its database while it is read, so its snapshot is read instead. Returns the size of the index. */
async function readSnapshot(asker: Asker, found: Surroundings): Promise<number | undefined> {
  const { local, print } = asker;
  const unchecked = (reason: string): undefined =>
    void print(
      `The data of ${local.name} and the memory that it needs could not be checked: ${reason}. If the import refuses, etcd's files stay unchanged.`,
    );
  const { own } = found;
  if (own?.endpoint === undefined) return unchecked("its files keep changing, and it does not respond");
  try {
    return await withSnapshotOf(asker, own, async (file) => {
      const tables = readTables(file);
      return indexBytesOf(
        storeOf(new KeyCursor(file), tables),
        await smallTables(tables, tableOptions({ learnersMax: 1 }, {})),
      );
    });
  } catch (error) {
    if (error instanceof FormatError)
      throw damaged(asker, found, `its database is corrupt: ${error.message}`);
    if (error instanceof RpcError || error instanceof BackupError) return unchecked(errorText(error));
    throw error;
  }
}

function damaged({ local, here }: Asker, { others }: Surroundings, problem: string): Refusal {
  return new Refusal(
    `Cairn would not import the data of ${local.name}: ${problem}. Repair the member first`,
    here(others.some(({ state }) => state === "serving") ? argv`member join` : argv`restore --from-member`),
  );
}

function mib(bytes: number): string {
  return `${Math.round(bytes / MIB)} MiB`;
}
