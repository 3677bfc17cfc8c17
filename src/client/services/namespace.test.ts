// Goal: no key in a message escapes the namespace. Method: a transaction and its response with a key in every position,
// and the messages of watches and leases.
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8FromBytes, utf8ToBytes } from "../../base/bytes.ts";
import * as pb from "../../wire/generated/etcdserverpb.ts";
import { createKeyValue, type KeyValue } from "../../wire/generated/mvccpb.ts";
import { isRefused, Namespace, type Rewrite } from "./namespace.ts";

const rewrites = new Namespace(utf8ToBytes("t/")).rewrites();
const key = utf8ToBytes("k");
const END = Uint8Array.of(0);
const storedKv = (): KeyValue => ({ ...createKeyValue(), key: utf8ToBytes("t/k") });

function rewriteOf(path: string): Rewrite {
  const found = rewrites.get(path);
  assert.ok(found !== undefined, path);
  return found;
}

function requested(path: string, message: Uint8Array): Uint8Array {
  const request = rewriteOf(path).request(message);
  assert.ok(!isRefused(request), path);
  return request;
}

const range = { ...pb.createRangeRequest(), key, rangeEnd: END };
const put = { ...pb.createPutRequest(), key };
const deletion = { ...pb.createDeleteRangeRequest(), key, rangeEnd: utf8ToBytes("m") };
const operations = (): pb.RequestOp[] => [
  { request: { case: "requestRange", value: range } },
  { request: { case: "requestPut", value: put } },
  { request: { case: "requestDeleteRange", value: deletion } },
];

/** All keys and range ends of a transaction, in order. */
function keysOf({ compare, success, failure }: pb.TxnRequest): string[] {
  const own = [...success, ...failure].flatMap(({ request }) => {
    if (request?.case === "requestTxn") return keysOf(request.value);
    const value = request!.value as { key: Uint8Array; rangeEnd?: Uint8Array };
    return [value.key, value.rangeEnd ?? new Uint8Array(0)].map(utf8FromBytes);
  });
  return [...compare.flatMap((one) => [one.key, one.rangeEnd].map(utf8FromBytes)), ...own];
}

test("a transaction gets the prefix in every position", () => {
  const inner: pb.RequestOp = {
    request: { case: "requestTxn", value: { compare: [], success: operations(), failure: [] } },
  };
  const compare = [{ ...pb.createCompare(), key, rangeEnd: END }];
  const txn = { compare, success: [inner], failure: operations() };
  const changed = pb.decodeTxnRequest(requested("/etcdserverpb.KV/Txn", pb.encodeTxnRequest(txn)));
  const branch = ["t/k", "t0", "t/k", "", "t/k", "t/m"];
  assert.deepEqual(keysOf(changed), ["t/k", "t0", ...branch, ...branch]);
  const empty = { ...txn, success: [{ request: { case: "requestPut", value: pb.createPutRequest() } }] };
  const refused = rewriteOf("/etcdserverpb.KV/Txn").request(pb.encodeTxnRequest(empty as pb.TxnRequest));
  assert.ok(isRefused(refused));
  assert.equal(refused.message, "etcdserver: key is not provided");
});

test("the prefix is removed from every position of a transaction's response", () => {
  const responses = (): pb.ResponseOp[] => [
    { response: { case: "responseRange", value: { ...pb.createRangeResponse(), kvs: [storedKv()] } } },
    { response: { case: "responsePut", value: { ...pb.createPutResponse(), prevKv: storedKv() } } },
    {
      response: {
        case: "responseDeleteRange",
        value: { ...pb.createDeleteRangeResponse(), prevKvs: [storedKv()] },
      },
    },
  ];
  const inner = { ...pb.createTxnResponse(), responses: responses() };
  const all: pb.ResponseOp[] = [...responses(), { response: { case: "responseTxn", value: inner } }];
  const bytes = pb.encodeTxnResponse({ ...pb.createTxnResponse(), responses: all });
  const changed = Buffer.from(rewriteOf("/etcdserverpb.KV/Txn").response(bytes)).toString("latin1");
  assert.equal(changed.split("k").length - 1, 6);
  assert.ok(!changed.includes("t/"));
});

test("a lease lists only the keys inside the namespace", () => {
  const keys = ["t/a", "u", "t/b", "t"].map(utf8ToBytes);
  const bytes = pb.encodeLeaseTimeToLiveResponse({ ...pb.createLeaseTimeToLiveResponse(), keys });
  const changed = rewriteOf("/etcdserverpb.Lease/LeaseTimeToLive").response(bytes);
  assert.deepEqual(pb.decodeLeaseTimeToLiveResponse(changed).keys.map(utf8FromBytes), ["a", "b"]);
});

test("the Lock and Election services stay outside the namespace, as with etcd's proxy", () => {
  assert.deepEqual(
    [...new Namespace(key).rewrites().keys()].filter((path) => path.startsWith("/v3")),
    [],
  );
});

test("a watch stays inside the namespace, and both keys of its events lose the prefix", () => {
  const namespace = new Namespace(utf8ToBytes("t/"));
  for (const [given, expected] of [
    [
      ["k", ""],
      ["t/k", ""],
    ],
    [
      ["k", "m"],
      ["t/k", "t/m"],
    ],
    [
      ["", "\0"],
      ["t/\0", "t0"],
    ],
  ] as const) {
    const request = {
      ...pb.createWatchCreateRequest(),
      key: utf8ToBytes(given[0]),
      rangeEnd: utf8ToBytes(given[1]),
    };
    namespace.watched(request);
    assert.deepEqual([request.key, request.rangeEnd].map(utf8FromBytes), expected);
  }
  const [kv, prevKv] = [storedKv(), storedKv()];
  namespace.unwatched({ ...pb.createWatchResponse(), events: [{ type: 0, kv, prevKv }] });
  assert.deepEqual([kv.key, prevKv.key].map(utf8FromBytes), ["k", "k"]);
});

test("the prefix is added to the request of a range stream, and removed from its responses", () => {
  const path = "/etcdserverpb.KV/RangeStream";
  const rangeResponse = { ...pb.createRangeResponse(), kvs: [storedKv()] };
  assert.equal(
    utf8FromBytes(pb.decodeRangeRequest(requested(path, pb.encodeRangeRequest(range))).key),
    "t/k",
  );
  const response = rewriteOf(path).response(pb.encodeRangeStreamResponse({ rangeResponse }));
  assert.equal(utf8FromBytes(pb.decodeRangeStreamResponse(response).rangeResponse!.kvs[0]!.key), "k");
});
