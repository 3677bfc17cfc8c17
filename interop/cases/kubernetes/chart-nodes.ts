// Runs the Helm chart on three real nodes, with the commands of docs/kubernetes.md as printed. Unlike in chart-pods.ts,
// Kubernetes itself schedules the pods, mounts their volumes, resolves their names and routes to the Service.
import { type Case, check, equal, type Suite } from "../../../test/framework/case.ts";
import { documented, documentedBlocks } from "../../../test/framework/documented.ts";
import { checkCluster, formCluster, installAddons } from "../../../test/framework/nodes/kubeadm.ts";
import type { NodeName } from "../../../test/framework/nodes/layout.ts";
import { nodeCase } from "../../../test/framework/nodes/node-case.ts";
import type { Nodes } from "../../../test/framework/nodes/nodes.ts";
import { until } from "../../../test/framework/until.ts";

const PAGE = "kubernetes.md";
const MEMBERS = ["cairn-0", "cairn-1", "cairn-2"];
/** One for a member, one for its replacement, and one for the backup. */
const VOLUMES_PER_NODE = 3;
const SERVICE = "https://cairn.store.svc:2379";

/** Runs a script on the first node, in the unpacked archive, which has the chart. */
const run = (nodes: Nodes, script: string): Promise<string> =>
  nodes.on("cp1", `cd /shared/release\n${script}`);

/** Creates local volumes and a default storage class for them. */
async function addVolumes(nodes: Nodes): Promise<void> {
  const items: object[] = [
    {
      apiVersion: "storage.k8s.io/v1",
      kind: "StorageClass",
      metadata: { name: "local", annotations: { "storageclass.kubernetes.io/is-default-class": "true" } },
      provisioner: "kubernetes.io/no-provisioner",
      volumeBindingMode: "WaitForFirstConsumer",
    },
  ];
  for (const node of nodes.names) {
    const onNode = { matchExpressions: [{ key: "kubernetes.io/hostname", operator: "In", values: [node] }] };
    for (let number = 0; number < VOLUMES_PER_NODE; number++) {
      const path = `/var/volumes/${number}`;
      await nodes.on(node, `mkdir -p ${path}`);
      const spec = {
        storageClassName: "local",
        capacity: { storage: "20Gi" },
        accessModes: ["ReadWriteOnce"],
        local: { path },
        nodeAffinity: { required: { nodeSelectorTerms: [onNode] } },
      };
      items.push({
        apiVersion: "v1",
        kind: "PersistentVolume",
        metadata: { name: `${node}-${number}` },
        spec,
      });
    }
  }
  await nodes.on("cp1", "kubectl create -f -", {
    input: JSON.stringify({ apiVersion: "v1", kind: "List", items }),
  });
}

/** Returns the node of each member. */
async function placement(nodes: Nodes): Promise<NodeName[]> {
  const names = await run(
    nodes,
    `kubectl get pods ${MEMBERS.join(" ")} -o jsonpath='{.items[*].spec.nodeName}'`,
  );
  return names.split(" ") as NodeName[];
}

function etcdctl(nodes: Nodes, pod: string, endpoint: string, args: string): Promise<string> {
  return nodes.until(
    "cp1",
    `kubectl exec ${pod} -c cairn -- sh -c 'ETCDCTL_ENDPOINTS=${endpoint} etcdctl ${args}'`,
  );
}

/** Writes a key through the Service's address, and returns the revision. */
async function put(nodes: Nodes, key: string, pod = "cairn-0"): Promise<number> {
  return JSON.parse(await etcdctl(nodes, pod, SERVICE, `put ${key} value -w json`)).header.revision;
}

async function allHave(nodes: Nodes, keys: readonly string[]): Promise<void> {
  await nodes.until("cp1", `kubectl wait --for=condition=Ready pod ${MEMBERS.join(" ")} cairn-backup-0`);
  for (const pod of MEMBERS) {
    const listed = await etcdctl(nodes, pod, "$ETCD_ADVERTISE_CLIENT_URLS", 'get "" --prefix --keys-only');
    equal(listed.split("\n\n"), [...keys], `the keys of ${pod}`);
  }
}

async function memberId(nodes: Nodes, pod: string): Promise<string | undefined> {
  const rows = (await etcdctl(nodes, "cairn-0", SERVICE, "member list")).split("\n");
  return rows.find((row) => row.includes(`, ${pod}, `))?.split(",")[0];
}

/** Runs a repair of one member, which must return with a new id and all keys. */
async function replaces(nodes: Nodes, pod: string, script: string, keys: readonly string[]): Promise<void> {
  const before = await memberId(nodes, pod);
  await run(nodes, script);
  await allHave(nodes, keys);
  check((await memberId(nodes, pod)) !== before, `${pod} kept its id after: ${script}`);
}

async function loseNode(nodes: Nodes): Promise<void> {
  const places = await placement(nodes);
  equal([...places].sort(), nodes.names, "the nodes of the members");
  await nodes.off("cp3");
  await put(nodes, "b", MEMBERS[places.indexOf("cp1")]);
  await nodes.boot("cp3");
}

async function restoreFromBackup(nodes: Nodes, revision: number): Promise<void> {
  const status =
    "kubectl exec cairn-backup-0 -c backup -- sh -c 'cairn backup status --output json $STORE_FLAGS'";
  const isStored = async () =>
    JSON.parse(await nodes.until("cp1", status)).ranges.at(-1)?.to.revision >= revision;
  await until(isStored, "the last key in the backup", 300_000, 2_000);
  for (const block of documentedBlocks(PAGE, "Restore everything", "sh"))
    if (!block.includes("--from-member")) await run(nodes, block);
}

async function useChart(nodes: Nodes): Promise<void> {
  await formCluster(nodes, "cairn");
  await installAddons(nodes, "cp1");
  await addVolumes(nodes);
  await run(nodes, documented(PAGE, "Install", "sh"));
  await put(nodes, "a");
  await allHave(nodes, ["a"]);

  await run(nodes, "helm upgrade cairn deploy/helm/cairn --reuse-values --set autoCompactionRetention=1h");
  await run(nodes, "kubectl rollout status statefulset/cairn --timeout=10m");
  await loseNode(nodes);
  await allHave(nodes, ["a", "b"]);

  await replaces(
    nodes,
    "cairn-2",
    "kubectl delete pvc data-cairn-2 --wait=false; kubectl delete pod cairn-2",
    ["a", "b"],
  );
  await replaces(nodes, "cairn-1", documented(PAGE, "A damaged member", "sh"), ["a", "b"]);

  const before = await put(nodes, "c");
  await restoreFromBackup(nodes, before);
  await allHave(nodes, ["a", "b", "c"]);
  check((await put(nodes, "d")) > before + 1, "the restore did not raise the revision");

  await run(nodes, "helm uninstall cairn --wait --cascade=foreground");
  await run(nodes, documented(PAGE, "Install", "sh").replace("helm install", "$& --wait"));
  await allHave(nodes, ["a", "b", "c", "d"]);
  await checkCluster(nodes);
}

export const suite: Suite = { schedule: "weekly/distributions", covers: ["deploy/helm/"] };
export const cases: readonly Case[] = [
  nodeCase({
    name: "the chart keeps its data through an upgrade, a lost node, a lost volume, a restore and a reinstall",
    run: useChart,
  }),
];
