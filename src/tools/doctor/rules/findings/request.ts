// Findings about the user's own request. They say only what its error proves, and must never guess a cause. They
// are left out if a measured fault produces that error.
import { recordedWords, sh } from "../../../../base/shell.ts";
import { judged } from "../../facts/judge.ts";
import { evidence } from "../../model/evidence.ts";
import type { Finding, Occurrence, Step } from "../../model/finding.ts";
import type { Observation } from "../../model/observation.ts";
import { type Complaint, complaintOf, requestText } from "../complaint.ts";
import { HOP_LABELS } from "../errors/row.ts";
import { adviceFor } from "../errors/table.ts";

export const requestFindings: readonly Finding[] = [
  {
    id: "request.fails",
    title: "Your request fails",
    symptom: "One command fails or hangs, although others may work.",
    cause: "Its error shows at which hop it stops, and sometimes why.",
    check: checkOf("failed"),
  },
  {
    id: "request.slow",
    title: "Your request is slow",
    symptom: "One command takes seconds, although others may be fast.",
    cause: "It waits for something that the doctor's requests do not need, or its response is large.",
    check: checkOf("slow"),
  },
  {
    id: "request.finalizers",
    title: "A deletion waits for finalizers",
    symptom: "`kubectl delete` hangs, and the object stays `Terminating`.",
    cause: "The controller that has to release the object is gone or fails.",
    check: judged(({ attempt }) => {
      const { since, finalizers = [] } = attempt?.deletion ?? {};
      if (since === undefined) return undefined;
      const names = finalizers.join(", ");
      return {
        severity: "critical",
        summary: `${requestText(attempt!)} does not end: the object has been waiting since ${since} for ${names ? `its finalizers (${names})` : "its node"}`,
        evidence: [evidence("finalizers", names || "none")],
        fix: [
          {
            text: "bring back the controller or node that has to release it. For a namespace, `kubectl describe` names the objects and APIs that it waits for.",
          },
        ],
        verify: sh`# the object is no longer listed`,
      };
    }),
  },
];

function checkOf(kind: "failed" | "slow"): Finding["check"] {
  return judged((observation) => {
    const complaint = complaintOf(observation);
    const isSlow = complaint?.attempt.outcome === "works";
    return complaint && isSlow === (kind === "slow") ? occurrenceOf(complaint, observation) : undefined;
  });
}

function occurrenceOf({ attempt, summary, known }: Complaint, observation: Observation): Occurrence {
  const { hop } = known?.row ?? {};
  const advice = known && adviceFor(known, observation);
  const { program, command } = attempt;
  const error = (known?.line ?? attempt.error)?.replace(/\s+/g, " ");
  const where = hop === undefined ? "" : ` at the hop "${HOP_LABELS[hop]}"`;
  const meaning = advice?.cause?.summary ?? known?.row.meaning;
  const unknown = error
    ? ` with an error that the doctor does not know${error === "…" ? " (--keep-text keeps it)" : `: ${error}`}`
    : ", and no check explains it";
  const flag = program === undefined ? "verbose logging" : { kubectl: "-v=6", etcdctl: "--debug" }[program];
  const trace: Step = { text: `run it again with ${flag}, to see which of its calls fails or waits.` };
  return {
    severity: attempt.outcome === "works" ? "warning" : "critical",
    summary: summary + (meaning === undefined ? unknown : `${where}: ${meaning}`),
    evidence: [
      evidence("its error", error || "none", undefined, attempt.source === "pasted" ? "pasted" : "now"),
    ],
    fix: advice?.cause?.fix ?? [advice?.measurement ?? trace],
    verify: command ? recordedWords(command) : sh`# repeat the request that failed`,
  };
}
