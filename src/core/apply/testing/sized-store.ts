// A store whose keys take exact sizes of a quota, and puts of a given length.
import { NO_LEASE } from "../../../base/brand.ts";
import { latin1ToBytes } from "../../../base/bytes.ts";
import { createPutRequest, type PutRequest } from "../../../wire/generated/etcdserverpb.ts";
import type { FileNumber } from "../../mvcc/contract.ts";
import { ROW_BYTES } from "../../mvcc/prefix-sizes.ts";
import { Store } from "../../mvcc/store.ts";

/** The size of each key includes its row and its value, which cannot be read. */
export function storeWith(
  sizes: Readonly<Record<string, number>>,
  store: Store = new Store({ seed: 1 }),
): Store {
  for (const [key, bytes] of Object.entries(sizes)) {
    const txn = store.write();
    txn.put(latin1ToBytes(key), NO_LEASE, 1 as FileNumber, 0, bytes - ROW_BYTES - key.length);
    txn.end();
  }
  return store;
}

/** A put whose row takes `bytes`. */
export function putTaking(key: string, bytes: number): PutRequest {
  return {
    ...createPutRequest(),
    key: latin1ToBytes(key),
    value: new Uint8Array(bytes - ROW_BYTES - key.length),
  };
}
