// Goal: every RPC asks for the right that it needs, and a call that reads or writes keys succeeds exactly if the
// caller's permissions cover them at that moment, also on a stream that was opened earlier. Method: a real member on a
// simulated disk; a table with a row for each RPC, and generated calls that are compared with a model.
import assert from "node:assert/strict";
import { test } from "node:test";
import { leaseId } from "../base/brand.ts";
import { EMPTY, latin1ToBytes } from "../base/bytes.ts";
import { type EtcdError, errors } from "../base/errors.ts";
import { Rights, randomPermission } from "../core/apply/testing/permission-model.ts";
import * as draw from "../core/apply/testing/random-requests.ts";
import type { SeededRandom } from "../sim/random.ts";
import { forEachSeed } from "../sim/testing/seeds.ts";
import { type Permission, PermissionType } from "../wire/generated/authpb.ts";
import type { MethodPath } from "../wire/generated/descriptors.ts";
import * as pb from "../wire/generated/etcdserverpb.ts";
import { encodeProclaimRequest, encodeResignRequest } from "../wire/generated/v3electionpb.ts";
import { AuthenticatedMember, type Stream } from "./testing/authenticated-member.ts";

/** The first field is the key, the name or the URL in most requests. */
const firstField = (value: string): Uint8Array => Uint8Array.of(10, value.length, ...latin1ToBytes(value));
const KEY = firstField("a");
const LEASED_NAME = Uint8Array.of(...KEY, 16, 1);
const LEADER_KEY = Uint8Array.of(10, 6, ...KEY, 18, 1, 97);
const TXN = pb.encodeTxnRequest({
  ...pb.createTxnRequest(),
  compare: [{ ...pb.createCompare(), key: latin1ToBytes("a") }],
});

/**
 * What each RPC needs, and a valid request for it. A "permission" is the root role, or a right to the request's keys. The
 * type checker demands a row for a new RPC. The generated calls below cover the streams that touch keys.
 */
const NEEDS: Record<MethodPath, readonly ["nothing" | "user" | "permission" | "stream", Uint8Array?]> = {
  "/etcdserverpb.KV/Range": ["permission", KEY],
  "/etcdserverpb.KV/RangeStream": ["permission", KEY],
  "/etcdserverpb.KV/Put": ["permission", KEY],
  "/etcdserverpb.KV/DeleteRange": ["permission", KEY],
  "/etcdserverpb.KV/Txn": ["permission", TXN],
  "/etcdserverpb.KV/Compact": ["permission"],
  "/etcdserverpb.Watch/Watch": ["stream"],
  "/etcdserverpb.Lease/LeaseGrant": ["user"],
  "/etcdserverpb.Lease/LeaseRevoke": ["user"],
  "/etcdserverpb.Lease/LeaseKeepAlive": ["stream"],
  "/etcdserverpb.Lease/LeaseTimeToLive": ["user"],
  "/etcdserverpb.Lease/LeaseLeases": ["permission"],
  "/etcdserverpb.Cluster/MemberAdd": ["permission", firstField("http://other:2380")],
  "/etcdserverpb.Cluster/MemberRemove": ["permission"],
  "/etcdserverpb.Cluster/MemberUpdate": ["permission"],
  "/etcdserverpb.Cluster/MemberList": ["user"],
  "/etcdserverpb.Cluster/MemberPromote": ["permission"],
  "/etcdserverpb.Maintenance/Alarm": [
    "permission",
    pb.encodeAlarmRequest({ action: 1, memberId: 1n, alarm: 1 }),
  ],
  "/etcdserverpb.Maintenance/Status": ["user"],
  "/etcdserverpb.Maintenance/Defragment": ["permission"],
  "/etcdserverpb.Maintenance/Hash": ["permission"],
  "/etcdserverpb.Maintenance/HashKV": ["permission"],
  "/etcdserverpb.Maintenance/Snapshot": ["permission"],
  "/etcdserverpb.Maintenance/MoveLeader": ["permission"],
  "/etcdserverpb.Maintenance/Downgrade": ["permission"],
  "/etcdserverpb.Auth/AuthEnable": ["permission"],
  "/etcdserverpb.Auth/AuthDisable": ["permission"],
  "/etcdserverpb.Auth/AuthStatus": ["nothing"],
  "/etcdserverpb.Auth/Authenticate": [
    "nothing",
    pb.encodeAuthenticateRequest({ name: "ada", password: "secret" }),
  ],
  "/etcdserverpb.Auth/UserAdd": ["permission", KEY],
  "/etcdserverpb.Auth/UserGet": ["permission", firstField("root")],
  "/etcdserverpb.Auth/UserList": ["permission"],
  "/etcdserverpb.Auth/UserDelete": ["permission", firstField("ada")],
  "/etcdserverpb.Auth/UserChangePassword": ["permission", firstField("ada")],
  "/etcdserverpb.Auth/UserGrantRole": [
    "permission",
    pb.encodeAuthUserGrantRoleRequest({ user: "ada", role: "root" }),
  ],
  "/etcdserverpb.Auth/UserRevokeRole": ["permission", firstField("ada")],
  "/etcdserverpb.Auth/RoleAdd": ["permission", KEY],
  "/etcdserverpb.Auth/RoleGet": ["permission", firstField("root")],
  "/etcdserverpb.Auth/RoleList": ["permission"],
  "/etcdserverpb.Auth/RoleDelete": ["permission", firstField("r")],
  "/etcdserverpb.Auth/RoleGrantPermission": [
    "permission",
    pb.encodeAuthRoleGrantPermissionRequest({ name: "r", perm: { permType: 2, ...draw.spanOf("a") } }),
  ],
  "/etcdserverpb.Auth/RoleRevokePermission": ["permission", firstField("r")],
  "/grpc.health.v1.Health/Check": ["nothing"],
  "/grpc.health.v1.Health/List": ["nothing"],
  "/grpc.health.v1.Health/Watch": ["stream"],
  "/v3electionpb.Election/Campaign": ["permission", LEASED_NAME],
  "/v3electionpb.Election/Proclaim": ["permission", LEADER_KEY],
  "/v3electionpb.Election/Leader": ["permission", KEY],
  "/v3electionpb.Election/Observe": ["permission", KEY],
  "/v3electionpb.Election/Resign": ["permission", LEADER_KEY],
  "/v3lockpb.Lock/Lock": ["permission", LEASED_NAME],
  "/v3lockpb.Lock/Unlock": ["permission", KEY],
};

const DENIALS = new Map([
  ["nobody", errors.userEmpty],
  ["forged", errors.invalidAuthToken],
  ["ada", errors.permissionDenied],
]);

function isDenial(error: EtcdError | undefined): boolean {
  return [...DENIALS.values()].some(({ message }) => error?.message.endsWith(message));
}

test("every RPC refuses the callers that lack what it needs, and no others", async () => {
  const member = await AuthenticatedMember.start();
  await member.asRoot("Lease/LeaseGrant", pb.encodeLeaseGrantRequest({ id: 1n, ttl: 3600 }));
  // The election has a leader to reveal, and the lease has a key.
  await member.asRoot("/v3electionpb.Election/Campaign", LEASED_NAME);
  const wrong: string[] = [];
  for (const [method, [need, request = EMPTY]] of Object.entries(NEEDS)) {
    if (need === "stream") continue;
    for (const user of need === "nothing" ? ["nobody"] : DENIALS.keys()) {
      const { error, messages } = await member.call(method, request, user);
      const isPermitted = need === "nothing" || (need === "user" && user === "ada");
      // As in etcd, Observe ends without an error if it may not read.
      const denial = method.endsWith("/Observe") ? undefined : DENIALS.get(user);
      const isRefused = error?.message === denial?.message && messages.length === 0;
      if (isPermitted ? isDenial(error) : !isRefused) wrong.push(`${method} as ${user}: ${error?.message}`);
    }
  }
  assert.deepEqual(wrong, []);
});

test("no RPC refuses root", async () => {
  const member = await AuthenticatedMember.start();
  await member.asRoot("Lease/LeaseGrant", pb.encodeLeaseGrantRequest({ id: 1n, ttl: 3600 }));
  const wrong: string[] = [];
  for (const [method, [need, request = EMPTY]] of Object.entries(NEEDS)) {
    // Observe never ends, a second voter would end the quorum, and AuthDisable would permit all later calls.
    if (need === "stream" || /\/(Observe|MemberAdd|AuthDisable)$/.test(method)) continue;
    if (isDenial((await member.call(method, request, "root")).error)) wrong.push(method);
  }
  assert.deepEqual(wrong, []);
});

test("a user reads its own roles and permissions, but changes neither them nor its password", async () => {
  const member = await AuthenticatedMember.start();
  const password = { name: "ada", password: "new", hashedPassword: "" };
  for (const [method, request, expected] of [
    ["UserGet", firstField("ada"), undefined],
    ["RoleGet", firstField("r"), undefined],
    ["UserGet", firstField("r"), errors.permissionDenied],
    ["RoleGet", firstField("ada"), errors.permissionDenied],
    [
      "UserRevokeRole",
      pb.encodeAuthUserRevokeRoleRequest({ name: "ada", role: "r" }),
      errors.permissionDenied,
    ],
    ["UserChangePassword", pb.encodeAuthUserChangePasswordRequest(password), errors.permissionDenied],
  ] as const)
    assert.equal((await member.call(`Auth/${method}`, request, "ada")).error, expected, method);
});

test("locks and elections need the caller's permissions for the keys below their name", async () => {
  const member = await AuthenticatedMember.start();
  await member.asRoot("Lease/LeaseGrant", pb.encodeLeaseGrantRequest({ id: 1n, ttl: 3600 }));
  const key = latin1ToBytes("a/1");
  const leader = { name: latin1ToBytes("a"), key, rev: 2, lease: 1n };
  const calls = Object.entries({
    "/v3electionpb.Election/Campaign": LEASED_NAME,
    "/v3electionpb.Election/Leader": KEY,
    "/v3electionpb.Election/Proclaim": encodeProclaimRequest({ leader, value: key }),
    "/v3electionpb.Election/Resign": encodeResignRequest({ leader }),
    "/v3lockpb.Lock/Lock": LEASED_NAME,
    "/v3lockpb.Lock/Unlock": firstField("a/1"),
  });
  await member.asRoot("/v3electionpb.Election/Campaign", LEASED_NAME);
  for (const [permType, expected] of [
    [PermissionType.READ, "Leader"],
    [PermissionType.READWRITE, "Campaign Leader Proclaim Resign Lock Unlock"],
    [PermissionType.WRITE, "Unlock"],
  ] as const) {
    const perm = { permType, ...draw.spanOf("a/", "a0") };
    await member.asRoot(
      "Auth/RoleGrantPermission",
      pb.encodeAuthRoleGrantPermissionRequest({ name: "r", perm }),
    );
    const permitted: string[] = [];
    for (const [method, request] of calls) {
      const { error } = await member.call(method, request, "ada");
      if (error === undefined) permitted.push(method.split("/")[2]!);
      else assert.equal(error.message, errors.permissionDenied.message, method);
    }
    assert.equal(permitted.join(" "), expected);
  }
});

class Session {
  readonly #random: SeededRandom;
  readonly #member: AuthenticatedMember;
  readonly #permissions: Permission[] = [];
  readonly #rights: Rights;
  readonly #watches: Stream;
  #keepAlives: Stream | undefined;

  constructor(random: SeededRandom, member: AuthenticatedMember) {
    const { lessor } = member.serving.machine.member.replica;
    this.#random = random;
    this.#member = member;
    this.#rights = new Rights(this.#permissions, (lease) => lessor.lookup(leaseId(lease))?.keys ?? []);
    this.#watches = member.serving.open("Watch/Watch", member.optionsOf("ada"));
  }

  async step(): Promise<void> {
    const random = this.#random;
    const rights = this.#rights;
    const id = random.pick(draw.LEASES);
    const range = draw.randomRange(random);
    const [put, deletion] = [draw.randomPut(random), draw.randomDelete(random)];
    const txn = (): Promise<void> => {
      const value = rights.randomTxn(random);
      return this.#expect(
        "KV/Txn",
        pb.encodeTxnRequest(value),
        rights.permits({ case: "requestTxn", value }),
      );
    };
    const timeToLive = (keys: boolean): Promise<void> =>
      this.#expect(
        "Lease/LeaseTimeToLive",
        pb.encodeLeaseTimeToLiveRequest({ id, keys }),
        !keys || rights.mayUseLease("READ", id),
      );
    await random.pick([
      () => this.#changePermission(),
      () => this.#changePermission(),
      () => this.#leaseKey(id),
      txn,
      txn,
      txn,
      () => this.#expect("KV/Range", pb.encodeRangeRequest(range), rights.may("READ", range)),
      () => this.#expect("KV/RangeStream", pb.encodeRangeRequest(range), rights.may("READ", range)),
      () =>
        this.#expect("KV/Put", pb.encodePutRequest(put), rights.permits({ case: "requestPut", value: put })),
      () =>
        this.#expect(
          "KV/DeleteRange",
          pb.encodeDeleteRangeRequest(deletion),
          rights.permits({ case: "requestDeleteRange", value: deletion }),
        ),
      () =>
        this.#expect(
          "Lease/LeaseRevoke",
          pb.encodeLeaseRevokeRequest({ id }),
          rights.mayUseLease("WRITE", id),
        ),
      () =>
        this.#expect(
          "Lease/LeaseLeases",
          EMPTY,
          draw.LEASES.every((each) => rights.mayUseLease("READ", each)),
        ),
      () => timeToLive(!random.once(4)),
      () => this.#keepAlive(id),
      () =>
        this.#watch(random.once(6) ? draw.spanOf("", random.pick(["", "b", "\0"])) : draw.randomSpan(random)),
    ])();
  }

  async #expect(method: string, message: Uint8Array, isPermitted: boolean): Promise<void> {
    const { error, messages } = await this.#member.call(method, message, "ada");
    if (isPermitted) assert.ok(!isDenial(error), `${method} was refused: ${error?.message}`);
    else assert.deepEqual([method, error, messages], [method, errors.permissionDenied, []]);
  }

  /** A role gets one range for each first key. */
  async #changePermission(): Promise<void> {
    const perm = randomPermission(this.#random);
    const at = this.#permissions.findIndex(({ key }) => `${key}` === `${perm.key}`);
    if (at < 0) {
      this.#permissions.push(perm);
      await this.#member.asRoot(
        "Auth/RoleGrantPermission",
        pb.encodeAuthRoleGrantPermissionRequest({ name: "r", perm }),
      );
      return;
    }
    const request = { role: "r", ...this.#permissions.splice(at, 1)[0]! };
    await this.#member.asRoot("Auth/RoleRevokePermission", pb.encodeAuthRoleRevokePermissionRequest(request));
  }

  async #leaseKey(lease: bigint): Promise<void> {
    const key = latin1ToBytes(this.#random.pick(draw.KEYS));
    await this.#member.call("Lease/LeaseGrant", pb.encodeLeaseGrantRequest({ id: lease, ttl: 3600 }), "root");
    await this.#member.asRoot("KV/Put", pb.encodePutRequest({ ...pb.createPutRequest(), key, lease }));
  }

  async #keepAlive(id: bigint): Promise<void> {
    const member = this.#member;
    this.#keepAlives ??= member.serving.open("Lease/LeaseKeepAlive", member.optionsOf("ada"));
    const response = await member.send(this.#keepAlives, pb.encodeLeaseKeepAliveRequest({ id }));
    const denial = this.#rights.mayUseLease("WRITE", id) ? undefined : errors.permissionDenied;
    assert.equal(this.#keepAlives.call.error, denial, "LeaseKeepAlive");
    if (response === undefined) this.#keepAlives = undefined;
  }

  /** An empty key stands for the smallest key. The filters keep events out of the stream. */
  async #watch(span: draw.Span): Promise<void> {
    const value = { ...pb.createWatchCreateRequest(), ...span, filters: [0, 1] };
    const request = pb.encodeWatchRequest({ requestUnion: { case: "createRequest", value } });
    const { cancelReason } = pb.decodeWatchResponse((await this.#member.send(this.#watches, request))!);
    const isPermitted = this.#rights.may(
      "READ",
      span.key.length > 0 ? span : { ...span, key: Uint8Array.of(0) },
    );
    const denial = `rpc error: code = PermissionDenied desc = ${errors.permissionDenied.message}`;
    assert.equal(cancelReason, isPermitted ? "" : denial, "Watch");
  }
}

test("a call succeeds exactly if the caller's current permissions cover all of its keys", async () => {
  await forEachSeed({ short: 1, long: 40 }, async (random) => {
    const session = new Session(random, await AuthenticatedMember.start());
    for (let step = 0; step < 450; step++) await session.step();
  });
});
