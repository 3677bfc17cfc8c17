// The type of a finding: a pure check of an observation, and the texts that describe the fault. The first part of its
// id names its file or folder below rules/findings/.

import type { Shell } from "../../../base/shell.ts";
import type { Words } from "../../host/command.ts";
import type { FindingId } from "../../host/finding-ids.ts";
import type { Look, Observation } from "./observation.ts";
import type { Part } from "./symptom.ts";

/** Worst first. */
export const SEVERITIES = ["critical", "warning", "info"] as const;
export type Severity = (typeof SEVERITIES)[number];

/** Keeps the order within a severity, and drops items that have none. */
export function worstFirst<T extends { readonly severity: Severity | undefined }>(items: readonly T[]): T[] {
  return SEVERITIES.flatMap((each) => items.filter(({ severity }) => severity === each));
}

/** What a finding is about, from the bottom up. */
// biome-ignore format: a list
export const STAGES = ["host", "data", "membership", "etcd", "apiserver", "client", "request", "slowness", "risk"] as const;
export type Stage = (typeof STAGES)[number];

/** What a fault can cause: on one member, in etcd, and on the way from a client to the API server. */
// biome-ignore format: a list
export type Effect =
  | "down" | "cut off" | "behind" | "absent" | "slow" | "busy" | "slow disk"
  | "saturated disks" | "unreliable" | "rejections" | "no spare" | "no quorum" | "no leader" | "etcd outage" | "full" | "corruption"
  | "future revision" | "change refused" | "learner" | "certificate"
  | "API errors" | "API outage" | "missing objects" | "unreadable objects" | "webhook" | "queue"
  | "kubeconfig" | "lookup" | "address" | "authentication" | "authorization";

/** The part of a finding in the chains of causes. causes/roles.ts has the usual one of each finding. */
export type Causality = {
  readonly stage: Stage;
  /** What it observes. It is an effect of any fault that can cause this, and a fault of its own otherwise. */
  readonly shows?: Effect | undefined;
  readonly causes?: readonly Effect[];
  /** The parts of a request's time that it lengthens. */
  readonly delays?: readonly Part[];
};

export type Finding = {
  readonly id: FindingId;
  readonly title: string;
  /** What operators notice; shown by `cairn doctor explain` and in the runbook. */
  readonly symptom: string;
  readonly cause: string;
  /** A risk or a matter of hardening, not a fault: it decides the verdict and exit code only with --strict. */
  readonly isAdvisory?: boolean;
  readonly check: (observation: Observation) => Verdict;
};

export type Verdict = {
  readonly occurrences: readonly Occurrence[];
  /**
   * The missing data, for the reader: "no metrics of b". If not empty, the check cannot report the cluster as
   * healthy.
   */
  readonly missing?: readonly string[];
};

export type Occurrence = {
  readonly severity: Severity;
  /** Name of the member, node or API server. Absent if the whole cluster is affected. */
  readonly subject?: string;
  /** The machine on which it was seen, if several were observed. */
  readonly machine?: string;
  /** It is about that machine alone, so the same finding on another is another fault. */
  readonly isOfMachine?: boolean;
  /** The members that it is about, if the subject is not the name of the only one. */
  readonly members?: readonly string[];
  /**
   * The strength of the evidence, if it is not a measurement. "error": a member keeps logging it. "guess": something
   * expected has not arrived, which other faults cause too.
   */
  readonly basis?: "error" | "guess" | undefined;
  /** Where this occurrence differs from the usual role of its finding. */
  readonly role?: Partial<Causality> | undefined;
  /** A load that would be a fault on a busier day. The report names it even if its severity is info. */
  readonly isHeavy?: boolean;
  /** The fault is only predicted, so it cannot be the cause of a present one. */
  readonly isForecast?: boolean;
  /**
   * The only evidence is an old log line, or a counter. The occurrence is ranked after everything that was measured
   * now.
   */
  readonly isPast?: boolean;
  /** The time of one slow operation, if the finding measures that. It limits the delays that the fault can explain. */
  readonly measuredSeconds?: number;
  /** Replaces the title of the finding, if that is not true of this occurrence. */
  readonly title?: string | undefined;
  /** One sentence with the measured value: "the volume of /var/lib/etcd has 3 % left". */
  readonly summary: string;
  readonly evidence: readonly Evidence[];
  /** Up to two caveats, which the reader must know before a step that cannot be undone. */
  readonly against?: readonly string[];
  readonly fix: readonly Step[];
  /** The command that shows whether the fix worked. */
  readonly verify: Shell;
};

export type Found = { readonly finding: Finding; readonly occurrence: Occurrence };

export type Evidence = {
  readonly what: string;
  readonly value: string;
  readonly threshold?: string;
  /** "over 5 s", "now", "last 200 log lines". */
  readonly span: string;
};

/** The flag is given once for each value. `--from` without values asks for a file from every member's machine. */
export type Question = {
  readonly flag: string;
  readonly values: readonly string[];
  /** The values are candidates, of which the operator chooses one. */
  readonly isChoice?: boolean;
  /** For `--from`: the member on whose machine `cairn doctor collect` writes each of the files. */
  readonly machines?: readonly string[];
};

export type Premise =
  /** On the volumes of these members. `isCompacted`: an earlier step removes old revisions. */
  | { readonly of: "room for a copy"; readonly members: readonly string[]; readonly isCompacted: boolean }
  | { readonly of: "old revisions" }
  /** The objects whose list has failed with `error` are encrypted. */
  | { readonly of: "encryption"; readonly error: string | undefined }
  | { readonly of: "custom resource"; readonly resource: string }
  /** The look has found something on the step's machine. `text` and `command` ask the operator to take it. */
  | { readonly of: "seen"; readonly look: Look; readonly text: string; readonly command: Shell };

export type Step = {
  /** An imperative sentence. */
  readonly text: string;
  /** Lines that are listed below the text, such as the copies among which the operator chooses. */
  readonly items?: readonly string[];
  /** Ready to paste, with names and paths filled in. Absent if the step is manual. */
  readonly command?: Shell;
  /** Name of the member on whose machine the command must run. Absent if it runs anywhere. */
  readonly on?: string;
  /** The command reaches that machine by itself, so the reader types it where the doctor has run. */
  readonly isOverSsh?: boolean;
  /** The words of a `cairn` command, without the flags that select and reach its member. */
  readonly words?: Words;
  /** The subcommand of `cairn member` that `command` runs, or "restore". */
  readonly verb?: string;
  /** The command changes nothing, and prints the one that does. */
  readonly isDryRun?: boolean;
  /** If the command fails, no later step may be taken. */
  readonly stopsOnFailure?: boolean;
  /** The condition under which this step and all later ones are not needed. */
  readonly unless?: "all members serve";
  /** How long to wait for the members before the next step is taken. */
  readonly waitSeconds?: number;
  /** The flag with which the step says to run the doctor again. */
  readonly askAgainWith?: Question;
  /** The member on whose machine the step says to run the doctor again. */
  readonly askAgainOn?: string;
  /**
   * The command runs on a control-plane node. Owners of a managed cluster have none, and get other steps (see
   * eks-advice.ts).
   */
  readonly onControlPlane?: boolean;
  /** The command interrupts service or, with `losesData`, deletes data. */
  readonly destructive?: boolean;
  /** It takes a member out of service for a while, which the quorum must be able to bear. */
  readonly needsSpare?: boolean;
  /** Only with `destructive`: keys, objects or a member's copy of them are discarded. */
  readonly losesData?: boolean;
  /**
   * The inspection that the command performs. If the doctor runs on that machine, it inspects this itself and drops the
   * step.
   */
  readonly look?: Look;
  /** What must have been observed for the step to be printed (advice/premises.ts). */
  readonly premises?: readonly Premise[];
  /** It saves a copy of the member's data. */
  readonly savesData?: boolean;
  /** The members that `command` names in --gone, and the one that it removes. */
  readonly gone?: readonly string[] | undefined;
  readonly removes?: string;
  /** Marks a bypass, which switches a protection off instead of repairing the fault. A sentence that says what is lost. */
  readonly caution?: string;
};
