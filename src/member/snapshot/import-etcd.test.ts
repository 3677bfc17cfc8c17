// Goal: a member imports etcd's directory only if its rows agree with the log, all of it can be served, and its index fits into
// memory. A refusal leaves the directory to etcd. Method: etcd's files on a simulated disk, on each side of each refusal.
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8ToBytes } from "../../base/bytes.ts";
import type { Row } from "../../storage/bbolt/rows.ts";
import type { BackendTables } from "../../storage/etcdfile/backend.ts";
import { FIRST_TERM } from "../../storage/etcdfile/first-log.ts";
import { EtcdDataError } from "../../storage/etcdfile/import.ts";
import { database, ID, put, TABLES } from "../../storage/etcdfile/testing/database.ts";
import { WalEncoder } from "../../storage/etcdfile/wal-encoder.ts";
import { walName } from "../../storage/etcdfile/wal-reader.ts";
import { createPutRequest } from "../../wire/generated/etcdserverpb.ts";
import { createInternalRaftRequest, encodeInternalRaftRequest } from "../../wire/generated/raft-internal.ts";
import { DATABASE, IMPORT_SUFFIX, isMarked, namesIn } from "../directory/layout.ts";
import { DIRECTORY, newDisk, open } from "../testing/snapshots.ts";

/** Its memory quota is the smallest, 16 MiB. */
const MEMORY = { limitBytes: 2 ** 27, heapLimitBytes: 2 ** 30 };
const PLAIN: BackendTables = {
  ...TABLES,
  ...{ scheduledCompactRevision: undefined, finishedCompactRevision: undefined },
  ...{ leases: [], alarms: [], authEnabled: undefined },
};

/** The log has a put for each of the `logged` keys, with the key as its value. */
type Directory = { rows: readonly Row[]; logged?: string; tables?: Partial<BackendTables>; term?: number };

async function outcomeOf({ rows, logged = "", tables, term = 2 }: Directory): Promise<string> {
  const wal = new WalEncoder({ nodeId: ID, clusterId: 9n });
  wal.snapshot({ index: 0, term: 0, confState: undefined });
  const puts = [...logged].map(utf8ToBytes).map((key) => ({ ...createPutRequest(), key, value: key }));
  for (const [at, put] of [undefined, ...puts].entries())
    wal.entry({
      index: at + 1,
      term,
      type: 0,
      data: encodeInternalRaftRequest({ ...createInternalRaftRequest(), put }),
    });
  const consistentIndex = puts.length + 1;
  wal.hardState({ term, vote: ID, commit: consistentIndex });
  const disk = newDisk();
  disk.place(`/data/member/wal/${walName(0, 0)}`, wal.bytes());
  disk.place(`/data/${DATABASE}`, database({ ...PLAIN, consistentIndex, ...tables }, rows));
  try {
    (await open(disk, "", { memory: MEMORY })).stop();
    return "imported";
  } catch (error) {
    if (!(error instanceof EtcdDataError)) throw error;
    const staged = (await namesIn(disk, DIRECTORY + IMPORT_SUFFIX)) ?? [];
    const left = [disk.exists(`/data/${DATABASE}`), disk.exists(DIRECTORY), isMarked(disk, "/data")];
    assert.deepEqual([await Promise.all(left), staged], [[true, false, false], []]);
    return `${error.kind}: ${error.message}`;
  }
}

test("a database is imported only if it has the logged writes, valid rows, and a supported version", async () => {
  const [a, b] = [put(2, "a", "a"), put(3, "b", "b")];
  for (const [directory, expected] of [
    [{ rows: [a, b], logged: "ab" }, /^imported$/],
    [{ rows: [a, put(3, "b", "c")], logged: "ab" }, /^corrupt: .*revision 3 does not match the write/],
    [{ rows: [a], logged: "ab" }, /^corrupt: .*the write of entry 3 is missing/],
    [{ rows: [a, put(3, "a", "a")] }, /^corrupt: .*revision 3.0: it has version 1/],
    [{ rows: [a], tables: { term: 0, clusterVersion: "3.4.0" } }, /^unsupported: /],
  ] as const)
    assert.match(await outcomeOf(directory), expected);
});

test("an index must fit into the memory quota, and may be half as large again after a restore", async () => {
  // A key with a lease counts about three times, which keeps the data small.
  const { leases } = TABLES;
  const rows = [..."abcdef"].map((key, n) => put(2 + n, key.repeat(1_000_000), "", leases[0]!.id));
  assert.match(await outcomeOf({ rows, tables: { leases } }), /^too-little-memory: /);
  assert.equal(await outcomeOf({ rows, tables: { leases }, term: FIRST_TERM }), "imported");
});
