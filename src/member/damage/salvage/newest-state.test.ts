// Goal: whatever is damaged, a salvage gives a state that really existed, apart from the keys that it names. Method: the
// files of a killed member are damaged, and the result is compared with a model of every revision.
import assert from "node:assert/strict";
import { test } from "node:test";
import { latin1FromBytes } from "../../../base/bytes.ts";
import type { Slot } from "../../../core/mvcc/contract.ts";
import { newSlotList } from "../../../core/mvcc/slot-list.ts";
import { fuzzRuns, IS_LONG_FORM } from "../../../node/testing/fuzz-runs.ts";
import { compare, deleteRequest, op, putRequest } from "../../../sim/client.ts";
import type { SimDisk } from "../../../sim/disk.ts";
import { SeededRandom } from "../../../sim/random.ts";
import { started } from "../../../sim/testing/cluster.ts";
import { BoltWriter } from "../../../storage/bbolt/writer.ts";
import { PAGE_BYTES } from "../../../storage/log/files/format.ts";
import {
  CompareResult,
  CompareTarget,
  encodeCompactionRequest,
  encodeDeleteRangeRequest,
  encodeTxnRequest,
} from "../../../wire/generated/etcdserverpb.ts";
import { RequestField } from "../../requests/request.ts";
import { stoppedBuckets } from "../../snapshot/backup.ts";
import { clock, DIRECTORY, digest, newDisk, propose, seed, wholeOf } from "../../testing/snapshots.ts";
import { moveLog } from "../rebuild/set-aside.ts";
import { NoStateError, salvageMember } from "./newest-state.ts";

const DIRECTORIES = { dataDirectory: "/data", walDirectory: "", learnersMax: 1 };
const ALL = Uint8Array.of(0);

/** A single member, with the state of each of its revisions. A value begins with its revision. */
async function newStore() {
  const cluster = await started(1, { catchUpEntries: 20 });
  const { member, disk } = await cluster.leader();
  const [random, states] = [new SeededRandom(seed), [new Map<string, string>(), new Map<string, string>()]];
  const send = (field: RequestField, body: Uint8Array) =>
    cluster.finish("a write", propose(member, field, body));
  const update = (key: string, value: string, read: number) =>
    send(
      RequestField.Txn,
      encodeTxnRequest({
        compare: [compare(key, CompareTarget.MOD, CompareResult.EQUAL, { case: "modRevision", value: read })],
        success: [op.put(putRequest(key, value))],
        failure: [],
      }),
    );
  return {
    states,
    cluster,
    async write(count: number, keys: number): Promise<void> {
      for (let n = 0; n < count; n++) {
        const [state, key] = [new Map(states.at(-1)), `k${random.below(keys)}`];
        const read = Number.parseInt(state.get(key) ?? "0", 10);
        if (n % 10 === 9 && state.delete(key))
          await send(RequestField.DeleteRange, encodeDeleteRangeRequest(deleteRequest(key)));
        else {
          state.set(key, `${states.length} <${states.length}>`.padEnd(200 + random.below(200), key));
          await update(key, state.get(key)!, read);
          if (read > 30 && n % 5 === 0) await update(key, "the loser of a conflict", read);
        }
        states.push(state);
      }
    },
    checkpoint: () => cluster.finish("a checkpoint", member.housekeeping.checkpointNow()),
    async reclaim(): Promise<void> {
      await send(
        RequestField.Compaction,
        encodeCompactionRequest({ revision: states.length - 20, physical: false }),
      );
      await cluster.pass(2000);
      await cluster.finish("a reclaim", member.housekeeping.reclaimNow());
      await cluster.pass(30_000);
    },
    files: () =>
      new Map(
        [...disk.inodes.keys()]
          .filter((path) => path.startsWith(DIRECTORY))
          .map((path) => [path, disk.bytesOf(path)]),
      ),
  };
}

async function oldStore() {
  const store = await newStore();
  for (let round = 0; round < 3; round++) {
    await store.write(IS_LONG_FORM ? 1000 : 150, IS_LONG_FORM ? 1000 : 150);
    await store.reclaim();
  }
  const checkpointed = store.states.length - 1;
  await store.write(40, 150);
  assert.match([...store.files().keys()].join(), /\.run/);
  return { ...store, checkpointed };
}

function diskWith(files: Iterable<[string, Uint8Array]>): SimDisk {
  const disk = newDisk();
  for (const [path, bytes] of files) disk.place(path, bytes);
  return disk;
}

function withoutValueOf(revision: number, files: Map<string, Uint8Array>): SimDisk {
  for (const bytes of files.values()) {
    const at = Buffer.from(bytes).indexOf(`<${revision}>`);
    if (at >= 0) bytes.fill(0, at, at + 100);
  }
  return diskWith(files);
}

function salvage(disk: SimDisk, keepsLaterWrites = false) {
  return salvageMember({ ...DIRECTORIES, keepsLaterWrites }, { disk, digest, clock }, async (state, loss) => {
    const [{ store, reader }, rows, keys] = [state, newSlotList(), new Map<string, string>()];
    store.range(ALL, ALL, store.currentRevision, Number.MAX_SAFE_INTEGER, rows);
    for (const slot of [...rows.slots.subarray(0, rows.length)] as Slot[]) {
      const value = reader.readValue(store.fileOf(slot), store.offsetOf(slot), store.valueLengthOf(slot));
      keys.set(latin1FromBytes(store.keyOf(slot)), latin1FromBytes(value));
    }
    // A snapshot also reads the history, and throws if an unreadable value is left in it.
    const writer = new BoltWriter(stoppedBuckets(state), { chunkBytes: 64 << 10 });
    while (!writer.plan(1000));
    wholeOf(() => writer.next());
    return { keys, ...loss };
  });
}

async function checkedSalvage(disk: SimDisk, states: readonly Map<string, string>[], what = "") {
  const found = await salvage(disk);
  const expected = new Map(states[found.revision]);
  for (const key of found.unreadableKeys) assert.ok(expected.delete(key), `${what}: ${key} did not exist`);
  assert.deepEqual(found.keys, expected, `${what}: a value is wrong`);
  assert.ok(found.isEndUnknown || found.highestRevision >= states.length - 1, `${what}: a loss is not named`);
  return found;
}

test("a zeroed page of any file costs only its values, or the revisions since the checkpoint", async (context) => {
  const { files, states, checkpointed } = await oldStore();
  const worst = { pages: 0, keys: 0, revisions: 0 };
  for (const [path, bytes] of files()) {
    const last = Math.floor(bytes.findLastIndex((byte) => byte !== 0) / PAGE_BYTES);
    for (let page = 0; page <= last; page++) {
      if (!IS_LONG_FORM && page % 3 !== 0 && page !== last) continue;
      const [what, zeroed] = [
        `page ${page} of ${path}`,
        bytes.slice().fill(0, page * PAGE_BYTES, (page + 1) * PAGE_BYTES),
      ];
      const { revision, unreadableKeys } = await checkedSalvage(
        diskWith(files().set(path, zeroed)),
        states,
        what,
      );
      assert.ok(revision >= (path.endsWith(".segment") ? checkpointed : states.length - 1), what);
      assert.ok(unreadableKeys.length <= (/\.(run|segment)$/.test(path) ? PAGE_BYTES / 200 + 2 : 0), what);
      worst.pages++;
      worst.keys = Math.max(worst.keys, unreadableKeys.length);
      worst.revisions = Math.max(worst.revisions, states.length - 1 - revision);
    }
  }
  assert.ok(worst.keys > 0 && worst.revisions > 0);
  context.diagnostic(
    `${states.at(-1)!.size} keys at revision ${states.length - 1}; largest loss: ${JSON.stringify(worst)}`,
  );
});

test("no value is wrong when several files are missing, short, empty or give I/O errors", async () => {
  const [{ files, states }, random] = [await oldStore(), new SeededRandom(seed)];
  for (let run = 0; run < fuzzRuns({ short: 20, long: 100 }); run++) {
    const [damaged, failing] = [files(), new Set<string>()];
    for (const [path, bytes] of files()) {
      const [kind, at] = [path.endsWith(".image") ? -1 : random.below(10), random.below(bytes.length + 1)];
      if (kind === 0) damaged.delete(path);
      if (kind === 1 || kind === 2) damaged.set(path, bytes.slice(0, kind === 1 ? 0 : at));
      if (kind === 3) damaged.set(path, bytes.fill(0, at, at + 2 * PAGE_BYTES));
      if (kind === 4) failing.add(path);
    }
    const disk = diskWith(damaged);
    disk.fault = (_, path) => (failing.has(path) ? { code: "EIO" } : undefined);
    await checkedSalvage(disk, states, `run ${run}`);
  }
  const withoutCheckpoint = diskWith([...files()].filter(([path]) => !path.endsWith(".image")));
  await assert.rejects(salvage(withoutCheckpoint), NoStateError);
  assert.match((await salvage(withoutCheckpoint, true)).notes.join(), /most of the store/);
});

test("writes behind a gap are named, also in a set-aside log, and are applied on request", async () => {
  const { write, files, states } = await newStore();
  await write(80, 5);
  const disk = withoutValueOf(5, files());
  await moveLog(disk, DIRECTORIES, 2);
  const { revision, laterKeys } = await checkedSalvage(disk, states);
  assert.deepEqual([revision, laterKeys], [4, ["k0", "k1", "k2", "k3", "k4"]]);
  assert.deepEqual((await salvage(disk, true)).keys, states.at(-1));

  const withoutFirstWrite = await salvage(withoutValueOf(2, files()));
  assert.deepEqual([withoutFirstWrite.keys, withoutFirstWrite.gap?.isCrossed], [states.at(-1), true]);
});

test("after five minutes, a hole in the log of a quiet store costs no later write", async () => {
  const { write, files, states, cluster } = await newStore();
  await write(9, 1000);
  await cluster.pass(305_000);
  assert.equal((await checkedSalvage(withoutValueOf(3, files()), states)).revision, 10);
});

test("a key keeps its flushed value if a power cut keeps the checkpoint but not the newest value", async () => {
  const { write, files, states, cluster, checkpoint } = await newStore();
  await write(5, 1);
  await cluster.pass(5000);
  await write(3, 1);
  await checkpoint();
  await cluster.pass(1);
  const damaged = files();
  withoutValueOf(8, damaged);
  const { revision, unreadableKeys } = await checkedSalvage(withoutValueOf(9, damaged), states);
  assert.deepEqual([revision, unreadableKeys], [7, []]);
});

test("a checkpoint that a kill has left unfinished is no damage", async () => {
  const store = await newStore();
  await store.write(20, 20);
  const withoutManifest = store.files();
  await store.checkpoint();
  const files = store.files();
  const [path, bytes] = [...files].findLast(([name]) => name.endsWith(".image"))!;
  for (const length of [0, bytes.length / 2]) {
    const unfinished = [path.replace(/\d{3}\.image$/, "999.image"), bytes.slice(0, length)] as [
      string,
      Uint8Array,
    ];
    for (const others of [files, withoutManifest])
      assert.deepEqual((await checkedSalvage(diskWith([...others, unfinished]), store.states)).damage, []);
  }
});

test("a run without a footer is no damage if the manifest does not list it", async () => {
  const store = await oldStore();
  const files = store.files();
  const [path, bytes] = [...files].findLast(([name]) => name.endsWith(".run"))!;
  files.set(path.replace(/\d{3}\.run$/, "999.run"), bytes.slice(0, 81));
  assert.deepEqual((await checkedSalvage(diskWith(files), store.states)).damage, []);
  for (const name of files.keys()) if (/manifest$/i.test(name)) files.delete(name);
  assert.match(
    (await checkedSalvage(diskWith(files), store.states)).damage.join(),
    /999\.run has lost its footer/,
  );
});
