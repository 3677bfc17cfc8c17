// A model of everything that a client can change: keys, leases, users, roles, the switch of authentication, alarms and the
// compacted revision. It draws requests that must succeed, and predicts their effect without any code of the server.
import { latin1FromBytes, latin1ToBytes } from "../../base/bytes.ts";
import type { BoltFile } from "../../storage/bbolt/reader.ts";
import { bucketName } from "../../storage/bbolt/reader.ts";
import { BucketName, readTables } from "../../storage/etcdfile/backend.ts";
import { decodeRevision } from "../../storage/etcdfile/key-row.ts";
import * as pb from "../../wire/generated/etcdserverpb.ts";
import { decodeKeyValue } from "../../wire/generated/mvccpb.ts";
import { compare, deleteRequest, op, putRequest } from "../client.ts";
import type { SeededRandom } from "../random.ts";

type Row = { value: string; lease: bigint; createRevision: number; modRevision: number; version: number };

export type WholeState = {
  revision: number;
  compacted: number;
  readonly keys: Map<string, Row>;
  /** The granted TTL of each lease. */
  readonly leases: Map<bigint, number>;
  readonly users: Map<string, { password: string; roles: Set<string> }>;
  /** The keys that each role may read. */
  readonly roles: Map<string, Set<string>>;
  hasAuth: boolean;
  readonly alarms: Set<number>;
};

export function emptyState(): WholeState {
  const tables = { keys: new Map(), leases: new Map(), users: new Map(), roles: new Map() };
  return { revision: 1, compacted: 0, ...tables, hasAuth: false, alarms: new Set() };
}

/** The state in a database file of etcd. */
export function stateOf(file: BoltFile): WholeState {
  const tables = readTables(file);
  const state = emptyState();
  state.compacted = tables.scheduledCompactRevision ?? 0;
  state.revision = Math.max(1, state.compacted);
  const rows = file.rows(file.buckets().find((each) => bucketName(each) === BucketName.Key)!);
  while (rows.next()) {
    const { main, tombstone } = decodeRevision(rows.key());
    const { key, value, ...numbers } = decodeKeyValue(rows.value());
    state.revision = Math.max(state.revision, main);
    if (tombstone) state.keys.delete(latin1FromBytes(key));
    // A restore raises the revision with a row that has no key.
    else if (key.length > 0)
      state.keys.set(latin1FromBytes(key), { ...numbers, value: latin1FromBytes(value) });
  }
  for (const { id, ttl } of tables.leases) state.leases.set(id, ttl);
  for (const { name, password, roles } of tables.users)
    state.users.set(latin1FromBytes(name), { password: latin1FromBytes(password), roles: new Set(roles) });
  for (const { name, keyPermission } of tables.roles)
    state.roles.set(latin1FromBytes(name), new Set(keyPermission.map(({ key }) => latin1FromBytes(key))));
  state.hasAuth = tables.authEnabled === true;
  for (const { alarm } of tables.alarms) state.alarms.add(alarm);
  return state;
}

export type Request = { readonly method: string; readonly body: Uint8Array };
/** Changes the model, and returns the request that does the same. Returns undefined if the state allows none of this kind. */
type Change = (state: WholeState, random: SeededRandom) => Request | undefined;

const KEYS = ["a", "b", "c", "d", "e"];
const NAMES = ["n1", "n2", "n3"];
const ROOT = "root";
const TTL_SECONDS_MIN = 3600;

function oneOf<T>(random: SeededRandom, items: Iterable<T>, fits = (_: T) => true): T | undefined {
  const list = [...items].filter(fits);
  return list.length === 0 ? undefined : random.pick(list);
}

function put(state: WholeState, key: string, random: SeededRandom): pb.PutRequest {
  const [value, lease] = [`v${random.below(1e6)}`, random.pick([0n, ...state.leases.keys()])];
  const { createRevision = state.revision, version = 0 } = state.keys.get(key) ?? {};
  state.keys.set(key, { value, lease, createRevision, modRevision: state.revision, version: version + 1 });
  return putRequest(key, value, { lease });
}

/** The simulated members store a password with this prefix, in place of its hash. */
function newPassword(user: { password: string }, random: SeededRandom): string {
  const password = `p${random.below(1e6)}`;
  user.password = `hash of ${password}`;
  return password;
}

function alarm(action: pb.AlarmAction, type: number): Request {
  const body = pb.encodeAlarmRequest({ action, memberId: 1n, alarm: type as pb.AlarmType });
  return { method: "Maintenance/Alarm", body };
}

/** An alarm refuses some of these. */
const OF_KEYS: Record<string, Change> = {
  Put(state, random) {
    state.revision++;
    return { method: "KV/Put", body: pb.encodePutRequest(put(state, random.pick(KEYS), random)) };
  },
  DeleteRange(state, random) {
    const from = oneOf(random, state.keys.keys());
    if (from === undefined) return;
    const end = String.fromCharCode(from.charCodeAt(0) + 2);
    state.revision++;
    for (const key of state.keys.keys()) if (key >= from && key < end) state.keys.delete(key);
    return { method: "KV/DeleteRange", body: pb.encodeDeleteRangeRequest(deleteRequest(from, end)) };
  },
  Txn(state, random) {
    const key = random.pick(KEYS);
    const value = state.keys.get(key)?.modRevision ?? 0;
    state.revision++;
    const body = pb.encodeTxnRequest({
      compare: [compare(key, pb.CompareTarget.MOD, pb.CompareResult.EQUAL, { case: "modRevision", value })],
      success: [key, "txn"].map((each) => op.put(put(state, each, random))),
      failure: [],
    });
    return { method: "KV/Txn", body };
  },
  Compact(state, random) {
    if (state.compacted === state.revision) return;
    state.compacted += 1 + random.below(state.revision - state.compacted);
    const body = pb.encodeCompactionRequest({ revision: state.compacted, physical: false });
    return { method: "KV/Compact", body };
  },
  LeaseGrant(state, random) {
    const [id, ttl] = [BigInt(1 + random.below(2 ** 30)), TTL_SECONDS_MIN + random.below(100)];
    state.leases.set(id, ttl);
    return { method: "Lease/LeaseGrant", body: pb.encodeLeaseGrantRequest({ id, ttl }) };
  },
  LeaseRevoke(state, random) {
    const id = oneOf(random, state.leases.keys());
    if (id === undefined) return;
    const attached = [...state.keys].filter(([, { lease }]) => lease === id);
    if (attached.length > 0) state.revision++;
    for (const [key] of attached) state.keys.delete(key);
    state.leases.delete(id);
    return { method: "Lease/LeaseRevoke", body: pb.encodeLeaseRevokeRequest({ id }) };
  },
};

const OTHERS: Record<string, Change> = {
  AlarmActivate({ alarms }, random) {
    const type = oneOf(random, [pb.AlarmType.NOSPACE, pb.AlarmType.CORRUPT], (each) => !alarms.has(each));
    if (type === undefined) return;
    alarms.add(type);
    return alarm(pb.AlarmAction.ACTIVATE, type);
  },
  AlarmDeactivate({ alarms }, random) {
    const type = oneOf(random, alarms);
    if (type === undefined) return;
    alarms.delete(type);
    return alarm(pb.AlarmAction.DEACTIVATE, type);
  },
  AuthEnable(state) {
    if (state.hasAuth || state.users.get(ROOT)?.roles.has(ROOT) !== true) return;
    state.hasAuth = true;
    return { method: "Auth/AuthEnable", body: pb.encodeAuthEnableRequest({}) };
  },
  AuthDisable(state) {
    if (!state.hasAuth) return;
    state.hasAuth = false;
    return { method: "Auth/AuthDisable", body: pb.encodeAuthDisableRequest({}) };
  },
  UserAdd({ users }, random) {
    const name = users.has(ROOT) ? oneOf(random, NAMES, (each) => !users.has(each)) : ROOT;
    if (name === undefined) return;
    users.set(name, { password: "", roles: new Set() });
    const request = {
      ...pb.createAuthUserAddRequest(),
      name,
      password: newPassword(users.get(name)!, random),
    };
    return { method: "Auth/UserAdd", body: pb.encodeAuthUserAddRequest(request) };
  },
  UserDelete({ users }, random) {
    const name = oneOf(random, NAMES, (each) => users.has(each));
    if (name === undefined) return;
    users.delete(name);
    return { method: "Auth/UserDelete", body: pb.encodeAuthUserDeleteRequest({ name }) };
  },
  UserChangePassword({ users }, random) {
    const name = oneOf(random, users.keys());
    if (name === undefined) return;
    const request = { name, password: newPassword(users.get(name)!, random), hashedPassword: "" };
    return { method: "Auth/UserChangePassword", body: pb.encodeAuthUserChangePasswordRequest(request) };
  },
  UserGrantRole({ users, roles }, random) {
    // The role root need not exist.
    const isFirst = users.get(ROOT)?.roles.size === 0;
    const user = isFirst ? ROOT : oneOf(random, users.keys());
    if (user === undefined) return;
    const granted = users.get(user)!.roles;
    const role = isFirst ? ROOT : oneOf(random, roles.keys(), (each) => !granted.has(each));
    if (role === undefined) return;
    granted.add(role);
    return { method: "Auth/UserGrantRole", body: pb.encodeAuthUserGrantRoleRequest({ user, role }) };
  },
  UserRevokeRole({ users }, random) {
    const grants = [...users].flatMap(([name, { roles }]) => [...roles].map((role) => ({ name, role })));
    const grant = oneOf(random, grants, ({ role }) => role !== ROOT);
    if (grant === undefined) return;
    users.get(grant.name)!.roles.delete(grant.role);
    return { method: "Auth/UserRevokeRole", body: pb.encodeAuthUserRevokeRoleRequest(grant) };
  },
  RoleAdd({ roles }, random) {
    const name = oneOf(random, NAMES, (each) => !roles.has(each));
    if (name === undefined) return;
    roles.set(name, new Set());
    return { method: "Auth/RoleAdd", body: pb.encodeAuthRoleAddRequest({ name }) };
  },
  RoleDelete({ roles, users }, random) {
    const role = oneOf(random, roles.keys());
    if (role === undefined) return;
    roles.delete(role);
    for (const user of users.values()) user.roles.delete(role);
    return { method: "Auth/RoleDelete", body: pb.encodeAuthRoleDeleteRequest({ role }) };
  },
  RoleGrantPermission({ roles }, random) {
    const name = oneOf(random, roles.keys());
    const key = name && oneOf(random, KEYS, (each) => !roles.get(name)!.has(each));
    if (name === undefined || key === undefined) return;
    roles.get(name)!.add(key);
    const perm = { permType: 0, key: latin1ToBytes(key), rangeEnd: latin1ToBytes("") } as const;
    return {
      method: "Auth/RoleGrantPermission",
      body: pb.encodeAuthRoleGrantPermissionRequest({ name, perm }),
    };
  },
  RoleRevokePermission({ roles }, random) {
    const role = oneOf(random, roles.keys(), (each) => roles.get(each)!.size > 0);
    if (role === undefined) return;
    const key = random.pick([...roles.get(role)!]);
    roles.get(role)!.delete(key);
    const request = { ...pb.createAuthRoleRevokePermissionRequest(), role, key: latin1ToBytes(key) };
    return { method: "Auth/RoleRevokePermission", body: pb.encodeAuthRoleRevokePermissionRequest(request) };
  },
};

export const CHANGE_KINDS: readonly string[] = Object.keys({ ...OF_KEYS, ...OTHERS });

/** Makes a change of this kind in the model, and returns its request. Returns undefined if it is not possible now. */
export function drawChange(state: WholeState, kind: string, random: SeededRandom): Request | undefined {
  if (kind in OTHERS) return OTHERS[kind]!(state, random);
  return state.alarms.size > 0 ? undefined : OF_KEYS[kind]!(state, random);
}
