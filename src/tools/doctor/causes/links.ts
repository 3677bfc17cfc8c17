// One link of a chain: an occurrence with its role, what it causes in this observation, and which other occurrences
// that explains.
import { namesIn } from "../facts/cluster-facts.ts";
import type { Effect, Found, Occurrence } from "../model/finding.ts";
import { API_SERVER } from "../rules/symptoms/api-symptoms.ts";
import {
  type Delay,
  delaysBy,
  isEtcdDown,
  isOut,
  makesTimeOut,
  type Scene,
} from "../rules/symptoms/effects.ts";
import { LEADS_TO, OF_ONE_MEMBER, ROLES, type Role } from "./roles.ts";

export type Link = Found & {
  readonly role: Role;
  /** The role's place in the table, which orders the faults of one stage. */
  readonly place: number;
  readonly members: readonly string[];
  readonly delays: readonly Delay[];
  readonly timesOut: boolean;
  readonly reach: ReadonlySet<Effect>;
  readonly isLatent: boolean;
};

const RISK: Role = { stage: "risk", ids: [] };
/** A measurement that explains at least this share of a delay is a fault, even if it is below the limits of its finding. */
const SHARE_OF_A_FAULT = 0.5;

/** Whether a load, a slow resource or an unknown error is a fault depends on what else is wrong. */
export function linksOf(found: readonly Found[], scene: Scene): Link[] {
  const { symptoms, complaint, observation } = scene;
  const links = found.map((one) => linkOf(one, scene));
  const isBorne = ({ role, occurrence }: Link): boolean =>
    (role.kind === "load" || role.shows === "busy") && occurrence.severity === "warning";
  const isFelt =
    symptoms.length > 0 ||
    complaint !== undefined ||
    !observation.members.some(({ requests }) => requests !== undefined) ||
    links.some((one) => !isBorne(one) && isFault(one) && one.role.stage === "slowness") ||
    // A load also does harm if it fills the database.
    links.some((one) => isFault(one) && one.finding.id === "db.full-soon");
  const rated = (one: Link, severity: Occurrence["severity"]): Link =>
    linkOf({ ...one, occurrence: { ...one.occurrence, severity } }, scene);
  return links.map((one) => {
    const { severity, basis } = one.occurrence;
    if (isBorne(one) && !isFelt) return { ...rated(one, "info"), isLatent: one.role.kind === "load" };
    if (severity !== "info") return one;
    const raised = rated(one, "warning");
    const refutesGuess =
      basis === "error" &&
      links.some((other) => !isCertain(other) && other.role.stage !== "slowness" && explains(raised, other));
    return refutesGuess || one.delays.some(({ share }) => share >= SHARE_OF_A_FAULT) ? raised : one;
  });
}

function linkOf({ finding, occurrence }: Found, scene: Scene): Link {
  const { severity, subject = "", isPast, isForecast } = occurrence;
  const row = ROLES.find(
    ({ ids, onlyCritical }) => ids.includes(finding.id) && (!onlyCritical || severity === "critical"),
  );
  const role =
    isPast || isForecast
      ? { ...RISK, ...(row?.stage === "risk" && row) }
      : { ...(row ?? RISK), ...occurrence.role };
  const { members = namesIn(scene.observation).includes(subject) ? [subject] : [] } = occurrence;
  const timesOut = role.kind !== "sign" && makesTimeOut(role.delays, occurrence, scene);
  // A fault of one member has effects on the cluster only if that member fails now.
  const holds = (effect: Effect): boolean => {
    if (effect === "etcd outage") return timesOut || isEtcdDown(members, scene);
    if (effect === "API outage")
      return scene.symptoms.some((one) => one.kind === "failed" && one.subject === API_SERVER);
    if (effect !== "no quorum" && effect !== "no spare") return true;
    return members.length === 0 || members.some((name) => isOut(scene, name));
  };
  const reach = new Set<Effect>(
    [...(role.causes ?? []), ...(timesOut ? ["down" as const] : [])].filter(holds),
  );
  for (const effect of reach) for (const next of LEADS_TO[effect]?.filter(holds) ?? []) reach.add(next);
  const place =
    row && role.stage === row.stage
      ? ROLES.indexOf(row) + row.ids.indexOf(finding.id) / row.ids.length
      : ROLES.length;
  const delays = delaysBy(role.delays, occurrence, scene);
  return {
    finding,
    occurrence,
    role,
    place,
    members,
    delays,
    timesOut,
    reach,
    isLatent: severity === "info" && occurrence.isHeavy === true && !isPast,
  };
}

export function isFault({ occurrence }: Found): boolean {
  return occurrence.severity !== "info";
}

export function isCertain({ occurrence }: Found): boolean {
  return occurrence.basis !== "guess";
}

export function shareMember(a: Link, b: Link): boolean {
  return a.members.some((name) => b.members.includes(name));
}

export function explains(cause: Link, effect: Link): boolean {
  const { shows } = effect.role;
  if (shows === undefined || !cause.reach.has(shows) || cause.role.kind === "sign") return false;
  if (cause.finding.id === effect.finding.id || !isFault(cause) || !isFault(effect)) return false;
  if (areOnOtherMachines(cause.occurrence, effect.occurrence)) return false;
  if (!OF_ONE_MEMBER.includes(shows)) return true;
  // A fault that was observed directly, such as a blocked port, needs no other explanation.
  if (effect.role.stage === "host" && isCertain(effect)) return false;
  // A load slows down all members, but it does not stop one.
  return shareMember(cause, effect) || (cause.role.kind === "load" && (shows === "slow" || shows === "busy"));
}

function areOnOtherMachines(a: Occurrence, b: Occurrence): boolean {
  return a.isOfMachine === true && b.isOfMachine === true && a.machine !== b.machine;
}

export function covers(whole: Link, part: Link): boolean {
  if (!whole.role.covers?.includes(part.finding.id) || !isFault(whole) || !isFault(part)) return false;
  return whole.members.length === 0 || shareMember(whole, part);
}
