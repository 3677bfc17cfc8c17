// Goal: sequential reads return the written bytes, durable or not, and mostly bypass the block cache; a flipped bit
// causes an error. Method: a log of several segments on a simulated disk, read completely through a ValueWindow.
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, index, memberId } from "../../../base/brand.ts";
import type { DiskFile } from "../../../ports/disk.ts";
import { SimDisk } from "../../../sim/disk.ts";
import { entryFor } from "../../../sim/log-model.ts";
import { SeededRandom } from "../../../sim/random.ts";
import type { EntryLocation } from "../contract.ts";
import { LOG_LIMITS } from "../disk-budget.ts";
import { CorruptionError } from "../errors.ts";
import { PAGE_BYTES } from "../files/format.ts";
import type { Log } from "../log.ts";
import { openTestLog } from "../testing/open-test-log.ts";
import { ValueWindow, WINDOW_BYTES } from "./value-window.ts";

const directory = "/data";
const identity = { memberId: memberId(11n), clusterId: clusterId(22n) };
const SEGMENT_BYTES = 512 << 10;
const limits = {
  ...LOG_LIMITS,
  segmentBytesFirst: SEGMENT_BYTES,
  segmentBytesMax: SEGMENT_BYTES,
  cacheBytesMax: 256 << 10,
  reserveBytes: 0,
};
const ENTRIES = 1200;
/** Space for the destination buffer, which precedes the read buffer (window) in the same allocation. */
const ROOM_BYTES = 256 << 10;

type Value = EntryLocation & { readonly data: Uint8Array };

/** A bit that is flipped in the result of every read. */
type Flip = { file: number; offset: number; bit: number };

/** The file, with one bit flipped in every read. */
function flipping(file: DiskFile, flip: Flip): DiskFile {
  const number = Number.parseInt(file.path.slice(directory.length + 1), 10);
  const readSync = file.readSync.bind(file);
  file.readSync = (into, position) => {
    const read = readSync(into, position);
    const at = flip.offset - position;
    if (number === flip.file && at >= 0 && at < read) into[at] = into[at]! ^ (1 << flip.bit);
    return read;
  };
  return file;
}

async function open(flip: Flip = { file: -1, offset: 0, bit: 0 }): Promise<Log> {
  const disk = new SimDisk({ random: new SeededRandom(7) }).attach();
  const openFile = disk.open.bind(disk);
  disk.open = async (path, mode) => flipping(await openFile(path, mode), flip);
  const log = await openTestLog({ directory, disk, expected: identity, limits });
  await log.start(identity);
  return log;
}

/**
 * Writes ENTRIES entries and flushes the first `flushed`. A few are longer than half of the read buffer, and one is
 * longer than the whole buffer.
 */
async function write(log: Log, flushed: number): Promise<Value[]> {
  const random = new SeededRandom(5);
  const values: Value[] = [];
  for (let at = 1; at <= ENTRIES; at++) {
    const length = at === 400 ? WINDOW_BYTES + 5 : at % 300 === 0 ? 70_000 : random.below(2500);
    const entry = entryFor(at, at % 6, length);
    log.writer.append([entry], undefined);
    if (at <= flushed && (at % 20 === 0 || at === flushed)) log.writer.flushSync();
    values.push({ ...log.writer.locationOf(index(at)), data: entry.data });
    if (at % 20 === 0) await new Promise((resolve) => setImmediate(resolve));
  }
  return values;
}

/** With `elsewhere`, every fiftieth value is copied to memory outside the copy area. */
function walk(log: Log, values: readonly Value[], elsewhere = true): void {
  const area = new Uint8Array(new SharedArrayBuffer(ROOM_BYTES + WINDOW_BYTES));
  const window = new ValueWindow(log.values, area, ROOM_BYTES);
  for (let i = 0; i < values.length; i++) {
    const { file, offset, data } = values[i]!;
    const at = (i * 37) % 5000;
    const into = elsewhere && i % 50 === 0 ? new Uint8Array(at + data.length) : area;
    window.copyValue(file, offset, data.length, into, at);
    assert.ok(Buffer.from(into.buffer, at, data.length).equals(data), `value ${i}`);
  }
}

test("values are read as written, flushed or not, in any order, and most bypass the cache", async () => {
  const log = await open();
  const values = await write(log, ENTRIES - 30);
  assert.ok(new Set(values.map(({ file }) => file)).size > 2, "several segments");
  const before = log.values.misses;
  walk(log, values, false);
  // The five long values, and the first value of each file.
  assert.ok(log.values.misses - before < 20, `${log.values.misses - before} misses`);
  walk(log, values);
  walk(log, [...values].reverse());
  const random = new SeededRandom(9);
  walk(
    log,
    Array.from({ length: 500 }, () => values[random.below(values.length)]!),
  );
  await log.close();
});

test("a flipped bit causes an error wherever it is", async () => {
  const flip = { file: -1, offset: 0, bit: 0 };
  const log = await open(flip);
  const values = await write(log, ENTRIES);
  const file = values[600]!.file;
  const sealed = values.filter((value) => value.file === file);
  let [tried, refused] = [0, 0];
  for (let i = 3; i < sealed.length; i += 17) {
    const { offset, data } = sealed[i]!;
    if (data.length === 0) continue;
    Object.assign(flip, { file, offset: offset + (i % data.length), bit: i % 8 });
    tried++;
    try {
      // walk() checks the values. A few may still be correct because they are cached.
      walk(log, sealed);
    } catch (error) {
      assert.ok(error instanceof CorruptionError, String(error));
      assert.ok(error.offset <= flip.offset && flip.offset < error.offset + PAGE_BYTES, error.message);
      refused++;
    }
  }
  assert.ok(tried > 10 && refused > 0.8 * tried, `${refused} of ${tried}`);
  await log.close();
});
