// Goal: one member with a full device does not stop the cluster and recovers automatically. The cluster is read-only
// exactly while the members with free space do not form a quorum. Method: real members on simulated disks that refuse
// to grow files.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { AlarmType } from "../../core/cluster/alarms.ts";
import { nodeDigest } from "../../node/digest.ts";
import { encodePutRequest } from "../../wire/generated/etcdserverpb.ts";
import { putRequest } from "../client.ts";
import { Driver } from "../driver.ts";
import type { Machine } from "../machine.ts";
import { others, started } from "../testing/cluster.ts";

/** A few values of this size fill a segment. */
const VALUE = "v".repeat(2000);

/** No file can grow any more; allocated space can still be written. */
function fill(machine: Machine): void {
  machine.fault = (kind) => (kind === "allocate" ? { code: "ENOSPC" } : undefined);
}

function empty(machine: Machine): void {
  machine.fault = undefined;
}

const isReadOnly = ({ member }: Machine): boolean =>
  member.replica.applyContext.alarms.has(AlarmType.NoSpace);

test("a follower with a full device does not stop the cluster, and catches up when it has space", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const small = others(cluster, leader)[0]!;
  fill(small);
  for (let n = 0; n < 30; n++) await cluster.put(leader, `k${n}`, VALUE);
  await cluster.pass(6000);
  assert.equal(small.member.replica.conditions.has("diskFull"), true);
  assert.ok(small.member.replica.engine.appliedIndex <= leader.member.replica.engine.appliedIndex);
  assert.equal(await cluster.leader(), leader);
  assert.ok(!cluster.machines.some(isReadOnly));
  assert.equal(small.fatals, 0);
  empty(small);
  await cluster.until(
    "it catches up",
    () => small.member.replica.engine.appliedIndex === leader.member.replica.engine.appliedIndex,
  );
  await cluster.until("it has room", () => !small.member.replica.conditions.has("diskFull"));
  assert.equal(new Set(await cluster.hashes()).size, 1);
});

test("a leader with a full device transfers its leadership to a member with space, and writes continue", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  fill(leader);
  const rest = others(cluster, leader);
  for (let n = 0; n < 30 && leader.member.replica.engine.isLeader; n++)
    await cluster.put(leader, `k${n}`, VALUE);
  await cluster.until("another leads", () => rest.some(({ member }) => member.replica.engine.isLeader));
  const next = rest.find(({ member }) => member.replica.engine.isLeader)!;
  for (let n = 0; n < 10; n++) await cluster.put(next, `k${n}`, VALUE);
  await cluster.pass(8000);
  assert.ok(!isReadOnly(next));
  empty(leader);
  await cluster.until(
    "it catches up",
    () => leader.member.replica.engine.appliedIndex === next.member.replica.engine.appliedIndex,
  );
});

test("without a quorum with free space the cluster is read-only until there is one again", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const [a, b] = others(cluster, leader) as [Machine, Machine];
  // Reports the device as full before the reserved space is used up.
  a.member.health.disk.changed(true);
  await cluster.pass(6000);
  assert.ok(!isReadOnly(leader));
  b.member.health.disk.changed(true);
  await cluster.until("it is read-only", () => cluster.machines.every(isReadOnly));
  a.member.health.disk.changed(false);
  await cluster.until("it is not", () => !cluster.machines.some(isReadOnly));
  b.member.health.disk.changed(false);
  await cluster.put(await cluster.leader(), "k", "v");
});

test("a full follower raises no alarm for a voter that only the leader reaches, until that voter stops", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const [full, hidden] = others(cluster, leader) as [Machine, Machine];
  cluster.network.cut(hidden.id, full.id);
  full.member.health.disk.changed(true);
  await cluster.pass(15_000);
  assert.ok(!isReadOnly(leader));
  hidden.kill();
  await cluster.until("it is read-only", () => isReadOnly(leader), 8000);
});

test("a full follower that was cut off from the leader does not come back with an alarm", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const full = others(cluster, leader)[0]!;
  full.member.health.disk.changed(true);
  cluster.network.partition([[leader.id], [full.id]]);
  await cluster.pass(8500);
  cluster.network.heal();
  await cluster.pass(5000);
  assert.ok(!cluster.lines.some((line) => line.includes("alarm raised")));
});

test("with a full device a single member fails Defragment with an error, and can be stopped", async () => {
  const driver = new Driver({ seed: 1, digest: nodeDigest(), turn });
  const { machine } = driver;
  await driver.finish("a start", machine.start());
  machine.fault = (kind, path) =>
    kind === "write" && path.endsWith(".segment") ? { code: "ENOSPC" } : undefined;
  machine.call("/etcdserverpb.KV/Put", encodePutRequest(putRequest("k", "v")), () => {});
  await driver.until(() => machine.member.replica.conditions.has("diskFull"));
  const call = machine.call("/etcdserverpb.Maintenance/Defragment", new Uint8Array(0), () => {})!;
  assert.ok(await driver.until(() => call.done, 12_000), "it is answered");
  assert.match(call.error?.message ?? "", /no space left on device.*free some space/);
  await driver.finish("a stop", machine.stop());
  machine.fault = undefined;
  await driver.finish("a start", machine.start());
  machine.kill();
});

for (const end of ["a clean stop", "a kill"])
  test(`after ${end}, a member gives up its reserve to start on a full copy-on-write file system`, async () => {
    const driver = new Driver({ seed: 1, digest: nodeDigest(), turn });
    const { machine } = driver;
    const hasReserve = (): boolean =>
      [...machine.disk.inodes.keys()].some((path) => path.endsWith("/RESERVE"));
    const put = async (): Promise<string | undefined> => {
      const call = machine.call("/etcdserverpb.KV/Put", encodePutRequest(putRequest("k", "v")), () => {})!;
      assert.ok(await driver.until(() => call.done));
      return call.error?.message;
    };
    await driver.finish("a start", machine.start());
    assert.equal(await put(), undefined);
    assert.ok(await driver.until(hasReserve));
    for (let round = 0; round < 3; round++) {
      if (end === "a kill") machine.kill();
      else await driver.finish("a stop", machine.stop());
      // Even an overwrite fails, until the reserve is deleted. The space that this frees is too little for a new one.
      machine.fault = (kind) =>
        kind === "allocate" || (kind === "write" && hasReserve()) ? { code: "ENOSPC" } : undefined;
      await driver.finish("a start", machine.start());
      assert.equal(machine.member.replica.store.currentRevision, 2);
      assert.ok(await driver.until(() => isReadOnly(machine)));
      assert.match((await put()) ?? "", /space exceeded/);
    }
    empty(machine);
    assert.ok(await driver.until(() => !isReadOnly(machine) && hasReserve(), 10_000));
    assert.equal(await put(), undefined);
    machine.kill();
  });
