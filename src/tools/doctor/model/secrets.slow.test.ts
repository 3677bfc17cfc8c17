// Goal: no secret from any source that the doctor reads is in an archive. Method: a real member whose
// surroundings hold planted secrets: its process's arguments and environment, its log, kubeadm's manifests and
// kubeconfig, a credential plugin that fails, the doctor's own variables and flags, and keys' values.
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { ServiceClient } from "../../../client/services/service-client.ts";
import { temporaryDirectory, writeFiles } from "../../../node/testing/temporary-directory.ts";
import { startTestServer } from "../../../server/embed/testing/test-server.ts";
import { issue, makeCa } from "../../lab-state/certificates.ts";
import { writeArchive } from "../observe/archive.ts";
import { look } from "../observe/look.ts";
import { findTarget } from "../observe/target.ts";
import { asking, lookOptions } from "../testing/defaults.ts";
import type { Observation } from "./observation.ts";
import { withoutSecrets } from "./secrets.ts";

const PLANTED = /planted-\w+|PRIVATE KEY/g;
/** What an archive may hold. */
const KEY = "planted-key";

function nodeFiles(url: string): Record<string, string> {
  const { key } = issue(makeCa("ca"), "client");
  const user = `exec: {apiVersion: client.authentication.k8s.io/v1beta1, command: sh, args: ["-c", "echo token=planted-plugin >&2; exit 3"]}`;
  return {
    "etc/kubernetes/manifests/etcd.yaml": `
spec:
  containers:
  - command:
    - etcd
    - --advertise-client-urls=${url}
    - --data-dir=/var/lib/etcd
    - --discovery-password=planted-manifest
    - --discovery=https://name:planted-url@discovery.example
`,
    "etc/kubernetes/manifests/kube-apiserver.yaml": `
spec:
  containers:
  - args:
    - --etcd-servers=https://name:planted-server@127.0.0.1:2379
`,
    "var/log/pods/kube-system_etcd-a_1/etcd/0.log": "",
    "admin.conf": `
current-context: a
contexts: [{name: a, context: {cluster: a, user: a}}]
clusters: [{name: a, cluster: {server: "https://name:planted-cluster@127.0.0.1:1"}}]
users: [{name: a, user: {password: planted-user, client-key-data: ${Buffer.from(key).toString("base64")}, ${user}}}]
`,
  };
}

/** A process that looks like the member: its arguments, environment and output are read. */
async function pretend(directory: string, url: string): Promise<ChildProcess> {
  const program = join(directory, "etcd");
  const { key } = issue(makeCa("ca"), "server");
  const messages = [
    "slow fdatasync, password: planted-log",
    "read-only file system, Authorization: Bearer planted-bearer",
    `no space left on device, ${key}`,
  ];
  const lines = messages.map((msg) => JSON.stringify({ level: "warn", ts: new Date().toISOString(), msg }));
  const output = JSON.stringify(lines.join("\n"));
  writeFileSync(program, `console.error(${output}); console.log("up"); process.stdin.resume();`);
  const log = openSync(join(directory, "etcd.log"), "w");
  const flags = [`--advertise-client-urls=${url}`, "--discovery-password", "planted-argument"];
  const child = spawn(process.execPath, [program, ...flags], {
    env: { ...process.env, ETCD_DISCOVERY_TOKEN: "planted-variable", ETCD_DATA_DIR: directory },
    stdio: ["pipe", "pipe", log],
  });
  closeSync(log);
  await once(child.stdout!, "data");
  return child;
}

async function observe(directory: string): Promise<Observation> {
  const server = await startTestServer(join(directory, "data"));
  const endpoint = server.endpoint;
  const client = new ServiceClient({ endpoints: [endpoint] });
  writeFiles(directory, nodeFiles(`http://${endpoint}`));
  const process = await pretend(directory, `http://${endpoint}`);
  try {
    await client.kv.put(KEY, "planted-value");
    const found = findTarget({
      ...asking([endpoint], { username: "reader", password: "planted-password" }),
      metricsUrls: ["http://name:planted-metrics@127.0.0.1:1"],
    });
    return await look(found, {
      ...lookOptions(60_000, directory, join(directory, "admin.conf")),
      prometheus: "http://name:planted-prometheus@127.0.0.1:1",
      keys: true,
    });
  } finally {
    process.kill("SIGKILL");
    client.close();
    await server.close();
  }
}

test("no planted secret is in the archive", async () => {
  const directory = temporaryDirectory();
  const observation = await observe(directory);
  // Everything with a secret was read.
  assert.equal(observation.node?.flags["discovery-password"], "…");
  assert.equal(observation.node.flags["discovery-token"], "…");
  assert.deepEqual(observation.node.log?.counts, { "fsync-slow": 1, "disk-read-only": 1, "disk-full": 1 });
  const [pod] = observation.otherNodes ?? [];
  assert.equal(pod?.flags["discovery"], "https://…@discovery.example");
  assert.equal(pod.apiServerFlags?.["etcd-servers"], "https://…@127.0.0.1:2379");
  assert.ok(observation.gaps.some(({ why }) => why.includes("ended with code 3")));
  assert.ok(observation.gaps.some(({ what }) => what.includes("history")));
  const path = join(directory, "seen.json.gz");
  writeArchive(path, observation);
  const text = gunzipSync(readFileSync(path)).toString();
  assert.deepEqual(
    [...text.matchAll(PLANTED)].map(String).filter((one) => one !== KEY),
    [],
  );
});

test("texts that only speak of tokens and passwords stay as they are", () => {
  const texts = [
    "use a kubeconfig with a token or certificate",
    "invalid auth token",
    "https://10.0.0.1:2379/a@b",
  ];
  assert.deepEqual(withoutSecrets(texts), texts);
  assert.equal(withoutSecrets('{"password":"abc","x":1}'), '{"password":"…","x":1}');
  assert.equal(withoutSecrets("GET /?token=abc&x=1"), "GET /?token=…&x=1");
});

test("a password is removed from a URL that is malformed or has no scheme", () => {
  for (const value of [
    { proxy: "u:planted-a@proxy:3128" },
    { "discovery-user": "u:planted-a" },
    { "datastore-endpoint": "mysql://u:planted-a/ planted-b@tcp(h)/d" },
    "cannot reach https://u:planted-a@planted-b@h:1",
    "cannot reach https://u:planted-a/planted-b@h:1",
    'parse "postgres://u:planted-a/b@h": invalid port ":planted-a" after host',
    "env DB_PASS=planted-a is not allowed",
    "history at u:planted-a@h:1",
    "started with postgres://h?p%61ssword=planted-a",
  ])
    assert.equal(JSON.stringify(withoutSecrets(value)).match(PLANTED), null);
});
