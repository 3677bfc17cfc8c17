// The options that the calls of the public client accept. They are checked where a user's call enters, because the
// client's own layers pass one object on to several calls, each of which takes its part.
import { knownOptions, type NotInferred, type OptionNames } from "./arguments.ts";
import type { LockOptions, MutexOptions } from "./concurrency/lock.ts";
import type { Auth } from "./services/auth.ts";
import type { Cluster } from "./services/cluster.ts";
import { DELETE_OPTIONS, GET_OPTIONS, type Kv, PUT_OPTIONS } from "./services/kv.ts";
import type { Lease } from "./services/lease.ts";
import type { Maintenance } from "./services/maintenance.ts";
import type { CallOptions } from "./transport/rpc.ts";

export const CALL_OPTIONS: OptionNames<CallOptions> = {
  timeoutMillis: true,
  extendOnProgress: true,
  signal: true,
  requireLeader: true,
  endpoint: true,
  reuseToken: true,
};
export const LOCK_OPTIONS: OptionNames<LockOptions> = { ttlSeconds: true, signal: true, timeoutMillis: true };
export const MUTEX_OPTIONS: OptionNames<MutexOptions> = { ...LOCK_OPTIONS, excludeEtcd3: true };

type Method = (...args: unknown[]) => unknown;

/** For every method of a service, the position of its last parameter and the options in it. */
type ServiceOptions<Service> = {
  readonly [Name in keyof Service]: Service[Name] extends (...args: infer Args) => unknown
    ? Required<Args> extends [...infer Before, infer Options]
      ? readonly [position: Before["length"], names: OptionNames<Options>]
      : never
    : never;
};

export const KV_OPTIONS: ServiceOptions<Kv> = {
  get: [1, { ...GET_OPTIONS, ...CALL_OPTIONS }],
  pages: [1, { ...GET_OPTIONS, ...CALL_OPTIONS }],
  put: [2, { ...PUT_OPTIONS, ...CALL_OPTIONS }],
  delete: [1, { ...DELETE_OPTIONS, ...CALL_OPTIONS }],
  compact: [1, { physical: true, ...CALL_OPTIONS }],
  range: [1, CALL_OPTIONS],
  stream: [1, CALL_OPTIONS],
  txn: [1, CALL_OPTIONS],
};

export const LEASE_OPTIONS: ServiceOptions<Lease> = {
  grant: [1, { id: true, ...CALL_OPTIONS }],
  timeToLive: [1, { keys: true, ...CALL_OPTIONS }],
  keepAlive: [1, { expires: false, ...CALL_OPTIONS }],
  revoke: [1, CALL_OPTIONS],
  list: [0, CALL_OPTIONS],
  keepAliveOnce: [1, CALL_OPTIONS],
};

export const CLUSTER_OPTIONS: ServiceOptions<Cluster> = {
  memberAdd: [1, { isLearner: true, ...CALL_OPTIONS }],
  memberList: [0, { serializable: true, ...CALL_OPTIONS }],
  memberRemove: [1, CALL_OPTIONS],
  memberUpdate: [2, CALL_OPTIONS],
  memberPromote: [1, CALL_OPTIONS],
  learnEndpoints: [0, CALL_OPTIONS],
};

export const MAINTENANCE_OPTIONS: ServiceOptions<Maintenance> = {
  snapshot: [0, { opened: true, ...CALL_OPTIONS }],
  alarmList: [0, CALL_OPTIONS],
  alarmDisarm: [2, CALL_OPTIONS],
  status: [0, CALL_OPTIONS],
  load: [0, CALL_OPTIONS],
  defragment: [0, CALL_OPTIONS],
  hashKv: [1, CALL_OPTIONS],
  moveLeader: [1, CALL_OPTIONS],
  downgrade: [2, CALL_OPTIONS],
};

export const AUTH_OPTIONS: ServiceOptions<Auth> = {
  enable: [0, CALL_OPTIONS],
  disable: [0, CALL_OPTIONS],
  status: [0, CALL_OPTIONS],
  userAdd: [3, CALL_OPTIONS],
  userGet: [1, CALL_OPTIONS],
  userList: [0, CALL_OPTIONS],
  userDelete: [1, CALL_OPTIONS],
  userChangePassword: [2, CALL_OPTIONS],
  userGrantRole: [2, CALL_OPTIONS],
  userRevokeRole: [2, CALL_OPTIONS],
  roleAdd: [1, CALL_OPTIONS],
  roleGet: [1, CALL_OPTIONS],
  roleList: [0, CALL_OPTIONS],
  roleDelete: [1, CALL_OPTIONS],
  roleGrantPermission: [2, CALL_OPTIONS],
  roleRevokePermission: [3, CALL_OPTIONS],
};

/** Returns a view of the service whose methods reject unknown options. A method that returns a stream throws at once. */
export function withKnownOptions<Service extends object>(
  service: Service,
  table: NotInferred<ServiceOptions<Service>>,
): Service {
  const methods = service as Record<string, Method>;
  const view = Object.create(service);
  for (const [name, [position, names]] of Object.entries(
    table as Record<string, readonly [number, object]>,
  )) {
    const call: Method = (...args) => {
      knownOptions(name, args[position], names);
      return methods[name]!(...args);
    };
    const isAsync = methods[name]!.constructor.name === "AsyncFunction";
    view[name] = isAsync ? async (...args: unknown[]) => await call(...args) : call;
  }
  return view;
}
