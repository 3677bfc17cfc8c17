// Goal: a call acts as a user only while its credentials are valid, and at the auth revision that they prove. Method: real
// access control on a fake replica, with simple tokens, signed tokens and certificates.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errors } from "../../base/errors.ts";
import { AccessControl } from "../../core/auth/access-control.ts";
import { type Caller, NOBODY, type ServerCall } from "../../ports/call.ts";
import { SIM_MEMBER_OPTIONS } from "../../sim/machine.ts";
import { type FakeParts, fakeReplica, pass } from "../testing/fake-replica.ts";
import { digest } from "../testing/snapshots.ts";
import { Callers, type CallersParts } from "./callers.ts";

const callWith = (metadata: Record<string, string>, commonName?: string): ServerCall =>
  ({ metadata: (name: string) => metadata[name], peer: { commonName }, caller: undefined }) as ServerCall;
const summary = ({ name, revision, refusal }: Caller) => refusal ?? `${name} at ${revision}`;

function prepared(isSigned: boolean, byCertificate = false) {
  const access = new AccessControl();
  const setRevision = (revision: number) =>
    access.store.restore({ enabled: true, revision, users: [], roles: [] });
  setRevision(5);
  const options = { authentication: { ...SIM_MEMBER_OPTIONS.authentication, byCertificate } };
  const replica = fakeReplica({ applyContext: { access }, options } as FakeParts);
  const signed = { name: "user", revision: 5, refusal: undefined, expiresAt: replica.clock.wall() + 1000 };
  const signedTokens = isSigned ? { known: () => signed } : undefined;
  const callers = new Callers({ replica, digest, signedTokens } as unknown as CallersParts);
  return { callers, access, setRevision, clock: replica.clock };
}

test("a signed token keeps its revision, and ends for the next request of a stream when it expires", async () => {
  const { callers, setRevision, clock } = prepared(true);
  const call = callWith({ token: "signed" });
  assert.deepEqual([summary(callers.of(call)), callers.recheckAuth(call)], ["user at 5", undefined]);
  setRevision(6);
  assert.deepEqual(
    [summary(callers.of(call)), callers.recheckAuth(call)],
    ["user at 5", errors.authOldRevision],
  );
  setRevision(5);
  await pass(clock, 999);
  assert.equal(summary(callers.ofNext(call)), "user at 5");
  await pass(clock, 1);
  assert.equal(summary(callers.ofNext(call)), errors.invalidAuthToken);
});

test("a simple token is looked up again after every change of users or roles", (t) => {
  const { callers, access, setRevision } = prepared(false);
  const userOf = t.mock.method(access.tokens, "userOf", (token: string) =>
    token === "abc.1" ? "user" : undefined,
  );
  const call = callWith({ authorization: "Bearer abc.1" });
  assert.equal(summary(callers.of(call)), "user at 5");
  setRevision(6);
  assert.equal(summary(callers.of(call)), "user at 6");
  userOf.mock.restore();
  setRevision(7);
  assert.equal(summary(callers.of(call)), errors.invalidAuthToken);
});

test("a certificate names the caller only if that is configured, without a token, and not through the gateway", () => {
  const { callers } = prepared(false, true);
  assert.equal(summary(callers.of(callWith({}, "root"))), "root at 5");
  assert.equal(summary(callers.of(callWith({ token: "unknown.1" }, "root"))), errors.invalidAuthToken);
  assert.equal(callers.of(callWith({ "grpcgateway-accept": "*/*" }, "root")), NOBODY);
  assert.equal(prepared(false).callers.of(callWith({}, "root")), NOBODY);
});
