// Turns an observation into a diagnosis: runs all findings, ranks causes above their effects, and says in one
// sentence what to do. Pure: the same observation gives the same diagnosis, also from an archive.

import { errorText } from "../../base/error-text.ts";
import { withoutControlPlane } from "./advice/eks-advice.ts";
import { nodesOf } from "./facts/node-facts.ts";
import { type Finding, type Occurrence, SEVERITIES, type Verdict } from "./finding.ts";
import type { Gap, Observation } from "./observation.ts";
import { EXPLAINS, explains, isGeneralSymptom } from "./ranking.ts";
import { signsOf } from "./signs.ts";

/** One fault, with its effects. */
export type Problem = {
  readonly finding: Finding;
  readonly occurrence: Occurrence;
  readonly follows: readonly Problem[];
};

export type Diagnosis = {
  readonly verdict: string;
  /** The most likely cause comes first. */
  readonly problems: readonly Problem[];
  readonly gaps: readonly Gap[];
  /** Findings without enough data for a verdict, and what was missing. */
  readonly undecided: readonly { readonly id: string; readonly missing: readonly string[] }[];
  /** The number of findings that found no problem. */
  readonly healthy: number;
};

type Found = { readonly finding: Finding; readonly occurrence: Occurrence };

export function diagnose(seen: Observation, findings: readonly Finding[]): Diagnosis {
  const found: Found[] = [];
  const undecided: { id: string; missing: readonly string[] }[] = [];
  let healthy = 0;
  for (const finding of findings) {
    // Without an EKS cluster, missing responses of AWS are not worth mentioning.
    if (seen.eks === undefined && finding.id.startsWith("eks.")) continue;
    const { occurrences, blind = [] } = judge(finding, seen);
    for (const occurrence of occurrences) found.push({ finding, occurrence });
    if (occurrences.length > 0) continue;
    if (blind.length > 0) undecided.push({ id: finding.id, missing: blind });
    else healthy++;
  }
  const problems = rank(found);
  return { verdict: verdictOf(problems, seen), problems, gaps: seen.gaps, undecided, healthy };
}

/**
 * Findings check the member of one machine. If several run there, each is checked, and equal results are
 * merged.
 */
function judge(finding: Finding, seen: Observation): Verdict {
  const nodes = nodesOf(seen);
  const views =
    nodes.length < 2
      ? [seen]
      : nodes.map((node) => ({ ...seen, node, otherNodes: nodes.filter((one) => one !== node) }));
  const verdicts = views.map((one) => checked(finding, one));
  if (verdicts.length === 1) return verdicts[0]!;
  const distinct = new Map<string, Occurrence>();
  for (const { occurrences } of verdicts)
    for (const occurrence of occurrences) {
      const { subject = "", summary } = occurrence;
      distinct.set(`${subject}\n${summary}`, occurrence);
    }
  return {
    occurrences: [...distinct.values()],
    blind: [...new Set(verdicts.flatMap(({ blind = [] }) => blind))],
  };
}

/** Members can return unexpected data. An error in one finding must not hide the results of the others. */
function checked(finding: Finding, seen: Observation): Verdict {
  // The peers of k0s cannot be counted from here, but a linearizable read proves a quorum.
  const isK0sWell =
    seen.node?.distribution === "k0s" && seen.members.some(({ readMillis }) => readMillis !== undefined);
  if (isK0sWell && /^(quorum\.|member\.(down|advertise)$)/.test(finding.id))
    return {
      occurrences: [],
      blind: ["members of k0s serve only their own machine: run the doctor on each"],
    };
  try {
    const verdict = finding.check(seen);
    const found = verdict.occurrences.length > 0 ? verdict.occurrences : signsOf(finding.id, seen);
    const occurrences = found.map((one) => withoutControlPlane(seen, one));
    return { ...verdict, occurrences };
  } catch (error) {
    return { occurrences: [], blind: [`this check failed: ${errorText(error)}`] };
  }
}

/** Puts every effect under its strongest cause. A finding without a cause becomes a problem. */
function rank(found: readonly Found[]): Problem[] {
  const causes = new Map<Found, Found>();
  for (const effect of found) {
    const cause = causeOf(effect, found, causes);
    if (cause !== undefined) causes.set(effect, cause);
  }
  const build = (one: Found): Problem => ({
    ...one,
    follows: found
      .filter((other) => causes.get(other) === one)
      .sort(byWeight)
      .map(build),
  });
  return found
    .filter((one) => !causes.has(one))
    .sort(byWeight)
    .map(build);
}

function causeOf(
  effect: Found,
  found: readonly Found[],
  causes: ReadonlyMap<Found, Found>,
): Found | undefined {
  const candidates = found.filter((cause) => {
    // A finding of severity info never explains a fault, and no finding explains its own cause.
    if (cause.occurrence.severity === "info" && effect.occurrence.severity !== "info") return false;
    const rule = explains(cause.finding.id, effect.finding.id);
    if (rule === undefined || leadsTo(effect, cause, causes)) return false;
    return rule.where === "anywhere" || sameSubject(cause.occurrence, effect.occurrence);
  });
  return candidates.sort((a, b) => strength(a) - strength(b))[0];
}

/** True if `from` is already a direct or indirect cause of `to`. */
function leadsTo(from: Found, to: Found, causes: ReadonlyMap<Found, Found>): boolean {
  for (let at: Found | undefined = to; at !== undefined; at = causes.get(at)) if (at === from) return true;
  return false;
}

function sameSubject(a: Occurrence, b: Occurrence): boolean {
  return a.subject === undefined || b.subject === undefined || a.subject === b.subject;
}

/** The position in the table of causes. Findings that explain nothing come last. */
function strength({ finding }: Found): number {
  const at = EXPLAINS.findIndex(({ cause }) => cause === finding.id);
  return at < 0 ? EXPLAINS.length : at;
}

function byWeight(a: Found, b: Found): number {
  const severity = SEVERITIES.indexOf(a.occurrence.severity) - SEVERITIES.indexOf(b.occurrence.severity);
  const symptom = Number(isGeneralSymptom(a.finding.id)) - Number(isGeneralSymptom(b.finding.id));
  return severity || symptom || strength(a) - strength(b);
}

/** False if nothing answered, or all refused the doctor: then "no problem" would mean nothing. */
export function hasLooked({ members, kubernetes, eks }: Observation): boolean {
  if (eks !== undefined || members.some(({ reachable }) => reachable)) return true;
  return (kubernetes?.replicas ?? []).some(({ failedAt, http, metrics }) => {
    const code = http["/readyz?verbose"]?.code ?? 0;
    return failedAt !== "auth" && (metrics !== undefined || code === 200 || code >= 500);
  });
}

function verdictOf(problems: readonly Problem[], seen: Observation): string {
  const first = problems.find(({ occurrence }) => occurrence.severity !== "info");
  if (first !== undefined) {
    const { summary, fix } = first.occurrence;
    const next = fix[0] === undefined ? "" : ` Now: ${fix[0].text.replace(/\.$/, "")}.`;
    return `${capital(summary)}.${next}`;
  }
  if (!hasLooked(seen)) return "Nothing could be looked at; see below what to do.";
  return "No problem was found.";
}

function capital(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
