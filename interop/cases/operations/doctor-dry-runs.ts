// Gives the doctor each write of kubectl that it allows, with the real kubectl and kube-apiserver. The API server's audit
// log must show that all of them arrived, and only as dry runs.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ALLOWED, parseCommand } from "../../../src/tools/doctor/observe/attempt/command-line.ts";
import { tryCommand } from "../../../src/tools/doctor/observe/attempt/run.ts";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import { makeCertificates } from "../../../test/framework/certificates.ts";
import { withCluster } from "../../../test/framework/cluster-case.ts";
import { doctor } from "../../../test/framework/doctor.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { kubectl } from "../../../test/framework/peers/go-programs.ts";
import { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";
import { realEtcd } from "../../../test/framework/server.ts";

const WRITES =
  `create configmap a|create secret generic a --from-literal=a=b|create secret tls a --cert CERT --key KEY
  |create secret docker-registry a --docker-username=a --docker-password=b|create namespace a|create quota a
  |create deployment a --image=a|create job a --image=a|create cronjob a --image=a --schedule=@daily
  |create ingress a --rule=a/=a:80|create serviceaccount a|create role a --verb=get --resource=pods
  |create clusterrole a --verb=get --resource=pods|create rolebinding a --role=a
  |create clusterrolebinding a --clusterrole=a|create service clusterip a --tcp=80|create service nodeport a --tcp=80
  |create service loadbalancer a --tcp=80|create -n kube-public -f FILE|apply -f FILE|replace -f FILE
  |apply --server-side --force-conflicts -f FILE|patch secret old -p {"data":null}|delete secret old --force
  |label secret old a=b|annotate secret old a=b|taint node old a:NoSchedule|scale deploy/old --replicas=2
  |autoscale deploy/old --max=2|expose deploy/old --port=80|run a --image=a -- b --dry-run=none
  |set image deploy/old *=b|set env deploy/old A=b|set resources deploy/old --limits=cpu=1`
    .split("|")
    .map((each) => each.trim());
const ALIASES = ["cm", "ns", "deploy", "ing", "sa"].map((name) => `create/${name}`);
const POLICY = {
  apiVersion: "audit.k8s.io/v1",
  kind: "Policy",
  omitStages: ["ResponseComplete"],
  rules: [{ level: "Metadata", verbs: ["create", "update", "patch", "delete", "deletecollection"] }],
};
const SECRET = { apiVersion: "v1", kind: "Secret", metadata: { name: "old" } };

function save(dir: string, name: string, content: object): string {
  writeFileSync(join(dir, name), JSON.stringify(content), { mode: 0o600 });
  return join(dir, name);
}

async function tryWrites(kubernetes: Kubernetes, dir: string): Promise<void> {
  await kubernetes.kubectl(["create", "deployment", "old", "--image=a"]);
  await kubernetes.call("POST", "/api/v1/nodes", { metadata: { name: "old" } });
  await kubernetes.call("POST", "/api/v1/namespaces/default/serviceaccounts", {
    metadata: { name: "default" },
  });
  await kubernetes.call("POST", "/api/v1/namespaces/default/secrets", { ...SECRET, data: { a: "planted0" } });
  const { clientCert, clientKey } = await makeCertificates(dir);
  const files: Record<string, string> = {
    FILE: save(dir, "secret.json", { ...SECRET, data: { a: "planted1" } }),
    CERT: clientCert,
    KEY: clientKey,
  };
  const start = [await kubectl(), `--kubeconfig=${save(dir, "config", JSON.parse(kubernetes.kubeconfig()))}`];
  const wordsOf = (text: string) => [...start, ...text.split(" ").map((word) => files[word] ?? word)];
  const attempt = (text: string) =>
    tryCommand(parseCommand(wordsOf(text)), 120_000, { ...process.env, HOME: dir });
  const sent = () =>
    readFileSync(join(dir, "audit.log"), "utf8")
      .split("\n")
      .filter((line) => line.includes('"userAgent":"kubectl'));
  const stored = () => kubernetes.kubectl(["get", "secrets,deployments,nodes", "-A", "-o=json"]);
  const before = await stored();
  for (const write of [...WRITES.map((each) => `--dry-run=none ${each}`), "diff -f FILE"]) {
    const count = sent().length;
    const { outcome, error } = await attempt(write);
    equal(outcome, "works", `${write}: ${error}`);
    const requests = sent().slice(count);
    // A deletion has its options in the body, so only the comparison below checks it.
    check(
      requests.length > 0 && requests.every((line) => /dryRun=All|"verb":"delete"/.test(line)),
      `${write}: ${requests}`,
    );
  }
  equal(await stored(), before, "the objects");
  match(
    (await attempt("get secret old -o jsonpath={.data[3]}")).error ?? "",
    /^(?!.*planted).*jsonpath/s,
    "a template's error",
  );
  const { stdout } = await doctor(["--output=json", "--", ...wordsOf("create -n absent -f FILE")], {
    timeoutMs: 300_000,
  });
  match(stdout, /namespaces \\"absent\\" not found/, "the report");
}

async function run(): Promise<void> {
  const untried = ALLOWED.kubectl.writes.filter(
    (name) => !WRITES.some((write) => write.startsWith(`${name.replaceAll("/", " ")} `)),
  );
  equal(untried, ALIASES, "allowed writes that this case does not try");
  const dir = makeRunDir("doctor-dry-runs");
  const audit = [
    `--audit-policy-file=${save(dir, "policy.json", POLICY)}`,
    `--audit-log-path=${dir}/audit.log`,
  ];
  await withCluster([await realEtcd()], async ({ members }) => {
    const kubernetes = await Kubernetes.start([members[0]!.server], dir, audit);
    await tryWrites(kubernetes, dir).finally(() => kubernetes.stop());
  }).finally(() => removeRunDir(dir));
}

export const suite: Suite = { schedule: "weekly/doctor", covers: ["src/tools/doctor/"] };
export const cases: readonly Case[] = [
  { name: "doctor: the user's writes are only dry runs", longOnly: true, limitMs: 600_000, run },
];
