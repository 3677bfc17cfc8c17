// The diagnosis as JSON, for programs. docs/doctor-json.md documents the format. Within one `format`, fields are
// only added.
import { nameOf } from "../../host/cluster/peer.ts";
import type { Problem } from "../causes/chains.ts";
import type { Diagnosis } from "../causes/diagnose.ts";
import { releaseOf } from "../facts/judge.ts";
import type { Found } from "../model/finding.ts";
import type { Observation } from "../model/observation.ts";
import { selectFindings } from "./selection.ts";

export const REPORT_FORMAT = 2;

export function jsonReport(
  diagnosis: Diagnosis,
  { takenAt, target, attempt, extendedFor, members, survey = [] }: Observation,
): string {
  const { verdict, status, changes, standsOut, symptoms, problems, advisories, gaps, ...checks } = diagnosis;
  const { first, listed } = selectFindings(diagnosis);
  const plain = (one: Problem): unknown => {
    const { finding, stage, isCause, isEffect, delay } = one;
    const {
      role: _role,
      isHeavy: _isHeavy,
      isOfMachine: _isOfMachine,
      basis = "measurement",
      ...rest
    } = one.occurrence;
    const fix = rest.fix.map(({ premises: _, words: _words, isOverSsh, ...step }) =>
      isOverSsh ? { ...step, on: undefined } : step,
    );
    const occurrence = { ...rest, fix };
    const { id, title, cause } = finding;
    const isShown = one === first || listed.includes(one);
    const share = delay && Math.round(100 * delay.share) / 100;
    return { id, title, cause, stage, isCause, isEffect, isShown, basis, against: [], ...occurrence, share };
  };
  const named = ({ finding: { id }, occurrence: { subject } }: Found) => ({ id, subject });
  const report = {
    format: REPORT_FORMAT,
    takenAt,
    target: { kind: target.kind, foundBy: target.foundBy, endpoints: target.endpoints },
    verdict,
    status,
    attempt,
    members: survey.map((peer) => ({
      name: nameOf(peer),
      id: peer.id,
      state: peer.state,
      release: members.flatMap((one) => (one.id === peer.id && releaseOf(one)) || [])[0],
      why: peer.failure?.text,
    })),
    changes,
    standsOut,
    symptoms: symptoms.map(({ kind, subject, summary, portions }) => ({ kind, subject, summary, portions })),
    explanations: diagnosis.explanations.map(({ symptom, causes }) => ({
      symptom,
      causes: causes.map(named),
      effects: [...new Set(causes.flatMap(({ effects }) => effects))].map(named),
    })),
    findings: problems.map(plain),
    advisories: advisories.map(plain),
    couldNotLook: gaps,
    extendedFor,
    undecided: checks.undecided,
    healthyChecks: checks.healthy,
  };
  return `${JSON.stringify(report, undefined, 2)}\n`;
}
