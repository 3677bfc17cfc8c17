// Three real API servers with 20,000 objects go through each outage of their three members. Readiness alone could be left
// over from before the fault, so each must also accept a write, and show it in a list from its watch cache.
import { randomUUID } from "node:crypto";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { Client } from "../../../src/client/client.ts";
import { op } from "../../../src/client/services/kv.ts";
import { type Case, equal, type Settings, type Suite, say } from "../../../test/framework/case.ts";
import { makeCertificates } from "../../../test/framework/certificates.ts";
import type { Cluster } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { OUTAGES } from "../../../test/framework/outages.ts";
import { makeRunDir } from "../../../test/framework/paths.ts";
import { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";
import { readTls, type Server } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

const OBJECTS = 20_000;
const BATCH = 100;
const CONFIG_MAPS = "/api/v1/namespaces/default/configmaps";
const RECOVERY_MILLIS_MAX = 90_000;

/** Stores the objects directly, as JSON, which the API servers also read. Creating them through the API takes minutes. */
async function fill(server: Server, count: number): Promise<void> {
  const client = new Client({ endpoints: server.clientUrl, tls: readTls(server.options.tls!) });
  const put = (name: string) => {
    const metadata = { name, namespace: "default", uid: randomUUID() };
    const object = { apiVersion: "v1", kind: "ConfigMap", metadata, data: { text: "x".repeat(1000) } };
    return op.put(`/registry/configmaps/default/${name}`, JSON.stringify(object));
  };
  try {
    for (let first = 0; first < count; first += BATCH)
      await client.txn({ success: Array.from({ length: BATCH }, (_, n) => put(`object-${first + n}`)) });
  } finally {
    await client.close();
  }
}

/** Returns the seconds until the API server works again. It throws if the API server has exited. */
async function recover(api: Kubernetes, name: string, label: string): Promise<number> {
  const began = performance.now();
  const patch = { metadata: { labels: { outage: label } } };
  const cached = `${CONFIG_MAPS}?resourceVersion=0&labelSelector=outage%3D${label}`;
  const works = async (): Promise<boolean> => {
    await api.waitReady();
    if ((await api.call("PATCH", `${CONFIG_MAPS}/${name}`, patch)).status !== 200) return false;
    const { status, text } = await api.call("GET", cached);
    return status === 200 && text.includes(`"name":"${name}"`);
  };
  await until(works, `a write in the watch cache after the outage "${label}"`, RECOVERY_MILLIS_MAX, 100);
  await api.waitReady();
  return (performance.now() - began) / 1000;
}

async function surviveOutages(cluster: Cluster, apis: readonly Kubernetes[]): Promise<void> {
  const servers = cluster.members.map(({ server }) => server);
  for (const outage of OUTAGES) {
    const leader = (await cluster.leader()).server;
    await outage.inject(
      leader,
      servers.filter((server) => server !== leader),
    );
    const seconds = await Promise.all(apis.map((api, n) => recover(api, `object-${n}`, outage.name)));
    say(`${outage.title}: ready after ${seconds.map((each) => `${each.toFixed(1)} s`).join(", ")}`);
    for (const server of servers) if (server.running) await server.waitReady();
  }
}

async function outages({ subject, quick }: Settings): Promise<void> {
  const [dir, count] = [makeRunDir("outages"), quick ? OBJECTS / 20 : OBJECTS];
  const tls = await makeCertificates(join(dir, "tls"));
  const body = async (cluster: Cluster): Promise<void> => {
    const servers = cluster.members.map(({ server }) => server);
    await fill(servers[0]!, count);
    const apis: Kubernetes[] = [];
    try {
      for (const { name } of cluster.members) {
        mkdirSync(join(dir, name));
        apis.push(await Kubernetes.start(servers, join(dir, name)));
      }
      await surviveOutages(cluster, apis);
      for (const api of apis) {
        await api.waitReady();
        const { metadata } = JSON.parse((await api.call("GET", `${CONFIG_MAPS}?limit=1`)).text);
        equal(metadata.remainingItemCount, count - 1, "the objects after the first page");
      }
    } finally {
      await Promise.all(apis.map((api) => api.stop()));
    }
  };
  await withCluster(times(3, subject), body, { tls, peerTls: () => tls, hasHttpPort: true });
}

export const suite: Suite = {
  schedule: "weekly/soak",
  covers: ["src/service/admission/", "src/member/consensus/", "src/member/requests/"],
};

export const cases: readonly Case[] = [
  {
    name: "outages: three API servers with 20,000 objects become ready again after each outage, and none exits",
    limitMs: 600_000,
    alone: true,
    longOnly: true,
    isSample: true,
    run: outages,
  },
];
