// Goal: the owner of /etc/kubernetes counts as root only where root has set up a kubelet. Method: a table of machines,
// as directories with real owners.
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { test } from "node:test";
import { AS_ROOT, SERVICE } from "../testing/other-user.ts";
import { temporaryDirectory } from "../testing/temporary-directory.ts";
import { privilegedUsers } from "./file-trust.ts";

const POD = "apiVersion: v1\nkind: Pod\nspec:\n  containers: []\n";
const MANIFEST = "etc/kubernetes/manifests/etcd.yaml";
const UNIT = "usr/lib/systemd/system/kubelet.service";

test(
  "the owner of the manifests is privileged only with a sign of a kubelet that it cannot forge",
  AS_ROOT,
  () => {
    const give = (path: string) => (root: string) =>
      fs.chownSync(`${root}/${path}`, SERVICE.uid, SERVICE.gid);
    const rows: readonly (readonly [boolean, Record<string, string>, ((root: string) => void)?])[] = [
      [true, { [UNIT]: "" }],
      [true, { "var/lib/kubelet/pods/one": "" }],
      [true, { [MANIFEST]: POD }],
      [true, { [MANIFEST]: JSON.stringify({ metadata: {}, spec: { containers: [] } }) }],
      [false, {}],
      [false, { "var/lib/kubelet/pods/one": "" }, give("var/lib/kubelet")],
      [false, { [MANIFEST]: POD }, give(MANIFEST)],
      [false, { [MANIFEST]: POD }, (root) => fs.chmodSync(`${root}/${MANIFEST}`, 0o666)],
      [false, { [MANIFEST]: `a log of root's that quotes\n${POD}` }],
      [false, { [MANIFEST]: "apiVersion: v1\nkind: Config\n" }],
      [false, { example: POD }, (root) => fs.symlinkSync(`${root}/example`, `${root}/${MANIFEST}`)],
      [false, { example: POD }, (root) => fs.linkSync(`${root}/example`, `${root}/${MANIFEST}`)],
      [false, { [`${UNIT}.d/flags.conf`]: "" }, (root) => fs.symlinkSync("/dev/null", `${root}/${UNIT}`)],
    ];
    for (const [at, [isPrivileged, files, arrange]] of rows.entries()) {
      const root = temporaryDirectory({ "etc/kubernetes/manifests/.keep": "", ...files });
      give("etc/kubernetes")(root);
      arrange?.(root);
      assert.equal(privilegedUsers(root).includes(SERVICE.uid), isPrivileged, `row ${at}`);
    }
  },
);
