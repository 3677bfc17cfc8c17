// The conditions that a member can be in, and what each does to requests, probes, Status and leadership (decision 383).
// Members and tools read only this table, and docs/health.md is generated from it. A new condition takes a row here, and a
// detector that calls `set`. No condition may fail a liveness probe, because a restart could destroy the newest data.
import { CANNOT_KEEP_UP, Code, type EtcdError, errors, etcdError, OUT_OF_MEMORY } from "../../base/errors.ts";
import { Signal } from "../../base/signal.ts";

/**
 * Whether a member is chosen as the next leader:
 * - fit: it is preferred to all others
 * - lastResort: it is chosen only if no candidate is fit
 * - unfit: no detector hands over to it. A leader that has to leave treats it as a last resort.
 */
export type Leadership = "fit" | "lastResort" | "unfit";

export type Effects = {
  /** The message, unless the detector gives one with figures. */
  readonly summary: string;
  /** The error with which new requests are refused. A member without one can serve. */
  readonly refusal?: EtcdError;
  /** The error of requests that are about to time out. Their outcome is unknown: other members may have committed them. */
  readonly timeoutError?: EtcdError;
  /** False if its log reaches no disk. It still applies what the others commit, so it may serve more than it stores. */
  readonly canFlush: boolean;
  /** False if no other member may be stopped or removed in reliance on this one. */
  readonly countsForQuorum: boolean;
  /** The name of the check that fails in /readyz. With one, /health, Status and `etcdctl endpoint health` fail too. */
  readonly check?: string;
  /** The last two report it as the alarm NOSPACE, which a probe can exclude. */
  readonly isAlarm?: true;
  /** Status names it, although no check fails. */
  readonly isNotice?: true;
  readonly leadership: Leadership;
};

const timedOut = (why: string): EtcdError => etcdError(Code.Unknown, `etcdserver: request timed out, ${why}`);

/** Conditions can overlap. The first active one provides the error and the message. */
const ROWS = {
  outOfMemory: {
    summary: "this member is out of memory",
    refusal: OUT_OF_MEMORY,
    canFlush: true,
    countsForQuorum: false,
    check: "memory",
    leadership: "unfit",
  },
  rebuilding: {
    summary: "this member is replacing its data with a copy from the leader",
    refusal: errors.noLeader,
    canFlush: true,
    countsForQuorum: false,
    check: "rebuild",
    leadership: "unfit",
  },
  filesLost: {
    summary: "files of this member were deleted, moved or replaced",
    timeoutError: timedOut("files of this member were deleted, moved or replaced"),
    canFlush: false,
    countsForQuorum: false,
    check: "data_files",
    leadership: "unfit",
  },
  diskFull: {
    summary: "no space left on the device of this member's log",
    timeoutError: timedOut("no space left on the device of this member"),
    canFlush: false,
    countsForQuorum: false,
    check: "disk_space",
    isAlarm: true,
    leadership: "unfit",
  },
  diskStalled: {
    summary: "a disk write of this member is stalled",
    timeoutError: timedOut("a disk write of this member is stalled"),
    canFlush: false,
    countsForQuorum: false,
    check: "disk_write",
    leadership: "unfit",
  },
  lagging: {
    summary: "this member cannot keep up, and serves no clients",
    refusal: CANNOT_KEEP_UP,
    canFlush: true,
    countsForQuorum: false,
    check: "lag",
    leadership: "unfit",
  },
  applyBlocked: {
    summary: "this member cannot apply the next entry until damaged data is repaired",
    canFlush: true,
    countsForQuorum: false,
    check: "apply",
    leadership: "unfit",
  },
  commitStalled: {
    summary: "writes are not being committed, because no quorum stores them",
    canFlush: true,
    countsForQuorum: true,
    check: "commit",
    leadership: "fit",
  },
  degraded: {
    summary: "this member is much slower than a quorum of the others",
    canFlush: true,
    countsForQuorum: true,
    leadership: "lastResort",
  },
  restored: {
    summary: "this member has started without some acknowledged writes",
    canFlush: true,
    countsForQuorum: true,
    isNotice: true,
    leadership: "fit",
  },
  // Its reads wait for the leader, and so do the probes. A report of this is soon outdated, so it does not affect ranking.
  starting: {
    summary: "this member has not caught up with the cluster since it started",
    canFlush: true,
    countsForQuorum: false,
    leadership: "fit",
  },
} as const satisfies Record<string, Effects>;

export type ConditionName = keyof typeof ROWS;
export const EFFECTS: Readonly<Record<ConditionName, Effects>> = ROWS;
export const CONDITION_NAMES = Object.keys(ROWS) as readonly ConditionName[];

/** Whether a member with these conditions counts for the quorum. With one that only a newer release knows, it does not. */
export function countsForQuorumWith(names: readonly string[]): boolean {
  return names.every((name) => EFFECTS[name as ConditionName]?.countsForQuorum);
}

/** The worst value among a member's conditions. One that only a newer release knows makes it unfit. */
export function leadershipWith(names: readonly string[]): Leadership {
  const values = names.map((name) => EFFECTS[name as ConditionName]?.leadership ?? "unfit");
  if (values.includes("unfit")) return "unfit";
  return values.includes("lastResort") ? "lastResort" : "fit";
}

export type Condition = Effects & { readonly name: ConditionName; readonly message: string };

export class Conditions {
  /** Emitted when a condition begins or ends. */
  readonly changed = new Signal();
  readonly #messages = new Map<ConditionName, string>();
  #active: readonly Condition[] = [];
  #refusal: EtcdError | undefined;
  #timeoutError: EtcdError | undefined;
  #failure: string | undefined;

  /** A member begins in its most cautious state: its data may be older than what it served before a restart. */
  constructor() {
    this.set("starting", true);
  }

  get active(): readonly Condition[] {
    return this.#active;
  }

  /** Undefined while the member serves. */
  get refusal(): EtcdError | undefined {
    return this.#refusal;
  }

  get timeoutError(): EtcdError | undefined {
    return this.#timeoutError;
  }

  /** Why health checks fail, apart from alarms. */
  get failure(): string | undefined {
    return this.#failure;
  }

  has(name: ConditionName): boolean {
    return this.#messages.has(name);
  }

  /** `state` is false, true, or a message that replaces the summary. */
  set(name: ConditionName, state: boolean | string): void {
    const [before, now] = [
      this.#messages.get(name),
      state === true ? EFFECTS[name].summary : state || undefined,
    ];
    if (now === before) return;
    if (now === undefined) this.#messages.delete(name);
    else this.#messages.set(name, now);
    const active = CONDITION_NAMES.flatMap((each) => {
      const message = this.#messages.get(each);
      return message === undefined ? [] : { ...EFFECTS[each], name: each, message };
    });
    this.#active = active;
    this.#refusal = active.find(({ refusal }) => refusal)?.refusal;
    this.#timeoutError = active.find(({ timeoutError }) => timeoutError)?.timeoutError;
    this.#failure = active.find(({ check, isAlarm }) => check && !isAlarm)?.message;
    if (before === undefined || now === undefined) this.changed.emit();
  }
}
