// Determines the target: from flags and ETCDCTL_* variables, otherwise from the files of a Kubernetes
// distribution on this machine, otherwise the default address. Only reads files and variables, and opens no
// connection.

import { existsSync, readFileSync } from "node:fs";
import type { ClientOptions } from "../../client/transport/rpc.ts";
import { KUBEADM_ASIDE, KUBEADM_MANIFEST } from "../../node/settings/static-pods.ts";
import type { Supervisor, Target } from "./observation.ts";

export type Found = {
  readonly target: Target;
  readonly files: TlsFiles;
  readonly insecureSkipVerify: boolean;
  readonly auth: Pick<ClientOptions, "username" | "password" | "token">;
  /** URLs that serve /metrics and /health without a client certificate. */
  readonly metricsUrls: readonly string[];
  /**
   * "named": by flags or variables. "machine": by files of a control-plane node. "guess": the default
   * address.
   */
  readonly by: "named" | "machine" | "guess";
};

/** Paths; "" = none. */
export type TlsFiles = { readonly cacert: string; readonly cert: string; readonly key: string };

export type Asked = {
  /** Empty if the endpoints have to be found. */
  readonly endpoints: readonly string[];
  /** The source of the endpoints: "--endpoints", "ETCDCTL_ENDPOINTS". */
  readonly foundBy: string;
  readonly files: TlsFiles;
  readonly insecureSkipVerify: boolean;
  readonly auth: Found["auth"];
  readonly metricsUrls: readonly string[];
};

const KUBEADM_PKI = "/etc/kubernetes/pki/etcd";
const DEFAULT_ENDPOINT = "127.0.0.1:2379";
const USUAL_ADDRESS = "the usual address";
const NO_FILES: TlsFiles = { cacert: "", cert: "", key: "" };

const EMBEDDED_METRICS = "http://127.0.0.1:2381";
/** Distributions that run etcd inside their own process. */
const EMBEDDED = [
  { name: "k3s", unit: "k3s" },
  { name: "rke2", unit: "rke2-server" },
].map(({ name, unit }) => {
  const folder = `/var/lib/rancher/${name}/server/tls/etcd`;
  const files = {
    cacert: `${folder}/server-ca.crt`,
    cert: `${folder}/client.crt`,
    key: `${folder}/client.key`,
  };
  return { unit, files };
});

/**
 * Explicit settings take precedence over files that were found. `root` is the directory in which the machine's
 * file system is mounted; "" = this one. Printed commands have the paths without it.
 */
export function findTarget(asked: Asked, root = ""): Found {
  const path = root + KUBEADM_MANIFEST;
  const manifest = existsSync(path) ? readManifest(readFileSync(path, "utf8")) : undefined;
  const found =
    asked.endpoints.length > 0
      ? { ...asked, supervisor: supervisorOf(manifest !== undefined) }
      : findPlace(manifest, root);
  const isAsked = asked.files.cacert + asked.files.cert !== "";
  const files = isAsked ? asked.files : found.files;
  const metricsUrls = asked.metricsUrls.length > 0 ? asked.metricsUrls : found.metricsUrls;
  const { auth, insecureSkipVerify } = asked;
  const flags = [
    ...Object.entries(files).flatMap(([name, path]) => (path === "" ? [] : [`--${name}=${path}`])),
    ...(insecureSkipVerify ? ["--insecure-skip-tls-verify"] : []),
    // Without the password, because etcdctl prompts for it.
    ...(auth.username === undefined ? [] : [`--user=${auth.username}`]),
  ];
  const target: Target = {
    kind: "etcd",
    foundBy: found.foundBy,
    endpoints: found.endpoints,
    etcdctlFlags: flags,
    variables: setVariables(),
    supervisor: found.supervisor,
  };
  const isGuess = found.foundBy === USUAL_ADDRESS;
  const by = asked.endpoints.length > 0 ? "named" : isGuess ? "guess" : "machine";
  const readable = isAsked ? files : filesBelow(root, files);
  return { target, files: readable, insecureSkipVerify, auth, metricsUrls, by };
}

function filesBelow(root: string, { cacert, cert, key }: TlsFiles): TlsFiles {
  const below = (path: string): string => (path === "" ? "" : root + path);
  return { cacert: below(cacert), cert: below(cert), key: below(key) };
}

type Place = Pick<Asked, "endpoints" | "foundBy" | "files" | "metricsUrls"> & {
  readonly supervisor: Supervisor;
};

function findPlace(manifest: Readonly<Record<string, string>> | undefined, root: string): Place {
  if (manifest !== undefined) return ofManifest(manifest);
  const embedded = EMBEDDED.find(({ files }) => existsSync(root + files.cacert));
  if (embedded !== undefined) {
    const { unit, files } = embedded;
    return {
      endpoints: [`https://${DEFAULT_ENDPOINT}`],
      foundBy: files.cacert,
      files,
      metricsUrls: [EMBEDDED_METRICS],
      supervisor: systemd(unit),
    };
  }
  return {
    endpoints: [DEFAULT_ENDPOINT],
    foundBy: USUAL_ADDRESS,
    files: NO_FILES,
    metricsUrls: [],
    supervisor: supervisorOf(false),
  };
}

/** The flags in a static pod's manifest: `- --name=value` lines of its command. */
export function readManifest(text: string): Record<string, string> {
  const flags: Record<string, string> = {};
  for (const [, name, value = "true"] of text.matchAll(/^\s*-\s*["']?--([\w-]+)(?:=([^"'\n]*))?["']?\s*$/gm))
    flags[name!] = value.trim();
  return flags;
}

function ofManifest(flags: Readonly<Record<string, string>>): Place {
  const files = {
    cacert: flags["trusted-ca-file"] ?? `${KUBEADM_PKI}/ca.crt`,
    cert: `${KUBEADM_PKI}/healthcheck-client.crt`,
    key: `${KUBEADM_PKI}/healthcheck-client.key`,
  };
  return {
    endpoints: (flags["advertise-client-urls"] ?? `https://${DEFAULT_ENDPOINT}`).split(","),
    foundBy: KUBEADM_MANIFEST,
    files,
    metricsUrls: (flags["listen-metrics-urls"] ?? "").split(",").filter((url) => url !== ""),
    supervisor: supervisorOf(true),
  };
}

/**
 * The ETCDCTL_* variables that are set, because etcdctl refuses a flag together with its variable. Never
 * contains the password.
 */
function setVariables(): Record<string, string> {
  const names = ["ENDPOINTS", "CACERT", "CERT", "KEY", "USER", "INSECURE_SKIP_TLS_VERIFY"];
  return Object.fromEntries(
    names
      .map((name) => [`ETCDCTL_${name}`, process.env[`ETCDCTL_${name}`] ?? ""] as const)
      .filter(([, value]) => value !== "")
      // The variable may have the form `user:password`.
      .map(([name, value]) => [name, name === "ETCDCTL_USER" ? value.replace(/:.*/s, "") : value]),
  );
}

/**
 * How members are started on this machine. A lab passes its own commands in CAIRN_LAB_COMMAND, so that
 * printed steps work in it.
 */
function supervisorOf(isStaticPod: boolean): Supervisor {
  const lab = process.env["CAIRN_LAB_COMMAND"];
  if (lab !== undefined) {
    const member = (verb: string): string => `${lab} member ${verb} {name}`;
    return {
      kind: "lab",
      start: member("start"),
      stop: member("stop"),
      restart: member("restart"),
      logs: member("logs"),
    };
  }
  if (isStaticPod) {
    return {
      kind: "static-pod",
      start: `mv ${KUBEADM_ASIDE} ${KUBEADM_MANIFEST}`,
      stop: `mv ${KUBEADM_MANIFEST} ${KUBEADM_ASIDE}`,
      restart: `mv ${KUBEADM_MANIFEST} ${KUBEADM_ASIDE} && sleep 20 && mv ${KUBEADM_ASIDE} ${KUBEADM_MANIFEST}`,
      logs: "crictl logs --tail 50 $(crictl ps -a --name etcd -q | head -1)",
    };
  }
  const isKnown = existsSync("/etc/systemd/system/etcd.service");
  return isKnown ? systemd("etcd") : { ...systemd("etcd"), kind: "unknown" };
}

function systemd(unit: string): Supervisor {
  return {
    kind: "systemd",
    start: `systemctl start ${unit}`,
    stop: `systemctl stop ${unit}`,
    restart: `systemctl restart ${unit}`,
    logs: `journalctl -u ${unit} -n 50 --no-pager`,
  };
}
