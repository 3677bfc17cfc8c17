// Defines and reads the buckets of etcd's database file, except the key bucket. backend-writer.ts writes them. An
// unreadable file causes a FormatError.

import type { MemberId } from "../../base/brand.ts";
import { latin1FromBytes, latin1ToBytes, utf8FromBytes } from "../../base/bytes.ts";
import { FormatError, malformed } from "../../base/format-error.ts";
import type { ClusterMember, DowngradeJob } from "../../core/cluster/membership.ts";
import { DecodeError } from "../../wire/decode-error.ts";
import { createUser, decodeRole, type Role, readUser, type User } from "../../wire/generated/authpb.ts";
import { type AlarmMember, decodeAlarmMember } from "../../wire/generated/etcdserverpb.ts";
import { decodeLease, type Lease } from "../../wire/generated/leasepb.ts";
import type { ConfState } from "../../wire/generated/raftpb.ts";
import { Reader } from "../../wire/reader.ts";
import { type BoltFile, type Bucket, bucketName, copyRows } from "../bbolt/reader.ts";
import type { Row } from "../bbolt/rows.ts";
import { decodeCompactRevision } from "./key-row.ts";
import { decodeConfState, decodeDowngrade, decodeMember, memberIdFromHex } from "./member-json.ts";

/** The buckets of etcd 3.5–3.7, in the order etcd declares them. */
export const BucketName = {
  Key: "key",
  Meta: "meta",
  Lease: "lease",
  Alarm: "alarm",
  Cluster: "cluster",
  Members: "members",
  MembersRemoved: "members_removed",
  Auth: "auth",
  AuthUsers: "authUsers",
  AuthRoles: "authRoles",
} as const;

export const MetaKey = {
  ConsistentIndex: "consistent_index",
  Term: "term",
  ConfState: "confState",
  ScheduledCompact: "scheduledCompactRev",
  FinishedCompact: "finishedCompactRev",
  StorageVersion: "storageVersion",
} as const;

/** All tables except the keys. A missing field is undefined, or zero where etcd treats it as zero. */
export type BackendTables = {
  /** The last entry applied to the file, and its term. 0 when none was saved. */
  readonly consistentIndex: number;
  readonly term: number;
  readonly confState: ConfState | undefined;
  /** The revision of the last compaction that was started. */
  readonly scheduledCompactRevision: number | undefined;
  /** The revision of the last compaction that was finished. */
  readonly finishedCompactRevision: number | undefined;
  /** For example `3.6.0`; undefined before etcd 3.6. */
  readonly storageVersion: string | undefined;
  readonly members: readonly ClusterMember[];
  readonly removed: readonly MemberId[];
  /** For example `3.6.0`. */
  readonly clusterVersion: string | undefined;
  readonly downgrade: DowngradeJob | undefined;
  readonly leases: readonly Lease[];
  readonly alarms: readonly AlarmMember[];
  /** Undefined when authentication was never enabled. */
  readonly authEnabled: boolean | undefined;
  readonly authRevision: number;
  readonly users: readonly User[];
  readonly roles: readonly Role[];
};

function decodeUint64(value: Uint8Array, what: string): number {
  if (value.length !== 8) malformed(0, `${what} has ${value.length} bytes, not 8`);
  const number = Number(new DataView(value.buffer, value.byteOffset).getBigUint64(0));
  if (!Number.isSafeInteger(number)) malformed(0, `${what} is above 2^53`);
  return number;
}

/** Copies a bucket's rows. A missing bucket has none. */
function rowsOf(file: BoltFile, buckets: readonly Bucket[], name: string): Row[] {
  const bucket = buckets.find((each) => bucketName(each) === name);
  return bucket === undefined ? [] : copyRows(file.rows(bucket));
}

/** Converts the rows of a bucket. An error names the bucket and the key. */
function mapRows<T>(rows: readonly Row[], bucket: string, read: (key: string, value: Uint8Array) => T): T[] {
  return rows.map((row) => {
    const key = latin1FromBytes(row.key);
    try {
      return read(key, row.value);
    } catch (error) {
      if (!(error instanceof FormatError) && !(error instanceof DecodeError)) throw error;
      return malformed(0, `bucket ${bucket}, key ${JSON.stringify(key)}: ${error.message}`);
    }
  });
}

function fieldsOf(rows: readonly Row[]): Map<string, Uint8Array> {
  return new Map(rows.map((row) => [latin1FromBytes(row.key), row.value]));
}

function mapDefined<T>(value: Uint8Array | undefined, read: (value: Uint8Array) => T): T | undefined {
  return value === undefined ? undefined : read(value);
}

/** Reads all tables of a database file. Those that are not among `buckets` are empty. Throws a FormatError. */
export function readTables(file: BoltFile, buckets: readonly Bucket[] = file.buckets()): BackendTables {
  const rows = (name: string): Row[] => rowsOf(file, buckets, name);
  const meta = fieldsOf(rows(BucketName.Meta));
  const cluster = fieldsOf(rows(BucketName.Cluster));
  const auth = fieldsOf(rows(BucketName.Auth));
  return {
    consistentIndex:
      mapDefined(meta.get(MetaKey.ConsistentIndex), (v) => decodeUint64(v, MetaKey.ConsistentIndex)) ?? 0,
    term: mapDefined(meta.get(MetaKey.Term), (v) => decodeUint64(v, MetaKey.Term)) ?? 0,
    confState: mapDefined(meta.get(MetaKey.ConfState), (v) => decodeConfState(utf8FromBytes(v))),
    scheduledCompactRevision: mapDefined(meta.get(MetaKey.ScheduledCompact), decodeCompactRevision),
    finishedCompactRevision: mapDefined(meta.get(MetaKey.FinishedCompact), decodeCompactRevision),
    storageVersion: mapDefined(meta.get(MetaKey.StorageVersion), utf8FromBytes),
    members: mapRows(rows(BucketName.Members), BucketName.Members, (_, v) => decodeMember(utf8FromBytes(v))),
    removed: mapRows(rows(BucketName.MembersRemoved), BucketName.MembersRemoved, memberIdFromHex),
    clusterVersion: mapDefined(cluster.get("clusterVersion"), utf8FromBytes),
    downgrade: mapDefined(cluster.get("downgrade"), (v) => decodeDowngrade(utf8FromBytes(v))),
    leases: mapRows(rows(BucketName.Lease), BucketName.Lease, (_, v) => decodeLease(v)),
    alarms: mapRows(rows(BucketName.Alarm), BucketName.Alarm, (key) => decodeAlarmMember(latin1ToBytes(key))),
    authEnabled: mapDefined(auth.get("authEnabled"), (v) => v.length === 1 && v[0] === 1),
    authRevision: mapDefined(auth.get("authRevision"), (v) => decodeUint64(v, "authRevision")) ?? 0,
    users: mapRows(rows(BucketName.AuthUsers), BucketName.AuthUsers, (_, v) =>
      readUser(new Reader(v, 0, v.length, false), createUser()),
    ),
    roles: mapRows(rows(BucketName.AuthRoles), BucketName.AuthRoles, (_, v) => decodeRole(v)),
  };
}
