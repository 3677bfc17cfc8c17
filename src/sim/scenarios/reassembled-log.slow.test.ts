// Goal: members whose damaged logs together have every entry come back by themselves, and all others agree on what the
// operator must do. Method: kill all members, and zero records of each.
import assert from "node:assert/strict";
import { test } from "node:test";
import { IS_LONG_FORM } from "../../node/testing/fuzz-runs.ts";
import { encodePutRequest } from "../../wire/generated/etcdserverpb.ts";
import { copiesOf } from "../check/damage.ts";
import { putRequest } from "../client.ts";
import { rollBack } from "../fault/rollback.ts";
import type { Machine } from "../machine.ts";
import { others } from "../testing/cluster.ts";
import { assertWhole, count, erase, heals, KEYS, killed, valueFor, WAITING } from "../testing/reassembly.ts";

const reportOf = ({ disk }: Machine) => JSON.parse(Buffer.from(disk.bytesOf(WAITING)).toString());

for (const members of [3, 5]) {
  test(`${members} members that have each lost another entry and another value come back together`, async () => {
    const cluster = await killed(members);
    for (const [at, machine] of cluster.machines.entries()) {
      erase(machine, 9 + 3 * at);
      erase(machine, at);
    }
    await assertWhole(cluster);
    assert.equal(count(cluster, "moved the damaged log aside"), members);
  });
}

test("a member that has lost its tail returns late, and has the only copy of an entry", async () => {
  const cluster = await killed();
  const [late, ...early] = cluster.machines as [Machine, Machine, Machine];
  for (const machine of early) erase(machine, 15);
  erase(late, 20, "tail");
  assert.equal(await heals(cluster, early, 120_000), false);
  assert.equal(count(cluster, "waiting for a leader to rebuild"), 2);
  assert.deepEqual(reportOf(early[0])["not-compared"], [late.memberOptions.name]);
  await assertWhole(cluster);
});

test("members that have all lost their tails elect nobody, and each names the same member once", async () => {
  const cluster = await killed();
  for (const [at, n] of [16, 21, 18].entries()) erase(cluster.machines[at]!, n, "tail");
  assert.equal(await heals(cluster, cluster.machines, 70_000), false);
  assert.equal(count(cluster, "waiting for a leader to rebuild"), 3);
  const { name } = cluster.machines[1]!.memberOptions;
  for (const machine of cluster.machines) {
    assert.equal(machine.member.replica.counters.leaderChanges, 0);
    assert.match(reportOf(machine).command, new RegExp(`^cairn restore --from-member --name.${name} `));
  }
});

test("an entry that a later leader has replaced does not fill a gap", async () => {
  const cluster = await killed();
  await cluster.start();
  const old = await cluster.leader();
  const rest = others(cluster, old);
  await cluster.pass(1000);
  cluster.network.partition([[old.id], rest.map(({ id }) => id)]);
  for (let n = 0; n < 9; n++)
    old.call("/etcdserverpb.KV/Put", encodePutRequest(putRequest("stale", "x")), () => {});
  const leader = await cluster.leader(rest);
  for (const n of [30, 31, 32, 33]) await cluster.put(leader, `k${n}`, valueFor(n));
  for (const machine of cluster.machines) machine.kill();
  await cluster.pass(500);
  cluster.network.heal();
  for (const machine of rest) erase(machine, 31);
  assert.equal(await heals(cluster), false);
  assert.ok(cluster.machines.every(({ leadsTerm }) => leadsTerm === 0));
  assert.equal(count(cluster, "cannot elect a leader"), 1);
  assert.notEqual(reportOf(leader)["best-member"], old.memberOptions.name);
});

test("a leader gets a value whose last sound copies were set aside", async () => {
  const cluster = await killed();
  for (const [at, n] of [1, 15, 15].entries()) erase(cluster.machines[at]!, n);
  await assertWhole(cluster);
});

test("a full disk is reported and tried again ever more rarely, until there is room", async () => {
  const cluster = await killed();
  let attempts = 0;
  for (const [at, machine] of cluster.machines.entries()) {
    erase(machine, 9 + 3 * at);
    machine.fault = (kind, path) =>
      kind === "write" && /reassembly.*segment/.test(path) && ++attempts ? { code: "ENOSPC" } : undefined;
  }
  assert.equal(await heals(cluster, cluster.machines, 30_000), false);
  assert.ok(attempts <= 3 * 6, `${attempts} attempts`);
  assert.match(reportOf(cluster.machines[0]!)["next-steps"][0], /reassembly/);
  for (const machine of cluster.machines) machine.fault = undefined;
  await assertWhole(cluster);
});

test("a leader pauses ever longer between snapshots that the receiver cannot store", async () => {
  const cluster = await killed();
  const victim = cluster.machines[0]!;
  erase(victim, 15);
  victim.fault = (kind, path) =>
    kind === "write" && /\.(run|image)/.test(path) ? { code: "ENOSPC" } : undefined;
  assert.equal(await heals(cluster, cluster.machines, 20_000), false);
  const sent = count(cluster, "sending merged snapshot");
  assert.ok(sent >= 3 && sent <= 9, `${sent} snapshots`);
  victim.fault = undefined;
  await assertWhole(cluster);
});

test("a power loss at any step of reassembly loses neither an entry nor the damaged log", async () => {
  const cluster = await killed();
  const [victim, source] = cluster.machines as [Machine, Machine, Machine];
  erase(victim, 15);
  erase(source, 20, "tail");
  await heals(cluster, [victim, source], 100);
  victim.kill();
  const volume = new Map([...victim.disk.inodes.keys()].map((path) => [path, victim.disk.bytesOf(path)]));
  source.fault = (_kind, path) => (path.includes("reassembly") ? { code: "EIO" } : undefined);
  for (let step = 0, left = -1; left < 0; step += IS_LONG_FORM ? 1 : 3) {
    rollBack(victim, volume);
    left = step;
    victim.fault = (kind) => (kind !== "read" && kind !== "open" && left-- === 0 ? "crash" : undefined);
    assert.ok(await heals(cluster, [victim]), `step ${step}`);
    victim.fault = undefined;
    assert.equal(copiesOf(victim, valueFor(15)).length * copiesOf(victim, valueFor(KEYS - 1)).length, 1);
    for (const [path, bytes] of volume)
      if (path.includes("1-damaged")) assert.deepEqual(victim.disk.bytesOf(path), bytes);
  }
  source.fault = undefined;
  await assertWhole(cluster);
});
