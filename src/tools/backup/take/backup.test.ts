// Goal: a running backup stores exactly the cluster's history, never promises more than it has stored, and never mixes
// two histories. Method: the whole backup against a cluster and a store in memory, in virtual time.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { sleep, systemClock } from "../../../client/clock.ts";
import { fuzzRuns } from "../../../node/testing/fuzz-runs.ts";
import { SeededRandom } from "../../../sim/random.ts";
import type { History } from "../../host/testing/history.ts";
import { recordRestore } from "../newest-point.ts";
import { releasePin } from "../pins.ts";
import { findPoint, NEWEST } from "../point.ts";
import { ageAlarm, statusOf } from "../status.ts";
import { GeneratedStore } from "../testing/generated-store.ts";
import { MemoryBackup, MemoryCluster, wallTime } from "../testing/memory-cluster.ts";
import { MemoryStore, WORK } from "../testing/memory-store.ts";
import { assertRestores, PEER_URL, randomChanges, ttlOf } from "../testing/model.ts";
import type { UsersChoice } from "../users.ts";
import { verify } from "../verify.ts";
import { Source } from "./source.ts";
import { Takeover } from "./takeover.ts";

const FIRST_SEED = Number(process.env["FUZZ_SEED"] ?? 1);
const NOTHING = { windowMillis: 0, hourly: 0, daily: 0, weekly: 0 };
const keysOf = (count: number): string[] => Array.from({ length: count }, (_, at) => `key${at}`);

/** A backup that has a full snapshot of revision 3, and deltas up to revision 6. */
async function running(t: TestContext): Promise<MemoryBackup> {
  const backup = new MemoryBackup(t);
  backup.cluster.put("a", "b");
  void backup.start();
  await backup.caughtUp();
  for (const keys of [["c"], ["d", "e"]]) {
    backup.cluster.put(...keys);
    await backup.caughtUp();
  }
  return backup;
}

async function pinsOf(backup: MemoryBackup): Promise<number[][]> {
  return (await backup.catalog()).pins.map(({ timeline, revision, until }) => [timeline, revision, until]);
}

for (let seed = FIRST_SEED; seed < FIRST_SEED + fuzzRuns({ short: 2, long: 60 }); seed++)
  test(`what the metrics promise is stored, under faults of the store and the cluster (seed ${seed})`, async (t) => {
    const random = new SeededRandom(seed);
    const backup = new MemoryBackup(t);
    const { cluster, store } = backup;
    const retention = { ...NOTHING, windowMillis: 30_000 };
    const settings = { fullSnapshotMillis: 25_000, proveMillis: 40_000, retention };
    const writes: { at: number; revision: number }[] = [];
    const heal = async (): Promise<void> => {
      store.fault = () => undefined;
      cluster.isDown = false;
      await backup.caughtUp();
    };
    void backup.start(settings);
    await backup.caughtUp();
    for (let step = 0; step < 50; step++) {
      for (let count = cluster.isDown ? 0 : random.below(3); count > 0; count--)
        writes.push({
          at: systemClock.now(),
          revision: cluster.write(...randomChanges(random, cluster.history)),
        });
      const event = random.below(16);
      if (event === 0) store.fault = () => "before";
      if (event === 1) store.fault = () => random.pick(["before", "after", undefined]);
      if (event === 2) cluster.restart({ isDown: random.once(2) });
      if (event === 3)
        cluster.history.compacted = Math.max(cluster.history.compacted, backup.recoveryPoint.revision - 1);
      if (event === 4 || event === 5) await heal();
      if (event === 6) {
        await heal();
        await backup.stop();
        cluster.put("while stopped");
        void backup.start(settings);
        await backup.caughtUp();
      }
      await sleep(random.below(2500));
      const { at, revision } = backup.recoveryPoint;
      const promised = Math.max(revision, writes.findLast((write) => write.at < at)?.revision ?? 0);
      const stored = (await (await backup.catalog()).lastDelta(1))?.last ?? 1;
      assert.ok(promised <= stored, `revision ${promised} is promised, but the store ends at ${stored}`);
    }
    await heal();
    await backup.stop();
    const { catalog, problems } = await verify(store.repository, WORK);
    assert.deepEqual([problems, store.names("timelines"), catalog.pins], [[], ["timelines/000001"], []]);
    for (const { number } of catalog.records.bases) await backup.assertHas(cluster.history, { full: number });
    for (const { failure } of catalog.records.proofs) assert.equal(failure, "");
    for (const [at, { time, elapsedMillis }] of catalog.records.bases.slice(1).entries()) {
      const error = elapsedMillis - (time - catalog.records.bases[at]!.time);
      assert.ok(error < 1000, "the window would be shorter than promised");
    }
    const delta = (await catalog.lastDelta(1))!;
    assert.equal(delta.count.keys, cluster.history.keysAt(delta.last).size);
  });

test("changes that have arrived are stored with their TTLs and times, even if the cluster is then lost", async (t) => {
  const backup = await running(t);
  const times = [];
  for (const lease of [7n, 8n]) {
    backup.cluster.write({ key: `${lease}`, value: "", lease });
    times.push(wallTime());
    await sleep(1);
  }
  backup.cluster.restart({ isDown: true });
  await backup.stop();
  const { tables, time } = await backup.assertHas();
  assert.deepEqual(
    tables.leases.map(({ ttl }) => ttl),
    [ttlOf(7n), ttlOf(8n)],
  );
  assert.deepEqual([(await backup.assertHas(undefined, { revision: 7 })).time, time], times);
});

test("a backup that is stopped with changes that it cannot store fails", async (t) => {
  const backup = await running(t);
  backup.store.fault = () => "before";
  backup.cluster.put("f", "g");
  await backup.until(() => backup.health.fails("store"));
  await assert.rejects(backup.stop(), /revisions 7 to 8 not stored/);
});

/** Each turns a history that was rolled back to revision 4 into another one. The backup has revision 6. */
const FORKS: Record<string, (history: History) => unknown> = {
  "is behind": () => {},
  "has another last write": (history) =>
    ["d", "x"].map((key) => history.write({ key, value: `value of ${key}` })),
  "repeats the last write": (history) =>
    ["x", "e"].map((key) => history.write({ key, value: `value of ${key}` })),
  "is ahead": (history) => ["x", "e", "y"].map((key) => history.write({ key, value: `value of ${key}` })),
  "has compacted the difference": (history) => {
    for (const key of ["x", "y", "z", "w"]) history.compacted = history.write({ key, value: "" });
  },
};

for (const [name, fork] of Object.entries(FORKS))
  for (const isStopped of [false, true])
    test(`a rolled-back cluster that ${name} gets a new timeline${isStopped ? " at the next start" : ""}`, async (t) => {
      const backup = await running(t);
      const original = backup.cluster.history;
      const history = original.copy(4);
      fork(history);
      if (isStopped) await backup.stop();
      backup.cluster.restart({ history });
      if (isStopped) void backup.start();
      await backup.until(() => backup.health.timeline === 2);
      await backup.caughtUp();
      assert.deepEqual(await pinsOf(backup), [[1, 6, 6]]);
      assert.ok(backup.health.fails("accident"));
      await backup.assertHas(original, { timeline: 1 });
      await backup.assertHas(history);
    });

test("a gap in the history starts a new timeline, but is no accident", async (t) => {
  const backup = await running(t);
  await backup.stop();
  backup.cluster.put("f", "g");
  backup.cluster.history.compacted = 8;
  await backup.once();
  assert.deepEqual([backup.health.timeline, await pinsOf(backup)], [2, []]);
  await backup.assertHas();
});

test("a snapshot is discarded if the watch was interrupted while it was read", async (t) => {
  const backup = await running(t);
  const { cluster } = backup;
  await backup.stop();
  const history = cluster.history.copy();
  history.write({ key: "f", value: "kept" });
  let snapshots = 0;
  cluster.duringSnapshot = async () => {
    if (snapshots++ > 0) return;
    cluster.restart({ history });
    await sleep(5000);
  };
  void backup.start({ fullSnapshotMillis: 1000 });
  await backup.until(() => backup.store.names("bases").length === 2);
  assert.deepEqual([snapshots > 1, (await backup.catalog()).records.bases[1]!.revision], [true, 7]);
});

test("changed users reach the store, also if a rollback has hidden the change from the auth revision", async (t) => {
  const backup = await running(t);
  const { cluster } = backup;
  const names = async (): Promise<string[]> => {
    const { users, roles } = (await backup.assertHas()).tables;
    return [...users, ...roles].map(({ name }) => `${Buffer.from(name)}`);
  };
  cluster.users = ["alice"];
  await backup.until(() => backup.store.names("users").length === 2);
  assert.deepEqual(await names(), ["alice", "role of alice"]);
  cluster.restart({ users: ["bob"] });
  cluster.put("f");
  await backup.caughtUp();
  assert.deepEqual([await names(), backup.store.names("bases").length], [["bob", "role of bob"], 1]);
});

test("an idle cluster is not asked for its users each time, and its backup does not look old", async (t) => {
  const backup = await running(t);
  const { cluster } = backup;
  t.mock.method(Date, "now", wallTime);
  const alarm = async (millis?: number) => {
    const catalog = await backup.catalog();
    return ageAlarm(catalog, await statusOf(catalog), millis);
  };
  await backup.stop();
  void backup.start({ retention: NOTHING });
  await sleep(10_000);
  cluster.authChecks = 0;
  await sleep(120_000);
  assert.ok(cluster.authChecks <= 6, `${cluster.authChecks} log entries`);
  assert.deepEqual([await alarm(15_000), backup.store.names("heartbeats").length], [undefined, 6]);
  await backup.stop();
  await sleep(290_000);
  assert.equal(await alarm(), undefined);
  await sleep(20_000);
  assert.match(`${await alarm()}`, /--max-age is 5m/);
  await backup.once();
  await sleep(24 * 3_600_000);
  assert.equal(await alarm(), undefined);
});

test("keys whose users were not checked are restored only on request", async (t) => {
  const backup = await running(t);
  const { cluster } = backup;
  const usersAt = async (revision: number, users: UsersChoice): Promise<string> => {
    const catalog = await backup.catalog();
    const point = await findPoint(catalog, { ...NEWEST, revision });
    const { tables } = await assertRestores(catalog, { ...point, users }, cluster.history);
    return tables.users.map(({ name }) => Buffer.from(name)).join();
  };
  await backup.stop();
  cluster.put("f", "g");
  cluster.users = ["alice"];
  void backup.start();
  await backup.caughtUp();
  cluster.put("h");
  await sleep(1);
  cluster.restart({ isDown: true });
  await backup.stop();
  await assert.rejects(usersAt(7, "exact"), /changed close to revision 7.* --revision 6 or 8\./);
  await assert.rejects(
    usersAt(9, "exact"),
    /could not check the users and roles of revision 9.* --revision 8,/,
  );
  for (const [revision, choice, expected] of [
    [6, "exact", ""],
    [7, "earlier", ""],
    [7, "later", "alice"],
    [8, "exact", "alice"],
    [9, "earlier", "alice"],
  ] as const)
    assert.equal(await usersAt(revision, choice), expected);
  backup.store.objects.delete("users/000002");
  await assert.rejects(usersAt(8, "exact"), /could not check/);
  assert.deepEqual((await verify(backup.store.repository, WORK)).problems, ["users/000002 is missing"]);
});

test("a timeline of format 2 goes on, and each of its revisions keeps its users", async (t) => {
  const backup = new MemoryBackup(t);
  const old = new GeneratedStore(new SeededRandom(1));
  await old.addTimeline();
  await old.addDelta(2);
  await old.addFullSnapshot(3, ["alice"]);
  await old.addDelta(2);
  backup.store = old.store;
  Object.assign(backup.cluster, { history: old.history, users: ["alice"] });
  backup.cluster.put("f", "g");
  await backup.once();
  const catalog = await backup.catalog();
  for (const revision of [3, 4, 5, 6, 7]) {
    const point = await findPoint(catalog, { ...NEWEST, revision });
    const { tables } = await assertRestores(catalog, { ...point, users: "exact" }, old.history);
    assert.deepEqual([point.full.timeline, tables.users.length], [1, 1]);
  }
});

test("a mass deletion is pinned before it is stored, also if it spans a restart of the backup", async (t) => {
  const backup = new MemoryBackup(t);
  const { cluster, store } = backup;
  const keys = keysOf(30);
  await backup.once();
  cluster.put("first");
  const peak = cluster.write(...keys.map((key) => ({ key, value: "" })));
  cluster.write(...keys.slice(0, 12).map((key) => ({ key })));
  await backup.once();
  cluster.put("first");
  const accident = cluster.write(...keys.slice(12, 20).map((key) => ({ key })));
  store.fault = (name) => (name.startsWith("pins") ? "before" : undefined);
  void backup.start({ retention: NOTHING });
  await backup.until(() => backup.health.fails("store"));
  await assert.rejects(backup.stop());
  assert.equal((await (await backup.catalog()).lastDelta(1))!.last, accident - 1);
  store.fault = () => undefined;
  await backup.once({ retention: NOTHING });
  assert.deepEqual(await pinsOf(backup), [[1, peak, accident - 1]]);
  for (const revision of [peak, accident - 1]) await backup.assertHas(cluster.history, { revision });

  void backup.start();
  await backup.caughtUp();
  assert.match(backup.health.problems.join(), /^accident: the number of keys fell from 31 to 11/);
  await releasePin(await backup.catalog(), 1);
  await backup.until(() => backup.health.problems.length === 0);
});

for (const lost of [
  "timelines/",
  "bases/",
  "snapshots/",
  "log/000001/0000000000000004",
  "log/000001/0000000000000005",
  "",
])
  for (const isStopped of [false, true]) {
    // Without a test restore or a later object, nothing shows that a stopped backup had a last delta or a snapshot.
    if (isStopped && ["bases/", "log/000001/0000000000000005", ""].includes(lost)) continue;
    test(`a store that loses ${lost || "everything"}${isStopped ? " between two runs" : ""} is filled again`, async (t) => {
      const backup = await running(t);
      if (isStopped) await backup.stop();
      for (const name of backup.store.names(lost)) backup.store.objects.delete(name);
      if (isStopped) void backup.start({ acceptLoss: lost === "timelines/" });
      await backup.until(() => backup.health.timeline === 2);
      await backup.caughtUp();
      await backup.assertHas();
    });
  }

test("nothing is deleted unless a test restore has just matched the cluster", async (t) => {
  const backup = new MemoryBackup(t);
  const { cluster, store } = backup;
  await backup.once();
  cluster.put("a");
  cluster.duringSnapshot = async () => {
    cluster.corruption++;
  };
  await assert.rejects(backup.once({ retention: NOTHING }), /compare the members/);
  assert.deepEqual([store.names("bases").length, store.names("windows")], [2, []]);
  assert.match((await backup.catalog()).records.proofs.at(-1)!.failure, /HashKV/);
  Object.assign(cluster, { corruption: 0, duringSnapshot: undefined });
  await backup.once({ retention: NOTHING });
  assert.deepEqual(store.names("bases"), ["bases/000003"]);
});

test("a test restore also covers the deltas since the snapshot that was tested before", async (t) => {
  const backup = new MemoryBackup(t);
  const { cluster, store } = backup;
  await backup.once();
  cluster.put("a");
  cluster.duringSnapshot = async () => {
    const [name] = store.names("log");
    store.objects.set(
      name!,
      Buffer.from(store.objects.get(name!)!.toString("latin1").replace("of a", "of b"), "latin1"),
    );
  };
  await assert.rejects(backup.once(), /full snapshot 1 and its deltas give HashKV/);
});

test("another cluster takes over a store only if nothing is lost, or the operator has accepted the loss", async (t) => {
  const backup = await running(t);
  await backup.stop();
  const { history: original } = backup.cluster;
  const { objects } = backup.store;
  const records = { none: undefined, own: [0xdn, 6], older: [0xdn, 5], foreign: [0xen, 6] } as const;
  for (const revision of [6, 5])
    for (const peerUrl of [PEER_URL, "http://copy:2380"])
      for (const [kind, record] of revision === 6 ? [["none"] as const] : Object.entries(records))
        for (const acceptLoss of kind === "none" ? [false, true] : [false]) {
          const store = new MemoryStore(objects);
          backup.store = store;
          if (record !== undefined)
            await store.repository.writeRecord("restores", {
              ...{ number: 1, time: 1, clusterId: record[0].toString(16), revision: 1 },
              end: { timeline: 1, revision: record[1] },
            });
          const history = original.copy(revision);
          backup.cluster = Object.assign(new MemoryCluster(), { history, peerUrl, clusterId: 0xdn });
          const before = store.names();
          if (acceptLoss || (peerUrl === PEER_URL && (revision === 6 || kind === "own"))) {
            await backup.once({ acceptLoss });
            assert.equal((await backup.catalog()).records.timelines[1]!.clusterId, "d");
            assert.deepEqual(await pinsOf(backup), revision === 6 ? [] : [[1, 6, 6]]);
          } else {
            await assert.rejects(
              backup.once(),
              /start once with --accept-loss/,
              `${revision} ${peerUrl} ${kind}`,
            );
            assert.deepEqual(store.names(), before);
          }
        }
});

test("--accept-loss does not cover a cluster that appears while the backup runs", async (t) => {
  const backup = await running(t);
  await backup.stop();
  void backup.start({ acceptLoss: true });
  await backup.caughtUp();
  const before = backup.store.names();
  backup.cluster.restart({ clusterId: 0xdn, peerUrl: "http://copy:2380" });
  backup.cluster.put("of the copy");
  await backup.until(() => backup.health.fails("timeline"));
  assert.deepEqual(backup.store.names(), before);
});

test("a cluster that has lost most keys is an accident, unless an operator has restored it", async (t) => {
  const backup = new MemoryBackup(t);
  const { cluster } = backup;
  await backup.once();
  cluster.write(...keysOf(20).map((key) => ({ key, value: "" })));
  await backup.once();
  const { objects } = backup.store;
  cluster.restart({
    clusterId: 0xdn,
    history: Object.assign(cluster.history.copy(1), { revision: 1000, compacted: 1000 }),
  });
  for (const restoredAt of [2, 1000, 1001]) {
    backup.store = new MemoryStore(objects);
    await recordRestore(backup.store.repository, { clusterId: "d", revision: restoredAt });
    await backup.once();
    assert.deepEqual(await pinsOf(backup), restoredAt === 1000 ? [] : [[1, 2, 2]]);
  }
});

test("a directory with other files is not used as a store", async (t) => {
  const backup = new MemoryBackup(t);
  backup.store.objects.set("notes.txt", Buffer.of(1));
  await assert.rejects(backup.once(), /contains other files/);
  assert.deepEqual(backup.store.names(), ["notes.txt"]);
});

test("a rollback is found if it changes only revisions that have arrived, and are not stored yet", async (t) => {
  const backup = await running(t);
  const { cluster, store } = backup;
  const original = cluster.history;
  const history = original.copy();
  store.fault = () => "before";
  cluster.put("f", "same");
  await sleep(1);
  cluster.restart({ history });
  cluster.put("x", "same", "y");
  await sleep(5000);
  store.fault = () => undefined;
  await backup.until(() => backup.health.timeline === 2);
  await backup.assertHas(original, { timeline: 1 });
});

test("nothing is promised before the first full snapshot, whose time is not before any of its writes", async (t) => {
  const backup = new MemoryBackup(t);
  const { cluster } = backup;
  cluster.put("a");
  // A compaction may remove the last revision's only row.
  cluster.history.compacted = cluster.write({ key: "a" });
  cluster.history.events = [];
  let sentAt = 0;
  cluster.duringSnapshot = async () => {
    await sleep(5000);
    assert.deepEqual(backup.recoveryPoint, { at: -Infinity, revision: 0 });
    assert.notDeepEqual(backup.health.problems, []);
    sentAt = wallTime();
  };
  await backup.once();
  const [full] = (await backup.catalog()).records.bases;
  assert.deepEqual([full!.revision, full!.time], [3, sentAt]);
});

test("the recovery point does not advance until a new watch is known to continue the history", async (t) => {
  const backup = await running(t);
  const lostAt = systemClock.now();
  backup.cluster.restart({ canHash: false });
  await sleep(10_000);
  assert.ok(Math.round(backup.recoveryPoint.at) <= Math.round(lostAt));
  assert.ok(backup.health.fails("timeline"));
  backup.cluster.canHash = true;
  await backup.caughtUp();
  assert.deepEqual([backup.health.problems, backup.health.timeline], [[], 1]);
});

test("the time between snapshots is counted once, even if the responses for their records are lost", async (t) => {
  const backup = new MemoryBackup(t);
  void backup.start({ fullSnapshotMillis: 20_000 });
  await backup.caughtUp();
  backup.store.fault = (name) => (name.startsWith("bases") ? "after" : undefined);
  await backup.until(() => backup.store.names("bases").length === 4);
  const [first, ...later] = (await backup.catalog()).records.bases;
  const counted = later.reduce((sum, { elapsedMillis }) => sum + elapsedMillis, 0);
  const elapsed = later.at(-1)!.time - first!.time;
  assert.ok(Math.abs(counted - elapsed) < 1000, `${counted} ms were counted in ${elapsed} ms`);
});

test("snapshots and test restores follow their intervals, also across a restart of the backup", async (t) => {
  const backup = new MemoryBackup(t);
  const settings = { fullSnapshotMillis: 60_000, proveMillis: 100_000 };
  const counts = [];
  void backup.start(settings);
  for (const seconds of [30, 20, 30, 35]) {
    await sleep(seconds * 1000);
    counts.push(`${backup.store.names("bases").length} ${backup.store.names("proofs").length}`);
    if (counts.length === 1) await backup.stop().then(() => void backup.start(settings));
  }
  assert.deepEqual(counts, ["1 1", "1 1", "2 1", "2 2"]);
  const { bases, proofs } = (await backup.catalog()).records;
  assert.deepEqual(
    [backup.health.fullSnapshotTime, backup.health.provenTime],
    [bases[1]!.time, proofs[1]!.time],
  );
});

test("a refused takeover is judged again after five minutes, a restore or a change of the cluster", async (t) => {
  const backup = await running(t);
  await backup.stop();
  const { cluster, store } = backup;
  const takeover = new Takeover(new Source({ endpoints: [] }, [cluster.client()]), () => {});
  const isRefused = async (id = "d") =>
    (await takeover.loss(await backup.catalog(), id, WORK.signal)) !== undefined;
  const restore = () => recordRestore(store.repository, { clusterId: "d", revision: 9 });
  for (const [change, id] of [
    [() => sleep(2000), "d"],
    [restore, "d"],
    [() => {}, "e"],
  ] as const) {
    cluster.peerUrl = "http://copy:2380";
    assert.ok(await isRefused());
    cluster.peerUrl = PEER_URL;
    await sleep(299_000);
    assert.ok(await isRefused());
    await change();
    assert.equal(await isRefused(id), false);
  }
  for (const name of store.names("bases")) store.objects.delete(name);
  assert.ok(await isRefused(), "a store that cannot be compared is not given away");
});
