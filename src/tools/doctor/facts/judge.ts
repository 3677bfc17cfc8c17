// The building blocks that the checks of many findings share: a judgement of each member that responds, a search in a
// member's log, and a severity by thresholds.
import { posix } from "node:path";
import { releaseIn } from "../../host/cluster/versions.ts";
import {
  type Evidence,
  type Finding,
  type Occurrence,
  SEVERITIES,
  type Severity,
  type Verdict,
} from "../model/finding.ts";
import type { MemberView, NodeView, Observation } from "../model/observation.ts";
import { SIGNATURES } from "../model/signatures.ts";
import { nameOf } from "./cluster-facts.ts";
import { logEvidence, messageOf } from "./logs/lines.ts";
import { gauge, metricNames } from "./metrics-view.ts";

/** An occurrence, undefined for a healthy member, or a text that names what is missing: "no metrics of b". */
export type Judgement = Occurrence | undefined | string;

/** Judges every member that responds. Members that are down are reported by other findings. */
export function eachMember(judge: (seen: Observation, member: MemberView) => Judgement): Finding["check"] {
  return judged((seen) => {
    const up = seen.members.filter(({ reachable }) => reachable);
    return up.length === 0 ? NO_MEMBER : up.map((member) => judge(seen, member));
  });
}

/** The check of a finding that judges each member by its metrics. */
export function withMetrics(judge: (seen: Observation, member: MemberView) => Judgement): Finding["check"] {
  return eachMember((seen, one) => (one.metrics ? judge(seen, one) : `no metrics of ${nameOf(one)}`));
}

/** The check of a finding that makes one judgement or several. */
export function judged(judge: (seen: Observation) => Judgement | readonly Judgement[]): Finding["check"] {
  return (observation) => verdictOf([judge(observation)].flat());
}

export const NO_MEMBER = "no member responds";

export function verdictOf(judgements: readonly Judgement[]): Verdict {
  const occurrences = judgements.filter((one) => typeof one === "object");
  const missing = judgements.filter((one) => typeof one === "string");
  return missing.length > 0 ? { occurrences, missing } : { occurrences };
}

export type LogHit = {
  /** The member that wrote the log. */
  readonly name: string;
  readonly count: number;
  readonly evidence: Evidence;
};

/** Looks for a signature of model/signatures.ts in the log of the member on this machine. */
export function inLog(id: string, judge: (seen: Observation, hit: LogHit) => Judgement): Finding["check"] {
  return judged((seen) => {
    const hit = logHit(seen, id);
    if (hit === undefined) return NO_LOG;
    return hit.count === 0 ? undefined : judge(seen, hit);
  });
}

export const NO_LOG = "no member's log: run the doctor on a member's machine";

/** Undefined if there is no log. A count of 0 means that the log does not contain the text. */
export function logHit({ node }: Observation, pattern: string): LogHit | undefined {
  if (node?.log === undefined) return undefined;
  const count = isAboutOtherFile(node, pattern) ? 0 : (node.log.counts[pattern] ?? 0);
  return { name: node.memberName, count, evidence: logEvidence(node.log, pattern, node.memberName) };
}

/** True if the error names paths, such as that of a TLS key or a log file, and none belongs to the member's data. */
function isAboutOtherFile({ log, dataDirectory, flags }: NodeView, pattern: string): boolean {
  const message = SIGNATURES[pattern]?.isAboutFile ? messageOf(log?.samples[pattern] ?? "") : "";
  const paths = message.match(/(?<=[\s'"])\/[^\s'":,]+/g) ?? [];
  const directories = [dataDirectory, flags["data-dir"], flags["wal-dir"]].flatMap((one) => one || []);
  const isWithin = (path: string, directory: string): boolean =>
    posix.join(path, "/").startsWith(posix.join(directory, "/"));
  const isData = (path: string): boolean =>
    /\/member(\/|$)/.test(path) || directories.some((one) => isWithin(path, one) || isWithin(one, path));
  return paths.length > 0 && !paths.some(isData) && !/data directory|\bWAL\b/.test(message);
}

/** The lines with this signature, if the log on this machine is that member's and has any. */
export function loggedBy(observation: Observation, member: MemberView, pattern: string): LogHit | undefined {
  const hit = logHit(observation, pattern);
  return hit?.count && hit.name === nameOf(member) ? hit : undefined;
}

/** Limits may rise with the severity, or fall as for free space: `{ warning: 0.2, critical: 0.05 }`. */
export type Limits = Readonly<Partial<Record<Severity, number>>>;

export function isFalling(limits: Limits): boolean {
  const worstFirst = SEVERITIES.flatMap((each) => limits[each] ?? []);
  return worstFirst[0]! < worstFirst.at(-1)!;
}

/** The worst severity whose limit the value has reached. */
export function grade(value: number, limits: Limits): Severity | undefined {
  const sign = isFalling(limits) ? -1 : 1;
  return SEVERITIES.find((each) => limits[each] !== undefined && sign * value >= sign * limits[each]);
}

/**
 * True for members of Cairn, which have no database file to defragment and keep running when their disk is
 * full.
 */
export function isCairn({ metrics, http }: MemberView): boolean {
  return (
    metricNames(metrics).some((name) => name.startsWith("cairn_")) ||
    (http?.["/readyz?verbose"]?.body.includes("disk_space") ?? false)
  );
}

/** The release of a member of Cairn. Undefined for etcd, and if the member's metrics could not be read. */
export function cairnReleaseOf(member: MemberView): string | undefined {
  if (member.metrics === undefined || !isCairn(member)) return undefined;
  return releaseIn(
    Object.keys(member.metrics.last).find((series) => series.startsWith("cairn_build_info")) ?? "",
  );
}

/** What a member runs, such as "Cairn 0.1.0+5d41402a" or "etcd 3.6.5". Only the metrics tell the two apart. */
export function releaseOf(member: MemberView): string | undefined {
  if (member.metrics === undefined) return undefined;
  return isCairn(member)
    ? `Cairn ${cairnReleaseOf(member)}`
    : member.status && `etcd ${member.status.version}`;
}

/** The member on this machine, as seen through the cluster. */
export function memberHere(observation: Observation): MemberView | undefined {
  return observation.members.find((member) => nameOf(member) === observation.node?.memberName);
}

/** Seconds since the member's process started. */
export function uptimeSeconds({ takenAt }: Observation, { metrics }: MemberView): number | undefined {
  const started = gauge(metrics, "process_start_time_seconds");
  return started === undefined ? undefined : Date.parse(takenAt) / 1000 - started;
}
