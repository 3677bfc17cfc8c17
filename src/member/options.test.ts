// Goal: values that are derived from the options equal etcd's. Method: the TTLs that etcd 3.7.5 grants for a TTL of 1.
import assert from "node:assert/strict";
import { test } from "node:test";
import { leaseSecondsMin } from "./options.ts";

test("the shortest lease is counted in whole heartbeats", () => {
  assert.equal(leaseSecondsMin({ heartbeatMillis: 100, electionMillis: 1000 }), 2);
  assert.equal(leaseSecondsMin({ heartbeatMillis: 1000, electionMillis: 5000 }), 7);
  assert.equal(leaseSecondsMin({ heartbeatMillis: 1000, electionMillis: 6900 }), 9);
});
