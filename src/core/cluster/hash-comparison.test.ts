// Goal: a member is called corrupt only if its data cannot belong to the same history, and is then always named. A false
// verdict stops all writes of a cluster. Method: every combination of a few responses, for up to five members.
import assert from "node:assert/strict";
import { test } from "node:test";
import { memberId } from "../../base/brand.ts";
import {
  compareCompactions,
  followerDifferences,
  isLeaderOutvoted,
  type MemberHash,
} from "./hash-comparison.ts";

const LEADER = memberId(1n);
const OWN = { hash: 70, compactRevision: 10 };
/** No response, the leader's hash, two other hashes, and a hash of another compaction. */
const RESPONSES = [
  undefined,
  OWN,
  { ...OWN, hash: 71 },
  { ...OWN, hash: 72 },
  { hash: 71, compactRevision: 11 },
];

function* clusters(followers: readonly MemberHash[] = []): Generator<readonly MemberHash[]> {
  yield followers;
  if (followers.length === 4) return;
  const id = memberId(BigInt(followers.length + 2));
  for (const each of RESPONSES)
    yield* clusters([...followers, { id, response: each && { ...each, revision: 20 } }]);
}

test("of the hashes of one compaction, exactly those that no quorum shares are reported", () => {
  for (const followers of clusters()) {
    const all = [{ id: LEADER, response: OWN }, ...followers];
    const compared = all.filter(({ response }) => response?.compactRevision === OWN.compactRevision);
    const outside = compared
      .filter(
        (one) =>
          2 * compared.filter((other) => other.response!.hash === one.response!.hash).length <= all.length,
      )
      .map(({ id }) => id);
    const hasMajority = outside.length < compared.length;
    const verdict = compareCompactions(LEADER, OWN, followers);
    assert.equal(isLeaderOutvoted(OWN, followers), hasMajority && outside.includes(LEADER));
    if (compared.every(({ response }) => response!.hash === OWN.hash)) {
      const kind = compared.length === all.length ? "consistent" : "incomplete";
      assert.deepEqual(verdict, { kind, checked: compared.length - 1 });
    } else {
      assert.ok(verdict.kind === "different");
      assert.deepEqual(
        [verdict.majority, verdict.groups.flatMap(({ ids }) => ids).sort()],
        [hasMajority, outside],
      );
    }
  }
});

test("a follower differs if it is ahead of its leader, or has another hash of the same revisions", () => {
  // The leader has compacted again while it waited for the responses.
  const after = { revision: 30, compactRevision: 15 };
  const cases: readonly [revision: number, compactRevision: number, hash: number, kinds: string[]][] = [
    [20, 10, 70, []],
    [30, 10, 70, []],
    [31, 10, 70, ["revision"]],
    [20, 10, 71, ["hash"]],
    [20, 9, 71, []],
    [20, 15, 71, []],
    [20, 16, 71, ["compact-revision"]],
    [31, 10, 71, ["revision", "hash"]],
  ];
  for (const [revision, compactRevision, hash, kinds] of cases) {
    const found = followerDifferences(OWN, after, [
      { id: memberId(2n), response: undefined },
      { id: memberId(3n), response: { revision, compactRevision, hash } },
    ]);
    assert.deepEqual(
      found.map(({ id, kind }) => [id, kind]),
      kinds.map((kind) => [3n, kind]),
    );
  }
});
