// Finds the kubeconfig that kubectl would use, and returns the API server and the credentials of one of its contexts.
// Starts no plugin and opens no connection.

import { existsSync } from "node:fs";
import { delimiter, join, resolve } from "node:path";
import { errorText } from "../../../../../base/error-text.ts";
import { sh } from "../../../../../base/shell.ts";
import { otherWriters, privilegedUsers, type Writer } from "../../../../../node/host/file-trust.ts";
import { unlessRefused } from "../../../../../node/host/unless-refused.ts";
import { userEnvironment } from "../../../../../node/process/node-variables.ts";
import { type Environment, trustedProgram } from "../../../../../node/programs.ts";
import type { Gap } from "../../../model/observation.ts";
import { textOf } from "./fields.ts";
import { type ClusterAccess, clusterAccess } from "./kubeconfig-access.ts";
import { type Entry, KubeconfigError, loadKubeconfig, type Merged } from "./kubeconfig-files.ts";
import type { Kubectl } from "./kubectl.ts";

export type KubeSource = {
  readonly paths: readonly string[];
  /** "--kubeconfig", "KUBECONFIG", or the file's path. */
  readonly foundBy: string;
  /** "" = the current context. */
  readonly context: string;
  /** The value for kubectl's --kubeconfig; "" if kubectl finds the file by itself. */
  readonly kubectlFlag: string;
  /** kubectl's --server, which replaces the address of the context. */
  readonly server?: string;
  /** The doctor has found the file, and passes it to kubectl as if the operator had named it. */
  readonly isFound?: boolean;
};

export type KubeAccess = ClusterAccess & {
  readonly source: KubeSource;
  readonly context: string;
  /** The name of the context's cluster in the kubeconfig. */
  readonly cluster: string;
  /** `kubectl --context=…`: the start of commands that reach this API server. */
  readonly kubectl: string;
};

/** The administrator's kubeconfig on control-plane nodes of kubeadm, k3s and RKE2. */
export const ADMIN_KUBECONFIGS = [
  "/etc/kubernetes/admin.conf",
  "/etc/rancher/k3s/k3s.yaml",
  "/etc/rancher/rke2/rke2.yaml",
  "/var/lib/k0s/pki/admin.conf",
  "/var/snap/microk8s/current/credentials/client.config",
  "/etc/kubernetes/static-pod-resources/kube-apiserver-certs/secrets/node-kubeconfigs/localhost.kubeconfig",
] as const;

/**
 * The kubeconfig that kubectl would use, otherwise the administrator's on a control-plane node. Undefined if
 * there is neither and no context was requested.
 */
export function findKubeconfig(
  asked: { readonly kubeconfig: string; readonly context: string },
  environment: Environment = process.env,
): KubeSource | undefined {
  const { kubeconfig, context } = asked;
  if (kubeconfig !== "")
    return { paths: [kubeconfig], foundBy: "--kubeconfig", context, kubectlFlag: resolve(kubeconfig) };
  const listed = (environment["KUBECONFIG"] ?? "").split(delimiter).filter((path) => path !== "");
  if (listed.length > 0) return { paths: listed, foundBy: "KUBECONFIG", context, kubectlFlag: "" };
  const own = join(environment["HOME"] ?? "/", ".kube", "config");
  const admin = ADMIN_KUBECONFIGS.find((path) => existsSync(path));
  if (!existsSync(own) && admin !== undefined)
    return { paths: [admin], foundBy: admin, context, kubectlFlag: admin };
  // If a context was requested, the missing file must be reported as an error.
  if (!existsSync(own) && context === "") return undefined;
  return { paths: [own], foundBy: own, context, kubectlFlag: "" };
}

/** Finding the line of each means parsing the file again. */
const IGNORED_FIELDS_MAX = 3;

type Usable = { readonly access: KubeAccess; readonly notes: readonly Gap[] };

export async function readKubeconfig(
  source: KubeSource,
  environment: Environment = userEnvironment(),
): Promise<Usable | { readonly problem: Gap }> {
  try {
    return accessOf(await load(source, environment), source);
  } catch (error) {
    if (error instanceof KubeconfigError) return problem(error.message, error.advice);
    return problem(errorText(error), "check the file, or name another one with --kubeconfig");
  }
}

/**
 * Returns a less privileged user who can change a kubeconfig that the doctor has found. A kubeconfig that the operator
 * has named is trusted, as kubectl trusts it.
 */
export function foreignWriter(
  { paths, foundBy, isFound }: KubeSource,
  users: readonly number[] = [],
): Writer | undefined {
  return isFound || foundBy === paths[0]
    ? otherWriters(paths[0]!, [...privilegedUsers(), ...users])[0]
    : undefined;
}

export function isOtherCluster(one: KubeAccess, other: KubeAccess): boolean {
  return one.server !== other.server && !(one.tls.ca && other.tls.ca?.equals(one.tls.ca));
}

/** The kubectl that may be given this kubeconfig. */
export function kubectlFor(source: KubeSource, environment: Environment): Kubectl | undefined {
  const program = foreignWriter(source) ? undefined : trustedProgram("kubectl", environment);
  return program === undefined ? undefined : { program, environment };
}

/** Whether two kubeconfigs belong to different clusters. False if either cannot be read. */
export async function leadsElsewhere(source: KubeSource, from: KubeSource): Promise<boolean> {
  const [one, other] = await Promise.all([readKubeconfig(source), readKubeconfig(from)]);
  return "access" in one && "access" in other && isOtherCluster(one.access, other.access);
}

/** The usable contexts, the current one first. Reading the chosen context reports why the others are missing. */
export async function readContexts(source: KubeSource, environment: Environment): Promise<KubeAccess[]> {
  const merged = await load(source, environment).catch(() => undefined);
  if (merged === undefined) return [];
  return [...new Set([merged.current, ...merged.contexts.keys()])].flatMap(
    (context) => unlessRefused(() => accessOf(merged, { ...source, context }).access) ?? [],
  );
}

/** A kubeconfig, or its credential plugin, that cannot be used. */
export function problem(why: string, advice: string): { readonly problem: Gap } {
  return { problem: { what: "the Kubernetes API server", why, advice } };
}

async function load(source: KubeSource, environment: Environment): Promise<Merged> {
  const { paths, foundBy } = source;
  // kubectl skips files of KUBECONFIG that do not exist, but not the one of --kubeconfig.
  const present = paths.filter((path) => existsSync(path));
  if (present.length === 0)
    throw new KubeconfigError(
      `${paths.join(", ")} does not exist`,
      foundBy === paths[0] ? "name one with --kubeconfig" : `check ${foundBy}`,
    );
  return await loadKubeconfig(present, foreignWriter(source), kubectlFor(source, environment));
}

function accessOf(merged: Merged, source: KubeSource): Usable {
  const contexts = [...merged.contexts.keys()];
  const context = source.context || merged.current || (contexts.length === 1 ? contexts[0]! : "");
  const listed = contexts.slice(0, 20).join(", ");
  const chosen = merged.contexts.get(context);
  if (chosen === undefined)
    throw new KubeconfigError(
      `the kubeconfig has no ${context ? `context "${context}"` : `current context (${source.foundBy})`}`,
      listed === "" ? "name another file with --kubeconfig" : `choose one with --context: ${listed}`,
    );
  const name = textOf(chosen.fields, "cluster");
  const cluster = merged.clusters.get(name);
  if (cluster === undefined)
    throw new KubeconfigError(
      `${chosen.where("context", "cluster")}: context "${context}" names no cluster with a valid server`,
      "look at `kubectl config view`, or choose another one with --context",
    );
  const user = merged.users.get(textOf(chosen.fields, "user")) ?? { ...cluster, fields: {}, unknown: [] };
  const access = { ...clusterAccess(cluster, user, source.server), source, context, cluster: name };
  const notes = [chosen, cluster, user].flatMap(ignoredFields);
  const { server, tls, token, headers, exec, provider } = access;
  if (server.startsWith("https:") && !(tls.cert || token || headers?.["authorization"] || exec || provider))
    notes.push({
      what: "what only a user may read",
      why: `${chosen.where("context", "user")}: the context has no credentials, so kubectl asks for a user name`,
      advice: "correct its user, or choose another context with --context",
    });
  if (source.context === "" && contexts.length > 1)
    notes.push({
      what: `other contexts of the kubeconfig (${contexts.length - 1})`,
      why: `only the current one was looked at, "${context}"`,
      advice: "choose another one with --context NAME",
    });
  return { access: { ...access, kubectl: kubectlOf(source, context) }, notes };
}

function kubectlOf({ kubectlFlag }: KubeSource, context: string): string {
  const file = kubectlFlag === "" ? [] : [sh` --kubeconfig=${kubectlFlag}`];
  return sh`kubectl${file} --context=${context}`;
}

/** kubectl ignores a field that it does not know, too, but a newer one may know it. */
function ignoredFields({ unknown, where }: Entry): Gap[] {
  return unknown.slice(0, IGNORED_FIELDS_MAX).map((path) => ({
    what: `the field at ${where(...path)}`,
    why: "the doctor does not know it, and has ignored it",
    advice: "check its spelling and its indentation",
  }));
}
