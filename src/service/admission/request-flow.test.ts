// Goal: each kind of request is assigned to a flow by its key prefix, and a request that cannot be decoded gets a flow
// too.
import assert from "node:assert/strict";
import { test } from "node:test";
import { latin1ToBytes } from "../../base/bytes.ts";
import { clientOf } from "../../ports/call.ts";
import {
  createCompare,
  createDeleteRangeRequest,
  createPutRequest,
  createRangeRequest,
  createTxnRequest,
  encodeDeleteRangeRequest,
  encodePutRequest,
  encodeRangeRequest,
  encodeTxnRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { requestOf } from "../testing/requests.ts";
import { FLOWS, isLeaseFlow } from "./request-flow.ts";

const EVENT = latin1ToBytes("/registry/events/default/a.1");

function flowOf(method: string, message: Uint8Array): string {
  return FLOWS.get(`/etcdserverpb.KV/${method}`)!.flowOf(requestOf(message));
}

function flowOfPut(key: string): string {
  return flowOf("Put", encodePutRequest({ ...createPutRequest(), key: latin1ToBytes(key) }));
}

test("a flow consists of the request's operation and the prefix of its key", () => {
  assert.equal(
    flowOf("Range", encodeRangeRequest({ ...createRangeRequest(), key: EVENT })),
    "read /registry/events",
  );
  const list = encodeRangeRequest({
    ...createRangeRequest(),
    key: EVENT,
    rangeEnd: latin1ToBytes("/registry/eventt"),
  });
  assert.equal(flowOf("Range", list), "list /registry/events");
  assert.equal(flowOf("RangeStream", list), "list /registry/events");
  const deletion = encodeDeleteRangeRequest({ ...createDeleteRangeRequest(), key: EVENT });
  assert.equal(flowOf("DeleteRange", deletion), "write /registry/events");
  const compare = [{ ...createCompare(), key: EVENT }];
  assert.equal(flowOf("Txn", encodeTxnRequest({ ...createTxnRequest(), compare })), "write /registry/events");
  const put = { ...createPutRequest(), key: EVENT };
  const success = [{ request: { case: "requestPut" as const, value: put } }];
  assert.equal(flowOf("Txn", encodeTxnRequest({ ...createTxnRequest(), success })), "write /registry/events");
});

test("leader election, nodes, API servers and all other leases each have a flow", () => {
  for (const root of ["/registry", "/clusters/a"])
    for (const leases of ["leases/kube-system", "leases/kube-node-lease", "masterleases", "leases"]) {
      const name = flowOfPut(`${root}/${leases}/a/b`);
      assert.equal(name, `write ${root}/${leases}`);
      assert.ok(isLeaseFlow(name));
    }
  for (const name of ["list /registry/leases", "write /registry/releases", ""]) assert.ok(!isLeaseFlow(name));
});

test("a client is identified by its host and the name in its certificate", () => {
  assert.equal(clientOf({ remoteAddress: "[::1]:5", commonName: "api" }), "api@[::1]");
  assert.equal(clientOf({ remoteAddress: "@", commonName: undefined }), "@");
});

test("keys of other forms share a few flows", () => {
  assert.equal(flowOfPut("/registry/events"), "write /registry");
  assert.equal(flowOfPut("jobs/17"), "write jobs");
  for (const key of ["", "plain", "/", "/a", `/${"x".repeat(1000)}/y`])
    assert.equal(flowOfPut(key), "write ");
});

test("a request that cannot be decoded or is empty has a flow", () => {
  for (const [path, { flowOf: nameOf }] of FLOWS) {
    if (path.startsWith("/etcdserverpb.Lease/")) {
      assert.match(nameOf(requestOf(Uint8Array.of(0x0a, 0xff))), /^(grant|revoke) leases$/, path);
      continue;
    }
    assert.equal(nameOf(requestOf(Uint8Array.of(0x0a, 0xff))), "", path);
    assert.match(nameOf(requestOf(new Uint8Array(0))), / $/, path);
  }
});

test("only the start of a transaction is read, however long it is", () => {
  const start = encodeTxnRequest({ ...createTxnRequest(), compare: [{ ...createCompare(), key: EVENT }] });
  assert.equal(flowOf("Txn", Buffer.concat([start, Uint8Array.of(0x0a, 0xff)])), "write /registry/events");
  const unknownFields = Buffer.alloc(1000, Uint8Array.of(0x78, 0));
  assert.equal(flowOf("Txn", Buffer.concat([unknownFields, start])), "write ");
});

test("only ranges are reads, and only a get of the key health is a probe", () => {
  assert.deepEqual(
    [...FLOWS].flatMap(([path, { writes }]) => (writes ? [] : path.split("/")[2])),
    ["Range", "RangeStream"],
  );
  const flows = ["health", "/registry/health", "/registry/unhealth", "/registry/health/a"].map((key) =>
    flowOf("Range", encodeRangeRequest({ ...createRangeRequest(), key: latin1ToBytes(key) })),
  );
  assert.deepEqual(flows, ["read health", "read health", "read /registry", "read /registry/health"]);
});
