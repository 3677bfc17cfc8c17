// Goal: synchronous and asynchronous flushes may overlap, and a segment may exceed its allocation, without
// losing a byte. Method: the simulated disk with writes that block until the test releases them, and with
// power losses in between.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { clusterId, index, memberId, term } from "../../base/brand.ts";
import { nodeClock } from "../../node/clock.ts";
import type { Clock } from "../../ports/clock.ts";
import { type OperationKind, SimDisk } from "../../sim/disk.ts";
import { entryFor, LogModel } from "../../sim/log-model.ts";
import { SeededRandom } from "../../sim/random.ts";
import type { EntryLocation } from "./contract.ts";
import { LOG_LIMITS } from "./disk-budget.ts";
import { PAGE_BYTES } from "./files/format.ts";
import type { Log } from "./log.ts";
import { flush, openTestLog } from "./testing/open-test-log.ts";
import type { Appender } from "./write/appender.ts";

const directory = "/data";
const identity = { memberId: memberId(11n), clusterId: clusterId(22n) };
const limits = { ...LOG_LIMITS, segmentBytesFirst: 16 << 10, segmentBytesMax: 16 << 10, reserveBytes: 0 };

/** Blocks disk operations until the test calls open(). */
class Gate {
  held: (() => void)[] = [];
  closed = false;
  readonly clock: Clock = {
    ...nodeClock(),
    now: () => 0,
    after: (_delay: number, callback: () => void) => {
      this.held.push(callback);
      return { cancel: () => {} };
    },
  };
  delay = (kind: OperationKind): number => (this.closed && (kind === "write" || kind === "sync") ? 1 : 0);
  async open(): Promise<void> {
    this.closed = false;
    while (this.held.length > 0) {
      for (const go of this.held.splice(0)) go();
      await turn();
    }
  }
}

function open(disk: SimDisk, clock: Clock): Promise<Log> {
  return openTestLog({
    directory,
    disk: disk.attach(),
    clock,
    expected: identity,
    limits,
    onFatal: () => {},
  });
}

async function start(
  seed: number,
): Promise<{ disk: SimDisk; gate: Gate; log: Log; append: (length: number) => void }> {
  const gate = new Gate();
  const disk = new SimDisk({ random: new SeededRandom(seed), clock: gate.clock, delay: gate.delay });
  const log = await open(disk, gate.clock);
  await log.start(identity);
  for (let i = 0; i < 5; i++) await turn();
  const append = (length: number): void => {
    const at = log.raft.lastIndex() + 1;
    log.writer.append([entryFor(at, at % 100, length)], undefined);
  };
  return { disk, gate, log, append };
}

/** Opens the log, checks all values, and returns the last index. */
async function lastAfterRestart(disk: SimDisk, gate: Gate): Promise<number> {
  const log = await open(disk, gate.clock);
  const model = new LogModel();
  await model.restore(log);
  assert.equal(model.wrongRow(log), undefined);
  await log.close();
  return log.raft.lastIndex();
}

test("a synchronous flush during an asynchronous one makes both durable, and both are reported as done", async () => {
  for (let seed = 1; seed <= 20; seed++) {
    const { disk, gate, log, append } = await start(seed);
    append(300);
    append(7000);
    gate.closed = true;
    let done = 0;
    log.writer.flush(() => done++);
    await turn();
    assert.equal(
      log.writer.prefersSync,
      false,
      "no inline flush is preferred while another flush is running",
    );
    append(200);
    append(9000);
    append(100);
    log.writer.flushSync();
    assert.equal(done, 0);
    if (seed % 2 === 0) {
      disk.crash();
      disk.restart();
      gate.closed = false;
      assert.equal(await lastAfterRestart(disk, gate), 5);
      continue;
    }
    append(400);
    log.writer.flush(() => done++);
    await gate.open();
    assert.equal(done, 2);
    assert.equal(log.writer.flushing, false);
    for (let i = 0; i < 50; i++) append(900);
    log.writer.flushSync();
    await log.close();
    disk.killProcess();
    assert.equal(await lastAfterRestart(disk, gate), 56);
  }
});

test("a second synchronous flush during an asynchronous one keeps the records of the first", async () => {
  const { disk, gate, log, append } = await start(1);
  append(5000);
  gate.closed = true;
  log.writer.flush(() => {});
  for (const length of [100, 100]) {
    append(length);
    log.writer.flushSync();
  }
  disk.crash();
  disk.restart();
  gate.closed = false;
  assert.equal(await lastAfterRestart(disk, gate), 3);
});

test("a failed fsync is fatal even if the disk was only full, because a second one would skip its pages", async () => {
  for (const isInline of [false, true]) {
    const { disk, log, append } = await start(1);
    let failures = 1;
    disk.fault = (kind, path) =>
      kind === "sync" && path.endsWith(".segment") && failures-- > 0 ? { code: "ENOSPC" } : undefined;
    append(100);
    let isDone = false;
    if (isInline) assert.throws(() => log.writer.tryFlushSync(), { code: "ENOSPC" });
    else log.writer.flush(() => (isDone = true));
    await turn();
    assert.deepEqual([log.writer.failed, isDone], [true, false]);
  }
});

test("a member notices that its very last flush is lost", async () => {
  for (const isInline of [false, true]) {
    const { disk, gate, log, append } = await start(1);
    log.writer.append([entryFor(1, 1, 100)], { term: term(1), vote: 11n, commit: index(0) });
    log.writer.flushSync();
    const { file, position } = (log.writer as Appender).end;
    append(100);
    if (isInline) log.writer.flushSync();
    else await flush(log);
    disk.killProcess();
    disk.inodes.get(file.disk.path)!.damage({ kind: "zeroed block", from: position, to: PAGE_BYTES });
    const options = { directory, disk: disk.attach(), clock: gate.clock, expected: identity, limits };
    for (const tolerates of ["all entries", "applied entries", undefined] as const)
      await assert.rejects(openTestLog({ ...options, tolerates }), { kind: "corrupt" });
  }
});

test("a power loss during overlapping flushes loses nothing acknowledged and is not mistaken for damage", async () => {
  for (let seed = 1; seed <= 60; seed++) {
    const { disk, gate, log, append } = await start(seed);
    append(700);
    log.writer.flushSync();
    gate.closed = true;
    append(2500);
    log.writer.flush(() => {});
    await turn();
    append(1500);
    let operations = 0;
    disk.fault = (kind) => (kind === "sync" && ++operations === 1 + (seed % 2) ? "crash" : undefined);
    assert.throws(() => log.writer.flushSync());
    disk.restart();
    disk.fault = undefined;
    gate.closed = false;
    assert.ok((await lastAfterRestart(disk, gate)) >= 1, `seed ${seed}`);
  }
});

test("a power loss while a segment is sealed loses nothing acknowledged, whatever is left of its last flush", async () => {
  let lost = 0;
  for (let seed = 1; seed <= 60; seed++) {
    const { disk, gate, log, append } = await start(seed);
    const newest = (): EntryLocation => log.writer.locationOf(index(log.raft.lastIndex()));
    do append(1000);
    while (newest().offset < 0.6 * limits.segmentBytesMax);
    log.writer.flushSync();
    const acknowledged = log.raft.lastIndex();
    const { file } = newest();
    // In half of the runs, the segment outgrows its allocation before the next segment is ready, so that the file ends
    // with the footer.
    if (seed % 2 === 0)
      do append(600);
      while (newest().offset < 1.2 * limits.segmentBytesMax);
    for (let i = 0; i < 20; i++) await turn();
    do append(600);
    while (newest().file === file);
    const all = log.raft.lastIndex();
    disk.fault = (kind) => (kind === "sync" ? "crash" : undefined);
    assert.throws(() => log.writer.flushSync());
    disk.restart();
    disk.fault = undefined;
    const last = await lastAfterRestart(disk, gate);
    assert.ok(last >= acknowledged, `seed ${seed}`);
    if (last < all) lost++;
  }
  assert.ok(lost > 0, "some flushes are torn");
});

test("a segment with a torn trailer is continued from where its seal started", async () => {
  for (let seed = 1; seed <= 8; seed++) {
    const { disk, gate, log, append } = await start(seed);
    append(600);
    const { file } = log.writer.locationOf(index(1));
    do append(600);
    while (log.writer.locationOf(index(log.raft.lastIndex())).offset < 0.6 * limits.segmentBytesMax);
    log.writer.flushSync();
    for (let i = 0; i < 20; i++) await turn();
    do append(600);
    while (log.writer.locationOf(index(log.raft.lastIndex())).file === file);
    const last = log.raft.lastIndex() - 1;
    const path = `${directory}/0000000001.segment`;
    let written: Uint8Array = new Uint8Array();
    disk.fault = (kind) => {
      if (kind !== "sync") return undefined;
      written = disk.bytesOf(path);
      return "crash";
    };
    assert.throws(() => log.writer.flushSync());
    disk.restart();
    disk.fault = undefined;
    let end = written.length;
    while (written[end - 1] === 0) end--;
    disk.place(path, seed % 2 === 0 ? written.fill(0, end - seed) : written.fill(0xa5, end - seed, end));
    assert.equal(await lastAfterRestart(disk, gate), last, `seed ${seed}`);
  }
});

test("the current segment grows while no new one can be created, and is readable after a restart", async () => {
  const { disk, gate, log, append } = await start(1);
  disk.fault = (kind) => (kind === "allocate" ? { code: "EIO" } : undefined);
  for (let i = 0; i < 100; i++) {
    append(900);
    log.writer.flushSync();
    await turn();
  }
  assert.ok(
    disk.sizeOf(`${directory}/0000000001.segment`) > 2 * limits.segmentBytesMax,
    "it exceeds its allocation",
  );
  await log.close();
  disk.crash();
  disk.restart();
  assert.equal(await lastAfterRestart(disk, gate), 100);
});

test("a new segment that was created but could not be opened is skipped, also by the next start", async () => {
  for (const isLeftOver of [false, true]) {
    const { disk, gate, log, append } = await start(1);
    let failed = false;
    disk.fault = (kind, path) => {
      if (isLeftOver && failed && kind === "remove") return { code: "EIO" };
      if (failed || kind !== "open" || !path.endsWith(".segment")) return undefined;
      failed = true;
      return { code: "EMFILE" };
    };
    // After a failure, the next attempt is some seconds later.
    let now = 0;
    gate.clock.now = () => now;
    for (let i = 0; i < 100; i++) {
      now += 1000;
      append(900);
      log.writer.flushSync();
      await turn();
    }
    assert.ok(failed);
    await log.close();
    disk.fault = undefined;
    const segments = (await disk.list(directory)).filter((name) => name.endsWith(".segment"));
    assert.equal(segments.includes("0000000002.segment"), isLeftOver);
    assert.ok(segments.length > 2, "the log continued in other segments");
    assert.equal(await lastAfterRestart(disk, gate), 100);
  }
});

test("no flush runs inline while a checkpoint or a new segment is written", async () => {
  const { gate, log, append } = await start(1);
  const model = new LogModel();
  append(500);
  assert.equal(log.writer.prefersSync, true);
  log.writer.flushSync();
  const { file, offset } = log.writer.locationOf(index(1));
  model.apply(1, entryFor(1, 1, 500).data, file, offset);
  gate.closed = true;
  const written = log.checkpoint(model);
  append(500);
  assert.equal(log.writer.prefersSync, false);
  await gate.open();
  await written;
  assert.equal(log.writer.prefersSync, true);
  gate.closed = true;
  do append(600);
  while (log.writer.locationOf(index(log.raft.lastIndex())).offset < 0.6 * limits.segmentBytesMax);
  log.writer.flushSync();
  append(500);
  assert.equal(log.writer.prefersSync, false);
  await gate.open();
  for (let i = 0; i < 20; i++) await turn();
  assert.equal(log.writer.prefersSync, true);
  await log.close();
});

test("a checkpoint is postponed on a full disk, and the log continues", async () => {
  const { disk, log, append } = await start(1);
  const model = new LogModel();
  append(500);
  log.writer.flushSync();
  const { file, offset } = log.writer.locationOf(index(1));
  model.apply(1, entryFor(1, 1, 500).data, file, offset);
  disk.capacityBytes = disk.usedBytes;
  await log.checkpoint(model);
  assert.deepEqual(
    (await disk.list(directory)).filter((name) => name === "MANIFEST" || name.endsWith(".image")),
    [],
  );
  disk.capacityBytes += 1 << 20;
  await log.checkpoint(model);
  assert.ok((await disk.list(directory)).includes("MANIFEST"));
  await log.close();
});

for (const death of ["killProcess", "crash"] as const) {
  const outcome = death === "crash" ? "never look damaged after a power loss" : "survive a kill";
  test(`records that are written early, during a flush and across segments, ${outcome}`, async () => {
    for (let seed = 1; seed <= 40; seed++) {
      const { disk, gate, log } = await start(seed);
      const write = (length: number): void => {
        const at = log.raft.lastIndex() + 1;
        log.writer.appendAndWrite([entryFor(at, at, length)], undefined);
      };
      // A segment that is over half full gets its successor.
      write(9000);
      log.writer.flushSync();
      for (let i = 0; i < 5; i++) await turn();
      write(1500);
      gate.closed = true;
      log.writer.flush(() => {});
      const rotates = seed % 2 === 0;
      for (let n = 0; n < (rotates ? 40 : 10); n++) write(200);
      const last = log.raft.lastIndex();
      assert.equal(log.writer.locationOf(last).file !== log.writer.locationOf(index(1)).file, rotates);
      disk[death]();
      await gate.open();
      disk.restart();
      const found = (await open(disk, gate.clock)).raft.lastIndex();
      assert.ok(found >= (death === "crash" ? 1 : last), `seed ${seed} kept ${found} entries`);
    }
  });
}

test("a flush writes every page that it enters whole, so that the kernel need not read it first", async (t) => {
  const { disk, gate, log, append } = await start(1);
  const file = (log.writer as Appender).file.disk;
  const calls = [t.mock.method(file, "write"), t.mock.method(file, "writeSync")];
  for (let i = 0; i < 8; i++) {
    append(1500);
    if (i % 2 === 0) log.writer.flushSync();
    else await new Promise<void>((resolve) => log.writer.flush(resolve, true));
  }
  const writes = calls.flatMap(({ mock }) =>
    mock.calls.map(({ arguments: [chunks, from] }) => ({
      from,
      to: from + chunks.reduce((bytes, { length }) => bytes + length, 0),
    })),
  );
  const entering = writes.filter(({ from, to }) => Math.ceil(from / PAGE_BYTES) * PAGE_BYTES < to);
  assert.ok(entering.length >= 2 && entering.length < writes.length);
  for (const { to } of entering) assert.equal(to % PAGE_BYTES, 0);
  disk.crash();
  disk.restart();
  assert.equal(await lastAfterRestart(disk, gate), 8);
});
