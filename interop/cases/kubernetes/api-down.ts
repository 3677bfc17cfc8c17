// Follows docs/kubernetes-api-is-down.md on real kubeadm nodes with real etcd. Each fault is repaired only with the
// page's commands and those that the doctor prints, and every repair ends with the page's `kubectl get nodes`.
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { CAIRN_VERSION } from "../../../src/base/version.ts";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import { documentedBlocks } from "../../../test/framework/documented.ts";
import { checkCluster, ETCDCTL, formCluster, LOCAL_KUBECTL } from "../../../test/framework/nodes/kubeadm.ts";
import type { NodeName } from "../../../test/framework/nodes/layout.ts";
import { nodeCase } from "../../../test/framework/nodes/node-case.ts";
import type { Nodes } from "../../../test/framework/nodes/nodes.ts";
import { type Operator, type Typed, withOperator } from "../../../test/framework/nodes/operator.ts";
import { linuxReleaseDir } from "../../../test/framework/process/release.ts";
import { exhaustDisk, wipe } from "./runbook.ts";

const ARCHIVE = `cairn-${CAIRN_VERSION}-linux-amd64.tar.gz`;

type Fault = (nodes: Nodes, operator: Operator) => Promise<void>;

function block(heading: string, index = 0): string {
  return documentedBlocks("kubernetes-api-is-down.md", heading, "sh")[index]!.trim();
}

function page(on: NodeName, heading: string, index = 0): Typed[] {
  return block(heading, index)
    .split("\n")
    .map((command) => ({ on, command }));
}

/** Replaces the rig's installation of Cairn with the page's. The links stand in for a shell that stays open. */
async function getTool(nodes: Nodes, release: string): Promise<void> {
  copyFileSync(join(release, ARCHIVE), join(nodes.shared, ARCHIVE));
  const script = `rm -f /usr/local/bin/{cairn,etcd,etcdctl,etcdutl}; cp /shared/${ARCHIVE} /dev/shm
    ${block("1. Get the tool", 1)}
    ln -s "$(dirname "$(command -v cairn)")"/{cairn,etcdctl} /usr/local/bin`;
  for (const node of nodes.running) await nodes.on(node, script);
}

/** Runs the page's doctor, whose first finding must match `id`. Returns the commands of that finding's steps. */
async function diagnose(operator: Operator, on: NodeName, id: RegExp): Promise<Typed[]> {
  const [doctor] = page(on, "2. Find the cause");
  check(!(await operator.try(doctor!)).ok, "the doctor exits with 0");
  const { ids, first } = await operator.doctor(on);
  match(ids[0] ?? "", id, "the first finding");
  return first;
}

const fullDatabase: Fault = async (nodes, operator) => {
  const put = `head -c 1000000 /dev/zero | tr '\\0' x | ${ETCDCTL} put /ballast`;
  await nodes.until("cp1", `while ${put}; do :; done; ${ETCDCTL} alarm list | grep NOSPACE`);
  const refused = await operator.try({ on: "cp1", command: "kubectl create configmap refused" });
  match(refused.output, /database space exceeded/, "a write to the full database");
  await operator.run(await diagnose(operator, "cp1", /db\.nospace/));
};

const deadWebhook: Fault = async (nodes, operator) => {
  const webhook = {
    name: "policy.example.com",
    clientConfig: { url: "https://127.0.0.1:1" },
    rules: [{ operations: ["CREATE"], apiGroups: [""], apiVersions: ["v1"], resources: ["configmaps"] }],
    sideEffects: "None",
    admissionReviewVersions: ["v1"],
  };
  const input = JSON.stringify({
    apiVersion: "admissionregistration.k8s.io/v1",
    kind: "ValidatingWebhookConfiguration",
    metadata: { name: "policy" },
    webhooks: [webhook],
  });
  await nodes.on("cp1", "kubectl create -f -", { input });
  await nodes.until("cp1", `! ${LOCAL_KUBECTL} create configmap refused --dry-run=server`);
  await operator.run((await diagnose(operator, "cp1", /api\.webhook-dead/)).slice(0, 1));
};

const expiredCertificates: Fault = async (nodes, operator) => {
  // Only `openssl ca` can issue a certificate whose year of validity lies in the past.
  const script = `cd /etc/kubernetes/pki; dir=$(mktemp -d); touch $dir/index
    printf '%s\\n' '[ca]' default_ca=ca database=$dir/index new_certs_dir=$dir rand_serial=yes default_md=sha256 \\
      unique_subject=no copy_extensions=copy policy=names '[names]' O=optional CN=supplied > $dir/config
    ago() { date -u -d "$1 days ago" +%y%m%d%H%M%SZ; }
    expire() {
      openssl x509 -x509toreq -in $1.crt -key $1.key -copy_extensions copy -out $dir/request
      openssl ca -batch -notext -config $dir/config -cert $2.crt -keyfile $2.key -in $dir/request \\
        -startdate $(ago 366) -enddate $(ago 1) -out $1.crt
    }
    expire apiserver ca
    for name in apiserver-etcd-client etcd/{server,peer,healthcheck-client}; do expire $name etcd/ca; done`;
  for (const node of nodes.running) await nodes.on(node, script);
  await nodes.until("cp1", "(kubectl get nodes 2>&1 || true) | grep 'certificate has expired'");
  await diagnose(operator, "cp1", /tls\.expired/);
  for (const node of nodes.running) await operator.run(page(node, "Certificates have expired"));
};

const stoppedMember: Fault = async (nodes, operator) => {
  await nodes.on("cp3", "cairn member stop --apply");
  await diagnose(operator, "cp3", /member\./);
  await operator.run(page("cp3", "One member is down"));
};

const wipedMember: Fault = async (nodes, operator) => {
  await wipe(nodes, "cp3");
  await diagnose(operator, "cp3", /member\./);
  await operator.follow(page("cp3", "One member is down", 1));
};

const fullDisk: Fault = async (nodes, operator) => {
  await exhaustDisk(nodes);
  await diagnose(operator, "cp3", /disk\.full/);
  const [usage, search] = page("cp3", "A disk is full");
  match((await operator.try(usage!)).output, / 100% /, "how full the disk is");
  match((await operator.try(search!)).output, /\/var\/filler/, "what fills the disk");
  await nodes.freeDisk("cp3");
  await operator.run(page("cp3", "A disk is full", 1));
};

const lostQuorum: Fault = async (nodes, operator) => {
  for (const node of ["cp2", "cp3"] as const) await nodes.off(node);
  await nodes.until("cp1", `! ${ETCDCTL} endpoint health`);
  await diagnose(operator, "cp1", /quorum\.lost/);
  await operator.run(page("cp1", "The quorum is lost"));
  await operator.follow(page("cp1", "The quorum is lost", 1));
};

/** The last one leaves a single node. */
const FAULTS = [
  deadWebhook,
  expiredCertificates,
  stoppedMember,
  wipedMember,
  fullDatabase,
  fullDisk,
  lostQuorum,
];

async function repair(nodes: Nodes, operator: Operator, fault: Fault): Promise<void> {
  const kept = await checkCluster(nodes);
  await fault(nodes, operator);
  await checkCluster(nodes);
  const [members, , table] = await operator.run(page("cp1", "4. Check the result"));
  equal(members!.output.match(/ serving /g)?.length, nodes.running.length, "the members that serve");
  match(table!.output, /^cp1 +Ready/m, "kubectl get nodes");
  await nodes.on("cp1", `kubectl get configmap ${kept}`);
}

export const suite: Suite = {
  schedule: "weekly/distributions",
  covers: ["src/tools/doctor/", "docs/kubernetes-api-is-down.md"],
};
export const cases: readonly Case[] = (["etcd", "etcd-3.5.16"] as const).map((server) =>
  nodeCase({
    name: `the page for a Kubernetes API that is down leads from seven faults to kubectl get nodes, on ${server}`,
    run: async (nodes) => {
      await getTool(nodes, await linuxReleaseDir());
      await formCluster(nodes, `${server}-small-quota`);
      for (const fault of FAULTS) await withOperator(nodes, (operator) => repair(nodes, operator, fault));
    },
  }),
);
