// Checks a store's sizes by prefix against a full scan of its rows.
import type { Revision } from "../../base/brand.ts";
import { latin1FromBytes } from "../../base/bytes.ts";
import { prefixOf } from "../../base/key-prefix.ts";
import type { Slot } from "../../core/mvcc/contract.ts";
import { ROW_BYTES } from "../../core/mvcc/prefix-sizes.ts";
import { newSlotList } from "../../core/mvcc/slot-list.ts";
import type { Store } from "../../core/mvcc/store.ts";

/** Describes each prefix whose figures differ from the scan. */
export function wrongPrefixSizes(store: Store): string[] {
  const { prefixes } = store;
  while (!prefixes.slice(1000));
  const list = newSlotList(1);
  store.revisionsSince(0 as Revision, Number.POSITIVE_INFINITY, list);
  const rows = (Array.from(list.slots.subarray(0, list.length)) as Slot[]).map((slot) => {
    const key = store.keyOf(slot);
    const bytes = key.length + (store.isTombstone(slot) ? 0 : ROW_BYTES + store.valueLengthOf(slot));
    return {
      key: latin1FromBytes(key),
      prefix: prefixOf(key),
      bytes,
      isCurrent: store.find(key, store.currentRevision) === slot,
    };
  });
  const names = new Set([...rows, ...prefixes.all()].map(({ prefix }) => prefix));
  return [
    ...[...names].map((name) => ({
      name,
      size: prefixes.of(name),
      own: rows.filter(({ prefix }) => prefix === name),
    })),
    ...prefixes.chosen.map((size) => ({
      name: size.prefix,
      size,
      own: rows.filter(({ key }) => key.startsWith(size.prefix)),
    })),
  ].flatMap(({ name, size, own }) => {
    const counted = `${[size?.bytes, size?.keys, size?.revisions]}`;
    const scanned = `${[own.reduce((sum, { bytes }) => sum + bytes, 0), own.filter(({ isCurrent }) => isCurrent).length, own.length]}`;
    return counted === scanned
      ? []
      : `the bytes, keys and revisions of "${name}" are ${counted}, but a scan finds ${scanned}`;
  });
}
