// Goal: the jobs that replace files of a running log lose no value: the repair of a damaged page, the return of deleted
// files, and erasure. A checkpoint keeps the entries that other members need. Method: a filled log on the simulated
// disk. After each job the power fails, and the log must start with all values.
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, index, memberId, term } from "../../base/brand.ts";
import { latin1FromBytes } from "../../base/bytes.ts";
import type { FileNumber } from "../../core/mvcc/contract.ts";
import { nodeDigest } from "../../node/digest.ts";
import { SimDisk } from "../../sim/disk.ts";
import { bytesFor, entryFor, LogModel } from "../../sim/log-model.ts";
import type { SeededRandom } from "../../sim/random.ts";
import { forEachSeed } from "../../sim/testing/seeds.ts";
import { LOG_LIMITS } from "./disk-budget.ts";
import { CorruptionError } from "./errors.ts";
import { HEADER_BYTES, PAGE_BYTES } from "./files/format.ts";
import type { Log } from "./log.ts";
import { patchPages, readFromRecord } from "./repair/bad-page.ts";
import { flush, openTestLog } from "./testing/open-test-log.ts";

const directory = "/data";
const identity = { memberId: memberId(11n), clusterId: clusterId(22n) };
const CATCH_UP_ENTRIES = 5;
const limits = {
  ...LOG_LIMITS,
  segmentBytesFirst: 16 << 10,
  segmentBytesMax: 16 << 10,
  cacheBytesMax: 256 << 10,
  reserveBytes: 0,
  catchUpEntries: CATCH_UP_ENTRIES,
  supersededMillis: 0,
};
const never = (): boolean => false;

class Filled {
  readonly disk: SimDisk;
  readonly model = new LogModel();
  /** The start of every value that was ever written, by the index of its entry. */
  readonly written = new Map<number, string>();
  readonly #random: SeededRandom;
  log!: Log;

  constructor(random: SeededRandom) {
    this.#random = random;
    this.disk = new SimDisk({ random });
  }

  /** The values are in runs, in sealed segments and in the current one, and none is in the cache. */
  static async open(random: SeededRandom): Promise<Filled> {
    const filled = new Filled(random);
    await filled.restart();
    await filled.write(30);
    await filled.log.reclaim(filled.model, true);
    await filled.write(20);
    await filled.log.checkpoint(filled.model);
    await filled.restart();
    return filled;
  }

  async restart(): Promise<void> {
    this.disk.crash();
    await this.log?.close();
    this.disk.restart();
    this.log = await openTestLog({ directory, disk: this.disk.attach(), expected: identity, limits });
    await this.log.start(identity);
  }

  async write(count: number): Promise<void> {
    for (let left = count; left > 0; left--) {
      const at = this.model.applied + 1;
      const key = this.#random.below(20);
      const entry = entryFor(at, key, this.#random.between(100, 2000));
      this.log.writer.append([entry], { term: term(1), vote: 11n, commit: index(at) });
      await flush(this.log);
      const { file, offset } = this.log.writer.locationOf(entry.index);
      this.model.apply(at, entry.data, file, offset);
      this.written.set(at, latin1FromBytes(entry.data.subarray(0, 40)));
    }
  }

  async survivesPowerLoss(): Promise<void> {
    await this.restart();
    const restored = new LogModel();
    await restored.restore(this.log);
    assert.deepEqual(restored.rows, this.model.rows);
    assert.equal(restored.wrongRow(this.log), undefined);
    await this.log.close();
  }
}

test("a damaged page is found, is never served, and loses no value once its bytes are replaced", async () => {
  await forEachSeed({ short: 5, long: 300 }, async (random) => {
    const filled = await Filled.open(random);
    const { log, disk, model } = filled;
    const sealed = log.repair.files.filter((each) => each.sealed);
    const [key, row] = random.pick(
      [...model.rows].filter(([, { file }]) => sealed.some(({ number }) => number === file)),
    );
    const file = sealed.find(({ number }) => number === row.file)!;
    const damaged = row.offset + random.below(row.length);
    disk.flipBit(file.disk.path, damaged, random.below(8));
    for (const each of log.repair.files) await log.repair.verify(each, async () => true);
    assert.deepEqual(
      log.repair.files.filter(({ damage }) => damage !== undefined),
      [file],
    );
    assert.deepEqual([...file.damage!.badPages], [Math.floor(damaged / PAGE_BYTES)]);
    assert.equal(await readFromRecord(file, row, nodeDigest()), undefined);
    const sound = bytesFor(key, row.main, row.length);
    await patchPages(
      file,
      file.damage!,
      { span: row, candidates: [new Uint8Array(row.length)] },
      nodeDigest(),
    );
    assert.throws(
      () => log.values.readValue(row.file as FileNumber, row.offset, row.length),
      CorruptionError,
    );
    assert.ok(log.repair.mayEvacuate(file, model.applied));
    await log.repair.evacuate(file, model, never);
    assert.ok(log.repair.files.includes(file), "the file stays while a value is only there");
    await patchPages(
      file,
      file.damage!,
      { span: row, candidates: [new Uint8Array(row.length), sound] },
      nodeDigest(),
    );
    assert.equal(model.wrongRow(log), undefined);
    await log.repair.evacuate(file, model, never);
    assert.ok(!log.repair.files.includes(file));
    await filled.survivesPowerLoss();
  });
});

test("deleted files are noticed and written again, and an emptied directory only on request", async () => {
  await forEachSeed({ short: 4, long: 200 }, async (random) => {
    const filled = await Filled.open(random);
    const { log, disk, model } = filled;
    const { names } = log.repair;
    assert.ok((await names.areNamed()) && names.wereFlushedNamed());
    const current = log.repair.files.find(({ sealed }) => !sealed)!.disk.path;
    for (const path of [...disk.inodes.keys()])
      if (path === current || (random.once(2) && !path.endsWith("FLUSHED"))) await disk.remove(path);
    log.writer.append([], log.hardState);
    if (random.once(2)) log.writer.flushSync();
    else await flush(log);
    assert.deepEqual([await names.areNamed(), names.wereFlushedNamed()], [false, false]);
    await log.repair.restoreFiles(model, false);
    assert.ok(await names.areNamed());
    await filled.write(3);
    if (random.once(2)) {
      await log.checkpoint(model);
      for (const path of [...disk.inodes.keys()]) await disk.remove(path);
      await log.repair.restoreFiles(model, false);
      assert.deepEqual(await disk.list(directory), []);
      await log.repair.restoreFiles(model, true);
    }
    await filled.survivesPowerLoss();
  });
});

test("a directory that has become another log's is never changed", async () => {
  await forEachSeed({ short: 1, long: 10 }, async (random) => {
    const { log, disk, model } = await Filled.open(random);
    for (const path of [...disk.inodes.keys()]) disk.place(path, Uint8Array.of(7));
    const before = [...disk.inodes];
    await log.repair.restoreFiles(model, true);
    await log.checkpoint(model);
    await log.close();
    assert.deepEqual([...disk.inodes], before);
  });
});

test("after an erasure no file has an overwritten entry, and every live value remains", async () => {
  await forEachSeed({ short: 2, long: 100 }, async (random) => {
    const filled = await Filled.open(random);
    const { log, disk, model } = filled;
    await filled.write(random.below(10));
    const left = (await log.beginErasure(model))!;
    assert.ok(left() > 0);
    await log.reclaim(model, false);
    assert.equal(left(), 0);
    const all = [...disk.inodes.keys()].map((path) => latin1FromBytes(disk.bytesOf(path))).join("");
    assert.deepEqual(
      [...filled.written].filter(([, start]) => all.includes(start)),
      [],
    );
    for (const { kind, number, dataEnd } of log.repair.files)
      if (kind === "run") assert.equal(dataEnd - HEADER_BYTES, model.liveBytesOf(number));
    await filled.survivesPowerLoss();
  });
});

test("a checkpoint keeps the entries for slow followers, and those after a snapshot in transit", async () => {
  await forEachSeed({ short: 1, long: 50 }, async (random) => {
    const filled = await Filled.open(random);
    const { log, model } = filled;
    const startAfterCheckpoint = async (): Promise<number> => {
      await filled.write(random.between(CATCH_UP_ENTRIES + 1, 15));
      await log.reclaim(model, true);
      return log.raft.firstIndex() - 1;
    };
    const sent = model.appliedIndex;
    const release = log.keepEntriesAfter(sent);
    assert.equal(await startAfterCheckpoint(), sent);
    release();
    assert.equal(await startAfterCheckpoint(), model.applied - CATCH_UP_ENTRIES);
    log.dropEntriesUpTo(index(model.applied + 100));
    assert.equal(await startAfterCheckpoint(), model.applied);
    await filled.survivesPowerLoss();
  });
});
