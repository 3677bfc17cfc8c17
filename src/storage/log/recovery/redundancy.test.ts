// Goal: no damaged page of an old store costs more than the values on it, and a checkpoint that never reached the disk
// costs nothing. Method: build a store whose first segments are gone, damage it, and compare each row with the model.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { clusterId, index, memberId, term } from "../../../base/brand.ts";
import { equalBytes } from "../../../base/bytes.ts";
import type { FileNumber } from "../../../core/mvcc/contract.ts";
import { nodeClock } from "../../../node/clock.ts";
import { DiskError } from "../../../ports/disk.ts";
import { SimDisk } from "../../../sim/disk.ts";
import { bytesFor, entryFor, LogModel } from "../../../sim/log-model.ts";
import { SeededRandom } from "../../../sim/random.ts";
import { LOG_LIMITS } from "../disk-budget.ts";
import { PAGE_BYTES } from "../files/format.ts";
import { parseName } from "../files/paths.ts";
import type { Log } from "../log.ts";
import { openTestLog } from "../testing/open-test-log.ts";

const directory = "/data";
const identity = { memberId: memberId(11n), clusterId: clusterId(22n) };
const limits = {
  ...LOG_LIMITS,
  segmentBytesFirst: 16 << 10,
  segmentBytesMax: 16 << 10,
  cacheBytesMax: 256 << 10,
  reserveBytes: 0,
  catchUpEntries: 4,
  reclaimSlackBytes: 0,
};

type Page = { readonly name: string; readonly at: number };

class Store {
  readonly disk = new SimDisk({ random: new SeededRandom(1) });
  readonly timers = new Set<() => void>();
  model = new LogModel();
  freeBytes = 1 << 30;
  unreadable: Page | undefined;
  log!: Log;

  async open(): Promise<void> {
    const disk = this.disk.attach();
    const open = disk.open.bind(disk);
    disk.freeBytes = async () => this.freeBytes;
    disk.open = async (path, mode) => {
      const file = await open(path, mode);
      const [read, bad] = [file.read.bind(file), this.unreadable];
      if (bad !== undefined && path.endsWith(bad.name))
        file.read = (into, at) =>
          at < bad.at + PAGE_BYTES && bad.at < at + into.length
            ? Promise.reject(new DiskError("EIO", path, "a bad sector"))
            : read(into, at);
      return file;
    };
    const after = (_: number, callback: () => void) => {
      this.timers.add(callback);
      return { cancel: () => void this.timers.delete(callback) };
    };
    const clock = { ...nodeClock(), now: () => 0, after };
    this.log = await openTestLog({
      directory,
      disk,
      clock,
      expected: identity,
      limits,
      tolerates: "applied entries",
    });
  }

  /** Opens the log, and checks that it has every row, and every value that is not on the `lost` page. */
  async reopen(lost?: Page): Promise<void> {
    await this.open();
    const found = new LogModel();
    await found.restore(this.log);
    assert.deepEqual([found.applied, this.log.hardState?.vote], [this.model.applied, 11n]);
    for (const [key, { main, length }] of this.model.rows) {
      const { file, offset } = found.rows.get(key)!;
      if (
        lost &&
        parseName(lost.name)?.number === file &&
        offset < lost.at + PAGE_BYTES &&
        lost.at < offset + length
      )
        continue;
      assert.ok(
        equalBytes(
          this.log.values.readValue(file as FileNumber, offset, length),
          bytesFor(key, main, length),
        ),
      );
    }
    this.model = found;
  }

  async put(count: number): Promise<void> {
    const { log, model } = this;
    for (let left = count; left > 0; left--) {
      const at = model.applied + 1;
      const entry = entryFor(at, at % 2 === 0 ? at : 1, 300);
      log.writer.append([entry], { term: term(1), vote: 11n, commit: index(at) });
      log.writer.flushSync();
      const { file, offset } = log.writer.locationOf(index(at));
      model.apply(at, entry.data, file, offset);
      await turn();
    }
  }

  async passTime(): Promise<void> {
    const due = [...this.timers];
    this.timers.clear();
    for (const callback of due) callback();
    await turn();
  }

  async names(pattern: RegExp): Promise<string[]> {
    return (await this.disk.list(directory)).filter((name) => pattern.test(name));
  }

  /** Returns a function that undoes the change. */
  change(name: string, damage: (bytes: Uint8Array) => Uint8Array): () => void {
    const path = `${directory}/${name}`;
    const bytes = this.disk.bytesOf(path);
    this.disk.place(path, damage(bytes.slice()));
    return () => this.disk.place(path, bytes);
  }
}

async function youngStore(): Promise<Store> {
  const store = new Store();
  await store.open();
  await store.log.start(identity, () => true);
  await store.put(100);
  return store;
}

async function oldStore(): Promise<Store> {
  const store = await youngStore();
  await store.log.reclaim(store.model, true);
  await store.put(80);
  await store.log.checkpoint(store.model);
  await store.passTime();
  assert.deepEqual(await store.names(/^0+1\./), []);
  return store;
}

const empty = (): Uint8Array => new Uint8Array(0);

for (const kind of ["zeros", "garbage", "EIO"]) {
  test(`a page of ${kind} in any file before the log's tail costs only its own values`, async () => {
    const store = await oldStore();
    const tail = store.log.writer.locationOf(store.log.raft.firstIndex()).file;
    await store.log.close();
    for (const name of await store.names(/./)) {
      if (name.endsWith(".segment") && parseName(name)?.number === tail) continue;
      for (let at = 0; at < store.disk.sizeOf(`${directory}/${name}`); at += PAGE_BYTES) {
        const undo = store.change(name, (bytes) =>
          bytes.fill(kind === "zeros" ? 0 : 0x5a, at, at + PAGE_BYTES),
        );
        if (kind === "EIO") store.unreadable = { name, at };
        await assert.doesNotReject(store.reopen({ name, at }), `${name} at ${at}`);
        await store.log.close();
        undo();
      }
    }
  });
}

test("a start restores the redundancy that it has used, and keeps the damaged image", async () => {
  const store = await oldStore();
  for (const pattern of [/image$/, /footer$|manifest$/, /MANIFEST/, /image$/]) {
    await store.log.close();
    for (const name of await store.names(pattern))
      store.change(name, (bytes) => bytes.fill(0, 0, PAGE_BYTES));
    await store.reopen();
    await store.log.start(identity, () => true);
    if (store.log.checkpointDue) await store.log.checkpoint(store.model);
    await store.passTime();
    assert.equal(await store.log.repair.verifyCheckpoint(async () => true), undefined);
  }
  assert.equal((await store.names(/image\.damaged/)).length, 2);
});

test("a reclaim whose files never reached the disk loses nothing", async () => {
  for (const pattern of [/image/, /run/, /image|run|manifest|footer/i]) {
    const store = await oldStore();
    await store.put(50);
    const before = await store.names(/^\d/);
    await store.log.reclaim(store.model, true);
    await store.log.close();
    for (const name of await store.names(pattern))
      if (!before.includes(name))
        store.change(name, name.endsWith("run") ? (bytes) => bytes.fill(0, 100, 200) : empty);
    await store.reopen();
    await store.log.start(identity, () => true);
    assert.ok(store.log.checkpointDue);
    await store.log.checkpoint(store.model);
    await store.passTime();
    await store.log.close();
    await store.reopen();
    assert.deepEqual([store.log.damageAtOpen.repaired, (await store.names(/image$/)).length], [[], 1]);
  }
});

test("a start does not give up the sources of a damaged new run, even if their log has a hole", async () => {
  const store = await oldStore();
  await store.put(120);
  const [before, segments] = [await store.names(/run/), await store.names(/segment/)];
  await store.log.reclaim(store.model, true);
  await store.log.close();
  for (const name of [segments.at(-4)!, ...(await store.names(/run/))])
    if (!before.includes(name)) store.change(name, (bytes) => bytes.fill(0, PAGE_BYTES, 2 * PAGE_BYTES));
  await assert.rejects(store.open(), /run is corrupt/);
});

test("a damaged new run whose sources are gone is left to the repair of single values", async () => {
  const store = await oldStore();
  await store.put(120);
  const [before, segments] = [await store.names(/run/), await store.names(/segment/)];
  await store.log.reclaim(store.model, true);
  await store.put(1);
  await store.log.checkpoint(store.model);
  await store.log.close();
  await store.disk.attach().remove(`${directory}/${segments.at(-4)}`);
  for (const name of await store.names(/run/))
    if (!before.includes(name)) store.change(name, (bytes) => bytes.fill(0, PAGE_BYTES, 2 * PAGE_BYTES));
  await assert.doesNotReject(store.open());
});

test("a complete log replaces an empty image, and sound records a damaged footer", async () => {
  const store = await youngStore();
  await store.log.checkpoint(store.model);
  await store.log.close();
  for (const name of await store.names(/image|footer/)) store.change(name, empty);
  store.change("0000000001.segment", (bytes) => bytes.fill(0, -40));
  await store.reopen();
  assert.equal(store.log.checkpointMeta, undefined);
});

test("a start never falls back to the state before a snapshot", async () => {
  for (const pattern of [/image/, /manifest/i]) {
    const store = await youngStore();
    await store.log.checkpoint(store.model);
    const before = await store.names(/^\d/);
    store.model.applied = 500;
    await store.log.installSnapshot({ index: index(500), term: term(1), runs: [] }, store.model);
    await store.log.close();
    for (const name of await store.names(pattern)) if (!before.includes(name)) store.change(name, empty);
    await assert.rejects(store.open(), /is corrupt/);
  }
});

test("superseded files do not wait on a disk that is short of space", async () => {
  const store = await oldStore();
  await store.log.checkpoint(store.model);
  assert.equal((await store.names(/image/)).length, 2);
  store.freeBytes = 1000;
  await store.log.checkpoint(store.model);
  assert.equal((await store.names(/image/)).length, 1);
});

test("a stale manifest yields to the copy of a later one", async () => {
  const store = await oldStore();
  const stale = store.disk.bytesOf(`${directory}/MANIFEST`).slice();
  await store.put(50);
  await store.log.reclaim(store.model, true);
  await store.passTime();
  await store.log.close();
  store.change("MANIFEST", () => stale);
  await store.reopen();
  assert.match(store.log.damageAtOpen.repaired.join(), /older than its copy/);
});

test("a stale manifest yields to a snapshot whose image was received before it", async () => {
  const store = await oldStore();
  const { log, model } = store;
  const { image: draft } = log.newState();
  await log.checkpoint(model);
  const stale = store.disk.bytesOf(`${directory}/MANIFEST`).slice();
  model.applied = 500;
  const { image: source, ...meta } = model.checkpoint();
  assert.ok("next" in source && meta.tables instanceof Uint8Array);
  draft.begin({ ...meta, tables: meta.tables });
  for (let chunk = source.next(); chunk !== undefined; chunk = source.next()) draft.add(chunk);
  draft.end();
  const image = await draft.finish();
  const received = { store: model, appliedIndex: index(500), checkpoint: () => ({ ...meta, image }) };
  await log.installSnapshot({ index: index(500), term: term(1), runs: [] }, received);
  await store.passTime();
  await log.close();
  store.change("MANIFEST", () => stale);
  await store.reopen();
  assert.match(store.log.damageAtOpen.repaired.join(), /older than its copy/);
});

test("bytes after the footer of a run cost nothing", async () => {
  const store = await oldStore();
  await store.log.close();
  const [run] = await store.names(/run$/);
  store.change(run!, (bytes) => Buffer.concat([bytes, new Uint8Array(PAGE_BYTES)]));
  await store.reopen();
});
