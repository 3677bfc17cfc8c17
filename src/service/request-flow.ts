// Names the flow of a request of the KV service: requests of one flow wait for each other, and flows take turns
// (fair-queue.ts). A flow is what the request does (write, read one key, list) and the start of its key, because
// in Kubernetes each resource has its own prefix: `/registry/events/`.
import { EMPTY, latin1FromBytes } from "../base/bytes.ts";
import { DecodeError } from "../wire/decode-error.ts";
import {
  decodeDeleteRangeRequest,
  decodePutRequest,
  decodeRangeRequest,
} from "../wire/generated/etcdserverpb.ts";
import { Reader } from "../wire/reader.ts";

const SLASH = 0x2f;
/** Longer prefixes are cut, so that no client makes us keep long names. */
const PREFIX_BYTES_MAX = 64;
/** Clients send the key among the first few fields. */
const FIELDS_MAX = 8;
const LENGTH_DELIMITED = 2;
// Field numbers of etcdserverpb.proto. The requests of an operation are range, put and delete.
const TXN_COMPARE = [1];
const TXN_BRANCHES = [2, 3];
const COMPARE_KEY = [3];
const OP_REQUESTS = [1, 2, 3];
const REQUEST_KEY = [1];

/** The methods whose requests wait in flows, by their path. */
export const FLOWS: ReadonlyMap<string, (message: Uint8Array) => string> = new Map([
  ["/etcdserverpb.KV/Range", flow(rangeFlow)],
  ["/etcdserverpb.KV/RangeStream", flow(rangeFlow)],
  ["/etcdserverpb.KV/Put", flow((message) => `write ${prefixOf(decodePutRequest(message).key)}`)],
  [
    "/etcdserverpb.KV/DeleteRange",
    flow((message) => `write ${prefixOf(decodeDeleteRangeRequest(message).key)}`),
  ],
  ["/etcdserverpb.KV/Txn", flow(txnFlow)],
]);

/** A request that cannot be decoded has a flow as well: its method reports what is wrong. */
function flow(nameOf: (message: Uint8Array) => string): (message: Uint8Array) => string {
  return (message) => {
    try {
      return nameOf(message);
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      return "";
    }
  };
}

function rangeFlow(message: Uint8Array): string {
  const { key, rangeEnd } = decodeRangeRequest(message);
  return `${rangeEnd.length === 0 ? "read" : "list"} ${prefixOf(key)}`;
}

/**
 * A transaction belongs to the first key that it compares or uses. It is not decoded: that can take 100 ms, and this
 * runs when the turn has no time left.
 */
function txnFlow(message: Uint8Array): string {
  const compare = firstField(message, TXN_COMPARE);
  if (compare.length > 0) return `write ${prefixOf(firstField(compare, COMPARE_KEY))}`;
  const request = firstField(firstField(message, TXN_BRANCHES), OP_REQUESTS);
  return `write ${prefixOf(firstField(request, REQUEST_KEY))}`;
}

/** The bytes of the first field with one of these numbers. Empty if there is none at the start of the message. */
function firstField(message: Uint8Array, numbers: readonly number[]): Uint8Array {
  const reader = new Reader(message, 0, message.length);
  for (let i = 0; i < FIELDS_MAX && reader.at < reader.end; i++) {
    const tag = reader.tag();
    if ((tag & 7) === LENGTH_DELIMITED && numbers.includes(tag >>> 3)) return reader.bytesField();
    reader.skip(tag);
  }
  return EMPTY;
}

/** The key up to its second slash that is not the first character: `/registry/events/` or `jobs/`. */
function prefixOf(key: Uint8Array): string {
  const end = Math.min(key.length, PREFIX_BYTES_MAX);
  const first = key.subarray(0, end).indexOf(SLASH, 1);
  if (first < 0) return "";
  if (key[0] !== SLASH) return latin1FromBytes(key.subarray(0, first));
  const second = key.subarray(0, end).indexOf(SLASH, first + 1);
  return latin1FromBytes(key.subarray(0, second < 0 ? first : second));
}
