// Determines the flow of a read or write: requests of one flow wait for each other, and flows are served round-robin
// (fair-queue.ts). A flow consists of the operation (write, read one key, list) and the key's prefix, because in
// Kubernetes each resource has its own prefix, such as `/registry/events/`.
import { latin1FromBytes } from "../../base/bytes.ts";
import { isLeasePrefix, prefixOf } from "../../base/key-prefix.ts";
import { DecodeError } from "../../wire/decode-error.ts";
import { firstField } from "../../wire/first-field.ts";
import {
  decodeDeleteRangeRequest,
  decodePutRequest,
  decodeRangeRequest,
  type RangeRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { Reader } from "../../wire/reader.ts";
import type { Request } from "../request.ts";

// Field numbers of etcdserverpb.proto. A RequestOp contains a range, put or delete request.
const TXN_COMPARE = [1];
const TXN_BRANCHES = [2, 3];
const COMPARE_KEY = [3];
const OP_REQUESTS = [1, 2, 3];
const REQUEST_KEY = [1];
const RANGE_TAG = 0x0a;
/** More than the default of --max-txn-ops allows in the compares and both branches. */
const TXN_FIELDS_MAX = 512;

/**
 * Limits the per-prefix flows, because clients choose the prefixes. Beyond this limit, requests are told apart by their
 * connection. An API server's resources then still stay apart, because it uses one connection per resource.
 */
export const PREFIX_FLOWS_MAX = 32;
/** kube-apiserver reads the key `health` below its prefix to learn whether it is ready, and so does `etcdctl endpoint health`. */
export const PROBE_FLOW = "read health";
const PROBE_KEY = /(?:^|\/)health$/;

export type FlowRule = {
  readonly writes: boolean;
  readonly flowOf: (request: Request) => string;
  /** The flow of a request that only reads, although its method can write. It takes a pass over the request. */
  readonly readFlowOf?: (request: Request) => string | undefined;
};

const RANGE: FlowRule = {
  writes: false,
  flowOf: flow((request) => readFlow(request.decode(decodeRangeRequest))),
};

/** The methods whose requests wait in flows, by their path. */
export const FLOWS: ReadonlyMap<string, FlowRule> = new Map([
  ["/etcdserverpb.KV/Range", RANGE],
  ["/etcdserverpb.KV/RangeStream", RANGE],
  ["/etcdserverpb.KV/Put", writeRule((request) => request.decode(decodePutRequest).key)],
  ["/etcdserverpb.KV/DeleteRange", writeRule((request) => request.decode(decodeDeleteRangeRequest).key)],
  [
    "/etcdserverpb.KV/Txn",
    {
      ...writeRule(({ bytes }) => txnKey(bytes)),
      readFlowOf: flow((request) => (hasOnlyRanges(request.bytes) ? readTxnFlow(request) : undefined)),
    },
  ],
  ["/etcdserverpb.Lease/LeaseGrant", { writes: true, flowOf: () => "grant leases" }],
  ["/etcdserverpb.Lease/LeaseRevoke", { writes: true, flowOf: () => "revoke leases" }],
]);

/**
 * Returns true if the flow reads or writes individual Kubernetes leases, on which node health and leader election
 * depend.
 */
export function isLeaseFlow(name: string): boolean {
  return !name.startsWith("list") && isLeasePrefix(`${name.slice(name.indexOf(" ") + 1)}/`);
}

function writeRule(keyOf: (request: Request) => Uint8Array): FlowRule {
  return { writes: true, flowOf: flow((request) => `write ${prefixName(keyOf(request))}`) };
}

/** A request that cannot be decoded is still assigned a flow. The method reports the decoding error later. */
function flow<Name>(nameOf: (request: Request) => Name): (request: Request) => Name | "" {
  return (request) => {
    try {
      return nameOf(request);
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      return "";
    }
  };
}

export function readFlow({ key, rangeEnd }: Pick<RangeRequest, "key" | "rangeEnd">): string {
  if (rangeEnd.length > 0) return `list ${prefixName(key)}`;
  return PROBE_KEY.test(latin1FromBytes(key.subarray(-"/health".length)))
    ? PROBE_FLOW
    : `read ${prefixName(key)}`;
}

/** The flow of a read-only transaction, whose bytes must be retained. */
export function readTxnFlow({ bytes }: Request): string {
  return `txn ${prefixName(txnKey(bytes))}`;
}

/**
 * Returns the first key that a transaction compares or uses, which determines its flow. Does not decode the whole
 * transaction: that can take 100 ms, and this function runs when the turn has no time left. The result is only a
 * hint for scheduling: with an unusual encoding, the transaction may use other keys.
 */
function txnKey(message: Uint8Array): Uint8Array {
  const compare = firstField(message, TXN_COMPARE);
  if (compare.length > 0) return firstField(compare, COMPARE_KEY);
  const request = firstField(firstField(message, TXN_BRANCHES), OP_REQUESTS);
  return firstField(request, REQUEST_KEY);
}

/** Looks only at the first operations, which bounds the work. */
function hasOnlyRanges(message: Uint8Array): boolean {
  const reader = new Reader(message, 0, message.length);
  for (let fields = 0; fields < TXN_FIELDS_MAX && reader.at < reader.end; fields++) {
    const tag = reader.tag();
    if (!TXN_BRANCHES.includes(tag >>> 3)) reader.skip(tag);
    else if (reader.bytesField()[0] !== RANGE_TAG) return false;
  }
  return true;
}

/** A flow is named without the last slash. */
function prefixName(key: Uint8Array): string {
  return prefixOf(key).slice(0, -1);
}
