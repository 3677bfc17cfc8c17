// The diagnosis as JSON, for programs. docs/doctor.md documents the format. Within one `format`, fields are
// only added.
import { nameOf } from "../../host/cluster/peer.ts";
import type { Diagnosis } from "../diagnose.ts";
import type { Observation } from "../observation.ts";
import type { Problem } from "../ranking.ts";

export const REPORT_FORMAT = 1;

export function jsonReport(
  { verdict, status, symptoms, problems, advisories, gaps, undecided, healthy }: Diagnosis,
  { takenAt, target, extendedFor, survey = [] }: Observation,
): string {
  const report = {
    format: REPORT_FORMAT,
    takenAt,
    target: { kind: target.kind, foundBy: target.foundBy, endpoints: target.endpoints },
    verdict,
    status,
    members: survey.map((peer) => ({
      name: nameOf(peer),
      id: peer.id,
      state: peer.state,
      why: peer.failure?.text,
    })),
    symptoms: symptoms.map(({ kind, subject, summary, portions }) => ({ kind, subject, summary, portions })),
    findings: problems.map(plain),
    advisories: advisories.map(plain),
    couldNotLook: gaps,
    extendedFor,
    undecided,
    healthyChecks: healthy,
  };
  return `${JSON.stringify(report, undefined, 2)}\n`;
}

function plain({ finding, occurrence, explained, follows }: Problem): unknown {
  const { id, title, cause, effect } = finding;
  const share = explained?.symptom.kind === "slow" ? Math.round(explained.share * 100) / 100 : explained && 1;
  return { id, title, cause, effect, against: [], ...occurrence, share, follows: follows.map(plain) };
}
