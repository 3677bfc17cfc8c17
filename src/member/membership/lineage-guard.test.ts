// Members connect to each other in the orders that follow correct and incorrect restores. Real
// processes do the same in interop/cases/operations/operator-errors.ts.
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, memberId } from "../../base/brand.ts";
import { formatLineage, type Lineage, parseLineage } from "../../core/cluster/lineage.ts";
import { Membership } from "../../core/cluster/membership.ts";
import { nodeDigest } from "../../node/digest.ts";
import { LineageGuard } from "./lineage-guard.ts";

function member(number: number, text: string) {
  const id = memberId(BigInt(number));
  const membership = new Membership(clusterId(9n), id, 1);
  membership.expect(
    [1n, 2n, 3n].map((each) => ({
      id: memberId(each),
      name: "",
      peerUrls: [`http://m${each}`],
      clientUrls: [],
      isLearner: false,
    })),
  );
  const seen = { now: 0, errors: 0, ended: false, saved: text };
  const replica = {
    membership,
    options: { name: "m", peerUrls: [], dataDirectory: "/data" },
    logger: { error: () => seen.errors++ },
    clock: { now: () => seen.now },
    stopped: false,
    fatal: () => {
      seen.ended = true;
    },
  };
  const file = {
    write: async (lineage: Lineage) => {
      seen.saved = formatLineage(lineage);
    },
  };
  return {
    id,
    seen,
    guard: new LineageGuard(replica as never, file as never, parseLineage(text)!, nodeDigest()),
  };
}

function meet(a: ReturnType<typeof member>, b: ReturnType<typeof member>): boolean {
  const admitted = a.guard.admits(b.id, b.guard.text);
  assert.equal(b.guard.admits(a.id, a.guard.text), admitted, "both sides agree");
  return admitted;
}

for (const [what, a, b, admitted] of [
  ["members of a new cluster", "empty 1=a", "empty 2=b", true],
  ["restores of one snapshot", "revision-5-f 1=a", "revision-5-f 2=b", true],
  ["a new and an imported member", "empty 1=a", "inherited", true],
  ["a restored and a joining member", "revision-5-f 1=a", "unknown", true],
  ["restores of different snapshots", "revision-5-f 1=a", "revision-5-e 2=b", false],
  ["a restored and an empty member", "revision-5-f 1=a", "empty 2=b", false],
  ["a restored and an imported member", "revision-5-f 1=a", "inherited", false],
  ["a second restore and a member of the first", "revision-5-f 1=c", "revision-5-f 1=a 2=b", false],
] as const) {
  test(`${what} ${admitted ? "admit" : "reject"} each other`, () => {
    assert.equal(meet(member(1, a), member(2, b)), admitted);
  });
}

test("a member that joins keeps the lineage of its peers across a restart", async () => {
  const joined = member(2, "unknown");
  meet(joined, member(1, "empty 1=a"));
  await joined.guard.saved;
  assert.equal(meet(member(2, joined.seen.saved), member(3, "revision-5-f 3=c")), false);
});

test("an etcd member in a restored cluster can move to Cairn", () => {
  const restored = member(1, "revision-5-f 1=a");
  assert(restored.guard.admits(memberId(2n), ""));
  assert(meet(restored, member(2, "inherited")));
});

test("a restored member rejects an etcd member that exists only in the history before the restore", () => {
  const restored = member(1, "revision-5-f 1=a");
  assert(!restored.guard.admits(memberId(7n), ""));
  assert(!meet(restored, member(2, "inherited")));
});

test("a member exits only if a quorum with another history runs at the same time", () => {
  const [a, b, forgotten] = [
    member(1, "revision-5-f 1=a"),
    member(2, "revision-5-f 2=b"),
    member(3, "empty"),
  ];
  meet(a, forgotten);
  forgotten.seen.now += 60_000;
  meet(b, forgotten);
  assert(!forgotten.seen.ended);
  meet(a, forgotten);
  assert.deepEqual([a.seen.ended, b.seen.ended, forgotten.seen.ended], [false, false, true]);
  assert.equal(a.seen.errors, 1);
});
