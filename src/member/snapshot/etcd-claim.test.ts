// Goal: etcd and Cairn never write to one data directory alternately without an error, even when a start is
// interrupted. Method: a real member on a simulated disk with a data directory of etcd, to which the test adds entries
// as etcd would.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { SimDisk } from "../../sim/disk.ts";
import { encodeMetaPage } from "../../storage/bbolt/meta.ts";
import { BoltFile, bytesSource } from "../../storage/bbolt/reader.ts";
import { EtcdDataError } from "../../storage/etcdfile/import.ts";
import { WalEncoder } from "../../storage/etcdfile/wal-encoder.ts";
import { walName } from "../../storage/etcdfile/wal-reader.ts";
import type { Member } from "../member.ts";
import { bodyOf, DIRECTORY, describe, digest, fill, newDisk, open } from "../testing/snapshots.ts";
import { refuseTwoHistories } from "./etcd-claim.ts";

const MARKER = "/data/member/snap/.touch";
const DATABASE = "/data/member/snap/db";
const FROZEN = `${DATABASE}.frozen-at-import`;
const WAL = `/data/member/wal/${walName(0, 0)}`;

/** The files that etcd left: its database, and a WAL that ends at the same entry. */
type Etcd = { readonly database: Uint8Array; readonly index: number; readonly member: Member };

async function etcdData(): Promise<Etcd> {
  const member = await open(newDisk());
  await fill(member, "k", 5);
  const database = bodyOf(member, "database");
  await member.close();
  return { database, index: member.replica.engine.appliedIndex, member };
}

/** Writes etcd's files, with `more` entries beyond the database and a higher transaction id. */
function place(disk: SimDisk, { database, index, member }: Etcd, transactions = 0, more = 0): void {
  const wal = new WalEncoder({
    nodeId: member.replica.localId,
    clusterId: member.replica.membership.clusterId,
  });
  wal.snapshot({ index: 0, term: 0, confState: undefined });
  for (let at = 1; at <= index + more; at++)
    wal.entry({ index: at, term: at > index ? 5 : 1, type: 0, data: new Uint8Array(0) });
  wal.hardState({ term: 5, vote: member.replica.localId, commit: index + more });
  disk.place(WAL, wal.bytes());
  const file = database.slice();
  const { meta } = new BoltFile(bytesSource(database));
  const transaction = meta.transaction + transactions;
  const id = (transaction % 2) as 0 | 1;
  file.set(encodeMetaPage({ ...meta, transaction }, id), id * meta.pageSize);
  disk.place(DATABASE, file);
}

async function serves(disk: SimDisk, wal = ""): Promise<string> {
  disk.killProcess();
  const member = await open(disk, wal);
  const state = describe(member);
  await member.close();
  return state;
}

async function refusal(disk: SimDisk, wal = ""): Promise<EtcdDataError> {
  disk.killProcess();
  const error = await open(disk, wal).then(
    () => undefined,
    (reason: unknown) => reason,
  );
  assert.ok(error instanceof EtcdDataError, String(error));
  return error;
}

test("a directory taken over from etcd has the marker that stops etcd, and opens again", async () => {
  const etcd = await etcdData();
  const disk = newDisk();
  place(disk, etcd);
  const first = await serves(disk);
  assert.equal(await disk.exists(MARKER), true);
  assert.equal(await serves(disk), first);
});

test("a directory created by Cairn has the marker too, and a database that etcd adds later is detected", async () => {
  const disk = newDisk();
  const state = await serves(disk);
  assert.equal(await disk.exists(MARKER), true);
  place(disk, await etcdData());
  assert.match((await refusal(disk)).message, /two different histories/);
  await disk.attach().remove(DATABASE);
  assert.equal(await serves(disk), state);
});

test("entries that etcd wrote after the import are neither lost nor served: the operator may keep either history", async () => {
  const etcd = await etcdData();
  for (const keep of ["etcd's", "Cairn's"]) {
    const disk = newDisk();
    place(disk, etcd);
    const before = await serves(disk);
    place(disk, etcd, 3, 2);
    const error = await refusal(disk);
    assert.equal(error.kind, "written-by-etcd");
    assert.deepEqual(await refusal(disk), error, "a refusal changes nothing");
    if (keep === "Cairn's") await disk.attach().remove(DATABASE);
    else {
      await disk.attach().rename("/data/member/cairn", "/data/away");
      await disk.attach().rename(MARKER, "/data/marker");
    }
    // The two additional entries are empty.
    assert.equal(await serves(disk), before);
  }
});

test("the imported database is renamed, and a restore of identical files is detected", async () => {
  const etcd = await etcdData();
  const disk = newDisk();
  place(disk, etcd);
  await serves(disk);
  assert.equal(await disk.exists(DATABASE), false);
  place(disk, etcd);
  assert.equal((await refusal(disk)).kind, "written-by-etcd");
});

test("a database that a crash left in place is renamed, also after a defrag, unless it is a different database", async () => {
  const etcd = await etcdData();
  for (const change of ["defrag", "written", "replaced"]) {
    const disk = newDisk();
    place(disk, etcd);
    disk.fault = (kind, path) => (kind === "rename" && path === DATABASE ? "crash" : undefined);
    await assert.rejects(serves(disk));
    disk.fault = undefined;
    disk.restart();
    if (change === "replaced") await disk.attach().rename(MARKER, "/away");
    else place(disk, etcd, 7, change === "written" ? 2 : 0);
    // The tools make the same check, without a start.
    const reader = { disk, digest, lockDatabase: async () => ({ unlock: async () => {} }) };
    const check = refuseTwoHistories(DIRECTORY, { dataDirectory: "/data", walDirectory: "" }, reader);
    await (change === "defrag" ? check : assert.rejects(check, /two different histories/));
    await (change === "defrag" ? serves(disk) : refusal(disk));
    assert.equal(await disk.exists(FROZEN), change === "defrag");
  }
});

test("a member refuses to start without a part of its directory, and starts when it is back", async () => {
  const disk = newDisk();
  const member = await open(disk, "/wal");
  await fill(member, "k", 3);
  await member.close();
  const state = await serves(disk, "/wal");
  for (const wal of ["", "/other"]) assert.match((await refusal(disk, wal)).message, /was in \/wal\/cairn/);
  for (const part of ["/wal/cairn", "/data/member"]) {
    await disk.attach().rename(part, "/away");
    assert.match((await refusal(disk, "/wal")).message, new RegExp(`^${part} is missing`));
    await disk.attach().rename("/away", part);
  }
  assert.equal(await serves(disk, "/wal"), state);
});

test("half of etcd's files, or an unfinished restore, is rejected", async () => {
  const etcd = await etcdData();
  for (const path of [DATABASE, WAL, "/data/proxy", `${MARKER}/snapshot-restore-is-unfinished`]) {
    const disk = newDisk();
    place(disk, etcd);
    if (await disk.exists(path)) await disk.remove(path);
    else await disk.makeDirectory(path);
    assert.equal((await refusal(disk)).kind, "incomplete", path);
  }
});

test("a start that is killed or loses power at any step of the takeover leaves etcd's files unchanged, and the next start completes it", async () => {
  const etcd = await etcdData();
  const whole = newDisk();
  place(whole, etcd);
  /** Numbers of the disk operations that belong to the takeover. */
  const steps: number[] = [];
  let end = 0;
  whole.fault = (kind, path, count) => {
    if (path.includes("ETCD")) end = steps.length + 2;
    if (kind === "rename" || kind === "syncDirectory" || /ETCD|WRITTEN/.test(path)) steps.push(count);
    return undefined;
  };
  const expected = await serves(whole);
  const taken = steps
    .slice(0, end)
    .flatMap((at) => [true, false].map((isPowerLoss) => ({ at, isPowerLoss })));
  for (const { at, isPowerLoss } of taken) {
    const disk = newDisk(undefined, at);
    place(disk, etcd);
    const files = [disk.bytesOf(DATABASE), disk.bytesOf(WAL)];
    let met = false;
    disk.fault = (_kind, _path, count) => {
      if (count !== at) return undefined;
      met = true;
      if (isPowerLoss) return "crash";
      disk.killProcess();
      return undefined;
    };
    await assert.rejects(serves(disk), `the start is cut off at operation ${at}`);
    assert.ok(met);
    disk.fault = undefined;
    disk.restart();
    if (!(await disk.exists(MARKER))) assert.deepEqual([disk.bytesOf(DATABASE), disk.bytesOf(WAL)], files);
    assert.equal(await serves(disk), expected, `after operation ${at}`);
    assert.deepEqual([disk.bytesOf(FROZEN), disk.bytesOf(WAL)], files);
    assert.equal(await disk.exists(MARKER), true);
  }
  assert.ok(end > 21);
});
