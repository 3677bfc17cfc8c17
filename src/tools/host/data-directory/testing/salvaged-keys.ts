// Reads the keys that a restore would take from a directory of etcd, and compares them with the true ones.
import { latin1FromBytes } from "../../../../base/bytes.ts";
import type { Slot, ValueReader } from "../../../../core/mvcc/contract.ts";
import { newSlotList } from "../../../../core/mvcc/slot-list.ts";
import type { Store } from "../../../../core/mvcc/store.ts";
import type { Loss } from "../../../../member/damage/salvage/loss.ts";
import { salvageEtcd } from "../etcd-salvage/current-keys.ts";
import { inspectDirectory } from "../inspect.ts";

/** A directory that counts as intact has no `loss`. */
export type Found = { readonly keys: ReadonlyMap<string, string>; readonly loss?: Loss };

export async function salvagedKeys(dataDirectory: string): Promise<Found> {
  const directories = { dataDirectory, walDirectory: "" };
  let keys: Found["keys"] = new Map();
  const { condition } = await inspectDirectory(directories, ({ store, values }) => {
    keys = keysOf(store, values!);
  });
  if (condition === "whole") return { keys };
  const reading = { ...directories, learnersMax: 1, note: () => {} };
  return await salvageEtcd(`${dataDirectory}/member/wal`, reading, async ({ store, reader }, loss) => ({
    keys: keysOf(store, reader),
    loss,
  }));
}

export function keysOf(store: Store, values: ValueReader): Map<string, string> {
  const [list, all] = [newSlotList(), Uint8Array.of(0)];
  store.range(all, all, store.currentRevision, Number.MAX_SAFE_INTEGER, list);
  const slots = Array.from({ length: list.length }, (_, at) => list.slots[at] as Slot);
  return new Map(
    slots.map((slot) => [
      latin1FromBytes(store.keyOf(slot)),
      latin1FromBytes(values.readValue(store.fileOf(slot), store.offsetOf(slot), store.valueLengthOf(slot))),
    ]),
  );
}

/** The keys that differ although the loss does not say so. A key with another value must be named. */
export function unnamedDifferences(expected: Found["keys"], { keys, loss }: Found): string[] {
  const said = JSON.stringify([loss?.unreadableKeys, loss?.laterKeys]) + loss?.notes.join();
  return [...new Set([...expected.keys(), ...keys.keys()])].filter(
    (key) =>
      expected.get(key) !== keys.get(key) &&
      !said.includes(`"${key}"`) &&
      (keys.has(key) || !said.includes("Their names were in the damaged pages")),
  );
}
