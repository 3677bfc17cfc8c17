// Goal: with endless overwriting, the disk usage stays below twice the live bytes plus a fixed amount; short-lived
// values are never copied; pinned files stay readable; the log survives a full disk. Method: a simple model of the
// store, on the simulated disk.

import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, index, memberId, term } from "../../../base/brand.ts";
import type { FileNumber } from "../../../core/mvcc/contract.ts";
import { nodeClock } from "../../../node/clock.ts";
import type { Clock } from "../../../ports/clock.ts";
import { SimDisk } from "../../../sim/disk.ts";
import { entryFor, LogModel } from "../../../sim/log-model.ts";
import { ManualClock } from "../../../sim/manual-clock.ts";
import { SeededRandom } from "../../../sim/random.ts";
import { diskBudget, LOG_LIMITS, type LogLimits } from "../disk-budget.ts";
import type { Log } from "../log.ts";
import { openTestLog } from "../testing/open-test-log.ts";
import { logBytesPerImage } from "./checkpointer.ts";

const directory = "/data";
const identity = { memberId: memberId(11n), clusterId: clusterId(22n) };
const limits = {
  ...LOG_LIMITS,
  supersededMillis: 0,
  segmentBytesFirst: 64 << 10,
  segmentBytesMax: 64 << 10,
  cacheBytesMax: 512 << 10,
  reserveBytes: 256 << 10,
  catchUpEntries: 50,
  reclaimSlackBytes: 64 << 10,
};

function withRealTurns(clock: ManualClock): Clock {
  const now = () => clock.now();
  return { ...nodeClock(), now, wall: now, after: clock.after.bind(clock) };
}

type Bench = {
  disk: SimDisk;
  clock: ManualClock;
  log: Log;
  model: LogModel;
  spaces: boolean[];
  last: number;
};

async function start(capacityBytes = Number.POSITIVE_INFINITY, used: LogLimits = limits): Promise<Bench> {
  const disk = new SimDisk({ random: new SeededRandom(5), capacityBytes });
  const clock = new ManualClock();
  const spaces: boolean[] = [];
  const log = await openTestLog({
    directory,
    disk: disk.attach(),
    clock: withRealTurns(clock),
    expected: identity,
    limits: used,
    onSpace: (full) => spaces.push(full),
  });
  await log.start(identity);
  await turns(3);
  return { disk, clock, log, model: new LogModel(), spaces, last: 0 };
}

/** Waits for some turns of the event loop. */
async function turns(count: number): Promise<void> {
  for (let i = 0; i < count; i++) await new Promise((resolve) => setImmediate(resolve));
}

async function put(bench: Bench, key: number, length: number): Promise<void> {
  const entry = entryFor(++bench.last, key, length);
  bench.log.writer.append([entry], { term: term(1), vote: 11n, commit: index(bench.last) });
  await new Promise<void>((resolve) => bench.log.writer.flush(resolve));
  const { file, offset } = bench.log.writer.locationOf(index(bench.last));
  bench.model.apply(bench.last, entry.data, file, offset);
}

test("the disk usage stays below twice the live bytes plus a fixed amount, however often keys are overwritten", async () => {
  const bench = await start();
  const { log, model, disk } = bench;
  const random = new SeededRandom(9);
  const retained = 3 * limits.segmentBytesMax + limits.reserveBytes + limits.reclaimSlackBytes;
  let most = 0;
  for (let round = 0; round < 6000; round++) {
    await put(
      bench,
      random.below(10) === 0 ? 1000 + random.below(400) : random.below(20),
      200 + random.below(1200),
    );
    if (round % 100 !== 99) continue;
    await log.checkpoint(model);
    if (log.reclaimDue(model)) await log.reclaim(model, false);
    most = Math.max(most, disk.usedBytes - 2 * model.liveBytes);
  }
  assert.ok(most <= retained, `${most} bytes more than twice the live ones, ${retained} are allowed`);
  assert.equal(model.wrongRow(log), undefined);
  await log.reclaim(model, true);
  assert.ok(disk.usedBytes <= 1.2 * model.liveBytes + retained, `${disk.usedBytes} bytes are used`);
  assert.equal(model.wrongRow(log), undefined);
  await log.close();
});

/** Builds a log with 4 MB of live values, in files that are one fifth dead space. */
async function fragmented(capacityBytes?: number): Promise<Bench> {
  const bench = await start(capacityBytes);
  for (let n = 0; n < 1000; n++) await put(bench, n % 5 === 0 ? 0 : n, 5000);
  return bench;
}

test("a reclaim needs much less free space than it copies", async () => {
  const { log, model, disk } = await fragmented(6_500_000);
  const before = disk.usedBytes;
  await log.reclaim(model, true);
  assert.ok(disk.usedBytes < before - 500_000, `${disk.usedBytes} bytes are used`);
  assert.equal(model.wrongRow(log), undefined);
  await log.close();
});

test("shutdown does not wait for a reclaim to finish", async () => {
  const { log, model } = await fragmented();
  const files = (): number[] => [...model.rows.values()].map(({ file }) => file);
  const before = new Set(files());
  let looks = 0;
  await log.reclaim(model, true, () => ++looks > 2);
  assert.ok(files().filter((file) => !before.has(file)).length < 100);
  assert.equal(model.wrongRow(log), undefined);
  await log.close();
});

test("values are relocated only while no other checkpoint is running", async () => {
  const bench = await start();
  const { log, model, clock } = bench;
  for (let round = 0; round < 600; round++)
    await put(bench, round % 20 === 0 ? 100 + round : round % 7, 1000);
  const places = (): string => JSON.stringify([...model.rows.values()]);
  const before = places();
  assert.equal(log.reclaimDue(model), true);
  model.relocatable = false;
  assert.equal(log.reclaimDue(model), false, "reclaim is not due while another checkpoint is running");
  let done = false;
  const reclaimed = log.reclaim(model, true).then(() => {
    done = true;
  });
  for (let look = 0; look < 20; look++) {
    await turns(20);
    clock.advance(10);
  }
  assert.equal(done, false);
  assert.equal(places(), before);
  model.relocatable = true;
  clock.advance(10);
  await reclaimed;
  assert.notEqual(places(), before);
  assert.equal(model.wrongRow(log), undefined);
  await log.close();
});

test("a small store uses little disk space, however much was written", async () => {
  const bench = await start(Number.POSITIVE_INFINITY, { ...LOG_LIMITS, supersededMillis: 0 });
  const { log, model, disk } = bench;
  for (let round = 0; round < 1200; round++) {
    await put(bench, round % 40, 100_000);
    if (round % 50 !== 49) continue;
    if (log.reclaimDue(model)) await log.reclaim(model, false);
    else if (log.checkpointDue) await log.checkpoint(model);
  }
  const { segmentBytes, reserveBytes, catchUpBytes, slackBytes } = diskBudget(LOG_LIMITS, model.liveBytes);
  const allowed = 3 * segmentBytes + reserveBytes + catchUpBytes + slackBytes + 2 * model.liveBytes;
  assert.ok(allowed < 64 << 20, `${allowed} bytes are allowed for ${model.liveBytes} live ones`);
  assert.ok(disk.usedBytes <= allowed, `${disk.usedBytes} bytes are used`);
  assert.equal(model.wrongRow(log), undefined);
  await log.close();
});

test("a checkpoint with a large image is deferred while the log has few entries", () => {
  assert.equal(logBytesPerImage(400e6, 300), 400e6);
  assert.equal(logBytesPerImage(400e6, 5000), 1600e6);
  assert.equal(logBytesPerImage(10e6, 5000), 10e6);
});

test("the disk budget grows with the live bytes up to its limits", () => {
  const small = diskBudget(LOG_LIMITS, 0);
  assert.ok(2 * small.segmentBytes + small.reserveBytes + small.slackBytes <= 32 << 20);
  let before = small;
  for (let live = 1 << 20; live <= 16 * 2 ** 30; live *= 2) {
    const budget = diskBudget(LOG_LIMITS, live);
    for (const key of ["segmentBytes", "reserveBytes", "catchUpBytes", "keptBytes", "slackBytes"] as const)
      assert.ok(budget[key] >= before[key], key);
    before = budget;
  }
  assert.deepEqual(before, {
    segmentBytes: LOG_LIMITS.segmentBytesMax,
    reserveBytes: LOG_LIMITS.reserveBytes,
    catchUpBytes: LOG_LIMITS.catchUpBytesMax,
    keptBytes: 16 * 2 ** 30,
    roundBytes: 2 * 2 ** 30,
    slackBytes: LOG_LIMITS.reclaimSlackBytes,
  });
});

test("values that were overwritten before the reclaim are never copied", async () => {
  const bench = await start();
  const { log, model, disk } = bench;
  for (let round = 0; round < 400; round++) await put(bench, round % 5, 1000);
  await log.checkpoint(model);
  await log.reclaim(model, true);
  const runs = (await disk.list(directory)).filter((name) => name.endsWith(".run"));
  for (const name of runs)
    assert.ok(disk.sizeOf(`${directory}/${name}`) < 8000, "a run holds live values only");
  assert.ok(
    disk.usedBytes < 6 * limits.segmentBytesMax + limits.reserveBytes,
    `${disk.usedBytes} bytes are used`,
  );
  await log.close();
});

test("a deleted file stays readable until the last older pin is released", async () => {
  const bench = await start();
  const { log, model } = bench;
  await put(bench, 1, 500);
  const place = { ...model.rows.get(1)! };
  const release = log.pin();
  const read = (): Uint8Array => log.values.readValue(place.file as FileNumber, place.offset, place.length);
  const before = read().slice();
  for (let round = 0; round < 300; round++) await put(bench, 2 + (round % 3), 1000);
  await log.reclaim(model, true);
  await log.checkpoint(model);
  const late = log.pin();
  assert.deepEqual(read(), before);
  release();
  assert.throws(read, { name: "CorruptionError" });
  late();
  await log.close();
});

test("checkpoints keep the values of a snapshot that is not installed yet", async () => {
  const bench = await start();
  const { log, model } = bench;
  for (let i = 0; i < 20; i++) await put(bench, i, 1000);
  const taken = new LogModel();
  const runs = log.newRuns();
  const at = bench.last + 100;
  for (let key = 0; key < 10; key++) {
    const { data } = entryFor(at, key, 5000);
    const place = runs.add(data);
    if (runs.full) await runs.drain();
    taken.apply(at, data, place.file, place.offset);
  }
  const files = await runs.finish();
  await log.checkpoint(model);
  await log.reclaim(model, true);
  const point = { index: index(at), term: term(1) };
  await assert.rejects(
    log.installSnapshot({ ...point, runs: [] }, taken),
    /lists every file with a live value/,
  );
  await log.installSnapshot({ ...point, runs: files }, taken);
  assert.equal(taken.wrongRow(log), undefined);
  assert.equal(log.raft.firstIndex(), at + 1);
  assert.equal(log.raft.term(index(at)), 1);
  bench.last = at;
  bench.model = taken;
  await put(bench, 3, 800);
  await log.checkpoint(taken);
  assert.equal(taken.wrongRow(log), undefined);
  await log.close();
});

test("on a full disk the reserve is deleted, pending writes succeed, and the log recovers when there is space", async () => {
  const bench = await start(900 << 10);
  const { log, model, disk, clock, spaces } = bench;
  while (spaces.length === 0) await put(bench, bench.last % 300, 1500);
  assert.deepEqual(spaces, [true]);
  for (let i = 0; i < 20; i++) await put(bench, 5, 1000);
  assert.equal(model.wrongRow(log), undefined, "values written after the disk was full are readable");
  clock.advance(5000);
  await turns(5);
  assert.deepEqual(spaces, [true], "still full");
  disk.capacityBytes += 2 << 20;
  clock.advance(5000);
  await turns(20);
  assert.deepEqual(spaces, [true, false]);
  for (let i = 0; i < 300; i++) await put(bench, i % 300, 1500);
  assert.equal(model.wrongRow(log), undefined);
  assert.ok((await disk.list(directory)).includes("RESERVE"), "the reserve file exists again");
  await log.close();
});

test("a failed flush is fatal and is never reported as done", async () => {
  const disk = new SimDisk({ random: new SeededRandom(1) });
  const fatal: Error[] = [];
  const log = await openTestLog({
    directory,
    disk: disk.attach(),
    clock: withRealTurns(new ManualClock()),
    expected: identity,
    limits,
    onFatal: (error) => fatal.push(error),
  });
  await log.start(identity);
  await turns(3);
  disk.fault = (kind) => (kind === "sync" ? { code: "EIO" } : undefined);
  log.writer.append([entryFor(1, 1, 10)], undefined);
  let done = false;
  log.writer.flush(() => {
    done = true;
  });
  await turns(5);
  assert.equal(done, false);
  assert.equal(fatal.length, 1);
  log.writer.flush(() => {
    done = true;
  });
  await turns(5);
  assert.equal(done, false, "nothing is flushed after a failure");
  disk.fault = undefined;
  await assert.rejects(log.checkpoint(new LogModel()), { code: "EIO" });
});

const runsOf = ({ inodes }: SimDisk): string[] => [...inodes.keys()].filter((path) => path.endsWith(".run"));

/** Writes one lasting value, and enough overwritten ones to make a reclaim due. */
async function churn(bench: Bench, lastingBytes = 600): Promise<void> {
  await put(bench, 100 + bench.last, lastingBytes);
  for (let n = 0; n < 5; n++) await put(bench, 0, 30_000);
  await put(bench, 0, 10);
}

async function aged(reclaims: number): Promise<Bench> {
  const bench = await start(Number.POSITIVE_INFINITY, { ...limits, catchUpEntries: 0 });
  for (let n = 0; n < reclaims; n++) {
    await churn(bench);
    await bench.log.reclaim(bench.model, false);
  }
  return bench;
}

test("a few lasting values among many overwritten ones do not leave a file per reclaim", async () => {
  const { log, model, disk } = await aged(40);
  assert.ok(runsOf(disk).length <= 6, `${runsOf(disk).length} runs`);
  assert.equal(model.wrongRow(log), undefined);
  await log.close();
});

test("merges copy at most 1/32 of what was written, however much lasts", async () => {
  const bench = await aged(0);
  const { log, model, disk } = bench;
  const sizes = new Map<string, number>();
  for (let n = 0; n < 12; n++) {
    await churn(bench, 12_000);
    await log.reclaim(model, false);
    for (const path of runsOf(disk)) sizes.set(path, disk.sizeOf(path));
  }
  const copied = [...sizes.values()].reduce((sum, size) => sum + size);
  assert.ok(copied - model.liveBytes <= (12 * 162_000) / 32, `${copied} bytes were copied`);
  await log.close();
});

test("a power loss at any operation of a merge loses no value", async () => {
  for (let operation = 1, wasCut = true; wasCut; operation++) {
    const bench = await aged(1);
    const { log, model, disk } = bench;
    await churn(bench);
    await turns(3);
    const [small] = runsOf(disk);
    const at = disk.operations + operation;
    disk.fault = (_kind, _path, count) => (count === at ? "crash" : undefined);
    await log.reclaim(model, false);
    wasCut = disk.crashed;
    assert.ok(wasCut || (small !== undefined && !runsOf(disk).includes(small)), "the small run is merged");
    disk.fault = undefined;
    disk.crash();
    disk.restart();
    const again = await openTestLog({ directory, disk: disk.attach(), expected: identity, limits });
    const restored = new LogModel();
    await restored.restore(again);
    assert.equal(restored.rows.size, model.rows.size);
    assert.equal(restored.wrongRow(again), undefined);
    await again.close();
  }
});

for (const isAnnounced of [true, false]) {
  test(`a reclaim does without its merge on a disk that ${isAnnounced ? "is nearly full" : "has refused a write"}`, async () => {
    const bench = await aged(1);
    const { log, model, disk } = bench;
    await churn(bench);
    await turns(3);
    const [small] = runsOf(disk);
    const used = disk.usedBytes;
    if (isAnnounced) disk.capacityBytes = used + limits.segmentBytesMax;
    else {
      disk.fault = (kind, path) =>
        kind === "write" && path.endsWith(".run") ? { code: "ENOSPC" } : undefined;
      await log.reclaim(model, false);
      assert.deepEqual(runsOf(disk), [small]);
      disk.fault = undefined;
    }
    await log.reclaim(model, false);
    assert.ok(runsOf(disk).includes(small!));
    assert.ok(disk.usedBytes < used - limits.segmentBytesMax / 2);
    assert.equal(model.wrongRow(log), undefined);
    await log.close();
  });
}

test("the tables of a run are sized by its contents", async () => {
  const { log } = await start(Number.POSITIVE_INFINITY, { ...limits, segmentBytesMax: 64 << 20 });
  const runs = log.newRuns();
  runs.add(new Uint8Array(2000));
  const [run] = await runs.finish();
  assert.ok(run!.pageCrcs.byteLength + run!.slots.byteLength < 1000);
  await log.close();
});
