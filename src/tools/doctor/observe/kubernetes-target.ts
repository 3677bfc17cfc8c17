// Decides whether to observe a Kubernetes API server, etcd, or both, and whether AWS runs the cluster. A
// kubeconfig that was only found by chance must not mix another cluster into the diagnosis of the requested
// etcd.

import { existsSync } from "node:fs";
import { sh } from "../../../base/shell.ts";
import { userEnvironment } from "../../../node/process/node-variables.ts";
import type { Environment } from "../../../node/programs.ts";
import { dial } from "../../host/cluster/dial.ts";
import type { EksCluster } from "../facts/eks-facts.ts";
import type { Gap } from "../model/observation.ts";
import { providerToken } from "./collect/kubernetes/auth-provider.ts";
import {
  type EksAsked,
  eksInKubeconfig,
  eksNamed,
  isEks,
  isSameCluster,
} from "./collect/kubernetes/eks-cluster.ts";
import {
  ADMIN_KUBECONFIGS,
  findKubeconfig,
  type KubeAccess,
  type KubeSource,
  leadsElsewhere,
  readContexts,
  readKubeconfig,
} from "./collect/kubernetes/kubeconfig.ts";
import { ownClock } from "./collect/own-delay.ts";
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
  /** The cluster of the kubeconfig, if AWS may run it. */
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
  environment: Environment = userEnvironment(),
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
  const kubernetes = { ...source, ...(server && { server }), ...(admin && { isFound: true }) };
  if (by === "named" || by === "machine")
    return { etcd: !hasNoEtcd, kubernetes, ...(admin && { isAdmin: true }) };
  if (!isNamed) {
    const local = await ownClock.retryIfStalled(LOCAL_MILLIS, (millis) => dial(target.endpoints[0]!, millis));
    if (local.isOpen) return { etcd: true };
  }
  const config = await readKubeconfig(kubernetes, environment);
  if ("problem" in config) return { etcd: false, kubernetes };
  // Renews the token before the user's command starts, which would use the same refresh token.
  if (config.access.provider !== undefined) await providerToken(config.access, environment);
  const eks = eksInKubeconfig(config.access);
  return { etcd: false, kubernetes, ...(eks && { eks }) };
}

/** A kubeconfig that the operator has named on a control-plane node may be that of another cluster. */
export async function isOfThisMachine(
  { kubernetes }: Scope,
  { kubeconfig, context, root = "" }: KubernetesAsked,
): Promise<boolean> {
  if (kubernetes === undefined || !(kubeconfig || context || kubernetes.server)) return true;
  const path = ADMIN_KUBECONFIGS.map((path) => root + path).find((path) => existsSync(path));
  if (path === undefined) return false;
  const admin = {
    paths: [path],
    foundBy: path,
    context: "",
    kubectlFlag: "",
  };
  return "access" in (await readKubeconfig(admin)) && !(await leadsElsewhere(kubernetes, admin));
}

/** The contexts that the flags allow, the current one first. */
export async function contextsFor(
  asked: KubernetesAsked,
  environment: Environment = userEnvironment(),
): Promise<KubeAccess[]> {
  const source = findKubeconfig(asked, environment);
  const all = source === undefined ? [] : await readContexts(source, environment);
  return all.filter(({ context }) => asked.context === "" || context === asked.context);
}

/** Judges by names, which another account may use as well. */
export function mayLeadTo(access: KubeAccess, { name, region, account }: EksAsked): boolean {
  const found = eksInKubeconfig(access);
  const inArn = eksNamed(access.cluster).account;
  const isOfAccount = account === undefined || inArn === undefined || inArn === account;
  return found?.name === name && (region === "" || found.region === region) && isOfAccount;
}

/** Chooses the context that leads to the cluster of --eks. `cluster` is what AWS has said about it. */
export function eksTarget(
  named: EksAsked,
  asked: KubernetesAsked,
  contexts: readonly KubeAccess[],
  cluster: EksCluster | undefined,
): EksFound {
  const foundBy = "--eks";
  const { name, region } = named;
  const leading =
    contexts.find((access) =>
      cluster ? isSameCluster(cluster, access) : isEks(access) && mayLeadTo(access, named),
    ) ??
    // The operator's own choice counts, unless it is known to be another cluster.
    (asked.kubeconfig === "" || (contexts[0] && isEks(contexts[0])) ? undefined : contexts[0]);
  const kubeconfig =
    asked.context === "" && (asked.kubeconfig === "" || contexts.length > 0)
      ? leading?.source
      : findKubeconfig(asked);
  if (kubeconfig !== undefined) return { foundBy, kubeconfig };
  const where = region === "" ? [] : [sh` --region ${region}`];
  const gap = {
    what: "controllers, webhooks and objects of the cluster",
    why: `no context of the kubeconfig leads to ${name}`,
    advice: `add one, which the printed kubectl commands need as well: ${sh`aws eks update-kubeconfig --name ${name}${where}`}`,
  };
  return { foundBy, gaps: [gap] };
}
