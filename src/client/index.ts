// biome-ignore-all lint/performance/noBarrelFile: the public entry of the package ("./client"), for users only.
// The client for Cairn and etcd. Code inside the project imports the single files instead, so that command
// lines load only what they use.
export { Code } from "../base/errors.ts";
export type { Permission } from "../wire/generated/authpb.ts";
export { PermissionType } from "../wire/generated/authpb.ts";
export type {
  Compare,
  DeleteRangeResponse,
  LeaseGrantResponse,
  LeaseKeepAliveResponse,
  LeaseTimeToLiveResponse,
  Member,
  MemberListResponse,
  PutResponse,
  RangeRequest,
  RangeResponse,
  RequestOp,
  ResponseHeader,
  ResponseOp,
  StatusResponse,
  TxnRequest,
  TxnResponse,
  WatchResponse,
} from "../wire/generated/etcdserverpb.ts";
export {
  AlarmType,
  createTxnRequest,
  DowngradeAction,
  FilterType,
  SortOrder,
  SortTarget,
} from "../wire/generated/etcdserverpb.ts";
export type { Event, KeyValue } from "../wire/generated/mvccpb.ts";
export { EventType } from "../wire/generated/mvccpb.ts";
export { Election, Mutex, Session } from "./concurrency.ts";
export { RpcError } from "./errors.ts";
export { type Bytes, prefixEnd, type RangeOptions } from "./keys.ts";
export {
  type CompareSign,
  compare,
  type DeleteOptions,
  type GetOptions,
  op,
  type PutOptions,
} from "./services/kv.ts";
export { ServiceClient as Client } from "./services/service-client.ts";
export { type Watcher, type WatchOptions, watchError } from "./services/watch.ts";
export type { CallOptions, ClientOptions, FailedAttempt } from "./transport/rpc.ts";
export type { TlsOptions } from "./transport/secure-context.ts";
