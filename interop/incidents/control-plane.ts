// A control plane of three machines in kubeadm's layout: manifests, certificates, pod logs and admin.conf. There is no
// kubelet; the programs are started directly, with the flags of their manifests.
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { readFileSync, utimesSync } from "node:fs";
import { stringify } from "yaml";
import { type Ca, issue, makeCa, writePair } from "../../src/tools/lab-state/certificates.ts";
import { kubectl, realPeer } from "../../test/framework/peers/go-programs.ts";
import { type CommandResult, tail } from "../../test/framework/process/command.ts";
import { ownProgram } from "../../test/framework/process/own-programs.ts";
import { until } from "../../test/framework/until.ts";
import type { Machine, Site } from "./machines.ts";

export const FSYNC_DELAY_FILE = "/run/fsync-delay";
const PKI = "/etc/kubernetes/pki";
const ADMIN_CONF = "/etc/kubernetes/admin.conf";
const ETCD_CA = `${PKI}/etcd/ca.crt`;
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
type Pod = {
  readonly name: string;
  readonly program: string;
  readonly flags: Flags;
  readonly volumes: string[];
};

export class ControlPlane {
  readonly site: Site;
  readonly hub: Machine;
  readonly machines: readonly Machine[];
  readonly ca: Ca = makeCa("kubernetes");
  readonly #etcdCa: Ca = makeCa("etcd-ca");
  readonly #secret = randomUUID();
  #apiMachine: Machine | undefined;

  constructor(site: Site, hub: Machine, machines: readonly Machine[]) {
    this.site = site;
    this.hub = hub;
    this.machines = machines;
  }

  /** Starts the members, and returns their machines with the leader's first. */
  async startEtcd(server: "etcd" | "cairn", canDelayFsync: boolean): Promise<Machine[]> {
    const program = server === "etcd" ? await realPeer("etcd") : ownProgram("etcd");
    const volumes = ["/var/lib/etcd", `${PKI}/etcd`];
    for (const machine of this.machines) {
      machine.write(ETCD_CA, this.#etcdCa.pem);
      // A real CA is older than the members. A file as young as they are may have been replaced after their start.
      const yesterday = new Date(Date.now() - 86_400_000);
      utimesSync(machine.path(ETCD_CA), yesterday, yesterday);
      for (const name of ["etcd/server", "etcd/peer", "etcd/healthcheck-client", "apiserver-etcd-client"])
        certify(machine, name, this.#etcdCa);
      const pod = { name: "etcd", program, flags: etcdFlags(machine, this.machines), volumes };
      await this.#startPod(machine, pod, canDelayFsync ? FSYNC_DELAY_FILE : "");
    }
    const first = this.machines[0]!;
    const isHealthy = async () => (await this.etcdctl(first, "endpoint", "health")).code === 0;
    await until(
      isHealthy,
      { what: "a healthy cluster", logs: () => logOf(first, "etcd") },
      START_MILLIS,
      200,
    );
    const { stdout } = await this.etcdctl(first, "endpoint", "status", "--write-out=json");
    type Row = { Endpoint: string; Status: { leader: number; header: { member_id: number } } };
    const leader = (JSON.parse(stdout) as Row[]).find(
      ({ Status }) => Status.leader === Status.header.member_id,
    );
    const start = this.machines.findIndex((machine) => clientUrl(machine) === leader!.Endpoint);
    return [...this.machines.slice(start), ...this.machines.slice(0, start)];
  }

  /** Starts one API server, which every machine's admin.conf names, and the lease renewals of its controllers. */
  async startApiServer(machine: Machine): Promise<void> {
    this.#apiMachine = machine;
    for (const each of this.machines) {
      each.write(`${PKI}/ca.crt`, this.ca.pem);
      for (const file of [ADMIN_CONF, "/run/home/.kube/config"]) each.write(file, this.#kubeconfig(machine));
    }
    certify(machine, "apiserver", this.ca);
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    machine.write(`${PKI}/sa.key`, String(privateKey.export({ format: "pem", type: "sec1" })));
    const tokens = Object.entries(USERS).map(
      ([user, group]) => `${this.#token(user)},${user},${user},${group}\n`,
    );
    machine.write(`${PKI}/tokens.csv`, tokens.join(""));
    const program = await realPeer("kube-apiserver");
    await this.#startPod(
      machine,
      { name: "kube-apiserver", program, flags: apiFlags(machine), volumes: [PKI] },
      "",
    );
    const isReady = async () => (await this.kubectl(machine, "get", "--raw=/readyz")).code === 0;
    const logs = () => logOf(machine, "kube-apiserver");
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

  /** Runs the real etcdctl on a machine, with all members as its endpoints. */
  etcdctl(machine: Machine, ...args: string[]): Promise<CommandResult> {
    return this.etcdctlAt(this.machines, machine, ...args);
  }

  async etcdctlAt(members: readonly Machine[], machine: Machine, ...args: string[]): Promise<CommandResult> {
    const client = `${PKI}/etcd/healthcheck-client`;
    const tls = [`--cacert=${ETCD_CA}`, `--cert=${client}.crt`, `--key=${client}.key`];
    const endpoints = `--endpoints=${members.map(clientUrl).join(",")}`;
    return await machine.run([await realPeer("etcdctl"), endpoints, ...tls, ...args]);
  }

  async kubectl(machine: Machine, ...args: string[]): Promise<CommandResult> {
    return await machine.run([
      await kubectl(),
      `--kubeconfig=${ADMIN_CONF}`,
      "--request-timeout=15s",
      ...args,
    ]);
  }

  create(path: string, object: object): Promise<void> {
    return this.#apiLoad(
      { method: "POST", path, body: JSON.stringify(object), total: 1 },
      "kubernetes-super-admin",
    );
  }

  /** Starts a client in the hub. It sends its requests to the member on `machine`, or to the API server. */
  load(machine: Machine, load: Load): Promise<void> {
    if (load.method !== "put" && load.method !== "range")
      return this.#apiLoad(load, "system:serviceaccount:default:operator");
    const tls = etcdClient((file) => machine.path(file));
    return this.hub.start("load", { ...load, ...tls, endpoint: clientUrl(machine) });
  }

  /** Starts light writes to the local member, like those of an API server. A failed write is reported as Infinity. */
  startWrites(machine: Machine, onWrite: (millis: number) => void): Promise<void> {
    const load = {
      method: "put",
      path: `/registry/example.com/widgets/${machine.name}/{key}`,
      body: "{data}",
    };
    const pace = { bytes: 2000, keys: 50, clients: 4, perSecond: 5, isTimed: true };
    const settings = { ...load, ...pace, ...etcdClient((file) => file), endpoint: "https://127.0.0.1:2379" };
    return machine.start("load", settings, (line) => {
      if (line !== "ready") onWrite(line === "failed" ? Infinity : Number(line));
    });
  }

  #apiLoad(load: Load, user: string): Promise<void> {
    const machine = this.#apiMachine!;
    const identity = { token: this.#token(user), agent: `${user.split(":").at(-1)}/v1` };
    const server = { endpoint: `https://${machine.address}:6443`, ca: machine.path(`${PKI}/ca.crt`) };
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

  async #startPod(machine: Machine, pod: Pod, fsyncDelayFile: string): Promise<void> {
    const { name, program, flags, volumes } = pod;
    const args = Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`);
    const volumeMounts = volumes.map((mountPath, index) => ({ name: `volume-${index}`, mountPath }));
    const manifest = {
      ...{ apiVersion: "v1", kind: "Pod" },
      metadata: { name, namespace: "kube-system", labels: { component: name, tier: "control-plane" } },
      spec: {
        containers: [{ name, image: `registry.k8s.io/${name}`, command: [name, ...args], volumeMounts }],
        hostNetwork: true,
        volumes: volumeMounts.map(({ name, mountPath }) => ({ name, hostPath: { path: mountPath } })),
      },
    };
    machine.write(`/etc/kubernetes/manifests/${name}.yaml`, stringify(manifest));
    const log = logPath(machine, name);
    machine.write(log, "");
    const [cgroup] = this.site.cgroup(`${machine.name}/${name}`).directories;
    await machine.start("container", { command: [program, ...args], cgroup, log, fsyncDelayFile });
  }
}

export function logPath(machine: Machine, name: string): string {
  return `/var/log/pods/kube-system_${name}-${machine.name}_${"5e".repeat(16)}/${name}/0.log`;
}

function logOf(machine: Machine, name: string): string {
  return tail(readFileSync(machine.path(logPath(machine, name)), "utf8"), 10);
}

function clientUrl({ address }: Machine): string {
  return `https://${address}:2379`;
}

function certify(machine: Machine, name: string, ca: Ca): void {
  writePair(machine.path(PKI), name, issue(ca, machine.name, undefined, [machine.name, machine.address]));
}

function etcdClient(locate: (file: string) => string): object {
  const client = `${PKI}/apiserver-etcd-client`;
  return { ca: locate(ETCD_CA), cert: locate(`${client}.crt`), key: locate(`${client}.key`) };
}

function etcdFlags(machine: Machine, all: readonly Machine[]): Flags {
  const peerUrl = ({ address }: Machine): string => `https://${address}:2380`;
  const tls = (prefix: string, name: string): Flags => ({
    [`${prefix}cert-file`]: `${PKI}/etcd/${name}.crt`,
    [`${prefix}key-file`]: `${PKI}/etcd/${name}.key`,
    [`${prefix}trusted-ca-file`]: ETCD_CA,
    [`${prefix}client-cert-auth`]: true,
  });
  return {
    name: machine.name,
    "data-dir": "/var/lib/etcd",
    "advertise-client-urls": clientUrl(machine),
    "listen-client-urls": `https://127.0.0.1:2379,${clientUrl(machine)}`,
    "listen-metrics-urls": "http://127.0.0.1:2381",
    "initial-advertise-peer-urls": peerUrl(machine),
    "listen-peer-urls": peerUrl(machine),
    "initial-cluster": all.map((each) => `${each.name}=${peerUrl(each)}`).join(","),
    "snapshot-count": 10_000,
    ...tls("", "server"),
    ...tls("peer-", "peer"),
  };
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
