// Findings that only a log can show.

import { countOf } from "../../../../base/count-of.ts";
import { sh } from "../../../../base/shell.ts";
import { logStep, showLog } from "../../advice/member-commands.ts";
import { judged, NO_LOG } from "../../facts/judge.ts";
import { PRESENT_MILLIS } from "../../facts/logs/log-view.ts";
import { reportsOf } from "../../facts/logs/reports.ts";
import { evidence } from "../../model/evidence.ts";
import type { Finding, Occurrence } from "../../model/finding.ts";
import type { Observation, Rejection } from "../../model/observation.ts";
import { complaintOf } from "../complaint.ts";

/** Older rejections may be those of a fault that has been fixed. */
const REJECTING_MILLIS = 10_000;
/** A running member logs an error now and then. */
const ERRORS_MIN = 10;
const OF_NETWORK =
  /time.{0,2}out|deadline|cancel|leader|peer|dial|connect|unreachable|no route|EOF|broken pipe|reset by/i;

export const logFindings: readonly Finding[] = [
  {
    id: "log.repeated-error",
    title: "The log has an error that the doctor does not know",
    symptom: "The log repeats an error or a warning that matches no log signature.",
    cause: "Unknown. The finding quotes the message.",
    check: judged((observation) => {
      const { node } = observation;
      if (node?.log === undefined) return NO_LOG;
      const { log, isLogOnly, memberName } = node;
      const error = log.unknownError;
      if (error === undefined) return undefined;
      const isAlone = isLogOnly && reportsOf(log).length === 0 && log.endings === undefined;
      const isCurrent = error.count >= ERRORS_MIN && ageOf(observation, error) <= PRESENT_MILLIS;
      // Errors about rejected connections are ignored, because port checks and the doctor's own probes cause them.
      if (!isAlone && (!isCurrent || error.caller !== "")) return undefined;
      return quoting(observation, error, {
        severity: isAlone ? "warning" : "info",
        // A warning is no error, and the error of a connection is what a fault of the network leaves in a log.
        ...(isCurrent && error.text === log.commonError?.text && !OF_NETWORK.test(error.text)
          ? { basis: "error" }
          : { role: { causes: [] } }),
        summary: `the log of ${memberName} has an error that the doctor does not know: ${error.text}`,
        fix: [{ text: "search the issues of etcd and Kubernetes for the quoted message." }],
      });
    }),
  },
  {
    id: "client.rejected",
    title: "A member keeps rejecting a client",
    symptom: "One program cannot connect while others can; the log repeats `rejected connection`.",
    cause: "The client's certificate, protocol or token does not match the member's settings.",
    check: judged((observation) => {
      if (observation.node?.log === undefined) return NO_LOG;
      const { memberName, log, isLogOnly } = observation.node;
      if (log.rejection === undefined) return undefined;
      return quoting(observation, log.rejection, {
        severity: isLogOnly || ageOf(observation, log.rejection) < REJECTING_MILLIS ? "warning" : "info",
        // The doctor knows more about a request that the user has named.
        role: complaintOf(observation) && { stage: "risk" },
        summary: `${memberName} keeps rejecting ${log.rejection.caller || "a client"}: ${log.rejection.text}`,
        fix: [
          {
            text: "find the client, and correct its certificate, scheme or login. From the member's own address it may be etcd's JSON gateway, which uses --cert-file as a client certificate.",
          },
          logStep(observation, memberName),
        ],
      });
    }),
  },
];

function ageOf({ takenAt }: Observation, { last }: Rejection): number {
  return Date.parse(takenAt) - Date.parse(last);
}

function quoting(
  observation: Observation,
  { count, last }: Rejection,
  texts: Omit<Occurrence, "evidence" | "verify">,
): Occurrence {
  const { memberName: subject, log } = observation.node!;
  const proof = evidence(
    "lines in its log",
    `${count}, the last at ${last}`,
    undefined,
    `last ${countOf(log!.lines, "line")}`,
  );
  return {
    ...texts,
    subject,
    evidence: [proof],
    verify: showLog(observation, subject) || sh`cairn doctor`,
  };
}
