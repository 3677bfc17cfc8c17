// Goal: endpoints are parsed as etcd's client does. Method: every form, one by one.
import assert from "node:assert/strict";
import { test } from "node:test";
import { authorityOf, dialAddress, parseEndpoint, targetProblem } from "./endpoint.ts";

/** Endpoint, dialed address, :authority, expected name in the certificate, TLS. */
const FORMS: readonly (readonly [string, string, string, string, string])[] = [
  ["127.0.0.1:2379", "tcp 127.0.0.1:2379", "127.0.0.1:2379", "127.0.0.1", "optional"],
  ["http://localhost:2379", "tcp localhost:2379", "localhost:2379", "localhost", "off"],
  ["https://[::1]:2379", "tcp [::1]:2379", "[::1]:2379", "::1", "required"],
  ["unix:///run/etcd.sock", "unix /run/etcd.sock", "etcd.sock", "etcd.sock", "optional"],
  ["unix:localhost:20000", "unix localhost:20000", "localhost:20000", "localhost", "optional"],
  ["unixs:///run/me:1", "unix /run/me:1", "me:1", "me", "required"],
];

for (const [text, dialed, authority, serverName, tls] of FORMS) {
  test(`${text} is parsed`, () => {
    const endpoint = parseEndpoint(text);
    assert.equal(dialAddress(endpoint), `dial ${dialed}`);
    assert.equal(authorityOf(endpoint), authority);
    assert.equal(endpoint.serverName, serverName);
    assert.equal(endpoint.tls, tls);
  });
}

/** Endpoints that cannot be dialed, and the error of etcdctl 3.7.4. */
const UNUSABLE: readonly (readonly [string, string])[] = [
  ["http://", "tcp: missing address"],
  ["unix:", "unix: missing address"],
  ["unixs://", "unix: missing address"],
  ["[::1", "tcp: address [::1: missing ']' in address"],
  ["a b", "tcp: address a b: missing port in address"],
  ["127.0.0.1", "tcp: address 127.0.0.1: missing port in address"],
  ["[::1]", "tcp: address [::1]: missing port in address"],
  ["[::1]a:1", "tcp: address [::1]a:1: missing port in address"],
  ["[::1]:1:1", "tcp: address [::1]:1:1: too many colons in address"],
  ["::1:2379", "tcp: address ::1:2379: too many colons in address"],
  ["http://127.0.0.1:99999", "tcp: address 99999: invalid port"],
  ["127.0.0.1:-1", "tcp: address -1: invalid port"],
  ["127.0.0.1:abc", "tcp: lookup tcp/abc: unknown port"],
  ["http://a/b:1", "tcp: address a: missing port in address"],
  ["ftp://a:1", "tcp: address ftp://a:1: too many colons in address"],
];

test("an invalid endpoint has Go's error message", () => {
  for (const [text, reason] of UNUSABLE) {
    const endpoint = parseEndpoint(text);
    assert.equal(`${dialAddress(endpoint)}: ${endpoint.problem}`, `dial ${reason}`);
  }
});

test("a target is refused for control characters and wrong escapes, except where Go does not look", () => {
  for (const text of ["a:1", "a%2f:1", "a:1?%", "a:1#\n"]) assert.equal(targetProblem(text), undefined);
  for (const text of ["a\n:1", "a:1?\x7f"]) assert.match(targetProblem(text)!, /invalid control character/);
  for (const text of ["a%2x:1", "a:1#%2xy"]) assert.match(targetProblem(text)!, /invalid URL escape "%2x"$/);
});
