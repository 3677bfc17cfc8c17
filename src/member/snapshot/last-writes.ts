// Detects a database of etcd that lacks its last writes, as after a power cut that left its last page stale. It replays
// only entries whose state is known exactly, so it never rejects a sound database.
import { FormatError } from "../../base/format-error.ts";
import type { FileNumber } from "../../core/mvcc/contract.ts";
import type { Clock } from "../../ports/clock.ts";
import type { RowCheck } from "../../storage/etcdfile/logged-writes.ts";
import type { Entry } from "../../storage/log/contract.ts";
import type { StoppedState } from "./backup.ts";
import { replayer } from "./replayer.ts";
import { attachLeases } from "./small-tables.ts";

/**
 * The writes that followed the database's last revision have met its present state, so they must fail again. Rejects with
 * a FormatError if one succeeds, and the state must then be discarded.
 */
export async function replayLastWrites(
  rowCheck: RowCheck,
  { tables, store, reader }: Pick<StoppedState, "tables" | "store" | "reader">,
  clock: Clock,
): Promise<void> {
  const stored = store.currentRevision;
  const entries = rowCheck.writesAfter(stored);
  // A put with a lease needs the permission for all of its keys.
  if (entries.length > 0 && tables.access.enabled) await attachLeases(tables.lessor, store, clock);
  const apply = replayer(tables, store, reader);
  for (const entry of entries) {
    apply(entry as Entry, 0 as FileNumber, 0);
    if (store.currentRevision !== stored)
      throw new FormatError(
        0,
        `the write of entry ${entry.index} is missing, although the database records that entry as applied`,
      );
  }
}
