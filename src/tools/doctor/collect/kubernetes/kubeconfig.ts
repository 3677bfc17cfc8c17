// Reads kubeconfig files like kubectl: several files are merged, the first entry with a name counts, and
// paths are relative to their file. Returns the API server and the credentials. Starts no plugin and opens no
// connection.

import { existsSync } from "node:fs";
import { delimiter, dirname, join, resolve } from "node:path";
import { errorText } from "../../../../base/error-text.ts";
import { sh } from "../../../../base/shell.ts";
import { parseYaml } from "../../../../config/yaml-text.ts";
import { otherWriters, privilegedUsers, type Writer, writerText } from "../../../../node/host/file-trust.ts";
import { unlessRefused } from "../../../../node/host/unless-refused.ts";
import { readFileOrOwnPipe, readRegularFile } from "../../../../node/read-text.ts";
import type { Gap } from "../../observation.ts";
import { asFields, asList, type Fields, textOf, valueAt } from "./fields.ts";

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
};

export type KubeAccess = {
  readonly server: string;
  readonly context: string;
  readonly contexts: readonly string[];
  /** `kubectl --context=…`: the start of commands that reach this API server. */
  readonly kubectl: string;
  readonly tls: KubeTls;
  readonly token?: string;
  readonly exec?: ExecPlugin;
  /** "" = as the environment says. */
  readonly proxy: string;
};

export type KubeTls = {
  readonly ca?: Buffer;
  readonly cert?: Buffer;
  readonly key?: Buffer;
  readonly serverName?: string;
  readonly insecureSkipVerify: boolean;
};

export type ExecPlugin = {
  readonly apiVersion: string;
  readonly command: string;
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  readonly installHint: string;
  /** Names the less privileged user who can change the plugin's command. If this is set, the plugin is never run. */
  readonly distrust?: string;
  readonly isInteractive: boolean;
  /** Information about the cluster for the plugin, if the kubeconfig asks for it. */
  readonly cluster?: Readonly<Record<string, unknown>>;
};

export type Environment = Readonly<Record<string, string | undefined>>;

/** An entry, and the directory to which its paths are relative. */
type Entry = { readonly fields: Fields; readonly folder: string; readonly writer?: Writer | undefined };
type Merged = {
  readonly clusters: Map<string, Entry>;
  readonly users: Map<string, Entry>;
  readonly contexts: Map<string, Entry>;
  current: string;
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

type Usable = { readonly access: KubeAccess; readonly notes: readonly Gap[] };

export function readKubeconfig(source: KubeSource): Usable | { readonly problem: Gap } {
  try {
    return accessOf(mergeFiles(source), source);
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
  { paths, foundBy }: Pick<KubeSource, "paths" | "foundBy">,
  users: readonly number[] = [],
): Writer | undefined {
  return foundBy === paths[0] ? otherWriters(foundBy, [...privilegedUsers(), ...users])[0] : undefined;
}

export function isOtherCluster(one: KubeAccess, other: KubeAccess): boolean {
  return one.server !== other.server && !(one.tls.ca && other.tls.ca?.equals(one.tls.ca));
}

/** Whether two kubeconfigs belong to different clusters. False if either cannot be read. */
export function leadsElsewhere(source: KubeSource, from: KubeSource): boolean {
  const [one, other] = [readKubeconfig(source), readKubeconfig(from)];
  return "access" in one && "access" in other && isOtherCluster(one.access, other.access);
}

/** The contexts that name a cluster. */
export function readContexts(source: KubeSource): KubeAccess[] {
  const merged = unlessRefused(() => mergeFiles(source));
  // Reading the chosen context reports the reason.
  if (merged === undefined) return [];
  return [...merged.contexts.keys()].flatMap(
    (context) => unlessRefused(() => accessOf(merged, { ...source, context }).access) ?? [],
  );
}

class KubeconfigError extends Error {
  readonly advice: string;
  constructor(message: string, advice: string) {
    super(message);
    this.advice = advice;
  }
}

/** A kubeconfig, or its credential plugin, that cannot be used. */
export function problem(why: string, advice: string): { readonly problem: Gap } {
  return { problem: { what: "the Kubernetes API server", why, advice } };
}

function mergeFiles({ paths, foundBy }: KubeSource): Merged {
  const merged: Merged = { clusters: new Map(), users: new Map(), contexts: new Map(), current: "" };
  // kubectl skips files of KUBECONFIG that do not exist, but not the one of --kubeconfig.
  const present = paths.filter((path) => existsSync(path));
  if (present.length === 0)
    throw new KubeconfigError(
      `${paths.join(", ")} does not exist`,
      foundBy === paths[0] ? "name one with --kubeconfig" : `check ${foundBy}`,
    );
  for (const path of present) {
    const origin = { folder: dirname(resolve(path)), writer: foreignWriter({ paths, foundBy }) };
    const content = parseFile(path);
    merged.current ||= textOf(content, "current-context");
    for (const kind of ["cluster", "user", "context"] as const)
      for (const item of asList(content, `${kind}s`)) {
        const [entries, name] = [merged[`${kind}s`], textOf(item, "name")];
        if (!entries.has(name)) entries.set(name, { fields: asFields(valueAt(item, kind)), ...origin });
      }
  }
  return merged;
}

function parseFile(path: string): unknown {
  const content = readFileOrOwnPipe(path).toString();
  try {
    return parseYaml(content);
  } catch (error) {
    // Keep only the first line of the message: the next ones quote the file, which may hold a token.
    const why = errorText(error).split("\n")[0]!;
    throw new KubeconfigError(`${path} is not valid YAML: ${why}`, "fix the file: kubectl refuses it, too");
  }
}

function accessOf(merged: Merged, source: KubeSource): Usable {
  const contexts = [...merged.contexts.keys()];
  const context = source.context || merged.current || (contexts.length === 1 ? contexts[0]! : "");
  const listed = contexts.slice(0, 20).join(", ");
  if (context === "")
    throw new KubeconfigError(
      `the kubeconfig has no current context (${source.foundBy})`,
      listed === "" ? "name another file with --kubeconfig" : `choose one with --context: ${listed}`,
    );
  const chosen = merged.contexts.get(context)?.fields;
  if (chosen === undefined)
    throw new KubeconfigError(
      `the kubeconfig has no context "${context}"`,
      `choose one with --context: ${listed}`,
    );
  const cluster = merged.clusters.get(textOf(chosen, "cluster"));
  const server = cluster === undefined ? "" : (source.server ?? textOf(cluster.fields, "server"));
  if (cluster === undefined || !/^https?:\/\/./.test(server) || !URL.canParse(server))
    throw new KubeconfigError(
      `context "${context}" names no cluster with a valid server`,
      "look at `kubectl config view`, or choose another one with --context",
    );
  // Like kubectl, send no credentials to a --server without TLS.
  const named = source.server?.startsWith("http:") ? undefined : merged.users.get(textOf(chosen, "user"));
  const user = named ?? { fields: {}, folder: cluster.folder };
  const access: KubeAccess = {
    server: server.replace(/(?<!\/)\/+$/, ""),
    context,
    contexts,
    kubectl: kubectlOf(source, context),
    tls: tlsOf(cluster, user),
    ...tokenOf(user),
    ...execOf(user, cluster),
    proxy: textOf(cluster.fields, "proxy-url"),
  };
  return { access, notes: notesOf(access, source) };
}

function kubectlOf({ kubectlFlag }: KubeSource, context: string): string {
  const file = kubectlFlag === "" ? [] : [sh` --kubeconfig=${kubectlFlag}`];
  return sh`kubectl${file} --context=${context}`;
}

function notesOf({ context, contexts }: KubeAccess, { context: asked }: KubeSource): Gap[] {
  if (contexts.length < 2 || asked !== "") return [];
  const what = `other contexts of the kubeconfig (${contexts.length - 1})`;
  const why = `only the current one was looked at, "${context}"`;
  return [{ what, why, advice: "choose another one with --context NAME" }];
}

function tlsOf(cluster: Entry, user: Entry): KubeTls {
  const ca = material(cluster, "certificate-authority");
  const cert = material(user, "client-certificate");
  const key = material(user, "client-key");
  const serverName = textOf(cluster.fields, "tls-server-name");
  return {
    ...(ca === undefined ? {} : { ca }),
    ...(cert === undefined || key === undefined ? {} : { cert, key }),
    ...(serverName === "" ? {} : { serverName }),
    insecureSkipVerify: cluster.fields["insecure-skip-tls-verify"] === true,
  };
}

/** `NAME-data` in base64 wins over the file `NAME`. */
function material({ fields, folder, writer }: Entry, name: string): Buffer | undefined {
  const data = textOf(fields, `${name}-data`);
  if (data !== "") return Buffer.from(data, "base64");
  const path = textOf(fields, name);
  if (path === "") return undefined;
  return readFor(name === "client-key" ? writer : undefined, resolve(folder, path));
}

/** Another user's kubeconfig must not make root send one of root's secrets to a server of that user's choice. */
function readFor(writer: Writer | undefined, path: string): Buffer {
  const { bytes, status } = readRegularFile(path);
  if (writer === undefined || (writer.by === "owner" && status.uid === writer.status.uid)) return bytes;
  throw new KubeconfigError(
    `${path} is not used, because ${writerText(writer)}`,
    "if you trust that kubeconfig, name it with --kubeconfig",
  );
}

function tokenOf({ fields, folder, writer }: Entry): { readonly token?: string } {
  const path = textOf(fields, "tokenFile");
  // The file takes precedence, because it is renewed.
  const token = path === "" ? textOf(fields, "token") : readFor(writer, resolve(folder, path)).toString();
  return token.trim() === "" ? {} : { token: token.trim() };
}

function execOf({ fields, folder, writer }: Entry, cluster: Entry): { readonly exec?: ExecPlugin } {
  const exec = asFields(fields["exec"]);
  const command = textOf(exec, "command");
  if (command === "") return {};
  const env = asList(exec, "env").map((one) => [textOf(one, "name"), textOf(one, "value")]);
  return {
    exec: {
      apiVersion: textOf(exec, "apiVersion") || "client.authentication.k8s.io/v1",
      command: command.includes("/") ? resolve(folder, command) : command,
      args: asList(exec, "args").map(String),
      env: Object.fromEntries(env) as Record<string, string>,
      ...(writer && { distrust: writerText(writer) }),
      installHint: textOf(exec, "installHint"),
      isInteractive: textOf(exec, "interactiveMode") === "Always",
      ...(exec["provideClusterInfo"] === true ? { cluster: cluster.fields } : {}),
    },
  };
}
