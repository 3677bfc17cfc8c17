// Goal: the parts of a test cluster keep their rules at each boundary. Method: each part alone, without members.
import assert from "node:assert/strict";
import { test } from "node:test";
import { op } from "../client/services/kv.ts";
import type { UnaryMethod } from "../ports/call.ts";
import { LocalCall } from "../service/local-call.ts";
import { encodeTxnRequest } from "../wire/generated/etcdserverpb.ts";
import { Refusals } from "./refusals.ts";

test("a write is refused if it can change a key with the prefix, in either branch and at any depth", () => {
  const refusals = new Refusals();
  refusals.add({ prefix: "b/" });
  const passed: UnaryMethod = { kind: "unary", handle: () => {} };
  const table = new Map(["Put", "DeleteRange", "Txn"].map((name) => [`/etcdserverpb.KV/${name}`, passed]));
  const txn = refusals.methods(table).get("/etcdserverpb.KV/Txn") as UnaryMethod;
  const ranges = [op.delete("a", { rangeEnd: "b/0" }), op.delete("a", { fromKey: true })];
  const refused = [op.put("b/", ""), op.txn({ failure: [op.delete("b/1")] }), ...ranges];
  const outside = [op.delete("a", { rangeEnd: "b/" }), op.delete("b0", { fromKey: true })];
  for (const each of [...refused, ...outside, op.get("b/"), op.put("b", ""), op.delete("a")]) {
    const call = new LocalCall({});
    txn.handle(call, encodeTxnRequest({ compare: [], success: [op.put("z", ""), each], failure: [] }));
    assert.equal(call.error !== undefined, refused.includes(each));
  }
  assert.throws(() => refusals.add({ times: 0 }), RangeError);
});
