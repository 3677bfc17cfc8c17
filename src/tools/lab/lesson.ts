// The type of a lesson: a fault with its description, the code that causes it, and the check that it is
// repaired. Each lesson has its own file in lessons/.

import type { FindingId } from "../host/finding-ids.ts";
import type { Flags } from "../lab-state/member-flags.ts";
import type { Lab } from "./engine/lab.ts";
import type { Repair } from "./engine/repairs.ts";

/** One command of a lesson, with what its output must show. A test runs it as it is printed. */
export type Step = {
  readonly text: string;
  /** The node on which the command runs; without one, the learner's machine. */
  readonly on?: string;
  readonly command: string;
  readonly shows?: string;
  readonly lacks?: string;
};

export type Line = string | Step;

export type Text = {
  /** The symptoms. */
  readonly see: string;
  /** What `start` asks the learner to do. By default, that is to run the doctor. */
  readonly begin?: readonly Step[];
  readonly diagnose: readonly Line[];
  readonly fix: readonly Line[];
  readonly verify: string | readonly Step[];
};

/** What a text may depend on. Without `hasFirewall`, the lab's proxies imitate the rules of a firewall. */
export type Setting = Readonly<Record<"isEtcd" | "hasApiServer" | "hasFirewall" | "isIsolated", boolean>>;

export type Lesson = Fault & (Text | { readonly text: (setting: Setting) => Text });

type Fault = {
  /** The argument of `cairn lab start`. */
  readonly name: string;
  readonly title: string;
  readonly takeaway: string;
  /** Findings of `cairn doctor` that identify the cause. Empty if the cluster is healthy; `solve` must then find it. */
  readonly expected: readonly FindingId[];
  readonly tls?: boolean;
  /** Flags for every member from the first start on. */
  readonly flags?: Flags;
  /** Returns why this machine cannot reproduce the fault, or undefined. Called before the cluster starts. */
  readonly impossible?: (etcd: string) => string | undefined;
  /**
   * For a lesson that begins with a healthy cluster: does what the text asks the learner to do first. The fault is then
   * caused by `cairn lab break`.
   */
  readonly prelude?: (lab: Lab) => Promise<void>;
  readonly inject: (lab: Lab) => Promise<void>;
  /** An additional condition, and what `check` says while it fails. The three members must always be healthy. */
  readonly healed?: { readonly holds: (lab: Lab) => Promise<boolean>; readonly otherwise: string };
  /**
   * A repair that commands on the members' machines cannot make, such as fixing a cable, stopping a client or deleting
   * another program's files.
   */
  readonly byHand?: Repair;
  /** Flags that tell the doctor what only the operator can decide, such as which copy of the data is right. */
  readonly decision?: string;
  /** The complete fix, for `cairn lab solve`. Absent if `byHand` is sufficient. */
  readonly solve?: (lab: Lab) => Promise<void>;
  /** The node on which the on-call operator is logged in; node m1 by default. */
  readonly node?: string;
  /** True if the fault needs isolated nodes. */
  readonly needsIsolation?: boolean;
  /** True if the fault is a packet filter. The nodes are then isolated, and connected without proxies. */
  readonly filtersPackets?: boolean;
  /** True if the fault is in a node's firewall. The nodes are then connected without proxies, if this machine can do that. */
  readonly usesFirewall?: boolean;
  /** The only member that the API server uses, as under kubeadm. By default it uses all. */
  readonly apiServerVia?: string;
  /** True if the lesson's clients take all the CPU time that they can get. */
  readonly isHeavy?: boolean;
  /** True if the fault needs `--kube-apiserver`. */
  readonly needsApiServer?: boolean;
  /** The members that the ordinary client uses; all by default. */
  readonly clientVia?: readonly string[];
};
