// biome-ignore-all lint/performance/noBarrelFile: the entry of cairnd-client and cairnd/client, for users only.
// The client for Cairn and etcd. Code inside the project imports individual files instead, so that command lines load
// only what they use.
/**
 * The client for Cairn and etcd. Start with {@link Client}.
 * @module cairnd-client
 */

export { Code } from "../base/errors.ts";
export { prefixEnd } from "../base/key-range.ts";
export type { Permission } from "../wire/generated/authpb.ts";
export { PermissionType } from "../wire/generated/authpb.ts";
export type {
  AlarmMember,
  AlarmResponse,
  AuthDisableResponse,
  AuthEnableResponse,
  AuthRoleAddResponse,
  AuthRoleDeleteResponse,
  AuthRoleGetResponse,
  AuthRoleGrantPermissionResponse,
  AuthRoleListResponse,
  AuthRoleRevokePermissionResponse,
  AuthStatusResponse,
  AuthUserAddResponse,
  AuthUserChangePasswordResponse,
  AuthUserDeleteResponse,
  AuthUserGetResponse,
  AuthUserGrantRoleResponse,
  AuthUserListResponse,
  AuthUserRevokeRoleResponse,
  CompactionResponse,
  Compare,
  DefragmentResponse,
  DeleteRangeResponse,
  DowngradeInfo,
  DowngradeResponse,
  HashKVResponse,
  LeaseGrantResponse,
  LeaseKeepAliveResponse,
  LeaseLeasesResponse,
  LeaseRevokeResponse,
  LeaseStatus,
  LeaseTimeToLiveResponse,
  Member,
  MemberAddResponse,
  MemberListResponse,
  MemberPromoteResponse,
  MemberRemoveResponse,
  MemberUpdateResponse,
  MoveLeaderResponse,
  PutResponse,
  RangeRequest,
  RangeResponse,
  RequestOp,
  ResponseHeader,
  ResponseOp,
  SnapshotResponse,
  StatusResponse,
  TxnRequest,
  TxnResponse,
} from "../wire/generated/etcdserverpb.ts";
export {
  AlarmType,
  DowngradeAction,
  SortOrder,
  SortTarget,
} from "../wire/generated/etcdserverpb.ts";
export type { KeyValue } from "../wire/generated/mvccpb.ts";
export { Client, type ListOptions, type ReadOptions } from "./client.ts";
export type { ClientClock } from "./clock.ts";
export type { Election, Leadership } from "./concurrency/election.ts";
export type { Lock, LockOptions, MutexOptions } from "./concurrency/lock.ts";
export { LostError, type Session, type SessionOptions } from "./concurrency/session.ts";
export type { Stm, StmOptions } from "./concurrency/stm.ts";
export type { Entry, Listing, PendingEntry, WatchEvent } from "./entry.ts";
export { type Attempt, CompactedError, RpcError } from "./errors.ts";
export type { FollowOptions } from "./follow/follower.ts";
export type { Informer } from "./follow/informer.ts";
export type { Mirror, MirrorOptions } from "./follow/mirror.ts";
export type { Bytes, RangeOptions } from "./keys.ts";
export type { ClientOptions } from "./options.ts";
export type { DeleteResult, OperationResult, PutResult, TxnResult } from "./results.ts";
export type { Auth } from "./services/auth.ts";
export type { Cluster } from "./services/cluster.ts";
export {
  type CompareSign,
  compare,
  type DeleteOptions,
  type GetOptions,
  type Kv,
  op,
  type PutOptions,
  type Transaction,
} from "./services/kv.ts";
export type { KeepAliveOptions, Lease, Renewal } from "./services/lease.ts";
export type { Maintenance } from "./services/maintenance.ts";
export type { CallOptions, FailedAttempt } from "./transport/rpc.ts";
export type { TlsOptions } from "./transport/secure-context.ts";
export type { PendingWatcher, Watcher, WatchOptions } from "./watcher.ts";
