// Goal: a damaged key file is named, and only one that belongs to this machine alone is issued again.
import assert from "node:assert/strict";
import { test } from "node:test";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { KUBEADM_PKI, keyFileDefects } from "./key-files.ts";
import { MachineFiles } from "./machine-files.ts";

test("a key is issued again only if its certificate and its CA's key are intact", () => {
  const whole = ["etcd/ca.key", "etcd/peer.crt", "apiserver.crt"];
  const cut = ["etcd/peer.key", "etcd/server.crt", "apiserver.key", "sa.key"];
  const contents = [...whole, ...cut].map((name) => [
    KUBEADM_PKI.slice(1) + name,
    `-----BEGIN X-----\n${whole.includes(name) ? "-----END X-----\n" : ""}`,
  ]);
  const files = new MachineFiles(temporaryDirectory(Object.fromEntries(contents)));
  for (const [name, expected] of [
    ["apiserver.crt", /^$/],
    ["etcd/peer.key", /^kubeadm certs renew etcd-peer$/],
    ["etcd/server.key", /^restore .*phase certs etcd-server/],
    ["apiserver.key", /^restore /],
    ["sa.key", /^restore \S+sa.key from a backup\. .*never create/],
    ["ca.crtx", /correct --flag/],
  ] as const) {
    const [defect] = keyFileDefects(KUBEADM_PKI + name, "--flag", files);
    assert.match(defect?.command ?? defect?.remedy ?? "", expected);
  }
});
