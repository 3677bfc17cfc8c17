// Goal: a member's settings are those that its supervisor would give it. Method: the files of a machine in a
// temporary root.
import assert from "node:assert/strict";
import { symlinkSync } from "node:fs";
import { test } from "node:test";
import { posixOnly } from "../../../node/testing/other-systems.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { locate } from "../data-directory/guards.ts";
import { findMembers, settingsOf } from "./discovery.ts";
import { MachineFiles } from "./machine-files.ts";
import { KUBEADM_ASIDE, KUBEADM_MANIFEST } from "./static-pods.ts";
import { restartDelayOf } from "./units.ts";

test("a unit with drop-ins and an environment file", async () => {
  const root = temporaryDirectory({
    "/lib/systemd/system/kv.service":
      '[Service]\nUser=etcd\nEnvironment="ETCD_NAME=old" D=%S/kv\nEnvironmentFile=-/etc/default/%p\nExecStart=/bin/etcd --gone',
    "/lib/systemd/system/kv.service.d/a.conf": "[Service]\nUser=hidden",
    "/etc/systemd/system/kv.service.d/a.conf": `[Service]\nExecStart=\nExecStart=/bin/etcd \\\n# --no \\\n --data-dir \${D} $MORE`,
    "/etc/default/kv": '#ETCD_DEBUG=true\nETCD_NAME="a"\nMORE=--wal-dir /wal',
  });
  const dataDirectory = `${root}/var/lib/kv`;
  const { settings, walDirectory } = await locate({ dataDirectory, walDirectory: "" }, root);
  assert.deepEqual(settings?.flags, { name: "a", "data-dir": "/var/lib/kv", "wal-dir": "/wal" });
  assert.deepEqual([settings.user, walDirectory], ["etcd", `${root}/wal`]);
  await assert.rejects(locate({ dataDirectory, walDirectory: "/other" }, root), /kv.service sets it to/);
  assert.equal(await settingsOf(`${root}/another`, root), undefined);
});

test("Debian's alias etcd2.service is not taken for the unit", posixOnly("symbolic links"), async () => {
  const root = temporaryDirectory({
    "/lib/systemd/system/etcd.service":
      "[Service]\nEnvironment=ETCD_DATA_DIR=/var/lib/etcd/default\nEnvironmentFile=-/etc/default/%p\nExecStart=/usr/bin/etcd",
    "/etc/systemd/system/other.service": "",
    "/etc/systemd/system/etcd2.service.d/user.conf": "[Service]\nUser=kv",
    "/etc/default/etcd": "ETCD_NAME=a",
  });
  symlinkSync(`${root}/lib/systemd/system/etcd.service`, `${root}/etc/systemd/system/etcd2.service`);
  const settings = await settingsOf(`${root}/var/lib/etcd/default`, root);
  assert.deepEqual([settings?.unit, settings?.flags["name"], settings?.user], ["etcd.service", "a", "kv"]);
  assert.equal((await findMembers(root)).members.filter(({ kind }) => kind === "unit").length, 1);
});

test("a unit's delay before a restart is read as systemd reads it", () => {
  const delays = {
    "Restart=always\nRestartSec=10s": 10_000,
    "Restart=on-failure\nRestartSec=5": 5000,
    "Restart=always\nRestartSec=1min 500ms": 60_500,
    "Restart=always": 0,
    "RestartSec=10": 0,
  };
  for (const [lines, millis] of Object.entries(delays)) {
    const root = temporaryDirectory({ "/etc/systemd/system/kv.service": `[Service]\n${lines}` });
    assert.equal(restartDelayOf("kv.service", new MachineFiles(root)), millis, lines);
  }
});

test("a configuration file replaces the flags, and a broken manifest is reported in one line", async () => {
  const root = temporaryDirectory({
    "/etc/systemd/system/etcd.service":
      '[Service]\nExecStart=/bin/bash -c "GOMAXPROCS=$(nproc) /bin/etcd --wal-dir=/no --config-file=\\"/etc/e.yml\\""',
    "/etc/e.yml":
      "data-dir: /data\nwal-dir:\nforce-new-cluster: n\npeer-transport-security:\n  cert-file: /p.crt",
    [KUBEADM_MANIFEST]: "spec: [",
  });
  assert.deepEqual((await settingsOf(`${root}/data`, root))?.flags, {
    "data-dir": "/data",
    "force-new-cluster": "false",
    "peer-cert-file": "/p.crt",
    "config-file": "/etc/e.yml",
  });
  assert.equal(
    (await findMembers(root)).problems.filter((line) => line.startsWith(KUBEADM_MANIFEST)).length,
    1,
  );
});

test("a static pod's paths lead through its volumes, also while its manifest is moved away", async () => {
  const pod = `spec:
  containers:
  - command: [etcd, --data-dir=/var/lib/etcd, --wal-dir, /var/lib/etcd/fast/wal]
    volumeMounts: [{name: a, mountPath: /var/lib/etcd}, {name: b, mountPath: /var/lib/etcd/fast}]
  volumes: [{name: a, hostPath: {path: /restored}}, {name: b, hostPath: {path: /ssd}}]`;
  for (const path of [KUBEADM_MANIFEST, KUBEADM_ASIDE]) {
    const root = temporaryDirectory({ [path]: pod });
    assert.equal((await settingsOf(`${root}/restored`, root))?.walDirectory, `${root}/ssd/wal`);
    assert.equal(await settingsOf(`${root}/var/lib/etcd`, root), undefined);
  }
});

test("a memory limit is read in the units of systemd and of Kubernetes", async () => {
  const limitIn = async (files: Record<string, string>) =>
    (await findMembers(temporaryDirectory(files))).members.at(-1)!.memoryLimitBytes;
  const units = {
    "MemoryMax=192M": 192 * 2 ** 20,
    "MemoryMax=2G\nMemoryHigh=1.5G": 1.5 * 2 ** 30,
    "MemoryLimit=1000000": 1e6,
    "MemoryLimit=1G\nMemoryMax=infinity": undefined,
  };
  for (const [lines, bytes] of Object.entries(units))
    assert.equal(
      await limitIn({ "/etc/systemd/system/etcd.service": `[Service]\nExecStart=/bin/etcd\n${lines}` }),
      bytes,
      lines,
    );
  const quantities = { "512Mi": 2 ** 29, "1.5G": 1.5e9, "1e9": 1e9, "200000000": 2e8, "": undefined };
  for (const [memory, bytes] of Object.entries(quantities)) {
    const manifest = `spec:\n  containers:\n  - command: [etcd]\n    resources:\n      limits:\n        memory: ${memory}`;
    assert.equal(await limitIn({ [KUBEADM_MANIFEST]: manifest }), bytes, memory);
  }
});
