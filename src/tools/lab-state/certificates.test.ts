// Goal: the lab's certificates are valid, except for the faults that lessons add. Method: Node's own X.509
// reader.
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { test } from "node:test";
import { issue, makeAuthority } from "./certificates.ts";

test("a certificate is signed by its authority alone, for loopback, and ends when it is told to", () => {
  const authority = makeAuthority("lab");
  const ca = new X509Certificate(authority.pem);
  const member = new X509Certificate(issue(authority, "b").cert);
  assert.ok(ca.ca);
  assert.ok(member.checkIssued(ca));
  assert.ok(member.verify(ca.publicKey));
  assert.equal(member.verify(new X509Certificate(makeAuthority("lab").pem).publicKey), false);
  assert.equal(member.checkIP("127.0.0.1"), "127.0.0.1");
  assert.equal(member.checkHost("localhost"), "localhost");
  const expired = new X509Certificate(issue(authority, "b", { fromDays: -3, toDays: -1 }).cert);
  assert.ok(Date.parse(expired.validTo) < Date.now());
  assert.ok(Date.parse(member.validTo) > Date.now());
});
