// Goal: tokens of every signing method are signed and verified, keys are read again after a change, and a token cannot
// select its own verification algorithm. Method: generated keys in a temporary directory.
import assert from "node:assert/strict";
import { createHmac, generateKeyPairSync, type KeyObject } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { type EtcdError, errors, isEtcdError } from "../../base/errors.ts";
import type { Caller } from "../../ports/call.ts";
import type { SignedTokens } from "../../ports/credentials.ts";
import { silentLogger } from "../../ports/logger.ts";
import { temporaryDirectory } from "../testing/temporary-directory.ts";
import { jwtTokens } from "./jwt-tokens.ts";

const directory = temporaryDirectory();

function write(name: string, key: KeyObject | string): string {
  const path = join(directory, name);
  const type = typeof key !== "string" && key.type === "private" ? "pkcs8" : "spki";
  writeFileSync(path, typeof key === "string" ? key : key.export({ format: "pem", type } as never));
  return path;
}

const open = (...options: string[]): Promise<SignedTokens> => jwtTokens(options, silentLogger);
const sign = (tokens: SignedTokens, user: string): Promise<string | EtcdError> =>
  new Promise((resolve) => tokens.sign(user, 7, resolve));
const verify = (tokens: SignedTokens, token: string): Promise<Caller> =>
  new Promise((resolve) => tokens.verify(token, resolve));

const rsa = generateKeyPairSync("rsa", { modulusLength: 2048 });
const ec = (namedCurve: string) => generateKeyPairSync("ec", { namedCurve });
const METHODS: Readonly<Record<string, { readonly publicKey: KeyObject; readonly privateKey: KeyObject }>> = {
  RS256: rsa,
  RS384: rsa,
  RS512: rsa,
  PS256: rsa,
  PS384: rsa,
  PS512: rsa,
  ES256: ec("P-256"),
  ES384: ec("P-384"),
  ES512: ec("P-521"),
  EdDSA: generateKeyPairSync("ed25519"),
};

test("each method signs tokens that only the right key verifies", async () => {
  for (const [method, { publicKey, privateKey }] of Object.entries(METHODS)) {
    const privateFile = write(`${method}.key`, privateKey);
    const publicFile = write(`${method}.pub`, publicKey);
    const signer = await open(`priv-key=${privateFile}`, `sign-method=${method}`, "ttl=1h");
    const verifier = await open(`pub-key=${publicFile}`, `sign-method=${method}`);
    const token = await sign(signer, "reader");
    assert.ok(!isEtcdError(token), method);
    for (const tokens of [signer, verifier]) {
      assert.equal(tokens.known(token), undefined);
      const caller = await verify(tokens, token);
      assert.deepEqual([caller.name, caller.revision, caller.refusal], ["reader", 7, undefined], method);
      assert.ok(caller.expiresAt > Date.now() + 3_500_000);
      assert.equal(tokens.known(token), caller);
    }
    assert.equal(await sign(verifier, "reader"), errors.verifyOnlyKey);
    const changed = `${token.slice(0, -6)}${token.endsWith("AAAAAA") ? "BBBBBB" : "AAAAAA"}`;
    assert.equal((await verify(verifier, changed)).refusal, errors.invalidAuthToken);
  }
});

test("a token with the algorithm none, with another one, or signed with the public key as a secret is rejected", async () => {
  const publicFile = write("confused.pub", rsa.publicKey);
  const verifier = await open(`pub-key=${publicFile}`, "sign-method=RS256");
  const part = (value: object): string => Buffer.from(JSON.stringify(value)).toString("base64url");
  const claims = part({ username: "root", revision: 7, exp: Math.floor(Date.now() / 1000) + 100 });
  const secret = rsa.publicKey.export({ format: "pem", type: "spki" });
  for (const alg of ["none", "HS256", "RS256", "PS256"]) {
    const signed = `${part({ alg, typ: "JWT" })}.${claims}`;
    const signature = alg === "none" ? "" : createHmac("sha256", secret).update(signed).digest("base64url");
    const caller = await verify(verifier, `${signed}.${signature}`);
    assert.equal(caller.refusal, errors.invalidAuthToken, alg);
  }
});

test("invalid options and keys prevent the start with etcd's error messages", async () => {
  const privateFile = write("start.key", rsa.privateKey);
  const otherFile = write("start.pub", generateKeyPairSync("rsa", { modulusLength: 2048 }).publicKey);
  const text = write("text", "no key");
  const cases: readonly [string[], string][] = [
    [[], "auth: invalid auth options"],
    [["sign-method=RS1"], "auth: invalid auth options"],
    [["sign-method=RS256", "ttl=x"], "auth: invalid auth options"],
    [["sign-method=RS256", "priv-key=/does/not/exist"], "auth: invalid auth options"],
    [["sign-method=RS256"], "auth: missing key data"],
    [["sign-method=HS256"], "auth: missing key data"],
    [["sign-method=none"], "unsupported signing method: *jwt.signingMethodNone"],
    [["sign-method=RS256", `priv-key=${text}`], "invalid key: Key must be a PEM encoded PKCS1 or PKCS8 key"],
    [["sign-method=ES256", `priv-key=${privateFile}`], "key is not a valid ECDSA private key"],
    [
      ["sign-method=RS256", `priv-key=${privateFile}`, `pub-key=${otherFile}`],
      "auth: public and private keys don't match",
    ],
  ];
  for (const [options, message] of cases) await assert.rejects(open(...options), { message });
});

test("after a change of the key file, old tokens are rejected and new ones are valid", async (context) => {
  context.mock.timers.enable({ apis: ["Date"], now: 1_000_000 });
  const file = write("secret", "one");
  const tokens = await open(`priv-key=${file}`, "sign-method=HS256");
  const old = await sign(tokens, "u");
  assert.ok(!isEtcdError(old));
  assert.equal((await verify(tokens, old)).name, "u");
  write("secret", "another");
  context.mock.timers.tick(2000);
  assert.equal(tokens.known(old), undefined);
  assert.equal((await verify(tokens, old)).refusal, errors.invalidAuthToken);
  const fresh = await sign(tokens, "u");
  assert.ok(!isEtcdError(fresh));
  assert.equal((await verify(tokens, fresh)).refusal, undefined);
});

test("calls that arrive together with one token share its verification", async () => {
  const tokens = await open(`priv-key=${write("shared.key", "secret")}`, "sign-method=HS256");
  const token = await sign(tokens, "reader");
  assert.ok(!isEtcdError(token));
  const callers = await Promise.all(Array.from({ length: 20 }, () => verify(tokens, token)));
  assert.deepEqual([new Set(callers).size, callers[0]!.name], [1, "reader"]);
});

test("a key with which every login would fail is refused at the start", async () => {
  const short = generateKeyPairSync("rsa", { modulusLength: 1024 });
  for (const [option, key, method, message] of [
    ["priv-key", short.privateKey, "RS256", /has 1024 bits.*openssl genrsa 2048/],
    ["pub-key", short.publicKey, "PS512", /has 1024 bits/],
    ["priv-key", METHODS["ES384"]!.privateKey, "ES256", /set sign-method=ES384/],
    ["pub-key", ec("secp256k1").publicKey, "ES256", /create a key on P-256/],
  ] as const)
    await assert.rejects(open(`${option}=${write("unusable", key)}`, `sign-method=${method}`), message);
});
