// A database file of etcd with a row in every table, and the v2 store of its cluster.
import { type MemberId, memberId } from "../../../base/brand.ts";
import { concatBytes, copyBytes, latin1ToBytes, utf8ToBytes } from "../../../base/bytes.ts";
import { encodeKeyValue } from "../../../wire/generated/mvccpb.ts";
import { bucketOfRows, type Row } from "../../bbolt/rows.ts";
import { BoltWriter } from "../../bbolt/writer.ts";
import type { BackendTables } from "../backend.ts";
import { backendBuckets } from "../backend-writer.ts";
import { encodeRevision } from "../key-row.ts";
import { encodeV2Store } from "../v2-store.ts";

export const ID: MemberId = memberId(0xf51f_d5bb_aa0c_1fffn);

export const TABLES: BackendTables = {
  consistentIndex: 77,
  term: 2,
  confState: { voters: [ID], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false },
  scheduledCompactRevision: 40,
  finishedCompactRevision: 39,
  storageVersion: "3.7.0",
  members: [
    { id: ID, peerUrls: ["http://a:2380"], isLearner: false, name: "default", clientUrls: ["http://a:2379"] },
  ],
  removed: [5n as MemberId],
  clusterVersion: "3.7.0",
  downgrade: { enabled: false, targetVersion: "" },
  leases: [
    { id: 4871947054263796799n, ttl: 1000, remainingTtl: 0 },
    { id: -3n, ttl: 5, remainingTtl: 2 },
  ],
  alarms: [{ memberId: ID, alarm: 1 }],
  authEnabled: true,
  authRevision: 7,
  users: [
    {
      name: utf8ToBytes("root"),
      password: utf8ToBytes("$2a$10$"),
      roles: ["root"],
      options: { noPassword: false },
    },
  ],
  roles: [
    {
      name: utf8ToBytes("r1"),
      keyPermission: [{ permType: 2, key: utf8ToBytes("a"), rangeEnd: utf8ToBytes("z") }],
    },
  ],
};

export function put(main: number, key: string, value: string, lease = 0n): Row {
  const kv = {
    key: utf8ToBytes(key),
    createRevision: main,
    modRevision: main,
    version: 1,
    value: utf8ToBytes(value),
    lease,
  };
  return { key: encodeRevision(main, 0), value: encodeKeyValue(kv) };
}

export function database(tables: BackendTables, rows: readonly Row[] = [put(2, "k", "v")]): Uint8Array {
  const writer = new BoltWriter(backendBuckets(tables, bucketOfRows(latin1ToBytes("key"), rows).rows));
  while (!writer.plan(1000));
  const chunks: Uint8Array[] = [];
  for (let chunk = writer.next(); chunk !== undefined; chunk = writer.next()) chunks.push(chunk);
  return copyBytes(concatBytes(chunks));
}

/** The data of a raft snapshot of etcd 3.5, with these keys of the v2 API. */
export function v2Store(...keys: readonly string[]): Uint8Array {
  const children = keys.map((key) => `"${key}":{"Children":null}`).join();
  const text = encodeV2Store(TABLES.members, [], "3.5.0");
  return utf8ToBytes(text.replace(/("Path":"\/1",[^{]*\{)/, `$1${children}`));
}
