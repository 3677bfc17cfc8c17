// Decodes a range response without holding an object for each row. A reader that uses each row once then leaves the garbage
// collector nothing to move, which halves the time for a long list of keys.
import { createRangeResponse, type RangeResponse, readRangeResponse } from "./generated/etcdserverpb.ts";
import { createKeyValue, type KeyValue, readKeyValue } from "./generated/mvccpb.ts";
import { Reader } from "./reader.ts";

const KVS_TAG = 0x12;

/** `kvs` is an empty array if there are no rows. Otherwise iterating over it can throw a DecodeError. */
export type LazyRange = Omit<RangeResponse, "kvs"> & { readonly kvs: Iterable<KeyValue> };

export function decodeLazyRange(bytes: Uint8Array): LazyRange {
  const response = createRangeResponse();
  const reader = new Reader(bytes, 0, bytes.length);
  let hasRows = false;
  while (reader.at < reader.end) {
    const from = reader.at;
    const tag = reader.tag();
    reader.skip(tag);
    if (tag === KVS_TAG) hasRows = true;
    else readRangeResponse(new Reader(bytes, from, reader.at), response);
  }
  return hasRows ? { ...response, kvs: { [Symbol.iterator]: () => rowsOf(bytes) } } : response;
}

function* rowsOf(bytes: Uint8Array): Generator<KeyValue> {
  const reader = new Reader(bytes, 0, bytes.length);
  while (reader.at < reader.end) {
    const tag = reader.tag();
    if (tag !== KVS_TAG) {
      reader.skip(tag);
      continue;
    }
    const outer = reader.enter();
    const row = readKeyValue(reader, createKeyValue());
    reader.leave(outer);
    yield row;
  }
}
