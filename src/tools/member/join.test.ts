// Goal: a join never costs the quorum, gives up writes only if the operator has accepted that, never deletes the old
// data, and can be repeated after any interruption. Method: the command against a cluster in memory.
// FUZZ_SEED selects other situations.
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { test } from "node:test";
import { clusterId, memberId } from "../../base/brand.ts";
import { errors } from "../../base/errors.ts";
import { sleep } from "../../client/clock.ts";
import { MARKER, NOTICE_HEAD, NOTICE_NAME } from "../../member/directory/layout.ts";
import { writeJoinMarker } from "../../member/membership/join-marker.ts";
import { nodeDisk } from "../../node/disk.ts";
import { writeFiles } from "../../node/testing/temporary-directory.ts";
import { FinalRefusal } from "../host/procedure/plan.ts";
import { rpcError } from "../host/testing/history.ts";
import { useVirtualTime } from "../host/testing/virtual-time.ts";
import { join } from "./join.ts";
import { LocalNode } from "./testing/local-node.ts";
import { clientUrlOf, peerUrlOf } from "./testing/memory-cluster.ts";
import { inSituations } from "./testing/situations.ts";

const REPLACED = "remove a1, add, start, promote";

function assertJoined({ cluster, node, dataDirectory }: LocalNode): void {
  assert.deepEqual([cluster.entry(node)?.isLearner, node.state, node.history], [false, "up", undefined]);
  assert.equal(cluster.voters.length, cluster.nodes.length);
  assert.equal(cluster.members.length, cluster.nodes.length);
  assert.ok(!existsSync(`${dataDirectory}/member/cairn-heal.json`));
}

test("a member is replaced exactly if the others keep the quorum, and no write is lost unasked", (t) => {
  useVirtualTime(t);
  return inSituations({ short: 50, kinds: ["healthy", "refused", "lossy", "replaced"] }, async (found) => {
    const { local, random, own, data, healthy, quorum, unreachable } = found;
    const [acceptsLoss, isAccounted, isDryRun] = [random.once(2), !random.once(3), random.once(8)];
    const leads = local.cluster.leader === local.node;
    const { refusal, actions, text } = await local.run(join, {
      acceptsLoss,
      isDryRun,
      gone: isAccounted ? unreachable : [],
    });
    if (own === "up" && data === "same") {
      assert.equal(actions, "");
      return "healthy";
    }
    const isSafe = healthy >= quorum && (isAccounted || unreachable.length === 0);
    const loses = ["ahead", "forked", "foreign"].includes(data);
    if (isSafe)
      assert.deepEqual([/^Lost: /m.test(text), /^Nothing will be lost/m.test(text)], [loses, !loses]);
    if (!isSafe || isDryRun || (loses && !acceptsLoss)) {
      assert.deepEqual([actions, refusal === undefined], ["", isSafe && isDryRun]);
      return isSafe && loses ? "lossy" : "refused";
    }
    assert.deepEqual(
      [refusal, actions],
      [undefined, `${leads ? "transfer, " : ""}${own === "up" ? "stop, " : ""}${REPLACED}`],
    );
    assert.deepEqual(local.copies, data === "none" ? [] : ["member.healed-a1"]);
    assertJoined(local);
    return "replaced";
  });
});

function corruptLeader(): LocalNode {
  const local = new LocalNode({ own: "up", others: ["up", "up"], leads: true });
  local.cluster.corrupt.add(local.node.id);
  return local;
}

test("a join that is interrupted after any change is completed by the next one", async (t) => {
  useVirtualTime(t);
  const all = `transfer, stop, ${REPLACED}, disarm`;
  assert.equal((await corruptLeader().run(join)).actions, all);
  for (const last of all.split(", ")) {
    const local = corruptLeader();
    // A command that is killed takes nothing back.
    local.cluster.onAction = (action) => {
      if (action === last) throw new FinalRefusal("interrupted");
    };
    assert.equal((await local.run(join)).refusal, "interrupted");
    local.cluster.onAction = () => {};
    const { refusal, actions } = await local.run(join);
    // The id of a learner is lost unless it was written to the directory.
    const rest =
      last === "add" ? "remove 101, add, start, promote, disarm" : (all.split(`${last}, `)[1] ?? "");
    assert.deepEqual([refusal, actions, local.copies.length], [undefined, rest, 1], last);
    assertJoined(local);
  }
});

test("a join that gives up before the removal starts the member again, and one after it does not", async (t) => {
  useVirtualTime(t);
  const early = corruptLeader();
  early.cluster.rejections.push(rpcError(errors.timeout));
  assert.equal((await early.run(join)).actions, "transfer, stop, start");
  const late = corruptLeader();
  late.cluster.onAction = (action) =>
    action === "remove a1" && late.cluster.rejections.push(rpcError(errors.timeout));
  assert.equal((await late.run(join)).actions, "transfer, stop, remove a1");
});

test("a join on the only member changes nothing if --endpoints names it, and refuses otherwise", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "up", others: [] });
  const own = await local.run(join, { endpoints: ["http://10.0.0.1:2379"] });
  assert.deepEqual([own.refusal, own.result.changed], [undefined, false]);
  for (const endpoints of [[], ["http://10.0.0.1:2379", "http://10.0.0.2:2379"]])
    assert.match((await local.run(join, { endpoints })).refusal!, /no other member/);
});

test("a write that only this member gets before it has stopped prevents its removal", async (t) => {
  useVirtualTime(t);
  const local = corruptLeader();
  local.cluster.onAction = (action) =>
    action === "stop" && local.node.history!.write({ key: "late", value: "" });
  const { refusal, actions } = await local.run(join);
  assert.match(refusal!, /the data has changed meanwhile/);
  assert.equal(actions, "transfer, stop");
});

test("a learner is promoted only once it can write, and the alarms of other members stay", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "stopped", others: ["up", "up", "up", "up"] });
  const { cluster, node } = local;
  cluster.corrupt.add(0xa2n);
  local.nextStart = { state: "stalled" };
  cluster.onAction = (action) =>
    action === "start" && sleep(3000).then(() => Object.assign(node, { state: "up" }));
  const { actions, text } = await local.run(join);
  assert.deepEqual([actions, [...cluster.corrupt]], [REPLACED, [0xa2n]]);
  assert.match(text, /Next, on a: cairn doctor/);
});

const learner = {
  id: memberId(9n),
  name: "",
  peerUrls: [peerUrlOf("10.0.0.9")],
  clientUrls: [],
  isLearner: true,
};

const REFUSALS: [RegExp, (local: LocalNode) => unknown][] = [
  [/there would be no quorum/, ({ cluster }) => cluster.corrupt.add(0xa2n)],
  [/one at a time/, ({ cluster }) => cluster.members.push(learner)],
  [/another member named a/, ({ cluster }) => cluster.edit(0xa2n, { name: "a" })],
  [
    /serve different clusters/,
    ({ cluster }) => cluster.nodes[1]!.clusterId++ && cluster.members.splice(0, 2),
  ],
  [/data is in PostgreSQL/, ({ cluster }) => Object.assign(cluster, { hasJournal: true })],
  [/cannot be read/, (local) => Object.assign(local.facts, { condition: "unreadable" })],
  [/needs --accept-loss/, (local) => Object.assign(local.facts, { condition: "damaged" })],
  [/^wrong place/, (local) => Object.assign(local.facts, { isMisplaced: true, problem: "wrong place" })],
  [/^newer format/, (local) => Object.assign(local.facts, { hasOtherFormat: true, problem: "newer format" })],
  [/^restoring/, (local) => Object.assign(local.facts, { isRestoring: true, problem: "restoring" })],
  [
    /belongs to a replica/,
    (local) => Object.assign(local.settings, { flags: { "journal-url": "postgres://db" } }),
  ],
  [/cannot join members that all run 3.7/, (local) => Object.assign(local.settings, { image: "etcd:3.6.5" })],
  [
    // The directory is a copy of a member that runs elsewhere, behind a firewall.
    /is connected to/,
    ({ cluster, node }) => {
      cluster.nodes.push({ ...node, host: "10.0.0.9", state: "hidden" });
      cluster.edit(node.id, { peerUrls: [peerUrlOf("10.0.0.9")], clientUrls: [clientUrlOf("10.0.0.9")] });
    },
  ],
];

test("each reason against a join is found before anything is changed", async (t) => {
  useVirtualTime(t);
  for (const [reason, arrange] of REFUSALS) {
    const local = new LocalNode({ own: "stopped", others: ["up", "up"] });
    arrange(local);
    const { refusal = "", actions } = await local.run(join);
    assert.match(refusal, reason);
    assert.equal(actions, "");
  }
});

test("only the node's own entry is replaced, whatever ids and addresses its old data has", async (t) => {
  useVirtualTime(t);
  const moved = new LocalNode({ own: "stopped", others: ["up", "up"] });
  moved.cluster.edit(0xa1n, { peerUrls: [peerUrlOf("10.0.0.9")], clientUrls: [] });
  const foreign = new LocalNode({ own: "stopped", others: ["up", "up"], data: "foreign" });
  foreign.node.id = 0xa2n;
  for (const local of [moved, foreign]) {
    assert.equal((await local.run(join, { acceptsLoss: true })).actions, REPLACED);
    assertJoined(local);
  }
});

test("a change is repeated while the cluster is not ready, and any other error ends the join", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "stopped", others: ["up", "up"] });
  const { cluster } = local;
  cluster.rejections.push(rpcError(errors.permissionDenied));
  assert.match((await local.run(join)).refusal!, /permission denied/);
  assert.deepEqual([cluster.actions, local.copies], [[], ["member"]]);
  cluster.rejections.push(rpcError(errors.unhealthy));
  cluster.onAction = (action) => {
    if (action === "remove a1") cluster.rejections.push(rpcError(errors.memberNotFound));
    if (action === "start") cluster.rejections.push(rpcError(errors.learnerNotReady));
  };
  assert.equal((await local.run(join)).actions, REPLACED);
});

test("the marker file of another join replaces neither the comparison nor the new id", async (t) => {
  useVirtualTime(t);
  // The marker's step and cluster, the directory's condition, and whether the rest of the data may be given up.
  const cases = [
    ["begun", 0xcn, "incomplete", true],
    ["begun", 0xcn, "whole", false],
    ["begun", 0xdn, "incomplete", false],
    ["ready", 0xcn, "incomplete", false],
  ] as const;
  for (const [step, id, condition, isCompared] of cases) {
    const local = new LocalNode({ own: "stopped", others: ["up", "up"], data: "ahead" });
    local.facts = { condition };
    const ids = { clusterId: clusterId(id), oldId: memberId(0xa1n), newId: memberId(0xa1n) };
    const marker = { ...ids, step, peerUrls: [], others: [], walDirectory: "" };
    await writeJoinMarker(nodeDisk(), local.dataDirectory, marker);
    const { text } = await local.run(join, { isDryRun: true });
    assert.match(text, /Remove member a1/);
    assert.equal(/^Lost: /m.test(text), !isCompared, `${step} ${id} ${condition}`);
  }
});

test("a member that starts under its old id is not promoted", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "stopped", others: ["up", "up"] });
  local.nextStart = { id: 0xa1n };
  const { refusal, actions } = await local.run(join);
  assert.match(refusal!, /has started as member a1 instead of 101/);
  assert.equal(actions, "remove a1, add, start");
});

test("the directory of a member that is started by hand is changed only while it is stopped", async (t) => {
  useVirtualTime(t);
  const local = Object.assign(corruptLeader(), { hasService: false });
  assert.match((await local.run(join)).refusal!, /stop this member first/);
  local.node.state = "stopped";
  const { actions, text } = await local.run(join);
  assert.deepEqual([actions, local.copies], ["remove a1, add", ["member.healed-a1"]]);
  assert.match(text, /Next, on a: start the member/);
  assert.equal((await local.run(join)).actions, "");
});

test("a member that serves is replaced if its directory is damaged, with its new log in the --wal-dir", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "up", others: ["up", "up"] });
  local.facts = { condition: "damaged" };
  local.walDirectory = `${local.root}/wal`;
  assert.equal((await local.run(join, { acceptsLoss: true })).actions, `stop, ${REPLACED}`);
});

test("--endpoints chooses between two clusters that serve", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "stopped", others: ["up", "up", "up", "up"] });
  const [, stranger, , , last] = local.cluster.nodes;
  stranger!.clusterId++;
  assert.match((await local.run(join)).refusal!, /serve different clusters/);
  const { refusal, text } = await local.run(join, { endpoints: [clientUrlOf(last!.host)], isDryRun: true });
  assert.equal(refusal, undefined);
  assert.match(text, /Remove member a1/);
});

const BACKUP = { path: "/backup/a.db", modified: "2027-01-01T00:00:00Z", peerUrls: [peerUrlOf("10.0.0.1")] };

test("a cluster that has started without its data is joined only with --accept-empty", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "stopped", others: ["up", "up"], data: "none" });
  local.backups = [{ ...BACKUP, revision: 90, keys: 80 }];
  for (const options of [{ isDryRun: true }, { acceptsLoss: true }]) {
    const { refusal = "", actions } = await local.run(join, options);
    assert.match(refusal, /serves a new store, and \/backup\/a.db has its earlier data.* --accept-empty$/);
    assert.equal(actions, "");
  }
  const { text } = await local.run(join, { flags: { "accept-empty": true } });
  assertJoined(local);
  assert.match(text, /The cluster has 3 keys. The newest copy on this node, \/backup\/a.db, has 80 keys./);
  assert.match(text, /^Done, but the cluster serves a new store/m);
});

test("--accept-loss does not give up the only data for a store without any write", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "stopped", others: ["up", "up"] });
  Object.assign(local.cluster.history, { events: [], revision: 1 });
  const { refusal = "", actions } = await local.run(join, { acceptsLoss: true });
  assert.match(refusal, /serves a new store, and \S+ has data/);
  assert.equal(actions, "");
});

test("a join ends with the number of keys, and with a doubt if most are missing", async (t) => {
  useVirtualTime(t);
  const endBeside = async (backups: LocalNode["backups"], isEmpty = false): Promise<string> => {
    const local = new LocalNode({ own: "stopped", others: ["up", "up"], data: "none" });
    local.backups = backups;
    if (isEmpty) Object.assign(local.cluster.history, { events: [], revision: 1 });
    return (await local.run(join)).text.split("newest copy.").at(-1)!.trim().replace(/\s+/g, " ");
  };
  assert.equal(
    await endBeside([{ ...BACKUP, revision: 3, keys: 2 }]),
    "The cluster has 3 keys. The newest copy on this node, /backup/a.db, has 2 keys. Done. Nothing is left to do.",
  );
  assert.match(
    await endBeside([{ ...BACKUP, revision: 2, keys: 7 }]),
    /Done, but the cluster has less than half .* dry run: restore \/backup\/a.db(?!.*--apply)/,
  );
  assert.match(
    await endBeside([{ ...BACKUP, path: "/old", isDirectory: true, revision: 2, keys: 7 }]),
    /dry run: cairn export --data-dir=\/old (\S+) && restore \1/,
  );
  assert.match(await endBeside([], true), /^The cluster has 0 keys.* Done, but the cluster is empty/);
});

test("a join does not overlook a log in another --wal-dir, but replaces one that is lost", async (t) => {
  useVirtualTime(t);
  for (const isLost of [false, true]) {
    const local = new LocalNode({ own: "stopped", others: ["up", "up"] });
    local.facts = { isLogMissing: true };
    writeFiles(local.root, {
      [`data/${MARKER}/${NOTICE_NAME}`]: `${NOTICE_HEAD}${local.root}/wal/cairn\n`,
      ...(!isLost && { "wal/cairn/MANIFEST": "" }),
    });
    const { refusal = "" } = await local.run(join, { isDryRun: true });
    assert.match(refusal, isLost ? /^$/ : /this member's log is in \S+\/wal\/cairn/);
  }
});

test("a join fails if the new member is removed or exits before its promotion", async (t) => {
  useVirtualTime(t);
  for (const [reason, change] of [
    [/member 101 was removed from the cluster meanwhile/, ({ cluster }: LocalNode) => cluster.members.pop()],
    [/^a has exited$/, ({ node }: LocalNode) => Object.assign(node, { state: "stopped" })],
  ] as const) {
    const local = new LocalNode({ own: "stopped", others: ["up", "up"] });
    local.nextStart = { state: "stalled" };
    local.cluster.onAction = (action) => action === "start" && sleep(1000).then(() => change(local));
    const { refusal = "", actions } = await local.run(join);
    assert.match(refusal, reason);
    assert.equal(actions, "remove a1, add, start");
  }
});

test("a wiped node without an address replaces a member only if its name identifies exactly one", async (t) => {
  useVirtualTime(t);
  for (const [names, actions] of [
    ["ab", REPLACED],
    ["xb", ""],
    ["aa", ""],
  ] as const) {
    const local = new LocalNode({ own: "stopped", others: ["up", "up"], data: "none" });
    for (const [at, name] of [...names].entries()) local.cluster.edit(local.cluster.nodes[at]!.id, { name });
    const outcome = await local.run((given) => join({ ...given, local: { ...given.local, peerUrls: [] } }));
    assert.equal(outcome.actions, actions, outcome.refusal);
    assert.match(outcome.refusal ?? "", actions === "" ? /does not say which member this is/ : /^$/);
  }
});
