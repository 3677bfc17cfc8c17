// Goal: the counts of Kubernetes' conformance suite never flatter Cairn. Method: give the bookkeeping every pair of
// outcomes, and read it back as a resumed run would.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Store } from "../../interop/kubernetes-conformance/cluster.ts";
import type { Outcome } from "../../interop/kubernetes-conformance/shards.ts";
import { excuseOf, Runs, tableOf, type Verdict } from "../../interop/kubernetes-conformance/verdicts.ts";
import { temporaryDirectory } from "../../src/node/testing/temporary-directory.ts";

const TITLE = "[sig-apps] a test";

function resumed(...outcomes: (readonly [Store, Outcome["state"]])[]): Runs {
  const directory = temporaryDirectory();
  const runs = new Runs(directory);
  for (const [store, state] of outcomes)
    runs.add({ title: TITLE, store, state, seconds: 1, message: "", log: "" });
  return new Runs(directory);
}

test("a test runs on Cairn, and then on etcd unless it has passed", () => {
  assert.equal(resumed().nextStore(TITLE), "cairn");
  assert.equal(resumed(["cairn", "passed"]).nextStore(TITLE), undefined);
  assert.equal(resumed(["cairn", "passed"]).verdict(TITLE), "passed");
  for (const state of ["failed", "skipped"] as const)
    assert.equal(resumed(["cairn", state]).nextStore(TITLE), "etcd");
});

test("Cairn is excused only if etcd has the same outcome", () => {
  const excuses = { failed: "failed on both", skipped: "not runnable" } as const;
  for (const ours of ["failed", "skipped"] as const)
    for (const theirs of ["passed", "failed", "skipped"] as const) {
      const runs = resumed(["cairn", ours], ["etcd", theirs]);
      assert.equal(runs.nextStore(TITLE), undefined);
      assert.equal(
        runs.verdict(TITLE),
        ours === theirs ? excuses[ours] : "failed only on Cairn",
        `${ours}, ${theirs}`,
      );
    }
});

test("a known failure is excused only if etcd fails too, and no other is", () => {
  const known = "[sig-node] a read only busybox container should not write to root filesystem";
  assert.match(excuseOf(known, "failed on both")!, /Bash/);
  assert.equal(excuseOf(known, "failed only on Cairn"), undefined);
  assert.equal(excuseOf(TITLE, "failed on both"), undefined);
});

test("the table counts each test once, under its SIG", () => {
  const verdicts = new Map<string, Verdict>([
    ["[sig-node] a", "passed"],
    ["[sig-apps] b [sig-node]", "failed only on Cairn"],
    ["[sig-node] c", "not runnable"],
  ]);
  assert.deepEqual(tableOf(verdicts).split("\n").slice(2), [
    "| apps | 0 | 0 | 1 | 0 |",
    "| node | 1 | 0 | 0 | 1 |",
    "| all | 1 | 0 | 1 | 1 |",
  ]);
});
