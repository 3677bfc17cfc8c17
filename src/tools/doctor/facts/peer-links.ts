// The connections between reachable members, according to their metrics: which are down, from which side, and
// their latency.

import type { MemberView, MetricsView, Observation } from "../model/observation.ts";
import { cluster, nameOf } from "./cluster-facts.ts";
import { isCairn } from "./judge.ts";
import { gauge, gaugeBefore, increase, rate, valuesOfLabel } from "./metrics-view.ts";
import { connectionsWith, kernelRoundTrip, localMember, lossTo } from "./network-facts.ts";
import { slowTimes } from "./slow-times.ts";

/** The state of the connection to `to`, as reported by `from`. */
export type LinkSide = "up" | "down" | "unknown";

export type Pair = { readonly a: MemberView; readonly b: MemberView };

export type Link = Pair & {
  readonly fromA: LinkSide;
  readonly fromB: LinkSide;
};

/** All pairs of members that answer calls or serve metrics. Other findings report members that are down. */
export function links(observation: Observation): Link[] {
  const up = observation.members
    .map(identified)
    .filter(({ reachable, metrics, id }) => (reachable || metrics !== undefined) && id !== "");
  const linkOf = (a: MemberView, b: MemberView): Link => {
    if ([a, b].some((one) => isStarting(observation, one) || isReadOnce(one)))
      return { a, b, fromA: "unknown", fromB: "unknown" };
    return isSilent(a, b) || isSilent(b, a) || missEachOther(a, b, up)
      ? { a, b, fromA: "down", fromB: "down" }
      : { a, b, fromA: side(a.metrics, b.id), fromB: side(b.metrics, a.id) };
  };
  return up.flatMap((a, at) => up.slice(at + 1).map((b) => linkOf(a, b)));
}

/** A member serves its metrics before it has read its log and opened its streams. */
const START_SECONDS = 30;

/** True if the member has just started, and had not yet seen a leader at the first reading. */
function isStarting({ takenAt }: Observation, { metrics }: MemberView): boolean {
  const started = gauge(metrics, "process_start_time_seconds");
  if (started === undefined || Date.parse(takenAt) / 1000 - started > START_SECONDS) return false;
  return (
    gaugeBefore(metrics!, "process_start_time_seconds") !== started ||
    !gaugeBefore(metrics!, "etcd_server_leader_changes_seen_total")
  );
}

/** Two members answer at different moments, so one reading of each may show a link that has just been opened as broken. */
function isReadOnce({ metrics }: MemberView): boolean {
  return metrics !== undefined && metrics.seconds <= 0 && !metrics.isSaved;
}

/** With this many interruptions between the readings, a connection counts as down, even if it is up at times. */
const BREAKS_MIN = 3;

const RECEIVED = "etcd_network_peer_received_bytes_total";
/** An idle stream carries a heartbeat every 1.7 s. */
const SILENCE_SECONDS_MIN = 3;
/** Comparing the members' heartbeat counts needs an interval with three heartbeats. */
const HEARTBEAT_SECONDS_MIN = 4.9;

/**
 * If packets are dropped, etcd's gauge stays at 1, and without a first connection it does not exist. So the received
 * bytes are counted instead: a member without a leader asks every voter for its vote, and the leader sends to every
 * member.
 */
function isSilent(lost: MemberView, other: MemberView): boolean {
  const [own, theirs] = [lost.metrics, other.metrics];
  if (own === undefined || theirs === undefined) return false;
  if (Math.min(own.seconds, theirs.seconds) < SILENCE_SECONDS_MIN) return false;
  const isPeer =
    lost.status?.clusterId === other.status?.clusterId && other.memberList?.some(({ id }) => id === lost.id);
  const stays = (metrics: MetricsView, value: number): boolean =>
    [gauge, gaugeBefore].every((read) => read(metrics, "etcd_server_has_leader") === value);
  if (!isPeer || !stays(own, 0)) return false;
  if (increase(own, RECEIVED, { From: other.id }) || increase(theirs, RECEIVED, { From: lost.id }))
    return false;
  // Elections can be further apart than the two readings, so a lack of traffic between two members without a leader is
  // weaker evidence.
  return stays(theirs, 1) || !increase(own, RECEIVED);
}

/**
 * Two followers exchange nothing but the heartbeats of their streams, which etcd counts under the id 0. In a cluster of
 * three, both followers receive half as many as the leader if their link drops packets.
 */
function missEachOther(a: MemberView, b: MemberView, all: readonly MemberView[]): boolean {
  const third = all.find((one) => one !== a && one !== b);
  if (all.length !== 3 || third?.memberList?.length !== 3 || third.status?.leader !== third.id) return false;
  if (all.some((one) => isCairn(one) || (one.metrics?.seconds ?? 0) < HEARTBEAT_SECONDS_MIN)) return false;
  const heartbeats = ({ metrics }: MemberView): number => rate(metrics, RECEIVED, { From: "0" }) ?? 0;
  const misses = (one: MemberView, other: MemberView): boolean =>
    heartbeats(one) > 0 &&
    heartbeats(one) < 0.6 * heartbeats(third) &&
    !increase(one.metrics, RECEIVED, { From: other.id });
  return misses(a, b) && misses(b, a);
}

/** An overloaded member may serve metrics but not answer calls. Its id is also in the metrics. */
function identified(member: MemberView): MemberView {
  if (member.id !== "") return member;
  return { ...member, id: valuesOfLabel(member.metrics, "etcd_server_id", "server_id")[0] ?? "" };
}

/**
 * "down" if the connection was down at both readings or interrupted repeatedly. If it changed once in
 * between, the state is unknown and the other side decides.
 */
function side(metrics: MetricsView | undefined, to: string): LinkSide {
  if (metrics === undefined) return "unknown";
  const peer = { Remote: to };
  const last = gauge(metrics, "etcd_network_active_peers", peer);
  const first = gaugeBefore(metrics, "etcd_network_active_peers", peer);
  if (last === undefined) return "unknown";
  const breaks = increase(metrics, "etcd_network_disconnected_peers_total", peer) ?? 0;
  if ((last === 0 && (first ?? 0) === 0) || breaks >= BREAKS_MIN) return "down";
  return last === 1 && first === 1 ? "up" : "unknown";
}

/** One side reports the connection as down, and the other does not report it as up. */
export function isBroken({ fromA, fromB }: Link): boolean {
  return fromA !== "up" && fromB !== "up" && (fromA === "down" || fromB === "down");
}

function otherEnd({ a, b }: Pair, end: MemberView | undefined): MemberView | undefined {
  return a === end ? b : b === end ? a : undefined;
}

export function pairName({ a, b }: Pair): string {
  return `${nameOf(a)} and ${nameOf(b)}`;
}

/**
 * Groups of members that reach each other, directly or through others. More than one group means a network
 * partition.
 */
export function groups(observation: Observation): (readonly MemberView[])[] {
  const all = links(observation);
  const left = new Set(all.flatMap(({ a, b }) => [a, b]));
  const found: MemberView[][] = [];
  for (const start of left) {
    const group = [start];
    left.delete(start);
    for (const member of group)
      for (const link of all) {
        const other = otherEnd(link, member);
        if (other === undefined || !left.has(other) || isBroken(link)) continue;
        left.delete(other);
        group.push(other);
      }
    found.push(group);
  }
  return found;
}

export type RoundTrip = {
  readonly meanSeconds: number;
  /** A lower bound of all round trips. A busy CPU delays some messages, whereas distance delays all. */
  readonly fastestSeconds: number;
  readonly source: "the kernel" | "the members' metrics" | "the fastest reads";
};

/** Whether writes wait for this link: it connects the leader with another voter. */
export function carriesWrites(observation: Observation, { a, b }: Pair): boolean {
  const { leader, learners } = cluster(observation);
  const hasVote = (member: MemberView): boolean => !learners.some(({ id }) => id === member.id);
  return leader === undefined || ((a === leader || b === leader) && hasVote(a) && hasVote(b));
}

/** A link with at least this round trip counts as slow. */
export const SLOW_SECONDS = 0.025;

/** The kernel's measurement is used if it shows a delay, or if it comes from the peer connections themselves. */
export function roundTrip(observation: Observation, link: Pair): RoundTrip | undefined {
  const other = otherEnd(link, localMember(observation));
  const seen = other && connectionsWith(observation, other);
  const bound = kernelRoundTrip(observation, link.a, link.b);
  const ofKernel = (seconds: number): RoundTrip => ({
    meanSeconds: seconds,
    fastestSeconds: seconds,
    source: "the kernel",
  });
  if (bound !== undefined && bound >= SLOW_SECONDS) return ofKernel(bound);
  // If most peer traffic comes from another address, these connections end at a proxy.
  const [busiest] = observation.peerConnections?.toSorted((x, y) => y.segments - x.segments) ?? [];
  const isDirect = observation.members.some((one) => connectionsWith(observation, one) === busiest);
  if (isDirect && seen !== undefined && seen.roundTripMillis < SLOW_SECONDS * 1000)
    return ofKernel(bound ?? 0);
  // With packet loss only the kernel's figure is used, because the members' figures and the reads include retransmissions.
  const isLossy = observation.members.some((one) => one.network?.largeLost || lossTo(observation, one) > 0);
  if (isLossy) return ofKernel(bound ?? 0);
  // A proxy between the members, or a delay that the doctor's own path does not have, only shows in their traffic.
  return ofMembers(observation, link) ?? (bound === undefined ? undefined : ofKernel(bound));
}

/** Measured by the members, or estimated from the doctor's reads. */
function ofMembers(observation: Observation, link: Pair): RoundTrip | undefined {
  if ([link.a, link.b].some(respondsLate)) return undefined;
  const trip = probed(link);
  // The members smooth their figure, so it shows a new delay only after minutes.
  if (trip === undefined || trip.fastestSeconds < SLOW_SECONDS) return estimated(observation, link) ?? trip;
  // A read through a follower includes a round trip to the leader. If the read was faster than the members' figure,
  // that figure only measures their wait for a CPU.
  const follower = otherEnd(link, cluster(observation).leader);
  const most = (follower?.readMillis ?? Number.POSITIVE_INFINITY) / 1000;
  return trip.fastestSeconds <= most ? trip : estimated(observation, link);
}

/**
 * A read through the leader waits for the nearest follower, and one through a follower for the leader as well.
 * etcd measures round trips only every 30 seconds, so this is often all that a short diagnosis has. Undefined if
 * anything else may delay the reads.
 */
function estimated(observation: Observation, link: Pair): RoundTrip | undefined {
  const { leader } = cluster(observation);
  const [near, far] = [leader, otherEnd(link, leader)].map((member) => waitOf(member));
  if (near === undefined || far === undefined || isHeldUp(leader!, near / 1000)) return undefined;
  // No follower is closer to the leader than the nearest one. A Cairn member contacts the leader and the other members
  // in parallel, so the difference alone may be too small.
  const seconds = Math.max(near, far - near) / 1000;
  return { meanSeconds: seconds, fastestSeconds: seconds, source: "the fastest reads" };
}

/** How much longer a read takes if the member has to ask others. */
function waitOf({ readMillis, localReadMillis }: Partial<MemberView> = {}): number | undefined {
  if (readMillis === undefined || localReadMillis === undefined) return undefined;
  return Math.max(0, readMillis - localReadMillis);
}

/**
 * True if most of the member's local reads are slow. It then responds late to its peers too, however fast the network
 * is.
 */
function respondsLate({ network, requests }: MemberView): boolean {
  const distance = network === undefined ? 0 : (network.roundTripMillis ?? Infinity);
  const local = requests?.serializable.millis ?? [];
  return local.filter((millis) => millis - distance > CPU_WAIT_MILLIS_MAX).length > local.length / 2;
}

const CPU_WAIT_MILLIS_MAX = 50;
const FSYNC_SECONDS_MAX = 0.01;
/** Share of the time in which an fsync was under way. */
const FSYNC_SHARE_MAX = 0.3;
const PENDING_MAX = 20;

/** A slow disk, a queue of writes and a lack of CPU time delay reads too, but a read waits for at most three fsyncs. */
function isHeldUp({ metrics }: MemberView, readSeconds: number): boolean {
  // Only two readings rule these out.
  if (!metrics?.seconds) return true;
  const fsyncs = "etcd_disk_wal_fsync_duration_seconds";
  return (
    (slowTimes(metrics, fsyncs)?.median ?? 0) > Math.max(FSYNC_SECONDS_MAX, readSeconds / 3) ||
    (rate(metrics, `${fsyncs}_sum`) ?? 0) > FSYNC_SHARE_MAX ||
    (gauge(metrics, "etcd_server_proposals_pending") ?? 0) > PENDING_MAX ||
    (increase(metrics, "etcd_server_heartbeat_send_failures_total") ?? 0) > 0
  );
}

/** Round trips between the readings, from both sides. */
function probed({ a, b }: Pair): RoundTrip | undefined {
  const both = [trips(a.metrics, b.id), trips(b.metrics, a.id)].flatMap((one) => one ?? []);
  const count = both.reduce((sum, one) => sum + one.count, 0);
  if (count < 2) return undefined;
  return {
    meanSeconds: both.reduce((sum, one) => sum + one.meanSeconds * one.count, 0) / count,
    fastestSeconds: Math.min(...both.map(({ fastestSeconds }) => fastestSeconds)),
    source: "the members' metrics",
  };
}

function trips(
  metrics: MetricsView | undefined,
  to: string,
): (Omit<RoundTrip, "source"> & { readonly count: number }) | undefined {
  if (metrics === undefined) return undefined;
  const name = "etcd_network_peer_round_trip_time_seconds";
  const grown = (series: string): number => (metrics.last[series] ?? 0) - (metrics.first[series] ?? 0);
  const count = grown(`${name}_count{To="${to}"}`);
  if (count <= 0) return undefined;
  const bounds = Object.keys(metrics.last)
    .filter((series) => series.startsWith(`${name}_bucket{To="${to}"`))
    .map((series) => ({ bound: Number(/le="([^"]+)"/.exec(series)?.[1]), grown: grown(series) }))
    .sort((x, y) => (x.bound || Number.MAX_VALUE) - (y.bound || Number.MAX_VALUE));
  const fastest = bounds.findIndex((bucket) => bucket.grown > 0);
  return {
    meanSeconds: grown(`${name}_sum{To="${to}"}`) / count,
    fastestSeconds: bounds[fastest - 1]?.bound ?? 0,
    count,
  };
}
