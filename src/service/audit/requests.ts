// What the audit log says about each RPC: its kind, and the keys and other arguments of its request. A row names each
// field that it takes, so that a value or a password cannot get into the log by default.

import { latin1FromBytes } from "../../base/bytes.ts";
import { escapeKey } from "../../base/key-escape.ts";
import { ALL_KEYS } from "../../base/key-range.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { enumName } from "../../wire/descriptor.ts";
import type { MethodPath } from "../../wire/generated/descriptors.ts";
import * as pb from "../../wire/generated/etcdserverpb.ts";
import {
  decodeCampaignRequest,
  decodeLeaderRequest,
  decodeProclaimRequest,
  decodeResignRequest,
  type LeaderKey,
} from "../../wire/generated/v3electionpb.ts";
import { decodeLockRequest, decodeUnlockRequest } from "../../wire/generated/v3lockpb.ts";
import { LOAD_PATH } from "../../wire/load.ts";
import { loginName, type Users } from "../login-name.ts";
import type { Request } from "../request.ts";
import { KeyUses } from "./key-uses.ts";
import type { Details, KeyUse, Kind } from "./line.ts";

/** `kind` overrides that of the row. */
export type Subject = {
  readonly keys?: readonly KeyUse[];
  readonly details?: Details | undefined;
  readonly kind?: Kind;
  /** Set if the keys are watched from now on: the id of the watcher within its call. */
  readonly watcher?: bigint | undefined;
};

/** `describe` throws a DecodeError for an invalid request. */
export type AuditRow = {
  readonly kind: Kind;
  readonly describe?: ((request: Request, users: Users) => Subject) | undefined;
};

const READ: AuditRow = { kind: "read" };
const ADMINISTRATION: AuditRow = { kind: "administration" };

function row<Message>(
  kind: Kind,
  decode: (bytes: Uint8Array) => Message,
  describe: (message: Message) => Subject,
): AuditRow {
  return { kind, describe: (request) => describe(request.decode(decode)) };
}

function keys<Message>(
  kind: Kind,
  decode: (bytes: Uint8Array) => Message,
  add: (uses: KeyUses, message: Message) => KeyUses,
): AuditRow {
  return row(kind, decode, (request) => ({ keys: add(new KeyUses(), request).list }));
}

function details<Message>(
  decode: (bytes: Uint8Array) => Message,
  pick: (message: Message) => Details,
  kind: Kind = "administration",
): AuditRow {
  return row(kind, decode, (request) => ({ details: pick(request) }));
}

const user = ({ name }: { name: string }): Details => ({ user: name });
const role = (request: { role: string }): Details => ({ role: request.role });
const lease = ({ id }: { id: bigint }): Details => ({ lease: hexId(id) });
const member = ({ id }: { id: bigint }): Details => ({ member: hexId(id) });
const named = (type: string, value: number): string | number => enumName(type, value) ?? value;

function urlsText(urls: readonly string[]): string {
  // A URL may have a password before its host, or a token in its query.
  return urls
    .slice(0, 16)
    .map((url) => url.slice(url.lastIndexOf("@") + 1).split(/[?#]/, 1)[0])
    .join(",");
}

function rangeDetails(key: Uint8Array | undefined, end: Uint8Array | undefined): Details {
  const text = (bytes: Uint8Array | undefined): string =>
    bytes === undefined ? "" : escapeKey(latin1FromBytes(bytes.subarray(0, 1024)));
  return { key: text(key), end: text(end) };
}

function leaderKey(op: KeyUse["op"]): (uses: KeyUses, request: { leader: LeaderKey | undefined }) => KeyUses {
  return (uses, { leader }) => (leader === undefined ? uses : uses.add(op, leader.key));
}

const RANGE = row("read", pb.decodeRangeRequest, ({ key, rangeEnd, revision, keysOnly, countOnly }) => ({
  keys: new KeyUses().add("get", key, rangeEnd).list,
  details:
    revision > 0 || keysOnly || countOnly
      ? { ...(revision > 0 && { revision }), ...(keysOnly && { keysOnly }), ...(countOnly && { countOnly }) }
      : undefined,
}));

/** A transaction that is refused before it is decoded gets this many steps, enough for about 4,000 fields. */
const REFUSED_TXN_STEPS = 1 << 15;

/** Both branches are listed. The line of a transaction that was executed lists what it did instead. */
const TXN: AuditRow = {
  kind: "write",
  describe: (request) => {
    const txn = request.decodeTxnInSteps({ left: REFUSED_TXN_STEPS }).next().value;
    const { list } = txn === undefined ? new KeyUses().addUnknown() : new KeyUses().addBranches(txn);
    return { keys: list, kind: list.some(({ op }) => op === "put" || op === "delete") ? "write" : "read" };
  },
};

const OWNER = keys("read", decodeLeaderRequest, (uses, { name }) => uses.addOwners("get", name));
const candidate = (uses: KeyUses, { name }: { name: Uint8Array }): KeyUses => uses.addOwners("put", name);

/** The type checker requires one row per RPC. */
export const AUDIT_ROWS: Readonly<Record<MethodPath | typeof LOAD_PATH, AuditRow>> = {
  "/etcdserverpb.KV/Range": RANGE,
  "/etcdserverpb.KV/RangeStream": RANGE,
  "/etcdserverpb.KV/Put": keys("write", pb.decodePutRequest, (uses, put) => uses.addPut(put)),
  "/etcdserverpb.KV/DeleteRange": keys("write", pb.decodeDeleteRangeRequest, (uses, range) =>
    uses.addDelete(range),
  ),
  "/etcdserverpb.KV/Txn": TXN,
  "/etcdserverpb.KV/Compact": details(pb.decodeCompactionRequest, ({ revision }) => ({ revision })),
  "/etcdserverpb.Watch/Watch": READ,
  "/etcdserverpb.Lease/LeaseGrant": details(pb.decodeLeaseGrantRequest, lease, "write"),
  "/etcdserverpb.Lease/LeaseRevoke": details(pb.decodeLeaseRevokeRequest, lease, "write"),
  "/etcdserverpb.Lease/LeaseKeepAlive": { kind: "renewal" },
  "/etcdserverpb.Lease/LeaseTimeToLive": details(pb.decodeLeaseTimeToLiveRequest, lease, "read"),
  "/etcdserverpb.Lease/LeaseLeases": READ,
  "/etcdserverpb.Cluster/MemberAdd": details(pb.decodeMemberAddRequest, ({ peerUrls, isLearner }) => ({
    peerUrls: urlsText(peerUrls),
    isLearner,
  })),
  "/etcdserverpb.Cluster/MemberRemove": details(pb.decodeMemberRemoveRequest, member),
  "/etcdserverpb.Cluster/MemberUpdate": details(pb.decodeMemberUpdateRequest, (request) => ({
    ...member(request),
    peerUrls: urlsText(request.peerUrls),
  })),
  "/etcdserverpb.Cluster/MemberList": READ,
  "/etcdserverpb.Cluster/MemberPromote": details(pb.decodeMemberPromoteRequest, member),
  "/etcdserverpb.Maintenance/Alarm": row("read", pb.decodeAlarmRequest, ({ action, alarm, memberId }) => ({
    kind: action === pb.AlarmAction.GET ? "read" : "administration",
    details: {
      action: named("etcdserverpb.AlarmRequest.AlarmAction", action),
      alarm: named("etcdserverpb.AlarmType", alarm),
      member: hexId(memberId),
    },
  })),
  "/etcdserverpb.Maintenance/Status": READ,
  "/etcdserverpb.Maintenance/Defragment": ADMINISTRATION,
  "/etcdserverpb.Maintenance/Hash": READ,
  "/etcdserverpb.Maintenance/HashKV": READ,
  "/etcdserverpb.Maintenance/Snapshot": {
    kind: "administration",
    describe: () => ({ keys: [{ op: "get", ...ALL_KEYS }] }),
  },
  "/etcdserverpb.Maintenance/MoveLeader": details(pb.decodeMoveLeaderRequest, ({ targetId }) =>
    member({ id: targetId }),
  ),
  "/etcdserverpb.Maintenance/Downgrade": details(pb.decodeDowngradeRequest, ({ action, version }) => ({
    action: named("etcdserverpb.DowngradeRequest.DowngradeAction", action),
    version,
  })),
  "/etcdserverpb.Auth/AuthEnable": ADMINISTRATION,
  "/etcdserverpb.Auth/AuthDisable": ADMINISTRATION,
  "/etcdserverpb.Auth/AuthStatus": READ,
  "/etcdserverpb.Auth/Authenticate": {
    kind: "administration",
    describe: (request, users) => ({
      details: { user: loginName(users, request.decode(pb.decodeAuthenticateRequest).name) },
    }),
  },
  "/etcdserverpb.Auth/UserAdd": details(pb.decodeAuthUserAddRequest, user),
  "/etcdserverpb.Auth/UserGet": details(pb.decodeAuthUserGetRequest, user, "read"),
  "/etcdserverpb.Auth/UserList": READ,
  "/etcdserverpb.Auth/UserDelete": details(pb.decodeAuthUserDeleteRequest, user),
  "/etcdserverpb.Auth/UserChangePassword": details(pb.decodeAuthUserChangePasswordRequest, user),
  "/etcdserverpb.Auth/UserGrantRole": details(pb.decodeAuthUserGrantRoleRequest, (request) => ({
    user: request.user,
    ...role(request),
  })),
  "/etcdserverpb.Auth/UserRevokeRole": details(pb.decodeAuthUserRevokeRoleRequest, (request) => ({
    ...user(request),
    ...role(request),
  })),
  "/etcdserverpb.Auth/RoleAdd": details(pb.decodeAuthRoleAddRequest, ({ name }) => ({ role: name })),
  "/etcdserverpb.Auth/RoleGet": details(pb.decodeAuthRoleGetRequest, role, "read"),
  "/etcdserverpb.Auth/RoleList": READ,
  "/etcdserverpb.Auth/RoleDelete": details(pb.decodeAuthRoleDeleteRequest, role),
  "/etcdserverpb.Auth/RoleGrantPermission": details(
    pb.decodeAuthRoleGrantPermissionRequest,
    ({ name, perm }) => ({
      role: name,
      permission: named("authpb.Permission.Type", perm?.permType ?? 0),
      ...rangeDetails(perm?.key, perm?.rangeEnd),
    }),
  ),
  "/etcdserverpb.Auth/RoleRevokePermission": details(pb.decodeAuthRoleRevokePermissionRequest, (request) => ({
    ...role(request),
    ...rangeDetails(request.key, request.rangeEnd),
  })),
  "/grpc.health.v1.Health/Check": READ,
  "/grpc.health.v1.Health/List": READ,
  "/grpc.health.v1.Health/Watch": READ,
  "/v3electionpb.Election/Campaign": keys("write", decodeCampaignRequest, candidate),
  "/v3electionpb.Election/Proclaim": keys("write", decodeProclaimRequest, leaderKey("put")),
  "/v3electionpb.Election/Leader": OWNER,
  "/v3electionpb.Election/Observe": OWNER,
  "/v3electionpb.Election/Resign": keys("write", decodeResignRequest, leaderKey("delete")),
  "/v3lockpb.Lock/Lock": keys("write", decodeLockRequest, candidate),
  "/v3lockpb.Lock/Unlock": keys("write", decodeUnlockRequest, (uses, { key }) => uses.add("delete", key)),
  [LOAD_PATH]: READ,
};
