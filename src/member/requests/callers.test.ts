// Goal: a call acts as the user that its token or certificate proves at that moment, and as no other. Method: a table of
// credentials for each kind of token, asked through every check of reads, before and after a change of users and time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY, latin1ToBytes } from "../../base/bytes.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { ApplyEnv } from "../../core/apply/testing/apply-env.ts";
import { parseTxn } from "../../core/apply/testing/apply-language.ts";
import { nodeDigest } from "../../node/digest.ts";
import { type Caller, NOBODY, type ServerCall } from "../../ports/call.ts";
import { LocalCall } from "../../service/local-call.ts";
import { SIM_MEMBER_OPTIONS } from "../../sim/machine.ts";
import { fakeReplica } from "../testing/fake-replica.ts";
import { Callers } from "./callers.ts";

const TTL_MILLIS = 300_000;
const KEY = latin1ToBytes("a");
const {
  authOldRevision: OLD,
  invalidAuthToken: INVALID,
  permissionDenied: DENIED,
  userEmpty: NO_USER,
} = errors;

/** The user ada may read the key `a`. A signed token is the text `NAME/REVISION`, relative to the first revision. */
class Setting {
  readonly #context = new ApplyEnv().context;
  readonly access = this.#context.access;
  readonly callers: Callers;
  time = 0;

  constructor(isSigned: boolean, authentication: Partial<typeof SIM_MEMBER_OPTIONS.authentication> = {}) {
    const { store } = this.access;
    store.addRole("ada");
    store.grantPermission({ name: "ada", perm: { permType: 0, key: KEY, rangeEnd: EMPTY } });
    for (const name of ["root", "ada"]) {
      store.addUser({ name, password: "", hashedPassword: "", options: undefined });
      store.grantRole({ user: name, role: name });
    }
    store.enable();
    const { revision } = store;
    const known = (token: string): Caller => {
      const [name = "", ahead] = token.split("/");
      if (ahead === undefined) return { ...NOBODY, refusal: INVALID };
      return { name, revision: revision + Number(ahead), refusal: undefined, expiresAt: 10 * TTL_MILLIS };
    };
    const replica = fakeReplica({
      applyContext: this.#context,
      clock: { now: () => this.time, wall: () => this.time + 9 * TTL_MILLIS },
      options: { authentication: { ...SIM_MEMBER_OPTIONS.authentication, ...authentication } },
    });
    const signedTokens = isSigned
      ? { known, verify: () => assert.fail(), sign: () => assert.fail() }
      : undefined;
    this.callers = new Callers({ replica, digest: nodeDigest(), signedTokens });
  }

  /** A read of one key, alone and in each position of a read-only txn, must get one verdict. */
  read(call: ServerCall, key = "a"): EtcdError | undefined {
    const verdict = this.callers.mayRead(call, latin1ToBytes(key), EMPTY);
    for (const line of [`if version ${key} = 0`, `then get ${key}`, `else get ${key}`])
      assert.equal(this.callers.mayReadTxn(call, parseTxn(line)), verdict, line);
    return verdict;
  }
}

function callWith(metadata: Record<string, string>, commonName?: string): ServerCall {
  const call = new LocalCall({ metadata });
  Object.assign(call.peer, { commonName });
  return call;
}

test("a token takes precedence over a certificate, and the gateway's certificate identifies nobody", () => {
  const setting = new Setting(false, { byCertificate: true });
  const token = setting.access.tokens.assign("prefix", 5, "ada", 0);
  const cases: readonly [ServerCall, ofA: EtcdError | undefined, ofOthers: EtcdError | undefined][] = [
    [callWith({}), NO_USER, NO_USER],
    [callWith({ token }), undefined, DENIED],
    [callWith({ authorization: `Bearer ${token}` }), undefined, DENIED],
    [callWith({}, "ada"), undefined, DENIED],
    [callWith({}, "root"), undefined, undefined],
    [callWith({ token }, "root"), undefined, DENIED],
    [callWith({ token: "forged.4" }, "root"), INVALID, INVALID],
    [callWith({ "grpcgateway-accept": "*/*" }, "root"), NO_USER, NO_USER],
  ];
  for (const [i, [call, ofA, ofOthers]] of cases.entries()) {
    const { callers } = setting;
    const found = [
      setting.read(call),
      callers.requireUser(call),
      setting.read(call, "b"),
      callers.mayAdminister(call),
    ];
    assert.deepEqual(found, [ofA, ofA, ofOthers, ofOthers], `case ${i}`);
  }
  assert.equal(new Setting(false, { byCertificate: false }).read(callWith({}, "root")), NO_USER);
});

test("a signed token reads only at its own auth revision", () => {
  const setting = new Setting(true);
  const tokens = ["ada/0", "ada/-1", "ada/1", "root/-1", "forged"];
  assert.deepEqual(
    tokens.map((token) => setting.read(callWith({ token }))),
    [undefined, OLD, OLD, OLD, INVALID],
  );
});

test("a call is checked against the users as they are now, and a response that began earlier is stopped", () => {
  for (const isSigned of [false, true]) {
    const setting = new Setting(isSigned);
    const { access, callers } = setting;
    const call = callWith({ token: isSigned ? "ada/0" : access.tokens.assign("prefix", 5, "ada", 0) });
    assert.deepEqual([setting.read(call), callers.recheckAuth(call)], [undefined, undefined]);
    access.store.revokeRole({ name: "ada", role: "ada" });
    assert.deepEqual([callers.recheckAuth(call), setting.read(call)], [OLD, isSigned ? OLD : DENIED]);
  }
});

test("a token that has expired does not serve the next request of a stream", () => {
  for (const isSigned of [false, true]) {
    const setting = new Setting(isSigned);
    const call = callWith({
      token: isSigned ? "ada/0" : setting.access.tokens.assign("prefix", 5, "ada", 0),
    });
    assert.equal(setting.callers.ofNext(call).name, "ada");
    setting.time = TTL_MILLIS;
    assert.equal(setting.callers.ofNext(call).refusal, INVALID);
  }
});
