// Goal: a copy contains the state as of its start, regardless of later writes. Valid records that do not form a
// consistent state are rejected with a reason. Method: change the records of a real copy, one at a time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { putU64 } from "../../storage/log/files/format.ts";
import { encodeDeleteRangeRequest } from "../../wire/generated/etcdserverpb.ts";
import { RequestField } from "../requests/request.ts";
import {
  chunksOf,
  DIRECTORY,
  describe,
  digest,
  fill,
  install,
  newDisk,
  newSnapshots,
  open,
  propose,
  putKeys,
  Raft,
  receivedFiles,
  snapshotOf,
  source,
  stateOn,
  wholeOf,
} from "../testing/snapshots.ts";
import { MAGIC, RECORD_HEAD_BYTES, RecordKind, sealRecord } from "./copy-format.ts";
import { CopyWriter } from "./copy-writer.ts";

test("writes, compaction and reclaim during a copy do not change it", async () => {
  const leader = await open(newDisk());
  await fill(leader, "leader/", 80);
  for (let n = 0; n < 80; n += 2) {
    const deletion = { key: Buffer.from(`leader/${n}`), rangeEnd: new Uint8Array(0), prevKv: false };
    await propose(leader, RequestField.DeleteRange, encodeDeleteRangeRequest(deletion));
  }
  const state = describe(leader);
  const { message } = await snapshotOf(leader, "database");
  const writer = new CopyWriter(leader.replica, digest);
  const chunks: Uint8Array[] = [];
  const { currentRevision } = leader.replica.store;
  for (let chunk = writer.next(); chunk !== undefined; chunk = writer.next()) {
    chunks.push(chunk.slice());
    await putKeys(leader, "late/", 5);
    if (!leader.replica.store.checkpointing) {
      leader.replica.store.compact(currentRevision);
      while (!leader.replica.store.compactSlice(1000, undefined));
      await leader.housekeeping.reclaimNow();
    }
  }
  assert.ok(chunks.length > 6 && leader.replica.store.compactedRevision === currentRevision);
  writer.release();
  await leader.close();
  const disk = newDisk();
  const member = await open(disk);
  const snapshots = newSnapshots(member, disk, new Raft());
  await snapshots.receive(message, chunksOf(Buffer.concat(chunks)));
  await install(snapshots, message);
  assert.equal(describe(member), state);
  member.stop();
  assert.equal(await stateOn(disk), state);
});

test("a page that is damaged on the sender's disk is rejected, and the sender names it at the next attempt", async () => {
  const from = newDisk();
  const leader = await open(from);
  await fill(leader, "leader/", 80);
  const { message } = await snapshotOf(leader, "database");
  const oldest = (await from.list(DIRECTORY)).find((name) => name.endsWith(".segment"));
  const file = await from.open(`${DIRECTORY}/${oldest}`, "write");
  file.writeSync([Buffer.from("bad")], 9000);
  const disk = newDisk();
  const member = await open(disk);
  const snapshots = newSnapshots(member, disk, new Raft());
  const writer = new CopyWriter(leader.replica, digest);
  const body = wholeOf(() => writer.next());
  await assert.rejects(
    snapshots.receive(message, chunksOf(body)),
    /corrupt at offset \d+: the checksum of page /,
  );
  const again = new CopyWriter(leader.replica, digest, true);
  assert.throws(() => wholeOf(() => again.next()), new RegExp(`${oldest} is corrupt at offset 8192: `));
  member.stop();
  leader.stop();
});

/** The records of a copy, each with its kind. */
function recordsOf(body: Uint8Array): { kind: number; bytes: Uint8Array }[] {
  const view = new DataView(body.buffer, body.byteOffset, body.length);
  const records: { kind: number; bytes: Uint8Array }[] = [];
  for (let at = MAGIC.length; at < body.length;) {
    const size = RECORD_HEAD_BYTES + view.getUint32(at + 4, true);
    records.push({
      kind: view.getUint32(at + 8, true),
      bytes: Uint8Array.from(body.subarray(at, at + size)),
    });
    at += size;
  }
  return records;
}

test("a copy of valid records in a wrong order or with wrong content is rejected", async () => {
  const { message, body } = await source("copy");
  const disk = newDisk();
  const member = await open(disk);
  const files = await receivedFiles(disk);
  const snapshots = newSnapshots(member, disk, new Raft());
  const records = recordsOf(body);
  const indexOf = (kind: number): number => records.findIndex((record) => record.kind === kind);
  const [file, pages] = [indexOf(RecordKind.File), indexOf(RecordKind.Pages)];
  const last = file - 1;
  assert.ok(records.length > 8 && records[last]!.kind === RecordKind.Block);
  /** The record with eight bytes of its payload replaced. */
  const changed = (at: number, offset: number, value: number): Uint8Array => {
    const bytes = records[at]!.bytes.slice();
    putU64(bytes, RECORD_HEAD_BYTES + offset, value);
    sealRecord(digest, bytes, records[at]!.kind, bytes.length - RECORD_HEAD_BYTES);
    return bytes;
  };
  const replace = (at: number, ...by: Uint8Array[]): Uint8Array[] => [
    ...records.slice(0, at).map(({ bytes }) => bytes),
    ...by,
    ...records.slice(at + 1).map(({ bytes }) => bytes),
  ];
  for (const [wrong, reason] of [
    [replace(0), "it does not begin with the small tables"],
    [replace(last), "a file record precedes the last row"],
    [replace(last - 1), "checkpoint: "],
    [replace(file), "pages arrived before their file record"],
    [replace(file, changed(file, 0, 4242)), "file 4242 contains no values"],
    [replace(file, records[file]!.bytes, records[file]!.bytes), "or was already received"],
    [replace(file, changed(file, 8, 40)), "invalid file size of 40 bytes"],
    [replace(file, changed(file, 8, 2 ** 40)), "invalid file size of 1099511627776 bytes"],
    [replace(pages), "values are missing"],
    [
      replace(pages, changed(pages, records[pages]!.bytes.length - RECORD_HEAD_BYTES - 8, 1)),
      "the checksum of page ",
    ],
    [replace(pages, changed(pages, 0, 100)), "pages are outside the bounds of their file"],
    [replace(pages, changed(pages, 0, 2 ** 31)), "pages are outside the bounds of their file"],
    [replace(pages, records[pages]!.bytes, records[0]!.bytes), "unexpected record of type 1"],
  ] as const) {
    const refused = snapshots.receive(message, chunksOf(Buffer.concat([MAGIC, ...wrong])));
    await assert.rejects(refused, (error: Error) => {
      assert.match(error.message, /^the copy is corrupt at offset \d+: /);
      return error.message.includes(reason) || assert.fail(`${error.message} does not say: ${reason}`);
    });
  }
  assert.deepEqual(await receivedFiles(disk), files);
  await snapshots.receive(
    message,
    chunksOf(Buffer.concat(replace(0, records[0]!.bytes).toSpliced(0, 0, MAGIC))),
  );
  member.stop();
});
