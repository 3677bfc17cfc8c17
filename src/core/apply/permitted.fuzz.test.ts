// Goal: a committed request takes effect exactly if its caller's roles permit every part of it, in any position of a txn,
// and users, roles and tokens change only as root has asked. Method: generated histories of requests by all kinds of
// callers, applied as log entries and compared with a model. A denied request must leave the whole state unchanged.
import assert from "node:assert/strict";
import { test } from "node:test";
import { leaseId, requestId } from "../../base/brand.ts";
import { EMPTY, latin1FromBytes } from "../../base/bytes.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { encodeRequest, RequestField as Field } from "../../member/requests/request.ts";
import { type Caller, NOBODY } from "../../ports/call.ts";
import type { SeededRandom } from "../../sim/random.ts";
import { forEachSeed } from "../../sim/testing/seeds.ts";
import type { Permission } from "../../wire/generated/authpb.ts";
import * as pb from "../../wire/generated/etcdserverpb.ts";
import {
  decodeInternalRaftRequest,
  encodeInternalAuthenticateRequest,
} from "../../wire/generated/raft-internal.ts";
import type { AuthResponse } from "./auth.ts";
import { refusalOf } from "./refusal.ts";
import { ApplyEnv } from "./testing/apply-env.ts";
import { type Part, Rights, randomPermission } from "./testing/permission-model.ts";
import { KEYS, LEASES, randomDelete, randomPut } from "./testing/random-requests.ts";

const USERS = ["ada", "bob"];
const ROLES = ["r", "s"];
const DENIALS: ReadonlySet<EtcdError | undefined> = new Set([
  errors.permissionDenied,
  errors.userEmpty,
  errors.authOldRevision,
]);

type Accounts = {
  isEnabled: boolean;
  revision: number;
  readonly users: Map<string, Set<string>>;
  /** The permissions of each role, by their first key. */
  readonly roles: Map<string, Map<string, Permission>>;
};

/** `effect` changes the model, and returns false if the request must fail. */
type Change = readonly [field: Field, body: Uint8Array, effect: () => boolean];

function describe({ permType, key, rangeEnd }: Permission): string {
  return `${permType} ${latin1FromBytes(key)} ${latin1FromBytes(rangeEnd)}`;
}

class History {
  readonly #random: SeededRandom;
  readonly #env = new ApplyEnv();
  readonly #access = this.#env.context.access;
  #accounts: Accounts = { isEnabled: false, revision: 1, users: new Map(), roles: new Map() };
  /** The user of each token that was ever granted, or undefined once it is invalid. */
  readonly #tokens = new Map<string, string | undefined>();
  #saved = { accounts: this.#accounts, state: this.#access.store.state };

  constructor(random: SeededRandom) {
    this.#random = random;
    const setUp = (change: Change): void => this.#administer(change, NOBODY);
    for (const name of ["root", ...USERS]) setUp(this.#addUser(name));
    for (const role of ROLES) setUp(this.#addRole(role));
    for (const role of [...ROLES, ...ROLES, ...ROLES]) setUp(this.#permit(role));
    for (const name of [...USERS, ...USERS]) setUp(this.#grantRole(name, random.pick(ROLES)));
    setUp(this.#grantRole("root", "root"));
    setUp(this.#switch(true));
    this.#save();
  }

  step(): void {
    const random = this.#random;
    const roll = random.below(40);
    if (roll < 22) this.#write();
    else if (roll < 26) this.#leaseKey();
    else if (roll < 34) this.#administer(this.#change(), random.once(3) ? this.#caller() : this.#access.root);
    else if (roll < 36) this.#inquire();
    else if (roll < 38) this.#logIn();
    else if (roll < 39) this.#save();
    else {
      this.#accounts = structuredClone(this.#saved.accounts);
      this.#access.store.restore(this.#saved.state);
    }
    const { enabled, revision } = this.#access.store;
    assert.deepEqual([enabled, revision], [this.#accounts.isEnabled, this.#accounts.revision]);
    for (const [token, user] of this.#tokens) assert.equal(this.#access.tokens.userOf(token, 0), user);
  }

  #save(): void {
    this.#saved = { accounts: structuredClone(this.#accounts), state: this.#access.store.state };
  }

  #caller(): Caller {
    if (this.#random.once(20)) return NOBODY;
    const name = this.#random.pick(this.#random.once(10) ? ["root", "unknown"] : USERS);
    return { ...NOBODY, name, revision: this.#accounts.revision - Number(this.#random.once(20)) };
  }

  #isRoot({ name }: Caller): boolean {
    return !this.#accounts.isEnabled || this.#accounts.users.get(name)?.has("root") === true;
  }

  #keysOf(lease: bigint): string[] {
    return [...(this.#env.context.lessor.lookup(leaseId(lease))?.keys ?? [])];
  }

  /** Root attaches keys to leases, so that a lease often has keys that a user may not write. */
  #leaseKey(): void {
    const lease = this.#random.pick(LEASES);
    const put = { ...randomPut(this.#random), ignoreLease: false, lease };
    this.#env.commit(Field.LeaseGrant, pb.encodeLeaseGrantRequest({ id: lease, ttl: 60 }), this.#access.root);
    this.#env.commit(Field.Put, pb.encodePutRequest(put), this.#access.root);
  }

  #write(): void {
    const random = this.#random;
    const { isEnabled, revision, users, roles } = this.#accounts;
    const caller = this.#caller();
    const isCurrent = !isEnabled || caller.revision === revision;
    const granted = [...(users.get(caller.name) ?? [])].flatMap((role) => [
      ...(roles.get(role)?.values() ?? []),
    ]);
    const permissions = this.#isRoot(caller) ? "root" : granted;
    const rights = new Rights(isCurrent ? permissions : [], (lease) => this.#keysOf(lease));
    const refusal = caller === NOBODY ? errors.userEmpty : errors.authOldRevision;
    const expect = (field: Field, body: Uint8Array, isPermitted: boolean): void =>
      this.#expect(
        field,
        body,
        caller,
        isPermitted ? undefined : isCurrent ? errors.permissionDenied : refusal,
      );
    const request = (field: Field, body: Uint8Array, part: Part): void =>
      expect(field, body, rights.permits(part));
    const roll = random.below(8);
    if (roll === 0) {
      const value = randomPut(random);
      request(Field.Put, pb.encodePutRequest(value), { case: "requestPut", value });
    } else if (roll === 1) {
      const value = randomDelete(random);
      request(Field.DeleteRange, pb.encodeDeleteRangeRequest(value), { case: "requestDeleteRange", value });
    } else if (roll === 2) {
      // As in etcd, root may revoke a lease even with an old revision.
      const id = random.pick(LEASES);
      const isPermitted = permissions === "root" || rights.mayUseLease("WRITE", id);
      expect(Field.LeaseRevoke, pb.encodeLeaseRevokeRequest({ id }), isPermitted);
    } else {
      const value = rights.randomTxn(random);
      request(Field.Txn, pb.encodeTxnRequest(value), { case: "requestTxn", value });
    }
  }

  /** The check before a proposal and the check of the committed entry must agree. */
  #expect(field: Field, body: Uint8Array, caller: Caller, denial: EtcdError | undefined): void {
    const { context } = this.#env;
    const request = decodeInternalRaftRequest(encodeRequest(field, body, requestId(1n), caller));
    const state = (): string =>
      `${context.store.currentRevision} ${context.lessor.size} ${LEASES.map((id) => this.#keysOf(id)).join(";")}`;
    const before = state();
    assert.equal(refusalOf(context, caller, request), denial);
    const { error, response } = this.#env.commit(field, body, caller);
    assert.equal(DENIALS.has(error) ? error : undefined, denial);
    if (denial !== undefined) assert.deepEqual([response, state()], [undefined, before]);
  }

  #administer([field, body, effect]: Change, caller: Caller): void {
    const isPermitted = this.#isRoot(caller);
    const { error } = this.#env.commit(field, body, caller);
    if (isPermitted) assert.equal(error === undefined, effect(), `request ${field}: ${error?.message}`);
    else assert.equal(error, this.#notRoot(caller));
  }

  #notRoot({ name }: Caller): EtcdError {
    if (name === "") return errors.userEmpty;
    return this.#accounts.users.has(name) ? errors.permissionDenied : errors.userNotFound;
  }

  /** A user may read its own account and its own roles. Everything else needs root. */
  #inquire(): void {
    const { users, roles } = this.#accounts;
    const caller = this.#caller();
    const [name, role] = [this.#random.pick(USERS), this.#random.pick(ROLES)];
    const ask = (field: Field, body: Uint8Array, isOwn = false): AuthResponse | undefined => {
      const { error, response } = this.#env.commit(field, body, caller);
      if (isOwn || this.#isRoot(caller)) return response ?? { header: undefined };
      assert.equal(error, this.#notRoot(caller));
      return undefined;
    };
    const sorted = (names: Iterable<string> | undefined): string[] | undefined => names && [...names].sort();
    const user = ask(Field.AuthUserGet, pb.encodeAuthUserGetRequest({ name }), name === caller.name);
    if (user !== undefined) assert.deepEqual(user.roles, sorted(users.get(name)));
    const found = ask(
      Field.AuthRoleGet,
      pb.encodeAuthRoleGetRequest({ role }),
      users.get(caller.name)?.has(role),
    );
    const permissions = sorted(roles.get(role)?.keys())?.map((key) => roles.get(role)!.get(key)!);
    if (found !== undefined) assert.deepEqual(found.perm?.map(describe), permissions?.map(describe));
    const [allUsers, allRoles] = [ask(Field.AuthUserList, EMPTY), ask(Field.AuthRoleList, EMPTY)];
    if (allUsers !== undefined) assert.deepEqual(allUsers.users, sorted(users.keys()));
    if (allRoles !== undefined) assert.deepEqual(allRoles.roles, sorted(roles.keys()));
  }

  #logIn(): void {
    const name = this.#random.pick(USERS);
    const body = encodeInternalAuthenticateRequest({ name, password: "", simpleToken: "abcdefghijklmnop" });
    const token = (this.#env.commit(Field.Authenticate, body).response as AuthResponse | undefined)?.token;
    assert.equal(token !== undefined, this.#accounts.isEnabled && this.#accounts.users.has(name));
    if (token === undefined) return;
    this.#tokens.set(token, name).set(`A${token.slice(1)}`, undefined);
  }

  #change(): Change {
    const random = this.#random;
    const name = random.once(12) ? "root" : random.pick(USERS);
    const role = random.once(8) ? "root" : random.pick(ROLES);
    const { users, roles, isEnabled } = this.#accounts;
    // Without these two, root could lock itself out while authentication is off, and the history would be dull.
    const [deletedUser, deletedRole] = isEnabled ? [name, role] : [USERS[0]!, ROLES[0]!];
    return random.pick<() => Change>([
      () => this.#addUser(name),
      () => this.#addRole(random.pick(ROLES)),
      () => this.#grantRole(name, role),
      () => this.#grantRole(name, role),
      () => this.#permit(random.pick(ROLES)),
      () => this.#permit(random.pick(ROLES)),
      () => this.#forbid(random.pick(ROLES)),
      () => this.#switch(!random.once(3)),
      () => [
        Field.AuthUserDelete,
        pb.encodeAuthUserDeleteRequest({ name: deletedUser }),
        () => this.#count(deletedUser !== "root" && users.delete(deletedUser) && this.#logOut(deletedUser)),
      ],
      () => [
        Field.AuthUserChangePassword,
        pb.encodeAuthUserChangePasswordRequest({ name, password: "", hashedPassword: "bmV3" }),
        () => this.#count(users.has(name) && this.#logOut(name)),
      ],
      () => [
        Field.AuthUserRevokeRole,
        pb.encodeAuthUserRevokeRoleRequest({ name: deletedUser, role }),
        () => this.#count(deletedUser + role !== "rootroot" && users.get(deletedUser)?.delete(role) === true),
      ],
      () => [
        Field.AuthRoleDelete,
        pb.encodeAuthRoleDeleteRequest({ role: deletedRole }),
        () => {
          if (!roles.delete(deletedRole)) return false;
          for (const held of users.values()) held.delete(deletedRole);
          return this.#count(true);
        },
      ],
    ])();
  }

  #addUser(name: string): Change {
    const { users } = this.#accounts;
    const body = pb.encodeAuthUserAddRequest({
      name,
      password: "",
      hashedPassword: "b2xk",
      options: undefined,
    });
    return [Field.AuthUserAdd, body, () => this.#count(!users.has(name) && users.set(name, new Set()))];
  }

  #addRole(name: string): Change {
    const { roles } = this.#accounts;
    const body = pb.encodeAuthRoleAddRequest({ name });
    return [Field.AuthRoleAdd, body, () => this.#count(!roles.has(name) && roles.set(name, new Map()))];
  }

  #grantRole(user: string, role: string): Change {
    const { users, roles } = this.#accounts;
    const effect = (): boolean => {
      const held = users.get(user);
      if (held === undefined || (role !== "root" && !roles.has(role))) return false;
      return held.has(role) || this.#count(held.add(role));
    };
    return [Field.AuthUserGrantRole, pb.encodeAuthUserGrantRoleRequest({ user, role }), effect];
  }

  /** A role gets one range for each first key. auth-store.test.ts covers what etcd makes of a second one. */
  #permit(name: string): Change {
    const drawn = randomPermission(this.#random);
    const key = latin1FromBytes(drawn.key);
    const held = (): Map<string, Permission> | undefined => this.#accounts.roles.get(name);
    const perm = { ...(held()?.get(key) ?? drawn), permType: drawn.permType };
    const body = pb.encodeAuthRoleGrantPermissionRequest({ name, perm });
    return [Field.AuthRoleGrantPermission, body, () => this.#count(held()?.set(key, perm) ?? false)];
  }

  #forbid(role: string): Change {
    const held = this.#accounts.roles.get(role);
    const first = this.#random.pick(KEYS);
    const known = held?.get(first);
    const isExact = known !== undefined && !this.#random.once(4);
    const { key, rangeEnd } = known ?? randomPermission(this.#random);
    const request = { role, key, rangeEnd: isExact ? rangeEnd : Uint8Array.of(0xff) };
    const body = pb.encodeAuthRoleRevokePermissionRequest(request);
    return [Field.AuthRoleRevokePermission, body, () => this.#count(isExact && held!.delete(first))];
  }

  #switch(isEnabled: boolean): Change {
    const effect = (): boolean => {
      if (this.#accounts.isEnabled && !isEnabled) this.#count(this.#logOut());
      this.#accounts.isEnabled = isEnabled;
      return true;
    };
    return [isEnabled ? Field.AuthEnable : Field.AuthDisable, EMPTY, effect];
  }

  /** Each change that succeeds raises the revision, which makes all older credentials stale. */
  #count(result: object | boolean): boolean {
    if (result !== false) this.#accounts.revision++;
    return result !== false;
  }

  /** Without a name, of all users. */
  #logOut(name?: string): true {
    for (const [token, user] of this.#tokens) if (user === (name ?? user)) this.#tokens.set(token, undefined);
    return true;
  }
}

test("a request is applied exactly if its caller is permitted every part of it", async () => {
  await forEachSeed({ short: 20, long: 1000 }, (random) => {
    const history = new History(random);
    for (let step = 0; step < 120; step++) history.step();
  });
});
