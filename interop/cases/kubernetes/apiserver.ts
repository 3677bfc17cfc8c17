// Runs a real kube-apiserver 1.38.0-rc.0 on the server under test: everyday kubectl commands over TLS, twenty kill -9
// of the server under the apiserver's load, and three members that each fail once. kube-apiserver takes longer to
// build than any other external test binary.
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { restoreInPlace } from "../../../test/framework/backup.ts";
import {
  type Case,
  equal,
  match,
  type Settings,
  type Suite,
  withServer,
} from "../../../test/framework/case.ts";
import { makeCertificates } from "../../../test/framework/certificates.ts";
import type { Cluster, ClusterMember, ClusterOptions } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";
import type { Server } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

const configMaps = "/api/v1/namespaces/default/configmaps";

interface List {
  readonly metadata: {
    readonly continue?: string;
    readonly remainingItemCount?: number;
    readonly resourceVersion: string;
  };
  readonly items: readonly { readonly metadata: { readonly name: string } }[];
}

async function withKubernetes(
  settings: Settings,
  tls: boolean,
  body: (kubernetes: Kubernetes, server: Server) => Promise<void>,
): Promise<void> {
  await withServer(
    settings.subject,
    { tls, extra: ["--watch-progress-notify-interval", "5s"] },
    async (server, dir) => {
      const kubernetes = await Kubernetes.start([server], dir);
      try {
        await body(kubernetes, server);
      } finally {
        await kubernetes.stop();
      }
    },
  );
}

function configMap(name: string, data: string): object {
  return { apiVersion: "v1", kind: "ConfigMap", metadata: { name }, data: { data } };
}

async function everyday(kubernetes: Kubernetes): Promise<void> {
  const node = { apiVersion: "v1", kind: "Node", metadata: { name: "node-1", labels: { zone: "a" } } };
  await kubernetes.kubectl(["create", "-f", "-"], JSON.stringify(node));
  match(await kubernetes.kubectl(["get", "nodes"]), /node-1\s+Unknown|node-1\s+NotReady/, "get nodes");
  await pages(kubernetes);
  await watching(kubernetes);
  await conflict(kubernetes);
  await customResources(kubernetes);
  await kubernetes.kubectl(["delete", "node", "node-1"]);
  match((await kubernetes.tryKubectl(["get", "node", "node-1"])).stderr, /NotFound/, "a deleted node");
}

/** Lists 130 objects in pages of 50. All pages must show the same revision. */
async function pages(kubernetes: Kubernetes): Promise<void> {
  const items = Array.from({ length: 130 }, (_, i) =>
    configMap(`page-${i.toString().padStart(3, "0")}`, "x"),
  );
  await kubernetes.kubectl(["create", "-f", "-"], JSON.stringify({ apiVersion: "v1", kind: "List", items }));
  const seen: string[] = [];
  let more = "";
  do {
    const response = await kubernetes.call(
      "GET",
      `${configMaps}?limit=50&continue=${encodeURIComponent(more)}`,
    );
    equal(response.status, 200, `status of a page: ${response.text.slice(0, 300)}`);
    const page = JSON.parse(response.text) as List;
    if (seen.length === 0)
      equal(page.metadata.remainingItemCount, 130 - page.items.length, "remaining items");
    seen.push(...page.items.map(({ metadata }) => metadata.name));
    more = page.metadata.continue ?? "";
    // An object written between two page requests must not appear in the list.
    await kubernetes.call("POST", configMaps, configMap(`zz-between-${seen.length}`, "y"));
  } while (more !== "");
  equal(
    seen,
    items.map((_, i) => `page-${i.toString().padStart(3, "0")}`),
    "names over all pages",
  );
  await kubernetes.kubectl(["delete", "configmaps", "--all"]);
  const left = JSON.parse((await kubernetes.call("GET", configMaps)).text) as List;
  equal(left.items.length, 0, "config maps after deletion of all");
}

async function watching(kubernetes: Kubernetes): Promise<void> {
  const seen: string[] = [];
  const stop = new AbortController();
  // When kubectl has printed this object, its initial list is complete, and all later changes arrive as events.
  await kubernetes.call("POST", configMaps, configMap("listed", "0"));
  const watcher = kubernetes.tryKubectl(
    [
      "get",
      "configmaps",
      "--watch",
      "--output-watch-events",
      "-o",
      "custom-columns=T:.type,N:.object.metadata.name,D:.object.data.data",
      "--no-headers",
    ],
    {
      signal: stop.signal,
      onLine: (line) => seen.push(line.replaceAll(/\s+/g, " ").trim()),
    },
  );
  await until(async () => seen.length > 0, "the list of kubectl", 30_000);
  await kubernetes.call("POST", configMaps, configMap("seen", "1"));
  await kubernetes.call("PUT", `${configMaps}/seen`, configMap("seen", "2"));
  await kubernetes.call("DELETE", `${configMaps}/seen`);
  await until(async () => seen.includes("DELETED seen 2"), "the last event", 30_000);
  stop.abort();
  await watcher;
  await kubernetes.call("DELETE", `${configMaps}/listed`);
  equal(
    seen.slice(1),
    ["ADDED seen 1", "MODIFIED seen 2", "DELETED seen 2"],
    "events of kubectl get --watch",
  );
}

async function conflict(kubernetes: Kubernetes): Promise<void> {
  await kubernetes.call("POST", configMaps, configMap("contended", "1"));
  const stale = JSON.parse((await kubernetes.call("GET", `${configMaps}/contended`)).text) as object;
  equal(
    (await kubernetes.call("PUT", `${configMaps}/contended`, configMap("contended", "2"))).status,
    200,
    "an update",
  );
  const refused = await kubernetes.call("PUT", `${configMaps}/contended`, stale);
  equal(refused.status, 409, "status of an update with an old version");
  match(
    refused.text,
    /the object has been modified; please apply your changes to the latest version/,
    "the conflict's text",
  );
  equal(
    (await kubernetes.call("POST", configMaps, configMap("contended", "3"))).status,
    409,
    "a second creation",
  );
  equal((await kubernetes.call("DELETE", `${configMaps}/contended`)).status, 200, "a deletion");
}

async function customResources(kubernetes: Kubernetes): Promise<void> {
  const schema = {
    openAPIV3Schema: {
      type: "object",
      properties: { spec: { type: "object", "x-kubernetes-preserve-unknown-fields": true } },
    },
  };
  const definition = {
    apiVersion: "apiextensions.k8s.io/v1",
    kind: "CustomResourceDefinition",
    metadata: { name: "stones.cairn.example" },
    spec: {
      group: "cairn.example",
      scope: "Namespaced",
      names: { plural: "stones", singular: "stone", kind: "Stone" },
      versions: [{ name: "v1", served: true, storage: true, schema }],
    },
  };
  await kubernetes.kubectl(["create", "-f", "-"], JSON.stringify(definition));
  await kubernetes.kubectl([
    "wait",
    "--for=condition=Established",
    "crd/stones.cairn.example",
    "--timeout=30s",
  ]);
  const stone = {
    apiVersion: "cairn.example/v1",
    kind: "Stone",
    metadata: { name: "first" },
    spec: { weight: 3 },
  };
  await kubernetes.kubectl(["create", "-f", "-"], JSON.stringify(stone));
  match(await kubernetes.kubectl(["get", "stones"]), /first/, "get stones");
  await kubernetes.kubectl(["patch", "stone", "first", "--type=merge", "-p", '{"spec":{"weight":4}}']);
  equal(
    await kubernetes.kubectl(["get", "stone", "first", "-o", "jsonpath={.spec.weight}"]),
    "4",
    "a patched stone",
  );
  await kubernetes.kubectl(["delete", "crd", "stones.cairn.example", "--timeout=60s"]);
}

/** Creates and deletes objects through the apiserver without pause, and records what was acknowledged. */
class Load {
  created = 0;
  readonly present = new Set<string>();
  readonly deleted = new Set<string>();
  /** Objects whose requests got no response, and which may or may not exist. */
  readonly unknown = new Set<string>();
  #stopped = false;
  #next = 0;

  async run(kubernetes: Kubernetes): Promise<void> {
    while (!this.#stopped) {
      const name = `load-${this.#next++}`;
      const created = await kubernetes.call("POST", configMaps, configMap(name, name));
      if (created.status !== 201) {
        this.unknown.add(name);
        await delay(20);
        continue;
      }
      this.created++;
      this.present.add(name);
      if (this.#next % 4 !== 0) continue;
      this.present.delete(name);
      const deleted = await kubernetes.call("DELETE", `${configMaps}/${name}`);
      (deleted.status === 200 ? this.deleted : this.unknown).add(name);
    }
  }

  stop(): void {
    this.#stopped = true;
  }
}

async function killRounds(settings: Settings, kubernetes: Kubernetes, server: Server): Promise<void> {
  const rounds = settings.quick ? 3 : 20;
  const load = await underLoad(kubernetes, async (running) => {
    const progress = (): Promise<unknown> => {
      const before = running.present.size;
      return until(async () => running.present.size > before + 8, "new objects", 90_000);
    };
    for (let round = 0; round < rounds; round++) {
      await progress();
      await delay(300 + ((settings.seed + round * 7919) % 700));
      await server.kill();
      await server.restart();
      await kubernetes.waitReady();
    }
    await progress();
  });
  await nothingLost(kubernetes, load, `after ${rounds} kills`);
}

/** Runs `body` while eight workers create load. All workers have stopped when it resolves. */
async function underLoad(kubernetes: Kubernetes, body: (load: Load) => Promise<void>): Promise<Load> {
  const load = new Load();
  const workers = Array.from({ length: 8 }, () => load.run(kubernetes));
  try {
    await body(load);
  } finally {
    load.stop();
    await Promise.all(workers);
  }
  return load;
}

async function nothingLost(kubernetes: Kubernetes, load: Load, when: string): Promise<void> {
  const listed = JSON.parse((await kubernetes.call("GET", configMaps)).text) as List;
  const names = new Set(listed.items.map(({ metadata }) => metadata.name));
  const lost = [...load.present].filter((name) => !names.has(name));
  const restored = [...load.deleted].filter((name) => names.has(name));
  const unexpected = [...names].filter(
    (name) => name !== "kube-root-ca.crt" && !load.present.has(name) && !load.unknown.has(name),
  );
  equal({ lost, restored, unexpected }, { lost: [], restored: [], unexpected: [] }, when);
  const { present, deleted, unknown } = load;
  console.log(
    `        ${when}: ${present.size} objects kept, ${deleted.size} deleted, ${unknown.size} unknown`,
  );
}

/**
 * Three members with TLS for clients and peers. Each member is killed once and stopped once while Kubernetes
 * writes.
 */
async function losingMembers({ subject, quick }: Settings): Promise<void> {
  const dir = makeRunDir("apiserver-cluster");
  const tls = await makeCertificates(join(dir, "tls"));
  const peerTls = await makeCertificates(join(dir, "peer-tls"));
  const options: ClusterOptions = {
    tls,
    peerTls: () => peerTls,
    extra: ["--watch-progress-notify-interval", "5s"],
  };
  const body = async (cluster: Cluster): Promise<void> => {
    const kubernetes = await Kubernetes.start(
      cluster.members.map(({ server }) => server),
      dir,
    );
    try {
      if (!quick) await everyday(kubernetes);
      const load = await underLoad(kubernetes, async (running) => {
        for (const end of ["kill", "stop"] as const)
          for (const member of cluster.members) await writesWithout(member, end, running);
      });
      await nothingLost(kubernetes, load, "after each of three members was killed and stopped");
      await cluster.equalHashes();
    } finally {
      await kubernetes.stop();
    }
  };
  try {
    await withCluster(times(3, subject), body, options);
  } finally {
    removeRunDir(dir);
  }
}

async function writesWithout(
  { name, server }: ClusterMember,
  end: "kill" | "stop",
  load: Load,
): Promise<void> {
  await server[end]();
  const created = load.created;
  await until(async () => load.created > created + 40, `writes after the ${end} of ${name}`);
  await server.restart();
  const again = load.created;
  await until(async () => load.created > again + 40, `writes with ${name} back`);
}

const everydayCase: Case = {
  name: "kube-apiserver: nodes, paging, watch, conflicts and custom resources work",
  limitMs: 900_000,
  run: (settings) => withKubernetes(settings, true, everyday),
};

export const apiserverCases: readonly Case[] = [
  {
    name: "kube-apiserver: three members over TLS lose no write while each of them fails in turn",
    limitMs: 900_000,
    run: losingMembers,
  },
  everydayCase,
  {
    name: "kube-apiserver: kill -9 of the server under load loses no acknowledged write",
    longOnly: true,
    limitMs: 900_000,
    run: (settings) =>
      withKubernetes(settings, false, (kubernetes, server) => killRounds(settings, kubernetes, server)),
  },
];

const restoredCase: Case = {
  name: "kube-apiserver: everyday commands work on a restored cluster",
  longOnly: true,
  limitMs: 900_000,
  run: (settings) =>
    withKubernetes(settings, true, async (kubernetes, server) => {
      await restoreInPlace(server);
      const isReady = async (): Promise<boolean> =>
        (await kubernetes.tryKubectl(["get", "--raw=/readyz"])).code === 0;
      await until(isReady, "the API server to be ready again", 120_000);
      await everyday(kubernetes);
    }),
};

export const suite: Suite = {
  schedule: "weekly/kubernetes",
  covers: ["src/service/", "src/member/watch/", "src/core/watch/"],
};
export const cases: readonly Case[] = [...apiserverCases, restoredCase].map((one) => ({
  ...one,
  isSample: one === everydayCase,
}));
