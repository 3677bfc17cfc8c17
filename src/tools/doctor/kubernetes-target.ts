// Decides whether to observe a Kubernetes API server, etcd, or both, and whether AWS runs the cluster. A
// kubeconfig that was only found by chance must not mix another cluster into the diagnosis of the requested
// etcd.

import { existsSync } from "node:fs";
import { sh } from "../../base/shell.ts";
import { dial } from "../host/cluster/dial.ts";
import type { EksAsked } from "./collect/eks/eks.ts";
import { eksInKubeconfig } from "./collect/kubernetes/eks-cluster.ts";
import {
  ADMIN_KUBECONFIGS,
  type Environment,
  findKubeconfig,
  type KubeSource,
  leadsElsewhere,
  readContexts,
  readKubeconfig,
} from "./collect/kubernetes/kubeconfig.ts";
import { ownClock } from "./collect/own-delay.ts";
import type { Gap } from "./observation.ts";
import type { Found } from "./target.ts";

export type KubernetesAsked = {
  readonly kubeconfig: string;
  readonly context: string;
  /** The directory in which the machine's file system is mounted, if it is not this one. */
  readonly root?: string;
  /** Set if the user's command is kubectl, with its --server if it has one. */
  readonly kubectl?: { readonly server: string | undefined } | undefined;
};
export type Scope = {
  readonly etcd: boolean;
  readonly kubernetes?: KubeSource;
  /** Set if that is the administrator's kubeconfig of this machine, chosen in place of the user's. */
  readonly isAdmin?: true;
  /** The cluster of the kubeconfig, if AWS runs it. */
  readonly eks?: EksAsked;
};

/** How an EKS cluster was found, and how its API server is reached. */
export type EksFound = {
  /** "--eks", or the source of the kubeconfig. */
  readonly foundBy: string;
  /** Without a kubeconfig for the cluster, only its health pages can be read. */
  readonly kubeconfig?: KubeSource;
  readonly gaps?: readonly Gap[];
};

const LOCAL_MILLIS = 300;

export async function scopeOf(
  { by, target, hasNoEtcd = false }: Found,
  asked: KubernetesAsked,
  environment: Environment = process.env,
): Promise<Scope> {
  const server = asked.kubectl?.server?.replace(/^(?!https?:)/, "https://");
  const isNamed = Boolean(asked.kubeconfig || asked.context || server || (asked.kubectl && by !== "machine"));
  if (!isNamed && (by === "named" || by === "service")) return { etcd: true };
  // On a control-plane node, use the API server of this machine, whatever the user's own kubeconfig says.
  const own = isNamed || by === "guess" ? [] : ADMIN_KUBECONFIGS.map((path) => (asked.root ?? "") + path);
  const admin = own.find((path) => existsSync(path));
  const wanted = admin === undefined ? asked : { kubeconfig: admin, context: "" };
  const source = findKubeconfig(wanted, environment);
  if (source === undefined) return { etcd: !hasNoEtcd };
  const kubernetes = { ...source, ...(server && { server }) };
  if (by === "named" || by === "machine")
    return { etcd: !hasNoEtcd, kubernetes, ...(admin && { isAdmin: true }) };
  if (!isNamed) {
    const local = await ownClock.retryIfStalled(LOCAL_MILLIS, (millis) => dial(target.endpoints[0]!, millis));
    if (local.isOpen) return { etcd: true };
  }
  const config = readKubeconfig(kubernetes);
  const eks = "access" in config ? eksInKubeconfig(config.access) : undefined;
  return { etcd: false, kubernetes, ...(eks === undefined ? {} : { eks }) };
}

/** A kubeconfig that the operator has named on a control-plane node may be that of another cluster. */
export function isOfThisMachine(
  { kubernetes }: Scope,
  { kubeconfig, context, root = "" }: KubernetesAsked,
): boolean {
  if (kubernetes === undefined || !(kubeconfig || context || kubernetes.server)) return true;
  const admin = {
    paths: ADMIN_KUBECONFIGS.map((path) => root + path),
    foundBy: "",
    context: "",
    kubectlFlag: "",
  };
  return "access" in readKubeconfig(admin) && !leadsElsewhere(kubernetes, admin);
}

/** Looks for a context that leads to the cluster of --eks. */
export function eksTarget(
  { name, region }: EksAsked,
  asked: KubernetesAsked,
  environment: Environment = process.env,
): EksFound {
  const foundBy = "--eks";
  const source = findKubeconfig(asked, environment);
  if (source !== undefined && asked.kubeconfig + asked.context !== "") return { foundBy, kubeconfig: source };
  const contexts = source === undefined ? [] : readContexts(source);
  const leading = contexts.find((access) => {
    const found = eksInKubeconfig(access);
    return found?.name === name && (region === "" || found.region === region);
  });
  if (source !== undefined && leading !== undefined)
    return { foundBy, kubeconfig: { ...source, context: leading.context } };
  const where = region === "" ? [] : [sh` --region ${region}`];
  const gap = {
    what: "controllers, webhooks and objects of the cluster",
    why: `no context of the kubeconfig leads to ${name}`,
    advice: `add one, which the printed kubectl commands need as well: ${sh`aws eks update-kubeconfig --name ${name}${where}`}`,
  };
  return { foundBy, gaps: [gap] };
}
