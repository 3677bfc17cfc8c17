// All methods that the gRPC proxy serves. Those with an entry of their own share work between clients or answer
// for the proxy; all others are passed on.

import type { Namespace } from "../../client/services/namespace.ts";
import type { Method, MethodTable } from "../../ports/call.ts";
import { type ForwardOptions, forwardBidi, forwardServerStream, forwardUnary } from "./forward.ts";
import { Reads } from "./reads.ts";
import { SharedWatches } from "./shared-watch.ts";
import type { Upstream } from "./upstream.ts";

const UNARY: Readonly<Record<string, string>> = {
  "etcdserverpb.KV": "Put DeleteRange Txn Compact",
  "etcdserverpb.Lease": "LeaseGrant LeaseRevoke LeaseTimeToLive LeaseLeases",
  "etcdserverpb.Cluster": "MemberAdd MemberRemove MemberUpdate MemberList MemberPromote",
  "etcdserverpb.Maintenance": "Alarm Status Defragment Hash HashKV MoveLeader Downgrade",
  "etcdserverpb.Auth":
    "AuthEnable AuthDisable AuthStatus Authenticate UserAdd UserGet UserList UserDelete UserChangePassword " +
    "UserGrantRole UserRevokeRole RoleAdd RoleGet RoleList RoleDelete RoleGrantPermission RoleRevokePermission",
  "v3lockpb.Lock": "Lock Unlock",
  "v3electionpb.Election": "Campaign Proclaim Leader Resign",
  "grpc.health.v1.Health": "Check",
};
const SERVER_STREAMS = [
  "/etcdserverpb.KV/RangeStream",
  "/etcdserverpb.Maintenance/Snapshot",
  "/v3electionpb.Election/Observe",
  "/grpc.health.v1.Health/Watch",
];
/** Requests that change nothing, so that another endpoint may answer them when the first one is lost. */
const REPEATABLE = /\/(LeaseTimeToLive|LeaseLeases|MemberList|AuthStatus|UserGet|UserList|RoleGet|RoleList)$/;

export type ProxiedMethods = {
  readonly table: MethodTable;
  readonly reads: Reads;
  readonly watches: SharedWatches;
};

export type ProxiedOptions = {
  readonly upstream: Upstream;
  readonly namespace: Namespace | undefined;
  /** --experimental-serializable-ordering */
  readonly isOrdered: boolean;
  /** Answers MemberList for the proxy. Undefined: the cluster does. */
  readonly memberList: Method | undefined;
};

export function proxiedMethods(options: ProxiedOptions): ProxiedMethods {
  const { upstream, namespace, isOrdered, memberList } = options;
  const rewrites = namespace?.rewrites();
  const to = (path: string): ForwardOptions => ({ upstream, path, rewrite: rewrites?.get(path) });
  const table = new Map<string, Method>();
  for (const [service, names] of Object.entries(UNARY)) {
    for (const name of names.split(" ")) {
      const path = `/${service}/${name}`;
      table.set(path, forwardUnary(to(path), REPEATABLE.test(path)));
    }
  }
  for (const path of SERVER_STREAMS) table.set(path, forwardServerStream(to(path)));
  table.set("/etcdserverpb.Lease/LeaseKeepAlive", forwardBidi(to("/etcdserverpb.Lease/LeaseKeepAlive")));
  const reads = new Reads(to("/etcdserverpb.KV/Range"), isOrdered);
  const watches = new SharedWatches(upstream, namespace);
  table.set("/etcdserverpb.KV/Range", reads.method());
  table.set("/etcdserverpb.Watch/Watch", watches.method());
  if (memberList !== undefined) table.set("/etcdserverpb.Cluster/MemberList", memberList);
  return { table, reads, watches };
}
