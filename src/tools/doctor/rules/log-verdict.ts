// Adds what logs show to the verdict of a finding. Signatures replace measurements where there are none, and an old
// line never counts as much as a current measurement.

import { sh } from "../../../base/shell.ts";
import { type FindingId, TRAITS } from "../../host/finding-ids.ts";
import { cluster } from "../facts/cluster-facts.ts";
import { logEvidence } from "../facts/logs/lines.ts";
import { PRESENT_MILLIS } from "../facts/logs/log-view.ts";
import { reportsOf } from "../facts/logs/reports.ts";
import { gauge } from "../facts/metrics-view.ts";
import { evidence } from "../model/evidence.ts";
import { signatureOf } from "../model/exit-reasons.ts";
import type { Evidence, Finding, Occurrence, Verdict } from "../model/finding.ts";
import type { LogView, Observation } from "../model/observation.ts";
import { type Report, SIGNATURES } from "../model/signatures.ts";
import type { Symptom } from "../model/symptom.ts";
import { apiSymptoms } from "./symptoms/api-symptoms.ts";

/** Runs the finding's check on the recent lines. An occurrence that is found only in older lines gets `isPast`. */
export function checkWithLogs(finding: Finding, observation: Observation): Verdict {
  const { node, takenAt } = observation;
  const log = node?.log && !node.isLogOnly ? recentPart(node.log, takenAt) : undefined;
  const hasPast = log !== undefined && log !== node!.log;
  const verdict = finding.check(hasPast ? { ...observation, node: { ...node!, log } } : observation);
  const present =
    verdict.occurrences.length > 0 ? verdict.occurrences : fromSignatures(finding.id, observation);
  const past = (hasPast ? finding.check(observation).occurrences : [])
    .filter(({ subject }) => !present.some((one) => one.subject === subject))
    .map(
      (one): Occurrence => ({
        ...one,
        isPast: true,
        severity: one.severity === "info" || isWorking(observation) ? "info" : "warning",
        summary: `earlier, ${one.summary}`,
      }),
    );
  return { ...verdict, occurrences: [...present, ...past] };
}

function isWorking(observation: Observation): boolean {
  const { up, quorum, leaderless } = cluster(observation);
  return up.length >= quorum && !leaderless;
}

/**
 * Drops the old signatures, and returns the same object if there are none. The reason why a member has exited holds
 * until it serves again.
 */
function recentPart(log: LogView, takenAt: string): LogView {
  const exit = log.endings?.[0] && signatureOf(log.endings[0]);
  const entries = Object.entries(log.counts);
  const recent = entries.filter(
    ([id]) =>
      id === exit || Date.parse(takenAt) - Date.parse(log.lastSeen?.[id] ?? takenAt) <= PRESENT_MILLIS,
  );
  return recent.length === entries.length ? log : { ...log, counts: Object.fromEntries(recent) };
}

function fromSignatures(finding: FindingId, observation: Observation): Occurrence[] {
  const { node, members, takenAt } = observation;
  const occurrences: Occurrence[] = [];
  const add = (log: LogView, name: string, isSaved: boolean): void => {
    const report = reportsOf(log).find((one) => one.finding === finding);
    if (report === undefined) return;
    const detail = log.details?.[report.id];
    const summary = `the log of ${name} shows ${report.shows}${detail ? ` (${detail})` : ""}`;
    const found = occurrence(report, summary, logEvidence(log, report.id, name));
    occurrences.push(
      isSaved ? { ...found, subject: name } : { ...found, severity: "warning", fix: found.fix.slice(0, 1) },
    );
  };
  if (node?.isLogOnly && node.log) add(node.log, node.memberName, true);
  else if (node?.log && observation.isCutShort && members.length === 0)
    add(recentPart(node.log, takenAt), node.memberName, true);
  // A healthy API server logs errors too, so its log only serves to explain failures that have no other known cause.
  const isUnexplained = ({ aspects }: Symptom): boolean =>
    aspects.includes("api-outage") || aspects.includes("etcd");
  // The log line is out of date if a request has just passed through etcd, or if etcd accepts the API server's
  // connection.
  const isDisproved = (): boolean =>
    finding === "api.etcd-unready" &&
    (observation.paths?.some(({ kind, failure }) => kind === "apiserver" && failure === undefined) ||
      observation.kubernetes?.requests?.some(
        ({ verb, failure }) => verb === "GET" && failure === undefined,
      ) === true);
  if (
    node?.apiServerLog &&
    TRAITS[finding].about === "API server" &&
    apiSymptoms(observation).some(isUnexplained) &&
    !isDisproved()
  )
    add(recentPart(node.apiServerLog, takenAt), "the API server", false);
  if (finding === "quorum.lost")
    for (const { name, metrics } of members) {
      if (!metrics?.isSaved || gauge(metrics, "etcd_server_has_leader") !== 0) continue;
      const report = SIGNATURES["no-leader"]!.report!;
      const proof = evidence("etcd_server_has_leader", "0", undefined, "when saved");
      occurrences.push({
        ...occurrence(report, `the metrics page of ${name} shows ${report.shows}`, proof),
        subject: name,
      });
    }
  return occurrences;
}

function occurrence({ severity, next }: Report, summary: string, proof: Evidence): Occurrence {
  return {
    severity,
    summary,
    evidence: [proof],
    fix: [
      { text: next },
      { text: "get the exact commands on the member's node.", command: sh`cairn doctor` },
    ],
    verify: sh`cairn doctor`,
  };
}
