// Goal: keys are grouped by the prefixes that people use for them.
import assert from "node:assert/strict";
import { test } from "node:test";
import { prefixLength } from "./key-prefix.ts";

test("keys are grouped by resource, folder or first letters", () => {
  const groups = {
    "/registry/events/default/web.17a": "/registry/events/",
    "/registry/cilium.io/ciliumnodes/node-1": "/registry/cilium.io/ciliumnodes/",
    "/registry/masterleases/10.0.0.1": "/registry/masterleases/",
    "app/config/x": "app/",
    "/app/x": "/app/",
    user000017: "user",
    "42": "4",
    x: "x",
  };
  for (const [key, group] of Object.entries(groups))
    assert.equal(key.slice(0, prefixLength(Buffer.from(key))), group);
});
