// The type of a lesson: a fault with its description, the code that causes it, and the check that it is
// repaired. Each lesson has its own file in lessons/.

import type { Flags } from "../lab-state/member-flags.ts";
import type { Lab } from "./engine/lab.ts";
import type { Repair } from "./engine/repairs.ts";

export type Lesson = {
  /** The argument of `cairn lab start`. */
  readonly name: string;
  readonly title: string;
  /** The symptoms. */
  readonly see: string;
  readonly diagnose: readonly string[];
  readonly fix: readonly string[];
  readonly verify: string;
  readonly takeaway: string;
  /** Findings of `cairn doctor` that identify the cause. Empty if the cluster is healthy; `solve` must then find it. */
  readonly expected: readonly string[];
  readonly tls?: boolean;
  /** Flags for every member from the first start on. */
  readonly flags?: Flags;
  /** Returns why this machine cannot reproduce the fault, or undefined. Called before the cluster starts. */
  readonly impossible?: (etcd: string) => string | undefined;
  readonly inject: (lab: Lab) => Promise<void>;
  /** An additional condition. The three members must always be healthy. */
  readonly isHealed?: (lab: Lab) => Promise<boolean>;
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
  /** True if the fault needs `--kube-apiserver`. */
  readonly needsApiServer?: boolean;
  /** The members that the ordinary client uses; all by default. */
  readonly clientVia?: readonly string[];
};
