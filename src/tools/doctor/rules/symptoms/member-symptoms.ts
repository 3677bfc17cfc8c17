// The symptoms of etcd's members: requests that fail or are slow, and members that disagree.

import { cluster, failureAt, nameOf } from "../../facts/cluster-facts.ts";
import { compareHashes } from "../../facts/corrupt-member.ts";
import {
  clientWrites,
  fsyncSeconds,
  localPortions,
  quorumFsync,
  quorumPortions,
  typicalSeconds,
} from "../../facts/member-time.ts";
import { counted, increase, lasting } from "../../facts/metrics-view.ts";
import { networkTime } from "../../facts/network-time.ts";
import { secondsText } from "../../model/evidence.ts";
import type { MemberView, Observation } from "../../model/observation.ts";
import { type Aspect, ETCD_PARTS, type Symptom } from "../../model/symptom.ts";
import { slow } from "./api-time.ts";

/** etcd itself logs that a request took too long if it takes 100 ms or more. */
const READS = [
  { field: "linearizable", name: "linearizable reads", slowSeconds: 0.1, portions: quorumPortions },
  { field: "serializable", name: "serializable reads", slowSeconds: 0.1, portions: localPortions },
  { field: "large", name: "large reads", slowSeconds: 1, portions: localPortions },
] as const;
const SLOW_WRITE_SECONDS = 0.2;
/** With fewer writes, one short pause could have delayed all of them. */
const WRITES_MIN = 3;
const PENDING = "etcd_server_proposals_pending";

export function memberSymptoms(observation: Observation): Symptom[] {
  // The members of k0s listen only on their own machines.
  const isOnlyLocal = observation.node?.distribution === "k0s" && cluster(observation).up.length > 0;
  return [
    ...disagreements(observation),
    ...observation.members.flatMap((member) => {
      if (!member.reachable) return member.error === undefined || isOnlyLocal ? [] : [outage(member)];
      const found = [failure(observation, member), slowWrites(observation, member)];
      return [...found, slowRead(observation, member)].filter((one) => one !== undefined);
    }),
  ];
}

function outage(member: MemberView): Symptom {
  const isRefused = ["refused", "reset", "route", "name", "tls"].includes(failureAt(member)!.kind);
  return failed(member, `${nameOf(member)} does not respond: ${member.error}`, isRefused ? [] : ETCD_PARTS);
}

/** The first sign that a client of this member would get an error or no response. */
function failure(observation: Observation, member: MemberView): Symptom | undefined {
  const { requests, alarms = [], metrics, http, status } = member;
  const name = nameOf(member);
  const { up, quorum } = cluster(observation);
  // With a quorum, a request that times out may only be very slow.
  const parts = up.length >= quorum ? ETCD_PARTS : [];
  for (const { field, name: request } of READS) {
    const { failure: last, failed: count, millis = [] } = requests?.[field] ?? {};
    if (last === undefined || (status?.isLearner && field === "linearizable")) continue;
    const how = last.kind === "silent" ? `time out after ${secondsText(Math.max(...millis) / 1000)}` : "fail";
    const times = count === millis.length ? "" : ` (${count} of ${millis.length} attempts)`;
    const why = last.kind === "silent" ? "" : `: ${last.text}`;
    return failed(member, `${request} from ${name} ${how}${times}${why}`, why === "" ? parts : []);
  }
  if (alarms[0] !== undefined) {
    const { alarm } = alarms[0];
    return failed(member, `${name} reports the alarm ${alarm}`, [alarm === "NOSPACE" ? "space" : "split"]);
  }
  const waiting = metrics && lasting(metrics, PENDING);
  if (waiting && metrics.seconds > 1 && increase(metrics, "etcd_server_proposals_applied_total") === 0)
    return failed(member, `no write to ${name} has completed in ${secondsText(metrics.seconds)}`, parts);
  // The doctor's reads need a user if authentication is on, but this page does not.
  const health = http?.["/health"];
  if (health !== undefined && health.code >= 500 && !status?.isLearner)
    return failed(member, `${name} reports that it is not healthy: ${health.body.trim()}`, parts);
  return undefined;
}

function failed(member: MemberView, summary: string, more: readonly Aspect[]): Symptom {
  return { kind: "failed", subject: nameOf(member), summary, aspects: ["outage", ...more], portions: [] };
}

/**
 * The doctor does not write, so it uses the latency of the clients' writes. No write is faster than the fsync that it
 * waits for.
 */
function slowWrites(observation: Observation, member: MemberView): Symptom | undefined {
  const writes = clientWrites(member);
  const isTimed = writes.count >= WRITES_MIN;
  const fsyncs = counted(member.metrics, "etcd_disk_wal_fsync_duration_seconds_count");
  const awaited = quorumFsync(observation, member)?.seconds ?? fsyncSeconds(observation, member);
  const seconds = isTimed ? writes.seconds : fsyncs >= WRITES_MIN ? awaited : 0;
  if (seconds < SLOW_WRITE_SECONDS) return undefined;
  const subject = nameOf(member);
  const summary = `writes to ${subject} take ${isTimed ? "" : "at least "}${secondsText(seconds)}`;
  return { ...slow(summary, quorumPortions(observation, member, seconds)), subject };
}

/** One symptom is enough, because the slower kinds of reads include the time of the faster ones. */
function slowRead(observation: Observation, member: MemberView): Symptom | undefined {
  const { requests } = member;
  if (requests === undefined) return undefined;
  const { toMemberSeconds } = networkTime(observation, member);
  // The network latency from the doctor to the nearest member is not the cluster's fault.
  const distance = Math.min(
    ...observation.members
      .filter(({ reachable }) => reachable)
      .map((one) => networkTime(observation, one).toMemberSeconds),
  );
  for (const { field, name, slowSeconds, portions } of READS) {
    const seconds = typicalSeconds(requests[field]) - distance;
    if (seconds < slowSeconds || requests[field].failed === requests[field].millis.length) continue;
    const subject = nameOf(member);
    const summary = `${name} from ${subject} take ${secondsText(seconds)}`;
    const way = Math.min(seconds, toMemberSeconds - distance);
    return { ...slow(summary, portions(observation, member, seconds, way)), subject };
  }
  return undefined;
}

function disagreements(observation: Observation): Symptom[] {
  const members = observation.members.filter(({ status }) => status !== undefined);
  const kinds = (key: (member: MemberView) => string | undefined): number =>
    new Set(members.flatMap((member) => key(member) ?? [])).size;
  const term = Math.max(...members.map(({ status }) => status!.raftTerm));
  const counts = {
    "cluster IDs": kinds(({ status }) => status!.clusterId),
    "member lists": kinds(({ memberList }) =>
      memberList
        ?.map(({ id, peerUrls }) => `${id} ${peerUrls}`)
        .sort()
        .join(),
    ),
    // A member in an earlier term does not disagree: it has not learned of the election yet.
    leaders: kinds(({ status }) =>
      status!.raftTerm < term || status!.leader === "0" ? undefined : status!.leader,
    ),
  };
  const summaries = Object.entries(counts)
    .filter(([, count]) => count > 1)
    .map(([what, count]) => `the members report ${count} different ${what}`);
  if (compareHashes(observation).odd.length > 0) summaries.push("the members have different data");
  return summaries.map((summary) => ({ kind: "split", summary, aspects: ["split"], portions: [] }));
}
