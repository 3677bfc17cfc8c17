// Goal: a WAL is replayed onto a snapshot of its own history, as far as a forced start would keep it, and onto no other.
// Method: each row writes a snapshot from one list of requests, and a WAL from another. All have the same ids, terms and
// indexes, as when a cluster is created again.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { concatBytes, copyBytes, EMPTY, latin1FromBytes, utf8ToBytes } from "../../../../base/bytes.ts";
import type { FileNumber } from "../../../../core/mvcc/contract.ts";
import { Store } from "../../../../core/mvcc/store.ts";
import { backendTables } from "../../../../member/snapshot/backup.ts";
import { newSmallTables } from "../../../../member/snapshot/small-tables.ts";
import { temporaryDirectory } from "../../../../node/testing/temporary-directory.ts";
import { bytesSource } from "../../../../storage/bbolt/reader.ts";
import { cursorOfRows } from "../../../../storage/bbolt/rows.ts";
import { BoltWriter } from "../../../../storage/bbolt/writer.ts";
import type { BackendTables } from "../../../../storage/etcdfile/backend.ts";
import { backendBuckets } from "../../../../storage/etcdfile/backend-writer.ts";
import { encodeRevision } from "../../../../storage/etcdfile/key-row.ts";
import { WalEncoder } from "../../../../storage/etcdfile/wal-encoder.ts";
import { walName } from "../../../../storage/etcdfile/wal-reader.ts";
import type { Entry } from "../../../../storage/log/contract.ts";
import {
  CompareTarget,
  createCompare,
  createDeleteRangeRequest,
  createPutRequest,
} from "../../../../wire/generated/etcdserverpb.ts";
import { encodeKeyValue } from "../../../../wire/generated/mvccpb.ts";
import {
  createInternalRaftRequest,
  encodeInternalRaftRequest,
  type InternalRaftRequest,
} from "../../../../wire/generated/raft-internal.ts";
import { EntryType } from "../../../../wire/generated/raftpb.ts";
import { etcdReplayer, valuesOf } from "../etcd-contents.ts";
import { tableOptions } from "../replay.ts";
import { keysOf } from "../testing/salvaged-keys.ts";
import { continueSnapshot } from "./onto-snapshot.ts";
import { rowsAfter } from "./replays.ts";

const request = (fields: Partial<InternalRaftRequest>): Uint8Array =>
  encodeInternalRaftRequest({ ...createInternalRaftRequest(), ...fields });
const putOf = (key: string, value: string, lease = 0n) => ({
  ...createPutRequest(),
  key: utf8ToBytes(key),
  value: utf8ToBytes(value),
  lease,
});
const put = (key: string, value = "v", lease = 0n) => request({ put: putOf(key, value, lease) });
const del = (key: string, end = "") =>
  request({
    deleteRange: { ...createDeleteRangeRequest(), key: utf8ToBytes(key), rangeEnd: utf8ToBytes(end) },
  });
const compact = (revision: number) => request({ compaction: { revision, physical: false } });
const grant = (id: bigint) => request({ leaseGrant: { id, ttl: 60 } });
const revoke = (id: bigint) => request({ leaseRevoke: { id } });

/** A write of Kubernetes: it creates the key, or replaces the revision that it has `read`. */
function txn(key: string, value = "v", read = 0): Uint8Array {
  const targetUnion = { case: "modRevision", value: read } as const;
  const compare = [{ ...createCompare(), key: utf8ToBytes(key), target: CompareTarget.MOD, targetUnion }];
  const success = [{ request: { case: "requestPut", value: putOf(key, value) } as const }];
  return request({ txn: { compare, success, failure: [] } });
}

/** etcd 3.5 still logs its own changes as requests of the v2 API. */
function v2Put(path: string, value: string): Uint8Array {
  const text = (tag: number, each: string) => [Uint8Array.of(tag, each.length), utf8ToBytes(each)];
  return concatBytes([
    Uint8Array.of(0x08, 7),
    ...text(0x12, "PUT"),
    ...text(0x1a, path),
    ...text(0x22, value),
  ]);
}

const entryOf = (data: Uint8Array, index: number, term = 2) => ({
  type: EntryType.EntryNormal,
  data,
  index,
  term,
});

/** The database after these entries, of which the first has index 1. */
function snapshotOf(history: readonly Uint8Array[], changes: Partial<BackendTables> = {}): Uint8Array {
  const [store, tables] = [new Store({ seed: 1 }), newSmallTables(tableOptions({ learnersMax: 1 }, {}))];
  const values = valuesOf(undefined, concatBytes(history));
  const apply = etcdReplayer(tables, store, values);
  const all: ReturnType<typeof rowsAfter> = [];
  let offset = 0;
  for (const [at, data] of history.entries()) {
    const before = store.currentRevision;
    apply(entryOf(data, at + 1) as unknown as Entry, 1 as FileNumber, offset);
    if (store.currentRevision > before) all.push(...rowsAfter(store, values, before));
    offset += data.length;
  }
  const compacted = store.compactedRevision;
  const rows = all
    .filter(
      (row) =>
        row.main > compacted ||
        (!row.tombstone && row === all.findLast(({ key, main }) => key === row.key && main <= compacted)),
    )
    .map((row) => ({
      key: encodeRevision(row.main, row.sub, row.tombstone),
      value: encodeKeyValue({
        key: utf8ToBytes(row.key),
        value: row.tombstone ? EMPTY : values.readValue(row.file, row.offset, row.length),
        createRevision: row.create,
        modRevision: row.tombstone ? 0 : row.main,
        version: row.version,
        lease: row.lease,
      }),
    }));
  const engine = { appliedIndex: history.length, appliedTerm: 2 };
  const stored = backendTables({ ...tables, store, engine, applyContext: tables });
  const finishedCompactRevision = stored.scheduledCompactRevision;
  const writer = new BoltWriter(
    backendBuckets({ ...stored, finishedCompactRevision, ...changes }, () => cursorOfRows(rows.values())),
  );
  while (!writer.plan(1000));
  const chunks: Uint8Array[] = [];
  for (let chunk = writer.next(); chunk !== undefined; chunk = writer.next()) chunks.push(copyBytes(chunk));
  return concatBytes(chunks);
}

type Row = {
  /** The entries of the snapshot. The default is `SAVED`. */
  readonly saved?: readonly Uint8Array[];
  readonly tables?: Partial<BackendTables>;
  /** The committed entries of the WAL from index 1 on, of which the first `purged` are gone. The default is 2. */
  readonly logged: readonly Uint8Array[];
  readonly purged?: number;
  /** Further records. Each call of `cut` begins a segment. */
  readonly more?: (wal: WalEncoder, cut: () => WalEncoder) => void;
  readonly damage?: (segments: Buffer[]) => Buffer[];
  readonly commitIndex?: number;
  readonly refusal?: string;
  /** The keys after the replay, as `key=value`. Undefined if nothing may be replayed. */
  readonly keys?: string;
  readonly isProven?: boolean;
  readonly obstacle?: RegExp;
  /** The writes that are named instead. They are not checked if this is undefined and nothing is replayed. */
  readonly later?: string;
};

function walOf({ logged, purged = 2, more, damage = (segments) => segments }: Row): string {
  const metadata = { nodeId: 1n, clusterId: 7n };
  const segments = [new WalEncoder(metadata)];
  const wal = segments[0]!;
  for (const [at, data] of logged.entries()) if (at >= purged) wal.entry(entryOf(data, at + 1));
  wal.hardState({ term: 2, vote: 1n, commit: logged.length });
  more?.(wal, () => segments[segments.push(new WalEncoder(metadata, segments.at(-1)!.crc)) - 1]!);
  const directory = temporaryDirectory();
  for (const [at, bytes] of damage(segments.map((each) => Buffer.from(each.bytes()))).entries())
    writeFileSync(join(directory, walName(at, 0)), bytes);
  return directory;
}

const commit = (wal: WalEncoder, index: number, term = 2) => wal.hardState({ term, vote: 1n, commit: index });
const flipIn = (text: string) => (segments: Buffer[]) => {
  segments[0]![segments[0]!.indexOf(text)]! ^= 1;
  return segments;
};

/** Entry n makes revision n + 1. */
const SAVED = [put("a"), put("b"), put("c"), txn("d"), txn("e")];
const BASE = "a=v b=v c=v d=v e=v";
const LATE = put("late");
const OTHER = /different writes/;
const UNPROVEN = /too few writes/;
/** What etcd 3.4.16 has logged for a request to /health. */
const HEALTH_CHECK = Buffer.from(
  "0885dea5af97dce8a6691204514745541a0022002800320038004800500058006000680070007800800100",
  "hex",
);
const BEAT = put("beat");
/** A namespace of Kubernetes with the UID "u". */
const OBJECT = "k8s\0\x12\x05\x0a\x03\x2a\x01u";
const RETRIED = [...SAVED, put("s", "v", 7n), grant(7n), put("s", "v", 7n), put("f")];
const DEFAULTED = [txn("config"), put("other"), txn("config"), put("f")];
const UPDATED = [...SAVED, txn("a", "early", 99), put("a", "plain"), txn("a", "last", 7), compact(8)];
const LEASED = [...SAVED, grant(8n), put("x", "v", 8n), revoke(8n), grant(9n), put("y", "v", 9n)];

const ROWS: Record<string, Row> = {
  "puts, updates, failed updates and deletions are replayed": {
    logged: [...SAVED, txn("d", "won", 5), txn("d", "lost", 5), del("a", "c"), compact(8), LATE],
    keys: "c=v d=won e=v late=v",
  },
  "a WAL with its first entry is replayed": {
    logged: [...SAVED, LATE],
    purged: 0,
    isProven: true,
    keys: `${BASE} late=v`,
  },
  "a WAL that ends with the snapshot is contained": { logged: SAVED, later: "" },
  "leases end on both sides of the snapshot": {
    saved: LEASED,
    logged: [...LEASED, revoke(9n), put("z", "v", 9n), LATE],
    keys: `${BASE} late=v`,
  },
  "a snapshot that is compacted at its last revision is continued": {
    saved: [...SAVED, put("x"), del("x"), compact(8)],
    logged: [...SAVED, put("x"), del("x"), compact(8), LATE],
    keys: `${BASE} late=v`,
  },
  "a write that failed before the snapshot is no other history": {
    saved: [...SAVED, txn("a", "again"), put("f")],
    logged: [...SAVED, txn("a", "again"), put("f"), LATE],
    keys: `${BASE} f=v late=v`,
  },
  "a default that was put again in vain is no other history": {
    saved: DEFAULTED,
    logged: [...DEFAULTED, LATE],
    keys: "config=v f=v late=v other=v",
  },
  "a put that failed before its lease was granted is no other history": {
    saved: RETRIED,
    logged: [...RETRIED, LATE],
    keys: `${BASE} f=v late=v s=v`,
  },
  "an update that has read a future revision hides no later one": {
    saved: UPDATED,
    logged: [...UPDATED, LATE],
    keys: "a=last b=v c=v d=v e=v late=v",
  },
  "a twin with other data before the same writes is not proven": {
    saved: [put("tenant", "A"), put("b"), put("c")],
    logged: [put("tenant", "B"), put("b"), put("c"), LATE],
    keys: "b=v c=v late=v tenant=A",
  },
  "an object with a UID proves the history before it": {
    saved: [...SAVED, txn("ns", OBJECT), txn("f")],
    logged: [...SAVED, txn("ns", OBJECT), txn("f"), del("ns")],
    isProven: true,
    keys: `${BASE} f=v`,
  },
  "an object with a UID does not hide a later fork": {
    saved: [txn("a"), txn("b"), txn("ns", OBJECT), EMPTY, txn("f")],
    logged: [txn("a"), txn("b"), txn("ns", OBJECT), txn("a", "new", 2), txn("f"), LATE],
    obstacle: OTHER,
  },
  "the same keys with another lease are another history": {
    saved: [...SAVED, grant(8n)],
    logged: [...SAVED, grant(9n), LATE],
    purged: 0,
    obstacle: OTHER,
  },
  "a failed write does not hide the lost one before it": {
    logged: [...SAVED, put("d", "lost"), txn("d")],
    refusal: "it is unwanted",
    obstacle: /unwanted/,
    later: "d=lost",
  },
  "overlapping deletions of ranges supersede only earlier writes": {
    logged: [...SAVED, put("x"), del("b", "\0"), put("c"), put("y"), del("a", "c"), put("b", "new")],
    refusal: "it is unwanted",
    obstacle: /unwanted/,
    later: "a b=new d e y=v",
  },
  "the v2 requests of etcd 3.5, and a snapshot without a term, are no obstacle": {
    saved: [...SAVED, v2Put("/0/version", "3.4.0")],
    tables: { term: 0, storageVersion: undefined },
    logged: [...SAVED, v2Put("/0/version", "3.4.0"), v2Put("/0/version", "3.5.0"), LATE],
    keys: `${BASE} late=v`,
  },
  "the quorum read of a health check makes no revision": {
    logged: [...SAVED, HEALTH_CHECK, put("x"), txn("x", "updated", 7)],
    keys: `${BASE} x=updated`,
  },
  "uncommitted entries are kept, unless a later term has replaced them": {
    logged: SAVED,
    more(wal, cut) {
      for (const [at, key] of ["kept", "replaced", "dropped"].entries()) wal.entry(entryOf(put(key), 6 + at));
      cut().entry(entryOf(LATE, 7, 3));
    },
    keys: `${BASE} kept=v late=v`,
  },
  "a torn write loses nothing": {
    logged: [...SAVED, LATE],
    more: (wal) => wal.entry(entryOf(put("torn", "v".repeat(2000)), 7)),
    damage: ([bytes]) => [bytes!.fill(0, 1024)],
    keys: `${BASE} late=v`,
  },
  "a damaged last record is a loss": {
    logged: [...SAVED, LATE],
    more: (wal) => wal.entry(entryOf(put("flipped"), 7)),
    damage: flipIn("flipped"),
    keys: `${BASE} late=v`,
    obstacle: /damaged or has a gap after entry 6/,
  },
  "the writes behind a hole are only named": {
    logged: [...SAVED, LATE, put("flipped"), put("behind"), del("a")],
    damage: flipIn("flipped"),
    keys: `${BASE} late=v`,
    obstacle: /gap after entry 6/,
    later: "a behind=v",
  },
  "an entry that a missing segment may have replaced is only named": {
    logged: [...SAVED, LATE],
    more(wal, cut) {
      wal.entry(entryOf(put("replaced"), 7));
      cut().entry(entryOf(EMPTY, 7, 3));
      const last = cut();
      last.entry(entryOf(put("behind"), 8, 3));
      commit(last, 8, 3);
    },
    damage: (segments) => segments.toSpliced(1, 1),
    keys: `${BASE} late=v`,
    obstacle: /gap after entry 6/,
    later: "behind=v replaced=v",
  },
  "a leader's snapshot replaces the uncommitted entries, and leaves a gap": {
    logged: [...SAVED, LATE],
    more(wal) {
      wal.entry(entryOf(put("replaced"), 7));
      wal.snapshot({ index: 20, term: 3, confState: undefined });
      commit(wal, 20, 3);
    },
    keys: `${BASE} late=v`,
    obstacle: /gap after entry 6/,
  },
  "a WAL that ends before its database is not whole": {
    logged: [...SAVED, LATE],
    commitIndex: 9,
    keys: `${BASE} late=v`,
    obstacle: /gap after entry 6/,
  },
  "a WAL that begins after the snapshot has its keys named": {
    logged: [
      ...SAVED,
      put("gap"),
      txn("d", "won", 5),
      txn("d", "lost", 5),
      del("a", "c"),
      put("x"),
      del("x"),
    ],
    purged: 6,
    obstacle: /snapshot ends at entry 5, and the WAL has a gap before entry 7/,
    later: "a b d=won",
  },
  "a WAL that ends before the snapshot is not replayed": {
    logged: SAVED.slice(0, 4),
    obstacle: /ends at entry 4, before/,
    later: "",
  },
  "a refused replay names the later keys": {
    logged: [...SAVED, del("a"), LATE],
    refusal: "it is unwanted",
    obstacle: /unwanted/,
    later: "a late=v",
  },
  "another term is another history": { logged: [...SAVED, LATE], tables: { term: 3 }, obstacle: OTHER },
  "a cluster that was created again has all of its keys named": {
    logged: [put("p"), put("q"), put("r"), txn("d", "new"), txn("e", "new"), LATE],
    obstacle: OTHER,
    later: "d=new e=new late=v r=v",
  },
  "the same last writes do not hide another first one": {
    logged: [EMPTY, ...SAVED.slice(1), LATE],
    purged: 0,
    obstacle: OTHER,
  },
  "the same last writes do not hide another one before them": {
    saved: [put("a"), put("b"), txn("x"), txn("c"), txn("d"), txn("e")],
    logged: [put("a"), put("b"), txn("y"), txn("c"), txn("d"), txn("e"), LATE],
    obstacle: OTHER,
  },
  "a directory that was rolled back has forked": {
    saved: [...SAVED, txn("d", "one", 5), put("f"), put("g")],
    logged: [...SAVED, txn("d", "two", 5), put("f"), put("g"), LATE],
    obstacle: OTHER,
  },
  "a write that only the WAL has is a fork": {
    saved: [...SAVED, EMPTY, put("f")],
    logged: [...SAVED, txn("x"), put("f"), LATE],
    obstacle: OTHER,
  },
  "a write that only the WAL has is a fork, also in compacted history": {
    saved: [...SAVED, EMPTY, put("f"), compact(7)],
    logged: [...SAVED, put("x"), put("f"), compact(7), LATE],
    obstacle: OTHER,
  },
  "a deletion that only the snapshot has is a fork": {
    saved: [...SAVED, del("a")],
    logged: [...SAVED, EMPTY, LATE],
    obstacle: OTHER,
  },
  "a compaction that only the snapshot has is a fork": {
    saved: [...SAVED, del("a"), compact(7)],
    logged: [...SAVED, EMPTY, EMPTY, LATE],
    purged: 3,
    obstacle: UNPROVEN,
  },
  "another value among compacted writes that may all have failed is no proof either way": {
    saved: [...SAVED, txn("x", "one"), txn("f"), txn("g"), compact(9)],
    logged: [...SAVED, txn("x", "two"), txn("f"), txn("g"), compact(9), LATE],
    purged: 3,
    keys: `${BASE} f=v g=v late=v x=one`,
  },
  "a snapshot that lacks its last write is not continued": {
    saved: [...SAVED, compact(6), EMPTY],
    logged: [...SAVED, compact(6), txn("x"), LATE],
    obstacle: OTHER,
  },
  "a snapshot with rows beyond its index, as from a backup, is not continued": {
    saved: [...SAVED, LATE],
    tables: { consistentIndex: 5 },
    logged: [...SAVED, LATE, put("later")],
    obstacle: OTHER,
  },
  "a heartbeat proves nothing": {
    saved: [put("a"), put("b"), BEAT, BEAT],
    logged: [put("p"), put("q"), BEAT, BEAT, LATE],
    obstacle: UNPROVEN,
    later: "late=v",
  },
  "entries without a write prove nothing": {
    saved: [put("a"), put("b"), EMPTY],
    logged: [put("p"), put("q"), EMPTY, LATE],
    obstacle: UNPROVEN,
    later: "late=v",
  },
};

for (const [name, row] of Object.entries(ROWS))
  test(name, async () => {
    const directory = { logDirectory: walOf(row), learnersMax: 1, commitIndex: row.commitIndex };
    const snapshot = bytesSource(snapshotOf(row.saved ?? SAVED, row.tables));
    let keys: string[][] | undefined;
    const { history, obstacle, laterWrites } = await continueSnapshot(snapshot, directory, {
      refusal: row.refusal,
      save({ store, reader }) {
        keys = [...keysOf(store, reader)];
      },
    });
    if (row.keys !== undefined) assert.equal(history, row.isProven ? "proven" : "shared");
    assert.match(obstacle ?? "none", row.obstacle ?? /^none$/);
    assert.equal(keys?.map((pair) => pair.join("=")).join(" "), row.keys);
    const later = laterWrites.map(({ key, value }) => (value ? `${key}=${latin1FromBytes(value)}` : key));
    if ((row.later ?? row.keys) !== undefined) assert.equal(later.join(" "), row.later ?? "");
  });
