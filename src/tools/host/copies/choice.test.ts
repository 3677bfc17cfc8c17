// Goal: a copy is proposed only on the evidence of its data, and the table hides no copy that may be the newest. Method: one
// small inventory on each side of each rule. The generated lives of whole machines test their combinations.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Candidate, chooseCopy, relationOf, rivalsOfMember, withPossibleTime } from "./choice.ts";
import { copyTable } from "./copy-table.ts";

const PEER_URLS = ["http://cp1:2380"];
const dayOf = (day: number): string => new Date(Date.UTC(2027, 0, day)).toISOString();

/** Each letter of `writes` is the row of one revision, from 2 on. A dot is a row that was compacted. */
function copy(name: string, day: number, writes: string, more: Partial<Candidate> = {}): Candidate {
  const rows = [...writes].flatMap((letter, at) =>
    letter === "." ? [] : [[`${at + 2}.0`, letter.charCodeAt(0)] as const],
  );
  return {
    path: `/backup/${name}`,
    modified: dayOf(day),
    revision: writes.length + 1,
    rows: Object.fromEntries(rows),
    lastRow: rows.at(-1)?.[0],
    memberIds: ["1"],
    peerUrls: PEER_URLS,
    intact: true,
    ...more,
  };
}

const unread = (name: string, day: number, more: Partial<Candidate> = {}): Candidate => ({
  path: `/backup/${name}`,
  modified: dayOf(day),
  ...more,
});

const kubernetes = (day: number, uid = "u"): Partial<Candidate> => ({
  active: dayOf(day),
  kubernetes: {
    uid,
    created: dayOf(1),
    nodeNames: ["cp1", "w1", "w2", "w3"],
    nodes: 7,
    namespaces: 4,
    pods: 31,
  },
});

const NEW = copy("new", 9, "abcd");
const NEW_CLUSTER = copy("new", 9, "a..d", kubernetes(9));

const CASES: readonly [name: string, copies: Candidate[], expected: string][] = [
  ["the only copy", [NEW], "new"],
  ["an earlier state", [copy("old", 5, "ab"), NEW], "new"],
  [
    "an empty and a destroyed copy",
    [copy("empty", 10, ""), unread("cut", 10, { intact: false, bytes: 0 }), NEW],
    "new",
  ],
  ["a newer file that cannot be read", [unread("cut", 10, { intact: false, bytes: 50_000 }), NEW], "new?"],
  ["an older file that cannot be read", [unread("cut", 5, { intact: false, bytes: 50_000 }), NEW], "new"],
  ["the directory of a running member", [unread("other", 10, { isInUse: true }), NEW], "new"],
  ["an earlier state in a newer file", [copy("old", 10, "ab"), NEW], "new?"],
  ["an earlier cluster with the same ids", [copy("old", 5, "vwxyz"), NEW], "new?"],
  ["a fork with a lower revision", [copy("old", 5, "ax"), NEW], "new?"],
  ["a last write that was compacted", [copy("old", 5, "ab"), copy("new", 9, "a.cd")], "new?"],
  [
    "a compacted write that a state in between has",
    [copy("old", 3, "ab"), copy("between", 5, "abc"), copy("new", 9, "a.cd")],
    "new",
  ],
  ["last deletions that were compacted", [copy("old", 5, "ab."), NEW], "new?"],
  ["an older file that was not read", [unread("old", 5), NEW], "new?"],
  ["a later state that is damaged", [copy("bad", 5, "abcde", { intact: false }), NEW], "new?"],
  ["a later state in an archive", [copy("tar", 5, "abcde", { isPacked: true }), NEW], "new?"],
  ["a stranger's later state", [copy("theirs", 10, "abcde", { distrust: "user 2" }), NEW], "new?"],
  ["only a stranger's copy", [copy("theirs", 10, "abcde", { distrust: "user 2" })], "none"],
  ["only a neighbour's copy", [copy("theirs", 9, "ab", { peerUrls: ["http://cp9:2380"] })], "theirs?"],
  [
    "a member that was restored at the default URL",
    [copy("old", 5, "ab"), { ...NEW, peerUrls: ["http://localhost:2380"] }],
    "new",
  ],
  ["an earlier time in the data of a newer file", [copy("old", 10, "ab", kubernetes(5)), NEW_CLUSTER], "new"],
  ["a file from before the time in the data", [unread("old", 5), NEW_CLUSTER], "new"],
  ["a file from after that time", [unread("later", 10, { isPacked: true }), NEW_CLUSTER], "new?"],
  ["an earlier Kubernetes cluster", [copy("old", 5, "ab", kubernetes(5, "other")), NEW_CLUSTER], "new?"],
  [
    "a restore since an earlier time",
    [copy("old", 5, "ab", kubernetes(5)), { ...NEW_CLUSTER, bumpedTo: 5 }],
    "new?",
  ],
  [
    "a lease that a wrong clock has dated after its file",
    [unread("later", 10, { isPacked: true }), withPossibleTime(copy("new", 9, "a", kubernetes(300)))],
    "new?",
  ],
  ["an earlier time with a higher revision", [copy("old", 5, "a...e", kubernetes(5)), NEW_CLUSTER], "new?"],
];

const outcomeOf = (chosen: ReturnType<typeof chooseCopy>): string =>
  chosen === undefined ? "none" : `${chosen.path.slice("/backup/".length)}${chosen.isProposed ? "" : "?"}`;

for (const [name, copies, expected] of CASES)
  test(`${name}: ${expected.endsWith("?") ? "the operator is asked" : `the choice is ${expected}`}`, () => {
    for (const order of [copies, copies.toReversed()])
      assert.equal(outcomeOf(chooseCopy(order, { peerUrls: PEER_URLS })), expected);
  });

test("nothing is proposed beside a place that was skipped, or a damaged member that may have later writes", () => {
  const outcome = (more: Parameters<typeof chooseCopy>[1]) =>
    outcomeOf(chooseCopy([NEW], { peerUrls: PEER_URLS, ...more }));
  assert.equal(outcome({ isSearchComplete: false }), "new?");
  assert.equal(outcome({ remains: [copy("member", 9, "ab")] }), "new");
  assert.equal(outcome({ remains: [copy("member", 9, "xy")] }), "new?");
  assert.equal(outcome({ remains: [{ memberIds: ["1"], revision: 3 }] }), "new?");
});

test("ids can show that two copies differ, but only a row or the UID that they are of one history", () => {
  assert.equal(relationOf({ memberIds: ["1"] }, { memberIds: ["1"] }), "unknown");
  assert.equal(relationOf({ memberIds: ["1"] }, { memberIds: ["2"] }), "other");
  assert.equal(relationOf(copy("restored", 9, "a", { memberIds: ["2"] }), NEW), "same");
  assert.equal(relationOf(kubernetes(1), kubernetes(2)), "same");
});

test("a member's own data is doubted only beside a copy that may be ahead of it, or was active later", () => {
  const own = copy("member", 8, "abc");
  const copies = [
    NEW,
    copy("old", 5, "vwxyz"),
    copy("same", 9, "abc"),
    copy("later", 9, "x"),
    { ...NEW, isSetAside: true },
  ];
  assert.deepEqual(rivalsOfMember(copies, own), [NEW, copies[3]]);
});

test("the table has what a person can recognize, and says why a copy cannot be used", () => {
  const copies = [
    NEW_CLUSTER,
    unread("a\nb.tgz", 10, { isPacked: true }),
    copy("old", 5, "x", { distrust: "user 2 owns it" }),
  ];
  assert.deepEqual(copyTable(copies, NEW_CLUSTER, [{ path: "/backups", reason: "it does not respond" }]), [
    "LAST ACTIVE               CREATED     NODES                 NAMESPACES  PODS  REVISION  COPY",
    "2027-01-10 00:00Z (file)  ?           ?                     ?           ?     ?         /backup/a?b.tgz: unpack it to use it",
    "2027-01-09 00:00Z         2027-01-01  cp1,w1,w2 and 4 more  4           31    5         /backup/new: used here",
    "2027-01-05 00:00Z (file)  ?           ?                     ?           ?     2         /backup/old: another history, not trusted, user 2 owns it",
    "/backups was not searched: it does not respond",
  ]);
});

test("a row that differs in a damaged file is not called another history", () => {
  const [chosen, flipped] = [copy("good", 5, "abc"), copy("flipped", 6, "axcd", { intact: false })];
  assert.match(copyTable([chosen, flipped], chosen)[1]!, /flipped: history unknown, not intact/);
});

test("the table counts earlier states, but lists every copy that may be the newest", () => {
  const letters = [..."abcdefghij"];
  const earlier = letters.map((_, at) => copy(`nightly-${at}`, at + 1, letters.slice(0, at + 1).join("")));
  assert.equal(copyTable(earlier).at(-1), "6 more, earlier or not usable, in /backup");
  const unrelated = letters.map((letter, at) => copy(`cluster-${at}`, at + 1, letter));
  assert.equal(copyTable(unrelated).length, 1 + letters.length);
});
