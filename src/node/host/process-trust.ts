// Decides whether a process belongs to this node, from what the kernel says about it. Its name, arguments and
// environment never count, because any user can choose them.
import { statSync } from "node:fs";
import { readText } from "../read-text.ts";
import { operators } from "./file-trust.ts";
import { unlessRefused } from "./unless-refused.ts";

export type Evidence = {
  /** The real, effective and saved user, as our user namespace sees them. */
  readonly uids: readonly number[];
  /** A program such as sudo becomes root, but keeps the arguments that its caller has chosen. */
  readonly isSetuid: boolean;
  /** The paths of those of its cgroups that we are not in. */
  readonly cgroups: readonly string[];
  /** It shares neither our PID namespace nor our network. */
  readonly isContained: boolean;
};

/** The users and system units that are expected to run a program, besides root and the operator. */
export type Expected = { readonly users?: readonly number[]; readonly isUnit?: (name: string) => boolean };

/** The API server gives a pod a UUID. The kubelet gives a static pod a hash, which has no separators. */
const SCHEDULED_POD = /pod[0-9a-f]{8}[-_][0-9a-f]{4}[-_]/;
/** These two are anchored, because users can create cgroups of any name below one that is delegated to them. */
const STATIC_POD = /^(\/kube[\w.-]+)+(\/burstable|\/besteffort)?[/-]pod[0-9a-f]{32}\b/;
const SYSTEM_UNIT = /^(?:\/(?!user)[^/]+\.slice)+\/([^/]+\.service)(?:\/|$)/;

/** Undefined if the process has exited. */
export function evidenceOf(pid: number): Evidence | undefined {
  const [its, ours] = [pid, "self"].map((id) => {
    const status = readText(`/proc/${id}/status`);
    return {
      uids: /^Uid:\t(\d+)\t(\d+)\t(\d+)/m
        .exec(status.slice(status.indexOf("\n")))
        ?.slice(1)
        .map(Number),
      depth: /\nNSpid:(.*)/.exec(status)?.[1]?.split("\t").length,
      cgroups: readText(`/proc/${id}/cgroup`).split("\n"),
      // Each network namespace has its own inode here, and unlike ns/net every user may look at it.
      network: unlessRefused(() => statSync(`/proc/${id}/net/dev`).ino),
    };
  });
  if (its?.uids === undefined || ours === undefined) return undefined;
  return {
    uids: its.uids,
    isSetuid: ((unlessRefused(() => statSync(`/proc/${pid}/exe`).mode) ?? 0) & 0o4000) !== 0,
    cgroups: its.cgroups
      .filter((line) => !ours.cgroups.includes(line))
      .map((line) => line.replace(/^\d+:[^:]*:/, "")),
    isContained: its.depth !== ours.depth && its.network !== ours.network,
  };
}

export function isInStaticPod({ cgroups }: Evidence): boolean {
  return cgroups.some((path) => STATIC_POD.test(path));
}

export function systemUnitsOf({ cgroups }: Evidence): string[] {
  return cgroups.flatMap((path) => SYSTEM_UNIT.exec(path)?.[1] ?? []);
}

/** Why the process is not believed, as the end of a sentence about it. Undefined if it belongs to the node. */
export function whyForeign(evidence: Evidence, { users = [], isUnit }: Expected = {}): string | undefined {
  const { uids, isSetuid, cgroups, isContained } = evidence;
  if (cgroups.some((path) => SCHEDULED_POD.test(path))) return "runs in a pod that is not a static pod";
  if (isSetuid) return "runs a setuid program";
  if (isInStaticPod(evidence) || (isUnit && systemUnitsOf(evidence).some(isUnit))) return undefined;
  const other = uids.find((uid) => ![...operators(), ...users].includes(uid));
  if (other !== undefined) return `runs as user ${other}`;
  return isContained ? "runs in a container with its own network" : undefined;
}
