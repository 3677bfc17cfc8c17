// Judges the doctor's report of an incident by the criteria below. It uses only the exit code and the documented JSON.
import { brokenRules } from "../../src/tools/doctor/testing/report-rules.ts";
import { type Incident, mayLookDown, type Outcome } from "./incident.ts";

export const CRITERIA = {
  cause: "right cause and machine first",
  exit: "exit code not 0 while etcdctl or kubectl fails",
  quiet: "no alarm on a healthy cluster",
  rules: "the report does not contradict itself",
  known: "known failure: a starved member is reported as down, and the repair heals it without a loss",
} as const;

type Criterion = keyof typeof CRITERIA;

export type Judgement = {
  /** A criterion that does not apply to the incident is absent. */
  readonly met: Partial<Record<Criterion, boolean>>;
  /** The doctor's first finding, in words. */
  readonly first: string;
};

type Finding = {
  readonly id: string;
  readonly subject?: string;
  readonly summary: string;
  readonly evidence: readonly { readonly what: string; readonly value: string }[];
};

export function judge(incident: Incident, outcome: Outcome): Judgement {
  const { fault, variant, apiServerOn } = incident;
  const { code, json } = outcome.readings.now;
  const [first] = (JSON.parse(json) as { findings: Finding[] }).findings;
  const names = apiServerOn === undefined ? undefined : variant.names;
  const isNamed = first === undefined || names === undefined || textOf(first).includes(names);
  const isRight =
    first !== undefined &&
    variant.causes.some((id) => id === first.id) &&
    (!variant.isOnMachine || first.subject === outcome.machine) &&
    // The load comes from the hub. This program on a member's machine only times a few writes.
    !first.summary.includes("by incident (PID") &&
    isNamed;
  const isKnown = mayLookDown(incident) && first?.id === "member.down" && first.subject === outcome.machine;
  const diagnosis = isKnown ? { known: outcome.repair?.verdict === "healed" } : { cause: isRight };
  const found = [first?.id ?? "no finding", first?.subject, isNamed ? undefined : `without "${names}"`];
  const broken = brokenRules(JSON.parse(json));
  return {
    met: {
      rules: broken.length === 0,
      ...(fault === "none" ? { quiet: code === 0 } : diagnosis),
      ...(outcome.hasClientFailed ? { exit: code !== 0 } : {}),
    },
    first: [found.filter((part) => part !== undefined).join(" "), ...broken].join("; breaks: "),
  };
}

function textOf({ subject, summary, evidence }: Finding): string {
  return [subject, summary, ...evidence.flatMap(({ what, value }) => [what, value])].join(" ").toLowerCase();
}
