// Goal: after a restart, flushed entries are at their reported positions and visible to Raft. Method: a temporary
// directory on the real disk. Segments are small, so that rotations and values that span blocks occur within
// milliseconds.
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { clusterId, type Index, index, memberId, term } from "../../base/brand.ts";
import { nodeClock } from "../../node/clock.ts";
import { nodeDisk } from "../../node/disk.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import type { Entry } from "./contract.ts";
import { LOG_LIMITS } from "./disk-budget.ts";
import type { Log } from "./log.ts";
import { flush, openTestLog } from "./testing/open-test-log.ts";

const identity = { memberId: memberId(0x8e9e05c52164694dn), clusterId: clusterId(0xcdf818194e3a8c32n) };

function open(directory: string, limits = {}): Promise<Log> {
  return openTestLog({
    directory,
    disk: nodeDisk(),
    clock: nodeClock(),
    expected: identity,
    limits: { ...LOG_LIMITS, segmentBytesFirst: 256 << 10, segmentBytesMax: 512 << 10, ...limits },
  });
}

/** Bytes that depend on the entry's index and on their offset. */
function dataOf(at: number, length: number): Uint8Array {
  const data = new Uint8Array(length);
  for (let i = 0; i < length; i++) data[i] = (at * 31 + i * 7 + (i >> 8)) & 0xff;
  return data;
}

function entry(at: number, length: number, inTerm = 1): Entry {
  return { term: term(inTerm), index: index(at), type: 0, data: dataOf(at + inTerm * 1000, length) };
}

const lengths = [0, 1, 200, 300, 4096, 70_000, 65_536, 13, 150_000];
const lengthOf = (at: number): number => lengths[at % lengths.length]!;

function check(log: Log, last: number): void {
  assert.equal(log.raft.lastIndex(), last);
  const entries = log.raft.entries(index(1), index(last + 1), Number.MAX_SAFE_INTEGER);
  assert.ok(Array.isArray(entries));
  assert.equal(entries.length, last);
  for (const { index: at, data } of entries) assert.deepEqual(data, dataOf(at + 1000, lengthOf(at)));
}

test("entries of all sizes, flushed inline or in the thread pool, are there after a restart", async () => {
  const directory = temporaryDirectory();
  let log = await open(directory);
  assert.equal(log.identity, undefined);
  await log.start(identity);
  let last = 0;
  const segments = (): number => readdirSync(directory).filter((name) => name.endsWith(".segment")).length;
  // On a slow disk it takes more rounds until the next segment is ready.
  for (let round = 0; round < 30 || (segments() <= 3 && round < 2000); round++) {
    const entries: Entry[] = [];
    for (let i = 0; i <= round % 7; i++) entries.push(entry(++last, lengthOf(last)));
    log.writer.append(entries, { term: term(1), vote: identity.memberId, commit: index(last) });
    check(log, last);
    if (round % 2 === 0) log.writer.flushSync();
    else await flush(log);
    check(log, last);
  }
  assert.ok(segments() > 3);
  for (let restart = 0; restart < 3; restart++) {
    await log.close();
    log = await open(directory);
    assert.deepEqual(log.identity, identity);
    assert.deepEqual(log.hardState, {
      term: term(1),
      vote: identity.memberId as bigint,
      commit: index(last),
    });
    check(log, last);
    const seen: Index[] = [];
    await log.replay(index(1), index(last), (at, _term, _type, data, file, offset) => {
      seen.push(at);
      assert.deepEqual(data, dataOf(at + 1000, lengthOf(at)));
      assert.deepEqual(log.values.readValue(file, offset, data.length), data);
    });
    assert.equal(seen.length, last);
    await log.start(identity);
    log.writer.append([entry(++last, lengthOf(last))], undefined);
    log.writer.flushSync();
    log.writer.append([], { term: term(1), vote: identity.memberId, commit: index(last) });
    log.writer.flushSync();
    check(log, last);
  }
  await log.close();
});

test("entries that overlap the end replace it, also after a restart", async () => {
  const directory = temporaryDirectory();
  let log = await open(directory);
  await log.start(identity);
  log.writer.append([entry(1, 100), entry(2, 100), entry(3, 100)], undefined);
  log.writer.flushSync();
  log.writer.append([entry(2, 50, 2)], undefined);
  log.writer.flushSync();
  for (let restart = 0; restart < 2; restart++) {
    assert.equal(log.raft.lastIndex(), 2);
    assert.equal(log.raft.term(index(2)), 2);
    assert.equal(log.raft.term(index(3)), "unavailable");
    await log.close();
    log = await open(directory);
  }
  await log.close();
});

test("a directory in use is rejected until its owner closes it", async () => {
  const directory = temporaryDirectory();
  const log = await open(directory);
  await assert.rejects(open(directory), { name: "LogOpenError", kind: "locked" });
  await log.close();
  await (await open(directory)).close();
});

test("the directory of another cluster is rejected", async () => {
  const directory = temporaryDirectory();
  const log = await open(directory);
  await log.start({ memberId: memberId(7n), clusterId: clusterId(8n) });
  log.writer.flushSync();
  await log.close();
  await assert.rejects(open(directory), { name: "LogOpenError", kind: "other-cluster" });
});
