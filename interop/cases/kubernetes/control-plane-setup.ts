// A whole Kubernetes control plane on a cluster: API server, controller manager and scheduler of one release, and kwok
// in place of the kubelets. Leader election keeps its defaults, and no component is ever restarted.
import type { ChildProcess } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { Kubernetes, spawnLogged } from "../../../test/framework/peers/kubernetes.ts";
import { buildClient, type ClientProgram } from "../../../test/framework/process/client-program.ts";
import { tail } from "../../../test/framework/process/command.ts";
import { goModuleDir } from "../../../test/framework/process/go-module.ts";
import type { Server } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

export const kubernetesRelease: ClientProgram = {
  folder: "control-plane",
  build: "micromamba create -y -q -p ./env -f environment.yml",
  run: [],
};

const CONTROLLERS = ["kube-controller-manager", "kube-scheduler"];
const KWOK_STAGES = [
  "node/fast/node-initialize",
  "node/heartbeat-with-lease/node-heartbeat-with-lease",
  "pod/fast/pod-ready",
  "pod/fast/pod-complete",
  "pod/fast/pod-delete",
];
const LEASES = "/apis/coordination.k8s.io/v1/namespaces";
/** The kubelet's default. The lease is renewed after a quarter of this time. */
const NODE_LEASE_SECONDS = 40;
const REGISTRATIONS_AT_ONCE = 8;
const TIMEOUT_MS = 120_000;

type Named = { metadata: { name: string } };
type Lease = Named & { spec: { holderIdentity?: string; acquireTime: string; renewTime: string } };
type Node = Named & { status: { conditions?: { type: string; status: string }[] } };

export class ControlPlane {
  readonly #api: Kubernetes;
  readonly #dir: string;
  readonly #programs = new Map<string, ChildProcess>();
  readonly #firstHolders = new Map<string, string>();
  #nodes = 0;
  #dropsSeen = 0;

  private constructor(api: Kubernetes, dir: string) {
    this.#api = api;
    this.#dir = dir;
  }

  static async start(servers: readonly Server[], dir: string): Promise<ControlPlane> {
    const bin = join(await buildClient(kubernetesRelease), "env/bin");
    const kwok = await peer("kwok");
    const stages = join(await goModuleDir("interop/pinned/kwok", "sigs.k8s.io/kwok"), "kustomize/stage");
    // With the default event TTL of an hour, events would accumulate for the whole run.
    const api = await Kubernetes.start(servers, dir, ["--event-ttl=2m"], join(bin, "kube-apiserver"));
    writeFileSync(join(dir, "kubeconfig"), api.kubeconfig(), { mode: 0o600 });
    const plane = new ControlPlane(api, dir);
    for (const name of CONTROLLERS)
      plane.#spawn(name, join(bin, name), ["--secure-port=0", "--kube-api-qps=200", "--kube-api-burst=300"]);
    plane.#spawn("kwok", kwok, [
      "--manage-all-nodes",
      "--cidr=10.128.0.0/12",
      `--node-lease-duration-seconds=${NODE_LEASE_SECONDS}`,
      ...KWOK_STAGES.map((stage) => `--config=${stages}/${stage}.yaml`),
    ]);
    for (const name of CONTROLLERS)
      plane.#firstHolders.set(name, await plane.waitFor(() => plane.#holder(name), `the lease of ${name}`));
    // Pods are rejected until the default service account exists.
    await plane.waitFor(() => plane.get("/api/v1/namespaces/default/serviceaccounts/default"), "an account");
    return plane;
  }

  #spawn(name: string, program: string, flags: readonly string[]): void {
    const argv = [program, `--kubeconfig=${this.#dir}/kubeconfig`, ...flags];
    this.#programs.set(name, spawnLogged(argv, join(this.#dir, `${name}.log`)));
  }

  #log(name: string): string {
    return `log of ${name}:\n${tail(readFileSync(join(this.#dir, `${name}.log`), "utf8"), 6)}`;
  }

  waitFor<T>(condition: () => Promise<T | false | undefined>, what: string): Promise<T> {
    const logs = () => [...this.#programs.keys()].map((name) => this.#log(name)).join("\n");
    return until(condition, { what, logs }, TIMEOUT_MS, 1_000);
  }

  /** Returns undefined if the request fails. */
  async get<T = object>(path: string): Promise<T | undefined> {
    const { status, text } = await this.#api.call("GET", path);
    return status === 200 ? (JSON.parse(text) as T) : undefined;
  }

  create(path: string, object: object): Promise<void> {
    return this.#change("POST", path, object, [201, 409]);
  }

  delete(path: string): Promise<void> {
    return this.#change("DELETE", `${path}?propagationPolicy=Background`, undefined, [200, 202, 404]);
  }

  /** A request that was in flight on a killed member fails, but may still have taken effect. */
  async #change(method: string, path: string, body: unknown, done: readonly number[]): Promise<void> {
    let response = { status: 0, text: "" };
    const isDone = async () => {
      response = await this.#api.call(method, path, body);
      return done.includes(response.status);
    };
    await until(isDone, { what: `${method} ${path}`, logs: () => response.text }, TIMEOUT_MS, 1_000);
  }

  /**
   * A kubelet retries a failed status update, but kwok abandons it after an internal error, such as a write that was in
   * flight on a killed member. Modifying the pod makes kwok retry. Only pods named in kwok's log are modified, so an
   * event lost by the store still leaves its pod stuck. Returns the number of modified pods.
   */
  async repeatDroppedUpdates(): Promise<number> {
    const log = readFileSync(join(this.#dir, "kwok.log"), "utf8");
    const drops = [
      ...log.matchAll(/"failed to apply stage".*(?:rpc error|etcdserver:).*"pod":"default\/([\w-]+)"/g),
    ].slice(this.#dropsSeen);
    for (const [, pod] of drops) {
      const change = { metadata: { annotations: { repeated: `${++this.#dropsSeen}` } } };
      await this.#change("PATCH", `/api/v1/namespaces/default/pods/${pod}`, change, [200, 404]);
    }
    return drops.length;
  }

  /** Registers nodes until there are `count`. */
  async growTo(count: number): Promise<void> {
    const register = async () => {
      while (this.#nodes < count)
        await this.create("/api/v1/nodes", { metadata: { name: `node-${this.#nodes++}` } });
    };
    await Promise.all(Array.from({ length: REGISTRATIONS_AT_ONCE }, register));
  }

  /**
   * Counts the nodes that are Ready and have renewed their lease within `seconds`. Returns NaN if the request fails.
   */
  async readyNodes(seconds = NODE_LEASE_SECONDS): Promise<number> {
    const oldest = Date.now() - seconds * 1000;
    const leases = await this.get<{ items: Lease[] }>(`${LEASES}/kube-node-lease/leases?resourceVersion=0`);
    const nodes = await this.get<{ items: Node[] }>("/api/v1/nodes?resourceVersion=0");
    if (leases === undefined || nodes === undefined) return Number.NaN;
    const renewed = new Set(
      leases.items
        .filter(({ spec }) => Date.parse(spec.renewTime) >= oldest)
        .map(({ metadata }) => metadata.name),
    );
    const isReady = (node: Node) =>
      node.status.conditions?.some(({ type, status }) => type === "Ready" && status === "True");
    return nodes.items.filter((node) => isReady(node) && renewed.has(node.metadata.name)).length;
  }

  async #holder(name: string): Promise<string | undefined> {
    const spec = (await this.get<Lease>(`${LEASES}/kube-system/leases/${name}`))?.spec;
    return spec?.holderIdentity ? `${spec.holderIdentity} since ${spec.acquireTime}` : undefined;
  }

  /** Returns the components that have exited, which a controller does when it loses its leadership. */
  ended(): string[] {
    return [...this.#programs]
      .filter(([, child]) => child.exitCode !== null || child.signalCode !== null)
      .map(([name]) => name);
  }

  async faults(): Promise<string[]> {
    const faults = this.ended().map((name) => `${name} exited; ${this.#log(name)}`);
    for (const [name, first] of this.#firstHolders) {
      const holder = await this.waitFor(() => this.#holder(name), name).catch(() => "nobody");
      if (holder !== first) faults.push(`the lease of ${name} went from ${first} to ${holder}`);
    }
    return faults;
  }

  async stop(): Promise<void> {
    for (const child of this.#programs.values()) child.kill("SIGKILL");
    await this.#api.stop();
  }
}
