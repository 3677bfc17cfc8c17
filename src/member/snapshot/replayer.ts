// Applies log entries to a state in memory with the member's own applier. There is no raft, and nothing is written.
import { Applier, noEntry } from "../../core/apply/applier.ts";
import type { ApplyContext } from "../../core/apply/context.ts";
import { OpCounts } from "../../core/apply/op-counts.ts";
import { ResponseBudget } from "../../core/apply/response-budget.ts";
import type { FileNumber, ValueReader } from "../../core/mvcc/contract.ts";
import { newSlotList } from "../../core/mvcc/slot-list.ts";
import type { Store } from "../../core/mvcc/store.ts";
import { convertV2EntryData } from "../../storage/etcdfile/v2-request.ts";
import { type Entry, EntryType } from "../../storage/log/contract.ts";
import type { Tables } from "../checkpoint/tables.ts";
import { replayMemberChange } from "../membership/member-change.ts";

/** The time at which all entries are replayed, so that nothing expires meanwhile. */
export const REPLAY_TIME = 0;

export function replayContext(tables: Tables, store: Store, reader: ValueReader): ApplyContext {
  return {
    ...tables,
    store,
    reader,
    quotaBytes: Number.POSITIVE_INFINITY,
    changed: newSlotList(),
    counts: new OpCounts(),
    budget: new ResponseBudget(),
    scratch: newSlotList(),
    entry: noEntry(0),
  };
}

/** Returns a function that applies one entry, whose data is at `file` and `offset` in `reader`. */
export function replayer(
  tables: Tables,
  store: Store,
  reader: ValueReader,
): (entry: Entry, file: FileNumber, offset: number) => void {
  const applier = new Applier(replayContext(tables, store, reader), () => false);
  return (entry, file, offset) => {
    const { term, index, type } = entry;
    if (type !== EntryType.Normal) return replayMemberChange(tables.membership, entry);
    const data = convertV2EntryData(entry.data);
    if (data.length > 0) applier.apply({ term, index, data, file, offset, now: REPLAY_TIME });
  };
}
