// Goal: after a power loss at any moment, no acknowledged write is lost, no value is corrupt, and the log is still
// writable. Method: run a fixed history (appends, both kinds of flushes, rotation, checkpoints, reclaim, a snapshot) on
// the simulated disk, and interrupt it at each disk operation in turn. Unsynced bytes are torn at random (seeded). Then
// reopen and check the directory.
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, index, memberId, term } from "../../base/brand.ts";
import { nodeClock } from "../../node/clock.ts";
import { IS_LONG_FORM } from "../../node/testing/fuzz-runs.ts";
import type { Clock } from "../../ports/clock.ts";
import { SimDisk } from "../../sim/disk.ts";
import { entryFor, LogModel } from "../../sim/log-model.ts";
import { SeededRandom } from "../../sim/random.ts";
import type { Entry } from "./contract.ts";
import { LOG_LIMITS, type LogLimits } from "./disk-budget.ts";
import type { Log } from "./log.ts";
import { openTestLog } from "./testing/open-test-log.ts";

const directory = "/data/member/cairn";
const identity = { memberId: memberId(11n), clusterId: clusterId(22n) };
const seed = Number(process.env["FUZZ_SEED"] ?? 1);
/** The long form cuts the power at every operation. */
const STRIDE = IS_LONG_FORM ? 1 : 7;

const small: LogLimits = {
  ...LOG_LIMITS,
  segmentBytesFirst: 16 << 10,
  segmentBytesMax: 32 << 10,
  cacheBytesMax: 256 << 10,
  reserveBytes: 4 << 10,
  catchUpEntries: 10,
  reclaimSlackBytes: 8 << 10,
};

/** The real event loop, but a constant time. */
const clock: Clock = { ...nodeClock(), now: () => 0 };

function open(disk: SimDisk, limits = small): Promise<Log> {
  return openTestLog({
    directory,
    disk: disk.attach(),
    clock,
    expected: identity,
    limits,
    onFatal: () => {},
  });
}

type Acknowledged = { last: number; commit: number; snapshot: number };

/** Flushes synchronously or asynchronously. Staged entries count as acknowledged only afterwards. */
async function flush(log: Log, sync: boolean, disk: SimDisk): Promise<void> {
  if (sync && !log.writer.flushing) return log.writer.flushSync();
  await new Promise<void>((resolve, reject) => {
    log.writer.flush(resolve);
    const poll = (): void => {
      if (disk.crashed || log.writer.failed) reject(new Error("off"));
      else if (log.writer.flushing) setImmediate(poll);
    };
    setImmediate(poll);
  });
}

async function work(
  log: Log,
  model: LogModel,
  disk: SimDisk,
  acknowledged: Acknowledged,
  rounds: number,
): Promise<void> {
  const random = new SeededRandom(7);
  for (let round = 0; round < rounds; round++) {
    const first = log.raft.lastIndex() + 1;
    const count = 1 + random.below(4);
    const entries = Array.from({ length: count }, (_, i) =>
      entryFor(first + i, random.below(12), random.below(6) === 0 ? 3000 : random.below(500)),
    );
    const commit = first + count - 1;
    log.writer.append(entries, { term: term(1), vote: 11n, commit: index(commit) });
    await flush(log, round % 2 === 0, disk);
    acknowledged.last = commit;
    acknowledged.commit = commit;
    for (const { index: at, data } of entries) {
      const { file, offset } = log.writer.locationOf(at);
      model.apply(at, data, file, offset);
    }
    if (round % 9 === 8) await log.checkpoint(model);
    if (round % 15 === 14) await log.reclaim(model, round % 2 === 0);
    if (round === 20) await installSnapshot(log, model, acknowledged);
  }
}

/** Installs a snapshot that is 100 entries ahead. Its values come as a run. */
async function installSnapshot(log: Log, model: LogModel, acknowledged: Acknowledged): Promise<void> {
  const at = log.raft.lastIndex() + 100;
  const runs = log.newRuns();
  const taken = new LogModel();
  for (let key = 0; key < 5; key++) {
    const { data } = entryFor(at, key, 700);
    const place = runs.add(data);
    if (runs.full) await runs.drain();
    taken.apply(at, data, place.file, place.offset);
  }
  await log.installSnapshot({ index: index(at), term: term(1), runs: await runs.finish() }, taken);
  model.rows.clear();
  for (const [key, row] of taken.rows) model.rows.set(key, row);
  model.applied = at;
  acknowledged.last = at;
  acknowledged.snapshot = at;
}

async function checkAfterCrash(disk: SimDisk, acknowledged: Acknowledged, what: string): Promise<void> {
  const log = await open(disk);
  assert.ok(log.raft.lastIndex() >= acknowledged.last, `${what}: lost an acknowledged entry`);
  if (acknowledged.commit > 0)
    assert.ok(log.hardState!.commit >= acknowledged.commit, `${what}: lost a hard state`);
  if (log.hardState !== undefined) {
    assert.ok(
      log.hardState.commit <= log.raft.lastIndex() || log.raft.lastIndex() === 0,
      `${what}: commit beyond the end`,
    );
  }
  const model = new LogModel();
  await model.restore(log);
  assert.equal(model.wrongRow(log), undefined, what);
  const entries = log.raft.entries(
    log.raft.firstIndex(),
    index(log.raft.lastIndex() + 1),
    Number.MAX_SAFE_INTEGER,
  );
  assert.ok(Array.isArray(entries));
  entries.forEach((entry, i) => {
    assert.equal(entry.index, log.raft.firstIndex() + i, what);
    assert.equal(new DataView(entry.data.buffer, entry.data.byteOffset).getUint32(2), entry.index, what);
  });
  await log.start(identity, () => true);
  await work(log, model, disk, { last: 0, commit: 0, snapshot: 0 }, 12);
  assert.equal(model.wrongRow(log), undefined, what);
  await log.close();
  await disk.crash();
  disk.restart();
  const again = await open(disk);
  assert.equal(again.raft.lastIndex(), model.applied, `${what}: lost an entry the second time`);
  await again.close();
}

async function historyCutAt(operation: number): Promise<boolean> {
  const disk = new SimDisk({ random: new SeededRandom(seed * 1000 + operation) });
  disk.fault = (_kind, _path, count) => (count === operation ? "crash" : undefined);
  const acknowledged: Acknowledged = { last: 0, commit: 0, snapshot: 0 };
  try {
    const log = await open(disk);
    await log.start(identity, () => true);
    await work(log, new LogModel(), disk, acknowledged, 32);
    await log.close();
  } catch (error) {
    if (!disk.crashed) throw error;
  }
  const cut = disk.crashed;
  if (!cut) disk.crash();
  disk.restart();
  disk.fault = undefined;
  await checkAfterCrash(disk, acknowledged, `crash at operation ${operation}, FUZZ_SEED=${seed}`);
  return cut;
}

/**
 * Runs a history in which checkpoints retain no entries. Appends continue while a checkpoint waits for a flush,
 * sometimes into the next segment.
 */
async function historyDuringCheckpoints(operation: number): Promise<boolean> {
  const limits = { ...small, catchUpEntries: 0 };
  const disk = new SimDisk({ random: new SeededRandom(seed * 1000 + operation) });
  let beside = (): void => {};
  disk.fault = (kind, path, count) => {
    if (count === operation) return "crash";
    if (kind === "sync" && path.endsWith(".segment")) beside();
    return undefined;
  };
  const model = new LogModel();
  let acknowledged = 0;
  /** Entries of many sizes, so that a segment may end at any step. */
  const entry = (at: number): Entry => entryFor(at, at % 12, 500 + ((at * 2777) % 9000));
  const append = (log: Log): void => {
    const at = log.raft.lastIndex() + 1;
    log.writer.append([entry(at)], { term: term(1), vote: 11n, commit: index(at - 1) });
  };
  const apply = (log: Log): void => {
    for (let at = model.applied + 1; at <= log.raft.lastIndex(); at++) {
      const { file, offset } = log.writer.locationOf(index(at));
      model.apply(at, entry(at).data, file, offset);
    }
    acknowledged = model.applied;
  };
  try {
    const log = await open(disk, limits);
    await log.start(identity, () => true);
    for (let round = 0; round < 12; round++) {
      append(log);
      await flush(log, round % 2 === 0, disk);
      apply(log);
      const commit = (): void =>
        log.writer.append([], { term: term(1), vote: 11n, commit: index(model.applied) });
      // A checkpoint waits only if there is something to flush.
      commit();
      beside = () => {
        // After a crash, entries appended after this record would be written at a different position.
        commit();
        append(log);
      };
      await log.checkpoint(model);
      beside = () => {};
      await flush(log, round % 3 === 0, disk);
      apply(log);
    }
    await log.close();
  } catch (error) {
    if (!disk.crashed) throw error;
  }
  const cut = disk.crashed;
  disk.fault = undefined;
  // Restart twice: the second start must find what the first one wrote.
  for (const time of ["first", "second"]) {
    if (!disk.crashed) disk.crash();
    disk.restart();
    const what = `crash at operation ${operation}, ${time} start, FUZZ_SEED=${seed}`;
    const log = await open(disk, limits);
    assert.ok(log.raft.lastIndex() >= acknowledged, `${what}: lost an acknowledged entry`);
    await log.start(identity, () => true);
    append(log);
    log.writer.flushSync();
    acknowledged = log.raft.lastIndex();
  }
  return cut;
}

/**
 * Kills the process at its n-th flush, after its writes have reached the kernel. A second process appends more entries,
 * and then the power fails.
 */
async function historyKilledAtFlush(flushes: number): Promise<boolean> {
  const disk = new SimDisk({ random: new SeededRandom(seed * 1000 + flushes) });
  let left = flushes;
  disk.fault = (kind, path) =>
    kind === "sync" && path.endsWith(".segment") && --left === 0 ? { code: "EIO" } : undefined;
  try {
    const log = await open(disk);
    await log.start(identity, () => true);
    await work(log, new LogModel(), disk, { last: 0, commit: 0, snapshot: 0 }, 16);
    await log.close();
  } catch (error) {
    if (left > 0) throw error;
  }
  disk.killProcess();
  disk.fault = undefined;
  const next = await open(disk);
  await next.start(identity, () => true);
  const first = next.raft.lastIndex() + 1;
  next.writer.append([entryFor(first, 1, 100)], { term: term(1), vote: 11n, commit: index(first - 1) });
  next.writer.flushSync();
  disk.crash();
  disk.restart();
  const last = await open(disk);
  assert.ok(last.raft.lastIndex() >= first, `killed at flush ${flushes}, FUZZ_SEED=${seed}`);
  await last.close();
  return left <= 0;
}

test("records that a killed process wrote but did not fsync are made durable before the log continues", async () => {
  let flushes = 1;
  while (await historyKilledAtFlush(flushes)) flushes++;
  assert.ok(flushes > 10, `the history has ${flushes} flushes`);
});

test("a power loss at any disk operation loses nothing acknowledged and leaves no corrupt value", async () => {
  let operation = 1;
  while (await historyCutAt(operation)) operation += STRIDE;
  assert.ok(operation > 200, `the history has ${operation} operations`);
});

test("a power loss during a checkpoint loses nothing, however much was appended meanwhile", async () => {
  let operation = 1;
  while (await historyDuringCheckpoints(operation)) operation += STRIDE;
  assert.ok(operation > 200, `the history has ${operation} operations`);
});
