// Goal: a stopped static pod stays stopped after a power loss. Method: record the fsyncs until the move is reported.
import assert from "node:assert/strict";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { test } from "node:test";
import { temporaryDirectory, writeFiles } from "../../../node/testing/temporary-directory.ts";
import { type Pod, stopPod } from "./static-pod.ts";

test("both directories are fsynced before a manifest is reported as moved", async (t) => {
  const root = temporaryDirectory();
  writeFiles(root, { "manifests/etcd.yaml": "" });
  const pod = { manifest: `${root}/manifests/etcd.yaml`, aside: `${root}/etcd.yaml` } as Pod;
  const synced: number[] = [];
  t.mock.method(
    fs,
    "fsyncSync",
    (fd: number) => fs.existsSync(pod.aside) && synced.push(fs.fstatSync(fd).ino),
  );
  syncBuiltinESMExports();
  // The first report ends the procedure, so that it never reaches this host's container runtime.
  await assert.rejects(
    stopPod(pod, async () => false, assert.fail),
    /Moved the manifest/,
  );
  assert.deepEqual(
    synced,
    [root, `${root}/manifests`].map((path) => fs.statSync(path).ino),
  );
});
