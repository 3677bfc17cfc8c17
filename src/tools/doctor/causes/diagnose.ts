// Turns the observations of one or more machines into a diagnosis: runs the findings, links them to the symptoms (causes/),
// and says what to do. Pure: the same observation gives the same diagnosis, also from an archive.

import { errorText } from "../../../base/error-text.ts";
import { failureOf } from "../../host/cluster/failure.ts";
import { sharesUrl } from "../../host/cluster/peer.ts";
import { type FindingId, TRAITS } from "../../host/finding-ids.ts";
import { withCheckedSteps } from "../advice/checked-steps.ts";
import { forThisMachine } from "../advice/control-plane-steps.ts";
import { withoutControlPlane } from "../advice/eks-advice.ts";
import { withPremises } from "../advice/premises.ts";
import { nameOf, namesIn } from "../facts/cluster-facts.ts";
import { unreadCopies } from "../facts/emptied-facts.ts";
import { appliesTo } from "../facts/journal-facts.ts";
import { releaseOf } from "../facts/judge.ts";
import { nodeOf, nodesHere, nodesOf } from "../facts/node-facts.ts";
import { isUnknown, linesOf } from "../facts/observed.ts";
import { evidence, secondsText } from "../model/evidence.ts";
import { type Finding, type Found, type Occurrence, type Verdict, worstFirst } from "../model/finding.ts";
import type { Gap, Observation } from "../model/observation.ts";
import type { Symptom } from "../model/symptom.ts";
import { complaintOf } from "../rules/complaint.ts";
import { checkWithLogs } from "../rules/log-verdict.ts";
import { symptomsOf } from "../rules/symptoms/symptoms.ts";
import { type Chains, chainsOf, type Problem } from "./chains.ts";
import { withoutContradictions } from "./contradictions.ts";
import { type Conclusion, decide } from "./decision.ts";
import { joinedGaps, joinedSymptoms, joinedVerdict } from "./joined.ts";
import { viewsOf } from "./machines.ts";

export type Diagnosis = Conclusion &
  Chains & {
    /** The symptoms of the doctor's own requests, the most severe first. */
    readonly symptoms: readonly Symptom[];
    /** Words that reports must not capitalize. */
    readonly names: readonly string[];
    /** The newest changes on the members' machines, as clauses. */
    readonly changes: readonly string[];
    /** What the doctor has seen on its machine, beyond the evidence of the first problem, as clauses. */
    readonly standsOut: readonly string[];
    /** A sentence that says what the members run. It is absent if no member's release is known. */
    readonly releases?: string | undefined;
    /** Risks that are not faults of the running cluster; one entry for each finding. */
    readonly advisories: readonly Problem[];
    readonly gaps: readonly Gap[];
    /** Says why the doctor has taken longer than usual. */
    readonly waited?: string | undefined;
    /** Findings without enough data for a verdict, and what was missing. */
    readonly undecided: readonly { readonly id: FindingId; readonly missing: readonly string[] }[];
    /** The number of findings that found no problem; 0 if the status is unknown. */
    readonly healthy: number;
  };

/** `isStrict`: advisories count for the verdict and the status, after all faults. */
export function diagnose(
  machines: Observation | readonly Observation[],
  findings: readonly Finding[],
  { isStrict = false } = {},
): Diagnosis {
  const views = viewsOf([machines].flat());
  const gaps = joinedGaps(views, (view) => [...unexplainedGaps(view), ...unreadCopies(view)]);
  const observation = { ...views[0]!, gaps };
  const risks: Found[] = [];
  const found: Found[] = [];
  const undecided: { id: FindingId; missing: readonly string[] }[] = [];
  let healthy = 0;
  for (const finding of findings) {
    const concerned = views.filter((view) => appliesTo(finding.id, view));
    if (concerned.length === 0) continue;
    const { occurrences, missing = [] } = joinedVerdict(finding.id, concerned, (view) =>
      judge(finding, view),
    );
    if (finding.isAdvisory === true && occurrences.length > 0)
      risks.push({ finding, occurrence: merged(occurrences) });
    else found.push(...occurrences.map((occurrence) => ({ finding, occurrence })));
    if (occurrences.length > 0) continue;
    if (missing.length > 0) undecided.push({ id: finding.id, missing });
    else healthy++;
  }
  const scene = {
    observation,
    symptoms: joinedSymptoms(views, symptomsOf),
    complaint: complaintOf(observation),
  };
  const [{ problems, explanations }, advisories] = [chainsOf(found, scene), chainsOf(risks, scene).problems];
  const decision = decide({ problems: [...problems, ...(isStrict ? advisories : [])], explanations }, scene);
  if (decision.status === "unknown") healthy = 0;
  return {
    ...decision,
    symptoms: scene.symptoms,
    explanations,
    problems: problems.map((one, at) => (at === 0 ? withCommonError(observation, one) : one)),
    standsOut: views.flatMap((view) =>
      (view.seen ?? []).flatMap(({ at, lines }) => {
        const place = seenHere(view, at);
        const isQuoted = problems[0]?.occurrence.evidence.some(({ what }) => what === place);
        return isQuoted || lines.length === 0 ? [] : `${place}: ${lines.join("; ")}`;
      }),
    ),
    names: namesIn(observation),
    changes: changesIn(observation),
    releases: releasesIn(observation),
    advisories,
    gaps,
    waited: views.map(waitedFor).find(Boolean),
    undecided,
    healthy,
  };
}

function releasesIn({ members }: Observation): string | undefined {
  const texts = [...new Set(members.flatMap((member) => releaseOf(member) ?? []))].map((release) => {
    const names = members.filter((member) => releaseOf(member) === release).map(nameOf);
    return `${release} on ${names.join(", ")}`;
  });
  if (texts.length === 0) return undefined;
  const unknown = members.filter((member) => releaseOf(member) === undefined).map(nameOf);
  const rest = unknown.length === 0 ? "" : `; unknown on ${unknown.join(", ")}`;
  return `${texts.length === 1 ? "Release" : "The releases differ"}: ${texts.join("; ")}${rest}.`;
}

function changesIn(observation: Observation): string[] {
  return nodesOf(observation).flatMap(({ hostname, changes = [] }) => {
    const ago = (at: string): string =>
      secondsText(Math.max(1, (Date.parse(observation.takenAt) - Date.parse(at)) / 1000));
    const texts = changes.map(({ what, at }) => `${what} ${ago(at)} ago`);
    return texts.length === 0 ? [] : [`recent changes on ${hostname}: ${texts.join(", ")}`];
  });
}

/** Quotes the member's most frequent error, because it often names an address or a file that no finding does. */
function withCommonError(observation: Observation, problem: Problem): Problem {
  const { occurrence } = problem;
  const { log, memberName } =
    nodeOf(observation, occurrence.subject ?? "") ??
    (occurrence.machine === undefined ? observation.node : nodeOf(observation, occurrence.machine)) ??
    {};
  // The error is evidence only for a fault of the member's process or connections, and not for one of its data or speed.
  const isRelated = TRAITS[problem.finding.id].about === "member";
  if (log?.commonError === undefined || occurrence.severity === "info" || !isRelated) return problem;
  const { text, count } = log.commonError;
  if (occurrence.evidence.some(({ value }) => value.includes(text))) return problem;
  const quote = evidence(`most repeated error of ${memberName}`, text, undefined, `${count} times`);
  return { ...problem, occurrence: { ...occurrence, evidence: [...occurrence.evidence, quote] } };
}

/**
 * An old log line or an unfinished observation does not justify a step that discards data. The whole plan is then
 * withheld.
 */
function withProvenSteps({ isCutShort }: Observation, occurrence: Occurrence): Occurrence {
  if (!(isCutShort || occurrence.isPast) || !occurrence.fix.some((step) => step.losesData)) return occurrence;
  const text = `leave the data alone, and run the doctor again${isCutShort ? " with --timeout 5m, and any `collect` too" : ""}.`;
  const askAgainWith = { flag: "--timeout", values: ["5m"] };
  return { ...occurrence, fix: [{ text, ...(isCutShort && { askAgainWith }) }] };
}

function seenHere({ hostname = "this machine" }: Observation, what: string): string {
  return `on ${hostname}, ${what}`;
}

/** Replaces each step that the doctor has already run itself with its result. */
function withLooks(observation: Observation, occurrence: Occurrence): Occurrence {
  const results = new Map<string, readonly string[]>();
  const fix = occurrence.fix.filter(({ look, on, text }, at, all) => {
    const lines = look && linesOf(observation, look, on);
    if (lines === undefined) return true;
    // One command may take several looks.
    if (isUnknown(lines)) return at === 0 || all[at - 1]!.text !== text;
    results.set(seenHere(observation, look!.at), lines);
    return false;
  });
  const rows = [...results].map(([what, lines]) => evidence(what, lines.join("; ") || "none"));
  return { ...occurrence, evidence: [...occurrence.evidence, ...rows], fix };
}

/** Even with a whole CPU, the doctor's own work stalls it, but for less than this. */
const SHORT_OF_CPU = { seconds: 3, share: 0.3 };

function waitedFor({ extendedFor, ownDelay }: Observation): string | undefined {
  const { seconds = 0, ofSeconds = 0 } = ownDelay ?? {};
  const sentences = extendedFor ? [`The doctor has waited longer than usual: ${extendedFor}.`] : [];
  if (seconds >= Math.max(SHORT_OF_CPU.seconds, SHORT_OF_CPU.share * ofSeconds))
    sentences.push(
      `The doctor itself was short of CPU for ${Math.round(seconds)} of ${Math.round(ofSeconds)} s. Its measurements exclude that time, so the real times can be longer.`,
    );
  return sentences.join(" ") || undefined;
}

/**
 * Members that have compared their damaged logs are unresponsive because they wait for a leader. Their timeouts are
 * dropped, because advice about load or the network would mislead.
 */
function unexplainedGaps(observation: Observation): Gap[] {
  const waiting = nodesOf(observation).flatMap(({ isRunning, directory: { waiting, members = [] } = {} }) =>
    isRunning && waiting ? members.filter(({ name }) => !waiting.notCompared.includes(name)) : [],
  );
  return observation.gaps.filter(
    ({ what, why }) =>
      failureOf(why).kind !== "silent" || !waiting.some(({ clientUrls }) => sharesUrl(clientUrls, [what])),
  );
}

/** A finding checks only one local member. If several run there, each is checked, and equal results are merged. */
function judge(finding: Finding, observation: Observation): Verdict {
  const nodes = nodesHere(observation);
  const views =
    nodes.length < 2
      ? [observation]
      : nodes.map((node) => ({ ...observation, node, otherNodes: nodes.filter((one) => one !== node) }));
  const verdicts = views.map((one) => checked(finding, one));
  if (verdicts.length === 1) return verdicts[0]!;
  const distinct = new Map<string, Occurrence>();
  for (const one of verdicts.flatMap(({ occurrences }) => occurrences))
    distinct.set(`${one.subject ?? ""}\n${one.summary}`, one);
  return {
    occurrences: [...distinct.values()],
    missing: [...new Set(verdicts.flatMap(({ missing = [] }) => missing))],
  };
}

/** Every step passes through these, in this order. */
const ADVICE_FILTERS = [
  withPremises,
  forThisMachine,
  withoutControlPlane,
  withLooks,
  withProvenSteps,
  withCheckedSteps,
];

/** Members can return unexpected data. An error in one finding must not hide the results of the others. */
function checked(finding: Finding, observation: Observation): Verdict {
  const { needsSurvey } = TRAITS[finding.id];
  // The peers of k0s cannot be counted from here, but a linearizable read proves a quorum.
  const isK0sWell =
    observation.node?.distribution === "k0s" &&
    observation.members.some(({ readMillis }) => readMillis !== undefined);
  if (isK0sWell && needsSurvey)
    return {
      occurrences: [],
      missing: ["members of k0s serve only their own machine: run the doctor on each"],
    };
  // A member that the doctor had no time to contact does not count as down.
  if (observation.isCutShort && observation.survey?.length === 0 && needsSurvey)
    return { occurrences: [], missing: ["not all members were asked"] };
  try {
    const verdict = checkWithLogs(finding, observation);
    const occurrences = verdict.occurrences.map((found) =>
      ADVICE_FILTERS.reduce(
        (one, filter) => filter(observation, one),
        withoutContradictions(finding.id, observation, found),
      ),
    );
    return { ...verdict, occurrences };
  } catch (error) {
    return { occurrences: [], missing: [`this check failed: ${errorText(error)}`] };
  }
}

/** One entry for all members, with the texts of the worst. */
function merged(occurrences: readonly Occurrence[]): Occurrence {
  const worst = worstFirst(occurrences)[0]!;
  if (occurrences.length === 1) return worst;
  const subjects = new Set(occurrences.flatMap(({ subject }) => subject ?? []));
  return {
    ...worst,
    ...(subjects.size === 0 ? {} : { subject: [...subjects].join(", ") }),
    summary: [...new Set(occurrences.map(({ summary }) => summary))].join("; "),
    fix: worst.fix.map(({ on: _, ...step }) => step),
  };
}
