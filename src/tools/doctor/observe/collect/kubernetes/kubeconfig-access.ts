// Derives the address and the credentials from the cluster and the user of a kubeconfig, by the rules of client-go v0.38
// (tools/clientcmd/client_config.go and validation.go). Starts no plugin and opens no connection.
import { resolve } from "node:path";
import { errorText } from "../../../../../base/error-text.ts";
import { writerText } from "../../../../../node/host/file-trust.ts";
import { readRegularFile } from "../../../../../node/read-text.ts";
import { asFields, asList, type Fields, textOf, valueAt } from "./fields.ts";
import { type Entry, KubeconfigError } from "./kubeconfig-files.ts";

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
  readonly cluster?: Fields;
};

export type Headers = Readonly<Record<string, string | string[]>>;

export type ClusterAccess = {
  readonly server: string;
  readonly tls: KubeTls;
  readonly token?: string;
  /** For basic authentication and impersonation. */
  readonly headers?: Headers;
  /** Present only if no other credentials take precedence. */
  readonly exec?: ExecPlugin;
  /** Present only if no other credentials take precedence. `token` is the one that kubectl has saved, or "". */
  readonly provider?: { readonly name: string; readonly token: string };
  /** "" = as the environment says. */
  readonly proxy: string;
};

const CREDENTIAL_PLUGIN = "client.authentication.k8s.io/";

/** `given` is kubectl's --server. */
export function clusterAccess(cluster: Entry, user: Entry, given: string | undefined): ClusterAccess {
  const server = serverOf(cluster, given);
  checkConsistency(cluster, user, server.startsWith("https:"));
  const proxy = textOf(cluster.fields, "proxy-url");
  const headers = impersonationOf(user.fields);
  const tls = tlsOf(cluster, user);
  // kubectl sends no credentials without TLS, but still demands that their files exist.
  if (server.startsWith("http:")) return { server, proxy, tls: { insecureSkipVerify: false }, headers };
  const access = { server, proxy, tls, headers };
  const token = tokenOf(user);
  if (token !== "") return { ...access, token };
  const [name, password] = ["username", "password"].map((field) => textOf(user.fields, field));
  if (name !== "") {
    const authorization = `Basic ${Buffer.from(`${name}:${password}`).toString("base64")}`;
    return { ...access, headers: { ...headers, authorization } };
  }
  if (user.fields["auth-provider"]) return { ...access, provider: providerOf(user.fields["auth-provider"]) };
  return user.fields["exec"] && tls.cert === undefined
    ? { ...access, exec: execOf(user, cluster, access) }
    : access;
}

function serverOf(cluster: Entry, given: string | undefined): string {
  const text = given ?? textOf(cluster.fields, "server");
  // kubectl chooses the scheme before it has looked at the certificates, so an address without one is plain HTTP.
  const hasScheme = /^[a-z][a-z\d+.-]*:\/\//i.test(text);
  const full = hasScheme ? text : `http://${text}`;
  const url = !/\s/.test(text) && URL.canParse(full) ? new URL(full) : undefined;
  if (url === undefined || !/^https?:$/.test(url.protocol) || !(hasScheme || url.pathname === "/"))
    throw new KubeconfigError(
      `${given === undefined ? cluster.where("cluster", "server") : "--server"}: the cluster has no valid server`,
    );
  return (url.protocol + full.slice(url.protocol.length).split(/[?#]/)[0]).replace(/(?<!\/)\/+$/, "");
}

function checkConsistency(cluster: Entry, user: Entry, isSecure: boolean): void {
  const has = ({ fields }: Entry, ...names: string[]): boolean =>
    names.some((name) => Object.keys(fields[name] ?? "").length > 0);
  const hasMaterial = (entry: Entry, name: string): boolean => has(entry, name, `${name}-data`);
  const refuseIf = (isWrong: unknown, path: string, why: string): void => {
    const entry = path.startsWith("cluster") ? cluster : user;
    if (isWrong) throw new KubeconfigError(`${entry.where(...path.split("."))}: ${why}`);
  };
  const refuseBoth = (entry: Entry, kind: string, name: string): void =>
    refuseIf(
      has(entry, name) && has(entry, `${name}-data`),
      `${kind}.${name}`,
      `${name} and ${name}-data exclude each other`,
    );
  refuseBoth(cluster, "cluster", "certificate-authority");
  refuseIf(
    isSecure && cluster.fields["insecure-skip-tls-verify"] && hasMaterial(cluster, "certificate-authority"),
    "cluster.insecure-skip-tls-verify",
    "insecure-skip-tls-verify and a CA exclude each other",
  );
  const proxy = textOf(cluster.fields, "proxy-url");
  refuseIf(
    proxy && !/^(https?|socks5):/i.test(proxy),
    "cluster.proxy-url",
    "proxy-url must use http, https or socks5",
  );
  if (hasMaterial(user, "client-certificate")) {
    refuseBoth(user, "user", "client-certificate");
    refuseBoth(user, "user", "client-key");
    refuseIf(!hasMaterial(user, "client-key"), "user", "the client certificate has no client-key");
  }
  refuseIf(
    has(user, "token")
      ? has(user, "username", "password")
      : isSecure && has(user, "tokenFile") && has(user, "username"),
    "user.token",
    "a token and a password exclude each other",
  );
  refuseIf(
    has(user, "as-uid", "as-groups", "as-user-extra") && !has(user, "as"),
    "user",
    "impersonation needs the field as",
  );
  const { exec } = user.fields;
  if (!exec) return;
  refuseIf(user.fields["auth-provider"], "user.exec", "exec and auth-provider exclude each other");
  for (const name of ["command", "apiVersion"])
    refuseIf(!textOf(exec, name), "user.exec", `exec has no ${name}`);
  const mode =
    textOf(exec, "interactiveMode") || (/\/v1(alpha|beta)1$/.test(textOf(exec, "apiVersion")) && "Never");
  refuseIf(
    !/^(Never|IfAvailable|Always)$/.test(`${mode}`),
    "user.exec",
    "interactiveMode must be Never, IfAvailable or Always",
  );
}

function tlsOf(cluster: Entry, user: Entry): KubeTls {
  const ca = material(cluster, "cluster", "certificate-authority");
  const cert = material(user, "user", "client-certificate");
  const key = cert && material(user, "user", "client-key");
  const serverName = textOf(cluster.fields, "tls-server-name");
  return {
    ...(ca && { ca }),
    ...(cert && key && { cert, key }),
    ...(serverName && { serverName }),
    insecureSkipVerify: cluster.fields["insecure-skip-tls-verify"] === true,
  };
}

function material(entry: Entry, kind: string, name: string): Buffer | undefined {
  const data = textOf(entry.fields, `${name}-data`);
  if (data !== "") return Buffer.from(data, "base64");
  return textOf(entry.fields, name) === "" ? undefined : readNamed(entry, kind, name);
}

function readNamed({ fields, folder, writer, where }: Entry, kind: string, name: string): Buffer {
  const path = resolve(folder, textOf(fields, name));
  let file: ReturnType<typeof readRegularFile>;
  try {
    file = readRegularFile(path);
  } catch (error) {
    throw new KubeconfigError(
      `${where(kind, name)}: ${errorText(error)}`,
      `correct ${name}, or restore that file`,
    );
  }
  // Another user's kubeconfig must not make root send one of root's secrets to a server of that user's choice.
  const isSecret = name === "client-key" || name === "tokenFile";
  if (!isSecret || writer === undefined || (writer.by === "owner" && file.status.uid === writer.status.uid))
    return file.bytes;
  throw new KubeconfigError(
    `${path} is not used, because ${writerText(writer)}`,
    "if you trust that kubeconfig, name it with --kubeconfig",
  );
}

/** The file takes precedence, because it is renewed. */
function tokenOf(user: Entry): string {
  const token = textOf(user.fields, "token").trim();
  if (textOf(user.fields, "tokenFile") === "") return token;
  try {
    return readNamed(user, "user", "tokenFile").toString().trim() || token;
  } catch (error) {
    if (token === "") throw error;
    return token;
  }
}

function impersonationOf(user: Fields): Headers {
  const extras = Object.keys(asFields(user["as-user-extra"])).map((key) => [
    `impersonate-extra-${encodeURIComponent(key).replace(/[()]/g, (sign) => (sign === "(" ? "%28" : "%29"))}`,
    asList(user, "as-user-extra", key).map(String),
  ]);
  const headers = [
    ["impersonate-user", textOf(user, "as")],
    ["impersonate-uid", textOf(user, "as-uid")],
    ["impersonate-group", asList(user, "as-groups").map(String)],
    ...extras,
  ] as [string, string | string[]][];
  // Go sends a header as UTF-8, and Node as Latin-1.
  const bytesOf = (text: string): string => Buffer.from(text).toString("latin1");
  return Object.fromEntries(
    headers.flatMap(([name, value]) => (value.length === 0 ? [] : [[name, [value].flat().map(bytesOf)]])),
  );
}

function providerOf(provider: unknown): NonNullable<ClusterAccess["provider"]> {
  const name = textOf(provider, "name");
  return { name, token: textOf(provider, "config", name === "oidc" ? "id-token" : "access-token") };
}

function execOf(
  { fields, folder, writer }: Entry,
  cluster: Entry,
  { server, tls, proxy }: ClusterAccess,
): ExecPlugin {
  const { exec } = fields;
  const command = textOf(exec, "command");
  const env = asList(exec, "env").map((one) => [textOf(one, "name"), textOf(one, "value")]);
  const extensions = asList(cluster.fields, "extensions");
  const info = {
    server,
    "tls-server-name": tls.serverName,
    "insecure-skip-tls-verify": tls.insecureSkipVerify || undefined,
    "certificate-authority-data": tls.ca?.toString("base64"),
    "proxy-url": proxy || undefined,
    config:
      valueAt(
        extensions.find((one) => textOf(one, "name") === `${CREDENTIAL_PLUGIN}exec`),
        "extension",
      ) ?? null,
  };
  return {
    apiVersion: textOf(exec, "apiVersion"),
    command: command.includes("/") ? resolve(folder, command) : command,
    args: asList(exec, "args").map((word) => String(word ?? "")),
    env: Object.fromEntries(env) as Record<string, string>,
    ...(writer && { distrust: writerText(writer) }),
    installHint: textOf(exec, "installHint"),
    isInteractive: textOf(exec, "interactiveMode") === "Always",
    ...(valueAt(exec, "provideClusterInfo") === true && { cluster: info }),
  };
}
