// Goal: a command without connection flags reaches this node's member, and flags that are given stay. Method: the manifest
// of a kubeadm node in a temporary directory.
import assert from "node:assert/strict";
import { test } from "node:test";
import { GLOBAL_FLAGS } from "../../../cli/connection/global-flags.ts";
import { FlagSet } from "../../../cli/flag-set.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { useNodeSettings } from "./node-client.ts";
import { KUBEADM_MANIFEST } from "./static-pods.ts";

const MANIFEST = `spec:
  containers:
  - command: [etcd, "--advertise-client-urls=https://10.0.0.1:2379", --cert-file=/pki/a.crt, --key-file=/pki/a.key, --trusted-ca-file=/pki/ca.crt]
    volumeMounts: [{name: pki, mountPath: /pki}]
  volumes: [{name: pki, hostPath: {path: /pki}}]`;

test("the node's settings fill in only what the flags leave open", {
  skip: process.platform !== "linux",
}, async () => {
  const node = temporaryDirectory({ [KUBEADM_MANIFEST]: MANIFEST });
  const files = "/pki/ca.crt /pki/a.crt /pki/a.key";
  for (const [root, words, expected] of [
    [node, [], `https://10.0.0.1:2379 ${files}`],
    [node, ["--endpoints=https://10.0.0.2:2379"], `https://10.0.0.2:2379 ${files}`],
    [node, ["--endpoints=10.0.0.2:2379"], "10.0.0.2:2379"],
    [node, ["--cacert=own"], "https://10.0.0.1:2379 own"],
    [temporaryDirectory(), [], "127.0.0.1:2379"],
  ] as const) {
    const flags = new FlagSet();
    for (const spec of GLOBAL_FLAGS) flags.add(spec);
    flags.parse(words, undefined);
    await useNodeSettings(flags, root);
    const found = [
      flags.strings("endpoints"),
      ...["cacert", "cert", "key"].map((name) => flags.string(name)),
    ];
    assert.equal(found.join(" ").replaceAll(root, "").trim(), expected);
  }
});
