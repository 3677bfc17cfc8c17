// Whether the doctor's own requests show the effect of a finding. A fault must never count as a cause only because it
// exists at the same time as a symptom.

import { cluster, impairmentsOf, nameOf } from "../../facts/cluster-facts.ts";
import { isCairn } from "../../facts/judge.ts";
import { answers } from "../../facts/path-facts.ts";
import type { Occurrence } from "../../model/finding.ts";
import type { Observation } from "../../model/observation.ts";
import { ETCD_PARTS, type Part, type Portion, type Symptom, totalSeconds } from "../../model/symptom.ts";
import type { Complaint } from "../complaint.ts";
import { API_SERVER } from "./api-symptoms.ts";

export type Scene = {
  readonly observation: Observation;
  /** The symptoms of the doctor's own requests. */
  readonly symptoms: readonly Symptom[];
  readonly complaint: Complaint | undefined;
};

/** The time that a finding adds to a slow request. */
export type Delay = {
  readonly symptom: Symptom;
  readonly seconds: number;
  /** From 0 to 1. */
  readonly share: number;
  /** The user's request is slow or times out, and goes to the same kind of server. */
  readonly isOnUsersPath: boolean;
  /** The request would not wait for this member if the quorum had another one to choose. */
  readonly isAvoidable: boolean;
};

/** A finding with a smaller share is not linked to the delay. */
const SHARE_MIN = 0.2;
/** A request waits for a slow operation several times, and for the requests before it, but at most this often. */
const WAITS_MAX = 10;
/** A fault explains a timeout only if it can delay a request for this long. */
const TIMEOUT_SECONDS = 3;

/** False if the fault's own measurement is too small for a request that takes `seconds`. */
function isLargeEnough({ measuredSeconds = Infinity }: Occurrence, seconds: number): boolean {
  return WAITS_MAX * measuredSeconds >= seconds;
}

/** False if the user's request has taken much longer than the fault can explain. */
export function fitsComplaint(occurrence: Occurrence, { complaint }: Scene): boolean {
  const millis = complaint?.attempt.millis;
  return millis === undefined || isLargeEnough(occurrence, millis / 1000);
}

/** The slow requests of which `parts` take a notable share, the longest delay first. */
export function delaysBy(
  parts: readonly Part[] | undefined = [],
  occurrence: Occurrence,
  { observation, symptoms, complaint }: Scene,
): Delay[] {
  const { subject } = occurrence;
  // A client's load spreads to all members.
  const isOwn = (one: Portion): boolean =>
    parts.includes(one.part) &&
    (one.part === "admission"
      ? [one.subject, undefined].includes(subject)
      : parts.includes("waiting") || !areOtherMembers(observation, subject, one.subject));
  const delays = symptoms
    .map((symptom) => {
      const seconds = totalSeconds(withQueues(symptom.portions).filter(isOwn));
      return { symptom, seconds, share: seconds / totalSeconds(symptom.portions) };
    })
    .filter(
      ({ share, symptom }) => share >= SHARE_MIN && isLargeEnough(occurrence, totalSeconds(symptom.portions)),
    )
    .sort((a, b) => b.seconds - a.seconds);
  const { outcome = "fails", error = "", program } = complaint?.attempt ?? {};
  // The URL in any error of kubectl may have a parameter "timeout=".
  const isLate = outcome !== "fails" || /time.{0,2}out(?!=)|deadline|too ?many/i.test(error);
  const isOnPath = (symptom: Symptom): boolean =>
    error.includes("etcdserver") || (symptom.subject === API_SERVER) !== (program === "etcdctl");
  const { leader, up } = cluster(observation);
  const own = up.find((one) => nameOf(one) === subject);
  // Every request waits for its own member and for the leader, but not for the disk of a member of Cairn.
  const isAvoidable = (symptom: Symptom): boolean =>
    own !== undefined &&
    !parts.includes("cpu") &&
    ((parts.includes("fsync") && isCairn(own)) || (own !== leader && symptom.subject !== subject));
  return delays.map((one) => ({
    ...one,
    isOnUsersPath: isLate && isOnPath(one.symptom),
    isAvoidable: isAvoidable(one.symptom),
  }));
}

/**
 * Requests wait in etcd because those before them are slow. So the waiting is shared among the measured parts, unless
 * they are too small to cause it.
 */
function withQueues(portions: readonly Portion[]): readonly Portion[] {
  const waiting = totalSeconds(portions, "waiting");
  const inEtcd = totalSeconds(portions.filter(({ part }) => ETCD_PARTS.includes(part)));
  if (inEtcd - waiting < waiting / WAITS_MAX) return portions;
  const scale = inEtcd / (inEtcd - waiting || 1);
  return portions
    .filter(({ part }) => part !== "waiting")
    .map((one) => (ETCD_PARTS.includes(one.part) ? { ...one, seconds: one.seconds * scale } : one));
}

/** A member that does not respond may be switched off, so only a finding about that same member can explain its timeout. */
export function makesTimeOut(
  parts: readonly Part[] | undefined = [],
  occurrence: Occurrence,
  { observation, symptoms }: Scene,
): boolean {
  const { subject, severity } = occurrence;
  if (severity === "info" || !isLargeEnough(occurrence, TIMEOUT_SECONDS)) return false;
  const { up, quorum, leader } = cluster(observation);
  // The other members do not wait for a follower that the quorum can do without.
  const isSpare =
    leader !== undefined && up.length > quorum && areOtherMembers(observation, subject, nameOf(leader));

  return symptoms.some(
    (symptom) =>
      symptom.kind === "failed" &&
      parts.some((part) => ETCD_PARTS.includes(part) && symptom.aspects.includes(part)) &&
      (symptom.subject === subject || (!isSpare && answers(observation, symptom.subject ?? ""))),
  );
}

/**
 * True if etcd is failing (an observed machine's member, all members, or the quorum), and the members that a fault is about,
 * if any, have a part in that.
 */
export function isEtcdDown(about: readonly string[], scene: Scene): boolean {
  const { members, node, elsewhere = [] } = scene.observation;
  const { up, quorum } = cluster(scene.observation);
  const isAbout = (test: (name: string) => boolean): boolean => about.length === 0 || about.some(test);
  if (members.length === 0) return false;
  if (up.length < quorum || members.every((one) => isFailing(scene, nameOf(one))))
    return isAbout((name) => isOut(scene, name));
  return [node ?? [], elsewhere]
    .flat()
    .some(
      ({ isRunning, memberName }) =>
        (isRunning === false || isFailing(scene, memberName)) && isAbout((name) => name === memberName),
    );
}

/** True if the member does not serve, unless that is only because too many others do not respond. */
export function isOut(scene: Scene, name: string): boolean {
  const member = scene.observation.members.find((one) => nameOf(one) === name);
  if (!member?.reachable || impairmentsOf(member).length > 0) return true;
  const { up, quorum } = cluster(scene.observation);
  return up.length >= quorum && isFailing(scene, name);
}

function isFailing({ symptoms }: Scene, name: string): boolean {
  return symptoms.some(
    ({ subject, aspects }) => subject === name && aspects.includes("outage") && !aspects.includes("space"),
  );
}

function areOtherMembers({ members }: Observation, a = "", b = ""): boolean {
  return a !== b && [a, b].every((name) => members.some((one) => nameOf(one) === name));
}
