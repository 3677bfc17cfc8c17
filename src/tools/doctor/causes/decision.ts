// The first sentences of a report, and the status behind the exit code. A cluster must never count as healthy if it has
// a symptom, if its members or a needed host, copy or log were not seen, or if the user's request fails or was not tried.

import { TRAITS } from "../../host/finding-ids.ts";
import { nameOf, namesIn } from "../facts/cluster-facts.ts";
import { nodesOf } from "../facts/node-facts.ts";
import { sqlDatastore } from "../facts/route-facts.ts";
import type { Attempt } from "../model/attempt.ts";
import type { Observation } from "../model/observation.ts";
import { sentence, warningOf } from "../model/sentence.ts";
import type { Symptom } from "../model/symptom.ts";
import { portionLabel } from "../model/symptom.ts";
import { isChosen, requestText } from "../rules/complaint.ts";
import type { Scene } from "../rules/symptoms/effects.ts";
import type { Chains, Explanation, Problem } from "./chains.ts";
import { isFault } from "./links.ts";

/** "unknown": no fault was found, but too little was seen to rule one out. */
export type Status = "healthy" | "warning" | "critical" | "unknown";
export type Conclusion = {
  readonly status: Status;
  readonly verdict: string;
  /** There is a symptom, and no finding explains it. */
  readonly isUnexplained?: boolean;
};

const INCOMPLETE = "This report is incomplete: the doctor ran out of time (--timeout 5m gives it more).";
/** Further causes are listed below the first entry. */
const CAUSES_MAX = 3;

/** The problems of `chains` are followed by the advisories that count. */
export function decide({ problems, explanations }: Chains, scene: Scene): Conclusion {
  const { observation, symptoms, complaint } = scene;
  const faults = problems.filter(isFault);
  const load = listed(problems.filter(({ isLatent }) => isLatent));
  const conclusion =
    faults.length === 0 && (symptoms.length === 0 || isOnlySilence(symptoms, observation))
      ? withoutFault(observation, load)
      : withFault(faults, explanations, scene);
  const { attempt } = observation;
  const { status, verdict } = attempt && !complaint ? withAttempt(conclusion, attempt) : conclusion;
  const needed = observation.gaps.flatMap(({ what, isNeeded }) => (isNeeded ? what : []));
  const unread = [...needed.slice(0, CAUSES_MAX), ...(needed.length > CAUSES_MAX ? ["more"] : [])].join(", ");
  const caveats = [
    observation.isCutShort && INCOMPLETE,
    unread &&
      `This report is incomplete: ${unread} could not be read.${faults.length > 0 ? "" : " Correct that, and run the doctor again."}`,
  ];
  return { ...conclusion, status, verdict: [...caveats, verdict].filter(Boolean).join(" ") };
}

function withFault(
  faults: readonly Problem[],
  explanations: readonly Explanation[],
  scene: Scene,
): Conclusion {
  const { observation, symptoms, complaint } = scene;
  const say = (text: string): string => sentence(text, namesIn(observation));
  const [[first], [symptom]] = [faults, symptoms];
  const isUnexplained = symptom !== undefined && faults.every(({ stage }) => stage === "risk");
  const isCritical =
    faults.some(({ occurrence }) => occurrence.severity === "critical") ||
    (isUnexplained && symptom.kind !== "slow");
  const status = isCritical ? "critical" : "warning";
  if (isUnexplained)
    return { status, isUnexplained, verdict: `${say(symptom.summary)} ${unexplained(symptom)}` };
  const { finding, occurrence, isCause, kind, stage } = first!;
  const { about } = TRAITS[finding.id];
  const [{ summary }, [step]] = [occurrence, occurrence.fix];
  const asked = complaint !== undefined && isChosen(complaint.attempt) ? complaint.summary : undefined;
  // Advice about a measurement that does not explain the symptom would send the reader the wrong way.
  const isMeasurement =
    stage === "slowness" && (kind === "resource" || kind === "sign") && about !== "API server";
  if (symptom !== undefined && isMeasurement && !faults.some((one) => one.isCause || one.delay)) {
    const verdict = `${say(asked ?? symptom.summary)} ${unexplained(symptom)} Also seen: ${summary}.`;
    return { status, isUnexplained: true, verdict };
  }
  // A step that needs a warning is not quoted in the verdict, where it would be read without the warning.
  const now = step === undefined || warningOf(step) ? "" : ` Now: ${step.text.replace(/\.$/, "")}.`;
  const next = kind === "sign" && isMeasurement ? ` The doctor cannot tell why.${now}` : now;
  const isOpen = kind === "sign" || observation.isCutShort === true;
  const own = isCause && !isOpen ? explanationOf(first!, explanations, asked !== undefined) : undefined;
  const { symptom: lead = asked, causes = [first!] } = own ?? {};
  const claim = isOpen
    ? "Also seen"
    : !isCause
      ? "Repair this first"
      : `The cause${causes.length > 1 ? "s" : ""}`;
  const isAlone = lead === undefined || about === "request" || summary.startsWith(lead);
  const text = isAlone ? say(summary) : `${say(lead)} ${claim}: ${listed(causes)}.`;
  return { status, verdict: text + next + (isOpen ? "" : besides(causes, explanations)) };
}

/** The symptom that this fault explains: the user's request if one was named, or else the one that needs most faults. */
function explanationOf(
  fault: Problem,
  all: readonly Explanation[],
  isAsked: boolean,
): Explanation | undefined {
  const kinds = isAsked ? ["request"] : ["quorum", "slow"];
  const own = all.filter(({ kind, causes }) => kinds.includes(kind) && causes.includes(fault));
  return own.find(({ causes }) => causes.length > 1) ?? own[0];
}

/** A request that fails or is slow is news even beside a graver fault, if it has a cause of its own. */
function besides(named: readonly Problem[], explanations: readonly Explanation[]): string {
  const isNew = ({ finding, kind }: Problem): boolean =>
    kind !== "sign" && named.every((one) => one.finding.id !== finding.id);
  const other = explanations.find(
    ({ kind, causes }) => ["request", "slow"].includes(kind) && causes.every(isNew),
  );
  return other === undefined ? "" : ` Besides, ${other.symptom}, because ${listed(other.causes)}.`;
}

function listed(causes: readonly Problem[]): string {
  return causes
    .slice(0, CAUSES_MAX)
    .map(({ occurrence }) => occurrence.summary)
    .join("; and ");
}

/** Says what the request has shown, if it neither fails nor is slow. */
function withAttempt({ status, verdict }: Conclusion, attempt: Attempt): Conclusion {
  const request = requestText(attempt);
  const isWell = status === "healthy";
  if (attempt.outcome === "not run") {
    const refusal = sentence(`${request} was not run: ${attempt.error}`);
    if (!isWell) return { status, verdict: `${verdict} ${refusal}` };
    // The doctor's requests can replace the default request, but not for a command that the user has asked about.
    return {
      status: isChosen(attempt) ? "unknown" : status,
      verdict: `${refusal} The doctor's own requests work.`,
    };
  }
  if (attempt.deletion?.since !== undefined || (!isWell && !isChosen(attempt))) return { status, verdict };
  if (attempt.isDryRun) {
    const finalizers = attempt.deletion?.finalizers.join(", ");
    const waits = finalizers ? ` The deletion will wait for these finalizers: ${finalizers}.` : "";
    const limit = `${sentence(`${request} passes as a dry run, which does not reach etcd, so the write itself was not tried`)}${waits} If it fails, give its error with --error.`;
    return isWell
      ? { status: "unknown", verdict: `${limit} The doctor's own requests work.` }
      : { status, verdict: `${verdict} ${limit}` };
  }
  const result =
    attempt.outcome === "works" ? "works" : "reaches the API server, but this user may not list nodes";
  return { status, verdict: `${verdict} ${sentence(`${request} ${result}`)}` };
}

function unexplained({ portions }: Symptom): string {
  const [largest] = portions.toSorted((a, b) => b.seconds - a.seconds);
  const where = largest === undefined ? "" : ` The largest part of the time: ${portionLabel(largest)}.`;
  return `No check explains it, so the cause is unknown.${where}`;
}

/** If no member responds and nothing else is known, the address or the credentials may be wrong. */
function isOnlySilence(symptoms: readonly Symptom[], { members }: Observation): boolean {
  const silent = members.filter(({ reachable }) => !reachable).map(nameOf);
  return silent.length === members.length && symptoms.every(({ subject = "" }) => silent.includes(subject));
}

/** `load` describes a load that delays no other request yet, or is empty. */
function withoutFault(observation: Observation, load: string): Conclusion {
  const { members } = observation;
  const unknown = (text: string): Conclusion => ({ status: "unknown", verdict: text });
  if (observation.isCutShort || observation.gaps.some(({ isNeeded }) => isNeeded))
    return unknown("No fault was found so far.");
  const skipped = observation.gaps.find(({ isSkipped }) => isSkipped);
  const heavy = load && `The cluster keeps up for now, but its load is heavy: ${load}.`;
  const unseen = skipped && `The cluster responds, but ${skipped.what} was not examined.`;
  const verdict = [heavy, unseen].filter(Boolean).join(" ") || "No problem was found.";
  // One member's list is enough, because member.down reports each listed member that does not respond.
  if (members.some(({ reachable, memberList }) => reachable && memberList !== undefined))
    return { status: "healthy", verdict: verdict + aloneText(observation) };
  if (members.some(({ reachable }) => reachable))
    return unknown("No fault was found, but some members could not be checked.");
  if (isControlPlaneObserved(observation) && sqlDatastore(observation) !== undefined)
    return { status: "healthy", verdict };
  if (isControlPlaneObserved(observation))
    return members.length + nodesOf(observation).length === 0
      ? { status: "healthy", verdict: "The control plane shows no fault. The members of etcd were not seen." }
      : unknown("The API server works, but no member of etcd answered. See the steps below.");
  if (
    members.some(({ metrics }) => metrics !== undefined) ||
    nodesOf(observation).some(({ log }) => log?.lines)
  )
    return unknown(
      "These logs and metrics show no fault, but no member was contacted, so the cluster may still be down.",
    );
  const hint =
    members.length > 0 && observation.node === undefined
      ? " For a member that is started by hand, add its --data-dir: that works even if it is down."
      : "";
  return unknown(`Nothing could be checked. See the steps below.${hint}`);
}

/** A restore leaves one member until the others join. The flag may also be out of date, so this is not a fault. */
function aloneText({ members, node }: Observation): string {
  const names = new Set(node?.flags["initial-cluster"]?.split(",").map((pair) => pair.split("=")[0]));
  return names.size > 1 && members.every(({ memberList }) => memberList?.length === 1)
    ? ` The cluster has only one member, whereas its settings list ${names.size}. To add the others, run \`cairn member join\` on their machines.`
    : "";
}

function isControlPlaneObserved({ kubernetes, eks }: Observation): boolean {
  if (eks !== undefined) return true;
  return (kubernetes?.replicas ?? []).some(({ failedAt, http, metrics }) => {
    const code = http["/readyz?verbose"]?.code ?? 0;
    return failedAt !== "auth" && (metrics !== undefined || code === 200 || code >= 500);
  });
}
