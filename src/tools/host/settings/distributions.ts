// Finds members that a distribution or a package starts without a manifest or unit of their own.
import { hostname } from "node:os";
import { resolve } from "node:path";
import { nodeProcesses } from "../../../node/host/processes.ts";
import type { Launch } from "./flags.ts";
import type { MachineFiles } from "./machine-files.ts";
import type { Distribution, Flags } from "./member-settings.ts";
import { shellWordsIn } from "./shell-script.ts";
import { KUBEADM_ASIDE, KUBEADM_MANIFEST } from "./static-pods.ts";
import { variablesIn } from "./systemd/syntax.ts";
import type { UnitFiles } from "./systemd/unit-files.ts";
import { unitDataDirectory } from "./units.ts";

/** Where packages and installers configure etcd. */
const SERVICE_FILES = [
  "/etc/default/etcd",
  "/etc/etcd/etcd.conf",
  "/etc/etcd.env",
  "/etc/etcd/etcd.conf.yml",
];
const SNAP = "/var/snap/microk8s";

function launch(
  distribution: Distribution,
  source: string,
  unit: string,
  args: readonly string[],
  more: Partial<Launch["origin"]> = {},
): Launch {
  return {
    origin: { kind: "file", source, distribution, unit, log: { kind: "unit", name: unit }, ...more },
    args,
    variables: {},
    hostPath: (path) => resolve("/", path),
  };
}

export function serviceLaunches(files: MachineFiles): Launch[] {
  return SERVICE_FILES.flatMap((path) => {
    const text = files.text(path);
    if (text === undefined) return [];
    // Without a unit, an init script probably gives this file to a shell.
    const variables = path.endsWith(".yml")
      ? { ETCD_CONFIG_FILE: path }
      : variablesIn(text.replace(/^[ \t]*export +/gm, ""));
    return {
      ...launch("systemd", path, "etcd.service", [], {
        file: { path, form: "environment" },
        flagFiles: [path],
      }),
      variables,
    };
  });
}

/**
 * k3s and RKE2 both write etcd's configuration at each start. k3s runs etcd inside its own process, RKE2 as a static
 * pod.
 */
export async function rancherLaunches(name: "k3s" | "rke2", units: UnitFiles): Promise<Launch[]> {
  const { files } = units;
  const unit = name === "k3s" ? "k3s.service" : "rke2-server.service";
  const top =
    unitDataDirectory(unit, units) ??
    (await files.yaml(`/etc/rancher/${name}/config.yaml`, (config: Flags | null) => config?.["data-dir"])) ??
    `/var/lib/rancher/${name}`;
  const source = `${top}/server/db/etcd/config`;
  if (!files.exists(source)) return [];
  const [pid] = nodeProcesses((args) => /^(\S*\/)?k3s[ -]server\b/.test(args.join(" ")));
  const more = name === "k3s" ? { pid } : ({ log: { kind: "static-pod" } } as const);
  return [launch(name, source, unit, ["--config-file", source], more)];
}

export function microk8sLaunches(files: MachineFiles): Launch[] {
  const path = `${SNAP}/current/args/etcd`;
  const text = files.text(path);
  // The file also exists if MicroK8s uses dqlite.
  const isOff = ["no-etcd", "ha-cluster"].some((lock) => files.exists(`${SNAP}/current/var/lock/${lock}`));
  if (text === undefined || isOff) return [];
  const args = shellWordsIn(text.replace(/^[ \t]*#.*/gm, "").replace(/\s/g, " "), {
    SNAP_DATA: `${SNAP}/current`,
    SNAP_COMMON: `${SNAP}/common`,
    DEFAULT_INTERFACE_IP_ADDR: "127.0.0.1",
  });
  return [
    launch("microk8s", path, "snap.microk8s.daemon-etcd.service", args, {
      file: { path, form: "arguments" },
      flagFiles: [path],
    }),
  ];
}

/** k0s computes etcd's flags at each start and does not store them. */
export function k0sLaunches(units: UnitFiles): Launch[] {
  const { files } = units;
  const unit = "k0scontroller.service";
  const top = unitDataDirectory(unit, units) ?? "/var/lib/k0s";
  if (!files.exists(`${top}/pki/etcd/server.crt`) && !files.exists(`${top}/etcd/member`)) return [];
  return [launch("k0s", top, unit, usualArgs(`${top}/etcd`, `${top}/pki/etcd`), { isAssumed: true })];
}

/** Detects a kubeadm node whose manifest was deleted, or moved to an unknown location. */
export function kubeadmRemains(files: MachineFiles): Launch[] {
  const pki = "/etc/kubernetes/pki/etcd";
  if (!files.exists(`${pki}/server.crt`) || !files.exists("/var/lib/etcd/member")) return [];
  return [
    launch("kubeadm", pki, "kubelet.service", usualArgs("/var/lib/etcd", pki), {
      isAssumed: true,
      log: { kind: "static-pod" },
      pod: { manifest: KUBEADM_MANIFEST, aside: KUBEADM_ASIDE },
      defects: [{ reason: "manifest-missing", text: `${KUBEADM_MANIFEST} does not exist` }],
    }),
  ];
}

function usualArgs(data: string, pki: string): string[] {
  const tls = (prefix: string, name: string): string[] => [
    `--${prefix}cert-file=${pki}/${name}.crt`,
    `--${prefix}key-file=${pki}/${name}.key`,
    `--${prefix}trusted-ca-file=${pki}/ca.crt`,
  ];
  return [
    `--name=${hostname()}`,
    `--data-dir=${data}`,
    "--listen-client-urls=https://127.0.0.1:2379",
    ...tls("", "server"),
    ...tls("peer-", "peer"),
  ];
}
