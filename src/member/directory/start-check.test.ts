// Goal: a member only serves from a log that is its own, up to date and complete. Method: a real member on a simulated
// disk, whose files the test copies and truncates.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { SimDisk } from "../../sim/disk.ts";
import { DIRECTORY, describe, fill, newDisk, open, putKeys } from "../testing/snapshots.ts";
import { MARKER } from "./layout.ts";
import { stampsIn } from "./start-stamp.ts";

async function serves(disk: SimDisk, wal = ""): Promise<string> {
  const member = await open(disk, wal);
  const state = describe(member);
  await member.close();
  return state;
}

/** Saves a directory's files. Returns a function that writes them into a directory without deleting existing files. */
async function copyOf(disk: SimDisk, from: string): Promise<(to: string, target?: SimDisk) => void> {
  const files = (await disk.list(from)).map(
    (name) => [name, Buffer.from(disk.bytesOf(`${from}/${name}`))] as const,
  );
  return (to, target = disk) => {
    for (const [name, bytes] of files) target.place(`${to}/${name}`, bytes);
  };
}

test("a log may move, but the copy that stays behind is rejected", async () => {
  const disk = newDisk();
  await serves(disk, "/old");
  (await copyOf(disk, "/old/cairn"))("/new/cairn");
  const putMarker = await copyOf(disk, `/data/${MARKER}`);
  await serves(disk, "/new");
  putMarker(`/data/${MARKER}`);
  await assert.rejects(serves(disk, "/old"), /is an older copy/);
  await serves(disk, "/new");
});

test("a log that was copied to a --wal-dir is not started without the flag", async () => {
  const disk = newDisk();
  await serves(disk);
  (await copyOf(disk, DIRECTORY))("/wal/cairn");
  await serves(disk, "/wal");
  await assert.rejects(serves(disk), /is an older copy/);
});

test("a new --wal-dir is refused until the log has been moved there", async () => {
  const disk = newDisk();
  const state = await serves(disk);
  await assert.rejects(serves(disk, "/wal"), /data is in .* start without --wal-dir/);
  (await copyOf(disk, DIRECTORY))("/wal/cairn");
  assert.equal(await serves(disk, "/wal"), state);
});

test("another member's log is rejected until the operator chooses it, and so is a second log", async () => {
  const disk = newDisk();
  await serves(disk, "/wal");
  await disk.attach().rename((await stampsIn(disk, "/wal/cairn"))[0]!.path, "/wal/cairn/START-9-OF-1");
  await disk.attach().syncDirectory("/wal/cairn");
  await assert.rejects(serves(disk, "/wal"), /does not belong to the data directory/);
  await disk.attach().remove((await stampsIn(disk, `/data/${MARKER}`))[0]!.path);
  await disk.attach().syncDirectory(`/data/${MARKER}`);
  await serves(disk, "/wal");
  (await copyOf(disk, "/wal/cairn"))(DIRECTORY);
  await serves(disk);
  await assert.rejects(serves(disk, "/wal"), /two logs/);
});

test("a copy written over the log gives its own keys at a raised revision, and never a mix of both", async () => {
  for (const keys of [1, 40, 200]) {
    for (const isRestarted of [false, true]) {
      const disk = newDisk();
      await serves(disk);
      const member = await open(disk);
      await fill(member, "old", 5);
      const copied = member.replica.store.keysAlive;
      const put = await copyOf(disk, DIRECTORY);
      await putKeys(member, "new", keys);
      const [newest, revision] = [describe(member), member.replica.store.currentRevision];
      await member.close();
      if (isRestarted) await serves(disk);
      put(DIRECTORY);
      const started = await open(disk);
      const { keysAlive, compactedRevision } = started.replica.store;
      if (isRestarted || describe(started) !== newest)
        assert.deepEqual([keysAlive, compactedRevision > revision], [copied, true]);
      await started.close();
    }
  }
});

test("a segment that is truncated before the first flush mark does not start a new member", async () => {
  const [disk, killed] = [newDisk(), newDisk()];
  const member = await open(disk);
  await fill(member, "k", 3);
  (await copyOf(disk, DIRECTORY))(DIRECTORY, killed);
  await member.close();
  const path = `${DIRECTORY}/0000000001.segment`;
  killed.place(path, killed.bytesOf(path).slice(0, 100));
  await assert.rejects(serves(killed), /is corrupt/);
});

test("no new member starts inside member/, beside etcd's snapshots, or on gardener's volume", async () => {
  for (const [path, text] of [
    ["/data/snap/db", /not a data directory/],
    ["/data/member/snap/1-1.snap", /a member has run here/],
    ["/safe_guard", /etcd-backup-restore/],
  ] as const) {
    const disk = newDisk();
    disk.place(path, new Uint8Array(1));
    await assert.rejects(serves(disk), text);
  }
});

test("a directory that has lost everything but its markers is not new", async () => {
  const disk = newDisk();
  await serves(disk);
  for (const name of await disk.list(DIRECTORY))
    if (/^(\d|MANIFEST|FLUSHED)/.test(name)) await disk.attach().remove(`${DIRECTORY}/${name}`);
  await disk.attach().syncDirectory(DIRECTORY);
  await assert.rejects(serves(disk), /all segments are missing/);
});
