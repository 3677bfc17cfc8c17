// Tests behaviour when the quota is full. With only Cairn members, a real kube-apiserver can still delete pods, remove
// finalizers and renew leases, and can create objects again after deletions. A real etcd rejects these writes, so it
// fails that case. In a cluster with an etcd member, all members follow etcd's rules.
import { type Case, check, equal, match, type Settings, type Suite } from "../../../test/framework/case.ts";
import type { Cluster } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";
import { runCommand } from "../../../test/framework/process/command.ts";
import { realEtcd, type Server } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

const QUOTA_BYTES = 24 * 1024 ** 2;
const COMPACTION_SECONDS = 5;
const NO_SPACE = /mvcc: database space exceeded/;
const FILLERS_MAX = 60;
const configMaps = "/api/v1/namespaces/default/configmaps";
const pods = "/api/v1/namespaces/default/pods";
const leases = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";

type Reply = { readonly status: number; readonly text: string };
type Object = {
  readonly metadata: { readonly deletionTimestamp?: string; readonly [field: string]: unknown };
  readonly spec?: { readonly [field: string]: unknown };
};

const filler = (n: number): object => ({
  apiVersion: "v1",
  kind: "ConfigMap",
  metadata: { name: `filler-${n}`, labels: { filler: "yes" } },
  data: { data: "x".repeat(900_000) },
});

const pod = {
  apiVersion: "v1",
  kind: "Pod",
  metadata: { name: "web" },
  // Only a pod with a node is deleted in two steps.
  spec: {
    nodeName: "node-1",
    automountServiceAccountToken: false,
    containers: [{ name: "web", image: "web" }],
  },
};

const held = {
  apiVersion: "v1",
  kind: "ConfigMap",
  metadata: { name: "held", finalizers: ["cairn.example/hold"] },
  data: { data: "x".repeat(2000) },
};

const lease = (renewTime: string): object => ({
  apiVersion: "coordination.k8s.io/v1",
  kind: "Lease",
  metadata: { name: "node-1", namespace: "kube-node-lease" },
  spec: { holderIdentity: "node-1", leaseDurationSeconds: 40, renewTime },
});

async function ok(reply: Promise<Reply>, what: string): Promise<Object> {
  const { status, text } = await reply;
  check(status === 200 || status === 201, `${what}: status ${status}: ${text.slice(0, 300)}`);
  return JSON.parse(text) as Object;
}

async function prepare(kubernetes: Kubernetes): Promise<void> {
  // The API server creates these namespaces shortly after it becomes ready.
  await until(
    async () =>
      (await kubernetes.call("GET", "/api/v1/namespaces/kube-node-lease")).status === 200 &&
      (await kubernetes.call("GET", "/api/v1/namespaces/default")).status === 200,
    "the namespaces of the API server",
  );
  const account = { apiVersion: "v1", kind: "ServiceAccount", metadata: { name: "default" } };
  await ok(kubernetes.call("POST", "/api/v1/namespaces/default/serviceaccounts", account), "an account");
  await until(
    async () => [201, 409].includes((await kubernetes.call("POST", pods, pod)).status),
    "a pod, which needs the account",
  );
  await ok(kubernetes.call("POST", configMaps, held), "an object with a finalizer");
  await ok(kubernetes.call("POST", leases, lease("2026-01-01T00:00:00.000000Z")), "a node's lease");
}

/** Creates objects until one is rejected. */
async function fill(kubernetes: Kubernetes): Promise<void> {
  for (let n = 0; n < FILLERS_MAX; n++) {
    const { status, text } = await kubernetes.call("POST", configMaps, filler(n));
    if (status === 201) continue;
    match(text, NO_SPACE, `the rejection of object ${n}`);
    return;
  }
  throw new Error(`${FILLERS_MAX} objects of 900 kB fit into a quota of ${QUOTA_BYTES} bytes`);
}

async function recover(kubernetes: Kubernetes): Promise<void> {
  match((await kubernetes.call("POST", configMaps, filler(99))).text, NO_SPACE, "another object");
  for (let n = 0; n < 20; n++) {
    const renewTime = `2026-01-01T00:00:${n + 10}.000000Z`;
    const known = await ok(kubernetes.call("GET", `${leases}/node-1`), "the node's lease");
    const next = { ...known, spec: { ...known.spec, renewTime } };
    const renewed = await ok(kubernetes.call("PUT", `${leases}/node-1`, next), "a renewal");
    equal(renewed.spec?.["renewTime"], renewTime, "the renewed lease");
  }
  const deleting = await ok(kubernetes.call("DELETE", `${pods}/web`), "a graceful deletion");
  check(deleting.metadata.deletionTimestamp !== undefined, "the pod waits for its node");
  await ok(kubernetes.call("DELETE", `${pods}/web?gracePeriodSeconds=0`), "the final deletion of the pod");
  equal((await kubernetes.call("GET", `${pods}/web`)).status, 404, "status of the deleted pod");
  await ok(kubernetes.call("DELETE", `${configMaps}/held`), "a deletion that waits for a finalizer");
  const waiting = await ok(kubernetes.call("GET", `${configMaps}/held`), "the waiting object");
  const released = { ...waiting, metadata: { ...waiting.metadata, finalizers: [] } };
  await ok(kubernetes.call("PUT", `${configMaps}/held`, released), "the removal of the finalizer");
  equal((await kubernetes.call("GET", `${configMaps}/held`)).status, 404, "status of the released object");
}

async function throughKubernetes({ subject }: Settings): Promise<void> {
  const dir = makeRunDir("quota");
  const body = async (cluster: Cluster): Promise<void> => {
    const servers = cluster.members.map(({ server }) => server);
    const kubernetes = await Kubernetes.start(servers, dir, [
      `--etcd-compaction-interval=${COMPACTION_SECONDS}s`,
    ]);
    try {
      await prepare(kubernetes);
      await fill(kubernetes);
      await recover(kubernetes);
      await ok(kubernetes.call("DELETE", `${configMaps}?labelSelector=filler%3Dyes`), "deletions");
      const deleted = Date.now();
      await until(
        async () => (await kubernetes.call("POST", configMaps, filler(100))).status === 201,
        "creating works again",
        60_000,
      );
      console.log(
        `        created again ${((Date.now() - deleted) / 1000).toFixed(1)} s after the deletions; ` +
          `kube-apiserver compacts every ${COMPACTION_SECONDS} s, up to the revision of the previous interval`,
      );
    } finally {
      await kubernetes.stop();
    }
    // A running API server could compact the revision that is compared.
    await cluster.equalHashes();
  };
  try {
    await withCluster(times(3, subject), body, { extra: ["--quota-backend-bytes", `${QUOTA_BYTES}`] });
  } finally {
    removeRunDir(dir);
  }
}

async function put(server: Server, key: string, bytes: number): Promise<string> {
  const argv = [await peer("etcdctl"), ...server.clientFlags, "put", key];
  return (await runCommand(argv, { input: "x".repeat(bytes) })).stderr;
}

/** Cairn members would accept these updates in a cluster without etcd members. */
async function withEtcd({ subject }: Settings): Promise<void> {
  const body = async (cluster: Cluster): Promise<void> => {
    const [first] = cluster.members.map(({ server }) => server) as [Server];
    equal(await put(first, "known", 100), "", "a put");
    let refusal = "";
    for (let n = 0; n < FILLERS_MAX && refusal === ""; n++)
      refusal = await put(first, `filler-${n}`, 900_000);
    match(refusal, NO_SPACE, "the quota is reached");
    await until(
      async () => NO_SPACE.test(await put(first, "known", 100)),
      "etcd's alarm also blocks updates",
    );
    for (const { server } of cluster.members)
      match(await put(server, "known", 100), NO_SPACE, `an update through ${server.command.label}`);
    await cluster.equalHashes();
  };
  await withCluster([subject, subject, await realEtcd()], body, {
    extra: ["--quota-backend-bytes", `${QUOTA_BYTES}`],
  });
}

export const suite: Suite = { schedule: "weekly/limits", covers: ["src/core/apply/", "src/member/"] };
export const cases: readonly Case[] = [
  {
    name: "quota: at full quota kube-apiserver deletes, updates and renews, and creates again after deletions",
    limitMs: 300_000,
    run: throughKubernetes,
  },
  {
    name: "quota: with an etcd member, the alarm blocks all writes and the data stays consistent",
    longOnly: true,
    limitMs: 300_000,
    run: withEtcd,
  },
];
