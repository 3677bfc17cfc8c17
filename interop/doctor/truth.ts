// All that the judge knows of a trial: what was injected, what independent clients have measured, and the answer key
// that follows from both. Nothing here may come from the doctor, or be adapted to what it reports.
import type { FindingId } from "../../src/tools/host/finding-ids.ts";
import type { Verdict } from "./repair.ts";

/** Findings that are true, each of any machine or of one: "member.down cp3". */
export type Truths = readonly (FindingId | `${FindingId} ${string}`)[];

/** A fault as it was injected. Only the fault's own answer key reads the optional fields. */
export type Injected = {
  /** The fault's name. */
  readonly kind: string;
  readonly member: string;
  /** What the seed has drawn, in words. */
  readonly text: string;
  readonly millis?: number;
  readonly isTotal?: boolean;
  readonly isSwitchedOff?: boolean;
  /** Of the client that causes a load. */
  readonly address?: string;
  /** What the broken program has logged. */
  readonly error?: string;
};

/** The requests of the light client of one member while the doctor ran: writes, or reads on an idle cluster. */
export type Measured = {
  readonly succeeded: number;
  readonly failed: number;
  /** Of the requests that succeeded; 0 if there are none. */
  readonly medianMillis: number;
};

export type Truth = {
  readonly server: "etcd" | "cairn";
  readonly installation: string;
  /** What is true of the installation without any fault. By default, it has no backup. */
  readonly ofInstallation?: Truths | undefined;
  readonly hasApiServer?: boolean;
  readonly age: "fresh" | "old";
  readonly injected: readonly Injected[];
  /** The member on whose machine the doctor ran. */
  readonly askedOn: string;
  /** The failing command that the doctor was given. */
  readonly complaint?: string | undefined;
  readonly clients: Readonly<Record<string, Measured>>;
  /** `etcdctl endpoint health` or kubectl failed while the doctor ran. */
  readonly hasClientFailed?: boolean;
  /** All machines share the host's CPUs, and they had hardly any idle time. */
  readonly wasHostBusy: boolean;
  /** The outcome of the repair, if it was followed. */
  readonly repair?: Verdict | undefined;
};

/** What some advice presumes. "silence": a machine does not respond, so a firewall may be suspected, but not in the verdict. */
export type Premise = "load" | "closed path" | "silence" | "small MTU" | "little space" | "slow disk";

export type Naming = {
  readonly ids: readonly FindingId[];
  /** The finding must be about the fault's member. */
  readonly isOnMember?: boolean;
};

/** The answer key of one injected fault, for the doctor on one machine. */
export type Key = {
  /** The findings that name the fault. By default, any of `effects` does. */
  readonly causes?: Naming;
  /** What else is true. */
  readonly effects: Truths;
  /**
   * By default the fault affects a client, and the report must name it as a warning or worse, and begin with a fault.
   * For "begin with" and "mention", a note will do.
   */
  readonly duty?: "name" | "begin with" | "mention" | "none";
  /** If the cause cannot be seen from this machine, these findings name the fault, in a report that has `advice`. */
  readonly signs?: (Naming & { readonly advice?: readonly [says: RegExp, otherwise: string] }) | undefined;
  /** The summary or the evidence of the first finding must match this. */
  readonly names?: RegExp | undefined;
  /** The report must contain one of these words for the client. */
  readonly client?: readonly string[];
  readonly premises?: readonly Premise[];
  /** The writes through every member wait for this disk. */
  readonly doAllWait?: boolean;
  /** The members wait for a CPU, which stretches the times that they measure themselves. */
  readonly isStretched?: boolean;
};

export function on(machine: string, ...ids: readonly FindingId[]): Truths {
  return ids.map((id) => `${id} ${machine}` as const);
}

/** The fault is fresh, and has no company. */
export function isPlain({ age, injected }: Truth): boolean {
  return age !== "old" && injected.length <= 1;
}
