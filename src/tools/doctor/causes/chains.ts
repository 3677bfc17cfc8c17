// Builds the chains from each symptom to its causes, from the findings' roles (roles.ts). A fault that no other one
// explains is a root, and only roots are called causes. Pure; it must never read a summary, a title or a step.

import { recordedWords } from "../../../base/shell.ts";
import type { FindingId } from "../../host/finding-ids.ts";
import { cluster, nameOf } from "../facts/cluster-facts.ts";
import { type Effect, type Found, SEVERITIES, STAGES, type Stage } from "../model/finding.ts";
import type { Aspect, Symptom } from "../model/symptom.ts";
import { API_SERVER } from "../rules/symptoms/api-symptoms.ts";
import { type Delay, fitsComplaint, isOut, type Scene } from "../rules/symptoms/effects.ts";
import { covers, explains, isCertain, isFault, type Link, linksOf, shareMember } from "./links.ts";
import { ROLES, type Role, STOPS_WRITES } from "./roles.ts";
import { isShownBy } from "./user-errors.ts";

export type Problem = Found & {
  readonly stage: Stage;
  readonly kind?: Role["kind"];
  /** It explains the user's failing request or, if the user has named none, a symptom. */
  readonly isCause: boolean;
  /** It follows from another fault, or another entry includes it. */
  readonly isEffect: boolean;
  /** What follows from it, in the order of the report. */
  readonly effects: readonly Found[];
  /** A load that the cluster bears now, and that would be a fault on a busier day. */
  readonly isLatent: boolean;
  readonly delay?: Delay | undefined;
};

/** `symptom` is a clause. Each of the causes is needed for it, or adds to it. */
export type Explanation = {
  readonly kind: "request" | "quorum" | Symptom["kind"];
  readonly symptom: string;
  readonly causes: readonly Problem[];
};

export type Chains = {
  /**
   * The roots: what stops all writes, and then the others from the bottom up, since a layer cannot be judged while a lower
   * one is broken. Then effects, risks and notes.
   */
  readonly problems: readonly Problem[];
  /** The user's request, a lost quorum and then the other symptoms, as far as a fault explains them. */
  readonly explanations: readonly Explanation[];
};

// biome-ignore format: a table
const SHOWN_BY_ASPECT: Readonly<Partial<Record<Aspect, Effect>>> = {
  outage: "etcd outage", "api-outage": "API outage", split: "corruption", space: "full", objects: "unreadable objects",
  admission: "webhook", kubeconfig: "kubeconfig", lookup: "lookup", authentication: "authentication", queue: "queue",
};

export function chainsOf(found: readonly Found[], scene: Scene): Chains {
  const all = linksOf(found, scene);
  const hasHappened = (id: FindingId | undefined): boolean =>
    all.some((one) => one.finding.id === id && !one.occurrence.isPast);
  const links = stoppageFirst(all.filter(({ role }) => !hasHappened(role.warnsOf)).sort(byRepairOrder));
  const roots = rootsOf(links);
  const sourcesOf = (one: Link): Link[] => roots.filter((other) => explains(other, one));
  const isCovered = (one: Link): boolean =>
    links.slice(0, links.indexOf(one)).some((other) => covers(other, one));
  // An effect keeps its place if its entry includes all of its causes, as the plan for a lost quorum does.
  const standsForCauses = (one: Link): boolean => sourcesOf(one).every((cause) => covers(one, cause));
  const isEffect = (one: Link): boolean =>
    isCovered(one) || (!roots.includes(one) && isFault(one) && !(one.role.covers && standsForCauses(one)));
  // A disk that only seems slow would read like a second cause, and signs of slowness prove little about an outage.
  const isTold = ({ role }: Link, { stage }: Role): boolean =>
    (role.kind !== "resource" || role.shows === "busy") &&
    (role.shows !== "unreliable" || stage === "slowness");
  const effectsOf = (one: Link): Link[] =>
    links.filter((other) => sourcesOf(other).includes(one) && isCertain(other) && isTold(other, one.role));

  const quorum = links.find((one) => one.role.shows === "no quorum" && isFault(one));
  const ofQuorum = quorum ? roots.filter((one) => explains(one, quorum)) : [];
  const ofUser = links.filter((one) => isFault(one) && explainsComplaint(one, scene));
  // The slowness of a member that serves tells more than that of one whose requests end in errors.
  const isOfOut = ({ subject = API_SERVER }: Symptom): number =>
    Number(subject !== API_SERVER && isOut(scene, subject));
  const symptoms = scene.symptoms.toSorted((a, b) => isOfOut(a) - isOfOut(b));
  const explained: (Omit<Explanation, "causes"> & { causes: readonly Link[] })[] = symptoms.map((one) => ({
    kind: one.portions.length > 0 ? "slow" : one.kind,
    symptom: one.summary,
    causes: causesOf(one, roots, scene),
  }));
  // Nothing is said to explain a lost quorum while it leaves the absence of a member open.
  const isAccounted = (name: string): boolean =>
    ofQuorum.some(({ members }) => members.length === 0 || members.includes(name));
  if (quorum && scene.observation.members.every((one) => one.reachable || isAccounted(nameOf(one))))
    explained.unshift({ kind: "quorum", symptom: quorum.occurrence.summary, causes: ofQuorum });
  if (scene.complaint) {
    const causes = roots.filter((one) => ofUser.includes(one));
    explained.unshift({ kind: "request", symptom: scene.complaint.summary, causes });
  }
  const causes = scene.complaint ? ofUser : explained.flatMap((one) => one.causes);

  const problemOf = (one: Link): Problem => ({
    ...shown(one, causes.includes(one), scene),
    isEffect: isEffect(one),
    effects: effectsOf(one),
  });
  const problems = new Map(
    links
      // The user's error needs no entry of its own if a fault produces it, and a guess is void once its signs are explained.
      .filter(
        (one) =>
          ofUser.length === 0 || (one.finding.id !== "request.fails" && one.finding.id !== "request.slow"),
      )
      .filter((one) => one.occurrence.basis !== "guess" || !sourcesOf(one).some(isCertain))
      .toSorted((a, b) => groupOf(a, isEffect(a)) - groupOf(b, isEffect(b)))
      .map((one) => [one, problemOf(one)]),
  );
  const explanations = explained
    .map((one) => ({
      ...one,
      causes: distinct(one.causes, links).flatMap((link) => problems.get(link) ?? []),
    }))
    .filter((one) => one.causes.length > 0);
  return { problems: [...problems.values()], explanations };
}

/**
 * The faults that no root explains. Of two that could explain each other, the one with the stronger evidence is the
 * root, or else the one that is repaired first.
 */
function rootsOf(links: readonly Link[]): Link[] {
  const ranked = links.toSorted((a, b) => strengthOf(a) - strengthOf(b));
  const precedes = (a: Link, b: Link): boolean =>
    explains(a, b) && (ranked.indexOf(a) < ranked.indexOf(b) || !explains(b, a));
  const isRoot = (one: Link, chain: readonly Link[]): boolean =>
    !links.some((other) => !chain.includes(other) && precedes(other, one) && isRoot(other, [...chain, one]));
  return links.filter((one) => isFault(one) && isRoot(one, []));
}

function shown(link: Link, isCause: boolean, { complaint }: Scene): Omit<Problem, "isEffect" | "effects"> {
  const { finding, occurrence, role, delays, isLatent } = link;
  // The user's own command shows best whether its cause is gone.
  const own = isCause && complaint?.attempt.command;
  return {
    finding: { ...finding, title: occurrence.title ?? finding.title },
    occurrence: own ? { ...occurrence, verify: recordedWords(own) } : occurrence,
    stage: role.stage,
    kind: role.kind,
    isCause,
    isLatent,
    delay: isFault(link) ? delays[0] : undefined,
  };
}

function explainsComplaint({ occurrence, role, reach, delays, timesOut }: Link, scene: Scene): boolean {
  const { complaint } = scene;
  if (complaint === undefined || !fitsComplaint(occurrence, scene)) return false;
  return (
    delays.some(({ isOnUsersPath }) => isOnUsersPath) ||
    [...reach].some(
      (effect) => isShownBy(complaint, effect, occurrence) && (timesOut || role.kind !== "resource"),
    )
  );
}

function causesOf(symptom: Symptom, roots: readonly Link[], scene: Scene): Link[] {
  const { portions, subject = "", aspects } = symptom;
  const faults = roots.filter(({ role }) => role.kind !== "sign");
  if (portions.length === 0)
    return faults.filter(({ reach, members }) =>
      aspects.some((aspect) =>
        aspect === "outage" && members.includes(subject)
          ? reach.has("absent")
          : reach.has(SHOWN_BY_ASPECT[aspect]!),
      ),
    );
  const slow = roots.filter(({ delays }) => delays.some((one) => one.symptom === symptom));
  // A quorum does not wait for a slow member while it has another one to choose.
  const { voters, quorum } = cluster(scene.observation);
  const out = voters.map(({ name }) => name).filter((name) => isOut(scene, name));
  const isAvoidable = slow.some((one) =>
    one.delays.some((delay) => delay.symptom === symptom && delay.isAvoidable),
  );
  if (!isAvoidable || voters.length - out.length !== quorum) return slow;
  return [
    ...slow,
    ...faults.filter(
      ({ reach, members }) => reach.has("no spare") && members.some((name) => out.includes(name)),
    ),
  ];
}

/** One cause for each member that fails, for each kind of load, and for each slow resource, in the order of repair. */
function distinct(causes: readonly Link[], order: readonly Link[]): Link[] {
  const keyOf = ({ role, members }: Link): string =>
    role.kind === "load" ? "load" : role.stage === "slowness" ? `${role.delays} ${members}` : "";
  const sorted = order.filter((one) => causes.includes(one));
  const isRepeat = (one: Link, earlier: Link): boolean =>
    keyOf(one) === keyOf(earlier) &&
    (keyOf(one) !== "" || shareMember(one, earlier) || one.members.length * earlier.members.length === 0);
  return sorted.filter((one, at) => !sorted.slice(0, at).some((earlier) => isRepeat(one, earlier)));
}

/** The strongest evidence has the lowest number. */
function strengthOf({ occurrence: { basis } }: Pick<Found, "occurrence">): number {
  return basis === "error" ? -1 : Number(basis === "guess");
}

function groupOf(link: Link, isEffect: boolean): number {
  return !isFault(link) ? 3 : link.role.stage === "risk" ? 2 : Number(isEffect);
}

/**
 * Puts what stops all writes, and what can cause that, before the other faults. Only data that is in danger does not
 * wait, because the repair of a stoppage may restart its member.
 */
function stoppageFirst(links: readonly Link[]): Link[] {
  const isCritical = ({ occurrence }: Link): boolean =>
    occurrence.severity === "critical" && !occurrence.isPast;
  const stoppages = links.filter((one) => isCritical(one) && STOPS_WRITES[one.finding.id] !== undefined);
  const isUrgent = (one: Link): boolean =>
    stoppages.some(
      (stoppage) =>
        one === stoppage ||
        one.reach.has(STOPS_WRITES[stoppage.finding.id]!) ||
        (isCritical(one) && one.role.stage === "data"),
    );
  return [...links.filter(isUrgent), ...links.filter((one) => !isUrgent(one))];
}

/** Within a stage, a repeated error comes before a measurement, and slowness is ordered by the delay that it causes. */
function byRepairOrder(a: Link, b: Link): number {
  const keyOf = ({ role, place, occurrence, timesOut, delays }: Link): number[] => [
    STAGES.indexOf(role.stage),
    strengthOf({ occurrence }),
    ...(role.stage === "slowness"
      ? [Number(role.kind === "sign"), -Number(timesOut), -(delays[0]?.seconds ?? 0)]
      : [0, 0, 0]),
    role.kind === "load" || role.stage !== "slowness" ? place : ROLES.length,
    SEVERITIES.indexOf(occurrence.severity),
    Number(occurrence.isPast || occurrence.isForecast || false),
    place,
  ];
  const [own, other] = [keyOf(a), keyOf(b)];
  return own.map((value, at) => value - other[at]!).find(Boolean) ?? 0;
}
