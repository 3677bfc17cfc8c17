// Why a member that works is slow, apart from its disk and its network: too little CPU, or clients that ask too much.

import { sh } from "../../../../base/shell.ts";
import { failureOf } from "../../../host/cluster/failure.ts";
import { stopClientSteps } from "../../advice/client-steps.ts";
import { doctorStep, showMetric } from "../../advice/member-commands.ts";
import { nameOf } from "../../facts/cluster-facts.ts";
import { eachMember, grade, type Judgement, judged } from "../../facts/judge.ts";
import { SENT, WRITTEN, writeRate } from "../../facts/load-facts.ts";
import { clientWrites, cpuWaitSeconds, isStarved } from "../../facts/member-time.ts";
import type { SeriesName } from "../../facts/metric-catalog.ts";
import { counted, increase, perSecond, rate } from "../../facts/metrics-view.ts";
import { nodesOf } from "../../facts/node-facts.ts";
import { exceeds, highestOf } from "../../facts/observed.ts";
import { slowSeverity, slowTimes } from "../../facts/slow-times.ts";
import { bytesText, evidence, overReadings, percentText, secondsText } from "../../model/evidence.ts";
import {
  type Evidence,
  type Finding,
  type Occurrence,
  type Severity,
  type Step,
  worstFirst,
} from "../../model/finding.ts";
import type { LoadShare, MemberView, NodeView, Observation } from "../../model/observation.ts";
import { FSYNC_LIMITS } from "./disk/fsync-slow.ts";

const MEGABYTE = 1_000_000;
/** Per second. A large Kubernetes cluster writes less than 1 MB, in a few hundred writes, and reads a few MB. */
const FLOOD = { writes: 1000, puts: 5000, reads: 3000, writtenBytes: 5 * MEGABYTE, sentBytes: 20 * MEGABYTE };
/** With values of this mean size, a fifth of the rates in FLOOD counts as a flood. Few Kubernetes objects exceed 20 kB. */
const LARGE_VALUE_BYTES = 100_000;
/**
 * The same applies if this many writes wait at the same time, because a saturated cluster cannot reach the rates in
 * FLOOD.
 */
const CONCURRENT_WRITES = 30;
const SLOW_WRITE_SECONDS = 0.1;
/** A wait for the CPU stands out if it is this many times that of the other members. */
const CPU_WAIT_RATIO = 4;

const BY_SILENCE = { basis: "guess", role: { shows: "down" } } as const;

const cpuStarved: Finding = {
  id: "cpu.starved",
  title: "The member gets too little CPU time",
  symptom: "Everything is slow, and even the disk seems to be.",
  cause: "A CPU limit, busy neighbours on the machine, or a host that gives the virtual machine too little.",
  check: judged((observation) => {
    const { node, members } = observation;
    const measured = members.filter(({ requests, network }) => (requests ?? network) !== undefined);
    const names = new Set([...measured.map(nameOf), ...(node === undefined ? [] : [node.memberName])]);
    const occurrences = [...names].flatMap((name) => {
      const member = members.find((one) => nameOf(one) === name);
      // The check runs once for each member whose machine was seen.
      if (nodesOf(observation).some((one) => one !== node && one.memberName === name)) return [];
      const local = node?.memberName === name ? localShortages(node, isMissingHeartbeats(member)) : [];
      const late =
        member !== undefined && measured.includes(member) ? lateResponses(observation, member) : [];
      const found = starved(name, [...local, ...late], node?.memberName === name);
      // A member that waits for its leader's data does not complete a handshake either.
      if (found && local.length === 0 && member?.reachable === false) return { ...found, ...BY_SILENCE };
      // A share of CPU time is not a duration, so only the member's response time shows how much the shortage matters.
      const isMild = found?.severity !== "critical" && member?.requests && !isStarved(observation, member);
      return found && isMild ? { ...found, measuredSeconds: 2 * cpuWaitSeconds(observation, member) } : found;
    });
    const isKnown = measured.length > 0 || (node?.cgroup ?? node?.pressure ?? node?.cpuSteal) !== undefined;
    if (!isKnown) return [...occurrences, "no timed requests, and no CPU statistics"];
    const isUnread = node?.isRunning && node.cgroup === undefined;
    return isUnread ? [...occurrences, `the CPU limit of ${node.memberName}`] : occurrences;
  }),
};

const MOVE_AWAY = "stop the other processes that use most CPU time, or move them to another machine.";
const TOP: Step = {
  text: "see what else runs there.",
  command: sh`top -b -n 1 | head -15`,
  look: { at: "top CPU users" },
};

type Shortage = {
  readonly severity: Severity | undefined;
  readonly text: string;
  readonly evidence: Evidence;
  /** Absent if the measurement does not tell a CPU limit from busy neighbours and from CPU steal. */
  readonly fix?: string;
};

function starved(name: string, all: readonly Shortage[], isLocal: boolean): Occurrence | undefined {
  const shortages = worstFirst(all);
  const [worst] = shortages;
  if (worst === undefined) return undefined;
  const known = new Set(shortages.flatMap(({ fix }) => fix ?? []));
  const steps = (known.size > 0 ? [...known] : [MOVE_AWAY]).flatMap((text) =>
    text === MOVE_AWAY ? [TOP, { text }] : [{ text }],
  );
  return {
    severity: worst.severity!,
    subject: name,
    summary: `${name} waits for a CPU: ${worst.text}`,
    evidence: shortages.map((one) => one.evidence),
    fix: isLocal ? steps.map((step) => ({ ...step, on: name })) : [doctorStep(name)],
    verify: sh`cairn doctor`,
  };
}

/** A single delay is counted once for each follower, and does no harm. */
function isMissingHeartbeats(member: MemberView | undefined): boolean {
  const count = (metric: SeriesName): number => counted(member?.metrics, metric);
  return (
    count("etcd_server_heartbeat_send_failures_total") >= 3 ||
    count("etcd_server_leader_changes_seen_total") >= 2
  );
}

function localShortages(
  { cgroup, cpu = { running: 0, waiting: 0 }, cpuSteal = 0, pressure }: NodeView,
  isHarmed: boolean,
): Shortage[] {
  const shortages = [
    cgroup && {
      severity: grade(cgroup.cpuThrottled, { warning: 0.05, critical: 0.25 }),
      text: `its CPU limit throttles it ${percentText(cgroup.cpuThrottled)} of the time`,
      evidence: evidence("time throttled by the CPU limit", percentText(cgroup.cpuThrottled), "0 %"),
      fix: "remove the member's CPU limit: `resources.limits.cpu` in its manifest, or with `systemctl set-property UNIT CPUQuota=`.",
    },
    {
      // On any busy machine a thread waits a few times as long as it runs, without harm to the clients.
      severity: cpu.waiting < 0.5 ? undefined : grade(cpu.waiting / cpu.running, { info: 4, warning: 30 }),
      text: `its threads wait ${Math.round(cpu.waiting / Math.max(cpu.running, 0.001))} times as long as they run`,
      evidence: evidence("threads in the run queue", cpu.waiting.toFixed(1), "below 0.5"),
      fix: MOVE_AWAY,
    },
    {
      // Members have responded promptly with 46 % CPU steal, so no share is a fault by itself. If requests are slow,
      // causes/chains.ts raises the severity.
      severity: grade(cpuSteal, isHarmed ? { info: 0.05, warning: 0.1, critical: 0.3 } : { info: 0.05 }),
      text: `the host takes ${percentText(cpuSteal)} of this machine's time`,
      evidence: evidence("CPU steal", percentText(cpuSteal), "below 5 %"),
      fix: "move this virtual machine to a less busy host, or give it dedicated CPUs.",
    },
    pressure && {
      // This covers all programs on the machine, not only the member.
      severity: grade(pressure.cpu, { info: 40 }),
      text: `programs on its machine wait ${percentText(pressure.cpu / 100)} of the time`,
      evidence: evidence("CPU pressure", percentText(pressure.cpu / 100), "below 40 %", "last 10 s"),
      fix: MOVE_AWAY,
    },
  ];
  return shortages.filter((one) => one !== undefined);
}

/** The kernel of a starved member responds at once, but its process does not. This shows from any machine. */
function lateResponses(observation: Observation, member: MemberView): Shortage[] {
  if (!member.reachable) return stalledButAlive(observation, member);
  const wait = cpuWaitSeconds(observation, member);
  const others = observation.members
    .filter((one) => one !== member && one.requests !== undefined)
    .map((one) => cpuWaitSeconds(observation, one));
  const standsOut = others.length > 0 && wait > CPU_WAIT_RATIO * Math.max(...others);
  const used = rate(member.metrics, "process_cpu_seconds_total");
  const usage = used === undefined ? "" : `, and uses ${used.toFixed(2)} CPUs`;
  return [
    {
      severity: grade(
        wait,
        standsOut ? { info: 0.015, warning: 0.04, critical: 0.5 } : { info: 0.05, warning: 0.25 },
      ),
      text: `it needs ${secondsText(wait)} for a request that involves neither disk nor peers${usage}`,
      evidence: evidence(
        "response time without the network",
        secondsText(wait),
        "below 20 ms",
        overReadings(member),
      ),
    },
  ];
}

/**
 * A process that is frozen or has exited sends nothing to its peers, and one behind a bad network loses packets.
 * Neither counts as starved.
 */
function stalledButAlive(observation: Observation, member: MemberView): Shortage[] {
  const { network, error = "", id } = member;
  const isPathGood =
    network?.lost === 0 && network.largeLost === undefined && (network.roundTripMillis ?? 99) < 50;
  const received = observation.members.reduce(
    (sum, { metrics }) => sum + counted(metrics, "etcd_network_peer_received_bytes_total", { From: id }),
    0,
  );
  if (!isPathGood || failureOf(error).stalledAt !== "tls" || received === 0) return [];
  return [
    {
      severity: "critical",
      text: "its kernel responds at once and it still sends to its peers, but it does not complete a TLS handshake",
      evidence: evidence(member.endpoint, error),
    },
  ];
}

const writesFlood: Finding = {
  id: "writes.flood",
  title: "Clients write too much",
  symptom:
    "Writes are slow and the disks seem slow, although they store thousands of writes or many MB per second.",
  cause: "A client writes in a tight loop, or writes large values such as reports, logs or files.",
  check: (observation) => {
    const verdict = eachMember(flood)(observation);
    // All members store the same writes.
    return { ...verdict, occurrences: worstFirst(verdict.occurrences).slice(0, 1) };
  },
};

function flood(observation: Observation, member: MemberView): Judgement {
  const bytes = rate(member.metrics, WRITTEN);
  if (bytes === undefined) return `no ${WRITTEN} of ${nameOf(member)}`;
  const writes = perSecond(member.metrics, "etcd_server_proposals_applied_total");
  // Writes that were lost with a leader wait for seconds, however few they are.
  const { count, seconds } = clientWrites(member, { success: "true" });
  const isLarge = bytes > LARGE_VALUE_BYTES * Math.max(1, writes);
  const isSaturated = count * seconds > CONCURRENT_WRITES * member.metrics!.seconds;
  // Writes that are mostly lease grants, puts and revocations are left to the finding about leases, which has better
  // advice.
  const isOfLeases = perSecond(member.metrics, "etcd_debugging_lease_granted_total") > 0.3 * writes;
  // A transaction counts as one write, however many keys it puts.
  const puts = perSecond(member.metrics, "etcd_mvcc_put_total");
  const load = Math.max(
    bytes / FLOOD.writtenBytes,
    puts / FLOOD.puts,
    isOfLeases ? 0 : writes / FLOOD.writes,
  );
  if (load < (isLarge || isSaturated ? 0.2 : 1)) return undefined;
  const fsyncs = slowTimes(member.metrics, "etcd_disk_wal_fsync_duration_seconds");
  const byDisk = fsyncs && load >= 1 ? slowSeverity(fsyncs, FSYNC_LIMITS) : undefined;
  const least = seconds > SLOW_WRITE_SECONDS || isSaturated || isLarge ? "warning" : "info";
  const severity = byDisk === undefined || byDisk === "info" ? least : byDisk;
  const { written, writers } = observation.load ?? {};
  const shown = Math.round(writeRate(observation.members) ?? writes);
  const what = isLarge
    ? `large values of ${bytesText(bytes / Math.max(1, writes))}, ${bytesText(bytes)} per second`
    : `${puts > 2 * writes ? `${Math.round(puts)} keys` : `${shown} times`} and ${bytesText(bytes)} per second`;
  const span = overReadings(member);
  return {
    severity,
    isHeavy: true,
    role: bytes < FLOOD.writtenBytes ? undefined : { causes: ["slow", "busy", "saturated disks"] },
    summary: `clients write ${what}${naming(written, writers)}`,
    evidence: [
      evidence(
        "written to the WAL",
        `${bytesText(bytes)}/s`,
        `below ${bytesText(FLOOD.writtenBytes)}/s`,
        span,
      ),
      evidence("writes", `${shown}/s`, `below ${FLOOD.writes}/s`, span),
      ...(count === 0
        ? []
        : [evidence(`time of a write to ${nameOf(member)}`, secondsText(seconds), undefined, span)]),
    ],
    fix: [
      ...stopClientSteps(observation),
      ...(isLarge ? [{ text: "keep large objects elsewhere, and only their addresses in etcd." }] : []),
    ],
    verify: sh`${[showMetric(observation, member, WRITTEN)]}   # grows slowly`,
  };
}

/** " (93 % under /registry/events/, 88 % by 10.0.0.7)" */
function naming(prefix: LoadShare | undefined, client: LoadShare | undefined): string {
  const parts = [
    ...(prefix?.name ? [`${percentText(prefix.share)} under ${prefix.name}`] : []),
    ...(client === undefined ? [] : [`${percentText(client.share)} by ${client.name}`]),
  ];
  return parts.length === 0 ? "" : ` (${parts.join(", ")})`;
}

const readBig: Finding = {
  id: "read.big",
  title: "Clients read too much at once",
  symptom: "Memory use has peaks, and other requests wait meanwhile.",
  cause:
    'A client lists everything without pages, such as `etcdctl get "" --prefix` or a controller without a cache.',
  check: eachMember(largeReads),
};

function largeReads(observation: Observation, member: MemberView): Judgement {
  const { metrics, requests } = member;
  const name = nameOf(member);
  const [sent, all] = [increase(metrics, SENT), increase(metrics, "etcd_mvcc_range_total")];
  if (sent === undefined || all === undefined) return `no metrics of ${name}`;
  // The doctor's own reads would lower the mean, so they are deducted. Some lie outside the two readings, so at most
  // half are deducted.
  const own = requests ? requests.serializable.millis.length + requests.linearizable.millis.length : 0;
  const reads = Math.max(all / 2, all - own);
  // Sent bytes include watch events, so the mean is an upper bound. That is why the limits are high.
  const events = counted(metrics, "grpc_server_msg_sent_total", { grpc_method: "Watch" });
  const mean = all === 0 ? 0 : sent / (reads + events);
  const log = observation.node?.memberName === name ? observation.node.log : undefined;
  const logged = log?.largestResponseBytes;
  const size = highestOf(mean, logged);
  // A member that has no CPU time left cannot reach the rate in FLOOD, and the doctor's own reads then dominate the mean.
  const isSaturated = mean > MEGABYTE / 2 && isStarved(observation, member);
  const isFlood = sent > (isSaturated ? 0.1 : 1) * FLOOD.sentBytes * metrics!.seconds && reads > events;
  const bySize = grade(size, { info: 2 * MEGABYTE, warning: 5 * MEGABYTE, critical: 100 * MEGABYTE });
  const times = Math.round((all - own) / metrics!.seconds);
  const isFrequent = times >= FLOOD.reads;
  const severity =
    isFlood && bySize !== "critical" ? "warning" : (bySize ?? (isFrequent ? "info" : undefined));
  if (severity === undefined) return undefined;
  const slowest = log?.details?.["slow-large-reads"];
  // The log keeps a large read for a minute. Once such reads have ended, the busiest connection is another client's.
  const load = { ...observation.load, ...(exceeds(logged, sent) && { readers: undefined }) };
  const perSecond = `${bytesText(sent / metrics!.seconds)} per second`;
  return {
    severity,
    subject: name,
    isHeavy: isFrequent,
    title: isFrequent ? "Clients read too often" : undefined,
    summary: `${isFrequent ? `clients read from ${name} ${times} times and` : `reads from ${name} return ${bytesText(size)} at a time,`} ${perSecond}${naming(load.listed, load.readers)}`,
    evidence: [
      isFrequent
        ? evidence("reads", `${times}/s`, `below ${FLOOD.reads}/s`, overReadings(member))
        : evidence(
            "sent for each read or event",
            bytesText(mean),
            bySize && "below 2 MB",
            overReadings(member),
          ),
      ...(slowest === undefined ? [] : [evidence("the slowest read in the log", slowest)]),
    ],
    fix: [
      ...stopClientSteps({ ...observation, load }, member),
      {
        text: "let the client read in pages (`limit`), or from the API server's cache (`resourceVersion=0`).",
      },
    ],
    verify: showMetric(observation, member, SENT),
  };
}

/** The findings for which it is worth sampling the load. */
export const loadFindings: readonly Finding[] = [writesFlood, readBig];
export const bottleneckFindings: readonly Finding[] = [cpuStarved, ...loadFindings];
