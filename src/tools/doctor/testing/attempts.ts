// Ways in which the user's request can end, and a check of the reports that they give together with other incidents.

import { TRAITS } from "../../host/finding-ids.ts";
import { type Diagnosis, diagnose } from "../causes/diagnose.ts";
import type { Attempt } from "../model/attempt.ts";
import type { Observation } from "../model/observation.ts";
import { jsonReport } from "../report/json.ts";
import { terminalReport } from "../report/terminal.ts";
import { allFindings } from "../rules/findings/all.ts";
import type { Examples } from "./examples.ts";
import { brokenLayout, brokenRules } from "./report-rules.ts";

const given = { source: "given", program: "kubectl", command: "kubectl get pods" } as const;
const usual = { source: "default", program: "kubectl", command: "kubectl get nodes" } as const;
const REFUSED =
  "The connection to the server api.example:8443 was refused - did you specify the right host or port?";
const FORBIDDEN =
  'Error from server (Forbidden): nodes is forbidden: User "ann" cannot list resource "nodes" in API group "" at the cluster scope';

export const ATTEMPTS = {
  dryRun: { ...given, command: "kubectl create namespace a", outcome: "works", isDryRun: true },
  slow: { ...given, outcome: "works", millis: 11_000 },
  timeout: { ...given, outcome: "timeout", millis: 12_000 },
  notRun: { ...given, command: "kubectl drain a", outcome: "not run", error: "it may change something" },
  unknown: { source: "pasted", outcome: "fails", error: "the moon is in the way" },
  refused: { ...usual, outcome: "fails", error: REFUSED },
  tenant: { ...usual, outcome: "fails", error: FORBIDDEN },
  forbidden: { ...usual, source: "given", outcome: "fails", error: FORBIDDEN },
  etcdctl: {
    ...given,
    program: "etcdctl",
    command: "etcdctl get a",
    outcome: "fails",
    error: "Error: etcdserver: no leader",
  },
} as const satisfies Record<string, Attempt>;

/** The default report at 80 columns, and the rules that it or its JSON breaks. */
export function checkReport(
  diagnosis: Diagnosis,
  observation: Observation,
): { text: string; broken: string[] } {
  const report = JSON.parse(jsonReport(diagnosis, observation));
  const text = terminalReport(diagnosis, {
    width: 80,
    colours: false,
    all: false,
    target: observation.target,
  });
  return { text, broken: [...brokenRules(report), ...brokenLayout(report, text)] };
}

/** Diagnoses each incident as it is, and with each of the attempts. */
export function checkReports(incidents: readonly Observation[]): Examples["reports"] {
  const all = allFindings();
  const broken = new Set<string>();
  const lengths: number[] = [];
  for (const incident of incidents) {
    // Most findings report nothing, and running them for each attempt would take most of the time.
    const findings = all.filter(
      ({ id, check }) => TRAITS[id].about === "request" || check(incident).occurrences.length > 0,
    );
    const unfinished = diagnose({ ...incident, isCutShort: true }, findings);
    if (
      unfinished.status === "healthy" ||
      !/^This report is incomplete(?!.*The cause:)/.test(unfinished.verdict)
    )
      broken.add("an unfinished observation says so, and proves neither health nor a cause");
    for (const { finding, occurrence } of unfinished.problems)
      if (occurrence.fix.some(({ losesData }) => losesData))
        broken.add(`an unfinished observation is no reason to lose data: ${finding.id}`);
    for (const [name, attempt] of Object.entries({ unchanged: incident.attempt, ...ATTEMPTS })) {
      const observation = { ...incident, ...(attempt && { attempt }) };
      const diagnosis = diagnose(observation, findings);
      const checked = checkReport(diagnosis, observation);
      for (const rule of checked.broken) broken.add(`${rule}: ${name}, ${diagnosis.problems[0]?.finding.id}`);
      lengths.push(checked.text.trimEnd().split("\n").length);
    }
  }
  return { lengths: lengths.sort((a, b) => a - b), broken: [...broken] };
}
