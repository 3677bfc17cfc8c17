// Findings about how a member serves its load: slow and failed requests, and late heartbeats. They are only symptoms,
// so a finding about the disk, the CPU, the network or a client is usually ranked above them.

import { countOf } from "../../../../../base/count-of.ts";
import { OTHER } from "../../../../../base/limits.ts";
import { sh } from "../../../../../base/shell.ts";
import { stopClientSteps } from "../../../advice/client-steps.ts";
import { examineStep, logStep, showMetric } from "../../../advice/member-commands.ts";
import { cluster, etcdctl, nameOf } from "../../../facts/cluster-facts.ts";
import { loggedBy } from "../../../facts/judge.ts";
import { counted, gauge, increase, valuesOfLabel } from "../../../facts/metrics-view.ts";
import { isOutOfMemory } from "../../../facts/space-facts.ts";
import { evidence, overReadings, percentText } from "../../../model/evidence.ts";
import type { Finding } from "../../../model/finding.ts";
import type { MemberView } from "../../../model/observation.ts";
import { memberThreshold, valued } from "../../thresholds.ts";

const HANDLED = "grpc_server_handled_total";
const HEARTBEATS = "etcd_server_heartbeat_send_failures_total";
const SHED = "cairn_requests_shed_total";
const SLOW_APPLY = "etcd_server_slow_apply_total";

/** Fewer requests are too few to compute a share. */
const REQUESTS_MIN = 20;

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
    symptom: "All writers get `etcdserver: too many requests`.",
    cause: "More is written than the member can apply: a runaway client, large requests, or a slow machine.",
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
    summary: ({ subject }, shown) => `${subject} has not yet applied ${shown} committed entries`,
    fix: (_, observation) => stopClientSteps(observation),
    verify: ({ member }, observation) =>
      etcdctl(observation, sh`endpoint status -w table   # RAFT INDEX and RAFT APPLIED INDEX`, member),
  }),
  memberThreshold({
    id: "load.apply-slow",
    title: "Many requests are slow to apply",
    symptom: "The log is full of `apply request took too long`.",
    cause: "Large reads, a slow disk, or too little CPU time.",
    what: "slow requests",
    measure: ({ metrics }) => {
      const slow = increase(metrics, SLOW_APPLY);
      const applied = increase(metrics, "etcd_server_proposals_applied_total");
      if (slow === undefined || applied === undefined) return undefined;
      const all = Math.max(slow, applied + counted(metrics, "etcd_mvcc_range_total"));
      return slow < 5 ? null : { value: slow / all, detail: `${slow} of ${all}` };
    },
    limits: { info: 0.01, warning: 0.2 },
    unit: percentText,
    summary: ({ subject }, shown) => `${shown} of the requests at ${subject} took more than 100 ms to apply`,
    fix: ({ subject }, observation) => [
      logStep(
        observation,
        subject,
        "see in the log which requests are slow, and how large their responses are (size).",
      ),
      { text: "if it is always the same request, change its client; otherwise check the disk and the CPU." },
    ],
    verify: ({ member }, observation) =>
      sh`${[showMetric(observation, member, SLOW_APPLY)]}   # grows slowly`,
  }),
  memberThreshold({
    id: "load.grpc-errors",
    title: "Many requests fail",
    symptom: "Clients report errors, or retry again and again.",
    cause: "It depends on the gRPC code: see the evidence.",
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
        role: codes[0]!.code === "ResourceExhausted" ? { shows: "rejections" as const } : undefined,
        evidence: codes.map(({ code, meaning, count }) =>
          evidence(`${code} (${meaning})`, `${count} of ${all}`, undefined, overReadings(member)),
        ),
      };
    },
    limits: { info: 0.01, warning: 0.05, critical: 0.5 },
    unit: percentText,
    summary: ({ subject, code }, shown) => `${shown} of the requests at ${subject} fail, most with ${code}`,
    fix: ({ subject }, observation) => [examineStep(observation, subject)],
    verify: ({ member, code }, observation) =>
      sh`${[showMetric(observation, member, HANDLED)]} | grep ${code}   # has not grown for a minute`,
  }),
  memberThreshold({
    id: "load.heartbeat-late",
    title: "The leader sends heartbeats too late",
    symptom:
      "The log says `leader failed to send out heartbeat on time`, and now and then there is an election.",
    cause: "The leader waits for its disk, or does not get enough CPU time.",
    what: "late heartbeats",
    measure: (member, observation) => {
      const value = increase(member.metrics, HEARTBEATS);
      const hit = loggedBy(observation, member, "heartbeat-late");
      return value === undefined ? undefined : { value, evidence: hit === undefined ? [] : [hit.evidence] };
    },
    // A single delay is counted once for each follower, so it only has the severity info.
    limits: { info: 1, warning: 3, critical: 20 },
    summary: ({ subject, value }) => `${subject} sent ${countOf(value, "heartbeat")} too late`,
    fix: ({ subject }, observation) => [examineStep(observation, subject)],
    verify: ({ member }, observation) =>
      sh`${[showMetric(observation, member, HEARTBEATS)]}   # no longer grows`,
  }),
  memberThreshold({
    id: "load.proposals-failed",
    title: "Writes fail",
    symptom: "`etcdserver: request timed out`, `etcdserver: leader changed`.",
    cause: "Elections, an outage, or a cluster that is too slow.",
    what: "failed writes",
    measure: ({ metrics }) => valued(increase(metrics, "etcd_server_proposals_failed_total")),
    limits: { info: 1, warning: 3, critical: 25 },
    summary: ({ subject, value }) => `${countOf(value, "write")} failed at ${subject}`,
    fix: ({ subject }, observation) => [examineStep(observation, subject)],
    verify: (_, observation) => etcdctl(observation, sh`endpoint health --cluster`),
  }),
  memberThreshold({
    id: "load.shedding",
    title: "A member is overloaded by a client",
    symptom:
      "One client gets `etcdserver: too many requests`, and others are served. The rejected requests were not run.",
    cause: "A client floods the member, or the member is too slow for its usual load.",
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
    fix: ({ sender }) => [
      {
        text: `slow down or stop ${sender}. If that is an API server, leave it running: its audit log names the sender.`,
      },
      { text: "if this load is normal, give the member more CPU time or a faster disk." },
    ],
    verify: ({ member }, observation) => sh`${[showMetric(observation, member, SHED)]}   # no longer grows`,
  }),
  memberThreshold({
    id: "read.index-slow",
    title: "Reads wait for the leader",
    symptom:
      "Reads are slow at one member; its log says `waiting for ReadIndex response took too long, retrying`.",
    cause: "The member is cut off from the leader, or the leader is slow.",
    what: "slow and failed ReadIndex requests",
    measure: ({ metrics }) => {
      const slow = increase(metrics, "etcd_server_slow_read_indexes_total");
      const failed = increase(metrics, "etcd_server_read_indexes_failed_total");
      if (slow === undefined || failed === undefined) return undefined;
      return { value: slow + failed, detail: `${slow} slow, ${failed} failed` };
    },
    limits: { info: 1, warning: 3 },
    summary: ({ subject, value }) =>
      `${countOf(value, "read")} at ${subject} waited for the leader longer than half a second`,
    fix: ({ member }, observation) =>
      [...new Set([cluster(observation).leader ?? member, member])].map((one) =>
        examineStep(observation, nameOf(one)),
      ),
    verify: ({ member }, observation) => etcdctl(observation, sh`endpoint health`, member),
  }),
];

/** The requests that a member of Cairn has refused between the readings, most first. etcd has no such metric. */
function shedOf({ metrics }: MemberView): { readonly sender: string; readonly count: number }[] {
  return valuesOfLabel(metrics, SHED, "client")
    .flatMap((client) =>
      valuesOfLabel(metrics, SHED, "flow").map((flow) => ({
        sender: `${client === OTHER ? "clients that its log names" : client} (${flow === OTHER ? "various prefixes" : flow.trim()})`,
        count: counted(metrics, SHED, { client, flow }),
      })),
    )
    .filter(({ count }) => count > 0)
    .sort((a, b) => b.count - a.count);
}
