// Determines the target: from flags and ETCDCTL_* variables, otherwise from the settings of a
// member on this machine, otherwise the default address. Only reads files and variables, and opens no
// connection.

import { existsSync } from "node:fs";
import { Exit, fail } from "../../../cli/exit.ts";
import { operators, otherWriters, writerText } from "../../../node/host/file-trust.ts";
import { readVote } from "../../host/procedure/neighbours.ts";
import {
  clientFilesOf,
  dialable,
  endpointOf,
  isAt,
  type TlsFiles,
  urlsOf,
} from "../../host/settings/client-access.ts";
import { merged } from "../../host/settings/discovery.ts";
import { MachineFiles } from "../../host/settings/machine-files.ts";
import type { MemberSettings } from "../../host/settings/member-settings.ts";
import { datastoreOf, findPrograms } from "../../host/settings/programs.ts";
import type { Target } from "../model/observation.ts";
import type { Connection } from "./collect/connection.ts";
import { directoryView } from "./collect/directory.ts";
import { configuredMember, findWithNamed, type Named, usesDirectory } from "./collect/local-members.ts";
import { supervisorOf } from "./collect/local-target.ts";

export type Found = Omit<Asked, "endpoints" | "foundBy"> & {
  readonly target: Target;
  /** The certificates are those of a member or an API server of this machine. */
  readonly isLocal?: boolean;
  /** This machine's API server keeps its objects in an SQL database, or its settings do not say where. */
  readonly hasNoEtcd?: boolean;
  /** Names the less privileged user who can change the settings that were found. */
  readonly distrust?: string;
  /**
   * "named": by flags or variables. "machine": by files of a control-plane node. "service": by those of a
   * member without Kubernetes. "guess": the default address.
   */
  readonly by: "named" | "machine" | "service" | "guess";
};

export type Asked = Pick<Connection, "auth" | "metricsUrls"> & {
  /** Empty if the endpoints have to be found. */
  readonly endpoints: readonly string[];
  /** The source of the endpoints: "--endpoints", "ETCDCTL_ENDPOINTS". */
  readonly foundBy: string;
  readonly files: TlsFiles;
  readonly insecureSkipVerify: boolean;
};

const DEFAULT_ENDPOINT = "127.0.0.1:2379";
const USUAL_ADDRESS = "the usual address";
const NO_FILES: TlsFiles = { cacert: "", cert: "", key: "" };

/** Like `findTarget`, with the member that this machine is set up to run, even if that is stopped. */
export async function findOnMachine(asked: Asked, root = "", named: Named = {}): Promise<Found> {
  const found = await locateTarget(asked, root, named);
  const hasSecret = asked.auth.password !== undefined || asked.auth.token !== undefined;
  const doubt = found.by === "guess" ? "no member of this node was found there" : found.distrust;
  if (hasSecret && asked.endpoints.length === 0 && doubt !== undefined)
    fail(
      Exit.BadArgs,
      `the credentials are not sent to ${found.target.endpoints.join(",")}, because ${doubt}: name the member with --endpoints`,
    );
  return found;
}

async function locateTarget(
  asked: Asked,
  root: string,
  { configFile = "", dataDirectory = "" }: Named,
): Promise<Found> {
  const { members } = await findWithNamed(root, { configFile, dataDirectory });
  if (configFile !== "") return findTarget(asked, root, await configuredMember(configFile, members));
  const onMachine = merged(members);
  const isByDirectory = asked.endpoints.length === 0 && dataDirectory !== "";
  const named = isByDirectory ? onMachine.find((member) => usesDirectory(member, dataDirectory)) : undefined;
  const local =
    named ??
    onMachine.find(({ kind, flags }) =>
      asked.endpoints.length > 0
        ? kind !== "process" && isAt(flags, asked.endpoints)
        : // An unsupervised process on a port other than the default is probably an experiment.
          kind !== "process" || endpointOf(flags).endsWith(":2379"),
    );
  if (isByDirectory && named === undefined && (local?.kind ?? "process") === "process") {
    const endpoints = await storedEndpoints(root + dataDirectory);
    if (endpoints.length > 0) return findTarget({ ...asked, endpoints, foundBy: dataDirectory }, root);
  }
  // Other members accept the same client certificate, and have the same CA.
  const neighbour = local === undefined ? onMachine.find(({ kind }) => kind !== "process") : undefined;
  const found = findTarget(asked, root, local, neighbour);
  // A lab's nodes see the programs of the real machine.
  if (found.by === "named" || process.env["CAIRN_LAB_COMMAND"] !== undefined) return found;
  const files = new MachineFiles(root);
  const apiServer = (await findPrograms(files)).find(({ role }) => role === "apiserver");
  if (apiServer === undefined) return found;
  const store = datastoreOf(apiServer, files);
  // k3s keeps the files of its embedded etcd after a move to another datastore.
  const isUnused = local?.distribution === "k3s" && store !== undefined;
  if (local !== undefined && !isUnused && (store === undefined || store.kind === "etcd"))
    return { ...found, by: "machine" };
  if (store?.kind !== "etcd") return { ...findTarget(asked, root), by: "machine", hasNoEtcd: true };
  const isAsked = asked.files.cacert + asked.files.cert !== "";
  const through = {
    ...asked,
    endpoints: store.endpoints,
    foundBy: apiServer.settings,
    files: isAsked ? asked.files : store.files,
  };
  const external = findTarget(through, root);
  const writer = otherWriters(root + apiServer.settings, operators(root)).find(({ by }) => by !== "group");
  return {
    ...external,
    ...(writer && { distrust: writerText(writer) }),
    files: isAsked ? asked.files : filesBelow(root, store.files),
    by: "machine",
    isLocal: true,
  };
}

/**
 * Explicit settings take precedence over files that were found. `root` is the directory in which the machine's
 * file system is mounted; "" = this one. Printed commands have the paths without it. `neighbour` is this machine's
 * member if the endpoints name another one; only its TLS files are used.
 */
export function findTarget(
  asked: Asked,
  root = "",
  local?: MemberSettings,
  neighbour?: MemberSettings,
): Found {
  const access = accessOf(local ?? neighbour, root);
  const isSecure = asked.endpoints.every((url) => url.startsWith("https:"));
  const found =
    asked.endpoints.length > 0 ? { ...asked, files: isSecure ? access.files : asked.files } : access;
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
    supervisor: supervisorOf(local),
  };
  const isKubernetes =
    (local?.distribution ?? "systemd") !== "systemd" || existsSync(`${root}/etc/kubernetes/admin.conf`);
  const byFiles = isKubernetes ? "machine" : "service";
  const by = asked.endpoints.length > 0 ? "named" : local === undefined ? "guess" : byFiles;
  const readable = isAsked ? files : filesBelow(root, files);
  return {
    target,
    files: readable,
    insecureSkipVerify,
    auth,
    metricsUrls,
    by,
    isLocal: local !== undefined,
    ...(local?.distrust && { distrust: local.distrust }),
  };
}

/** For a stopped member without a supervisor, only the data directory records its address. */
async function storedEndpoints(dataDirectory: string): Promise<string[]> {
  const directories = { dataDirectory, walDirectory: "" };
  // The vote file is tried first, because the log takes long to read.
  for (const read of [() => readVote(directories), () => directoryView(directories, directories)]) {
    const { members = [], memberId } = (await read()) ?? {};
    const url = members.find(({ id }) => id === memberId)?.clientUrls[0];
    if (url !== undefined) return [dialable(url)];
  }
  return [];
}

function filesBelow(root: string, { cacert, cert, key }: TlsFiles): TlsFiles {
  const below = (path: string): string => (path === "" ? "" : root + path);
  return { cacert: below(cacert), cert: below(cert), key: below(key) };
}

type LocalAccess = Pick<Asked, "endpoints" | "foundBy" | "files" | "metricsUrls">;

function accessOf(local: MemberSettings | undefined, root: string): LocalAccess {
  if (local === undefined)
    return { endpoints: [DEFAULT_ENDPOINT], foundBy: USUAL_ADDRESS, files: NO_FILES, metricsUrls: [] };
  return {
    endpoints: [endpointOf(local.flags)],
    foundBy: local.source,
    files: clientFilesOf(local, root),
    metricsUrls: urlsOf(local.flags, "listen-metrics-urls")
      .filter((url) => url.startsWith("http:"))
      .map(dialable),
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
