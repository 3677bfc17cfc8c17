// Goal: a directory of etcd 3.5 has the members that etcd 3.5 itself would find, whatever its database says, and keys of
// the v2 API are never dropped silently. Method: directories with the faults seen in etcd 3.5.16 and 3.4.23 are
// inspected and imported. Damaged directories are salvaged, and compared with the writes that made them.
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { compareSync } from "bcryptjs";
import { memberId } from "../../../base/brand.ts";
import { concatBytes, copyBytes, EMPTY, utf8ToBytes } from "../../../base/bytes.ts";
import { memoryQuotaUsed } from "../../../core/apply/memory-quota.ts";
import type { ClusterMember, MemberChange } from "../../../core/cluster/membership.ts";
import { DATABASE, MARKER } from "../../../member/directory/layout.ts";
import { memberChangeEntry } from "../../../member/membership/member-change.ts";
import {
  chunksOf,
  install,
  newDisk,
  newSnapshots,
  open,
  Raft,
  source,
} from "../../../member/testing/snapshots.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { DiskError } from "../../../ports/disk.ts";
import { decodeMeta, encodeMetaPage, type Meta } from "../../../storage/bbolt/meta.ts";
import { BoltFile, bucketName, bytesSource } from "../../../storage/bbolt/reader.ts";
import { bucketOfRows, type Row } from "../../../storage/bbolt/rows.ts";
import { BoltWriter } from "../../../storage/bbolt/writer.ts";
import type { BackendTables } from "../../../storage/etcdfile/backend.ts";
import { backendBuckets } from "../../../storage/etcdfile/backend-writer.ts";
import { readEtcdDataDir } from "../../../storage/etcdfile/import.ts";
import { encodeRevision } from "../../../storage/etcdfile/key-row.ts";
import { encodeSnapFile, snapDatabaseName, snapName } from "../../../storage/etcdfile/snap-file.ts";
import { encodeV2Store } from "../../../storage/etcdfile/v2-store.ts";
import { WalEncoder } from "../../../storage/etcdfile/wal-encoder.ts";
import { walName } from "../../../storage/etcdfile/wal-reader.ts";
import { CompareTarget, createCompare, createPutRequest } from "../../../wire/generated/etcdserverpb.ts";
import { encodeKeyValue } from "../../../wire/generated/mvccpb.ts";
import {
  createInternalRaftRequest,
  encodeInternalRaftRequest,
  type InternalRaftRequest,
} from "../../../wire/generated/raft-internal.ts";
import { EntryType } from "../../../wire/generated/raftpb.ts";
import { salvageEtcd } from "./etcd-salvage/current-keys.ts";
import { inspectDirectory } from "./inspect.ts";
import { salvagedKeys } from "./testing/salvaged-keys.ts";

type Logged = { readonly type: EntryType; readonly data: Uint8Array };
type Files = Record<string, Uint8Array>;

const added = (n: number, isLearner = false): ClusterMember => ({
  id: memberId(BigInt(n)),
  peerUrls: [`http://m${n}:2380`],
  isLearner,
  name: "",
  clientUrls: [],
});
const started = (n: number): ClusterMember => ({
  ...added(n),
  name: `m${n}`,
  clientUrls: [`http://m${n}:2379`],
});
const change = (what: MemberChange): Logged => ({
  type: EntryType.EntryConfChange,
  data: memberChangeEntry(what),
});
const add = (n: number, isLearner = false) => change({ kind: "add", member: added(n, isLearner) });

function v2(method: string, path: string, value = "", more: readonly number[] = []): Logged {
  const text = (tag: number, each: string) => [Uint8Array.of(tag, each.length), utf8ToBytes(each)];
  const fields = [Uint8Array.of(0x08, 7), ...text(0x12, method), ...text(0x1a, path), ...text(0x22, value)];
  return { type: EntryType.EntryNormal, data: concatBytes([...fields, Uint8Array.from(more)]) };
}
const RECURSIVE = [0x60, 1];
const IF_INDEX = [0x38, 9];
const publish = (n: number) =>
  v2(
    "PUT",
    `/0/members/${n}/attributes`,
    JSON.stringify({ name: `m${n}`, clientURLs: [`http://m${n}:2379`] }),
  );

/** A cluster that has grown by a learner. The addition of a second learner was logged, but rejected. */
const GROWN = [
  add(1),
  publish(1),
  add(2, true),
  add(3, true),
  publish(2),
  change({ kind: "promote", id: memberId(2n) }),
];

function database(tables: Partial<BackendTables>, rows: readonly Row[] = []): Uint8Array {
  const all: BackendTables = {
    consistentIndex: 0,
    term: 1,
    confState: undefined,
    scheduledCompactRevision: undefined,
    finishedCompactRevision: undefined,
    storageVersion: undefined,
    // No client URLs, a learner that was promoted, and a member of the cluster before a restore.
    members: [added(1), added(2, true), started(9)],
    removed: [],
    clusterVersion: "3.5.0",
    downgrade: undefined,
    leases: [],
    alarms: [],
    authEnabled: undefined,
    authRevision: 1,
    users: [],
    roles: [],
    ...tables,
  };
  const writer = new BoltWriter(backendBuckets(all, bucketOfRows(utf8ToBytes("key"), rows).rows));
  while (!writer.plan(1000));
  const chunks: Uint8Array[] = [];
  for (let chunk = writer.next(); chunk !== undefined; chunk = writer.next()) chunks.push(copyBytes(chunk));
  return concatBytes(chunks);
}

function storeOf(members: readonly ClusterMember[], keys: readonly string[] = []): Uint8Array {
  const store = JSON.parse(encodeV2Store(members, [], "3.5.0"));
  const leaves = Object.fromEntries(keys.map((key) => [key, { Value: "x", Children: null }]));
  store.Root.Children["1"].Children = { app: { Children: leaves } };
  return utf8ToBytes(JSON.stringify(store));
}

/** `stores` has the content of the .snap files, by index. */
function filesOf(
  log: readonly Logged[],
  tables: Partial<BackendTables> = {},
  stores: Record<number, Uint8Array> = {},
): Files {
  const files: Files = { [DATABASE]: database({ consistentIndex: log.length, ...tables }) };
  const wal = new WalEncoder({ nodeId: 1n, clusterId: 7n });
  wal.snapshot({ index: 0, term: 0, confState: undefined });
  for (const [at, entry] of log.entries()) wal.entry({ ...entry, index: at + 1, term: 1 });
  wal.hardState({ term: 1, vote: 1n, commit: log.length });
  for (const [index, data] of Object.entries(stores)) {
    const metadata = { index: Number(index), term: 1, confState: undefined };
    wal.snapshot(metadata);
    files[`member/snap/${snapName(1, metadata.index)}`] = encodeSnapFile({ data, metadata });
  }
  return { ...files, [`member/wal/${walName(0, 0)}`]: wal.bytes() };
}

function directoryOf(files: Files): string {
  const dataDirectory = temporaryDirectory();
  for (const [name, bytes] of Object.entries(files)) {
    fs.mkdirSync(dirname(join(dataDirectory, name)), { recursive: true });
    fs.writeFileSync(join(dataDirectory, name), bytes);
  }
  return dataDirectory;
}

function inspect(files: Files) {
  return inspectDirectory({ dataDirectory: directoryOf(files), walDirectory: "" });
}

function diskOf(files: Files) {
  const disk = newDisk();
  for (const [name, bytes] of Object.entries(files)) disk.place(`/data/${name}`, bytes);
  return disk;
}

async function assertRefused(files: Files, message: RegExp): Promise<void> {
  const disk = diskOf(files);
  await assert.rejects(open(disk), { kind: "unsupported", message });
  assert.deepEqual(
    [await disk.exists(`/data/${DATABASE}`), await disk.exists(`/data/${MARKER}`)],
    [true, false],
  );
}

test("the members of etcd 3.5 come from its log, wherever its database ends", async () => {
  for (let consistentIndex = 1; consistentIndex <= GROWN.length; consistentIndex++) {
    const { condition, members, uncarried } = await inspect(filesOf(GROWN, { consistentIndex }));
    assert.deepEqual([condition, members, uncarried], ["whole", [started(1), started(2)], undefined]);
  }
});

test("the term comes from the log, because the etcdctl of 3.4 restores a database with its old term", async () => {
  const disk = diskOf(filesOf([add(1)], { term: 9 }, { 1: storeOf([started(1)]) }));
  const { term, close } = await readEtcdDataDir(disk, "/data");
  await close();
  assert.equal(term, 1);
});

test("an import of etcd 3.5 does not wait for members that only the database lists", async () => {
  const member = await open(diskOf(filesOf([...GROWN, change({ kind: "remove", id: memberId(2n) })])));
  const { membership } = member.replica;
  assert.deepEqual([membership.members().map(({ id }) => id), membership.removed], [[1n], [2n]]);
  await member.close();
});

test("the newest intact .snap file is the base of the members", async () => {
  const nothing = { type: EntryType.EntryNormal, data: EMPTY };
  const stores = { 1: storeOf([started(1)]), 2: storeOf([started(1), added(2)]) };
  const files = filesOf([nothing, add(2), publish(2)], {}, stores);
  assert.deepEqual((await inspect(files)).members, [started(1), started(2)]);
  files[`member/snap/${snapName(1, 2)}`] = Uint8Array.of(1, 2, 3);
  assert.deepEqual((await inspect(files)).members, [started(1), started(2)]);
});

test("a damaged directory of etcd 3.5 also has the members of its log", async () => {
  const files = filesOf([...GROWN, v2("PUT", "/0/members/1/attributes", "{")], {
    consistentIndex: GROWN.length,
  });
  const { condition, members } = await inspect(files);
  assert.deepEqual([condition, members], ["damaged", [started(1), started(2)]]);
});

test("the members of etcd 3.6 come from its database", async () => {
  const tables = { clusterVersion: "3.6.0", storageVersion: "3.6.0", members: [started(1)] };
  assert.deepEqual((await inspect(filesOf(GROWN, tables))).members, [started(1)]);
});

test("keys of the v2 API leave a directory whole, and prevent its import until they are deleted", async () => {
  const log = [add(1), v2("PUT", "/1/c", "x"), v2("DELETE", "/1/c", "", IF_INDEX)];
  const stores = { 1: storeOf([started(1)], ["a", "b"]) };
  for (const consistentIndex of [1, 3]) {
    const files = filesOf(log, { consistentIndex }, stores);
    const { condition, uncarried } = await inspect(files);
    assert.deepEqual([condition, uncarried], ["whole", "3 keys of the v2 API"]);
    await assertRefused(files, /holds 3 keys of the v2 API, such as "\/app\/a".*--enable-v2/);
  }
  const emptied = [...log, v2("DELETE", "/1/c"), v2("DELETE", "/1/app", "", RECURSIVE)];
  const files = filesOf(emptied, { consistentIndex: 1 }, stores);
  assert.equal((await inspect(files)).uncarried, undefined);
  await (await open(diskOf(files))).close();
});

test("a directory that etcd 3.5 never ran on can be inspected, but not imported", async () => {
  const files = filesOf(
    [add(1), publish(1)],
    { term: 0, clusterVersion: "3.4.0" },
    { 2: utf8ToBytes(encodeV2Store([started(1)], [], "3.4.0")) },
  );
  const { condition, members, lastTerm } = await inspect(files);
  assert.deepEqual([condition, members, lastTerm], ["whole", [started(1)], 1]);
  await assertRefused(files, /last written by etcd 3\.4.*Upgrade etcd to 3\.5/);
});

test("an unhashed password in a WAL of etcd 3.4 is no damage, and still works after a salvage", async () => {
  const authUserAdd = { name: "u", password: "secret", hashedPassword: "", options: undefined };
  const data = encodeInternalRaftRequest({ ...createInternalRaftRequest(), authUserAdd });
  const files = filesOf([add(1), { type: EntryType.EntryNormal, data }], { consistentIndex: 1 });
  const facts = await inspect(files);
  assert.equal(facts.condition, "whole");
  await salvageEtcd(facts.logDirectory!, { ...facts, learnersMax: 1, note() {} }, async ({ tables }) =>
    assert.ok(compareSync("secret", Buffer.from(tables.access.store.state.users[0]!.password).toString())),
  );
});

test("a snapshot from a leader of etcd 3.5 has the members of its v2 store, and must have no v2 keys", async () => {
  const { message } = await source("database", 5);
  const { metadata } = message.snapshot!;
  const body = database({ consistentIndex: metadata.index });
  const disk = newDisk();
  const member = await open(disk);
  const snapshots = newSnapshots(member, disk, new Raft());
  const members = [started(1), started(2)];
  message.snapshot = { metadata, data: storeOf(members, ["a"]) };
  await assert.rejects(snapshots.receive(message, chunksOf(body)), /holds 1 key of the v2 API/);
  message.snapshot = { metadata, data: storeOf(members) };
  await snapshots.receive(message, chunksOf(body));
  await install(snapshots, message);
  assert.deepEqual(member.replica.membership.members(), members);
  member.stop();
});

const WAL = `member/wal/${walName(0, 0)}`;
/** Entry n makes revision n, by creating the key `k<n>`. */
const LAST = 60;
const revisions = (first: number, last: number) =>
  Array.from({ length: last - first + 1 }, (_, at) => first + at);
/** The only value that needs overflow pages. */
const LARGE = 70;
const textAt = (n: number) => `<${n}>`.padEnd(n === LARGE ? 10_000 : 600, "v");
const putAt = (n: number) => ({ key: utf8ToBytes(`k${n}`), value: utf8ToBytes(textAt(n)), lease: 0n });
const keysUpTo = (last: number) => new Map(revisions(2, last).map((n) => [`k${n}`, textAt(n)]));
const salvaged = (files: Files) => salvagedKeys(directoryOf(files));

function databaseUpTo(last: number, tables: Partial<BackendTables> = {}): Buffer {
  const rows = revisions(2, last).map((n) => ({
    key: encodeRevision(n, 0),
    value: encodeKeyValue({ ...putAt(n), createRevision: n, modRevision: n, version: 1 }),
  }));
  return Buffer.from(database({ consistentIndex: last, term: 2, clusterVersion: "3.6.0", ...tables }, rows));
}

function walOf(first: number, last = LAST, snapshot = { index: first - 1, term: 2 }): Buffer {
  const wal = new WalEncoder({ nodeId: 1n, clusterId: 7n });
  wal.snapshot({ ...snapshot, confState: undefined });
  for (const index of revisions(first, last)) {
    const data = encodeInternalRaftRequest({
      ...createInternalRaftRequest(),
      put: { ...createPutRequest(), ...putAt(index) },
    });
    wal.entry({ ...(index === 1 ? add(1) : { type: EntryType.EntryNormal, data }), index, term: 2 });
    wal.hardState({ term: 2, vote: 1n, commit: index });
  }
  return Buffer.from(wal.bytes());
}

function withoutPageOf(n: number, bytes: Buffer): Buffer {
  const start = bytes.indexOf(`<${n}>`) & ~4095;
  return bytes.fill(0, start, start + 4096);
}

function withFlipIn(n: number, bytes: Buffer): Buffer {
  bytes[bytes.indexOf(`<${n}>`) + 9]! ^= 1;
  return bytes;
}

test("a salvage loses nothing that the database or the WAL still has", async () => {
  const cases: Record<string, Files> = {
    "no WAL": { [DATABASE]: databaseUpTo(LAST) },
    "no database": { [WAL]: walOf(1) },
    "a wrong checksum": { [DATABASE]: databaseUpTo(50), [WAL]: withFlipIn(30, walOf(10)) },
    "a missing segment": {
      [DATABASE]: databaseUpTo(50),
      [WAL]: walOf(1, 20),
      [`member/wal/${walName(2, 40)}`]: walOf(40, LAST, { index: 0, term: 0 }),
    },
    "a page of each": { [DATABASE]: withoutPageOf(20, databaseUpTo(55)), [WAL]: withoutPageOf(42, walOf(5)) },
    "a wrong value": { [DATABASE]: withFlipIn(30, databaseUpTo(50)), [WAL]: walOf(10) },
    "no meta page": { [DATABASE]: databaseUpTo(50).fill(0, 0, 8192), [WAL]: walOf(40) },
    "stale rows": { [DATABASE]: databaseUpTo(47, { consistentIndex: 50 }), [WAL]: walOf(10) },
    "a stale index": { [DATABASE]: databaseUpTo(50, { consistentIndex: 47 }), [WAL]: walOf(10) },
    "a received snapshot": {
      [DATABASE]: EMPTY,
      [`member/snap/${snapDatabaseName(50)}`]: databaseUpTo(50),
      [WAL]: walOf(51),
    },
  };
  for (const [name, files] of Object.entries(cases)) {
    const { keys, loss } = await salvaged(files);
    assert.deepEqual([keys, loss?.revision, loss?.laterKeys], [keysUpTo(LAST), LAST, []], name);
  }
});

test("a salvage ends at a hole in the WAL, and names the later keys", async () => {
  const { keys, loss } = await salvaged({
    [DATABASE]: databaseUpTo(20),
    [WAL]: withoutPageOf(40, walOf(10)),
  });
  assert.ok(loss !== undefined && loss.revision > 30 && loss.revision < 40);
  assert.deepEqual(
    [keys, loss.highestRevision, loss.laterKeys.at(-1)],
    [keysUpTo(loss.revision), LAST, "k60"],
  );
});

test("a salvage returns to a state that existed if both files have lost the same writes", async () => {
  for (const [first, lost, tables] of [
    [10, 40, {}],
    [1, 58, { finishedCompactRevision: 59 }],
  ] as const) {
    const files = {
      [DATABASE]: withoutPageOf(40, databaseUpTo(LAST, tables)),
      [WAL]: withFlipIn(lost, walOf(first)),
    };
    const { keys, loss } = await salvaged(files);
    assert.deepEqual(
      [keys, loss?.revision, loss?.laterKeys.includes("k60")],
      [keysUpTo(lost - 1), lost - 1, true],
    );
  }
});

test("a salvage without the received snapshot returns to the database", async () => {
  const { keys, loss } = await salvaged({
    [DATABASE]: databaseUpTo(20),
    [`member/snap/${snapDatabaseName(58)}`]: EMPTY,
    [WAL]: walOf(59),
  });
  assert.deepEqual([keys, loss?.highestRevision, loss?.laterKeys], [keysUpTo(20), LAST, ["k59", "k60"]]);
});

test("a salvage names what only a damaged page held", async () => {
  const compacted = { finishedCompactRevision: 50 };
  for (const tables of [{}, compacted]) {
    const { keys, loss } = await salvaged({
      [DATABASE]: withoutPageOf(20, databaseUpTo(55, tables)),
      [WAL]: walOf(40),
    });
    const [, first, last] = /revisions (\d+) to (\d+)/.exec(loss!.notes[0]!)!.map(Number);
    const lost = revisions(2, LAST).filter((n) => !keys.has(`k${n}`));
    assert.ok(lost.includes(20) && lost.length < 8 && lost.every((n) => n >= first! && n <= last!));
  }
  const { keys, loss } = await salvaged({
    [DATABASE]: withFlipIn(30, databaseUpTo(55, compacted)),
    [WAL]: walOf(10),
  });
  assert.deepEqual([keys.size, loss?.isOnlyEndLost], [LAST - 1, false]);
  assert.match(loss!.notes.join(), /1 key may be .*wrong.*: "k30"/);
});

test("the WAL of a restored cluster is not replayed on an empty store", async () => {
  await assert.rejects(salvaged({ [WAL]: walOf(1, LAST, { index: 1, term: 1 }) }), /no readable key/);
});

test("a salvage ends before a stale overflow page whose entry is lost", async () => {
  const stale = (page: number, content: string | Buffer): Buffer => {
    const bytes = databaseUpTo(LARGE);
    const start = (bytes.indexOf(`<${LARGE}>`) & ~4095) + page * 4096;
    return bytes.fill(content, start, start + 4096);
  };
  const databases = {
    "a longer value": stale(2, "x"),
    "a middle page, in a torn file": stale(1, "x").fill(0, 0, 4096),
  };
  for (const wal of [walOf(1, 65), withFlipIn(LARGE, walOf(1, 80)), withFlipIn(LARGE, walOf(10, 80))])
    for (const [name, bytes] of Object.entries(databases)) {
      const { keys, loss } = await salvaged({ [DATABASE]: bytes, [WAL]: wal });
      assert.deepEqual([loss?.revision, loss?.laterKeys.includes(`k${LARGE}`)], [LARGE - 1, true], name);
      assert.deepEqual(keys, keysUpTo(LARGE - 1), name);
      assert.match(
        loss!.notes.join(),
        /alone has 1 value .*etcdutl snapshot restore \S+\/db --skip-hash-check/,
      );
    }
  // A real value can end in zeros too, so it is kept.
  const shorter = stale(2, Buffer.alloc(4096).fill("x", 0, 99));
  const { keys, loss } = await salvaged({ [DATABASE]: shorter, [WAL]: walOf(1, 65) });
  assert.deepEqual([keys.size, loss?.revision], [LARGE - 1, LARGE]);
  assert.match(loss!.notes.join(), new RegExp(`may have left stale: "k${LARGE}"`));
  const sound = await salvaged({ [DATABASE]: databaseUpTo(LARGE), [WAL]: walOf(1, 65) });
  assert.deepEqual(sound.keys, keysUpTo(LARGE));
});

test("a leaf in place of the root of the keys costs no key in silence", async () => {
  for (const leafOf of [20, 55]) {
    const bytes = databaseUpTo(55, { finishedCompactRevision: 40 });
    const { root } = new BoltFile(bytesSource(bytes)).buckets().find((one) => bucketName(one) === "key")!;
    const leaf = bytes.indexOf(`<${leafOf}>`) & ~4095;
    // The first eight bytes are the number of the page.
    bytes.copy(bytes, root * 4096 + 8, leaf + 8, leaf + 4096);
    const { keys, loss } = await salvaged({ [DATABASE]: bytes, [WAL]: walOf(30) });
    assert.deepEqual([...keys.keys()].sort(), [...keysUpTo(LAST).keys()].sort(), `leaf of ${leafOf}`);
    assert.match(loss!.damage.join(), new RegExp(`stale page ${root}`));
    assert.equal(loss!.isOnlyEndLost, false);
    if (leafOf === 55) continue;
    for (const n of revisions(41, 55)) if (bytes.includes(`<${n}>`)) withoutPageOf(n, bytes);
    const bare = await salvaged({ [DATABASE]: bytes, [WAL]: walOf(30) });
    assert.deepEqual([bare.loss?.revision, bare.loss?.laterKeys.includes("k45")], [40, true]);
  }
});

test("a broken free list counts as damage, and costs no key", async () => {
  const bytes = Buffer.concat([databaseUpTo(50), Buffer.alloc(4096)]);
  const meta = decodeMeta(bytes) as Meta;
  for (const id of [0, 1] as const)
    bytes.set(
      encodeMetaPage({ ...meta, freelist: meta.pageCount, pageCount: meta.pageCount + 1 }, id),
      id * 4096,
    );
  const files = { [DATABASE]: bytes, [WAL]: walOf(1) };
  assert.match((await inspect(files)).problem!, /freelist/);
  const { keys, loss } = await salvaged(files);
  assert.deepEqual([keys, loss?.isOnlyEndLost], [keysUpTo(LAST), true]);
});

test("a salvage without stored tables keeps those from the WAL's beginning", async () => {
  const bytes = databaseUpTo(55);
  const { root } = decodeMeta(bytes) as Meta;
  bytes.fill(0, root * 4096, (root + 1) * 4096);
  const { keys, loss } = await salvaged({ [DATABASE]: bytes, [WAL]: withFlipIn(30, walOf(1)) });
  assert.doesNotMatch(loss!.notes.join(), /users and roles are lost/);
  assert.deepEqual(keys, keysUpTo(loss!.revision));
});

test("an unreadable file keeps its I/O error, which decides whether a salvage is offered", async () => {
  const [disk, cause] = [diskOf(filesOf([add(1)])), new DiskError("EIO", WAL, "i/o error")];
  disk.open = () => Promise.reject(cause);
  await assert.rejects(readEtcdDataDir(disk, "/data"), { kind: "unreadable", cause });
});

type Request = Partial<InternalRaftRequest>;

/** A WAL whose beginning is purged, and whose last entry has the index LAST. */
function lateWal(requests: readonly Request[]): Buffer {
  const wal = new WalEncoder({ nodeId: 1n, clusterId: 7n });
  const before = LAST - requests.length;
  wal.snapshot({ index: before, term: 2, confState: undefined });
  for (const [at, request] of requests.entries()) {
    const data = encodeInternalRaftRequest({ ...createInternalRaftRequest(), ...request });
    wal.entry({ type: EntryType.EntryNormal, data, index: before + at + 1, term: 2 });
  }
  wal.hardState({ term: 2, vote: 1n, commit: LAST });
  return Buffer.from(wal.bytes());
}

const plainPut = (n: number): Request => ({ put: { ...createPutRequest(), ...putAt(n) } });

function putIfAbsent(n: number, value = putAt(n).value): Request {
  const compare = [{ ...createCompare(), target: CompareTarget.CREATE, key: putAt(n).key }];
  const request = { case: "requestPut", value: { ...plainPut(n).put!, value } } as const;
  return { txn: { compare, success: [{ request }], failure: [] } };
}

const ALONE = { consistentIndex: LAST, members: [started(1)] };

test("requests that etcd did not carry out are no damage, and cost a salvage nothing", async () => {
  const another = utf8ToBytes("another default");
  const cases: Record<string, readonly [Partial<BackendTables>, readonly Request[]]> = {
    "a repeated put if absent": [{}, [putIfAbsent(2), ...revisions(21, 40).map(plainPut), putIfAbsent(20)]],
    "another default": [{}, [putIfAbsent(38), putIfAbsent(39, another), putIfAbsent(40)]],
    "a denied put": [{ authEnabled: true }, [plainPut(99), plainPut(40), plainPut(98)]],
    "a put under an alarm": [{ alarms: [{ memberId: 1n, alarm: 1 }] }, [plainPut(40), plainPut(99)]],
    "a lease that came later": [
      { leases: [{ id: 5n, ttl: 60, remainingTtl: 0 }] },
      [{ put: { ...plainPut(99).put!, lease: 5n } }, { leaseGrant: { id: 5n, ttl: 60 } }],
    ],
  };
  for (const [name, [tables, requests]] of Object.entries(cases)) {
    const files = { [DATABASE]: databaseUpTo(40, { ...ALONE, ...tables }), [WAL]: lateWal(requests) };
    assert.deepEqual(await salvaged(files), { keys: keysUpTo(40) }, name);
    await (await open(diskOf(files))).close();
    const withoutSnapshotRecord = await salvaged({ ...files, [WAL]: lateWal(requests).fill(0, 0, 8) });
    assert.deepEqual(withoutSnapshotRecord.keys, keysUpTo(40), name);
    const { keys, loss } = await salvaged({ ...files, [DATABASE]: withoutPageOf(10, files[DATABASE]) });
    assert.equal(loss?.revision, 40, name);
    for (const n of revisions(17, 40)) assert.equal(keys.get(`k${n}`), textAt(n), name);
  }
});

test("a database that lacks its last conditional write is neither whole nor imported", async () => {
  const files = { [DATABASE]: databaseUpTo(39, ALONE), [WAL]: lateWal([putIfAbsent(39), putIfAbsent(40)]) };
  assert.match((await inspect(files)).problem!, /the write of entry 60 is missing/);
  await assert.rejects(open(diskOf(files)), { kind: "corrupt", message: /the write of entry 60 is missing/ });
  assert.deepEqual((await salvaged(files)).keys, keysUpTo(40));
});

test("a value whose zeros begin at a page is no damage", async () => {
  const bytes = databaseUpTo(LARGE, ALONE);
  const page = (bytes.indexOf(`<${LARGE}>`) & ~4095) + 4096;
  const files = { [DATABASE]: bytes.fill(0, page, page + 4096), [WAL]: lateWal([{}]) };
  const { condition, unverified } = await inspect(files);
  assert.deepEqual([condition, unverified], ["whole", LARGE - 1]);
  const { keys, loss } = await salvaged({ [DATABASE]: bytes });
  assert.deepEqual([keys.size, loss!.notes.join().includes(`"k${LARGE}"`)], [LARGE - 1, true]);
});

test("an import that does not fit into the memory names the limit, and leaves the directory to etcd", async () => {
  const rows = revisions(2, 400).map((n) => ({
    key: encodeRevision(n, 0),
    value: encodeKeyValue({
      ...putAt(n),
      key: utf8ToBytes(`${n}`.padEnd(50_000, `-${n}`)),
      createRevision: n,
      modRevision: n,
      version: 1,
    }),
  }));
  const disk = diskOf({
    [DATABASE]: database({ ...ALONE, term: 2, clusterVersion: "3.6.0" }, rows),
    [WAL]: lateWal([{}]),
  });
  const within = (mib: number) =>
    open(disk, "", { memory: { limitBytes: mib * 2 ** 20, heapLimitBytes: 2 ** 30 } });
  const { kind, message } = await within(128).then(
    () => assert.fail("it was imported"),
    (error) => error,
  );
  const [, advised] =
    /limit of 128 MiB.* Set a limit of (\d+) MiB. To go back instead, start etcd/.exec(message) ?? [];
  assert.deepEqual(
    [kind, await disk.exists(`/data/${DATABASE}`), await disk.exists(`/data/${MARKER}`)],
    ["too-little-memory", true, false],
  );
  assert.deepEqual(await disk.list("/data/member/cairn.import"), []);
  const member = await within(Number(advised));
  assert.ok(memoryQuotaUsed(member.replica) < 0.9);
  await member.close();
});

test("a WAL from its first entry on shows a wrong value, unless the database was put under it", async () => {
  const creates = revisions(2, LAST).map((n) => putIfAbsent(n));
  const files = { [DATABASE]: withFlipIn(30, databaseUpTo(LAST, ALONE)), [WAL]: lateWal([{}, ...creates]) };
  assert.match((await inspect(files)).problem!, /another value at revision 30/);
  assert.deepEqual((await salvaged(files)).keys, keysUpTo(LAST));
  const again = revisions(2, 30).map((n) => putIfAbsent(n, utf8ToBytes("another default")));
  const moved = {
    [DATABASE]: databaseUpTo(40, ALONE),
    [WAL]: lateWal([{}, ...again, ...again, plainPut(40)]),
  };
  assert.deepEqual(await salvaged(moved), { keys: keysUpTo(40) });
  await (await open(diskOf(moved))).close();
});

test("a salvage names both keys if damage has turned one into the other", async () => {
  const bytes = databaseUpTo(40, ALONE);
  bytes.write("k18", bytes.indexOf("k38"));
  const { loss } = await salvaged({
    [DATABASE]: bytes,
    [WAL]: lateWal([38, 39, 40].map((n) => putIfAbsent(n))),
  });
  assert.match(loss!.notes.join(), /2 keys may be missing.*"k18", "k38"/);
});
