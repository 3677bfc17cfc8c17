// Goal: a member without a quorum sends a snapshot only to a caller whom both its own state and the state in the snapshot
// permit, and after a restart it authorizes no call by its older state.
// Method: a simulated follower stores the last changes, and loses the others before it learns of their commit.
import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { EMPTY, utf8ToBytes } from "../../base/bytes.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { RequestField } from "../../member/requests/request.ts";
import { LocalCall, type LocalCallOptions } from "../../service/local-call.ts";
import * as pb from "../../wire/generated/etcdserverpb.ts";
import { encodeInternalAuthenticateRequest } from "../../wire/generated/raft-internal.ts";
import { LOAD_PATH } from "../../wire/load.ts";
import { RPCS } from "../../wire/rpcs.ts";
import { putRequest, rangeRequest } from "../client.ts";
import { type Machine, SIM_MEMBER_OPTIONS } from "../machine.ts";
import { others, started } from "../testing/cluster.ts";

type Change = readonly [field: RequestField, body: Uint8Array];
type Login = "nothing" | "certificate" | "token";

const TOKEN_PREFIX = "abcdefghijklmnop";
const addUser = (name: string): Change => [
  RequestField.AuthUserAdd,
  pb.encodeAuthUserAddRequest({ ...pb.createAuthUserAddRequest(), name }),
];
const grantRoot = (user: string): Change => [
  RequestField.AuthUserGrantRole,
  pb.encodeAuthUserGrantRoleRequest({ user, role: "root" }),
];
const USERS: readonly Change[] = [
  [RequestField.AuthRoleAdd, pb.encodeAuthRoleAddRequest({ name: "root" })],
  ...["root", "admin"].flatMap((name) => [addUser(name), grantRoot(name)]),
];
const ENABLE: Change = [RequestField.AuthEnable, EMPTY];
const DISABLE: Change = [RequestField.AuthDisable, EMPTY];
const LOG_IN: Change = [
  RequestField.Authenticate,
  encodeInternalAuthenticateRequest({ name: "admin", password: "", simpleToken: TOKEN_PREFIX }),
];
const REVOKE: Change = [
  RequestField.AuthUserRevokeRole,
  pb.encodeAuthUserRevokeRoleRequest({ name: "admin", role: "root" }),
];
const DELETE: Change = [RequestField.AuthUserDelete, pb.encodeAuthUserDeleteRequest({ name: "admin" })];
const NEW_PASSWORD: Change = [
  RequestField.AuthUserChangePassword,
  pb.encodeAuthUserChangePasswordRequest({ name: "admin", password: "", hashedPassword: "AAAA" }),
];

/** A survivor that has applied `applied` and only stored `stranded`, and the credentials of the user admin. */
async function survivorOf(applied: readonly Change[], stranded: readonly Change[]) {
  const cluster = await started(3, {
    authentication: { ...SIM_MEMBER_OPTIONS.authentication, byCertificate: true },
  });
  const leader = await cluster.leader();
  const [survivor, third] = others(cluster, leader) as [Machine, Machine];
  const [{ replica }, { log, engine }] = [leader.member, survivor.member.replica];
  third.kill();
  let token = "";
  const propose = async (change: Change): Promise<void> => {
    const before = log.raft.lastIndex();
    if (change === LOG_IN) token = `${TOKEN_PREFIX}.${before}`;
    replica.proposer.propose(
      ...change,
      { applied: ({ error }) => assert.equal(error, undefined), failed() {} },
      {
        ...replica.applyContext.access.root,
      },
    );
    await cluster.until("the survivor has the entry", () => log.raft.lastIndex() > before);
  };
  await cluster.pass(1000);
  for (const change of [...USERS, ...applied]) {
    await propose(change);
    await cluster.pass(200);
  }
  // Its acknowledgements arrive only after the leader's end.
  cluster.network.sendDelays.set(survivor.id, 500);
  for (const change of stranded) await propose(change);
  await cluster.pass(50);
  leader.kill();
  await cluster.until("the loss of the quorum", () => engine.leader === 0n);
  assert.equal(log.raft.lastIndex() - engine.appliedIndex, stranded.length);

  const certified = new LocalCall();
  Object.assign(certified.peer, { commonName: "admin" });
  const logins: Record<Login, LocalCallOptions> = {
    nothing: {},
    certificate: { onBehalfOf: certified },
    token: { metadata: { token } },
  };
  return { cluster, survivor, logins };
}

/** The outcome of the user admin's snapshot. */
async function refusalOf(
  applied: readonly Change[],
  stranded: readonly Change[],
  login: Login,
): Promise<EtcdError | undefined> {
  const { cluster, survivor, logins } = await survivorOf(applied, stranded);
  const call = survivor.call("/etcdserverpb.Maintenance/Snapshot", EMPTY, () => {}, logins[login])!;
  await cluster.until("the snapshot", () => call.done);
  assert.equal(call.messages.length > 0, call.error === undefined);
  return call.error;
}

const LOGGED_IN = [ENABLE, LOG_IN];
const CASES: readonly (readonly [
  string,
  readonly Change[],
  readonly Change[],
  Login,
  EtcdError | undefined,
])[] = [
  ["auth enable", [], [ENABLE], "nothing", errors.userEmpty],
  ["auth enable", [], [ENABLE], "certificate", undefined],
  ["auth enable", [REVOKE], [ENABLE], "certificate", errors.permissionDenied],
  ["auth enable and a login", [], LOGGED_IN, "token", undefined],
  ["a new user", LOGGED_IN, [addUser("other")], "token", undefined],
  ["the revocation of the root role", LOGGED_IN, [REVOKE], "token", errors.permissionDenied],
  ["the deletion of the user", [ENABLE], [DELETE], "certificate", errors.userNotFound],
  ["a new password", LOGGED_IN, [NEW_PASSWORD], "token", errors.invalidAuthToken],
  [
    "the grant of the root role",
    [REVOKE, ENABLE],
    [grantRoot("admin")],
    "certificate",
    errors.permissionDenied,
  ],
  ["auth disable", [ENABLE], [DISABLE], "nothing", errors.userEmpty],
  ["auth disable", LOGGED_IN, [DISABLE], "token", undefined],
];

for (const [last, applied, stranded, login, expected] of CASES)
  test(`if the last change was ${last}, a survivor's response to ${login} is ${expected?.message ?? "the snapshot"}`, async () => {
    assert.equal(await refusalOf(applied, stranded, login), expected);
  });

const SNAPSHOT = "/etcdserverpb.Maintenance/Snapshot";
const RANGE = pb.encodeRangeRequest({ ...rangeRequest("key"), serializable: true });
const PEER_URLS = ["http://127.0.0.1:9"];
/** Valid requests that only the role root may send. Any other method gets an empty message. */
const FOR_ROOT: Readonly<Record<string, Uint8Array>> = {
  "/etcdserverpb.KV/Range": RANGE,
  "/etcdserverpb.KV/RangeStream": RANGE,
  "/etcdserverpb.KV/Put": pb.encodePutRequest(putRequest("key", "value")),
  "/etcdserverpb.KV/DeleteRange": pb.encodeDeleteRangeRequest({
    key: utf8ToBytes("key"),
    rangeEnd: EMPTY,
    prevKv: false,
  }),
  "/etcdserverpb.KV/Compact": pb.encodeCompactionRequest({ revision: 1, physical: false }),
  "/etcdserverpb.Cluster/MemberAdd": pb.encodeMemberAddRequest({ peerUrls: PEER_URLS, isLearner: true }),
  "/etcdserverpb.Cluster/MemberUpdate": pb.encodeMemberUpdateRequest({ id: 1n, peerUrls: PEER_URLS }),
  "/etcdserverpb.Cluster/MemberRemove": EMPTY,
  "/etcdserverpb.Cluster/MemberPromote": EMPTY,
  "/etcdserverpb.Maintenance/Alarm": pb.encodeAlarmRequest({
    action: pb.AlarmAction.ACTIVATE,
    memberId: 1n,
    alarm: 1,
  }),
  "/etcdserverpb.Maintenance/Defragment": EMPTY,
  "/etcdserverpb.Maintenance/Hash": EMPTY,
  "/etcdserverpb.Maintenance/MoveLeader": EMPTY,
  "/etcdserverpb.Maintenance/Downgrade": EMPTY,
  "/etcdserverpb.Auth/UserList": EMPTY,
  [LOAD_PATH]: EMPTY,
};
const FOR_USERS = ["Grant", "Revoke", "TimeToLive", "Leases"].map(
  (name) => `/etcdserverpb.Lease/Lease${name}`,
);
const STREAMS = ["/etcdserverpb.Watch/Watch", "/etcdserverpb.Lease/LeaseKeepAlive"];

async function restartedAlone(applied: readonly Change[], last: Change) {
  const scene = await survivorOf(applied, [last]);
  const { cluster, survivor } = scene;
  cluster.network.sendDelays.delete(survivor.id);
  survivor.kill();
  await cluster.finish("the restart", survivor.start());
  await cluster.pass(100);
  return scene;
}

for (const [name, applied, last, login, expected] of [
  ["auth enable", [], ENABLE, "nothing", errors.userEmpty],
  ["the revocation of the root role", [ENABLE], REVOKE, "certificate", errors.permissionDenied],
] as const)
  test(`if the last change was ${name}, a restarted member only describes itself, and refuses the caller once it has a quorum`, async () => {
    const { cluster, survivor, logins } = await restartedAlone(applied, last);
    const calls = new Map<string, LocalCall>();
    for (const path of [...Object.keys(RPCS), LOAD_PATH]) {
      if (path === SNAPSHOT || path.startsWith("/grpc.health")) continue;
      if (STREAMS.includes(path)) {
        const { call, requests } = survivor.open(path, logins[login], () => {})!;
        requests.message(EMPTY);
        calls.set(path, call);
      } else calls.set(path, survivor.call(path, FOR_ROOT[path] ?? EMPTY, () => {}, logins[login])!);
    }
    await cluster.pass(500);
    assert.deepEqual(
      [...calls].filter(([, { messages }]) => messages.length > 0).map(([path]) => path),
      [
        "/etcdserverpb.Cluster/MemberList",
        "/etcdserverpb.Maintenance/Status",
        "/etcdserverpb.Maintenance/HashKV",
      ],
    );

    await cluster.start();
    const refused = [...Object.keys(FOR_ROOT), ...(login === "nothing" ? [...FOR_USERS, STREAMS[1]!] : [])];
    await cluster.until("the responses", () => refused.every((path) => calls.get(path)!.done));
    // A write carries the auth revision of its proposal, which is outdated when it is applied.
    const permitted = refused.filter(
      (path) => ![expected, errors.authOldRevision].includes(calls.get(path)!.error!),
    );
    assert.deepEqual(permitted, []);
  });

test("a call that a restarted member has held succeeds if the newer state permits it", async () => {
  const { cluster, survivor, logins } = await restartedAlone([REVOKE, ENABLE], grantRoot("admin"));
  const call = survivor.call("/etcdserverpb.Maintenance/Hash", EMPTY, () => {}, logins.certificate)!;
  await cluster.start();
  await cluster.until("the response", () => call.done);
  assert.equal(call.error, undefined);
});

test("a snapshot is not authorized by the older state if the restarted member finds a leader before it begins", async () => {
  const { cluster, survivor } = await restartedAlone([], ENABLE);
  const { engine, longReads } = survivor.member.replica;
  // The call passes the pipeline without a leader, and then waits for its turn among the long reads.
  const admit = mock.method(longReads, "admit", () => {});
  const call = survivor.call(SNAPSHOT, EMPTY, () => {})!;
  await cluster.until("the wait", () => admit.mock.callCount() === 1);
  const begin = admit.mock.calls[0]!.arguments[1]!;
  const applied = engine.appliedIndex;
  // The survivor hears from a leader, which cannot commit without its acknowledgements.
  const voter = cluster.machines.find((machine) => machine !== survivor)!;
  cluster.network.sendDelays.set(survivor.id, 200);
  await cluster.finish("a start", voter.start());
  await cluster.until("a leader", () => engine.leader !== 0n);
  assert.equal(engine.appliedIndex, applied);
  begin();
  await cluster.until("the response", () => call.done);
  assert.deepEqual([call.error, call.messages.length], [errors.userEmpty, 0]);
});
