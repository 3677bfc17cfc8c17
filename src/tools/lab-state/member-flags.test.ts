// Goal: a member starts with exactly the flags in its file, whether a lesson or a learner wrote them.
import assert from "node:assert/strict";
import { test } from "node:test";
import { defaultFlags, flagsText, parseFlags } from "./member-flags.ts";

const MEMBERS = ["m1", "m2"].map((name, at) => ({
  ...{ address: "127.0.0.1", linkAddress: "127.0.0.1" },
  ...{ name, clientPort: 1 + at * 10, peerPort: 2 + at * 10 },
  ...{ clientProxyPort: 3 + at * 10, peerProxyPort: 4 + at * 10 },
}));

test("members listen on their own ports, and advertise the ports of their proxies", () => {
  const flags = defaultFlags(MEMBERS[1]!, MEMBERS, { data: "/data", pki: undefined });
  assert.equal(flags["listen-client-urls"], "http://127.0.0.1:11");
  assert.equal(flags["advertise-client-urls"], "http://127.0.0.1:13");
  assert.equal(flags["initial-cluster"], "m1=http://127.0.0.1:4,m2=http://127.0.0.1:14");
  const secure = defaultFlags(MEMBERS[1]!, MEMBERS, { data: "/data", pki: "/pki" });
  assert.equal(secure["listen-peer-urls"], "https://127.0.0.1:12");
  assert.equal(secure["peer-cert-file"], "/pki/m2.crt");
});

test("a flags file is read back unchanged, and can be edited by hand", () => {
  const flags = defaultFlags(MEMBERS[0]!, MEMBERS, { data: "/a directory", pki: undefined });
  assert.deepEqual(parseFlags(flagsText(flags)), flags);
  const edited = parseFlags('# ETCD_X=1\n  ETCD_NAME=m1 \n\nETCD_INITIAL_CLUSTER="m1=http://x"\nnonsense\n');
  assert.deepEqual(edited, { name: "m1", "initial-cluster": "m1=http://x" });
});
