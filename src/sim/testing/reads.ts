// Every way in which a client can read a stored value, and a cluster in which the value of k2 is only on disk.
import assert from "node:assert/strict";
import { utf8ToBytes } from "../../base/bytes.ts";
import type { MemberOptions } from "../../member/options.ts";
import {
  CompareResult,
  CompareTarget,
  decodeSnapshotResponse,
  encodeDeleteRangeRequest,
  encodePutRequest,
  encodeRangeRequest,
  encodeTxnRequest,
  type RangeRequest,
  type RequestOp,
  SortOrder,
  SortTarget,
} from "../../wire/generated/etcdserverpb.ts";
import { compare, deleteRequest, op, putRequest, rangeRequest } from "../client.ts";
import type { Machine } from "../machine.ts";
import { type Cluster, others, started } from "./cluster.ts";

export const NOTHING = new Uint8Array(0);
export const valueOfKey = (key: string): string => `value of ${key}`;

export type Filled = { readonly cluster: Cluster; readonly leader: Machine; readonly follower: Machine };

/** The keys k1 to k3 share a page. The `large` values before them, and those after them, do not fit into the cache. */
export async function filled(members = 3, settings: Partial<MemberOptions> = {}, large = 1): Promise<Filled> {
  const cluster = await started(members, settings);
  const leader = await cluster.leader();
  for (let n = 0; n < large; n++)
    await cluster.put(leader, `j${n}`, "j".repeat(large === 1 ? 70_000 : 900_000));
  for (const key of ["k1", "k2", "k3"]) await cluster.put(leader, key, valueOfKey(key));
  await evict(cluster, leader);
  return { cluster, leader, follower: others(cluster, leader)[0] ?? leader };
}

export async function evict(cluster: Cluster, leader: Machine): Promise<void> {
  for (let n = 0; n < 8; n++) await cluster.put(leader, `z${n}`, "z".repeat(70_000));
  await cluster.pass(200);
}

export async function responseOf(
  { cluster, follower }: Filled,
  method: string,
  request: Uint8Array,
): Promise<Buffer> {
  const call = follower.call(`/etcdserverpb.${method}`, request, () => {})!;
  await cluster.until(method, () => call.done);
  assert.equal(call.error, undefined);
  const isFile = method.endsWith("Snapshot");
  return Buffer.concat(
    call.messages.map((message) => (isFile ? decodeSnapshotResponse(message).blob : message)),
  );
}

export const range = (key: string, end = "", options: Partial<RangeRequest> = {}) =>
  encodeRangeRequest(rangeRequest(key, end, options));
export const txn = (...success: RequestOp[]) => encodeTxnRequest({ compare: [], success, failure: [] });
export const COMPARING = encodeTxnRequest({
  compare: [
    compare("k2", CompareTarget.VALUE, CompareResult.EQUAL, {
      case: "value",
      value: utf8ToBytes(valueOfKey("k2")),
    }),
  ],
  success: [op.put(putRequest("equal", "yes"))],
  failure: [],
});
export const OVERWRITE = putRequest("k2", "new", { prevKv: true });

export const READS: readonly [what: string, method: string, request: Uint8Array, large?: number][] = [
  ["a linearizable read", "KV/Range", range("k2")],
  ["a serializable read", "KV/Range", range("k2", "", { serializable: true })],
  ["a streamed list", "KV/Range", range("j", "l"), 5],
  ["a list in reverse", "KV/Range", range("k", "l", { sortOrder: SortOrder.DESCEND })],
  [
    "a list sorted by value",
    "KV/Range",
    range("j", "l", { sortOrder: SortOrder.ASCEND, sortTarget: SortTarget.VALUE }),
  ],
  ["a range stream", "KV/RangeStream", range("j", "zz")],
  ["a read-only txn", "KV/Txn", txn(op.range(rangeRequest("k2")))],
  ["a long read-only txn", "KV/Txn", txn(op.range(rangeRequest("j", "l", { revision: 5 })))],
  ["a compare", "KV/Txn", COMPARING],
  ["a put with prev_kv", "KV/Put", encodePutRequest(OVERWRITE)],
  ["a delete with prev_kv", "KV/DeleteRange", encodeDeleteRangeRequest(deleteRequest("k", "l", true))],
  [
    "a txn that reads between its writes",
    "KV/Txn",
    txn(op.put(putRequest("k1", "new")), op.range(rangeRequest("k", "l")), op.put(OVERWRITE)),
  ],
  ["Hash", "Maintenance/Hash", NOTHING],
  ["a snapshot", "Maintenance/Snapshot", NOTHING],
];
