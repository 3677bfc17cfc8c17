// Goal: on the machine of a member, the doctor finds the member and its certificates, also where the machine's
// files are mounted in another directory, and printed commands have the machine's paths. Method: the files of
// kubeadm and k3s, and a real member that wants certificates.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { temporaryDirectory, writeFiles } from "../../node/testing/temporary-directory.ts";
import { clientUrlFlags, startTestServer } from "../../server/embed/testing/test-server.ts";
import { KUBEADM_MANIFEST } from "../host/settings/static-pods.ts";
import { makeCa, writeCertificates } from "../lab-state/certificates.ts";
import type { Observation } from "./model/observation.ts";
import { logLines } from "./observe/collect/process-logs.ts";
import { look } from "./observe/look.ts";
import { type Found, findOnMachine } from "./observe/target.ts";
import { asking, lookOptions } from "./testing/defaults.ts";

const PKI = "/etc/kubernetes/pki/etcd";
const K3S = "/var/lib/rancher/k3s/server";

type Machine = {
  readonly root: string;
  readonly url: string;
  readonly write: (path: string, text: string) => void;
};

/** Starts a member that accepts only certificates of the CA in `folder`. */
async function withMachine(
  folder: string,
  names: readonly string[],
  body: (machine: Machine) => Promise<void>,
): Promise<void> {
  const root = temporaryDirectory();
  writeCertificates(join(root, folder), makeCa("etcd-ca"), names);
  const file = (name: string): string => join(root, folder, name);
  const server = await startTestServer(
    join(root, "data"),
    ...clientUrlFlags("https://127.0.0.1:0"),
    ...["--cert-file", file(`${names[0]}.crt`), "--key-file", file(`${names[0]}.key`)],
    ...["--trusted-ca-file", file("ca.crt"), "--client-cert-auth"],
  );
  const write = (path: string, text: string): void => writeFiles(root, { [path]: text });
  // A kubeconfig of this user must not be read.
  write("/etc/kubernetes/admin.conf", "{}");
  try {
    await body({ root, url: `https://127.0.0.1:${server.clientPorts[0]}`, write });
  } finally {
    await server.close();
  }
}

function find(root: string, endpoints: readonly string[] = []): Promise<Found> {
  return findOnMachine(asking(endpoints), root);
}

/** Looks again if the member did not answer in time, because the machine may be slow. */
async function lookAt(found: Found, root: string, attempts = 10): Promise<Observation> {
  const observation = await look(found, lookOptions(3000, root));
  const [member] = observation.members;
  const isSlow = member?.metrics === undefined || member.access?.withoutCertificate === undefined;
  return isSlow && attempts > 1 ? lookAt(found, root, attempts - 1) : observation;
}

const manifest = (url: string): string => `
spec:
  containers:
  - command:
    - etcd
    - --advertise-client-urls=${url}
    - --cert-file=${PKI}/server.crt
    - --trusted-ca-file=${PKI}/ca.crt
    - --data-dir=/var/lib/etcd
    - --name=node-a
    livenessProbe:
      httpGet:
        path: /livez
`;

test("kubeadm's member, its files and its API server's flags are found", () =>
  withMachine(PKI, ["server", "healthcheck-client"], async ({ root, url, write }) => {
    write(KUBEADM_MANIFEST, manifest(url));
    write(
      "/etc/kubernetes/manifests/kube-apiserver.yaml",
      "spec: {containers: [{args: [--etcd-servers=https://127.0.0.1:2379]}]}",
    );
    write("/var/log/pods/kube-system_etcd-a_1/etcd/3.log", "2026-12-20T12:00:00Z stderr F slow fdatasync\n");
    write("/var/lib/etcd/member/wal/0.wal", "12345");

    const found = await find(root);
    assert.deepEqual(
      [found.by, found.target.foundBy, found.target.endpoints],
      ["machine", KUBEADM_MANIFEST, [url]],
    );
    const client = `${PKI}/healthcheck-client`;
    assert.deepEqual(found.target.etcdctlFlags, [
      `--cacert=${PKI}/ca.crt`,
      `--cert=${client}.crt`,
      `--key=${client}.key`,
    ]);

    const { members, node } = await lookAt(found, root);
    assert.equal(members[0]?.error, undefined);
    assert.equal(members[0]?.access?.withoutCertificate, "refused");
    assert.deepEqual([node?.memberName, node?.isRunning], ["node-a", false]);
    assert.deepEqual(
      node?.certificates.map(({ from }) => from),
      [`${PKI}/server.crt`, `${PKI}/ca.crt`],
    );
    assert.deepEqual(node.apiServerFlags, { "etcd-servers": "https://127.0.0.1:2379" });
    assert.deepEqual(node.container, { restarts: 3, livenessPath: "/livez" });
    assert.deepEqual(node.files, { walFiles: 1, walBytes: 5, snapBytes: 0 });
    assert.equal(node.log?.counts["fsync-slow"], 1);
  }));

test("another member that --endpoints names is reached with this node's certificates", () =>
  withMachine(PKI, ["server", "healthcheck-client"], async ({ root, url, write }) => {
    write(KUBEADM_MANIFEST, manifest("https://192.0.2.1:2379"));
    const found = await find(root, [url]);
    assert.deepEqual([found.target.endpoints, found.isLocal], [[url], false]);
    const [member] = (await lookAt(found, root)).members;
    assert.deepEqual([member?.reachable, member?.error], [true, undefined]);
    assert.deepEqual((await find(root, ["http://192.0.2.2:2379"])).target.etcdctlFlags, []);
  }));

test("the member inside k3s is found", () =>
  withMachine(`${K3S}/tls/etcd`, ["client"], async ({ root, url, write }) => {
    write(
      `${K3S}/db/etcd/config`,
      `
name: node-a
data-dir: ${K3S}/db/etcd
advertise-client-urls: ${url}
client-transport-security: {cert-file: ${K3S}/tls/etcd/client.crt, trusted-ca-file: ${K3S}/tls/etcd/ca.crt}
`,
    );
    const found = await find(root);
    assert.equal(found.target.supervisor.own?.restart, "systemctl restart k3s");
    const observation = await lookAt(found, root);
    assert.equal(observation.members[0]?.error, undefined);
    assert.equal(observation.node?.memberName, "node-a");
    assert.equal(observation.node.certificates[0]?.subject, "CN=client");
  }));

test("a machine without journalctl has no log of a unit, and says so", async () => {
  const path = process.env["PATH"];
  process.env["PATH"] = "/nowhere";
  try {
    await assert.rejects(
      logLines({ kind: "unit", name: "etcd.service" }, "", 5000),
      /journalctl is not installed/,
    );
  } finally {
    process.env["PATH"] = path;
  }
});
