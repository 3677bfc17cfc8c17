// Builds the buckets of etcd's database file from tables, as input for the bbolt writer. The caller provides
// the rows of the key bucket.
import { allocate, concatBytes, latin1ToBytes, utf8ToBytes } from "../../base/bytes.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { createUser, encodeRole, encodeUser, type User } from "../../wire/generated/authpb.ts";
import { encodeAlarmMember } from "../../wire/generated/etcdserverpb.ts";
import { encodeLease } from "../../wire/generated/leasepb.ts";
import { goStringToBytes } from "../../wire/utf8.ts";
import { sizeDelimited, writeBytes } from "../../wire/writer.ts";
import { type BucketSource, bucketOfRows, type Row } from "../bbolt/rows.ts";
import { type BackendTables, BucketName, MetaKey } from "./backend.ts";
import { encodeRevision } from "./key-row.ts";
import { encodeConfState, encodeDowngrade, encodeMember } from "./member-json.ts";

export function encodeUint64(value: number | bigint): Uint8Array {
  const bytes = new Uint8Array(8);
  new DataView(bytes.buffer).setBigUint64(0, BigInt.asUintN(64, BigInt(value)));
  return bytes;
}

function optionalRow(key: string, value: Uint8Array | string | undefined): Row[] {
  if (value === undefined) return [];
  return [{ key: latin1ToBytes(key), value: typeof value === "string" ? utf8ToBytes(value) : value }];
}

function metaRows(tables: BackendTables): Row[] {
  const revision = (main: number | undefined): Uint8Array | undefined =>
    main === undefined ? undefined : encodeRevision(main, 0);
  return [
    ...optionalRow(
      MetaKey.ConsistentIndex,
      tables.consistentIndex === 0 ? undefined : encodeUint64(tables.consistentIndex),
    ),
    ...optionalRow(MetaKey.Term, tables.term === 0 ? undefined : encodeUint64(tables.term)),
    ...optionalRow(
      MetaKey.ConfState,
      tables.confState === undefined ? undefined : encodeConfState(tables.confState),
    ),
    ...optionalRow(MetaKey.ScheduledCompact, revision(tables.scheduledCompactRevision)),
    ...optionalRow(MetaKey.FinishedCompact, revision(tables.finishedCompactRevision)),
    ...optionalRow(MetaKey.StorageVersion, tables.storageVersion),
  ];
}

function authRows({ authEnabled, authRevision }: BackendTables): Row[] {
  return [
    ...optionalRow("authEnabled", authEnabled === undefined ? undefined : Uint8Array.of(authEnabled ? 1 : 0)),
    ...optionalRow("authRevision", authRevision === 0 ? undefined : encodeUint64(authRevision)),
  ];
}

/** All buckets of a database file. `keys` returns a cursor over the key bucket's rows in revision order. */
export function backendBuckets(tables: BackendTables, keys: BucketSource["rows"]): BucketSource[] {
  const { downgrade } = tables;
  const lists: Record<string, Row[]> = {
    [BucketName.Meta]: metaRows(tables),
    [BucketName.Lease]: tables.leases.map((lease) => ({
      key: encodeUint64(lease.id),
      value: encodeLease(lease),
    })),
    [BucketName.Alarm]: tables.alarms.map((alarm) => ({
      key: encodeAlarmMember(alarm),
      value: new Uint8Array(0),
    })),
    [BucketName.Cluster]: [
      ...optionalRow("clusterVersion", tables.clusterVersion),
      ...optionalRow("downgrade", downgrade === undefined ? undefined : encodeDowngrade(downgrade)),
    ],
    [BucketName.Members]: tables.members.flatMap((member) =>
      optionalRow(hexId(member.id), encodeMember(member)),
    ),
    [BucketName.MembersRemoved]: tables.removed.flatMap((id) => optionalRow(hexId(id), "removed")),
    [BucketName.Auth]: authRows(tables),
    [BucketName.AuthUsers]: tables.users.map((user) => ({ key: user.name, value: userRow(user) })),
    [BucketName.AuthRoles]: tables.roles.map((role) => ({ key: role.name, value: encodeRole(role) })),
  };
  const small = Object.entries(lists).map(([name, rows]) => bucketOfRows(latin1ToBytes(name), rows));
  return [...small, { name: latin1ToBytes(BucketName.Key), rows: keys }];
}

const USER_ROLES_TAG = 0x1a;

/** The generated encoder writes only valid UTF-8, but etcd 3.5 and 3.6 accept any bytes as the name of a role. */
function userRow({ name, password, roles, options }: User): Uint8Array {
  const roleFields = roles.map(goStringToBytes).map((role) => {
    const field = allocate(1 + sizeDelimited(role.length));
    field[0] = USER_ROLES_TAG;
    writeBytes(role, field, 1);
    return field;
  });
  return concatBytes([
    encodeUser({ ...createUser(), name, password }),
    ...roleFields,
    encodeUser({ ...createUser(), options }),
  ]);
}
