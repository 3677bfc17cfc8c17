// Goal: the image that kubeadm will use is predicted correctly. Method: tables of configurations and images.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  configuredImage,
  keepsServer,
  parseConfiguration,
  settingsFor,
  storedConfiguration,
} from "./kubeadm-image.ts";

const CAIRN = "registry.example:5000/cairn/etcd:3.7.5-cairn.0.1.0";
const ETCD = "registry.k8s.io/etcd:3.6.5-0";
const REPOSITORY = "imageRepository: 'registry.example:5000/cairn'";

test("a member keeps its server only if kubeadm-config names both the repository and the tag of its image", () => {
  const rows: [configuration: string, keepsCairn: boolean, keepsEtcd: boolean][] = [
    ["etcd: {local: {dataDir: /var/lib/etcd}}", false, true],
    ["kind: ClusterConfiguration", false, true],
    ["etcd: {local: {imageTag: 3.7.6-0}}", false, true],
    [`etcd: {local: {${REPOSITORY}}}`, false, false],
    ["etcd: {local: {imageTag: 3.7.5-cairn.0.1.0}}", false, false],
    [`etcd: {local: {${REPOSITORY}, imageTag: 3.7.5-cairn.0.1.0}}`, true, false],
    [`etcd: {local: {${REPOSITORY}, imageTag: 3.7.5-cairn.0.2.0}}`, true, false],
    [`${REPOSITORY}\netcd: {local: {imageTag: 3.7.5-cairn.0.1.0}}`, true, false],
  ];
  for (const [text, ...expected] of rows) {
    const image = configuredImage(parseConfiguration(text))!;
    assert.deepEqual([keepsServer(image, CAIRN, "cairn"), keepsServer(image, ETCD, "etcd")], expected, text);
  }
});

test("a renamed image of Cairn is recognized by its tag, also with a digest", () => {
  assert.equal(keepsServer("own/etcd:3.7.5-1", "own/etcd:3.7.5-1@sha256:00", "cairn"), true);
  assert.equal(keepsServer("own/etcd:3.7.6-0", "own/etcd:3.7.5-1", "cairn"), false);
});

test("kubeadm chooses no image for external members", () => {
  assert.equal(configuredImage(parseConfiguration("etcd: {external: {endpoints: [a]}}")), undefined);
});

test("an image that kubeadm cannot name has no settings", () => {
  for (const image of ["own/cairn:3.7.5", "own/etcd:latest", "own/etcd@sha256:00", "etcd:3.7.5"])
    assert.equal(settingsFor(image), undefined, image);
});

test("the configuration is read from the stored ConfigMap, unless that is encrypted", () => {
  const text = "imageRepository: mirror\n".padEnd(300);
  const stored = Buffer.from(
    `k8s\0{"f:ClusterConfiguration":{}}\x0a\x14ClusterConfiguration\x12\xac\x02${text}\x1a\0`,
    "latin1",
  );
  assert.deepEqual(storedConfiguration(stored), { imageRepository: "mirror" });
  assert.equal(storedConfiguration(Buffer.from("k8s:enc:aescbc:v1:key:secret")), undefined);
});
