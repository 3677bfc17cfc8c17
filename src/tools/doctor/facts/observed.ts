// Facts that a rule may get wrong if it takes "not seen" for zero. Each is a value or the reason why it is unknown, so
// that `?? 0` and a plain comparison do not compile.

import { roleOf } from "../../host/cluster/readings.ts";
import type { Look, MemberView, Observation } from "../model/observation.ts";
import { nameOf } from "./cluster-facts.ts";
import { isCairn } from "./judge.ts";
import { nodeOf } from "./node-facts.ts";

export type Unknown = { readonly unknown: string };
export type Observed<T> = T | Unknown;

export function isUnknown<T>(fact: Observed<T>): fact is Unknown {
  return typeof fact === "object" && fact !== null && "unknown" in fact;
}

/** False for a value that was not read. So "does not exceed" proves nothing. */
export function exceeds(value: number | undefined, limit: number): boolean {
  return value !== undefined && value > limit;
}

/** The largest of the values that were read, and at least 0. */
export function highestOf(...values: readonly (number | undefined)[]): number {
  return Math.max(0, ...values.filter((value) => value !== undefined));
}

/** The count of one key in a table that has only the keys which were counted. */
export function countIn<Key>(counts: ReadonlyMap<Key, number>, key: Key): number {
  return counts.get(key) ?? 0;
}

/** A field of a member. The reason is the error of the call, if the collector has recorded one. */
export function ofMember<Field extends "status" | "metrics" | "store">(
  { gaps }: Observation,
  member: MemberView,
  field: Field,
): Observed<NonNullable<MemberView[Field]>> {
  const call = { status: "status of", metrics: "metrics of", store: " on" }[field];
  const why = member.error ?? gaps.find(({ what }) => what.endsWith(`${call} ${member.endpoint}`))?.why;
  return (
    member[field] ?? { unknown: `no ${field} of ${nameOf(member)}${why === undefined ? "" : ` (${why})`}` }
  );
}

/** Whether a member that responds knows a leader. */
export function hasLeader(member: MemberView): Observed<boolean> {
  const role = roleOf(member);
  if (role !== "unknown" && role !== "unreachable") return role !== "no leader";
  // A linearizable read needs a leader, even if it is then refused for lack of a user.
  const isRead = member.readMillis !== undefined && member.readError === undefined;
  return isRead || { unknown: `neither status nor metrics of ${nameOf(member)}` };
}

/** Only its metrics or its readiness checks tell etcd from Cairn. */
export function isEtcd(member: MemberView): Observed<boolean> {
  if (isCairn(member)) return false;
  const isSeen = (member.metrics ?? member.http?.["/readyz?verbose"]) !== undefined;
  return isSeen || { unknown: `which server ${nameOf(member)} runs` };
}

export function freeBytesOf(observation: Observation, name: string): Observed<number> {
  return (
    nodeOf(observation, name)?.filesystem?.bytesFree ?? { unknown: `the volume of ${name} was not seen` }
  );
}

/** What a look has found on the machine of the member `on`, which is the doctor's own by default. */
export function linesOf(
  { seen = [], node }: Observation,
  look: Look,
  on = node?.memberName,
): Observed<readonly string[]> {
  const found = seen.find(
    ({ at, of }) => on === node?.memberName && at === look.at && of === (look.of ?? ""),
  );
  return found?.lines ?? { unknown: `${look.at}: run the doctor as root on ${on ?? "a member's machine"}` };
}
