// Goal: a member with a damaged checkpoint or log takes a whole copy under its old id, never helps to elect a leader that
// lacks what it acknowledged, and never destroys the damaged log. Method: damage the files of stopped members.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errors } from "../../base/errors.ts";
import { UNKNOWN_INDEX } from "../../core/raft/lost-log.ts";
import { setAsidePath } from "../../member/damage/rebuild/set-aside.ts";
import { VOTE_NAMES, VoteFile } from "../../member/damage/rebuild/vote-file.ts";
import { namesIn } from "../../member/directory/layout.ts";
import { ReopenError } from "../../member/membership/advice.ts";
import type { MemberOptions } from "../../member/options.ts";
import { nodeDigest } from "../../node/digest.ts";
import { logDirectory } from "../../storage/log/files/paths.ts";
import { encodeRangeRequest } from "../../wire/generated/etcdserverpb.ts";
import { rangeRequest } from "../client.ts";
import { copyVolume, rollBack } from "../fault/rollback.ts";
import type { Machine } from "../machine.ts";
import { raftOf } from "../raft-of.ts";
import { type Cluster, others, started } from "../testing/cluster.ts";

const logOf = ({ memberOptions }: Machine) =>
  logDirectory(memberOptions.dataDirectory, memberOptions.walDirectory);
const asideOf = ({ memberOptions }: Machine, slot: number) =>
  logDirectory(setAsidePath(memberOptions, slot), "");
const recordOf = (machine: Machine) =>
  new VoteFile({ directory: logOf(machine), disk: machine.disk, digest: nodeDigest() }).read();

async function pathOf(machine: Machine, part: string): Promise<string> {
  return `${logOf(machine)}/${(await machine.disk.list(logOf(machine))).find((name) => name.includes(part))}`;
}

/** Damages the manifest and all its copies. Any less, and the member would start from its own files. */
async function flipManifests(machine: Machine): Promise<void> {
  for (const name of await machine.disk.list(logOf(machine)))
    if (/manifest$/i.test(name)) machine.disk.flipBit(`${logOf(machine)}/${name}`, 15, 1);
}

async function loseSegment(machine: Machine): Promise<void> {
  await machine.disk.remove(await pathOf(machine, ".segment"));
}

async function rewriteSegment(machine: Machine, change: (bytes: Uint8Array) => Uint8Array): Promise<void> {
  const path = await pathOf(machine, ".segment");
  machine.disk.place(path, change(machine.disk.bytesOf(path)));
}

async function dropVoteFile(machine: Machine): Promise<void> {
  for (const name of VOTE_NAMES) await machine.disk.remove(`${logOf(machine)}/${name}`);
}

/** Three members with some keys, of which one follower is stopped. */
async function prepared(settings: Partial<MemberOptions> = {}) {
  const cluster = await started(3, settings);
  const leader = await cluster.leader();
  const [victim, third] = others(cluster, leader) as [Machine, Machine];
  for (let n = 0; n < 12; n++) await cluster.put(leader, `k${n}`, "v".repeat(100));
  await cluster.pass(300);
  await cluster.finish("a stop", victim.stop());
  return { cluster, leader, victim, third };
}

async function rebuilt(cluster: Cluster, reportsLoss = false): Promise<void> {
  await cluster.start();
  await cluster.until("the rebuild ends", () =>
    cluster.machines.every(({ member }) => !member.replica.conditions.has("rebuilding")),
  );
  assert.equal(new Set(await cluster.hashes()).size, 1);
  assert.equal(cluster.lines.join().includes("the cluster has lost writes"), reportsLoss);
}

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
  test(`a rebuilt member reports what a majority has lost, ${laterWrites} writes later`, async () => {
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

test("two damaged members elect the sound third, and get a snapshot into --wal-dir", async () => {
  const { cluster, leader, victim, third } = await prepared({ walDirectory: "/wal", catchUpEntries: 2 });
  for (const machine of [third, leader]) await cluster.finish("a stop", machine.stop());
  for (const machine of [victim, leader]) await flipManifests(machine);
  await rebuilt(cluster);
  assert.equal(await cluster.leader(), third);
  assert.ok(cluster.lines.some((line) => line.includes("received and saved database snapshot")));
  assert.ok(await victim.disk.exists("/wal/set-aside/1-damaged/member/cairn/MANIFEST"));
});

test("a leader that ignores the loss, as etcd does, is asked for a new term", async () => {
  for (const canTransfer of [true, false]) {
    const { cluster, leader, victim, third } = await prepared();
    const engine = raftOf(leader.member.replica.engine);
    const [receive, term] = [engine.inbox.receive.bind(engine.inbox), engine.term];
    engine.inbox.receive = (message) =>
      receive(message.reject ? { ...message, context: new Uint8Array(0) } : message);
    await flipManifests(victim);
    await cluster.finish("a start", victim.start());
    if (!canTransfer) third.kill();
    await cluster.until("the rebuild ends", () => !victim.member.replica.conditions.has("rebuilding"));
    assert.equal((canTransfer ? third : leader).leadsTerm, term + (canTransfer ? 1 : 2));
  }
});

test("a power loss at any step of a rebuild loses neither the damaged log nor the voting rule", async () => {
  const { cluster, victim } = await prepared();
  await flipManifests(victim);
  const volume = await copyVolume(victim);
  const lastIndex = (await cluster.leader()).member.replica.log.raft.lastIndex();
  for (let step = 0, hasCrashed = true; hasCrashed; step++) {
    rollBack(victim, volume);
    let left = step;
    victim.fault = (kind) => (kind !== "read" && kind !== "open" && left-- === 0 ? "crash" : undefined);
    await cluster.finish("a start", victim.start());
    await cluster.until(
      "a crash or the end",
      () => !victim.up || !victim.member.replica.conditions.has("rebuilding"),
    );
    victim.fault = undefined;
    hasCrashed = !victim.on;
    if (hasCrashed) await cluster.finish("a start", victim.start());
    const { conditions, log } = victim.member.replica;
    assert.ok(conditions.has("rebuilding") || log.raft.lastIndex() >= lastIndex, `step ${step}`);
    await rebuilt(cluster);
    for (const [path, bytes] of volume)
      if (/segment|image|MANIFEST/.test(path))
        assert.deepEqual(victim.disk.bytesOf(path.replace(logOf(victim), asideOf(victim, 1))), bytes);
  }
});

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

test("a running leader hands over and takes a copy, three times a day, and keeps one damaged log", async () => {
  const { cluster, leader, victim, third } = await prepared();
  await cluster.start();
  for (let round = 0; round < 3; round++) {
    leader.member.repairer.takeCopy("a test");
    await cluster.until("it stops", () => !leader.on);
    assert.ok(leader.fatal instanceof ReopenError);
    assert.ok(victim.leadsTerm + third.leadsTerm > 0);
    await rebuilt(cluster);
    const kept = await Promise.all([1, 2, 3].map((slot) => namesIn(leader.disk, asideOf(leader, slot))));
    assert.equal(kept.filter((names = []) => names.length > 0).length, 1);
  }
  leader.member.repairer.takeCopy("a test");
  await cluster.until("it stops", () => !leader.on);
  assert.match(leader.fatal!.message, /again and again/);
  leader.disk.restart();
  await loseSegment(leader);
  await assert.rejects(cluster.finish("a start", leader.start()), /again and again/);
});
