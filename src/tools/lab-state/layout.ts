// The files of a lab. All are in one directory, which `stop` deletes.
import { existsSync, lstatSync, mkdirSync, readFileSync, statSync } from "node:fs";
import { tmpdir, userInfo } from "node:os";
import { join } from "node:path";
import { Exit, fail } from "../../cli/exit.ts";
import type { ProcessMark } from "../../node/process/process-mark.ts";
import { replaceFile } from "./files.ts";

export const MEMBER_NAMES = ["m1", "m2", "m3"] as const;

export type MemberPlan = {
  readonly name: string;
  /** The address that other nodes dial, and the address at which the proxies reach the member. */
  readonly address: string;
  readonly linkAddress: string;
  /** The ports on which the member listens, and the proxy ports through which clients and other members reach it. */
  readonly clientPort: number;
  readonly peerPort: number;
  readonly clientProxyPort: number;
  readonly peerProxyPort: number;
};

/** The supervisor's address in the network of an isolated lab. */
export const ROUTER = "169.254.77.254";

export function nodePlan(name: string): MemberPlan {
  const number = (MEMBER_NAMES as readonly string[]).indexOf(name) + 1;
  const ports = { clientPort: 2379, peerPort: 2380, clientProxyPort: 2379, peerProxyPort: 2380 };
  return { name, address: `10.77.0.${number}`, linkAddress: `169.254.77.${number}`, ...ports };
}

export function endpointOf({ members, tls }: LabState, name: string): string {
  const { address, clientProxyPort } = members.find((member) => member.name === name)!;
  return `${tls ? "https" : "http"}://${address}:${clientProxyPort}`;
}

export type LabState = {
  readonly lesson: string;
  readonly seed: number;
  /** Path of a real etcd binary, or "" to run Cairn. */
  readonly etcd: string;
  /** Path of kube-apiserver, or "" for none. */
  readonly apiServer: string;
  readonly tls: boolean;
  /** True if each member has namespaces of its own. */
  readonly isIsolated: boolean;
  /** True if the router forwards the packets between isolated nodes. Otherwise their connections go through proxies. */
  readonly isRouted: boolean;
  /** Process 1 of each isolated node, by the member's name. */
  readonly nodes: Readonly<Record<string, ProcessMark>>;
  readonly members: readonly MemberPlan[];
  /** All processes of the lab, the supervisor first. A process is listed here before it is used. */
  readonly processes: readonly ProcessMark[];
};

export function defaultDirectory(): string {
  return join(tmpdir(), `cairn-lab-${userInfo().uid}`);
}

export function paths(directory: string): {
  readonly state: string;
  readonly socket: string;
  /** The control socket of PostgreSQL's helper. Absent under Raft. */
  readonly database: string;
  readonly log: string;
  readonly pki: string;
  readonly ledger: string;
  /** The file with the ordinary client's progress; see ClientReport. */
  readonly clientReport: string;
  /** The number of hints that were given. */
  readonly hints: string;
  /** The acknowledged writes that the fault itself has destroyed on all members. */
  readonly destroyed: string;
  /** The files of kube-apiserver. Absent without --kube-apiserver. */
  readonly kubernetes: string;
  /** Exists while the lab's clients are paused. */
  readonly paused: string;
  /** Exists until the learner has caused the fault of a lesson that begins with a healthy cluster. */
  readonly unbroken: string;
} {
  const at = (name: string): string => join(directory, name);
  return {
    state: at("lab.json"),
    socket: at("control"),
    database: at("database"),
    log: at("lab.log"),
    pki: at("pki"),
    ledger: at("ledger"),
    clientReport: at("client.json"),
    hints: at("hints"),
    destroyed: at("ledger.destroyed"),
    kubernetes: at("kubernetes"),
    paused: at("paused"),
    unbroken: at("unbroken"),
  };
}

/** The socket through which the lab's own clients reach a member from any network. */
export function clientSocket(directory: string, name: string): string {
  return join(directory, `${name}.client`);
}

export type NodePaths = Readonly<
  Record<
    | "root"
    | "home"
    | "bin"
    | "data"
    | "flags"
    | "log"
    | "pki"
    | "backup"
    | "kubeconfig"
    | "unitSocket"
    | "used"
    | "waking",
    string
  >
>;

function pathsBelow(root: string): NodePaths {
  return {
    root,
    home: `${root}/root`,
    // In /opt/bin, the doctor would warn that a playbook may overwrite the launcher.
    bin: `${root}/opt/lab/bin`,
    data: `${root}/var/lib/etcd/default`,
    flags: `${root}/etc/default/etcd`,
    log: `${root}/var/log/etcd.log`,
    pki: `${root}/etc/etcd/pki`,
    backup: `${root}/var/backups/snapshot.db`,
    kubeconfig: `${root}/etc/kubernetes/admin.conf`,
    unitSocket: `${root}/run/unit`,
    // The first is written by each command, and the second makes it wait until the lab's clients are running.
    used: `${root}/run/lab-used`,
    waking: `${root}/run/lab-waking`,
  };
}

/** Where kubeadm keeps etcd's certificates. A lab with an API server and TLS has copies there. */
export const KUBEADM_PKI = "/etc/kubernetes/pki/etcd";

/** A member's files as its isolated node sees them. */
export const NODE_PATHS: NodePaths = pathsBelow("");

/** A member's files as the host sees them. */
export function memberPaths(directory: string, name: string): NodePaths {
  return pathsBelow(join(directory, name));
}

/** The default directory has a predictable name, and the state names programs to run and processes to kill. */
function isPrivate(directory: string): boolean {
  const own = process.geteuid?.();
  if (own === undefined) return true;
  const [entry, { uid, mode }] = [lstatSync(directory), statSync(directory)];
  // An ordinary user often has a private group, and a umask that lets it write.
  return [0, own].includes(entry.uid) && uid === own && (mode & (own === 0 ? 0o022 : 0o002)) === 0;
}

export function requirePrivate(directory: string): void {
  if (existsSync(directory) && !isPrivate(directory))
    fail(
      Exit.Error,
      `another user can change ${directory}: run the lab as its owner, or choose a new directory with --dir`,
    );
}

export function readState(directory: string): LabState | undefined {
  try {
    if (!isPrivate(directory)) return undefined;
    const state = JSON.parse(readFileSync(paths(directory).state, "utf8")) as LabState;
    // Check the content, so that a directory is not deleted just because another program has a file of the same name.
    return typeof state.lesson === "string" && Array.isArray(state.processes) ? state : undefined;
  } catch {
    return undefined;
  }
}

export function writeState(directory: string, state: LabState): void {
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  requirePrivate(directory);
  replaceFile(paths(directory).state, `${JSON.stringify(state, undefined, 2)}\n`);
}
