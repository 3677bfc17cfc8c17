// Goal: a client follows renewed files, and never a renewal that is half written. Method: files that change step by step.
import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { issue, makeCa } from "../../tools/lab-state/certificates.ts";
import { Client } from "../client.ts";
import { currentTls, secureContextOf } from "./secure-context.ts";

const [ca, nextCa] = [makeCa("first"), makeCa("second")];
const [old, renewed] = [issue(ca, "old"), issue(ca, "renewed")];

function files() {
  const directory = temporaryDirectory();
  const tls = { caFile: `${directory}/ca`, certFile: `${directory}/cert`, keyFile: `${directory}/key` };
  writeFileSync(tls.caFile, ca.pem);
  writeFileSync(tls.certFile, old.cert);
  writeFileSync(tls.keyFile, old.key);
  return tls;
}

test("the last good files stay in use until a renewal is complete", () => {
  const tls = files();
  const context = secureContextOf(tls);
  const before = context();
  rmSync(tls.keyFile);
  for (const [path, text] of [
    [tls.certFile, renewed.cert],
    [tls.keyFile, old.key],
    [tls.certFile, ""],
    [tls.keyFile, renewed.key],
    [tls.certFile, renewed.cert + ca.pem.slice(0, 100)],
    [tls.caFile, ""],
    [tls.caFile, nextCa.pem + ca.pem.slice(0, 100)],
  ] as const) {
    writeFileSync(path, text);
    assert.equal(context(), before);
  }
  writeFileSync(tls.certFile, renewed.cert);
  assert.notEqual(context(), before);
  writeFileSync(tls.caFile, nextCa.pem);
  rmSync(tls.certFile);
  const now = currentTls(tls);
  assert.deepEqual([now.cert, now.key, now.ca].map(String), [renewed.cert, renewed.key, nextCa.pem]);
});

test("a path through a process is not read again", () => {
  const caFile = `/proc/${process.pid}/root${files().caFile}`;
  assert.equal(currentTls({ ca: nextCa.pem, caFile }).ca, nextCa.pem);
});

test("a client is not created from unusable files", () => {
  const tls = files();
  assert.throws(() => new Client({ tls: { caFile: `${tls.caFile}-not` } }), /ca-not/);
  writeFileSync(tls.keyFile, renewed.key);
  assert.throws(() => new Client({ tls }), { message: "tls: private key does not match public key" });
});
