// Finds the member on this host and its TLS files, and knows the distributions that manage these files themselves.

import { existsSync, lstatSync } from "node:fs";
import { hostname } from "node:os";
import { dirname } from "node:path";
import type { Invocation } from "../../cli/command.ts";
import { Exit, ExitError, fail } from "../../cli/exit.ts";
import { unlessRefused } from "../../node/host/unless-refused.ts";
import { findLocalMember, LOCAL_MEMBER_FLAGS } from "../host/procedure/local-member.ts";
import { Refusal } from "../host/procedure/plan.ts";
import type { Distribution, MemberSettings } from "../host/settings/member-settings.ts";
import { HOST_TLS } from "./cluster-folders.ts";
import { type CertificateFile, certificatesIn, readCertificates, realPath } from "./files.ts";

export type Port = "client" | "peer";
export const PORTS: readonly Port[] = ["client", "peer"];

export type Pair = { readonly cert: string; readonly key: string };

export type PortFiles = {
  /**
   * The pair for outgoing connections comes first, if there is one. The served pair is thus replaced last, and other
   * hosts can tell from it that both were replaced.
   */
  readonly pairs: readonly Pair[];
  readonly trusted: string | undefined;
};

export type LocalMember = Readonly<Record<Port, PortFiles>> & {
  readonly name: string;
  readonly settings: MemberSettings;
  readonly manager: Manager | undefined;
};

type Manager = Exclude<Distribution, "systemd">;
type Task = "renew" | "rotate";

/** The flags that select the member, which a next command on this host needs too. */
export const SELECTING_FLAGS = LOCAL_MEMBER_FLAGS.map(({ name }) => name);

/** Fails with the distribution's procedure if one manages the certificates, unless they are only listed. */
export async function localMember({ flags }: Invocation, task: Task | "list"): Promise<LocalMember> {
  const root = flags.string("root");
  const check = (settings: MemberSettings): void => {
    const manager = managerOf(settings);
    if (manager !== undefined && task === "renew" && flags.changed("add-hosts"))
      fail(
        Exit.Error,
        `${manager} manages this member's certificates, and its renewal adds no address. Add the address to ${manager}'s configuration. To change the present certificates too, name the files that cairn cert list shows: cairn cert renew FILE --add-hosts HOSTS --apply`,
      );
    if (manager !== undefined && (task !== "list" || settings.isAssumed))
      fail(Exit.Error, procedureOf(manager, task === "list" ? "renew" : task).trimEnd());
  };
  const { name, settings } = await findLocalMember(flags, check, false, root).catch((error: unknown) => {
    throw error instanceof Refusal ? new ExitError(Exit.Error, error.message) : error;
  });
  const member = withFiles(name, task === "list" ? settings : declared(settings), root);
  if (task !== "list") requireOwnFiles(member);
  return { ...member, settings };
}

/** The member's user can start a process with any flags, so the unit or manifest decides which files are changed. */
export function declared(settings: MemberSettings): MemberSettings {
  const { nextFlags = settings.flags, nextHostPath = settings.hostPath } = settings;
  return { ...settings, flags: nextFlags, hostPath: nextHostPath };
}

export function withFiles(name: string, settings: MemberSettings, root = ""): LocalMember {
  const filesOf = (prefix: "" | "peer-"): PortFiles => {
    const path = (
      flag: `${"" | "client-"}${"cert" | "key"}-file` | "trusted-ca-file",
    ): string | undefined => {
      const value = settings.flags[`${prefix}${flag}`];
      return value ? realPath(root + settings.hostPath(value)) : undefined;
    };
    const pairs = (["client-", ""] as const).flatMap((kind) => {
      const [cert, key] = [path(`${kind}cert-file`), path(`${kind}key-file`)];
      return cert === undefined || key === undefined ? [] : { cert, key };
    });
    const tools = { cert: `${root}${HOST_TLS}/client.crt`, key: `${root}${HOST_TLS}/client.key` };
    const hasTools =
      settings.flags[`${prefix}cert-file`] === `${HOST_TLS}/server.crt` && existsSync(tools.cert);
    return { pairs: hasTools ? [tools, ...pairs] : pairs, trusted: path("trusted-ca-file") };
  };
  return { name, settings, manager: managerOf(settings), client: filesOf(""), peer: filesOf("peer-") };
}

/** A user who can choose the flags could name the files of another service, such as the CA of Kubernetes. */
export function requireOwnFiles(member: LocalMember): void {
  const { author, authored, source } = member.settings;
  if (author === undefined) return;
  const isOwn = (path: string): boolean => unlessRefused(() => lstatSync(path).uid) === author;
  const pairs = PORTS.flatMap((port) => member[port].pairs);
  const directories = pairs.filter(({ key }) => isOwn(key)).map(({ key }) => dirname(key));
  const other = [...pairs.map(({ cert }) => cert), ...trustedPaths(member)].find(
    (path) => !isOwn(path) && !isOwn(dirname(path)) && !directories.includes(dirname(path)),
  );
  if (other !== undefined)
    fail(
      Exit.Error,
      `user ${author} controls ${authored ?? source}, which names ${other}, but owns neither that file nor a key beside it. Keep the member's settings where only root can change them, or name the files: cairn cert renew FILE`,
    );
}

/** The CAs of the ports that use this certificate. If these ports trust none, the certificates beside it. */
export function caFilesOf(member: LocalMember, path: string): CertificateFile[] {
  const trusted = trustedPaths(member, portsUsing(member, path));
  return trusted.length > 0 ? trusted.map(readCertificates) : certificatesIn(dirname(path));
}

export function portsUsing(member: LocalMember, path: string): Port[] {
  return PORTS.filter((port) => member[port].pairs.some(({ cert }) => cert === path));
}

function managerOf({ distribution }: MemberSettings): Manager | undefined {
  return distribution === "systemd" ? undefined : distribution;
}

/** The name of this host in a `Next` line. */
export function nodeOf(member?: LocalMember): string {
  return member === undefined || member.name === "default" ? hostname() : member.name;
}

export function leafPaths(member: LocalMember, ports: readonly Port[] = PORTS): string[] {
  const pairs = ports.flatMap((port) => member[port].pairs);
  if (pairs.length === 0 && member.manager === undefined)
    fail(Exit.Error, `${member.name} has no certificate files: create them with cairn cert issue`);
  return [...new Set(pairs.map(({ cert }) => cert))];
}

export function trustedPaths(member: LocalMember, ports: readonly Port[] = PORTS): string[] {
  return [...new Set(ports.flatMap((port) => member[port].trusted ?? []))];
}

const PROCEDURES: Readonly<Record<Manager, Readonly<Record<Task, string>>>> = {
  kubeadm: {
    renew: "kubeadm certs renew all\nThen restart the API server, the controller manager and the scheduler.",
    rotate: "https://kubernetes.io/docs/tasks/tls/manual-rotation-of-ca-certificates/",
  },
  k3s: {
    renew: "systemctl stop k3s\nk3s certificate rotate\nsystemctl start k3s",
    rotate: "k3s certificate rotate-ca, as in https://docs.k3s.io/cli/certificate",
  },
  rke2: {
    renew: "systemctl stop rke2-server\nrke2 certificate rotate\nsystemctl start rke2-server",
    rotate: "rke2 certificate rotate-ca, as in https://docs.rke2.io/security/certificates",
  },
  microk8s: {
    renew: "microk8s refresh-certs --cert server.crt",
    rotate:
      "microk8s refresh-certs --cert ca.crt\nAll other nodes must then leave the cluster and join it again.",
  },
  k0s: {
    renew: "systemctl restart k0scontroller\nk0s renews its certificates when it starts.",
    rotate: "https://docs.k0sproject.io/stable/troubleshooting/certificate-authorities/",
  },
  openshift: {
    renew:
      "oc get clusteroperator etcd\nThe etcd operator renews the certificates. This command shows its state.",
    rotate: 'See "etcd certificates" in the documentation of your OpenShift version.',
  },
};

export function procedureOf(manager: Manager, task: Task): string {
  const goal = task === "renew" ? "renew them, on one control plane node at a time" : "replace their CA";
  const steps = PROCEDURES[manager][task].replace(/^/gm, "  ");
  return `${manager} manages this member's certificates, so cairn cert does not change them. To ${goal}:\n${steps}\n`;
}
