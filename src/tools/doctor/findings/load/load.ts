// Findings about how a member serves its load: queues, slow and failed requests, and late heartbeats. They are
// effects, so a finding about the disk, the CPU, the network or a client usually stands above them.

import { OTHER } from "../../../../base/limits.ts";
import { logStep, showMetric } from "../../advice/member-commands.ts";
import { evidence, overReadings, percentText, secondsText } from "../../evidence.ts";
import { cluster, etcdctl, nameOf } from "../../facts/cluster-facts.ts";
import { gauge, increase, lasting, quantile, valuesOfLabel } from "../../facts/metrics-view.ts";
import { isOutOfMemory } from "../../facts/space-facts.ts";
import type { Finding } from "../../finding.ts";
import { loggedBy } from "../../judge.ts";
import type { MemberView } from "../../observation.ts";
import { memberThreshold, valued } from "../../thresholds.ts";

const HANDLED = "grpc_server_handled_total";
const HEARTBEATS = "etcd_server_heartbeat_send_failures_total";
const PENDING = "etcd_server_proposals_pending";
const REQUEST_TIME = "etcd_server_request_duration_seconds";
const SHED = "cairn_requests_shed_total";
const SLOW_APPLY = "etcd_server_slow_apply_total";

/** A share of fewer requests means nothing. */
const REQUESTS_MIN = 20;
const SERVICE = { layer: "service", explains: ["etcd", "outage"] } as const;

/** The gRPC codes for which the member is responsible, not the client. */
const CODES = {
  Unavailable: "no leader, or the leader changed",
  DeadlineExceeded: "too slow for the clients' timeouts",
  ResourceExhausted: "out of space, or too many requests",
  FailedPrecondition: "the request does not fit the cluster's state",
  Internal: "an error in the member",
  DataLoss: "the data is corrupt",
  Unknown: "see the member's log",
} as const;
/** A learner refuses what only voters may answer: with the first code since etcd 3.6, with the second before. */
const LEARNER_CODES: readonly string[] = ["FailedPrecondition", "Unavailable"];

export const serviceFindings: readonly Finding[] = [
  memberThreshold({
    id: "load.apply-lag",
    title: "A member cannot keep up with the writes",
    symptom: "`etcdserver: too many requests`",
    cause: "More is written than the member can apply: a runaway client, large requests, or a slow machine.",
    effect: "The member refuses writes once 5000 entries wait.",
    ...SERVICE,
    what: "committed entries that are not applied",
    measure: (member) => {
      // mem.out reports a member that has stopped applying.
      if (isOutOfMemory(member)) return null;
      const { metrics } = member;
      const committed = gauge(metrics, "etcd_server_proposals_committed_total");
      const applied = gauge(metrics, "etcd_server_proposals_applied_total");
      return committed === undefined || applied === undefined
        ? undefined
        : valued(committed - applied, "now");
    },
    limits: { info: 1000, warning: 3000, critical: 5000 },
    summary: ({ subject }, shown) => `${subject} is ${shown} entries behind what is committed`,
    against: ["this is normal for a short time after a start"],
    fix: () => [
      { text: "find the client that writes most, and slow it down; the member catches up by itself." },
    ],
    verify: ({ member }, observation) =>
      etcdctl(observation, "endpoint status -w table   # RAFT INDEX and RAFT APPLIED INDEX", member),
  }),
  memberThreshold({
    id: "load.apply-slow",
    title: "Many requests are slow to apply",
    symptom: "The log is full of `apply request took too long`.",
    cause: "Large reads, a slow disk, or too little CPU time.",
    effect: "All clients wait, because requests are applied one after the other.",
    ...SERVICE,
    what: "slow requests",
    measure: ({ metrics }) => {
      const slow = increase(metrics, SLOW_APPLY);
      const applied = increase(metrics, "etcd_server_proposals_applied_total");
      if (slow === undefined || applied === undefined) return undefined;
      const all = Math.max(slow, applied + (increase(metrics, "etcd_mvcc_range_total") ?? 0));
      return slow < 5 ? null : { value: slow / all, detail: `${slow} of ${all}` };
    },
    limits: { info: 0.01, warning: 0.2 },
    unit: percentText,
    summary: ({ subject }, shown) => `${shown} of the requests at ${subject} took more than 100 ms to apply`,
    against: ["single slow requests are normal, such as after a start or during a compaction"],
    fix: ({ subject }, observation) => [
      logStep(
        observation,
        subject,
        "see in the log which requests are slow, and how large their responses are (size).",
      ),
      { text: "if it is always the same request, change its client; otherwise check the disk and the CPU." },
    ],
    verify: ({ member }, observation) => `${showMetric(observation, member, SLOW_APPLY)}   # grows slowly`,
  }),
  memberThreshold({
    id: "load.grpc-errors",
    title: "Many requests fail",
    symptom: "Clients report errors, or retry again and again.",
    cause: "It depends on the gRPC code: see the evidence.",
    effect: "Some requests of the clients have no effect.",
    ...SERVICE,
    what: "failed requests",
    measure: (member) => {
      const all = increase(member.metrics, HANDLED, { grpc_type: "unary" });
      if (all === undefined) return undefined;
      const codes = Object.entries(CODES)
        .filter(([code]) => !(member.status?.isLearner && LEARNER_CODES.includes(code)))
        .flatMap(([code, meaning]) => {
          const count = increase(member.metrics, HANDLED, { grpc_type: "unary", grpc_code: code });
          return count ? [{ code, meaning, count }] : [];
        })
        .sort((a, b) => b.count - a.count);
      if (all < REQUESTS_MIN || codes.length === 0) return null;
      return {
        value: codes.reduce((sum, { count }) => sum + count, 0) / all,
        code: codes[0]!.code,
        evidence: codes.map(({ code, meaning, count }) =>
          evidence(`${code} (${meaning})`, `${count} of ${all}`, undefined, overReadings(member)),
        ),
      };
    },
    limits: { info: 0.01, warning: 0.05, critical: 0.5 },
    unit: percentText,
    summary: ({ subject, code }, shown) => `${shown} of the requests at ${subject} fail, most with ${code}`,
    against: ["a single client with a wrong request can cause all of them"],
    fix: ({ subject }, observation) => [logStep(observation, subject)],
    verify: ({ member, code }, observation) =>
      `${showMetric(observation, member, HANDLED)} | grep ${code}   # no longer grows`,
  }),
  memberThreshold({
    id: "load.grpc-slow",
    title: "Requests are slow",
    symptom: "Everything that uses the cluster is slow.",
    cause: "A slow disk, network or CPU, or requests that are too large.",
    effect: "Clients time out and retry, which adds load.",
    ...SERVICE,
    what: "p99 of the slowest method",
    measure: ({ metrics }) => {
      if (metrics === undefined) return undefined;
      const methods = ["Put", "Txn", "Range"].flatMap((method) => {
        const p99 =
          quantile(metrics, "grpc_server_handling_seconds", 0.99, { grpc_method: method }, REQUESTS_MIN) ??
          quantile(metrics, REQUEST_TIME, 0.99, { type: method }, REQUESTS_MIN);
        if (p99?.since !== "readings") return [];
        const detail = `${secondsText(p99.value)}, of ${p99.count} ${method} requests`;
        return [
          {
            value: p99.value,
            method,
            detail,
            ...(method === "Range" && { limits: { info: 0.15, warning: 3, critical: 5 } }),
          },
        ];
      });
      return methods.sort((a, b) => b.value - a.value)[0] ?? null;
    },
    // A few hundred milliseconds are only an info, because a busy test machine reaches them.
    limits: { info: 0.15, warning: 2, critical: 5 },
    unit: secondsText,
    summary: ({ subject, method }, shown) =>
      `the p99 latency of ${method} requests at ${subject} is over ${shown}`,
    fix: ({ subject, member }, observation) => [
      {
        text: `see the findings on the disk, network and CPU of ${subject}; if there are none, check what the clients request.`,
      },
      { text: "measure a read yourself.", command: etcdctl(observation, "endpoint health", member) },
    ],
    verify: (_, observation) => etcdctl(observation, "endpoint health --cluster"),
  }),
  memberThreshold({
    id: "load.heartbeat-late",
    title: "The leader sends heartbeats too late",
    symptom:
      "The log says `leader failed to send out heartbeat on time`, and now and then there is an election.",
    cause: "The leader waits for its disk, or does not get enough CPU time.",
    effect: "The followers take the leader for dead and elect another.",
    ...SERVICE,
    what: "late heartbeats",
    measure: (member, observation) => {
      const value = increase(member.metrics, HEARTBEATS);
      const hit = loggedBy(observation, member, "heartbeat-late");
      return value === undefined ? undefined : { value, evidence: hit === undefined ? [] : [hit.evidence] };
    },
    // A single delay counts once for each follower, so it is only an info.
    limits: { info: 1, warning: 3, critical: 20 },
    summary: ({ subject }, shown) => `${subject} sent ${shown} heartbeats too late`,
    fix: ({ subject }, observation) => [
      { text: `see what keeps the disk and the CPU of ${subject} busy.`, command: "vmstat 1 5", on: subject },
      logStep(observation, subject),
    ],
    verify: ({ member }, observation) => `${showMetric(observation, member, HEARTBEATS)}   # no longer grows`,
  }),
  memberThreshold({
    id: "load.proposals-failed",
    title: "Writes fail",
    symptom: "`etcdserver: request timed out`, `etcdserver: leader changed`.",
    cause: "Elections, an outage, or a cluster that is too slow.",
    effect: "Clients do not know whether their write has happened, and have to retry.",
    ...SERVICE,
    what: "failed writes",
    measure: ({ metrics }) => valued(increase(metrics, "etcd_server_proposals_failed_total")),
    limits: { info: 1, warning: 3, critical: 25 },
    summary: ({ subject }, shown) => `${shown} writes failed at ${subject}`,
    against: ["some writes fail once after a leader change"],
    fix: ({ subject }, observation) => [
      {
        text: "see whether all members respond and agree on the leader.",
        command: etcdctl(observation, "endpoint status --cluster -w table"),
      },
      logStep(observation, subject),
    ],
    verify: (_, observation) => etcdctl(observation, "endpoint health --cluster"),
  }),
  memberThreshold({
    id: "load.proposals-pending",
    title: "Writes are queueing",
    symptom: "Writes are slow or time out.",
    cause: "More is written than the disks and the network can take, or the leader is slow.",
    effect: "Each write waits for all those before it.",
    layer: "member",
    explains: ["etcd"],
    what: "writes that wait",
    measure: (member) => {
      const pending = lasting(member.metrics, PENDING);
      if (pending === undefined) return undefined;
      const { waiting, seconds } = queueOf(member);
      // Many slow writes are a queue, even if it was short at the moments of the readings.
      const isQueue = waiting > 50 && seconds > 0.5;
      return {
        value: Math.max(pending, isQueue ? waiting : 0),
        ...(isQueue && { limits: { warning: 50 } }),
        evidence:
          seconds === 0
            ? []
            : [
                evidence(
                  "time of a write (mean)",
                  secondsText(seconds),
                  "below 500 ms",
                  overReadings(member),
                ),
              ],
      };
    },
    limits: { warning: 100 },
    summary: ({ subject }, shown) => `${shown} writes wait at ${subject}`,
    against: ["many clients that write at the same time make a queue on a fast cluster too"],
    fix: () => [
      { text: "find the client that writes so much, and slow it down." },
      { text: "see whether the disk of the leader is busy.", command: "vmstat 1 5" },
    ],
    verify: ({ member }, observation) => showMetric(observation, member, PENDING),
  }),
  memberThreshold({
    id: "load.shedding",
    title: "A client sends more than a member can serve",
    symptom: "One client gets `etcdserver: too many requests`, and others are served.",
    cause: "A client floods the member, or the member is too slow for its usual load.",
    effect:
      "The member keeps refusing the client with the most waiting requests. Others are served more slowly.",
    layer: "member",
    explains: ["etcd"],
    what: "refused requests",
    measure: (member) => {
      if (member.metrics === undefined) return undefined;
      const shed = shedOf(member);
      return {
        value: shed.reduce((sum, { count }) => sum + count, 0),
        sender: shed[0]?.sender,
        evidence: shed
          .slice(0, 5)
          .map(({ sender, count }) =>
            evidence(`from ${sender}`, String(count), undefined, overReadings(member)),
          ),
      };
    },
    limits: { warning: 1 },
    summary: ({ subject, sender }) => `${subject} is overloaded and refuses requests, most from ${sender}`,
    against: ["with a slow disk or without a leader, the usual load is too much"],
    fix: ({ sender }) => [
      {
        text: `slow down the requests from ${sender}. Behind an API server, its audit log names the sender.`,
      },
    ],
    verify: ({ member }, observation) => `${showMetric(observation, member, SHED)}   # no longer grows`,
  }),
  memberThreshold({
    id: "read.index-slow",
    title: "Reads wait for the leader",
    symptom:
      "Reads are slow at one member; its log says `waiting for ReadIndex response took too long, retrying`.",
    cause: "The member is cut off from the leader, or the leader is slow.",
    effect: "Clients of this member wait or time out, while others are served.",
    ...SERVICE,
    what: "slow and failed ReadIndex requests",
    measure: ({ metrics, readMillis = Infinity }) => {
      const slow = increase(metrics, "etcd_server_slow_read_indexes_total");
      const failed = increase(metrics, "etcd_server_read_indexes_failed_total");
      if (slow === undefined || failed === undefined) return undefined;
      const against = readMillis < 500 ? [`the doctor's own read took ${readMillis} ms`] : [];
      return { value: slow + failed, detail: `${slow} slow, ${failed} failed`, against };
    },
    limits: { info: 1, warning: 3 },
    summary: ({ subject }, shown) =>
      `${shown} reads at ${subject} waited for the leader longer than half a second`,
    fix: ({ subject, member }, observation) => {
      const { leader = member } = cluster(observation);
      const text =
        leader === member
          ? "check the disks and CPUs of the members, and the network between them."
          : `check the network between ${subject} and the leader ${nameOf(leader)}, and the leader's disk.`;
      return [{ text }];
    },
    verify: ({ member }, observation) => etcdctl(observation, "endpoint health", member),
  }),
];

/** The mean number of writes that waited at the same time between the readings, and their mean duration. */
function queueOf({ metrics }: MemberView): { readonly waiting: number; readonly seconds: number } {
  // The API server writes with Txn only.
  const total = (part: "sum" | "count"): number =>
    ["Put", "Txn"].reduce(
      (sum, type) => sum + (increase(metrics, `${REQUEST_TIME}_${part}`, { success: "true", type }) ?? 0),
      0,
    );
  const [all, count] = [total("sum"), total("count")];
  return count === 0 ? { waiting: 0, seconds: 0 } : { waiting: all / metrics!.seconds, seconds: all / count };
}

/** The requests that a member of Cairn has refused between the readings, most first. etcd has no such metric. */
function shedOf({ metrics }: MemberView): { readonly sender: string; readonly count: number }[] {
  return valuesOfLabel(metrics, SHED, "client")
    .flatMap((client) =>
      valuesOfLabel(metrics, SHED, "flow").map((flow) => ({
        sender: `${client === OTHER ? "clients that its log names" : client} (${flow === OTHER ? "various prefixes" : flow.trim()})`,
        count: increase(metrics, SHED, { client, flow }) ?? 0,
      })),
    )
    .filter(({ count }) => count > 0)
    .sort((a, b) => b.count - a.count);
}
