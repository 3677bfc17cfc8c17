// Goal: a caller may read and write exactly what its roles permit, and otherwise gets etcd's error. Method: a table of
// callers and ranges for one set of users; `r` and `w` mark the permitted operations.
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8ToBytes } from "../../base/bytes.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { type Caller, NOBODY } from "../../ports/call.ts";
import { PermissionType } from "../../wire/generated/authpb.ts";
import { AccessControl } from "./access-control.ts";
import { SimpleTokens } from "./simple-tokens.ts";

const { READ, WRITE, READWRITE } = PermissionType;

function setup(): AccessControl {
  const access = new AccessControl();
  const { store } = access;
  const user = (name: string, ...permissions: [type: number, key: string, end?: string][]): void => {
    store.addUser({ name, password: "", hashedPassword: "", options: undefined });
    for (const [permType, key, end = ""] of permissions) {
      // Create a separate role for each permission, so that the test covers the merging of roles.
      const role = `${name}/${permType}/${key}/${end}`;
      store.addRole(role);
      store.grantPermission({
        name: role,
        perm: { permType, key: utf8ToBytes(key), rangeEnd: utf8ToBytes(end) },
      });
      store.grantRole({ user: name, role });
    }
  };
  user("root");
  store.grantRole({ user: "root", role: "root" });
  user("admin");
  store.grantRole({ user: "admin", role: "root" });
  user("none");
  user("key", [READ, "b"], [WRITE, "c"], [READWRITE, "d"]);
  user("range", [READ, "b", "d"], [WRITE, "c", "e"]);
  user("open", [READ, "b", "\0"], [WRITE, "x", "\0"]);
  user("all", [READWRITE, "\0", "\0"]);
  user("union", [READWRITE, "a", "c"], [READWRITE, "c", "e"], [READ, "f", "h"]);
  assert.equal(store.enable(), undefined);
  return access;
}

const CASES: readonly [user: string, ranges: Record<string, string>][] = [
  ["root", { a: "rw", "a-*": "rw" }],
  ["admin", { a: "rw", "a-*": "rw" }],
  ["none", { a: "", "a-b": "" }],
  ["key", { a: "", b: "r", c: "w", d: "rw", ba: "", "b-c": "", "b-ba": "", "d-d\0": "rw" }],
  ["range", { b: "r", c: "rw", d: "w", e: "", "b-d": "r", "b-e": "", "c-d": "rw", "c-*": "" }],
  ["open", { a: "", b: "r", z: "rw", "b-*": "r", "a-*": "", "x-y": "rw", "w-z": "r" }],
  ["all", { a: "rw", "\0-*": "rw", "a-*": "rw" }],
  ["union", { "a-e": "rw", "b-d": "rw", "a-f": "", e: "", "f-h": "r", "d-g": "" }],
];

const callerOf = (name: string, revision: number): Caller => ({ ...NOBODY, name, revision });

test("each user may read and write exactly what the union of its roles permits", () => {
  const access = setup();
  for (const [name, ranges] of CASES) {
    const caller = callerOf(name, access.store.revision);
    for (const [range, permitted] of Object.entries(ranges)) {
      const [key, end = ""] = range.split("-") as [string, string?];
      const asked = [utf8ToBytes(key), utf8ToBytes(end === "*" ? "\0" : end)] as const;
      const may = (refused: EtcdError | undefined, letter: string): string => {
        if (refused !== undefined) assert.equal(refused, errors.permissionDenied);
        return refused === undefined ? letter : "";
      };
      const found = may(access.mayRead(caller, ...asked), "r") + may(access.mayWrite(caller, ...asked), "w");
      assert.equal(found, permitted, `${name}: ${range}`);
    }
  }
});

test("anonymous, stale and deleted callers, and invalid tokens, get etcd's errors", () => {
  const access = setup();
  const { revision } = access.store;
  const key = utf8ToBytes("a");
  const end = utf8ToBytes("");
  const wrong = { ...NOBODY, refusal: errors.invalidAuthToken };
  assert.equal(access.mayRead(NOBODY, key, end), errors.userEmpty);
  assert.equal(access.mayRead(callerOf("root", revision - 1), key, end), errors.authOldRevision);
  assert.equal(access.mayRead(callerOf("gone", revision), key, end), errors.permissionDenied);
  assert.equal(access.mayRead(wrong, key, end), errors.invalidAuthToken);
  assert.equal(access.mayAdminister(NOBODY), errors.userEmpty);
  assert.equal(access.mayAdminister(callerOf("gone", revision)), errors.userNotFound);
  assert.equal(access.mayAdminister(callerOf("none", revision)), errors.permissionDenied);
  assert.equal(access.mayAdminister(callerOf("admin", revision)), undefined);
  assert.equal(access.mayAdminister(wrong), errors.invalidAuthToken);
  assert.equal(access.requireUser(NOBODY), errors.userEmpty);
  assert.equal(access.requireUser(callerOf("none", revision)), undefined);
  access.store.disable();
  assert.equal(access.mayWrite(NOBODY, key, end), undefined);
  assert.equal(access.mayAdminister(wrong), undefined);
});

test("a change of a role takes effect immediately", () => {
  const access = setup();
  const read = (): EtcdError | undefined =>
    access.mayRead(callerOf("key", access.store.revision), utf8ToBytes("b"), utf8ToBytes(""));
  assert.equal(read(), undefined);
  access.store.deleteRole("key/0/b/");
  assert.equal(read(), errors.permissionDenied);
});

test("a simple token expires one TTL after its last use, or when its user's password changes", () => {
  const tokens = new SimpleTokens(10_000);
  const token = tokens.assign("abcdefghijklmnop", 8, "u", 0);
  assert.equal(token, "abcdefghijklmnop.7", "etcd derives this token from entry 8");
  assert.equal(tokens.userOf(token, 9_000), "u");
  assert.equal(tokens.userOf(token, 18_000), "u");
  for (const wrong of [
    "",
    ".",
    "abcdefghijklmnop",
    "abcdefghijklmnoq.7",
    `${token}.7`,
    "abcdefghijklmnop.07",
  ])
    assert.equal(tokens.userOf(wrong, 18_000), undefined, wrong);
  assert.equal(tokens.userOf(token, 28_000), undefined);
  const second = tokens.assign("b", 8, "u", 30_000);
  assert.equal(tokens.size, 1, "expired tokens are dropped");
  tokens.revoke("u");
  assert.equal(tokens.userOf(second, 30_000), undefined);
});
