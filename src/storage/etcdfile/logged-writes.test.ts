// Goal: a row is called wrong only if the WAL certainly covers its revision. Method: logs of requests, and the rows that
// etcd makes of them in the different states that it may have had, with and without a changed value.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY, utf8ToBytes } from "../../base/bytes.ts";
import {
  AlarmAction,
  type Compare,
  CompareTarget,
  createAlarmRequest,
  createCompare,
  createPutRequest,
  type PutRequest,
  type RequestOp,
} from "../../wire/generated/etcdserverpb.ts";
import {
  createInternalRaftRequest,
  encodeInternalRaftRequest,
  type InternalRaftRequest,
} from "../../wire/generated/raft-internal.ts";
import type { BackendTables } from "./backend.ts";
import { RowCheck, sumOf } from "./logged-writes.ts";
import type { WalStart } from "./wal-reader.ts";

type Request = Partial<InternalRaftRequest>;
/** A string is the deletion of that key. */
type Row = PutRequest | string;
type Stored = Partial<BackendTables> & { readonly first?: number; readonly snapshots?: readonly WalStart[] };

const PUTS = 10;
const FIRST_REVISION = 2;
/** The first index of a WAL whose beginning is purged. */
const LATE = 700;

function put(n: number, value = `value ${n}`): PutRequest {
  return { ...createPutRequest(), key: utf8ToBytes(`key${n}`), value: utf8ToBytes(value) };
}

function entry(index: number, fields: Request) {
  const data = encodeInternalRaftRequest({ ...createInternalRaftRequest(), ...fields });
  return { index, term: 2, type: 0, data };
}

function putIf(compare: Partial<Compare>, value: PutRequest, failure: RequestOp[] = []): Request {
  const success: RequestOp[] = [{ request: { case: "requestPut", value } }];
  const condition = { ...createCompare(), target: CompareTarget.CREATE, key: value.key, ...compare };
  return { txn: { compare: [condition], success, failure } };
}

const update = (value: PutRequest): Request =>
  putIf({ target: CompareTarget.MOD, targetUnion: { case: "modRevision", value: 5 } }, value);

function checkOf(
  log: readonly Request[],
  { first = LATE, snapshots = [], ...stored }: Stored = {},
): RowCheck {
  const tables = { consistentIndex: first + log.length - 1, alarms: [], leases: [], ...stored };
  const check = new RowCheck(tables as BackendTables, snapshots);
  for (const [at, request] of log.entries()) check.addEntry(entry(first + at, request));
  return check;
}

/** Returns the revision that the check calls wrong. */
function judge(check: RowCheck, rows: readonly Row[]): number | undefined {
  for (const [at, row] of rows.entries()) {
    const tombstone = typeof row === "string";
    const fields = tombstone ? { key: utf8ToBytes(row), value: EMPTY, lease: 0n } : row;
    check.addRow({ main: FIRST_REVISION + at, tombstone, key: fields.key, sum: sumOf(fields), offset: 4096 });
  }
  return check.wrongRow(FIRST_REVISION + rows.length - 1)?.main;
}

const rows = Array.from({ length: PUTS }, (_, n) => put(n));
const puts = rows.map((row): Request => ({ put: row }));
const older = Array.from({ length: PUTS }, (_, n) => put(90 + n));

test("a row that differs from the logged write in one bit is detected", () => {
  for (const first of [1, LATE]) {
    assert.equal(judge(checkOf(puts, { first }), rows), undefined);
    for (let n = 0; n < PUTS; n++) {
      for (const field of ["key", "value"] as const) {
        const damaged = { ...rows[n]!, [field]: rows[n]![field].slice() };
        damaged[field][n % 4]! ^= 1 << (n % 8);
        assert.equal(judge(checkOf(puts, { first }), rows.with(n, damaged)), FIRST_REVISION + n);
      }
      assert.equal(
        judge(checkOf(puts, { first }), rows.with(n, { ...rows[n]!, lease: 1n })),
        FIRST_REVISION + n,
      );
    }
  }
});

test("rows older than the log are unverified", () => {
  const check = checkOf(puts);
  assert.deepEqual([judge(check, [...older, ...rows]), check.unverified], [undefined, PUTS]);
  const restored = checkOf(puts, { first: 1, snapshots: [{ index: 0, term: 1 }] });
  assert.equal(judge(restored, [...older, ...rows]), undefined);
});

test("a consistent index that is too low is detected", () => {
  assert.equal(judge(checkOf(puts, { consistentIndex: LATE + PUTS - 2 }), rows), 11);
});

test("puts that authentication or an alarm may have rejected prove nothing", () => {
  const alarm = { ...createAlarmRequest(), action: AlarmAction.DEACTIVATE };
  assert.notEqual(judge(checkOf(puts), older), undefined);
  assert.equal(judge(checkOf(puts, { authEnabled: true }), older), undefined);
  assert.equal(judge(checkOf(puts, { alarms: [alarm] }), older), undefined);
  assert.equal(judge(checkOf([...puts, { alarm }]), older), undefined);
  assert.equal(judge(checkOf([...puts, { authDisable: {} }]), older), undefined);
  for (const reason of [{ lease: 5n }, { ignoreValue: true }, { ignoreLease: true }])
    assert.equal(judge(checkOf(rows.map((row) => ({ put: { ...row, ...reason } }))), older), undefined);
});

test("entries that were overwritten, or replaced by a snapshot, prove nothing", () => {
  const overwritten = checkOf(puts);
  for (let at = 0; at < PUTS; at++) overwritten.addEntry(entry(LATE + at, {}));
  assert.equal(judge(overwritten, older), undefined);
  for (const first of [1, LATE]) {
    const snapshots = [{ index: first + PUTS - 1, term: 3 }];
    assert.equal(judge(checkOf(puts, { first, snapshots }), older), undefined);
  }
});

test("a transaction whose compare may have failed proves nothing", () => {
  const repeated = [
    putIf({}, put(0)),
    putIf({}, put(1, "another default")),
    putIf({}, put(2)),
    update(put(3)),
  ];
  assert.equal(judge(checkOf(repeated), rows), undefined);
});

test("a key that was created if absent and is now deleted proves that the later revisions are logged", () => {
  const stored = [put(1), "key1", put(2, "wrong")];
  const judged = (create: Request, more: Request[] = [], tables: Stored = {}) =>
    judge(checkOf([create, ...more, update(put(2))], tables), stored);
  assert.equal(judged(putIf({}, put(1))), 4);
  assert.equal(judge(checkOf([putIf({}, put(1))]), [...stored, put(1)]), undefined, "the key exists again");
  assert.equal(judged(update(put(1))), undefined);
  assert.equal(judged(putIf({ key: utf8ToBytes("other") }, put(1))), undefined);
  assert.equal(judged(putIf({}, put(1), [{ request: { case: "requestPut", value: put(7) } }])), undefined);
  const [leased, leases] = [putIf({}, { ...put(1), lease: 5n }), [{ id: 5n, ttl: 60, remainingTtl: 0 }]];
  assert.equal(judged(leased, [], { leases }), 4);
  assert.equal(judged(leased), undefined, "the lease may not have existed");
  assert.equal(judged(leased, [{ leaseGrant: { id: 5n, ttl: 60 } }], { leases }), undefined);
});

test("the writes after the last revision are those that met the stored state", () => {
  const after = (log: readonly Request[], stored: readonly Row[], current = stored.length + 1): number[] => {
    const check = checkOf(log);
    judge(check, stored);
    return check.writesAfter(current).map(({ index }) => index - LATE);
  };
  assert.deepEqual(after(puts, rows), []);
  assert.deepEqual(after(puts, rows.slice(0, -2)), [8, 9]);
  assert.deepEqual(after([...puts, { leaseGrant: { id: 5n, ttl: 60 } }, puts[0]!], older), [11]);
  assert.deepEqual(after([puts[0]!, { leaseRevoke: { id: 5n } }, puts[1]!], [put(0), "key0"]), [2]);
  assert.deepEqual(after([puts[0]!, { compaction: { revision: 9, physical: false } }, puts[1]!], [], 9), [2]);
});
