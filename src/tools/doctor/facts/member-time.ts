// Splits the time of a request to a member into network, CPU, fsync, apply and waiting. Each part has a measurement of
// its own; the remainder counts as waiting. docs/doctor.md describes the method.

import type { MemberView, Observation, Timed } from "../model/observation.ts";
import type { Portion } from "../model/symptom.ts";
import { cluster, nameOf } from "./cluster-facts.ts";
import { durabilityOf } from "./journal-facts.ts";
import { isCairn } from "./judge.ts";
import type { Metric } from "./metric-catalog.ts";
import { gauge, increase, type Labels, meanOf, quantile } from "./metrics-view.ts";
import { lossTo } from "./network-facts.ts";
import { networkTime } from "./network-time.ts";
import { nodeOf } from "./node-facts.ts";

const FSYNC = "etcd_disk_wal_fsync_duration_seconds";
const JOURNAL_COMMIT = "cairn_journal_append_duration_seconds";
const COMMIT = "etcd_disk_backend_commit_duration_seconds";
const APPLY = "etcd_server_apply_duration_seconds";
const REQUESTS = "etcd_server_request_duration_seconds";
const WRITES = ["Put", "Txn", "DeleteRange"];
/** A disk is slow by itself if even its fastest fsyncs take longer than this. */
const FSYNC_SECONDS_MAX = 0.01;
/**
 * A member is starved of CPU if its responses are delayed by `seconds`, or if `threads` threads are in the run queue
 * and wait `ratio` times as long as they run.
 */
const STARVED = { seconds: 0.04, threads: 0.5, ratio: 10 };

/** The mean in seconds without the slowest tenth, so that one outlier on a busy machine does not count. */
export function typicalSeconds(timed: Timed | undefined): number {
  const sorted = timed?.millis.toSorted((a, b) => a - b) ?? [];
  const kept = sorted.length < 3 ? sorted : sorted.slice(0, Math.floor(sorted.length * 0.9));
  return kept.reduce((sum, millis) => sum + millis, 0) / Math.max(1, kept.length) / 1000;
}

/** How long the member's process takes to react to a request that needs neither disk nor peers. */
export function cpuWaitSeconds(observation: Observation, member: MemberView): number {
  const { requests } = member;
  // Retransmissions take such different times that they cannot be subtracted.
  if (requests === undefined || lossTo(observation, member) > 0) return 0;
  const elsewhere = networkTime(observation, member).toMemberSeconds;
  return Math.max(0, typicalSeconds(requests.ping) - elsewhere);
}

/** The writes of the member's clients between the readings. etcd times them from version 3.7 on. */
export function clientWrites(
  { metrics }: MemberView,
  only: Labels = {},
): { readonly count: number; readonly seconds: number } {
  const total = (name: `${typeof REQUESTS}_${"sum" | "count"}`): number =>
    WRITES.reduce((sum, type) => sum + (increase(metrics, name, { ...only, type }) ?? 0), 0);
  const count = total(`${REQUESTS}_count`);
  return { count, seconds: count === 0 ? 0 : total(`${REQUESTS}_sum`) / count };
}

/** The mean time for which the member waits until its log is durable, without its waits for a CPU. */
export function fsyncSeconds(observation: Observation, member: MemberView): number {
  const name = increase(member.metrics, `${JOURNAL_COMMIT}_count`) ? JOURNAL_COMMIT : FSYNC;
  const mean = meanSeconds(member, name);
  const fastest = quantile(member.metrics, name, 0.1, {}, 1)?.value ?? 0;
  const cpu = cpuWaitSeconds(observation, member);
  return fastest > FSYNC_SECONDS_MAX && mean > 3 * cpu ? mean : Math.max(0, mean - 3 * cpu);
}

/** A read that the member serves by itself. `waySeconds` is the part of `seconds` on the way to the member. */
export function localPortions(
  observation: Observation,
  member: MemberView,
  seconds: number,
  waySeconds: number,
): Portion[] {
  return fitted(seconds, nameOf(member), [
    { part: "network", subject: networkTime(observation, member).subject, seconds: waySeconds },
    { part: "cpu", subject: nameOf(member), seconds: cpuWaitSeconds(observation, member) },
    storeWait(observation, member),
  ]);
}

/** A write or a linearizable read, which also waits for the leader and for a quorum. */
export function quorumPortions(
  observation: Observation,
  member: MemberView,
  seconds: number,
  waySeconds = 0,
): Portion[] {
  const { toQuorumSeconds, subject } = networkTime(observation, member);
  const slowest = (part: Portion["part"], measure: (one: MemberView) => number): Portion => {
    const one = neededBy(observation, member, measure).reduce((a, b) => (measure(b) > measure(a) ? b : a));
    return { part, subject: nameOf(one), seconds: measure(one) };
  };
  return fitted(seconds, nameOf(member), [
    { part: "network", subject, seconds: waySeconds + toQuorumSeconds },
    // A process handles such a request at least twice: when it arrives, and when the quorum has responded.
    slowest("cpu", (one) => 2 * cpuWaitSeconds(observation, one)),
    quorumFsync(observation, member) ?? slowest("fsync", (one) => fsyncSeconds(observation, one)),
    { part: workPart(observation, member), subject: nameOf(member), seconds: meanSeconds(member, APPLY) },
    storeWait(observation, member),
  ]);
}

/**
 * Under a Cairn leader, a write waits for the fastest disks that form a quorum, and only an etcd member also waits for
 * its own. Undefined under an etcd leader, and on a journal.
 */
export function quorumFsync(observation: Observation, member: MemberView): Portion | undefined {
  const { up, leader, quorum } = cluster(observation);
  if (leader === undefined || !isCairn(leader) || durabilityOf(leader) !== undefined) return undefined;
  const portionOf = (one: MemberView): Portion => ({
    part: "fsync",
    subject: nameOf(one),
    // An fsync that has not returned is missing from the histogram.
    seconds: Math.max(fsyncSeconds(observation, one), gauge(one.metrics, "cairn_disk_stalled_seconds") ?? 0),
  });
  const byTime = (a: Portion, b: Portion): number => a.seconds - b.seconds;
  const storing = cluster(observation).counting;
  const fastest = (storing.length >= quorum ? storing : up).map(portionOf).sort(byTime).slice(0, quorum);
  return [...fastest, ...(isCairn(member) ? [] : [portionOf(member)])].sort(byTime).at(-1);
}

/** The members that a request waits for: this member, the leader, and the fastest other voters that complete a quorum. */
function neededBy(
  observation: Observation,
  member: MemberView,
  measure: (one: MemberView) => number,
): MemberView[] {
  const { up, counting, leader = member, quorum } = cluster(observation);
  const followers = (counting.length >= quorum ? counting : up)
    .filter((one) => one !== leader)
    .sort((a, b) => measure(a) - measure(b));
  return [member, leader, ...followers.slice(0, quorum - 1)];
}

/** The wait for the store's lock. etcd holds it while it commits to its database file, which is an fsync too. */
function storeWait(observation: Observation, member: MemberView): Portion {
  const { ping, serializable } = member.requests ?? {};
  const seconds = Math.max(0, typicalSeconds(serializable) - typicalSeconds(ping));
  const isDisk =
    fsyncSeconds(observation, member) > FSYNC_SECONDS_MAX && meanSeconds(member, COMMIT) > seconds;
  return { part: isDisk ? "fsync" : workPart(observation, member), subject: nameOf(member), seconds };
}

/** Applying entries is CPU-bound, so a starved member spends that time waiting for a CPU, also while it holds a lock. */
function workPart(observation: Observation, member: MemberView): "apply" | "cpu" {
  return isStarved(observation, member) ? "cpu" : "apply";
}

export function isStarved(observation: Observation, member: MemberView): boolean {
  const { cpu } = nodeOf(observation, nameOf(member)) ?? {};
  const isQueued = cpu !== undefined && cpu.waiting > Math.max(STARVED.threads, STARVED.ratio * cpu.running);
  return isQueued || cpuWaitSeconds(observation, member) > STARVED.seconds;
}

function meanSeconds({ metrics }: MemberView, name: Metric): number {
  return meanOf(metrics, name) ?? 0;
}

/** Merges equal parts, and makes them add up to `seconds`. Parts overlap, so their sum can be larger. */
function fitted(seconds: number, subject: string, measured: readonly Portion[]): Portion[] {
  const sum = measured.reduce((total, one) => total + one.seconds, 0);
  const scale = Math.min(1, seconds / (sum || 1));
  const merged = new Map<string, Portion>();
  for (const one of [...measured, { part: "waiting" as const, subject, seconds: seconds - sum }]) {
    const key = `${one.part} ${one.subject}`;
    merged.set(key, { ...one, seconds: one.seconds * scale + (merged.get(key)?.seconds ?? 0) });
  }
  return [...merged.values()].filter((one) => one.seconds > 0);
}
