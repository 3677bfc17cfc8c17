// Finds the keys whose last write in a part of etcd's WAL is not what a set of rows has. It replays nothing, because the
// state that those entries met may be unknown. So a write that depends on a condition is never reported as certain.
import { latin1FromBytes } from "../../../../base/bytes.ts";
import { lowerBound } from "../../../../base/lower-bound.ts";
import { requestOf, writesOf } from "../../../../storage/etcdfile/logged-writes.ts";
import { CompareResult, CompareTarget, type TxnRequest } from "../../../../wire/generated/etcdserverpb.ts";
import type { Entry } from "../../../../wire/generated/raftpb.ts";
import type { Row } from "./database.ts";

export type LastWrite = {
  /** In latin1. */
  readonly key: string;
  readonly index: number;
  readonly isPut: boolean;
  /** Undefined for a deletion, and for a put that keeps the previous value. It is a view of the WAL. */
  readonly value?: Uint8Array | undefined;
  readonly lease?: bigint | undefined;
  readonly sum?: number | undefined;
  /** True if a compare, a lease or the previous row decided whether the write took place. */
  readonly isConditional: boolean;
};
type Range = { readonly first: string; readonly end: string; readonly deletion: Omit<LastWrite, "key"> };

/** `rows` are in the order of revisions. The result is in the order of keys. */
export function differingKeys(entries: Iterable<Entry>, rows: readonly Row[]): LastWrite[] {
  const current = new Map(rows.map((row) => [row.key, row]));
  const { last, ranges, revoked } = lastWrites(entries);
  const keys = [...new Set([...current.keys(), ...last.keys()])].sort();
  const supersede = (key: string, deletion: Range["deletion"]): void => {
    if (deletion.index > (last.get(key)?.index ?? 0)) last.set(key, { ...deletion, key });
  };
  for (const { first, end, deletion } of ranges)
    for (let at = lowerBound(keys, first); at < keys.length && (keys[at]! < end || end === "\0"); at++)
      supersede(keys[at]!, deletion);
  return keys.flatMap((key) => {
    const row = current.get(key);
    const index = revoked.get((last.get(key) ?? row)?.lease ?? 0n);
    if (index !== undefined) supersede(key, { index, isPut: false, isConditional: true });
    const write = last.get(key);
    const exists = row?.tombstone === false && key !== "";
    return write === undefined || (write.isPut ? exists && row.sum === write.sum : !exists) ? [] : [write];
  });
}

function lastWrites(entries: Iterable<Entry>) {
  const last = new Map<string, LastWrite>();
  const ranges = new Map<string, Range>();
  const revoked = new Map<bigint, number>();
  const replaced = new Map<string, number>();
  for (const entry of entries) {
    const [{ index }, request] = [entry, requestOf(entry)];
    if (request.leaseRevoke?.id) revoked.set(request.leaseRevoke.id, index);
    const update = updateOf(request.txn);
    if (update !== undefined) {
      // Of the updates that have read the same revision, only the first succeeds.
      if (update.read <= (replaced.get(update.key) ?? 0)) continue;
      replaced.set(update.key, update.read);
    }
    for (const { key: bytes, rangeEnd, ...write } of writesOf(request)) {
      const [key, end] = [latin1FromBytes(bytes), latin1FromBytes(rangeEnd)];
      const isPlain = !write.isPut || (write.lease === 0n && write.sum !== undefined);
      const found = { ...write, index, isConditional: request.txn !== undefined || !isPlain };
      if (end === "") last.set(key, { ...found, key });
      else ranges.set(JSON.stringify([key, end]), { first: key, end, deletion: found });
    }
  }
  return { last, ranges: ranges.values(), revoked };
}

/** Recognizes a transaction that writes only if its key still has the revision that the client has read. */
function updateOf(txn: TxnRequest | undefined): { key: string; read: number } | undefined {
  const [compare, ...others] = txn?.compare ?? [];
  if (compare?.target !== CompareTarget.MOD || compare.result !== CompareResult.EQUAL) return undefined;
  const read = compare.targetUnion?.case === "modRevision" ? compare.targetUnion.value : 0;
  const key = latin1FromBytes(compare.key);
  const isOwnKey = writesOf({ txn }).every((write) => latin1FromBytes(write.key) === key);
  const isUpdate = isOwnKey && others.length + writesOf({ txn: { ...txn!, success: [] } }).length === 0;
  return isUpdate && read > 0 && writesOf({ txn }).length > 0 ? { key, read } : undefined;
}
