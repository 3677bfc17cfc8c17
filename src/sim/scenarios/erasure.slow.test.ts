// Goal: after a compaction, Defragment leaves no deleted value in any file, and a job that calls it every night does no
// harm. Method: search all files of simulated members for a value that was deleted among many that stay.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY, latin1FromBytes } from "../../base/bytes.ts";
import { encodeCompactionRequest } from "../../wire/generated/etcdserverpb.ts";
import { type Machine, SIM_LOG_LIMITS } from "../machine.ts";
import { type Cluster, others, started } from "../testing/cluster.ts";

const SECRET = "the-plain-secret";
const LASTING = "x".repeat(3000);
const DELETION_MILLIS = SIM_LOG_LIMITS.supersededMillis + 100;

const filesOf = ({ disk }: Machine, suffix = ""): string[] =>
  [...disk.inodes.keys()].filter((path) => path.endsWith(suffix));
const leaks = (machine: Machine): string[] =>
  filesOf(machine).filter((path) => latin1FromBytes(machine.disk.bytesOf(path)).includes(SECRET));
const logged = (cluster: Cluster, text: string): number =>
  cluster.lines.filter((line) => line.includes(text)).length;

async function withSecret(members: number): Promise<{ cluster: Cluster; leader: Machine }> {
  const cluster = await started(members);
  const leader = await cluster.leader();
  for (let n = 0; n < 30; n++) await cluster.put(leader, `k${n}`, LASTING);
  await cluster.put(leader, "k1-secret", SECRET);
  return { cluster, leader };
}

async function compact(cluster: Cluster, leader: Machine): Promise<void> {
  const request = encodeCompactionRequest({
    revision: leader.member.replica.store.currentRevision,
    physical: false,
  });
  assert.equal(await cluster.errorOf(leader, "KV/Compact", request), undefined);
}

async function dropSecret(cluster: Cluster, leader: Machine): Promise<void> {
  await cluster.put(leader, "k1-secret", "encrypted");
  await compact(cluster, leader);
}

async function defragment(cluster: Cluster, machine: Machine): Promise<void> {
  assert.equal(await cluster.errorOf(machine, "Maintenance/Defragment", EMPTY), undefined);
}

async function restart(cluster: Cluster): Promise<void> {
  for (const machine of cluster.machines) machine.kill();
  await cluster.start();
}

for (const members of [1, 3, 5])
  for (const place of ["the current segment", "a run", "a run, after a restart"])
    test(`${members} members erase a value from ${place}`, async () => {
      const { cluster, leader } = await withSecret(members);
      if (place.startsWith("a run")) {
        await compact(cluster, leader);
        for (const machine of cluster.machines) await defragment(cluster, machine);
        await cluster.pass(2 * DELETION_MILLIS);
        assert.match(leaks(leader).join(), /^[^,]*\.run$/);
      }
      await dropSecret(cluster, leader);
      if (place.endsWith("restart")) await restart(cluster);
      for (const machine of cluster.machines) await defragment(cluster, machine);
      await cluster.pass(DELETION_MILLIS);
      assert.deepEqual(cluster.machines.flatMap(leaks), []);
      await restart(cluster);
      for (const machine of cluster.machines) assert.equal(await cluster.get(machine, "k29"), LASTING);
      assert.equal(logged(cluster, "sent merged snapshot"), 0);
    });

for (const returns of [true, false])
  test(`a leader keeps the entries of a follower that is away, until ${returns ? "it returns" : "30 s have passed"}`, async () => {
    const { cluster, leader } = await withSecret(3);
    const away = others(cluster, leader)[0]!;
    away.kill();
    await dropSecret(cluster, leader);
    await defragment(cluster, leader);
    await cluster.pass(10_000);
    assert.equal(logged(cluster, "erased deleted values"), 0);
    if (returns) await cluster.finish("a start", away.start());
    await cluster.pass(DELETION_MILLIS + (returns ? 3000 : 23_000));
    assert.deepEqual([leaks(leader), logged(cluster, "erased deleted values")], [[], 1]);
    assert.equal(logged(cluster, "sent merged snapshot"), 0);
  });

test("a nightly job rewrites no clean large run, and piles up no small ones", async () => {
  const { cluster, leader } = await withSecret(1);
  const runsAfterNight = async (night: number): Promise<string[]> => {
    await cluster.put(leader, `night${night}`, "v");
    await compact(cluster, leader);
    await defragment(cluster, leader);
    await cluster.pass(DELETION_MILLIS);
    return filesOf(leader, ".run");
  };
  const first = await runsAfterNight(0);
  for (let night = 1; night < 20; night++) {
    const runs = await runsAfterNight(night);
    assert.ok(runs.length <= first.length + 1 && runs.includes(first[0]!), runs.join());
  }
});

test("without room for the copies, Defragment fills nothing and says so", async (t) => {
  const { cluster, leader } = await withSecret(1);
  await dropSecret(cluster, leader);
  const free = t.mock.method(leader.disk, "freeBytes", async () => 150_000);
  await defragment(cluster, leader);
  assert.deepEqual([filesOf(leader, ".run"), logged(cluster, "deleted values were not erased")], [[], 1]);
  free.mock.restore();
  await defragment(cluster, leader);
  await cluster.pass(DELETION_MILLIS);
  assert.deepEqual(leaks(leader), []);
});
