// Goal: a member without a quorum sends a snapshot only to a caller whom both its own state and the state in the snapshot
// permit. Method: a simulated follower stores the last changes, and loses the others before it learns of their commit.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY } from "../../base/bytes.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { RequestField } from "../../member/requests/request.ts";
import { LocalCall, type LocalCallOptions } from "../../service/local-call.ts";
import * as pb from "../../wire/generated/etcdserverpb.ts";
import { encodeInternalAuthenticateRequest } from "../../wire/generated/raft-internal.ts";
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

/** The outcome of the user admin's snapshot, on a survivor that has applied `applied` and only stored `stranded`. */
async function refusalOf(
  applied: readonly Change[],
  stranded: readonly Change[],
  login: Login,
): Promise<EtcdError | undefined> {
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
    replica.propose(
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
