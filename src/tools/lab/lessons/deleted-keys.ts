// Somebody with a client certificate reads a Secret with etcdctl, and deletes the keys of its namespace. The cluster is
// healthy, so only the audit log knows.
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { issue, readCa, writePair } from "../../lab-state/certificates.ts";
import { MEMBER_NAMES, memberPaths, paths } from "../../lab-state/layout.ts";
import { operate } from "../engine/backup.ts";
import type { Lab } from "../engine/lab.ts";
import type { Lesson } from "../lesson.ts";

const CULPRIT = "contractor";
const SECRET = "/registry/secrets/shop/db";
const DELETED = ["/registry/configmaps/shop/", "/registry/secrets/shop/"];
const KEYS = ["/registry/configmaps/shop/prices", "/registry/configmaps/shop/settings", SECRET];
/** The API server and the lab's other clients have the certificate "client". */
const POLICY = `rules:
  - certificates: [client]
    record: false
  - record: true
`;

export const deletedKeys: Lesson = {
  name: "deleted-keys",
  title: "Somebody has deleted the keys of a namespace",
  see: "The namespace shop has lost its ConfigMaps and its Secret. Kubernetes' audit log shows nothing, and the cluster is healthy.",
  diagnose: [
    "cairn doctor   # finds no fault, so check the audit log",
    "On m1: cairn audit   # the policy records every client except the API server",
    `On m1: cairn audit --exact-key ${SECRET}   # the Secret was also read`,
  ],
  fix: [
    "On m1: run the dry run that cairn audit prints for both deletions, review the keys, and add --apply.",
    "In a real cluster, also change the password in that Secret, and revoke the certificate.",
  ],
  verify: `cairn audit --exact-key ${SECRET}   # or kubectl -n shop get secrets,configmaps`,
  takeaway:
    "Anybody with a client certificate can bypass Kubernetes. The audit log names the certificate and the address, and the backup brings the keys back.",
  expected: [],
  tls: true,
  impossible: (etcd) => (etcd === "" ? undefined : "etcd has no audit log"),
  inject: async (lab) => {
    for (const name of MEMBER_NAMES) await enableAudit(lab, name);
    await createObjects(lab);
    const { pki } = lab.pathsOn("m1");
    const as = (name: string): string[] => [
      ...[
        "env",
        `ETCDCTL_ENDPOINTS=${lab.readFlags("m1")["listen-client-urls"]!.replace("0.0.0.0", "127.0.0.1")}`,
      ],
      ...[
        `ETCDCTL_CACERT=${pki}/ca.crt`,
        `ETCDCTL_CERT=${pki}/${name}.crt`,
        `ETCDCTL_KEY=${pki}/${name}.key`,
      ],
    ];
    const backUp = [...as("client"), "cairn", "backup", "run", "--store", storeOf(lab), "--once"];
    await operate(lab, "m1", backUp);
    const files = memberPaths(lab.directory, "m1").pki;
    writePair(files, CULPRIT, issue(readCa(paths(lab.directory).pki), CULPRIT));
    await operate(lab, "m1", [...as(CULPRIT), "etcdctl", "get", SECRET]);
    for (const prefix of DELETED)
      await operate(lab, "m1", [...as(CULPRIT), "etcdctl", "del", "--prefix", prefix]);
    for (const extension of ["crt", "key"]) rmSync(join(files, `${CULPRIT}.${extension}`));
    // A continuous backup would have these revisions too.
    await operate(lab, "m1", backUp);
  },
  healed: {
    holds: async (lab) => {
      const found = await Promise.all(KEYS.map((key) => lab.with(({ kv }) => kv.get(key))));
      return found.every(({ kvs }) => kvs.length === 1);
    },
    otherwise: "some of the deleted keys are still missing",
  },
  solve: async (lab) => {
    const place = lab.state.isIsolated ? "" : ` '${auditPath(lab, "m1")}' --store '${storeOf(lab)}'`;
    const { text, error } = await lab.execute("m1", `cairn audit${place}`);
    const command = /^ {2}(cairn restore-keys .*)/m.exec(text)?.[1];
    const lines = text.split("\n");
    const author = lines[lines.findIndex((line) => line.endsWith(`get "${SECRET}"`)) - 1];
    const isReadNamed = author?.includes(`"${CULPRIT}" from 127.0.0.1:`) === true;
    if (command === undefined || !isReadNamed) throw new Error(`cairn audit has printed:\n${text}${error}`);
    await operate(lab, "m1", ["sh", "-c", command]);
    await operate(lab, "m1", ["sh", "-c", `${command} --apply`]);
  },
};

function storeOf(lab: Lab): string {
  return join(dirname(lab.pathsOn("m1").backup), "etcd");
}

function auditPath(lab: Lab, name: string): string {
  return join(dirname(lab.pathsOn(name).log), "etcd-audit/audit.log");
}

async function enableAudit(lab: Lab, name: string): Promise<void> {
  const policy = "/etc/etcd/audit-policy.yaml";
  const file = memberPaths(lab.directory, name).root + policy;
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, POLICY);
  lab.changeFlags(name, {
    "audit-log-path": auditPath(lab, name),
    "audit-policy-file": lab.pathsOn(name).root + policy,
  });
  await lab.member("stop", name);
  await lab.member("start", name);
  await lab.until(() => lab.isHealthy(), "three healthy members");
}

async function createObjects(lab: Lab): Promise<void> {
  if (lab.state.apiServer === "") {
    for (const key of KEYS) await lab.with(({ kv }) => kv.put(key, "an object of the namespace shop"));
    return;
  }
  const create = (path: string, name: string, more: object = {}): Promise<unknown> =>
    lab.ask({
      op: "api",
      request: { method: "POST", path: `/api/v1/${path}`, body: { metadata: { name }, ...more } },
    });
  await create("namespaces", "shop");
  for (const name of ["prices", "settings"]) await create("namespaces/shop/configmaps", name);
  await create("namespaces/shop/secrets", "db", { stringData: { password: "correct horse" } });
}
