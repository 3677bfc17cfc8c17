// The programs besides etcd that a request to Kubernetes depends on, and how this machine is set up to run them. Only
// reads files and /proc. A program that is merely installed must not count as one that should run.
import { basename } from "node:path";
import { nodeProcesses } from "../../../node/host/processes.ts";
import type { TlsFiles } from "./client-access.ts";
import { flagsIn } from "./flags.ts";
import { keyFileDefects } from "./key-files.ts";
import type { MachineFiles } from "./machine-files.ts";
import type { Defect, Flags } from "./member-settings.ts";
import { KUBEADM_MANIFEST, readStaticPod } from "./static-pods.ts";
import { UnitFiles } from "./systemd/unit-files.ts";
import { readUnit, type Unit } from "./units.ts";

/** A "kubelet" starts the static pods, through a "runtime". */
export type Role = "runtime" | "kubelet" | "apiserver" | "balancer";

type Row = {
  /** Also the name of its unit, static pod and executable, unless `unit` or `command` overrides it. */
  readonly name: string;
  readonly role: Role;
  readonly unit?: string;
  readonly command?: RegExp;
  /** The file that operators edit, if it is not the unit or the manifest. */
  readonly settings?: string;
  /** A runtime counts if this is in the kubelet's endpoint, and a balancer if this is in its settings. */
  readonly mark?: RegExp;
};

const K3S_SETTINGS = "/etc/rancher/k3s/config.yaml";
/** The port itself may be what is wrong, so the name that kubeadm's guide gives to the backend counts too. */
const API_BACKEND = /[: ]6443\b|apiserver|(kube|kubernetes|k8s|k3s)[-_]api/;

/** A program depends on those before it. */
const PROGRAMS: readonly Row[] = [
  { name: "containerd", role: "runtime", settings: "/etc/containerd/config.toml", mark: /containerd|^$/ },
  { name: "crio", role: "runtime", settings: "/etc/crio/crio.conf", mark: /crio/ },
  { name: "dockerd", role: "runtime", unit: "docker", settings: "/etc/docker/daemon.json", mark: /docker/ },
  { name: "cri-dockerd", role: "runtime", unit: "cri-docker", mark: /cri-docker/ },
  { name: "kubelet", role: "kubelet", settings: "/var/lib/kubelet/config.yaml" },
  {
    name: "rke2",
    role: "kubelet",
    unit: "rke2-server",
    command: /^(\S*\/)?rke2 server\b/,
    settings: "/etc/rancher/rke2/config.yaml",
  },
  { name: "kube-apiserver", role: "apiserver" },
  { name: "k3s", role: "apiserver", command: /^(\S*\/)?k3s[ -]server\b/, settings: K3S_SETTINGS },
  { name: "haproxy", role: "balancer", settings: "/etc/haproxy/haproxy.cfg", mark: API_BACKEND },
  { name: "nginx", role: "balancer", settings: "/etc/nginx/nginx.conf", mark: API_BACKEND },
  {
    name: "keepalived",
    role: "balancer",
    settings: "/etc/keepalived/keepalived.conf",
    mark: /virtual_ipaddress/,
  },
  { name: "kube-vip", role: "balancer" },
];

export type Program = {
  readonly name: string;
  readonly role: Role;
  /** Either systemd runs it as this unit, or the kubelet runs it from this manifest. */
  readonly unit?: string;
  readonly manifest?: string;
  /** The file in which its settings are changed. */
  readonly settings: string;
  /** Only those of an API server are read. They may contain passwords. */
  readonly flags?: Flags | undefined;
  /** As written in its manifest, such as "512Mi". */
  readonly memoryLimit?: string | undefined;
  readonly defects: readonly Defect[];
  /** Absent if it does not run. */
  readonly pid?: number | undefined;
};

/** Empty unless the machine is set up to run an API server, or etcd as a static pod. */
export async function findPrograms(files: MachineFiles): Promise<Program[]> {
  const units = new UnitFiles(files);
  const found = (await Promise.all(PROGRAMS.map((row) => programOf(row, units)))).flat();
  const hasPods = found.some(({ manifest }) => manifest !== undefined) || files.exists(KUBEADM_MANIFEST);
  const hasKubelet = hasPods && found.some(({ name }) => name === "kubelet");
  if (!hasKubelet && !found.some(({ name, role }) => role === "apiserver" || name === "rke2")) return [];
  return found.filter(({ name, role }) => hasKubelet || (role !== "runtime" && name !== "kubelet"));
}

async function programOf(row: Row, units: UnitFiles): Promise<Program[]> {
  const { files } = units;
  const { name, role, command } = row;
  const unitName = `${row.unit ?? name}.service`;
  const pidOf = (executable = name, user?: string): number | undefined =>
    nodeProcesses(
      (words) =>
        // A script is an argument of its interpreter, and nginx has a colon in its title.
        command === undefined
          ? [name, executable].includes(basename(words[0]!.split(/[ :]/)[0]!)) || words[1] === executable
          : command.test(words.join(" ")),
      { users: files.userIds(user), isUnit: (each) => each === unitName },
    )[0];
  const pod = role === "apiserver" || role === "balancer" ? await staticPodOf(name, files) : undefined;
  if (pod !== undefined) return [{ name, role, ...pod, settings: pod.manifest, pid: pidOf("\0") }];
  const unit = readUnit(unitName, units);
  if (unit === undefined || command?.test(unit.words.join(" ")) === false) return [];
  const pid = pidOf(unit.words[0], unit.user);
  // kubeadm works with a kubelet that was started and never enabled, until the next reboot.
  const isMeant = pid !== undefined || units.isEnabled(unitName) || !["balancer", "apiserver"].includes(role);
  if (!isUsed(row, units) || !(isMeant || (role === "apiserver" && isSoleCluster(files)))) return [];
  const settings = row.settings ?? unit.paths[0]!;
  const flags =
    role !== "apiserver" ? undefined : name === "k3s" ? await k3sFlags(unit, files) : flagsIn(unit.words);
  const memoryLimit = unit.memoryLimit === "infinity" ? undefined : unit.memoryLimit;
  const defects = [...unit.defects];
  if (name === "k3s") defects.push(...k3sKeyDefects(flags!, files));
  return [{ name, role, unit: unitName, settings, flags, memoryLimit, defects, pid }];
}

/** k3s writes a missing file again, from its datastore. */
function k3sKeyDefects(flags: Flags, files: MachineFiles): Defect[] {
  const folder = `${flags["data-dir"] ?? "/var/lib/rancher/k3s"}/server/tls`;
  return files
    .names(folder)
    .filter((name) => /(-ca|^service)\.(crt|key)$/.test(name))
    .flatMap((name) => keyFileDefects(`${folder}/${name}`, "data-dir", files));
}

/** A unit of k3s that is stopped and disabled is a leftover if the machine has since become a node of kubeadm. */
function isSoleCluster(files: MachineFiles): boolean {
  return !files.exists("/etc/kubernetes/kubelet.conf");
}

async function staticPodOf(name: string, files: MachineFiles) {
  const pod = await readStaticPod(name, files);
  const manifest = `/etc/kubernetes/manifests/${name}.yaml`;
  // kubeadm writes these two manifests together.
  const isMissing =
    name === "kube-apiserver" && files.names("/etc/kubernetes/manifests").includes("kube-scheduler.yaml");
  if (pod !== undefined || !isMissing) return pod;
  const remedy = `put ${manifest} back. If it is lost, \`kubeadm init phase control-plane apiserver --config FILE\` writes it again.`;
  return {
    manifest,
    defects: [{ reason: "manifest-missing", text: `${manifest} does not exist`, remedy }] as const,
  };
}

function isUsed({ role, mark, settings }: Row, units: UnitFiles): boolean {
  const { files } = units;
  if (mark === undefined) return true;
  if (role === "balancer") return mark.test(files.text(settings!) ?? "");
  const texts = ["kubeadm-flags.env", "instance-config.yaml", "config.yaml"].map(
    (name) => files.text(`/var/lib/kubelet/${name}`) ?? "",
  );
  const all = [...texts, ...(readUnit("kubelet.service", units)?.words ?? [])].join("\n");
  return mark.test(/(?:runtime-endpoint=|RuntimeEndpoint: )"?([^\s"]+)/.exec(all)?.[1] ?? "");
}

/** The command line overrides the variables, and those override the configuration files. */
async function k3sFlags({ words, variables }: Unit, files: MachineFiles): Promise<Flags> {
  const folder = `${K3S_SETTINGS}.d`;
  const paths = [K3S_SETTINGS, ...files.names(folder).map((name) => `${folder}/${name}`)];
  const configs = await Promise.all(
    paths.map((path) => files.yaml(path, (config: object | null) => Object.entries(config ?? {}))),
  );
  const set = Object.entries(variables)
    .filter(([name]) => name.startsWith("K3S_"))
    .map(([name, value]) => [name.replace(/^K3S_/, "").toLowerCase().replaceAll("_", "-"), value]);
  const pairs = [...configs.flatMap((entries) => entries ?? []), ...set];
  return { ...Object.fromEntries(pairs.map(([name, value]) => [name, String(value)])), ...flagsIn(words) };
}

export type Datastore =
  | { readonly kind: "etcd"; readonly endpoints: readonly string[]; readonly files: TlsFiles }
  | { readonly kind: "SQLite"; readonly path: string }
  /** `address` is the URL without its login, path and options. */
  | { readonly kind: "SQL"; readonly address: string };

/** Where an API server keeps its objects. Undefined for the etcd inside k3s, or if the settings cannot be read. */
export function datastoreOf({ name, flags }: Program, files: MachineFiles): Datastore | undefined {
  if (flags === undefined) return undefined;
  const prefix = name === "k3s" ? "datastore" : "etcd";
  const given = flags[name === "k3s" ? "datastore-endpoint" : "etcd-servers"] ?? "";
  if (/^(postgres(ql)?|mysql|nats):/.test(given))
    return {
      kind: "SQL",
      address: given.replace(/^(\w+:\/\/).*@/s, "$1").replace(/(?<!\/)[/?](?!\/).*/, ""),
    };
  const endpoints = given.split(",").filter((url) => /^https?:/.test(url));
  const file = (what: string): string => flags[`${prefix}-${what}file`] ?? "";
  if (endpoints.length > 0)
    return { kind: "etcd", endpoints, files: { cacert: file("ca"), cert: file("cert"), key: file("key") } };
  const folder = `${flags["data-dir"] ?? "/var/lib/rancher/k3s"}/server/db`;
  const isEmbedded =
    files.exists(`${folder}/etcd/config`) || "server" in flags || flags["cluster-init"] === "true";
  return name === "k3s" && !isEmbedded ? { kind: "SQLite", path: `${folder}/state.db` } : undefined;
}
