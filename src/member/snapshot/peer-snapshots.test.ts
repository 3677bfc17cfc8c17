// Goal: a leader's snapshot replaces a member's state completely or not at all, despite damaged bodies, disk errors and
// power losses. Method: a real member on a simulated disk; the test acts as raft. It sends bodies in both formats:
// complete, truncated, or with flipped bits. The power fails at each disk operation in turn.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Index, Term } from "../../base/brand.ts";
import { type Message, newSnapshot } from "../../core/raft/message.ts";
import type { SimDisk } from "../../sim/disk.ts";
import { database, TABLES, v2Store } from "../../storage/etcdfile/testing/database.ts";
import {
  createPutRequest,
  encodeDeleteRangeRequest,
  encodePutRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { RequestField } from "../requests/request.ts";
import {
  chunksOf,
  DIRECTORY,
  describe,
  FORMS,
  fill,
  install,
  newDisk,
  newSnapshots,
  open,
  propose,
  putKeys,
  Raft,
  receivedFiles,
  seed,
  snapshotOf,
  source,
  stateOn,
} from "../testing/snapshots.ts";
import { MAGIC } from "./copy-format.ts";
import type { PeerSnapshots } from "./peer-snapshots.ts";

for (const form of FORMS)
  test(`a snapshot replaces the state of a running member, now and after a restart (${form})`, async () => {
    const { message, body, state } = await source(form);
    const disk = newDisk();
    const member = await open(disk);
    await fill(member, "old/", 10);
    const raft = new Raft();
    const snapshots = newSnapshots(member, disk, raft);
    await snapshots.receive(message, chunksOf(body));
    await install(snapshots, message);
    assert.equal(describe(member), state);
    const { index, term } = message.snapshot!.metadata;
    assert.equal(member.replica.log.raft.firstIndex(), index + 1);
    assert.equal(member.replica.log.raft.term(index), term);
    member.stop();
    assert.equal(await stateOn(disk), state);
  });

for (const form of FORMS)
  test(`a second snapshot replaces the first, and the log continues after it (${form})`, async () => {
    const leader = await open(newDisk());
    await fill(leader, "leader/", 20);
    const first = await snapshotOf(leader, form);
    for (let n = 0; n < 20; n++) {
      const request = { ...createPutRequest(), key: Buffer.from(`later/${n}`), value: Buffer.alloc(3000, n) };
      await propose(leader, RequestField.Put, encodePutRequest(request));
    }
    const second = await snapshotOf(leader, form);
    const state = describe(leader);
    await leader.close();
    const disk = newDisk();
    const member = await open(disk);
    const raft = new Raft();
    const snapshots = newSnapshots(member, disk, raft);
    for (const { message, body } of [first, second]) {
      await snapshots.receive(message, chunksOf(body));
      await install(snapshots, message);
    }
    const { index, term } = second.message.snapshot!.metadata;
    const entry = { term, index: (index + 1) as Index, type: 0 as const, data: new Uint8Array(0) };
    member.replica.log.writer.append([entry], { term: term as Term, vote: 0n, commit: index });
    member.replica.log.writer.flushSync();
    assert.equal(member.replica.log.raft.lastIndex(), index + 1);
    member.stop();
    assert.equal(await stateOn(disk), state);
    const reopened = await open(disk);
    assert.ok(reopened.replica.log.raft.lastIndex() > index);
    reopened.stop();
  });

for (const form of FORMS)
  for (const job of ["reclaimNow", "checkpointNow"] as const)
    test(`a snapshot that waits behind another one and ${job} keeps its values (${form})`, async () => {
      const leader = await open(newDisk());
      await fill(leader, "leader/", 5);
      const first = await snapshotOf(leader, form);
      await putKeys(leader, "later/", 5);
      const second = await snapshotOf(leader, form);
      const state = describe(leader);
      await leader.close();
      const disk = newDisk();
      const member = await open(disk);
      const snapshots = newSnapshots(member, disk, new Raft());
      const later = newSnapshots(member, disk, new Raft());
      await snapshots.receive(first.message, chunksOf(first.body));
      await later.receive(second.message, chunksOf(second.body));
      // Raft starts the second installation from this callback, while the first one still deletes the old files.
      await new Promise((resolve) =>
        snapshots.install(first.message.snapshot!, () =>
          resolve(Promise.all([member.housekeeping[job](), install(later, second.message)])),
        ),
      );
      assert.equal(describe(member), state);
      member.stop();
      assert.equal(await stateOn(disk), state);
    });

for (const form of FORMS)
  test(`after a power loss a restart finds the old state or the new one, and the new one after the installation (${form})`, async () => {
    const { message, body, state } = await source(form, 30);
    for (let operation = 1; ; operation++) {
      const disk = newDisk(Number.POSITIVE_INFINITY, seed + operation);
      const member = await open(disk);
      await fill(member, "old/", 5);
      const before = describe(member);
      const from = disk.operations;
      disk.fault = (_kind, _path, count) => (count === from + operation ? "crash" : undefined);
      const snapshots = newSnapshots(member, disk, new Raft());
      const watch = { over: false };
      const outcome = await Promise.race([receiveAndInstall(snapshots, message, body), crashed(disk, watch)]);
      watch.over = true;
      const cut = disk.crashed;
      disk.crash();
      disk.fault = undefined;
      member.stop();
      const found = await stateOn(disk);
      if (cut) assert.ok(found === before || found === state, `operation ${operation}: ${found}`);
      else {
        assert.deepEqual([outcome, found], ["installed", state]);
        assert.ok(operation > 20, `${operation} operations were cut`);
        break;
      }
    }
  });

/** Never resolves after a power loss. */
async function receiveAndInstall(
  snapshots: PeerSnapshots,
  message: Message,
  body: Uint8Array,
): Promise<string> {
  try {
    await snapshots.receive(message, chunksOf(body));
  } catch {
    return "refused";
  }
  await install(snapshots, message);
  return "installed";
}

function crashed(disk: SimDisk, watch: { over: boolean }): Promise<string> {
  return new Promise((resolve) => {
    const check = (): void => {
      if (disk.crashed) setImmediate(() => resolve("crashed"));
      else if (!watch.over) setImmediate(check);
    };
    check();
  });
}

for (const form of FORMS)
  test(`a truncated or damaged body is rejected with the reason, and leaves no files (${form})`, async () => {
    const { message, body } = await source(form);
    const disk = newDisk();
    const member = await open(disk);
    await fill(member, "old/", 5);
    const before = describe(member);
    const files = await receivedFiles(disk);
    const snapshots = newSnapshots(member, disk, new Raft());
    for (let length = 0; length < body.length; length += 4096) {
      const cut = body.subarray(0, length);
      await assert.rejects(snapshots.receive(message, chunksOf(cut)), /corrupt at offset \d+: /);
    }
    // Every byte of a copy has a checksum. In a database only the page headers can be checked.
    const first = form === "copy" ? 0 : 2 * 4096 + 8;
    for (let at = first; at < body.length; at += form === "copy" ? 61 : 4096) {
      const broken = Buffer.from(body);
      broken[at]! ^= 0xff;
      await assert.rejects(snapshots.receive(message, chunksOf(broken)), /corrupt at offset \d+: /);
    }
    await assert.rejects(
      snapshots.receive(message, brokenOff(body)),
      /connection lost/,
      "an error of the network is passed on",
    );
    assert.deepEqual(await receivedFiles(disk), files);
    assert.equal(describe(member), before);
    member.stop();
  });

async function* brokenOff(body: Uint8Array): AsyncGenerator<Uint8Array> {
  yield body.subarray(0, 6000);
  throw new Error("connection lost");
}

test("a bit that the disk flips in a received database is detected, and leaves no files", async () => {
  const { message, body } = await source("database", 40);
  for (let at = seed % 97; at < body.length; at += Math.ceil(body.length / 8)) {
    const disk = newDisk();
    const member = await open(disk);
    await fill(member, "old/", 5);
    const before = describe(member);
    let damaged = false;
    disk.fault = (kind, path) => {
      if (kind === "read" && !damaged && path.endsWith(".snap.db.tmp")) {
        damaged = true;
        disk.flipBit(path, at, at % 8);
      }
      return undefined;
    };
    const snapshots = newSnapshots(member, disk, new Raft());
    await assert.rejects(snapshots.receive(message, chunksOf(body)), /the data read from disk differs/);
    assert.equal(describe(member), before);
    assert.ok(!(await disk.list(DIRECTORY)).some((name) => name.endsWith(".tmp")));
    member.stop();
  }
});

for (const form of FORMS)
  test(`a body whose last entry differs from its message's is rejected (${form})`, async () => {
    const { message, body } = await source(form, 10);
    const disk = newDisk();
    const member = await open(disk);
    const snapshots = newSnapshots(member, disk, new Raft());
    const { metadata, data } = message.snapshot!;
    const other = {
      ...message,
      snapshot: newSnapshot(metadata.index + 1, metadata.term, metadata.confState, data),
    };
    await assert.rejects(
      snapshots.receive(other, chunksOf(body)),
      /the (database|copy) ends at entry \d+, its snapshot at/,
    );
    member.stop();
  });

for (const form of FORMS)
  test(`a full device rejects a snapshot and keeps its data (${form})`, async () => {
    const { message, body } = await source(form);
    const disk = newDisk(64 << 20);
    const member = await open(disk);
    await fill(member, "old/", 5);
    const before = describe(member);
    const files = await receivedFiles(disk);
    const snapshots = newSnapshots(member, disk, new Raft());
    disk.capacityBytes = disk.usedBytes + (8 << 20);
    await assert.rejects(snapshots.receive(message, chunksOf(body)), /no space left on the device/);
    assert.deepEqual(await receivedFiles(disk), files);
    assert.equal(describe(member), before);
    disk.capacityBytes = Number.POSITIVE_INFINITY;
    await snapshots.receive(message, chunksOf(body));
    member.stop();
  });

for (const form of FORMS)
  test(`a snapshot that raft does not accept is deleted (${form})`, async () => {
    const { message, body } = await source(form);
    const disk = newDisk();
    const member = await open(disk);
    const files = await receivedFiles(disk);
    const raft = new Raft();
    raft.takes = false;
    const snapshots = newSnapshots(member, disk, raft);
    await snapshots.receive(message, chunksOf(body));
    assert.deepEqual(await receivedFiles(disk), files);
    raft.takes = true;
    await snapshots.receive(message, chunksOf(body));
    assert.notDeepEqual(await receivedFiles(disk), files, "this one is kept");
    await snapshots.receive(message, chunksOf(body));
    await install(snapshots, message);
    member.stop();
  });

for (const form of FORMS)
  test(`the newer of two concurrent snapshots wins (${form})`, async () => {
    const { message, body } = await source(form);
    const disk = newDisk();
    const member = await open(disk);
    const snapshots = newSnapshots(member, disk, new Raft());
    const { metadata, data } = message.snapshot!;
    const older = {
      ...message,
      snapshot: newSnapshot(metadata.index - 1, metadata.term, metadata.confState, data),
    };
    const first = snapshots.receive(older, chunksOf(body, 100));
    const failed = assert.rejects(first, /a newer snapshot is being received/);
    await assert.doesNotReject(snapshots.receive(message, chunksOf(body)));
    await failed;
    member.stop();
  });

for (const form of FORMS)
  test(`values longer than a chunk, empty ones and deleted keys arrive (${form})`, async () => {
    const leader = await open(newDisk());
    await fill(leader, "leader/", 5);
    for (const [key, bytes] of [
      ["long/1", 300_000],
      ["empty", 0],
      ["long/2", 1_000_000],
      ["short", 1],
    ] as const) {
      const request = { ...createPutRequest(), key: Buffer.from(key), value: Buffer.alloc(bytes, key) };
      await propose(leader, RequestField.Put, encodePutRequest(request));
    }
    const deletion = { key: Buffer.from("leader/1"), rangeEnd: new Uint8Array(0), prevKv: false };
    await propose(leader, RequestField.DeleteRange, encodeDeleteRangeRequest(deletion));
    const { message, body } = await snapshotOf(leader, form);
    const state = describe(leader);
    await leader.close();
    const disk = newDisk();
    const member = await open(disk);
    const snapshots = newSnapshots(member, disk, new Raft());
    await snapshots.receive(message, chunksOf(body));
    await install(snapshots, message);
    assert.equal(describe(member), state);
    member.stop();
    assert.equal(await stateOn(disk), state);
  });

test("a snapshot cancels one that is being received only if it is newer", async () => {
  const { message, body } = await source("copy", 1);
  const disk = newDisk();
  const member = await open(disk);
  const snapshots = newSnapshots(member, disk, new Raft());
  const { metadata, data } = message.snapshot!;
  const first = snapshots.receive(message, chunksOf(body));
  const later = newSnapshot(metadata.index + 1, metadata.term, metadata.confState, data);
  await Promise.all(
    [message, { ...message, term: message.term - 1, snapshot: later }].map((other) =>
      assert.rejects(snapshots.receive(other, chunksOf(body)), /a snapshot of entry \d+ is being received/),
    ),
  );
  await first;
  member.stop();
});

test("a snapshot is rejected if it has keys of the v2 API, or a newer format", async () => {
  const { message, body } = await source("copy", 1);
  const disk = newDisk();
  const member = await open(disk);
  const snapshots = newSnapshots(member, disk, new Raft());
  const { term, confState } = message.snapshot!.metadata;
  const fromEtcd = (...keys: string[]): Promise<void> =>
    snapshots.receive(
      { ...message, snapshot: newSnapshot(TABLES.consistentIndex, term, confState, v2Store(...keys)) },
      chunksOf(database({ ...TABLES, clusterVersion: "3.5.0" })),
    );
  await assert.rejects(fromEtcd("mine"), /holds 1 key of the v2 API/);
  await fromEtcd();
  const newer = Buffer.from(body);
  newer[MAGIC.length - 1]!++;
  await assert.rejects(snapshots.receive(message, chunksOf(newer)), /^Error: the copy .*format/);
  await snapshots.receive(message, chunksOf(body));
  member.stop();
});
