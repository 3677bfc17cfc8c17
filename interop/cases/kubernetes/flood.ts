// Another program floods three members with three times what they can serve, from the host and with the certificate of a
// real kube-apiserver. The API server must stay ready, and renew every node's lease. The case acts as the kubelets.
import { setTimeout as delay } from "node:timers/promises";
import { type Case, check, equal, type Settings, type Suite } from "../../../test/framework/case.ts";
import { makeCertificates } from "../../../test/framework/certificates.ts";
import { Cgroup } from "../../../test/framework/cgroup.ts";
import type { Cluster } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { type Calls, withOffer } from "../../../test/framework/load/offer.ts";
import { CGROUPS } from "../../../test/framework/needs.ts";
import { makeRunDir } from "../../../test/framework/paths.ts";
import { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";

const LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
const NODES = 12;
/** A kubelet renews every 10 s, and gives up a renewal after as long. */
const [RENEWAL_MILLIS, RENEWAL_TIMEOUT_MILLIS] = [1000, 10_000];
/** kubeadm's readiness probe runs every second, and marks the API server as not ready after three failures in a row. */
const [PROBE_MILLIS, FAILURE_THRESHOLD] = [1000, 3];

/** Returns the status and the duration of each call. */
async function repeat(over: Promise<unknown>, pauseMillis: number, call: () => Promise<{ status: number }>) {
  const calls: { status: number; millis: number }[] = [];
  for (
    let isOver = false;
    !isOver;
    isOver = await Promise.race([over.then(() => true), delay(pauseMillis, false)])
  ) {
    const began = performance.now();
    calls.push({ status: (await call()).status, millis: performance.now() - began });
  }
  return calls;
}

async function flood(cluster: Cluster, api: Kubernetes, calls: Calls): Promise<void> {
  const nodes = Array.from({ length: NODES }, (_, n) => `node-${n}`);
  for (const name of nodes) equal((await api.call("POST", LEASES, { metadata: { name } })).status, 201, name);
  await withOffer(cluster.clientFlags, calls, async (offer) => {
    await offer({ workers: 100, deadline: 60, seconds: 4 });
    for (const { server } of cluster.members) {
      const cgroup = Cgroup.temporary("cpu");
      cgroup.add(server.pid);
      cgroup.setCpuQuota(3000, 20_000);
    }
    const { answered: capacity } = await offer({ workers: 100, deadline: 60, settle: 3, seconds: 4 });
    const running = offer({ rate: 3 * capacity, deadline: 5, settle: 10, seconds: 20 });
    const renew = (name: string) =>
      api.call("PATCH", `${LEASES}/${name}`, {
        spec: { renewTime: new Date().toISOString().replace("Z", "000Z") },
      });
    const [probes, ...perNode] = await Promise.all([
      repeat(running, PROBE_MILLIS, () => api.call("GET", "/readyz")),
      ...nodes.map((name) => repeat(running, RENEWAL_MILLIS, () => renew(name))),
    ]);
    const { answered, rejected } = await running;
    const renewals = perNode.flat();
    const slowest = Math.max(...renewals.map(({ millis }) => millis));
    const results = probes.map(({ status }) => (status === 200 ? "." : "F")).join("");
    console.log(
      `        ${answered.toFixed(0)} of ${capacity.toFixed(0)} calls/s in time, ${rejected} rejected`,
    );
    console.log(
      `        probes ${results}; ${renewals.length} renewals, the slowest in ${slowest.toFixed(0)} ms`,
    );
    equal(
      renewals.filter(({ status }) => status !== 200),
      [],
      "failed renewals",
    );
    check(slowest < RENEWAL_TIMEOUT_MILLIS, "no renewal times out");
    check(!results.includes("F".repeat(FAILURE_THRESHOLD)), "the API server stays ready");
    check(answered > 0.3 * capacity, "the flood itself gets answers");
  });
}

async function run({ subject }: Settings, calls: Calls): Promise<void> {
  const dir = makeRunDir("flood");
  const tls = await makeCertificates(dir);
  const body = async (cluster: Cluster): Promise<void> => {
    const servers = cluster.members.map(({ server }) => server);
    // The API server could not decode the values that the flood writes below /registry.
    const api = await Kubernetes.start(servers, dir, ["--etcd-prefix=/cluster/registry"]);
    await flood(cluster, api, calls).finally(() => api.stop());
  };
  await withCluster(times(3, subject), body, { tls, peerTls: () => tls, hasHttpPort: true });
}

export const suite: Suite = {
  schedule: "weekly/limits",
  needs: [CGROUPS],
  covers: ["src/service/admission/"],
};
export const cases: readonly Case[] = (["lists", "transactions", "large-puts"] as const).map((calls) => ({
  name: `flood: kube-apiserver stays ready and renews all leases during a flood of ${calls}`,
  limitMs: 300_000,
  longOnly: true,
  alone: true,
  run: (settings) => run(settings, calls),
}));
