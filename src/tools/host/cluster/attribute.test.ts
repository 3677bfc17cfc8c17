// Goal: a response counts only for the member that gave it, and what was not seen is never taken for stopped or serving.
// Method: a table of what the ports of three nodes answer.
import assert from "node:assert/strict";
import { test } from "node:test";
import { attribute, liveEntries } from "./attribute.ts";
import type { Failure } from "./failure.ts";
import { type ClientAnswer, type Listed, nameOf, type Peer, type PeerAnswer, publicUrl } from "./peer.ts";
import { clusterOf, differenceFrom, unaccounted } from "./rules.ts";

const client = (n: number): string => `http://10.0.0.${n}:2379`;
const peer = (n: number): string => `http://10.0.0.${n}:2380`;
const LOOPBACK = "http://127.0.0.1:2379";

function member(n: number, clientUrls = [client(n)]): Listed {
  return { id: `${n}`, name: `m${n}`, peerUrls: [peer(n)], clientUrls, isLearner: false };
}

const LIST = [1, 2, 3].map((n) => member(n));
const ON_LOOPBACK = [1, 2, 3].map((n) => member(n, [LOOPBACK]));
const failed = (kind: Failure["kind"], isOpen = false) => ({ isOpen, failure: { kind, text: kind } });
const lists = (members: readonly Listed[]): PeerAnswer => ({ isOpen: true, members });

function serves(n: number, members = LIST, clusterId = "c"): ClientAnswer {
  const status = { memberId: `${n}`, clusterId, leader: "1", revision: 7, dbSize: 1, isLearner: false };
  return { isOpen: true, status: { ...status, version: "3.7.4" }, members };
}

/** m1 and m2 serve unless `clients` says otherwise. */
function surveyed(clients: Record<string, ClientAnswer>, third: PeerAnswer, list = LIST): Peer[] {
  const answers = {
    client: new Map(
      Object.entries({ [client(1)]: serves(1, list), [client(2)]: serves(2, list), ...clients }),
    ),
    peer: new Map([
      [peer(1), lists(list)],
      [peer(2), lists(list)],
      [peer(3), third],
    ]),
  };
  return attribute(liveEntries(answers), answers);
}

const NO_LEADER = { ...serves(3), failure: { kind: "error", text: "it has no leader" } } as const;
const STATES: readonly (readonly [string, Record<string, ClientAnswer>, PeerAnswer, string, Listed[]?])[] = [
  ["runs", { [client(3)]: serves(3) }, lists(LIST), "serving"],
  ["is stopped", { [client(3)]: failed("refused") }, failed("refused"), "stopped"],
  ["is frozen", { [client(3)]: failed("silent", true) }, failed("silent", true), "waiting"],
  ["has its client port closed", { [client(3)]: failed("refused") }, lists(LIST), "waiting"],
  ["has its peer port closed", { [client(3)]: serves(3) }, failed("refused"), "serving"],
  ["has no leader", { [client(3)]: NO_LEADER }, lists(LIST), "waiting"],
  ["requires a login", { [client(3)]: failed("login", true) }, lists(LIST), "waiting"],
  ["is switched off", { [client(3)]: failed("silent") }, failed("silent"), "unreachable"],
  ["drops packets at one port", { [client(3)]: failed("refused") }, failed("silent"), "unreachable"],
  ["is stopped behind a load balancer", { [client(3)]: serves(1) }, failed("refused"), "stopped"],
  [
    "runs and advertises loopback",
    { [LOOPBACK]: serves(1, ON_LOOPBACK) },
    lists(LIST),
    "waiting",
    ON_LOOPBACK,
  ],
  [
    "is cut off and advertises loopback",
    { [LOOPBACK]: failed("refused") },
    failed("silent"),
    "unreachable",
    ON_LOOPBACK,
  ],
  [
    "advertises loopback and responds at its peer's host",
    { [client(3)]: serves(3, ON_LOOPBACK) },
    lists(LIST),
    "serving",
    ON_LOOPBACK,
  ],
];

for (const [what, clients, third, state, list] of STATES)
  test(`a member that ${what} is ${state}`, () => {
    const peers = surveyed(clients, third, list);
    assert.deepEqual(
      peers.map((one) => `${one.name} ${one.state}`),
      ["m1 serving", "m2 serving", `m3 ${state}`],
    );
    assert.deepEqual(unaccounted(peers, []).map(nameOf), state === "unreachable" ? ["m3"] : []);
    assert.deepEqual(unaccounted(peers, ["m3"]), []);
    assert.deepEqual(clusterOf(peers)?.strangers, []);
  });

test("a node that was restored or forced alone is a stranger, even with the cluster's id", () => {
  for (const clusterId of ["c", "d"]) {
    const peers = surveyed({ [client(3)]: serves(3, [member(3)], clusterId) }, lists([member(3)]));
    assert.deepEqual(clusterOf(peers)?.strangers.map(nameOf), ["m3"]);
  }
});

test("the end of a plan differs in its cluster, its voters or its revision", () => {
  const [own] = surveyed({}, failed("refused")) as [Peer];
  const end = { clusterId: "c", voters: LIST.slice(1), revision: 7 };
  assert.equal(differenceFrom(end, own), undefined);
  assert.match(differenceFrom({ ...end, clusterId: "d" }, own)!, /serves cluster c instead of d/);
  assert.match(differenceFrom({ ...end, revision: 8 }, own)!, /lower than 8/);
  assert.match(differenceFrom(end, { ...own, members: [member(1)] })!, /no longer lists the voters m2, m3/);
  assert.match(differenceFrom(end, { ...own, state: "waiting" })!, /does not serve/);
});

test("a command for another node never names a loopback URL of a member that has another address", () => {
  for (const urls of [[LOOPBACK, client(1)], ["http://0.0.0.0:2379"]])
    assert.equal(publicUrl(member(1, urls)), client(1));
});
