// Findings that compare a measured value with limits, as rows of a table: `threshold({...})` turns a row into a finding.
import type { Shell } from "../../../base/shell.ts";
import { nameOf } from "../facts/cluster-facts.ts";
import { grade, isFalling, type Limits, NO_MEMBER, verdictOf } from "../facts/judge.ts";
import { evidence, overReadings } from "../model/evidence.ts";
import type { Evidence, Finding, Occurrence, Step } from "../model/finding.ts";
import type { MemberView, Observation } from "../model/observation.ts";
import { known } from "../observe/collect/known.ts";

/** A row may add fields of its own, for its summary and steps. */
export type Measured = Pick<Occurrence, "measuredSeconds" | "title" | "role"> & {
  readonly value: number;
  readonly subject?: string;
  /** Replace those of the row. */
  readonly limits?: Limits;
  readonly what?: string;
  readonly span?: string;
  /** The value in the evidence, if the unit alone says too little: "12 of 300". */
  readonly detail?: string;
  /** Further evidence. */
  readonly evidence?: readonly Evidence[];
};

/** A text names the missing data, and undefined means that there is nothing to judge. */
type Measurements<M> = readonly (M | string | undefined)[];

export type Threshold<M extends Measured> = Omit<Finding, "check"> & {
  /** The name of the value in the evidence. */
  readonly what: string;
  readonly measure: (observation: Observation) => Measurements<M>;
  readonly limits: Limits;
  /** Formats the value and its limit. A whole number by default. */
  readonly unit?: (value: number) => string;
  /** `shown` is the formatted value. */
  readonly summary: (measured: M, shown: string) => string;
  readonly fix: (measured: M, observation: Observation) => readonly Step[];
  readonly verify: (measured: M, observation: Observation) => Shell;
};

export function threshold<M extends Measured>(row: Threshold<M>): Finding {
  const { what, measure, limits, unit = wholeNumber, summary, fix, verify, ...texts } = row;
  const judge = (measured: M, observation: Observation): Occurrence | undefined => {
    const { value, subject, title, role, measuredSeconds, limits: own = limits } = measured;
    const severity = grade(value, own);
    if (severity === undefined) return undefined;
    const expected = `${isFalling(own) ? "above" : "below"} ${unit(own.info || (own.warning ?? own.critical!))}`;
    return {
      severity,
      role,
      ...known<Pick<Measured, "subject" | "title" | "measuredSeconds">>({ subject, title, measuredSeconds }),
      summary: summary(measured, unit(value)),
      evidence: [
        evidence(measured.what ?? what, measured.detail ?? unit(value), expected, measured.span),
        ...(measured.evidence ?? []),
      ],
      fix: fix(measured, observation),
      verify: verify(measured, observation),
    };
  };
  return {
    ...texts,
    check: (observation) =>
      verdictOf(measure(observation).map((one) => (typeof one === "object" ? judge(one, observation) : one))),
  };
}

type OfMember = { readonly member: MemberView; readonly subject: string };

export type MemberThreshold<M extends Measured> = Omit<Threshold<M & OfMember>, "measure"> & {
  /** Undefined if the member's metrics lack the value, and null if there is nothing to judge. */
  readonly measure: (member: MemberView, observation: Observation) => M | string | undefined | null;
};

/** Measures each member that answers. The default span is the time between the two readings of its metrics. */
export function memberThreshold<M extends Measured>(row: MemberThreshold<M>): Finding {
  const measure = (observation: Observation): Measurements<M & OfMember> => {
    const members = observation.members.filter(({ reachable }) => reachable);
    if (members.length === 0) return [NO_MEMBER];
    return members.map((member) => {
      const measured = row.measure(member, observation);
      const subject = nameOf(member);
      if (measured === undefined) return `no metrics of ${subject}`;
      if (measured === null || typeof measured === "string") return measured ?? undefined;
      return { span: overReadings(member), ...measured, member, subject };
    });
  };
  return threshold({ ...row, measure });
}

/** A value that may be missing. */
export function valued(value: number | undefined, span?: string): Measured | undefined {
  return value === undefined ? undefined : { value, ...(span === undefined ? {} : { span }) };
}

function wholeNumber(value: number): string {
  return String(Math.round(value));
}
