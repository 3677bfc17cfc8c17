// Three kube-apiservers, each on its own member as under kubeadm, while one member is sick. Prints the p99 of their
// requests for Cairn and etcd. It needs root, for the CPU limit and for seccomp.
import { spawn } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import type { Cluster, ClusterMember } from "../interop/lib/cluster.ts";
import { times, withCluster } from "../interop/lib/cluster-case.ts";
import { readCommandLine } from "../interop/lib/command-line.ts";
import { Kubernetes } from "../interop/lib/peers/kubernetes.ts";
import { killOnExit } from "../interop/lib/process/children.ts";
import { realEtcd, type ServerCommand } from "../interop/lib/server.ts";
import { delayFsyncs, serverPid, withSickDisk } from "../interop/lib/sick-disk.ts";
import { until } from "../interop/lib/until.ts";
import { peer } from "../interop/peers.ts";
import { cairnOnShippedNode } from "./shipped-node.ts";
import { tenthOfCore } from "./tenth.ts";

const USAGE = `node dist/bench/sick.js [--rate N] [--only WORD] [--alone] [--json FILE]

Runs three kube-apiservers, each on its own member, with N requests a second in all (120). One member gets an fsync of
200 ms, a stall of 30 s or a tenth of a core, as leader and as follower. Requests count from five seconds after that.
--only selects faults by name, --alone leaves out etcd, and dist/bench/plot.js draws the JSON. It needs root.`;

const { values } = readCommandLine(USAGE, {
  options: {
    rate: { type: "string", default: "120" },
    only: { type: "string", default: "" },
    alone: { type: "boolean", default: false },
    json: { type: "string" },
  },
});

const LEASE_SECONDS = 10;
const [SETTLE_SECONDS, HEALTHY_SECONDS] = [5, 20];
/** A failed request counts as this slow. */
const FAILED_MILLIS = 30_000;
const OBJECTS = 100;
const LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases";
const CORE = "/api/v1/namespaces/default";

type Fault = { readonly name: string; readonly seconds: number; inflict(member: ClusterMember): () => void };

function slowDisk(millis: number | "stall"): Fault["inflict"] {
  return ({ server }) => {
    delayFsyncs(server, millis);
    return () => delayFsyncs(server, 0);
  };
}

const FAULTS: readonly Fault[] = [
  { name: "fsync of 200 ms", seconds: 25, inflict: slowDisk(200) },
  { name: "stall of 30 s", seconds: 30, inflict: slowDisk("stall") },
  {
    name: "tenth of a core",
    seconds: 25,
    inflict: ({ server }) => {
      const { members, remove } = tenthOfCore();
      writeFileSync(members, `${serverPid(server)}`);
      return remove;
    },
  },
];

/** The p99 in milliseconds through the healthy members' API servers, and through the sick member's own. */
export type SickRow = {
  readonly server: string;
  readonly fault: string;
  readonly others: number;
  readonly own: number;
  readonly failed: number;
  readonly lostLeases: number;
  readonly elections: number;
};

type Sample = {
  readonly api: number;
  readonly due: number;
  readonly millis: number;
  readonly isRenewal: boolean;
};

let requests = 0;

/** The mix of the ordinary day: half are renewals of leases, a fifth updates of 5 KB, a tenth events, and a fifth gets. */
function send(api: Kubernetes): { isRenewal: boolean; status: Promise<{ status: number }> } {
  const n = requests++;
  const [kind, name] = [n % 10, `object-${Math.floor(n / 10) % OBJECTS}`];
  if (kind < 5) {
    const spec = { renewTime: new Date().toISOString().replace("Z", "000Z") };
    return { isRenewal: true, status: api.call("PATCH", `${LEASES}/object-${n % OBJECTS}`, { spec }) };
  }
  const event = { metadata: { name: `event-${n}` }, involvedObject: { namespace: "default", name } };
  const status =
    kind < 7
      ? api.call("PATCH", `${CORE}/configmaps/object-${(n * 7) % OBJECTS}`, { data: { round: `${n}` } })
      : kind < 8
        ? api.call("POST", `${CORE}/events`, event)
        : api.call("GET", `${CORE}/configmaps/${name}`);
  return { isRenewal: false, status };
}

/** An open loop: the time of a request counts from when it was due. `onEnd` is called before the last ones are awaited. */
async function load(apis: readonly Kubernetes[], seconds: number, onEnd = () => {}): Promise<Sample[]> {
  const began = performance.now();
  const samples: Promise<Sample>[] = [];
  for (let due = 0; due < seconds * 1000; due += (-1000 * Math.log(Math.random())) / Number(values.rate)) {
    if (began + due > performance.now()) await delay(began + due - performance.now());
    const [api, at] = [Math.floor(Math.random() * apis.length), due];
    const { isRenewal, status } = send(apis[api]!);
    const millis = (code: number): number =>
      code > 0 && code < 300 ? performance.now() - began - at : FAILED_MILLIS;
    samples.push(status.then((response) => ({ api, due: at, isRenewal, millis: millis(response.status) })));
  }
  onEnd();
  return Promise.all(samples);
}

function p99(samples: readonly Sample[]): number {
  const sorted = samples.map(({ millis }) => millis).sort((a, b) => a - b);
  return Math.round(sorted[Math.floor(0.99 * sorted.length)]!);
}

/** Whether a holder that renews through this API server would have gone without a renewal for its lease's duration. */
function hasLostLease(samples: readonly Sample[], api: number, seconds: number): boolean {
  const renewed = samples.filter((each) => each.api === api && each.isRenewal && each.millis < FAILED_MILLIS);
  const ends = [0, ...renewed.map(({ due, millis }) => due + millis), seconds * 1000].sort((a, b) => a - b);
  return ends.some((end, at) => at > 0 && end - ends[at - 1]! > LEASE_SECONDS * 1000);
}

/** Keeps a lease of etcd alive through each member. The returned function ends that, and counts the lost ones. */
async function keepLeases(cluster: Cluster): Promise<() => Promise<number>> {
  const etcdctl = await peer("etcdctl");
  const kept = await Promise.all(
    cluster.members.map(async ({ server }) => {
      const id = (await cluster.etcdctl(["lease", "grant", `${LEASE_SECONDS}`])).split(" ")[1]!;
      const child = spawn(etcdctl, [...server.clientFlags, "lease", "keep-alive", id], { stdio: "ignore" });
      killOnExit(child);
      return { id, child };
    }),
  );
  return async () => {
    const alive = await cluster.etcdctl(["lease", "list"]);
    for (const { child } of kept) child.kill();
    return kept.filter(({ id, child }) => child.exitCode !== null || !alive.includes(id)).length;
  };
}

async function startApis({ members }: Cluster): Promise<Kubernetes[]> {
  const apis: Kubernetes[] = [];
  for (const { server } of members) {
    const dir = `${server.options.dataDir}-api`;
    mkdirSync(dir);
    apis.push(await Kubernetes.start([server], dir));
  }
  for (let n = 0; n < OBJECTS; n++) {
    const metadata = { name: `object-${n}` };
    await apis[0]!.call("POST", LEASES, { metadata, spec: { leaseDurationSeconds: LEASE_SECONDS } });
    await apis[0]!.call("POST", `${CORE}/configmaps`, { metadata, data: { text: "x".repeat(5000) } });
  }
  return apis;
}

async function measure(
  cluster: Cluster,
  apis: readonly Kubernetes[],
  fault?: Fault,
  role = "leader",
): Promise<SickRow> {
  const leader = await cluster.leader();
  const sick = role === "leader" ? leader : cluster.members.find((member) => member !== leader)!;
  const termOf = async () => (await until(() => cluster.status(sick), "a status", 60_000)).raftTerm;
  const [term, countLost] = [await termOf(), await keepLeases(cluster)];
  const seconds = fault?.seconds ?? SETTLE_SECONDS + HEALTHY_SECONDS;
  const all = await load(apis, seconds, fault?.inflict(sick));
  const samples = all.filter(({ due }) => due >= SETTLE_SECONDS * 1000);
  const own = cluster.members.indexOf(sick);
  const row = {
    server: sick.server.command.label,
    fault: fault === undefined ? "healthy" : `${role}: ${fault.name}`,
    others: p99(samples.filter(({ api }) => fault === undefined || api !== own)),
    own: p99(samples.filter(({ api }) => fault === undefined || api === own)),
    failed: all.filter(({ millis }) => millis >= FAILED_MILLIS).length,
    lostLeases: (await countLost()) + apis.filter((_, api) => hasLostLease(all, api, seconds)).length,
    elections: (await termOf()) - term,
  };
  console.log(JSON.stringify(row));
  for (const api of apis) await api.waitReady();
  await load(apis, 3);
  return row;
}

async function run(command: ServerCommand): Promise<SickRow[]> {
  return withCluster(times(3, await withSickDisk(command)), async (cluster) => {
    const apis = await startApis(cluster);
    try {
      await load(apis, 10);
      const rows = [await measure(cluster, apis)];
      for (const fault of FAULTS.filter(({ name }) => name.includes(values.only)))
        for (const role of ["leader", "follower"]) rows.push(await measure(cluster, apis, fault, role));
      return rows;
    } finally {
      for (const api of apis) await api.stop();
    }
  });
}

const sick = [...(await run(cairnOnShippedNode([]))), ...(values.alone ? [] : await run(await realEtcd()))];
const results = { machine: { cores: availableParallelism(), node: null }, rate: Number(values.rate), sick };
if (values.json !== undefined) writeFileSync(values.json, JSON.stringify(results));
