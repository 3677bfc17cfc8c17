// Checks that restored data fits into the quota, if etcd will serve it. A restore keeps no history, so it measures only
// the current keys.
import { errorText } from "../../base/error-text.ts";
import type { BoltFile } from "../../storage/bbolt/reader.ts";
import { etcdFileBytes } from "../../storage/etcdfile/file-size.ts";
import type { Work } from "../backup/progress.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import { requireEtcdQuota } from "../host/procedure/etcd-quota.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { raisedBuckets } from "./raise.ts";
import { withOwnData } from "./source.ts";

type Asker = Pick<Procedure, "local" | "print" | "again">;

async function restoredBytes(file: BoltFile, work: Work): Promise<number> {
  // The length of a revision does not depend on its value.
  return etcdFileBytes(await raisedBuckets(file, 1, work));
}

export function requireQuotaForFile(
  asker: Asker,
  { format }: DirectoryFacts,
  file: BoltFile,
  work: Work,
): Promise<void> {
  return requireEtcdQuota(asker, { format }, { bytes: file.size, measure: () => restoredBytes(file, work) });
}

/** Data that cannot be read yet is left to the restore, which checks what it is about to write. */
export async function requireQuotaForOwnData(
  asker: Asker,
  facts: DirectoryFacts,
  work: Work,
  server?: "etcd",
): Promise<void> {
  const { format, condition, liveBytes, use } = facts;
  if (condition !== "whole" || liveBytes === undefined) return;
  const measure = async (): Promise<number | undefined> => {
    let bytes: number | undefined;
    await withOwnData(asker.local, facts, work, async (file) => {
      bytes = await restoredBytes(file, work);
    }).catch((error: unknown) => {
      // A running member can change its files while they are read.
      if (use.state !== "in-use") throw error;
      asker.print(`The size of the data on etcd could not be checked yet: ${errorText(error)}.`);
    });
    return bytes;
  };
  await requireEtcdQuota(asker, { format, server }, { bytes: liveBytes, measure });
}
