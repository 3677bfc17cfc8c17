// Goal: the reader reports the same values as the member, changes nothing, and never mistakes an unreadable directory
// for an empty one. Method: a simulated member's files on the real disk, intact and with each file corrupted in turn.
// It needs its own process, because one test looks at the open files of this one.

import assert from "node:assert/strict";
import * as fs from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { DATABASE, MARKER } from "../../../member/directory/layout.ts";
import { bodyOf, DIRECTORY, fill, newDisk, open } from "../../../member/testing/snapshots.ts";
import { tryLockDatabase } from "../../../node/database-lock.ts";
import { nodeDisk } from "../../../node/disk.ts";
import { lockFile } from "../../../node/disk-lock.ts";
import { guardedDisk } from "../../../node/guarded/disk.ts";
import { linuxOnly, posixOnly } from "../../../node/testing/other-systems.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { WalEncoder } from "../../../storage/etcdfile/wal-encoder.ts";
import { walName } from "../../../storage/etcdfile/wal-reader.ts";
import { CompareTarget, createCompare, createPutRequest } from "../../../wire/generated/etcdserverpb.ts";
import {
  createInternalRaftRequest,
  encodeInternalRaftRequest,
} from "../../../wire/generated/raft-internal.ts";
import { chooseCopy } from "../copies/choice.ts";
import { searchCopies } from "../copies/inventory.ts";
import { inspectBeforeChange } from "./guards.ts";
import { inspectDirectory } from "./inspect.ts";
import { deletedFileOf } from "./use.ts";

const top = temporaryDirectory();
const place = (dataDirectory: string) => ({ dataDirectory, walDirectory: "" });
const inspect = (directory: string) => inspectDirectory(place(directory));

type Files = Record<string, Uint8Array | undefined>;

function directoryOf(files: Files): string {
  const directory = temporaryDirectory();
  for (const [name, bytes] of Object.entries(files)) {
    fs.mkdirSync(dirname(join(directory, name)), { recursive: true });
    if (bytes !== undefined) fs.writeFileSync(join(directory, name), bytes);
  }
  return directory;
}

/** The files of a member with 5 keys at revision 6. */
async function memberFiles(end: "killed" | "stopped"): Promise<Files> {
  const disk = newDisk();
  const member = await open(disk);
  await fill(member, "k", 5);
  if (end === "stopped") await member.close();
  const files: Files = { [`${MARKER}/none`]: undefined };
  for (const name of await disk.list(DIRECTORY))
    files[`member/cairn/${name}`] = Buffer.from(disk.bytesOf(`${DIRECTORY}/${name}`));
  if (end === "killed") await member.close();
  return files;
}

for (const end of ["killed", "stopped"] as const) {
  test(`a ${end} member is read without changes, and is never reported intact with wrong values`, async () => {
    const files = await memberFiles(end);
    const directory = directoryOf(files);
    const times = () =>
      fs
        .readdirSync(directory, { recursive: true })
        .map((name) => fs.statSync(`${directory}/${name}`).ctimeMs);
    const before = times();
    const { condition, revision, keys, members, memberId } = await inspect(directory);
    assert.deepEqual([condition, revision, keys, members?.map(({ id }) => id)], ["whole", 6, 5, [memberId]]);
    assert.deepEqual(times(), before);
    for (const [name, bytes] of Object.entries(files)) {
      if (bytes === undefined) continue;
      for (const spoilt of [undefined, bytes.subarray(0, 100), Buffer.alloc(bytes.length, 7)]) {
        const facts = await inspect(directoryOf({ ...files, [name]: spoilt }));
        assert.ok(
          facts.condition === "whole" ? facts.keys === 5 : facts.problem,
          `${name}, ${spoilt?.length}: ${facts.condition}`,
        );
      }
    }
  });
}

test("the identity and the members are still reported if a value is damaged", async () => {
  const files = await memberFiles("stopped");
  const bytes = (Object.values(files) as (Buffer | undefined)[]).find((each) => each?.includes("k-1k-1"))!;
  bytes[bytes.indexOf("k-1k-1")]! ^= 1;
  const { condition, members, memberId, hasDamagedValues } = await inspect(directoryOf(files));
  assert.deepEqual([condition, members?.map(({ id }) => id)], ["damaged", [memberId]]);
  assert.equal(hasDamagedValues, true);
});

test("etcd's log is applied beyond its database, with the values of that database", async () => {
  // With a single key, the bucket is stored inline.
  for (const count of [1, 60]) {
    const member = await open(newDisk());
    await fill(member, "k", count);
    const [database, index] = [bodyOf(member, "database"), member.replica.engine.appliedIndex];
    await member.close();
    const wal = new WalEncoder({ nodeId: 1n, clusterId: 2n });
    wal.snapshot({ index, term: 2, confState: undefined });
    wal.hardState({ term: 2, vote: 1n, commit: index });
    const value = Buffer.from("k-0".repeat(40));
    const compare = [
      {
        ...createCompare(),
        target: CompareTarget.VALUE,
        key: Buffer.from("k0"),
        targetUnion: { case: "value", value } as const,
      },
    ];
    const put = { ...createPutRequest(), key: Buffer.from("new") };
    const success = [{ request: { case: "requestPut", value: put } as const }];
    const data = encodeInternalRaftRequest({
      ...createInternalRaftRequest(),
      txn: { compare, success, failure: [] },
    });
    wal.entry({ term: 2, index: index + 1, type: 0, data });
    const facts = await inspect(
      directoryOf({ [DATABASE]: database, [`member/wal/${walName(0, 0)}`]: wal.bytes() }),
    );
    assert.deepEqual([facts.problem, facts.keys, facts.lastIndex], [undefined, count + 1, index + 1]);
    await assert.rejects(inspectBeforeChange(place(directoryOf({ [DATABASE]: database }))), /--wal-dir/);
    const both = await inspect(directoryOf({ ...(await memberFiles("stopped")), [DATABASE]: database }));
    assert.match(both.problem!, /two different histories/);
  }
});

test(
  "absent, empty, in-use and unreadable directories are distinguished",
  linuxOnly("/proc and flock(1)"),
  async () => {
    assert.equal((await inspect(join(top, "none"))).condition, "absent");
    assert.equal((await inspect(directoryOf({}))).condition, "empty");
    const directory = directoryOf(await memberFiles("stopped"));
    const lock = await nodeDisk().lock(`${directory}/member/cairn/LOCK`);
    await assert.rejects(inspectBeforeChange(place(directory)), /is in use/);
    await lock.unlock();
    const isRoot = process.geteuid?.() === 0;
    fs.chmodSync(directory, 0);
    if (isRoot) process.seteuid?.(65534);
    try {
      const { condition, use, keys } = await inspect(directory);
      assert.deepEqual([condition, use.state, keys], ["unreadable", "unknown", undefined]);
      await assert.rejects(inspectBeforeChange(place(directory)), /sudo/);
    } finally {
      if (isRoot) process.seteuid?.(0);
      fs.chmodSync(directory, 0o700);
    }
  },
);

test(
  "new files belong to the owner of the directory, also under root",
  posixOnly("file owners"),
  async () => {
    const directory = directoryOf({});
    if (process.geteuid?.() === 0) fs.chownSync(directory, 65534, 65534);
    const file = await guardedDisk((await inspect(directory)).owner).open(`${directory}/note`, "create");
    await file.close();
    assert.equal(fs.statSync(file.path).uid, fs.statSync(directory).uid);
  },
);

test("no command changes a directory through flags that name the wrong place", async () => {
  const files = await memberFiles("stopped");
  const other = `${directoryOf(files)}/member`;
  await assert.rejects(inspectBeforeChange(place(other)), /not a data directory/);
  const dataDirectory = directoryOf({ [`${MARKER}/START-1-OF-1`]: new Uint8Array(0) });
  await assert.rejects(
    inspectBeforeChange({ dataDirectory, walDirectory: other }),
    /does not belong to the data directory/,
  );
});

test("a starting member waits while a reader probes the lock", linuxOnly("/proc and flock(1)"), async () => {
  const path = `${directoryOf({ LOCK: new Uint8Array(0) })}/LOCK`;
  const probe = tryLockDatabase(path, "shared")!;
  const start = lockFile(path);
  await probe.unlock();
  await (await start).unlock();
});

test(
  "a database that its running etcd keeps writing is busy, and one that stays the same is damaged",
  linuxOnly("/proc and flock(1)"),
  async () => {
    const wal = new WalEncoder({ nodeId: 1n, clusterId: 2n });
    wal.snapshot({ index: 0, term: 0, confState: undefined });
    const directory = directoryOf({
      [DATABASE]: Buffer.alloc(16384, 7),
      [`member/wal/${walName(0, 0)}`]: wal.bytes(),
    });
    const path = join(directory, DATABASE);
    const lock = tryLockDatabase(path, "exclusive")!;
    let seconds = 0;
    // Each read of the directory looks at the settings, so this write falls into every read.
    const written = {
      ...place(directory),
      get settings() {
        fs.utimesSync(path, ++seconds, seconds);
        return undefined;
      },
    };
    try {
      const { condition, memberId } = await inspectDirectory(written);
      assert.deepEqual([condition, memberId], ["busy", 1n]);
      assert.equal((await inspect(directory)).condition, "damaged");
      fs.truncateSync(path, 2 ** 30);
      const before = seconds;
      assert.equal((await inspectDirectory(written)).condition, "busy");
      assert.equal(seconds - before, 1, "a large database is read only once");
      assert.equal((await inspect(directory)).condition, "damaged");
    } finally {
      await lock.unlock();
    }
    assert.equal((await inspectDirectory(written)).condition, "damaged");
  },
);

test(
  "every spare copy is found, and one is proposed only if it is intact, of this member, and safe from other users",
  posixOnly("file modes"),
  async () => {
    const own = join(temporaryDirectory(), "etcd");
    const files = await memberFiles("stopped");
    for (const suffix of [".bak", ".open", ".broken"]) fs.renameSync(directoryOf(files), own + suffix);
    fs.chmodSync(`${own}.open`, 0o777);
    const log = `${own}.broken/member/cairn`;
    for (const name of fs.readdirSync(log)) fs.truncateSync(join(log, name), 10);
    const [url] = (await inspect(`${own}.bak`)).members![0]!.peerUrls;
    const backups = temporaryDirectory();
    fs.cpSync(`${own}.bak/member`, `${own}/member.bak`, { recursive: true });
    const member = { dataDirectory: own, walDirectory: "" };
    const find = async (...directories: string[]) => {
      const { copies, skipped } = await searchCopies({ member, directories, root: backups }, 600_000);
      assert.deepEqual(skipped, []);
      return copies;
    };
    const found = await find();
    const suffixes = found.map(({ path }) => path.slice(own.length)).sort();
    assert.deepEqual(suffixes, [".bak", ".broken", ".open", "/member.bak"]);
    const intact = found.filter((one) => one.intact).map(({ revision, lastRow }) => [revision, lastRow]);
    assert.deepEqual(intact, [[6, "6.0"], intact[0]], "a renamed member is read like a data directory");
    const nested = ["2027/01/member", "2027/01/snapshot.db", "etcd.tar.gz", "a/b/c/d/cp1.xz"].map((name) =>
      join(backups, name),
    );
    for (const folder of ["2027/01", "a/b/c/d", "store/timelines"])
      fs.mkdirSync(join(backups, folder), { recursive: true });
    fs.renameSync(`${own}/member.bak`, nested[0]!);
    for (const path of [...nested.slice(1), join(backups, "2027/01/mail.db.gz")])
      fs.writeFileSync(path, gzipSync(""));
    fs.writeFileSync(nested[3]!, Buffer.from("fd377a585a00", "hex"));
    fs.writeFileSync(nested[1]!, Buffer.alloc(4096 + 32));
    const paths = (await find(backups)).map(({ path }) => path).filter((path) => path.startsWith(backups));
    assert.deepEqual(
      paths.sort(),
      [join(backups, "2027/01"), ...nested.slice(1), join(backups, "store")].sort(),
    );
    fs.symlinkSync("unmounted", join(backups, "link"));
    const { skipped } = await searchCopies({ member, directories: [backups], root: backups }, 600_000);
    assert.deepEqual(
      skipped.map(({ path }) => path),
      [join(backups, "link")],
    );
    fs.renameSync(nested[1]!, join(own, "snapshot.db"));
    assert.ok((await find()).some(({ path }) => path === join(own, "snapshot.db")));
    fs.rmSync(`${own}.open`, { recursive: true });
    const left = await find();
    assert.equal(chooseCopy(left, { peerUrls: [url!] })?.isProposed, true);
    assert.equal(chooseCopy(left, { peerUrls: ["http://10.9.9.9:2380"] })?.isProposed, false);
  },
);

test("a deleted database is reported, unless its successor is open too", linuxOnly("/proc"), (t) => {
  const path = join(directoryOf({ [DATABASE]: undefined }), DATABASE);
  const hold = (): void => {
    const file = fs.openSync(path, "w");
    t.after(() => fs.closeSync(file));
  };
  hold();
  assert.equal(deletedFileOf(process.pid), undefined);
  fs.rmSync(path);
  assert.equal(deletedFileOf(process.pid), `${path} (deleted)`);
  hold();
  assert.equal(deletedFileOf(process.pid), undefined);
});
