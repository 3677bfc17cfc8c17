// One controller fills the quota of three members through a real kube-apiserver, and keeps writing. The rest of the
// cluster must keep working. The controller manager is real, and the case acts as the kubelet. A real etcd fails these
// cases.
import { randomBytes } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { type Case, check, equal, match, type Settings, type Suite } from "../../../test/framework/case.ts";
import type { Cluster } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import type { HttpResponse } from "../../../test/framework/http.ts";
import { MICROMAMBA } from "../../../test/framework/needs.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { Kubernetes, spawnLogged } from "../../../test/framework/peers/kubernetes.ts";
import { buildClient } from "../../../test/framework/process/client-program.ts";
import { tail } from "../../../test/framework/process/command.ts";
import { until } from "../../../test/framework/until.ts";
import { kubernetesRelease } from "./control-plane-setup.ts";
import { podsOf } from "./pod-churn.ts";

const QUOTA_BYTES = 12 * 1024 ** 2;
const FIRST_OBJECTS = 20;
const REPLICAS = 3;
const WAIT_MS = 180_000;
const POLL_MS = 200;
const CORE = "/api/v1/namespaces/default";
const REPORTS = "/apis/example.com/v1/reports";
const DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments";
const LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";

type Mode = { readonly path: string; readonly fields: object; readonly updates?: boolean };
type Pod = { metadata: { name: string; deletionTimestamp?: string }; status: { phase: string } };
type Deployment = { metadata: { generation: number }; status: Record<string, unknown> };
type Scene = { cluster: Cluster; api: Kubernetes; mode: Mode; logs: () => string };

const REPORT: Mode = { path: REPORTS, fields: { apiVersion: "example.com/v1", kind: "Report" } };
const MODES: Readonly<Record<string, Mode>> = {
  "new custom objects": REPORT,
  events: { path: `${CORE}/events`, fields: { involvedObject: { namespace: "default" } } },
  "the history of twenty objects": { ...REPORT, updates: true },
};

const SCHEMA = { openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true } };
const DEFINITION = {
  metadata: { name: "reports.example.com" },
  spec: {
    group: "example.com",
    scope: "Cluster",
    names: { plural: "reports", kind: "Report" },
    versions: [{ name: "v1", served: true, storage: true, schema: SCHEMA }],
  },
};

const filling = () => ({ message: randomBytes(30_000).toString("hex") });
const succeeded = ({ status }: HttpResponse): boolean => status >= 200 && status < 300;

async function ok<T>(pending: Promise<HttpResponse>, what: string): Promise<T> {
  const response = await pending;
  check(succeeded(response), `${what}: status ${response.status}: ${response.text.slice(0, 300)}`);
  return JSON.parse(response.text) as T;
}

function create({ api, mode }: Scene, name: string): Promise<HttpResponse> {
  return api.call("POST", mode.path, { ...mode.fields, metadata: { name }, ...filling() });
}

function waitFor({ logs }: Scene, what: string, condition: () => boolean | Promise<boolean>) {
  return until(condition, { what, logs }, WAIT_MS, POLL_MS);
}

class RunawayController {
  accepted = 0;
  refused = 0;
  #isStopped = false;
  readonly #running: Promise<void>;

  constructor(scene: Scene) {
    this.#running = this.#run(scene);
  }

  async #run(scene: Scene): Promise<void> {
    const { api, mode } = scene;
    for (let n = 0; !this.#isStopped; n++) {
      const response = mode.updates
        ? await api.call("PATCH", `${mode.path}/first-${n % FIRST_OBJECTS}`, filling())
        : await create(scene, `more-${n}`);
      if (response.text.includes("mvcc: database space exceeded")) this.refused++;
      if (succeeded(response)) this.accepted++;
      else await delay(POLL_MS);
    }
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#running;
  }
}

async function prepare(scene: Scene): Promise<void> {
  const { api, mode } = scene;
  await ok(api.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", DEFINITION), "a CRD");
  // The controller manager creates the account, without which pods are rejected.
  for (const path of [REPORTS, `${CORE}/serviceaccounts/default`, "/api/v1/namespaces/kube-node-lease"])
    await waitFor(scene, path, async () => succeeded(await api.call("GET", path)));
  for (const path of ["/api/v1/nodes", LEASES])
    await ok(api.call("POST", path, { metadata: { name: "node" } }), path);
  for (let n = 0; n < FIRST_OBJECTS; n++) await ok(create(scene, `first-${n}`), "an object");
  const metadata = { name: "held", finalizers: ["example.com/first", "example.com/second"] };
  await ok(api.call("POST", mode.path, { ...mode.fields, metadata }), "an object with finalizers");
}

/** Renews the node's lease, and starts and stops its pods. No write may be refused. Returns the number of pods. */
async function actAsKubelet(api: Kubernetes): Promise<number> {
  const renewTime = new Date().toISOString().replace("Z", "000Z");
  await ok(api.call("PATCH", `${LEASES}/node`, { spec: { renewTime } }), "a renewal of the node's lease");
  const { items } = await ok<{ items: Pod[] }>(api.call("GET", `${CORE}/pods`), "the pods");
  const ready = { status: { phase: "Running", conditions: [{ type: "Ready", status: "True" }] } };
  for (const { metadata, status } of items) {
    const path = `${CORE}/pods/${metadata.name}`;
    if (metadata.deletionTimestamp !== undefined)
      await ok(api.call("DELETE", `${path}?gracePeriodSeconds=0`), "the final deletion of a pod");
    else if (status.phase !== "Running")
      await ok(api.call("PATCH", `${path}/status`, ready), "a pod's status");
  }
  return items.length;
}

/** Version 1 creates the Deployment, and each later one replaces its pods. */
async function rollOut(scene: Scene, version: number): Promise<void> {
  const { api } = scene;
  const { selector, template } = podsOf("web");
  const pod = { nodeName: "node", containers: [{ name: "main", image: `web:${version}` }] };
  const spec = { replicas: REPLICAS, selector, template: { ...template, spec: pod } };
  const path = `${DEPLOYMENTS}/web`;
  if (version === 1)
    await ok(api.call("POST", DEPLOYMENTS, { metadata: { name: "web" }, spec }), "a Deployment");
  else await ok(api.call("PATCH", path, { spec }), "a new image");
  await waitFor(scene, `the rollout of version ${version}`, async () => {
    const pods = await actAsKubelet(api);
    const { metadata, status } = await ok<Deployment>(api.call("GET", path), "the Deployment");
    const counts = [pods, status["replicas"], status["updatedReplicas"], status["availableReplicas"]];
    return (
      status["observedGeneration"] === metadata.generation && counts.every((count) => count === REPLICAS)
    );
  });
}

/** With one finalizer, its removal would be a delete in the store, and no update. */
async function deleteHeld({ api, mode }: Scene): Promise<void> {
  const path = `${mode.path}/held`;
  await ok(api.call("DELETE", path), "a deletion that waits for finalizers");
  for (const finalizers of [["example.com/second"], []])
    await ok(api.call("PATCH", path, { metadata: { finalizers } }), "the removal of a finalizer");
  equal((await api.call("GET", path)).status, 404, "status of the released object");
}

async function incident(scene: Scene): Promise<void> {
  const { cluster, api, mode } = scene;
  const alarms = () => cluster.etcdctl(["alarm", "list"]);
  await prepare(scene);
  const controller = new RunawayController(scene);
  try {
    await waitFor(scene, "a refusal of the controller", () => controller.refused > 0);
    await rollOut(scene, 1);
    await deleteHeld(scene);
    await rollOut(scene, 2);
    match(await alarms(), /NOSPACE/, "the alarm after the rollouts");
    const size = (await cluster.members[0]!.server.metrics())["etcd_mvcc_db_total_size_in_use_in_bytes"]!;
    const fill = `the database had ${((100 * size) / QUOTA_BYTES).toFixed(1)} % of its quota`;
    check(size <= 1.1 * QUOTA_BYTES, fill);
    await api.restart(["--etcd-compaction-interval=10s"]);
    await rollOut(scene, 3);
    console.log(
      `        the controller made ${controller.accepted} writes, ${controller.refused} more were refused, and ${fill}`,
    );
  } finally {
    await controller.stop();
  }
  // The restarted API server responds with 429 until it has filled its cache.
  await waitFor(scene, "the cache", async () => succeeded(await api.call("GET", mode.path)));
  // One request for the whole collection could time out.
  const { items } = await ok<{ items: Pick<Pod, "metadata">[] }>(api.call("GET", mode.path), "the objects");
  await Promise.all(
    items.map(({ metadata }) => ok(api.call("DELETE", `${mode.path}/${metadata.name}`), "a deletion")),
  );
  await until(async () => (await alarms()) === "", "the end of the alarm", WAIT_MS, 1_000);
  await ok(create(scene, "again"), "an object after the deletions");
}

async function run({ subject }: Settings, mode: Mode): Promise<void> {
  const bin = join(await buildClient(kubernetesRelease), "env/bin");
  const dir = makeRunDir("runaway");
  const body = async (cluster: Cluster): Promise<void> => {
    const servers = cluster.members.map(({ server }) => server);
    // Nothing is compacted before the restart, so that the quota stays full however slow the host is.
    const api = await Kubernetes.start(
      servers,
      dir,
      ["--etcd-compaction-interval=0"],
      join(bin, "kube-apiserver"),
    );
    writeFileSync(join(dir, "kubeconfig"), api.kubeconfig(), { mode: 0o600 });
    const logFile = join(dir, "kube-controller-manager.log");
    // Leader election and node health would depend on how long the only API server takes to restart.
    const flags = [
      "--leader-elect=false",
      "--controllers=deployment,replicaset,serviceaccount",
      "--secure-port=0",
    ];
    const manager = spawnLogged(
      [join(bin, "kube-controller-manager"), `--kubeconfig=${dir}/kubeconfig`, ...flags],
      logFile,
    );
    try {
      await incident({ cluster, api, mode, logs: () => tail(readFileSync(logFile, "utf8"), 8) });
    } finally {
      manager.kill("SIGKILL");
      await api.stop();
    }
    await cluster.equalHashes();
  };
  try {
    await withCluster(times(3, subject), body, { extra: [`--quota-backend-bytes=${QUOTA_BYTES}`] });
  } finally {
    removeRunDir(dir);
  }
}

export const suite: Suite = {
  schedule: "weekly/soak",
  needs: [MICROMAMBA],
  longOptions: "--jobs 1",
  covers: ["src/core/apply/", "src/member/upkeep/"],
};
export const cases: readonly Case[] = Object.entries(MODES).map(([name, mode]) => ({
  name: `runaway controller: with a quota full of ${name}, Deployments roll out and the API server restarts`,
  limitMs: 900_000,
  longOnly: true,
  run: (settings) => run(settings, mode),
}));
