// The clients of a trial's cluster: one API server with kubeadm's files, and the loads. No kubelet watches the API
// server, which is started directly with the flags of its manifest.
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { readFileSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { stringify } from "yaml";
import { type Ca, issue, makeCa, writePair } from "../../../src/tools/lab-state/certificates.ts";
import type { Cluster } from "../../../test/framework/machines/installation/installation.ts";
import { type Node as Machine, podLog } from "../../../test/framework/machines/installation/node.ts";
import { RUNNER } from "../../../test/framework/namespaces.ts";
import { kubectl, realPeer } from "../../../test/framework/peers/go-programs.ts";
import { type CommandResult, runCommand, tail } from "../../../test/framework/process/command.ts";
import { until } from "../../../test/framework/until.ts";
import type { Hub } from "./hub.ts";

const PKI = "/etc/kubernetes/pki";
const ADMIN_CONF = "/etc/kubernetes/admin.conf";
const ETCD_CA = `${PKI}/etcd-ca.crt`;
const START_MILLIS = 180_000;
/** The users of the API server, with their groups. Only the first bypasses priority and fairness. */
const USERS = {
  "kubernetes-super-admin": "system:masters",
  "kubernetes-admin": "kubeadm:cluster-admins",
  "system:kube-controller-manager": "system:control-plane",
  "system:kube-scheduler": "system:control-plane",
  "system:serviceaccount:default:operator": "system:serviceaccounts",
} as const;

/** The request and the clients of a load, see interop/go/incident/load.go. */
export type Load = {
  readonly method: "put" | "range" | "GET" | "POST" | "PATCH";
  readonly path: string;
  readonly body?: string;
  readonly bytes?: number;
  readonly keys?: number;
  readonly clients?: number;
  readonly perSecond?: number;
  readonly total?: number;
};

type Flags = Readonly<Record<string, string | number | boolean>>;

export class ControlPlane {
  readonly cluster: Cluster;
  readonly hub: Hub;
  /** The address of the programs that run beside the machines. */
  readonly address: string;
  readonly ca: Ca = makeCa("kubernetes");
  readonly #etcdClient: Readonly<Record<"ca" | "cert" | "key", string>>;
  readonly #secret = randomUUID();
  #apiMachine: Machine | undefined;

  constructor(cluster: Cluster, hub: Hub) {
    const { ca, client } = cluster.authority!;
    this.cluster = cluster;
    this.hub = hub;
    this.address = cluster.lan.address(RUNNER);
    this.#etcdClient = { ca: ca[0], cert: client[0], key: client[1] };
  }

  async moveLeader(to: Machine): Promise<void> {
    const { nodes } = this.cluster;
    const leads = async (): Promise<boolean> => {
      const states = await Promise.all(nodes.map((node) => node.call("maintenance/status", {})));
      const leader = nodes.find((_, at) => states[at] && states[at].leader === states[at].header.member_id);
      if (leader === undefined || leader === to) return leader === to;
      const { stdout } = await this.etcdctl([to], to, "endpoint", "status");
      return (await this.etcdctl([leader], to, "move-leader", stdout.split(", ")[1] ?? "")).code === 0;
    };
    await until(leads, `${to.name} to lead`, START_MILLIS, 200);
  }

  /** Starts one API server, which every machine's admin.conf names, and the lease renewals of its controllers. */
  async startApiServer(machine: Machine): Promise<void> {
    this.#apiMachine = machine;
    const { nodes, site } = this.cluster;
    rmSync(join(site.directory, "bin", "kubectl"));
    symlinkSync(await kubectl(), join(site.directory, "bin", "kubectl"));
    site.variables["HOME"] = "/run/home";
    for (const { box } of nodes) {
      box.write(`${PKI}/ca.crt`, this.ca.pem);
      for (const file of [ADMIN_CONF, "/run/home/.kube/config"])
        box.write(file, this.#kubeconfig(machine), 0o600);
    }
    const { box, home, name: host, address } = machine;
    writePair(home + PKI, "apiserver", issue(this.ca, host, undefined, [host, address]));
    const { ca, cert, key } = this.#etcdClient;
    for (const [path, source] of [
      [ETCD_CA, ca],
      [`${PKI}/apiserver-etcd-client.crt`, cert],
      [`${PKI}/apiserver-etcd-client.key`, key],
    ])
      box.write(path!, readFileSync(source!, "utf8"), 0o600);
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    box.write(`${PKI}/sa.key`, String(privateKey.export({ format: "pem", type: "sec1" })));
    const tokens = Object.entries(USERS).map(
      ([user, group]) => `${this.#token(user)},${user},${user},${group}\n`,
    );
    box.write(`${PKI}/tokens.csv`, tokens.join(""));
    await this.#startPod(machine);
    const isReady = async () => (await this.kubectl(machine, "get", "--raw=/readyz")).code === 0;
    const logs = () => tail(readFileSync(home + podLog(host, "kube-apiserver"), "utf8"), 10);
    await until(isReady, { what: "a ready API server", logs }, START_MILLIS, 500);
    await this.create("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", {
      metadata: { name: "kubeadm:cluster-admins" },
      roleRef: { kind: "ClusterRole", name: "cluster-admin" },
      subjects: Object.values(USERS).map((name) => ({ kind: "Group", name })),
    });
    for (const name of ["kube-controller-manager", "kube-scheduler"]) {
      const spec = { holderIdentity: `${machine.name}_1`, leaseDurationSeconds: 15, renewTime: "{now}" };
      const body = JSON.stringify({
        apiVersion: "coordination.k8s.io/v1",
        kind: "Lease",
        metadata: { name },
        spec,
      });
      const path = `/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/${name}?timeout=5s&fieldManager=${name}`;
      await this.#apiLoad(
        { method: "PATCH", path, body, total: 1, clients: 1, perSecond: 0.5 },
        `system:${name}`,
      );
    }
  }

  /** Runs the real etcdctl on a machine, with these members as its endpoints. */
  async etcdctl(members: readonly Machine[], machine: Machine, ...args: string[]): Promise<CommandResult> {
    const flags = [
      `--endpoints=${members.map(({ url }) => url)}`,
      ...this.cluster.site.clientFlags!.split(" "),
    ];
    return await runOn(machine, [await realPeer("etcdctl"), ...flags, ...args]);
  }

  async kubectl(machine: Machine, ...args: string[]): Promise<CommandResult> {
    return await runOn(machine, [
      await kubectl(),
      `--kubeconfig=${ADMIN_CONF}`,
      "--request-timeout=15s",
      ...args,
    ]);
  }

  create(path: string, object: object): Promise<unknown> {
    return this.#apiLoad(
      { method: "POST", path, body: JSON.stringify(object), total: 1 },
      "kubernetes-super-admin",
    );
  }

  /** Starts a client in the hub. It sends its requests to the member on `machine`, or to the API server. Resolves with its process id. */
  load(machine: Machine, load: Load): Promise<number> {
    if (load.method !== "put" && load.method !== "range")
      return this.#apiLoad(load, "system:serviceaccount:default:operator");
    return this.hub.start("load", { ...load, ...this.#etcdClient, endpoint: machine.url });
  }

  /** Starts light writes to the local member, like those of an API server. A failed write is reported as Infinity. */
  startWrites(machine: Machine, onWrite: (millis: number) => void, changes?: Partial<Load>): Promise<number> {
    const load = {
      method: "put",
      path: `/registry/example.com/widgets/${machine.name}/{key}`,
      body: "{data}",
    };
    const pace = { bytes: 2000, keys: 50, clients: 4, perSecond: 5, isTimed: true };
    const settings = {
      ...load,
      ...pace,
      ...changes,
      ...this.#etcdClient,
      endpoint: "https://127.0.0.1:2379",
    };
    return this.hub.start("load", settings, machine, (line) => {
      if (line !== "ready") onWrite(line === "failed" ? Infinity : Number(line));
    });
  }

  #apiLoad(load: Load, user: string): Promise<number> {
    const machine = this.#apiMachine!;
    const identity = { token: this.#token(user), agent: `${user.split(":").at(-1)}/v1` };
    const server = { endpoint: `https://${machine.address}:6443`, ca: `${machine.home}${PKI}/ca.crt` };
    return this.hub.start("load", { ...load, ...identity, ...server });
  }

  #token(user: string): string {
    return `${user}.${this.#secret}`;
  }

  #kubeconfig({ address }: Machine): string {
    const name = "kubernetes";
    const cluster = { server: `https://${address}:6443`, "certificate-authority-data": btoa(this.ca.pem) };
    return stringify({
      ...{ apiVersion: "v1", kind: "Config", "current-context": name },
      contexts: [{ name, context: { cluster: name, user: name } }],
      clusters: [{ name, cluster }],
      users: [{ name, user: { token: this.#token("kubernetes-admin") } }],
    });
  }

  async #startPod(machine: Machine): Promise<void> {
    const name = "kube-apiserver";
    const args = Object.entries(apiFlags(machine)).map(([flag, value]) => `--${flag}=${value}`);
    const volumeMounts = [{ name: "k8s-certs", mountPath: PKI }];
    const manifest = {
      ...{ apiVersion: "v1", kind: "Pod" },
      metadata: { name, namespace: "kube-system", labels: { component: name, tier: "control-plane" } },
      spec: {
        containers: [{ name, image: `registry.k8s.io/${name}`, command: [name, ...args], volumeMounts }],
        hostNetwork: true,
        volumes: volumeMounts.map(({ name, mountPath }) => ({ name, hostPath: { path: mountPath } })),
      },
    };
    machine.box.write(`/etc/kubernetes/manifests/${name}.yaml`, stringify(manifest));
    const log = podLog(machine.name, name);
    machine.box.write(log, "");
    const [cgroup] = this.hub.cgroup(`${machine.name}/${name}`).directories;
    await this.hub.start("container", { command: [await realPeer(name), ...args], cgroup, log }, machine);
  }
}

function runOn({ box }: Machine, argv: readonly string[]): Promise<CommandResult> {
  return runCommand([...box.enter, "env", "-i", "HOME=/run/home", ...argv], { timeoutMs: START_MILLIS });
}

function apiFlags({ address }: Machine): Flags {
  return {
    "advertise-address": address,
    "secure-port": 6443,
    "tls-cert-file": `${PKI}/apiserver.crt`,
    "tls-private-key-file": `${PKI}/apiserver.key`,
    "token-auth-file": `${PKI}/tokens.csv`,
    "authorization-mode": "Node,RBAC",
    "etcd-servers": "https://127.0.0.1:2379",
    "etcd-cafile": ETCD_CA,
    "etcd-certfile": `${PKI}/apiserver-etcd-client.crt`,
    "etcd-keyfile": `${PKI}/apiserver-etcd-client.key`,
    "service-account-issuer": "https://kubernetes.default.svc.cluster.local",
    "service-account-key-file": `${PKI}/sa.key`,
    "service-account-signing-key-file": `${PKI}/sa.key`,
    "service-cluster-ip-range": "10.96.0.0/12",
  };
}
