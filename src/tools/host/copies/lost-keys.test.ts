// Goal: what people have made is named first, and a list that omits a key says how to see it.
import assert from "node:assert/strict";
import { test } from "node:test";
import { examples, fullLines, summaryLines } from "./lost-keys.ts";

test("keys are listed by kind and namespace, with leases and events last", () => {
  const keys =
    "leases/kube-node-lease/n events/a/e pods/a/p secrets/b/s x.io/orders/a/o secrets/a/s secrets/a/t"
      .split(" ")
      .map((key) => `/registry/${key}`);
  assert.deepEqual(
    [...summaryLines(keys, "all")],
    [
      '  2 keys in "/registry/secrets/a/": "s", "t"',
      '  1 key in "/registry/secrets/b/": "s"',
      '  1 key in "/registry/x.io/orders/a/": "o"',
      '  1 key in "/registry/pods/a/": "p"',
      '  1 key in "/registry/events/a/": "e"',
      '  1 key in "/registry/leases/kube-node-lease/": "n"',
    ],
  );
  assert.doesNotMatch(examples(["compact_rev_key", ...keys]), /lease|event|compact/);
});

test("a long list is cut, and the full one has every key", () => {
  const keys = Array.from({ length: 300 }, (_, at) => `/registry/secrets/n${at % 30}/${at}`);
  const lines = [...summaryLines(keys, "all")];
  assert.match(lines[0]!, /^ {2}10 keys .* and 5 more$/);
  assert.deepEqual(lines.slice(20), ["  100 keys in other places", "To see every key, run: all"]);
  const full = [...fullLines(keys)];
  for (const key of keys) assert.ok(full.includes(`    "${key}"`), key);
});
