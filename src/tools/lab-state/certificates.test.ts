// Goal: the lab's certificates are valid, except for the faults that lessons add. Method: Node's own X.509
// reader.
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { test } from "node:test";
import { issue, makeCa } from "./certificates.ts";

test("a certificate is signed only by its CA, is valid for loopback, and expires at the requested time", () => {
  const issuer = makeCa("lab");
  const ca = new X509Certificate(issuer.pem);
  const member = new X509Certificate(issue(issuer, "m2").cert);
  assert.ok(ca.ca);
  assert.ok(member.checkIssued(ca));
  assert.ok(member.verify(ca.publicKey));
  assert.equal(member.verify(new X509Certificate(makeCa("lab").pem).publicKey), false);
  assert.equal(member.checkIP("127.0.0.1"), "127.0.0.1");
  assert.equal(member.checkHost("localhost"), "localhost");
  const expired = new X509Certificate(issue(issuer, "m2", { fromDays: -3, toDays: -1 }).cert);
  assert.ok(Date.parse(expired.validTo) < Date.now());
  assert.ok(Date.parse(member.validTo) > Date.now());
});
