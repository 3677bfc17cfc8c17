// Goal: an exception becomes an error for a client or a peer, unless it is a failed assertion.
import assert from "node:assert/strict";
import { test } from "node:test";
import { AssertionError } from "../../base/assert.ts";
import { Code, errors } from "../../base/errors.ts";
import { EtcdFault, etcdErrorOf } from "./fault.ts";

test("a failed assertion is never turned into a response", () => {
  assert.equal(etcdErrorOf(new EtcdFault(errors.timeout)), errors.timeout);
  assert.equal(etcdErrorOf(new Error("connection refused")).code, Code.Unknown);
  assert.throws(() => etcdErrorOf(new AssertionError("broken")), AssertionError);
});
