// Goal: a new member gets the cluster's settings, and none that belong to another host. Method: the flags of a member
// that was set up by hand, written as systemd reads them.
import assert from "node:assert/strict";
import { test } from "node:test";
import { variablesIn } from "../host/settings/systemd/syntax.ts";
import { FIRST_FLAGS, flagsOf, otherFilesIn } from "./member-flags.ts";
import { withVariables } from "./node/layout.ts";

const MODEL = {
  name: "old",
  "data-dir": "/data",
  "advertise-client-urls": "https://10.0.0.1:12379",
  "initial-advertise-peer-urls": "http://10.0.0.1:12380",
  "listen-metrics-urls": "http://10.0.0.1:2381,http://10.0.0.11:2381",
  "cert-file": "/old.crt",
  "auto-tls": "false",
  "client-crl-file": "/etc/etcd/tls/revoked.pem",
  "auth-token": "jwt,pub-key=/jwt.pub,priv-key=/jwt.key,sign-method=ES256",
  "quota-backend-bytes": "8000000000",
  "force-new-cluster": "true",
};

test("a new member has the ports, the schemes and the limits of the others, at its own address", () => {
  const flags = flagsOf("new", "fd00::4", MODEL);
  assert.deepEqual(flags, {
    name: "new",
    "advertise-client-urls": "https://[fd00::4]:12379",
    "listen-client-urls": "https://[fd00::4]:12379,https://127.0.0.1:12379",
    "initial-advertise-peer-urls": "http://[fd00::4]:12380",
    "listen-peer-urls": "http://[fd00::4]:12380",
    "listen-metrics-urls": "http://[fd00::4]:2381,http://10.0.0.11:2381",
    "cert-file": "/etc/etcd/tls/server.crt",
    "key-file": "/etc/etcd/tls/server.key",
    "auto-tls": "false",
    "client-crl-file": "/etc/etcd/tls/revoked.pem",
    "auth-token": MODEL["auth-token"],
    "quota-backend-bytes": "8000000000",
  });
  assert.deepEqual(otherFilesIn(flags), ["/etc/etcd/tls/revoked.pem", "/jwt.pub", "/jwt.key"]);
});

test("a new cluster requires a certificate on both ports, from two CAs", () => {
  const flags = flagsOf("a", "10.0.0.1", FIRST_FLAGS);
  assert.deepEqual([flags["client-cert-auth"], flags["peer-client-cert-auth"]], ["true", "true"]);
  assert.notEqual(flags["trusted-ca-file"], flags["peer-trusted-ca-file"]);
});

test("any value is read back as it was written, and the other lines stay", () => {
  for (const before of ["", "# A=1\nB=2", 'A="old"\nB=2\n', "A=one\\\ntwo\nB=2\n", "A='x\ny'\r\nB=2\r\n"])
    for (const A of [
      "",
      "plain",
      "two words",
      " spaced ",
      'a"b',
      "a\\",
      "$HOME `id`",
      "it's",
      "one\nB=3",
      "#;",
    ])
      assert.deepEqual(
        variablesIn(withVariables(before, { A })),
        { ...variablesIn(before), A },
        `${before} ${A}`,
      );
});
