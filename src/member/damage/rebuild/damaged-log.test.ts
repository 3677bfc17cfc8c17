// Goal: a member with a damaged log keeps its id, term and vote, and helps to elect no leader that lacks what it has
// acknowledged. If it cannot know them, it changes nothing. Method: damage the files of one of three simulated members.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errors } from "../../../base/errors.ts";
import { UNKNOWN_INDEX } from "../../../core/raft/lost-log.ts";
import { rangeRequest } from "../../../sim/client.ts";
import { copyVolume, rollBack } from "../../../sim/fault/rollback.ts";
import type { Machine } from "../../../sim/machine.ts";
import {
  asideOf,
  dropVoteFile,
  flipManifests,
  logOf,
  loseSegment,
  pathOf,
  prepared,
  rebuilt,
  recordOf,
  rewriteSegment,
} from "../../../sim/testing/rebuilds.ts";
import { encodeRangeRequest } from "../../../wire/generated/etcdserverpb.ts";

const DAMAGES: readonly [string, "exact" | "unknown", (machine: Machine) => Promise<unknown>][] = [
  ["a flipped bit in the version of each manifest", "exact", flipManifests],
  [
    "a zeroed start of the log and an empty image",
    "exact",
    async (machine) => {
      await rewriteSegment(machine, (bytes) => bytes.fill(0, 0, 512));
      machine.disk.place(await pathOf(machine, ".image"), new Uint8Array(0));
    },
  ],
  [
    "a zeroed end of the log",
    "unknown",
    (machine) => rewriteSegment(machine, (bytes) => bytes.fill(0, 1024)),
  ],
  ["a truncated log", "unknown", (machine) => rewriteSegment(machine, (bytes) => bytes.subarray(0, 1024))],
  [
    "a missing log and one damaged vote file",
    "unknown",
    (machine) => loseSegment(machine).then(() => machine.disk.flipBit(`${logOf(machine)}/VOTE`, 40, 0)),
  ],
  [
    "damaged manifests and no vote file",
    "exact",
    (machine) => flipManifests(machine).then(() => dropVoteFile(machine)),
  ],
  [
    "EIO in the manifest and the small files",
    "exact",
    async (machine) => {
      machine.fault = (kind, path) =>
        kind === "read" && /(MANIFEST|manifest|ETCD|VOTE)$/.test(path) ? { code: "EIO" } : undefined;
    },
  ],
];

for (const [name, end, damage] of DAMAGES) {
  test(`a follower with ${name} is rebuilt without an election`, async () => {
    const { cluster, leader, victim } = await prepared();
    const before = (await recordOf(victim))!;
    const last = leader.member.replica.log.raft.lastIndex();
    await damage(victim);
    await cluster.finish("a start", victim.start());
    const { memberId, term, vote, lost } = (await recordOf(victim))!;
    assert.deepEqual([memberId, term, vote], [before.memberId, before.term, leader.id]);
    assert.deepEqual(lost, { term, index: end === "exact" ? last : UNKNOWN_INDEX, slot: 1 });
    assert.equal(victim.member.replica.log.hardState?.vote, vote);
    await rebuilt(cluster);
    assert.equal(leader.leadsTerm, term);
    leader.member.replica.engine.transferLeader(victim.id);
    await cluster.until("it can lead again", () => victim.leadsTerm > 0);
  });
}

for (const laterWrites of [0, 20]) {
  test(`a rebuilt member reports and keeps what a majority has lost, ${laterWrites} writes later`, async () => {
    const { cluster, leader, victim, third } = await prepared();
    const majority = [leader, third];
    const volumes = await Promise.all(majority.map(copyVolume));
    await cluster.start();
    for (let n = 0; n < 10; n++) await cluster.put(victim, "lost", "v");
    await cluster.finish("a stop", victim.stop());
    await flipManifests(victim);
    for (const machine of majority) machine.kill();
    for (const [at, machine] of majority.entries()) rollBack(machine, volumes[at]!);
    for (const machine of majority) await cluster.finish("a start", machine.start());
    for (let n = 0; n < laterWrites; n++) await cluster.put(await cluster.leader(majority), "later", "v");
    await rebuilt(cluster, true);
    await cluster.finish("a stop", victim.stop());
    await flipManifests(victim);
    await rebuilt(cluster, true);
    const kept = [...victim.disk.inodes.keys()].filter(
      (path) => path.endsWith(".segment") && path.includes("/set-aside/"),
    );
    assert.ok(
      kept.some((path) => Buffer.from(victim.disk.bytesOf(path)).includes("lost")),
      "the next rebuild keeps them",
    );
  });
}

/** Looks exactly like a write that never reached the disk. */
async function zeroNewestEntry(machine: Machine): Promise<void> {
  await rewriteSegment(machine, (bytes) => bytes.fill(0, Buffer.from(bytes).indexOf("newest") - 100));
}

for (const damage of [flipManifests, loseSegment, zeroNewestEntry]) {
  test(`after ${damage.name}, a member serves nothing and elects no leader that lacks its entries`, async () => {
    const { cluster, leader, victim, third } = await prepared();
    await cluster.start();
    third.kill();
    await cluster.put(leader, "newest", "acknowledged");
    leader.kill();
    victim.kill();
    victim.disk.restart();
    await damage(victim);
    // Otherwise the member may reassemble its log, and lead.
    victim.fault = (_kind, path) => (path.includes("reassembly/") ? { code: "ENOSPC" } : undefined);
    // The last messages of the leader are lost.
    await cluster.pass(500);
    for (const machine of [victim, third]) await cluster.finish("a start", machine.start());
    await cluster.pass(5000);
    victim.powerLoss();
    await cluster.finish("a start", victim.start());
    await cluster.until("it reports the wait", () =>
      cluster.lines.some((line) => line.includes("waiting for a leader to rebuild")),
    );
    assert.equal(third.member.replica.counters.leaderChanges, 0);
    const range = encodeRangeRequest({ ...rangeRequest("k0"), serializable: true });
    assert.equal(await cluster.fails(victim, "KV/Range", range), errors.noLeader);
    assert.equal(victim.open("/etcdserverpb.Watch/Watch", {}, () => {})?.call.error, errors.noLeader);
    await rebuilt(cluster);
    assert.equal(await cluster.get(victim, "newest"), "acknowledged");
  });
}

test("no vote leaves before both copies of the vote file are durable", async () => {
  const { cluster, leader, victim, third } = await prepared();
  await cluster.start();
  await cluster.pass(300);
  // The log's fsync ends, and a response would arrive, long before that of the second copy begins.
  victim.diskMillis.other = 50;
  victim.fault = (kind, path) => (kind === "sync" && path.endsWith("VOTE-COPY") ? "crash" : undefined);
  const { term } = third.member.replica.engine;
  leader.member.replica.engine.transferLeader(third.id);
  await cluster.until("a campaign", () => third.member.replica.engine.term > term);
  leader.kill();
  await cluster.until("the crash", () => !victim.on);
  assert.equal(third.leadsTerm, 0);
});

const REFUSALS: Record<string, (machine: Machine) => Promise<unknown>> = {
  "its vote is unknown": (machine) => loseSegment(machine).then(() => dropVoteFile(machine)),
  "--force-new-cluster is set": (machine) => {
    machine.memberOptions = { ...machine.memberOptions, forceNewCluster: true };
    return flipManifests(machine);
  },
};

for (const [name, damage] of Object.entries(REFUSALS)) {
  test(`a damaged member refuses to start and changes nothing if ${name}`, async () => {
    const { cluster, victim } = await prepared();
    await damage(victim);
    const before = await copyVolume(victim);
    await assert.rejects(cluster.finish("a start", victim.start()), { kind: "corrupt" });
    assert.deepEqual(await copyVolume(victim), before);
  });
}

test("an unfinished rebuild survives more damage, and is never forced or continued without its vote file", async () => {
  const { cluster, leader, victim, third } = await prepared();
  for (const machine of [leader, third]) machine.kill();
  const losses = [];
  for (const damage of [
    flipManifests,
    (machine: Machine) => rewriteSegment(machine, (bytes) => bytes.fill(0, 0, 8).subarray(0, 4096)),
  ]) {
    await damage(victim);
    await cluster.finish("a start", victim.start());
    await cluster.finish("a stop", victim.stop());
    losses.push((await recordOf(victim))?.lost);
  }
  assert.deepEqual(losses[1], losses[0]);
  for (const slot of [1, 2]) assert.ok(await victim.disk.exists(`${asideOf(victim, slot)}/FLUSHED`));
  const options = victim.memberOptions;
  victim.memberOptions = { ...options, forceNewCluster: true };
  await assert.rejects(cluster.finish("a start", victim.start()), /cannot use a member that is rebuilding/);
  victim.memberOptions = options;
  await dropVoteFile(victim);
  await assert.rejects(cluster.finish("a start", victim.start()), /cannot continue its rebuild/);
});
