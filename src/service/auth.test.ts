// Goal: with authentication on, no call exceeds the caller's permissions, in any position of a request; each published
// advisory about etcd has a test that fails on the vulnerable behaviour. Method: a real member on a simulated disk and
// clock, with the users root, none, and reader, who may read the key `a` and write `w`.
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8ToBytes } from "../base/bytes.ts";
import type { ReadWaiter } from "../member/requests/applied-waits.ts";
import type { ProcessClock } from "../sim/clock.ts";
import { Serving } from "../sim/testing/member.ts";
import {
  type AuthStatusResponse,
  createDeleteRangeRequest,
  createPutRequest,
  createRangeRequest,
  createTxnRequest,
  createWatchCreateRequest,
  decodeAuthenticateResponse,
  decodeAuthRoleGetResponse,
  decodeAuthRoleListResponse,
  decodeAuthStatusResponse,
  decodeAuthUserGetResponse,
  decodeAuthUserListResponse,
  decodeLeaseGrantResponse,
  decodePutResponse,
  decodeRangeResponse,
  decodeWatchResponse,
  encodeAlarmRequest,
  encodeAuthenticateRequest,
  encodeAuthRoleAddRequest,
  encodeAuthRoleGrantPermissionRequest,
  encodeAuthRoleRevokePermissionRequest,
  encodeAuthUserAddRequest,
  encodeAuthUserChangePasswordRequest,
  encodeAuthUserGrantRoleRequest,
  encodeAuthUserRevokeRoleRequest,
  encodeCompactionRequest,
  encodeLeaseGrantRequest,
  encodeLeaseKeepAliveRequest,
  encodeLeaseRevokeRequest,
  encodeLeaseTimeToLiveRequest,
  encodeMemberListRequest,
  encodePutRequest,
  encodeRangeRequest,
  encodeTxnRequest,
  encodeWatchRequest,
  type RequestOp,
  type TxnRequest,
} from "../wire/generated/etcdserverpb.ts";
import type { LocalCall } from "./local-call.ts";

const EMPTY = new Uint8Array(0);
const DENIED = "7 etcdserver: permission denied";
const NO_USER = "3 etcdserver: user name is empty";
const WRONG_TOKEN = "16 etcdserver: invalid auth token";
const OLD = "3 etcdserver: revision of auth store is old";
const key = utf8ToBytes;

class Cluster {
  readonly serving: Serving;
  readonly tokens = new Map<string, string>();

  constructor(serving: Serving) {
    this.serving = serving;
  }

  static async start(): Promise<Cluster> {
    const cluster = new Cluster(await Serving.start());
    for (const name of ["root", "none", "reader"]) await cluster.addUser(name);
    await cluster.ok("Auth/UserGrantRole", encodeAuthUserGrantRoleRequest({ user: "root", role: "root" }));
    await cluster.ok("Auth/RoleAdd", encodeAuthRoleAddRequest({ name: "r" }));
    await cluster.permit("a", 0);
    await cluster.permit("w", 1);
    await cluster.ok("Auth/UserGrantRole", encodeAuthUserGrantRoleRequest({ user: "reader", role: "r" }));
    for (const name of ["a", "b", "w"]) await cluster.serving.put(name, `of ${name}`);
    await cluster.ok("Auth/AuthEnable", EMPTY);
    for (const name of ["root", "none", "reader"]) await cluster.logIn(name);
    return cluster;
  }

  addUser(name: string, as = ""): Promise<Uint8Array> {
    const request = { name, password: `pw ${name}`, options: undefined, hashedPassword: "" };
    return this.ok("Auth/UserAdd", encodeAuthUserAddRequest(request), as);
  }

  permit(name: string, permType: number, as = ""): Promise<Uint8Array> {
    const perm = { permType, key: key(name), rangeEnd: EMPTY };
    return this.ok("Auth/RoleGrantPermission", encodeAuthRoleGrantPermissionRequest({ name: "r", perm }), as);
  }

  async logIn(name: string): Promise<void> {
    const request = encodeAuthenticateRequest({ name, password: `pw ${name}` });
    this.tokens.set(name, decodeAuthenticateResponse(await this.ok("Auth/Authenticate", request)).token);
  }

  begin(method: string, message: Uint8Array, as: string): LocalCall {
    const token = this.tokens.get(as) ?? as;
    return this.serving.begin(method, message, token === "" ? {} : { metadata: { token } });
  }

  /** The error of a call, or "ok". */
  async ask(method: string, message: Uint8Array, as: string): Promise<string> {
    const call = this.begin(method, message, as);
    await this.serving.until(call.ended);
    return call.error === undefined ? "ok" : `${call.error.code} ${call.error.message}`;
  }

  async ok(method: string, message: Uint8Array, as = ""): Promise<Uint8Array> {
    const call = this.begin(method, message, as);
    await this.serving.until(call.ended);
    assert.equal(call.error, undefined, method);
    return call.messages[0]!;
  }

  /** The reason why a watch is rejected, or "". */
  async watch(name: string, rangeEnd: string, as: string): Promise<string> {
    const { call, requests } = this.serving.open("Watch/Watch", {
      metadata: { token: this.tokens.get(as)! },
    });
    const value = { ...createWatchCreateRequest(), key: key(name), rangeEnd: key(rangeEnd) };
    requests.message(encodeWatchRequest({ requestUnion: { case: "createRequest", value } }));
    return decodeWatchResponse(call.messages[0]!).cancelReason;
  }
}

const range = (name: string, rangeEnd = ""): RequestOp => ({
  request: {
    case: "requestRange",
    value: { ...createRangeRequest(), key: key(name), rangeEnd: key(rangeEnd) },
  },
});
const put = (change: object): RequestOp => ({
  request: { case: "requestPut", value: { ...createPutRequest(), key: key("w"), ...change } },
});
const txn = (change: Partial<TxnRequest>): TxnRequest => ({ ...createTxnRequest(), ...change });

test("CVE-2026-33413: without credentials no call reveals or changes anything", async () => {
  const cluster = await Cluster.start();
  const get = encodeAlarmRequest({ action: 0, memberId: 0n, alarm: 0 });
  const deactivate = encodeAlarmRequest({ action: 2, memberId: 0n, alarm: 1 });
  const calls: readonly [string, Uint8Array][] = [
    ["Cluster/MemberList", encodeMemberListRequest({ linearizable: false })],
    ["Maintenance/Alarm", get],
    ["Maintenance/Alarm", deactivate],
    ["Maintenance/Status", EMPTY],
    ["Maintenance/Snapshot", EMPTY],
    ["Maintenance/HashKV", EMPTY],
    ["Lease/LeaseGrant", encodeLeaseGrantRequest({ id: 0n, ttl: 10 })],
    ["Lease/LeaseRevoke", encodeLeaseRevokeRequest({ id: 1n })],
    ["Lease/LeaseLeases", EMPTY],
    ["KV/Compact", encodeCompactionRequest({ revision: 3, physical: false })],
    ["KV/Range", encodeRangeRequest({ ...createRangeRequest(), key: key("a") })],
    ["Auth/UserList", EMPTY],
  ];
  for (const [method, message] of calls) {
    assert.equal(await cluster.ask(method, message, ""), NO_USER, method);
    assert.equal(await cluster.ask(method, message, "abcdefghijklmnop.1"), WRONG_TOKEN, method);
  }
  // Any user may read the alarms and the status, but only root may disarm an alarm or compact.
  assert.equal(await cluster.ask("Maintenance/Alarm", get, "none"), "ok");
  assert.equal(await cluster.ask("Maintenance/Alarm", deactivate, "none"), DENIED);
  assert.equal(await cluster.ask("Maintenance/Status", EMPTY, "none"), "ok");
  assert.equal(await cluster.ask("KV/Compact", calls[9]![1], "reader"), DENIED);
  assert.equal(cluster.serving.machine.member.replica.store.compactedRevision, 0);
});

test("CVE-2026-33343: operations and compares of nested transactions need permissions", async () => {
  const cluster = await Cluster.start();
  const nest = (inner: TxnRequest): TxnRequest =>
    txn({ success: [{ request: { case: "requestTxn", value: inner } }] });
  const compare = { result: 0, target: 0, key: key("b"), rangeEnd: EMPTY, targetUnion: undefined };
  const remove = { ...createDeleteRangeRequest(), key: key("b") };
  const inners: readonly TxnRequest[] = [
    txn({ success: [range("b")] }),
    txn({ failure: [range("b")] }),
    txn({ compare: [compare] }),
    txn({ success: [put({ key: key("b") })] }),
    txn({ success: [{ request: { case: "requestDeleteRange", value: remove } }] }),
  ];
  for (const inner of inners) {
    assert.equal(await cluster.ask("KV/Txn", encodeTxnRequest(nest(inner)), "reader"), DENIED);
    assert.equal(await cluster.ask("KV/Txn", encodeTxnRequest(nest(nest(inner))), "reader"), DENIED);
    assert.equal(await cluster.ask("KV/Txn", encodeTxnRequest(inner), "reader"), DENIED);
  }
  const allowed = nest(txn({ success: [range("a"), put({})] }));
  assert.equal(await cluster.ask("KV/Txn", encodeTxnRequest(allowed), "reader"), "ok");
});

test("CVE-2026-44283: a put in a transaction neither reads the old value nor uses another user's lease", async () => {
  const cluster = await Cluster.start();
  const id = 7n;
  decodeLeaseGrantResponse(
    await cluster.ok("Lease/LeaseGrant", encodeLeaseGrantRequest({ id, ttl: 100 }), "root"),
  );
  const leased = encodePutRequest({ ...createPutRequest(), key: key("b"), lease: id });
  decodePutResponse(await cluster.ok("KV/Put", leased, "root"));
  for (const change of [{ prevKv: true }, { lease: id }]) {
    const plain = encodePutRequest({ ...createPutRequest(), key: key("w"), ...change });
    assert.equal(await cluster.ask("KV/Put", plain, "reader"), DENIED);
    for (const request of [txn({ success: [put(change)] }), txn({ failure: [put(change)] })])
      assert.equal(await cluster.ask("KV/Txn", encodeTxnRequest(request), "reader"), DENIED);
  }
  assert.equal(await cluster.ask("Lease/LeaseRevoke", encodeLeaseRevokeRequest({ id }), "reader"), DENIED);
  const { call, requests } = cluster.serving.open("Lease/LeaseKeepAlive", {
    metadata: { token: cluster.tokens.get("reader")! },
  });
  requests.message(encodeLeaseKeepAliveRequest({ id }));
  assert.equal(call.error?.message, "etcdserver: permission denied");
});

test("GHSA-xg4h-6gfc-h4m8: a user who may read one key cannot watch everything from that key on", async () => {
  const cluster = await Cluster.start();
  const refused = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
  assert.equal(await cluster.watch("a", "", "reader"), "");
  for (const end of ["\0", "b", "c"]) assert.equal(await cluster.watch("a", end, "reader"), refused);
  assert.equal(await cluster.watch("", "\0", "reader"), refused);
  assert.equal(await cluster.watch("", "\0", "root"), "");
});

test("a read that waits is checked again against the permissions at its completion", async () => {
  const cluster = await Cluster.start();
  const { engine } = cluster.serving.machine.member.replica;
  const request = encodeRangeRequest({ ...createRangeRequest(), key: key("a") });
  const [barrier, waiting] = [engine.barrier, [] as (() => void)[]];
  Object.defineProperty(engine, "canReadNow", { get: () => false, configurable: true });
  engine.barrier = (ready) => void waiting.push(ready);
  const call = cluster.begin("KV/Range", request, "reader");
  engine.barrier = barrier;
  Reflect.deleteProperty(engine, "canReadNow");
  const forbid = { role: "r", key: key("a"), rangeEnd: EMPTY };
  await cluster.ok("Auth/RoleRevokePermission", encodeAuthRoleRevokePermissionRequest(forbid), "root");
  for (const ready of waiting) ready();
  await cluster.serving.until(call.ended);
  assert.equal(call.error?.message, "etcdserver: permission denied");
});

test("a large response fails with etcd's error when users change while it is prepared", async () => {
  const cluster = await Cluster.start();
  for (let i = 0; i < 40; i++) await cluster.ok("KV/Txn", manyPuts(i), "root");
  const everything = {
    ...createRangeRequest(),
    key: key("\0"),
    rangeEnd: key("\0"),
    sortOrder: 2,
    sortTarget: 1,
  };
  const call = cluster.begin("KV/Range", encodeRangeRequest(everything), "root");
  assert.equal(call.done, false, "the answer takes several turns");
  cluster.serving.machine.member.replica.applyContext.access.store.addRole("meanwhile");
  await cluster.serving.until(call.ended);
  assert.equal(`${call.error?.code} ${call.error?.message}`, OLD);
});

function manyPuts(round: number): Uint8Array {
  const success = Array.from({ length: 120 }, (_, i) => put({ key: key(`k${round}/${i}`) }));
  return encodeTxnRequest(txn({ success }));
}

test("changing the password or deleting the user invalidates tokens, and logins with a wrong password fail", async () => {
  const cluster = await Cluster.start();
  const read = encodeRangeRequest({ ...createRangeRequest(), key: key("a") });
  assert.equal(decodeRangeResponse(await cluster.ok("KV/Range", read, "reader")).count, 1);
  const change = { name: "reader", password: "new", hashedPassword: "" };
  await cluster.ok("Auth/UserChangePassword", encodeAuthUserChangePasswordRequest(change), "root");
  assert.equal(await cluster.ask("KV/Range", read, "reader"), WRONG_TOKEN);
  const failed = "3 etcdserver: authentication failed, invalid user ID or password";
  for (const name of ["reader", "nobody"]) {
    const request = encodeAuthenticateRequest({ name, password: "pw reader" });
    assert.equal(await cluster.ask("Auth/Authenticate", request, ""), failed);
  }
  await cluster.ok("Auth/Authenticate", encodeAuthenticateRequest({ name: "reader", password: "new" }));
  await cluster.ok("Auth/AuthDisable", EMPTY, "root");
  assert.equal(await cluster.ask("KV/Range", read, ""), "ok");
});

test("a login fails if the password is changed while the old one is checked", async (t) => {
  const cluster = await Cluster.start();
  const { passwords } = cluster.serving.machine.member;
  const matches = passwords.matches.bind(passwords);
  const waiting: Parameters<typeof matches>[] = [];
  t.mock.method(passwords, "matches", (...check: Parameters<typeof matches>) => void waiting.push(check));
  const request = encodeAuthenticateRequest({ name: "reader", password: "pw reader" });
  const login = cluster.begin("Auth/Authenticate", request, "");
  const change = { name: "reader", password: "new", hashedPassword: "" };
  await cluster.ok("Auth/UserChangePassword", encodeAuthUserChangePasswordRequest(change), "root");
  t.mock.reset();
  assert.equal(waiting.length, 1);
  matches(...waiting[0]!);
  await cluster.serving.until(login.ended);
  assert.equal(login.error?.message, "etcdserver: authentication failed, invalid user ID or password");
});

test("a list of a lease's keys fails with etcd's error when users change while it waits", async (t) => {
  const cluster = await Cluster.start();
  await cluster.ok("Lease/LeaseGrant", encodeLeaseGrantRequest({ id: 7n, ttl: 100 }), "root");
  const waiting: ReadWaiter[] = [];
  t.mock.method(
    cluster.serving.machine.member.replica,
    "whenCaughtUp",
    (waiter: ReadWaiter) => void waiting.push(waiter),
  );
  const calls = [true, false].map((keys) =>
    cluster.begin("Lease/LeaseTimeToLive", encodeLeaseTimeToLiveRequest({ id: 7n, keys }), "reader"),
  );
  await cluster.ok("Auth/RoleAdd", encodeAuthRoleAddRequest({ name: "meanwhile" }), "root");
  for (const waiter of waiting) waiter.ready();
  await cluster.serving.until(Promise.all(calls.map(({ ended }) => ended)));
  assert.deepEqual(
    calls.map(({ error }) => error && `${error.code} ${error.message}`),
    [OLD, undefined],
  );
});

test("users, roles and the revision survive a restart and a snapshot of the state", async () => {
  const cluster = await Cluster.start();
  const { serving } = cluster;
  const status = async (): Promise<AuthStatusResponse> =>
    decodeAuthStatusResponse(await cluster.ok("Auth/AuthStatus", EMPTY, "root"));
  const before = await status();
  assert.equal(before.enabled, true);
  assert.equal(await serving.machine.stop(), true);
  await serving.boot();
  await cluster.logIn("root");
  assert.equal((await status()).authRevision, before.authRevision);
  const { users } = decodeAuthUserListResponse(await cluster.ok("Auth/UserList", EMPTY, "root"));
  assert.deepEqual(users, ["none", "reader", "root"]);
});

test("a call waits if its token comes from an entry that this member has not applied yet", async () => {
  const cluster = await Cluster.start();
  const { replica } = cluster.serving.machine.member;
  const next = replica.engine.appliedIndex + 2;
  const read = encodeRangeRequest({ ...createRangeRequest(), key: key("a") });
  const call = cluster.begin("KV/Range", read, `abcdefghijklmnop.${next - 1}`);
  assert.equal(call.done, false);
  replica.applyContext.access.tokens.assign("abcdefghijklmnop", next, "reader", replica.clock.now());
  for (let i = 0; i < 2; i++) await cluster.permit("x", 0, "root");
  await cluster.serving.until(call.ended);
  assert.equal(call.error, undefined);
});

test("a call inside the process acts for the caller of another call", async () => {
  const cluster = await Cluster.start();
  const outer = cluster.begin("Maintenance/Status", EMPTY, "reader");
  for (const [name, expected] of [
    ["a", undefined],
    ["b", "etcdserver: permission denied"],
  ] as const) {
    const request = encodeRangeRequest({ ...createRangeRequest(), key: key(name) });
    const call = cluster.serving.begin("KV/Range", request, { onBehalfOf: outer });
    await cluster.serving.until(call.ended);
    assert.equal(call.error?.message, expected);
  }
});

test("logins whose password check ends together are proposed in slices, and can be withdrawn", async () => {
  const cluster = await Cluster.start();
  const { replica } = cluster.serving.machine.member;
  const propose = replica.proposer.propose.bind(replica.proposer);
  const origins: ({ readonly done?: boolean } | undefined)[] = [];
  let [inTurn, inTurnMax] = [0, 0];
  replica.proposer.propose = (field, body, waiter, by, origin) => {
    if (inTurn++ === 0) replica.clock.lastOfTurn(() => (inTurn = 0));
    inTurnMax = Math.max(inTurnMax, inTurn);
    origins.push(origin);
    (replica.clock as ProcessClock).spend(1);
    propose(field, body, waiter, by, origin);
  };
  const request = encodeAuthenticateRequest({ name: "reader", password: "pw reader" });
  const calls = Array.from({ length: 40 }, () => cluster.begin("Auth/Authenticate", request, ""));
  await cluster.serving.until(Promise.all(calls.map(({ ended }) => ended)));
  assert.ok(calls.every(({ error }) => error === undefined));
  assert.ok(inTurnMax <= 8, `${inTurnMax} logins in one turn`);
  assert.equal(origins.filter((origin) => origin?.done === true).length, 40);
});

test("no password reaches the log, and a password may have 72 bytes", async (t) => {
  const cluster = await Cluster.start();
  const { mock } = t.mock.method(cluster.serving.machine.member.replica.proposer, "propose");
  const password = "é".repeat(36);
  const user = { name: "new", password, hashedPassword: "", options: undefined };
  const logIn = (password: string) =>
    cluster.ask("Auth/Authenticate", encodeAuthenticateRequest({ name: "new", password }), "");
  for (const method of ["Auth/UserAdd", "Auth/UserChangePassword"]) {
    await cluster.ok(method, encodeAuthUserAddRequest(user), "root");
    assert.equal(await logIn(password), "ok");
    assert.match(
      await cluster.ask(method, encodeAuthUserAddRequest({ ...user, password: `${password}x` }), "root"),
      /exceeds 72 bytes/,
    );
  }
  assert.deepEqual(
    mock.calls.map((call) => Buffer.from(call.arguments[1]).includes(password)),
    Array(4).fill(false),
  );
  const hashed = { name: "new", password: "", hashedPassword: btoa("hash of other") };
  await cluster.ok("Auth/UserChangePassword", encodeAuthUserChangePasswordRequest(hashed), "root");
  assert.equal(await logIn("other"), "ok");
  await cluster.ok("Auth/UserDelete", encodeAuthRoleAddRequest(user), "root");
  await cluster.ok(
    "Auth/UserAdd",
    encodeAuthUserAddRequest({ ...user, options: { noPassword: true } }),
    "root",
  );
  assert.match(await logIn(""), /no password user/);
  await cluster.ok("Auth/AuthDisable", EMPTY, "root");
  assert.equal(await logIn(""), "9 etcdserver: authentication is not enabled");
});

test("a password is hashed only for root, and checked even for an unknown user", async (t) => {
  const cluster = await Cluster.start();
  const { passwords } = cluster.serving.machine.member;
  const [hash, matches] = [t.mock.method(passwords, "hash"), t.mock.method(passwords, "matches")];
  const request = encodeAuthenticateRequest({ name: "new", password: "pw" });
  for (const method of ["Auth/UserAdd", "Auth/Authenticate"]) await cluster.ask(method, request, "reader");
  assert.deepEqual([hash.mock.callCount(), matches.mock.callCount()], [0, 1]);
  assert.match(matches.mock.calls[0]!.arguments[1], /^\$2a\$\d\d\$.{53}$/);
});

test("roles are shown, revoked and deleted", async () => {
  const cluster = await Cluster.start();
  const ask = (method: string, name: string) =>
    cluster.ok(`Auth/${method}`, encodeAuthRoleAddRequest({ name }), "root");
  assert.deepEqual(decodeAuthUserGetResponse(await ask("UserGet", "reader")).roles, ["r"]);
  assert.equal(decodeAuthRoleGetResponse(await ask("RoleGet", "r")).perm.length, 2);
  await cluster.ok(
    "Auth/UserRevokeRole",
    encodeAuthUserRevokeRoleRequest({ name: "reader", role: "r" }),
    "root",
  );
  assert.deepEqual(decodeAuthUserGetResponse(await ask("UserGet", "reader")).roles, []);
  await ask("RoleAdd", "s");
  await ask("RoleDelete", "r");
  const { roles, header } = decodeAuthRoleListResponse(await ask("RoleList", ""));
  assert.deepEqual([roles, header?.memberId], [["s"], cluster.serving.machine.member.replica.localId]);
});
