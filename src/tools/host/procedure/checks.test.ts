// Goal: each check refuses exactly where data or the quorum is at risk, and never because it saw nothing. Method: tables of
// surveys, for the member a of the cluster a, b, c.

import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, memberId } from "../../../base/brand.ts";
import type { Peer } from "../cluster/peer.ts";
import { clusterOf } from "../cluster/rules.ts";
import * as checks from "./checks.ts";
import type { Refusal } from "./plan.ts";
import { A, ABANDONED, caller, entry, MEMBERS, peer } from "./testing/surveys.ts";

/** `expected` matches the message and the next commands, or is undefined if the check must pass. */
function judge(
  rows: readonly (readonly [what: string, result: Refusal | undefined, expected?: RegExp])[],
): void {
  for (const [what, result, expected] of rows) {
    const text =
      result && [result.message, ...result.next.map(({ on, command }) => `${on}: ${command}`)].join(" | ");
    if (expected === undefined) assert.equal(text, undefined, what);
    else assert.match(text ?? "no refusal", expected, what);
  }
}

const [a, b, c] = ["a", "b", "c"].map((id) => peer(id, "serving")) as [Peer, Peer, Peer];
const CLUSTER = clusterOf([b])!;
const C = entry("c");

test("a start never forms a second cluster", () => {
  const whole = { condition: "whole", clusterId: clusterId(1n), memberId: memberId(0xan) } as const;
  const empty = { condition: "empty" } as const;
  const stopped = [peer("b", "stopped"), peer("c", "stopped")];
  const added = peer("b", "serving", { members: [{ ...A, name: "" }, entry("b")] });
  const check = checks.checkNoSplit.bind(undefined, caller());
  judge([
    ["its own cluster serves", check([b, c], whole)],
    [
      "the others were restored",
      check([b], { ...whole, clusterId: clusterId(2n) }),
      /not a member.*a: member join/,
    ],
    ["it was removed", check([b], { ...whole, memberId: memberId(0xfn) }), /not a member/],
    ["it is damaged", check([b], { ...whole, condition: "damaged" }), /is damaged.*a: member join/],
    ["a value is damaged", check([b], { ...whole, condition: "damaged", hasDamagedValues: true })],
    ["its log is missing", check(stopped, { ...whole, condition: "incomplete" }), /is incomplete/],
    ["it was wiped", check([b], empty, { isBootstrap: true }), /second, empty cluster.*a: member join/],
    ["it was wiped, and nothing runs", check(stopped, empty), /--bootstrap/],
    ["a new cluster", check(stopped, empty, { isBootstrap: true })],
    ["it was added by hand", check([added], empty)],
  ]);
});

test("a start that completes a quorum needs every voter accounted for", () => {
  const [waiting, lost] = [peer("b", "waiting"), peer("c", "unreachable")];
  const frozen = peer("b", "waiting", { peerPort: { isOpen: true, failure: { kind: "silent", text: "" } } });
  const restored = peer("b", "waiting", { peerPort: { isOpen: true, members: [entry("b")] } });
  const check = checks.checkOthersAreKnown;
  judge([
    ["one is unreachable", check(caller(), [waiting, lost]), /c cannot be reached.*a: again --gone=c/],
    ["it is named as gone", check(caller("c"), [waiting, lost])],
    ["no quorum would form", check(caller(), [peer("b", "stopped"), lost])],
    ["a quorum speaks for it", check(caller(), [b, lost])],
    ["one is frozen", check(caller(), [frozen, peer("c", "stopped")]), /b is running, but does not respond/],
    ["one was restored", check(caller(), [restored, peer("c", "stopped")]), /does not list a/],
  ]);
});

test("a restart or a switch never costs the quorum", () => {
  const all = { own: a, others: [b, c] };
  const oneDown = { own: a, others: [b, peer("c", "stopped")] };
  judge([
    ["all are healthy", checks.checkRestart(caller(), all, CLUSTER, [])],
    ["one is down", checks.checkRestart(caller(), oneDown, CLUSTER, []), /not healthy: c.*c: member start/],
    ["one is corrupt", checks.checkRestart(caller(), all, CLUSTER, ["b"]), /not healthy: b/],
    [
      "a listed one was not surveyed",
      checks.checkRestart(caller(), { own: a, others: [b] }, CLUSTER, []),
      /: c/,
    ],
    ["a switch among healthy ones", checks.checkNoOutage(caller(), all)],
    ["a switch while one is down", checks.checkNoOutage(caller(), oneDown), /no quorum.*c: member start/],
    [
      "a switch after an interrupted one",
      checks.checkNoOutage(caller(), {
        own: a,
        others: [b, { ...peer("c", "stopped"), name: "", isLearner: true }],
      }),
      /c:2380: member join/,
    ],
  ]);
});

test("no command relies on a member that serves but cannot write", () => {
  const [stalled, degraded] = [
    { ...c, conditions: ["diskStalled"] },
    { ...c, conditions: ["degraded"] },
  ];
  const beside = (third: Peer, own = a) => ({ own, others: [b, third] });
  const broken = { ...a, conditions: ["diskStalled"] };
  const plan = { entries: [A], isRunning: true, corrupt: [], learnersMax: 1, version: "" };
  judge([
    [
      "a restart",
      checks.checkRestart(caller(), beside(stalled), CLUSTER, []),
      /healthy: c\. Repair.*c: cairn doctor/,
    ],
    ["a switch", checks.checkNoOutage(caller(), beside(stalled)), /no quorum/],
    ["a join", checks.checkReplacement(caller(), beside(stalled), CLUSTER, plan), /no quorum/],
    ["a stop", checks.checkStop(caller(), beside(stalled)), /c is stalled.*c: cairn doctor/],
    ["a restart beside a degraded one", checks.checkRestart(caller(), beside(degraded), CLUSTER, [])],
    ["a restart of the stalled one", checks.checkRestart(caller(), beside(c, broken), CLUSTER, [])],
    ["a stop without a quorum", checks.checkStop(caller(), beside(stalled, broken))],
    [
      "a stop of the second",
      checks.checkStop(caller(), beside(peer("c", "stopped"))),
      /c does not serve.*c: member start --apply \| a: again$/,
    ],
    ...(["tls", "login"] as const).map((kind) => {
      const unseen = peer("a", "waiting", { failure: { kind, text: "denied" } });
      return [
        `a stop without the right ${kind}`,
        checks.checkStop(caller(), beside(c, unseen)),
        /cannot be asked/,
      ] as const;
    }),
    [
      "a switch without the right certificate",
      checks.checkNoOutage(
        caller(),
        beside(c, { ...peer("a", "waiting"), failure: { kind: "tls", text: "" } }),
      ),
      /cannot be asked/,
    ],
    [
      "a stop of one that only the others reach",
      checks.checkStop(caller(), { own: peer("a", "waiting"), others: [b, peer("c", "stopped")] }),
      /no quorum/,
    ],
    ["a stop of one that hangs", checks.checkStop(caller(), { own: peer("a", "waiting"), others: [b, c] })],
    ["a stop of the first", checks.checkStop(caller(), beside(c))],
  ]);
});

test("a voter that has never started is answered with its removal", () => {
  const members = [...MEMBERS, ABANDONED];
  const found = { own: { ...a, members }, others: [b, c, ABANDONED] };
  const removal = /a: member remove d \| a: again$/;
  judge([
    ["a restart", checks.checkRestart(caller(), found, { ...CLUSTER, members }, []), removal],
    ["a switch", checks.checkNoOutage(caller(), found), removal],
    ["without a quorum", checks.checkRestart(caller(), found, undefined, []), /a: cairn doctor/],
  ]);
});

test("a member is replaced only if the others can do without it", () => {
  const plan = { entries: [A], isRunning: false, corrupt: [], learnersMax: 1, version: "3.7.0" };
  const check = (others: Peer[], more: Partial<checks.Replacement> = {}, members = MEMBERS, own?: Peer) =>
    checks.checkReplacement(caller(), { own, others }, { ...CLUSTER, members }, { ...plan, ...more });
  const learner = { ...entry("d"), isLearner: true };
  const five = [...MEMBERS, entry("d"), entry("e")];
  judge([
    ["two others serve", check([b, c])],
    ["it serves from another directory", check([b, c], {}, MEMBERS, a), /is running at .* but not on \/data/],
    ["it serves from this one", check([b, c], { isRunning: true }, MEMBERS, a)],
    ["its name is taken", check([b, c], { entries: [] }), /another member named a.*b: member remove a/],
    ["one is down", check([b, peer("c", "stopped")]), /no quorum/],
    ["one is corrupt", check([b, c], { corrupt: ["c"] }), /no quorum/],
    [
      "one of five is unreachable",
      check([b, c, peer("d", "serving"), peer("e", "unreachable")], {}, five),
      /--gone=e/,
    ],
    ["a learner waits", check([b, c], {}, [...MEMBERS, learner]), /learner at http:..d:2380/],
    [
      "a learner has never started",
      check([b, c, { ...ABANDONED, isLearner: true }], {}, [...MEMBERS, learner]),
      /never started.*b: member remove d \| a: again/,
    ],
    ["it is the last of its version", check([b, c], { version: "3.6.17" }), /all run 3.7 or later. Upgrade/],
    [
      "another has its version",
      check([b, { ...c, status: { ...c.status!, version: "3.6.17" } }], { version: "3.6.5-0" }),
    ],
    ["its version is unknown", check([b, c], { version: "" })],
  ]);
});

test("a member is removed only if it was seen not to serve, or is named as gone", () => {
  const lost = peer("c", "unreachable");
  const hidden = peer("c", "waiting", { peerPort: { isOpen: true, members: MEMBERS } });
  const check = (seen: Peer, contacts: string[] | undefined, ...gone: string[]) =>
    checks.checkRemoval(caller(...gone), C, seen, CLUSTER, contacts);
  judge([
    ["it serves", check(c, [], "c"), /c is serving/],
    ["it is stopped", check(peer("c", "stopped"), undefined)],
    ["a firewall rejects this node", check(peer("c", "stopped"), ["b"]), /connected to b/],
    ["no member reaches it", check(lost, [])],
    ["another member reaches it", check(lost, ["b"], "c"), /connected to b/],
    ["only its client port is closed", check(hidden, []), /may be serving/],
    ["the others cannot be asked", check(lost, undefined), /no metrics.*a: again --gone=c/],
    ["they cannot be asked, and it is gone", check(lost, undefined, "c")],
  ]);
});

test("a change to TLS that left the member list behind is not answered with the same command", () => {
  const secured = { ...caller(), local: { ...caller().local, peerUrls: ["https://a:2380"] } };
  const waiting = [peer("b", "waiting"), peer("c", "waiting")];
  judge([
    ["no quorum can form", checks.checkScheme(secured, A, waiting), /\| each node: put http back[^|]*$/],
    ["the others can update the list", checks.checkScheme(secured, A, [b, c])],
    ["the scheme is the same", checks.checkScheme(caller(), A, waiting)],
  ]);
});

test("a node does not join a second cluster, or move to the address of a running member", () => {
  const events = { id: "2", members: [entry("e")], via: peer("e", "serving") };
  const movedToB = { ...caller(), local: { ...caller().local, peerUrls: b.peerUrls } };
  judge([
    ["its own cluster", checks.checkNoOtherCluster(caller(), CLUSTER, [b, c])],
    [
      "another cluster",
      checks.checkNoOtherCluster(caller(), events, [b]),
      /a: member join --endpoints=http:..b/,
    ],
    ["it was removed from its own", checks.checkNoOtherCluster(caller(), events, [{ ...b, members: [C] }])],
    ["a free address", checks.checkAddressIsFree(caller(), [b, c])],
    ["the address of b", checks.checkAddressIsFree(movedToB, [b, c]), /b is running.*ANOTHER-ADDRESS/],
  ]);
});

test("a member that is ahead of another cluster is not told to join it", () => {
  const at = (revision: number) =>
    checks.checkNoSplit(caller(), [b, c], { condition: "whole", clusterId: clusterId(2n), revision });
  judge([
    ["level", at(9), /second one \| a: member join/],
    ["ahead", at(10), /higher .* \| a: cairn doctor$/],
  ]);
});

test("each check counts only voters, and looks at every sign that it names", () => {
  const [stopped, lost] = [peer("c", "stopped"), peer("c", "unreachable")];
  const learner = { ...peer("d", "serving"), isLearner: true };
  const plan = { entries: [A], isRunning: false, corrupt: [], learnersMax: 2, version: "3.7.0" };
  const withLearner = { ...CLUSTER, members: [...MEMBERS, learner] };
  const unlisted = { ...b, members: [entry("b"), C] };
  const [empty, whole] = [{ condition: "absent" }, { condition: "whole", clusterId: clusterId(2n) }] as const;
  // biome-ignore format: a table
  judge([
    ["a bootstrap beside a cluster without it", checks.checkNoSplit(caller(), [unlisted], empty, { isBootstrap: true }), /second, empty/],
    ["the operator's endpoints", checks.checkNoSplit({ ...caller(), endpoints: ["x"] }, [b], whole), /a: member join$/],
    ["a learner completes no quorum", checks.checkOthersAreKnown(caller(), [{ ...learner, state: "waiting" }, peer("b", "stopped"), lost])],
    ["a stopped learner", checks.checkRestart(caller(), { own: a, others: [b, c] }, withLearner, [])],
    ["a switch of one of two", checks.checkNoOutage(caller(), { own: a, others: [b] })],
    ["a learner does not count", checks.checkNoOutage(caller(), { own: { ...a, members: withLearner.members }, others: [b, stopped, learner] }), /no quorum/],
    ["room for a second learner", checks.checkReplacement(caller(), { own: undefined, others: [b, c] }, withLearner, plan)],
    ["gone by its id", checks.checkRemoval(caller("c"), { ...C, name: "x" }, lost, CLUSTER, undefined)],
    ["it serves another cluster", checks.checkRemoval(caller(), C, { ...c, members: [C] }, CLUSTER, [])],
    ["it has no leader", checks.checkRemoval(caller(), C, { ...c, state: "waiting" }, CLUSTER, [])],
    ["a single member changes its scheme", checks.checkScheme(caller(), { ...A, peerUrls: ["https://a:2380"] }, [])],
    ["the address of a stopped member", checks.checkAddressIsFree(caller(), [peer("a", "stopped")])],
  ]);
});
