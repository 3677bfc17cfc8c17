// Goal: a survey's conclusions rest on what the members have answered, and on nothing else. Method: tables of peers and
// readings, and a network whose responses each test chooses.
import assert from "node:assert/strict";
import { test } from "node:test";
import { RpcError } from "../../../client/errors.ts";
import { entry, MEMBERS, peer } from "../procedure/testing/surveys.ts";
import { type Access, askMember, askPeerPort, releaseOf } from "./ask.ts";
import { testLearner, withHealth } from "./ask-health.ts";
import { failureOf } from "./failure.ts";
import { conditionsIn, describeTolerance, isStoredElsewhere } from "./health.ts";
import type { Peer } from "./peer.ts";
import { countingMembers, type Reading } from "./readings.ts";
import { belongsTo, clusterOf, differenceFrom, mayBeElecting, servingVoters, unaccounted } from "./rules.ts";

const [a, b, c] = ["a", "b", "c"].map((id) => peer(id, "serving")) as [Peer, Peer, Peer];
const saying = (one: Peer, status: object): Peer => ({ ...one, status: { ...one.status!, ...status } });
const leaderless = (one: Peer): Peer => ({ ...saying(one, { leader: "0" }), state: "waiting" });
const error = (message: string) => new RpcError(2, message, message);

test("an election is awaited only while a majority of one cluster responds and does not serve", () => {
  const [x, y] = [leaderless(a), leaderless(b)];
  const surveys = [
    [x, y],
    [x, b],
    [x],
    [x, b, c],
    [x, saying(y, { clusterId: "2" })],
    [x, peer("d", "serving")],
    [a],
  ];
  assert.deepEqual(surveys.map(mayBeElecting), [true, true, false, false, false, false, false]);
});

test("a cluster is reached through a healthy leader, and has only the voters that it lists", () => {
  const cluster = clusterOf([a, b, c])!;
  assert.deepEqual([cluster.via, clusterOf([{ ...b, conditions: ["diskStalled"] }, c])!.via], [b, c]);
  assert.deepEqual(clusterOf([b, { ...b, name: "twin" }])!.strangers, [{ ...b, name: "twin" }]);
  const foreign = [saying(a, { clusterId: "2" }), peer("d", "serving"), { ...a, members: [entry("a")] }];
  assert.deepEqual(
    foreign.filter((one) => belongsTo(one, cluster)),
    [],
  );
  assert.deepEqual(servingVoters([...foreign, leaderless(a), { ...b, isLearner: true }, c], cluster), [c]);
  const lost = peer("c", "unreachable");
  assert.deepEqual(unaccounted([{ ...lost, isLearner: true }, { ...lost, id: "" }, lost], ["b"]), [lost]);
  const listing = (changes: object) =>
    differenceFrom({ voters: [entry("c")] }, { ...a, members: [{ ...entry("c"), ...changes }] });
  assert.deepEqual([listing({ id: "new" }), listing({ peerUrls: [] })], [undefined, undefined]);
  assert.match(listing({ isLearner: true })!, /no longer lists the voters c/);
  assert.ok(!isStoredElsewhere(a, [a, saying(b, { isLearner: true, revision: 8 })]));
  assert.deepEqual(
    [1, 2, 3].map((counting) => describeTolerance(counting, 3).split(". ")[1]),
    ["Writes need 2.", "No more members may fail.", "1 more member may fail."],
  );
});

test("without a test write, a member counts unless it is behind, silent, impaired or a learner", () => {
  const applied = (first: number, last: number, seconds: number) => ({
    first: { etcd_server_proposals_applied_total: first },
    last: { etcd_server_proposals_applied_total: last },
    seconds,
  });
  const at = (raftAppliedIndex: number, more = {}) => ({
    leader: "l",
    isLearner: false,
    raftAppliedIndex,
    ...more,
  });
  const leader = { id: "l", reachable: true, status: at(9000), metrics: applied(8000, 9000, 3) };
  // biome-ignore format: a table
  const rows: [Partial<Reading>, boolean][] = [
    [{ status: at(4000) }, true], [{ status: at(3999) }, false],
    [{ status: at(1), metrics: applied(1, 8000, 3) }, true], [{ status: at(1), metrics: applied(1, 7999, 3) }, false],
    [{ status: at(1), metrics: applied(1, 7999, 2.9) }, true], [{ status: at(9000), reachable: false }, false],
    [{ status: at(9000), readError: "permission denied" }, true], [{ status: at(9000), readError: "timed out" }, false],
    [{ status: at(9000, { isLearner: true }) }, false], [{ status: at(9000, { leader: "0" }) }, false],
    [{ metrics: { first: {}, last: { etcd_server_has_leader: 1 }, seconds: 0 } }, true], [{}, false],
    [{ metrics: { first: {}, last: { etcd_server_has_leader: 1, etcd_server_is_learner: 1 }, seconds: 0 } }, false],
  ];
  for (const [more, counts] of rows)
    assert.equal(
      countingMembers([{ id: "f", reachable: true, ...more }, leader]).length,
      counts ? 2 : 1,
      JSON.stringify(more),
    );
  assert.deepEqual(
    conditionsIn({ 'cairn_member_condition{name="x"}': 1, 'cairn_member_condition{name="y"}': 0 }),
    ["x"],
  );
});

test("a failure has the kind of its most specific sign", () => {
  // biome-ignore format: a table
  const kinds = {
    login: ["user name is empty", "invalid auth token"], learner: ["rpc not supported for learner"], election: ["leader changed"],
    refused: ["ECONNREFUSED"], name: ["EAI_AGAIN", "no such host"], route: ["EHOSTUNREACH", "ENETUNREACH"], error: ["no leader"],
    silent: ["tls: handshake timeout", "no connection to a", "deadline exceeded"], tls: ["x509: was closed"], reset: ["ECONNRESET"],
  };
  for (const [kind, texts] of Object.entries(kinds))
    for (const text of texts) assert.equal(failureOf(text).kind, kind, text);
});

test("only a linearizable member list proves a quorum, and only an election is retried", async () => {
  const ask = async (status: object, failing: "status" | "list" | "", text = "") => {
    const calls: string[] = [];
    const call = async (name: string, result: object): Promise<never> =>
      calls.push(name) && name === failing ? Promise.reject(error(text)) : (result as never);
    const header = { memberId: 1n, clusterId: 2n, revision: 3 };
    const { failure } = await askMember({
      status: () => call("status", { header, leader: 1n, ...status }),
      members: (serializable) => call(serializable ? "local" : "list", { members: [] }),
    });
    return `${calls.join(" ")}: ${failure?.kind ?? "serves"}`;
  };
  assert.equal(await ask({}, ""), "status list: serves");
  assert.equal(await ask({ leader: 0n }, ""), "status local: error");
  assert.equal(await ask({ isLearner: true }, ""), "status: serves");
  assert.equal(await ask({}, "list", "timed out"), "status list local: silent");
  assert.equal(await ask({}, "status", "leader changed"), "status status: election");
});

/** Test writes fail with `errors` in turn. `page` gives the status code and the body for a path. */
function network(errors: string[], page = (_path: string): [number, string] => [404, ""]) {
  const counts = { writes: 0, open: 0 };
  const alarmList = async () =>
    errors[counts.writes++] ? Promise.reject(error(errors[counts.writes - 1]!)) : {};
  const connect = () => ({
    id: counts.open++,
    maintenance: { alarmList, status: async () => ({ errors: [] }) },
    close: () => counts.open--,
  });
  const httpGet = async (url: string) => {
    const [code, body] = page(new URL(url).pathname);
    return { ok: true, code, body, headers: {} };
  };
  return {
    counts,
    access: { options: {}, network: { connect, httpGet, dial: async () => ({}) } } as unknown as Access,
  };
}

test("a test write is repeated once unless it has timed out, and its client is closed", async () => {
  // biome-ignore format: a table
  for (const [one, errors, kind, writes] of [
    [a, [], undefined, 1], [a, ["leader changed"], undefined, 2], [a, ["x", "x"], "error", 2], [a, ["timed out"], "silent", 1],
    [{ ...a, isLearner: true }, [], undefined, 0], [leaderless(a), [], undefined, 0],
  ] as const) {
    const { access, counts } = network([...errors]);
    const { flush, conditions } = await withHealth(one, access);
    assert.deepEqual([flush?.failure?.kind, conditions, counts], [kind, undefined, { writes, open: 0 }]);
  }
});

test("a learner is promoted only after it has confirmed a test write twice", async () => {
  const objection = (errors: string[], ...codes: number[]) =>
    testLearner(c, a, network(errors, () => [codes.shift()!, ""]).access);
  assert.deepEqual([await objection([], 200, 404, 200), await objection([], 500)], [undefined, undefined]);
  assert.match((await objection([], 200, 200, 500))!, /^c has not stored/);
  assert.match((await objection(["timed out"], 200, 200, 200))!, /^a did not complete/);
});

test("pages count only with the status 200", async () => {
  const serving = (code: number, body: string) => network([], () => [code, body]).access;
  const metrics =
    'cairn_build_info{release="1.2"} 1\ncairn_member_condition{name="x"} 1\ncairn_member_condition{name="y"} 0';
  assert.deepEqual((await withHealth(a, serving(200, metrics))).conditions, ["x"]);
  const releases = [serving(200, metrics), serving(200, "etcd_x 1"), serving(500, metrics)].map((access) =>
    releaseOf(access, a),
  );
  assert.deepEqual(await Promise.all(releases), ["Cairn 1.2", "etcd 3.7.4", undefined]);
  const lists = [serving(200, "[]"), serving(503, "[]"), serving(200, "{}")].map((access) =>
    askPeerPort(MEMBERS[0]!.peerUrls[0]!, access),
  );
  assert.deepEqual(
    (await Promise.all(lists)).map(({ isOpen, members }) => isOpen && members),
    [[], undefined, undefined],
  );
});
