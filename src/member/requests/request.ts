// Encodes proposals as an InternalRaftRequest, and creates the request ids that match results to callers. A client's
// own bytes may become an entry only if they are canonical: etcd's versions decode any others differently.
import type { EncodedRequest, RequestId } from "../../base/brand.ts";
import { allocate } from "../../base/bytes.ts";
import { type Caller, NOBODY } from "../../ports/call.ts";
import { AlarmAction, encodeAlarmRequest } from "../../wire/generated/etcdserverpb.ts";
import { encodeRequestHeader } from "../../wire/generated/raft-internal.ts";
import { sizeBigint, sizeDelimited, sizeVarint32, writeBigint, writeVarint32 } from "../../wire/writer.ts";

/** Field numbers of InternalRaftRequest. */
export const RequestField = {
  Put: 4,
  DeleteRange: 5,
  Txn: 6,
  Compaction: 7,
  LeaseGrant: 8,
  LeaseRevoke: 9,
  Alarm: 10,
  LeaseCheckpoint: 11,
  AuthEnable: 1000,
  AuthDisable: 1011,
  Authenticate: 1012,
  AuthStatus: 1013,
  AuthUserAdd: 1100,
  AuthUserDelete: 1101,
  AuthUserGet: 1102,
  AuthUserChangePassword: 1103,
  AuthUserGrantRole: 1104,
  AuthUserRevokeRole: 1105,
  AuthUserList: 1106,
  AuthRoleList: 1107,
  AuthRoleAdd: 1200,
  AuthRoleDelete: 1201,
  AuthRoleGet: 1202,
  AuthRoleGrantPermission: 1203,
  AuthRoleRevokePermission: 1204,
  ClusterVersionSet: 1300,
  ClusterMemberAttrSet: 1301,
  DowngradeInfoSet: 1302,
} as const;
export type RequestField = (typeof RequestField)[keyof typeof RequestField];

/**
 * The Alarm request with which a member tests the log. It changes nothing in any version of etcd, which logs the same
 * request for `etcdctl alarm list`.
 */
export const LIST_ALARMS: Uint8Array = encodeAlarmRequest({
  action: AlarmAction.GET,
  memberId: 0n,
  alarm: 0,
});

const HEADER_FIELD = 100;
const LENGTH_DELIMITED = 2;

function tagOf(field: number): number {
  return field * 8 + LENGTH_DELIMITED;
}

/**
 * Encodes an entry's data: the request first, then the header with the id and, if authentication is on, the
 * caller. The applier recognizes a put or a txn by this order.
 */
export function encodeRequest(
  field: RequestField,
  body: Uint8Array,
  id: RequestId,
  caller: Pick<Caller, "name" | "revision"> = NOBODY,
): EncodedRequest {
  const tag = tagOf(field);
  const headerTag = tagOf(HEADER_FIELD);
  const user = caller === NOBODY ? undefined : encodeUser(caller);
  const headerBytes = 1 + sizeBigint(id) + (user === undefined ? 0 : user.length);
  const bodyBytes = sizeVarint32(tag) + sizeDelimited(body.length);
  const out = allocate(bodyBytes + sizeVarint32(headerTag) + sizeDelimited(headerBytes));
  let at = writeVarint32(tag, out, 0);
  at = writeVarint32(body.length, out, at);
  out.set(body, at);
  at = writeVarint32(headerTag, out, at + body.length);
  at = writeVarint32(headerBytes, out, at);
  out[at] = 0x08;
  at = writeBigint(id, out, at + 1);
  if (user !== undefined) out.set(user, at);
  return out as EncodedRequest;
}

/** The fields username and auth_revision of the header. */
function encodeUser({ name, revision }: Pick<Caller, "name" | "revision">): Uint8Array {
  return encodeRequestHeader({ id: 0n, username: name, authRevision: revision });
}

/**
 * etcd's idutil: 2 bytes of the member's id, 5 bytes of its start time in ms, and 1 byte of counter that
 * carries into the time.
 */
export function etcdRequestId(memberId: bigint, wallMillis: number): bigint {
  const time = BigInt(Math.trunc(wallMillis)) & 0xff_ffff_ffffn;
  return (BigInt.asUintN(16, memberId) << 48n) | (time << 8n);
}

const NAMES: ReadonlyMap<number, string> = new Map(
  Object.entries(RequestField).map(([name, field]) => [field, name]),
);

/** etcd's name of a request in metrics and logs. */
export function requestName(field: RequestField): string {
  return NAMES.get(field) ?? "Unknown";
}

/** Whether an entry's data is a put, a delete or a transaction. Their fields come first, with a tag of one byte. */
export function writesKeys(data: Uint8Array): boolean {
  const field = (data[0] ?? 0) >> 3;
  return field === RequestField.Put || field === RequestField.DeleteRange || field === RequestField.Txn;
}
