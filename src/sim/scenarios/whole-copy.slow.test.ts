// Goal: a member with a damaged checkpoint or log takes a whole copy under its old id, whichever leader it meets and however
// often it is interrupted, and never destroys the damaged log. Method: damage the files of stopped members.
import assert from "node:assert/strict";
import { test } from "node:test";
import { namesIn } from "../../member/directory/layout.ts";
import { ReopenError } from "../../member/membership/advice.ts";
import { copyVolume, rollBack } from "../fault/rollback.ts";
import { raftOf } from "../raft-of.ts";
import { asideOf, flipManifests, logOf, loseSegment, prepared, rebuilt } from "../testing/rebuilds.ts";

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
