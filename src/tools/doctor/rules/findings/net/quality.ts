// Findings about a network that connects the members, but badly: packet loss, an MTU black hole and long round trips.

import { countOf } from "../../../../../base/count-of.ts";
import { sh } from "../../../../../base/shell.ts";
import { examineStep } from "../../../advice/member-commands.ts";
import {
  largePacketsCommand,
  lossCommand,
  roundTripCommand,
  setMtuCommand,
} from "../../../advice/network-steps.ts";
import { cluster, etcdctl, nameOf } from "../../../facts/cluster-facts.ts";
import { grade, type Judgement, judged, logHit } from "../../../facts/judge.ts";
import { writeRate } from "../../../facts/load-facts.ts";
import { counted, countedEver, gauge, increase } from "../../../facts/metrics-view.ts";
import {
  connectionsWith,
  localMember,
  lossSuspects,
  lossTo,
  mtuSuspects,
  ownName,
  peerUrlOf,
  remoteMembers,
  type Suspect,
} from "../../../facts/network-facts.ts";
import { isTunedFor, timersOf } from "../../../facts/network-time.ts";
import { exceeds, highestOf } from "../../../facts/observed.ts";
import {
  carriesWrites,
  links,
  type Pair,
  pairName,
  type RoundTrip,
  roundTrip,
  SLOW_SECONDS,
} from "../../../facts/peer-links.ts";
import { bytesText, evidence, overReadings, percentText, secondsText } from "../../../model/evidence.ts";
import type { Evidence, Finding, Occurrence, Severity, Step } from "../../../model/finding.ts";
import type { MemberView, Observation } from "../../../model/observation.ts";

/** Fewer missing entries may simply be in transit. */
const ENTRIES_MIN = 10;
/** IPv6 needs this MTU, and a network with a smaller one has another fault. */
const MTU_MIN = 1280;
const SNAPSHOT_FAILURES = "etcd_network_snapshot_send_failures";
/** At this rate, the 5,000 entries that the leader keeps after a snapshot last for less than two minutes. */
const BUSY_WRITES_PER_SECOND = 50;
const OUTRUN_STEPS = [
  { text: "if one snapshot follows another, lower the write load until the member has caught up." },
  { text: "set --snapshot-count=100000 on every member, so that the log reaches back further." },
];
/** A member does not start with an election timeout above ten times this. */
const HEARTBEAT_MILLIS_MAX = 5000;
const ROUND_TRIP_SECONDS = { warning: 0.05, critical: 0.15 };

export const networkQualityFindings: readonly Finding[] = [
  {
    id: "net.loss",
    title: "Packet loss",
    symptom:
      "Requests are fast at times and take seconds at others; members miss heartbeats and lose the leader.",
    cause: "A bad cable, port or driver, a saturated link, or a full conntrack table.",
    check: judged((observation) => lossSuspects(observation).map((one) => packetLoss(observation, one))),
  },
  {
    id: "net.mtu",
    title: "Large packets are lost (MTU)",
    symptom: "Small requests work, but large ones and TLS handshakes hang. A member never catches up.",
    cause: "The interfaces, or a tunnel or bridge between them, have different MTUs, and nothing reports it.",
    check: judged((observation) => {
      const measured = mtuSuspects(observation).map((suspect) => blackHole(observation, suspect));
      return measured.length > 0 ? measured : starvedFollowers(observation);
    }),
  },
  {
    id: "net.rtt",
    title: "The network round trip between members is long",
    symptom: "Writes are slow although the disks are fast.",
    cause: "Members are far apart, or the network between them is congested.",
    check: judged(longRoundTrips),
  },
  {
    id: "net.timeouts",
    title: "The election timeout is too short for this network",
    symptom: "The leader changes although nothing fails.",
    cause:
      "The defaults of --heartbeat-interval and --election-timeout suit members that are close together.",
    check: judged(shortTimeouts),
  },
  {
    id: "snapshot.loop",
    title: "A member does not catch up",
    symptom: "One member stays behind, and the log says `snapshotting taking too long to transfer`.",
    cause:
      "Its disk has no space for a snapshot, or the link is so slow that the log has moved on when one arrives.",
    check: judged(snapshotLoops),
  },
];

function whereText({ name, isOwn, paths }: Suspect, observation: Observation): string {
  return isOwn
    ? `from ${name}, where the doctor runs, to ${paths.map(nameOf).join(" and ")}`
    : `from ${ownName(observation)} to ${name}`;
}

/** With one remote machine, nothing shows at which end the fault is. */
function eitherEnd({ isOwn }: Suspect, observation: Observation): string[] {
  const isOnlyPath = !isOwn && remoteMembers(observation).length === 1;
  return isOnlyPath ? [`no other path was measured, so the fault may be at ${ownName(observation)}`] : [];
}

function packetLoss(observation: Observation, suspect: Suspect): Occurrence {
  const { name, paths } = suspect;
  const loss = paths.reduce((sum, member) => sum + lossTo(observation, member), 0) / paths.length;
  const measured = (member: MemberView): Evidence[] => {
    const { lost, connects } = member.network!;
    const peer = connectionsWith(observation, member);
    const resent = `${peer?.retransmitted} of ${peer?.segments} segments`;
    return [
      evidence(`connections to ${nameOf(member)} that lost a packet`, `${lost} of ${connects}`, "0"),
      ...(peer ? [evidence(`retransmissions on the peer connections with ${nameOf(member)}`, resent)] : []),
    ];
  };
  return {
    severity: loss < 0.2 ? "warning" : "critical",
    subject: name,
    summary: `the network of ${name} loses packets: ${percentText(loss)} of the round trips ${whereText(suspect, observation)}`,
    evidence: paths.flatMap(measured),
    fix: [
      {
        text: `look for errors and drops on the interfaces of ${name}, and with tc in their queues.`,
        command: sh`ip -s link; tc -s qdisc`,
        on: name,
      },
      {
        text: `repair the link of ${name}: look for a \`tc\` or firewall rule that drops packets, a full conntrack table, or a bad cable or switch port. Do not restart any member.`,
      },
      ...leaderAway(observation, name),
    ],
    verify: sh`${[lossCommand(paths[0]!.endpoint)]}   # no X`,
  };
}

/** All writes wait for the leader's network, but not for that of a single follower. */
function leaderAway(observation: Observation, name: string): Step[] {
  const { leader, up } = cluster(observation);
  const other = up.find((member) => member !== leader);
  if (leader === undefined || other === undefined || nameOf(leader) !== name) return [];
  const command = etcdctl(observation, sh`move-leader ${other.id}`, leader);
  return [{ text: `until then, transfer the leadership to ${nameOf(other)}.`, command }];
}

const SAME_MTU =
  "give all interfaces, tunnels and switches between the members the same MTU (`ip link` shows it).";

function blackHole(observation: Observation, suspect: Suspect): Occurrence {
  const { name, isOwn, paths } = suspect;
  const lost = paths.filter(({ network }) => network?.largeLost !== undefined);
  const bytes = Math.min(...lost.map(({ network }) => highestOf(network?.packetBytesMax)));
  const other = isOwn ? paths[0] : observation.members.find((member) => member !== paths[0]);
  const url = other && peerUrlOf(observation, other);
  const text = `until then, lower the MTU of ${name} to ${bytes}, which lasts until the next reboot, and close its peer connections.`;
  return {
    severity: "critical",
    subject: name,
    summary: `the network of ${name} has an MTU black hole: large packets are lost on the path ${whereText(suspect, observation)}, but small ones arrive`,
    evidence: [
      ...lost.map((member) =>
        evidence(`large ${member.network!.largeLost} on the path to ${nameOf(member)}`, "lost"),
      ),
      ...(bytes === 0 ? [] : [evidence("largest probe that arrived", `${bytes} bytes`)]),
    ],
    against: eitherEnd(suspect, observation),
    fix: [
      { text: `${SAME_MTU} Do not restart any member.` },
      ...(bytes >= MTU_MIN && url !== undefined
        ? [{ text, command: setMtuCommand(url, bytes), on: name, destructive: true }]
        : []),
    ],
    verify: sh`${[largePacketsCommand(observation, paths[0]!)]}   # on ${ownName(observation)}`,
  };
}

/** The peer network may differ from the one that the doctor has probed. Then only the members' traffic shows it. */
function starvedFollowers(observation: Observation): Judgement | Judgement[] {
  const { leader, up } = cluster(observation);
  const written = increase(leader?.metrics, "etcd_server_proposals_committed_total");
  if (up.length < 2) return undefined;
  if (leader === undefined || written === undefined) return "no metrics of the leader";
  // Heavy loss stalls the entries, too.
  if (written < ENTRIES_MIN || lossSuspects(observation).length > 0) return undefined;
  const starved = observation.members.filter(
    (one) => one.reachable && one !== leader && isStarved(leader, one),
  );
  return starved.map((member) => ({
    severity: "critical",
    subject: nameOf(member),
    basis: "guess",
    summary: `${nameOf(member)} gets heartbeats from ${nameOf(leader)}, but none of the entries`,
    evidence: [
      evidence("entries that the leader committed", String(written), undefined, overReadings(leader)),
      evidence(`entries that reached ${nameOf(member)}`, "0", "as many", overReadings(member)),
    ],
    fix: [{ text: SAME_MTU }],
    verify: etcdctl(observation, sh`endpoint status --cluster -w table   # equal raft indexes`),
  }));
}

/** The follower receives heartbeats but no entries, and fewer bytes than the leader sends. */
function isStarved(leader: MemberView, { id, metrics }: MemberView): boolean {
  const sent = increase(leader.metrics, "etcd_network_peer_sent_bytes_total", { To: id });
  const failed = counted(leader.metrics, "etcd_network_peer_sent_failures_total", { To: id });
  const received = increase(metrics, "etcd_network_peer_received_bytes_total", { From: leader.id });
  if (sent === undefined || received === undefined) return false;
  return (
    gauge(metrics, "etcd_server_has_leader") === 1 &&
    increase(metrics, "etcd_server_proposals_committed_total") === 0 &&
    received > 0 &&
    (sent > 2 * received + 1400 || failed > 0)
  );
}

type Measured = Pair & RoundTrip;

function measuredLinks(observation: Observation): Measured[] {
  return links(observation).flatMap((link) => {
    const trip = roundTrip(observation, link);
    return trip === undefined ? [] : [{ ...link, ...trip }];
  });
}

/**
 * The rule of docs/tuning.md: a heartbeat interval of one round trip, and an election timeout of ten. Undefined if
 * the timers meet it. The values are minimums, because members whose flags were not seen may have higher ones.
 */
function timerAdvice(observation: Observation, trips: readonly Measured[]): string | undefined {
  const { heartbeat, election } = timersOf(observation);
  const longest = Math.round(1000 * Math.max(...trips.map(({ meanSeconds }) => meanSeconds)));
  const millis = Math.min(longest, HEARTBEAT_MILLIS_MAX);
  if (heartbeat >= millis && election >= 10 * millis) return undefined;
  const rounded = Math.ceil(millis / 50) * 50;
  return `give all members at least --heartbeat-interval=${Math.max(heartbeat, rounded)} and --election-timeout=${Math.max(election, 10 * rounded)}, and keep higher values. Run \`cairn member restart --apply\` on those that you change, one after the other.`;
}

/** The kernel's figure is only a lower bound: two members that are equally far from here may be far apart. */
function isKnownShort({ a, b, fastestSeconds, source }: Measured): boolean {
  const distance = ({ network }: MemberView): number => (network ? (network.roundTripMillis ?? Infinity) : 0);
  const detourMillis = distance(a) + distance(b);
  return (source === "the kernel" ? detourMillis / 1000 : fastestSeconds) < SLOW_SECONDS;
}

function longRoundTrips(observation: Observation): Judgement | Judgement[] {
  const measured = measuredLinks(observation);
  if (measured.length === 0 && links(observation).length > 0) return "no round trips were measured";
  const slow = measured
    .filter(({ fastestSeconds }) => fastestSeconds >= SLOW_SECONDS)
    .sort(
      (x, y) =>
        Number(carriesWrites(observation, y)) - Number(carriesWrites(observation, x)) ||
        y.meanSeconds - x.meanSeconds,
    );
  const timers = timerAdvice(observation, slow);
  // A delay that even the fastest message has is caused by the network. Its severity is info if no request waits for
  // the link or if the timers were raised for it, and at most warning if the timers allow for it.
  const severityOf = (link: Measured): Severity => {
    const severity = grade(link.meanSeconds, ROUND_TRIP_SECONDS);
    if (
      severity === undefined ||
      !carriesWrites(observation, link) ||
      isTunedFor(observation, link.meanSeconds)
    )
      return "info";
    return timers === undefined ? "warning" : severity;
  };
  const occurrence = (link: Measured, subject: string | undefined, where: string): Occurrence => {
    const { a, b, meanSeconds, fastestSeconds, source } = link;
    const [from, to] = b === localMember(observation) ? [b, a] : [a, b];
    const command = roundTripCommand(peerUrlOf(observation, to) ?? to.endpoint);
    return {
      severity: severityOf(link),
      // Only the kernel's figure is free of the time in which the members are busy.
      ...(source !== "the kernel" && {
        basis: "guess",
        role: { shows: "slow" },
        members: [a, b].map(nameOf),
      }),
      // A request goes to the leader, and from there to a quorum.
      measuredSeconds: 2 * meanSeconds,
      ...(subject === undefined ? {} : { subject }),
      summary: `a network round trip takes ${secondsText(meanSeconds)} between ${where}`,
      evidence: [
        evidence(
          `round trip between ${pairName(link)}, according to ${source}`,
          secondsText(meanSeconds),
          "below 50 ms within a region",
        ),
        evidence("the fastest round trip", `at least ${secondsText(fastestSeconds)}`),
      ],
      fix: [
        {
          text: `repair the link between ${where}: remove the traffic shaping (\`tc qdisc\` shows it), congestion or VPN detour that delays it. Between regions this delay is normal: see docs/tuning.md#zones-and-regions.`,
        },
        ...(measured.some(isKnownShort) ? leaderAway(observation, subject ?? "") : []),
        ...(timers === undefined ? [] : [{ text: `if the delay stays, ${timers}` }]),
      ],
      verify: sh`${[command]}   # on ${nameOf(from)}`,
    };
  };
  const [worst] = slow;
  if (worst === undefined) return undefined;
  const common = [worst.a, worst.b].filter((one) => slow.every(({ a, b }) => a === one || b === one));
  const name = common.length === 1 ? nameOf(common[0]!) : undefined;
  const isOnlyLeaderSeen = slow.every(({ source }) => source === "the fastest reads");
  if (name && isOnlyLeaderSeen) return occurrence(worst, undefined, "the leader and its followers");
  if (name) return occurrence(worst, name, `${name} and the other members`);
  if (slow.length > 1 && slow.length === measured.length) return occurrence(worst, undefined, "all members");
  return slow.map((link) => occurrence(link, pairName(link), pairName(link)));
}

function shortTimeouts(observation: Observation): Judgement {
  const trips = measuredLinks(observation).filter((link) => carriesWrites(observation, link));
  if (cluster(observation).voters.length === 1) return undefined;
  if (observation.node === undefined) return "no flags: run the doctor on a member's machine";
  if (trips.length === 0) return "no round trips were measured";
  const { heartbeat, election } = timersOf(observation);
  // The fastest round trip of each link counts, because slower ones include processing time.
  const millis = Math.round(1000 * Math.max(...trips.map(({ fastestSeconds }) => fastestSeconds)));
  const text = timerAdvice(observation, trips);
  if (
    text === undefined ||
    isTunedFor(observation, millis / 1000) ||
    (heartbeat >= millis && election >= 10 * millis)
  )
    return undefined;
  return {
    severity: "warning",
    summary: `members are ${millis} ms apart, and an election begins after ${election} ms`,
    evidence: [
      evidence("--heartbeat-interval", `${heartbeat} ms`, `at least ${millis} ms`),
      evidence("--election-timeout", `${election} ms`, `at least ${10 * millis} ms`),
    ],
    fix: [{ text }],
    verify: sh`cairn doctor`,
  };
}

function snapshotLoops(observation: Observation): Judgement | Judgement[] {
  const { leader, counting } = cluster(observation);
  if (observation.members.length < 2) return undefined;
  if (leader?.metrics === undefined) return "no metrics of the leader";
  const slowLog = logHit(observation, "snapshot-slow");
  return observation.members.map((member): Judgement => {
    const [name, to] = [nameOf(member), { To: member.id }];
    const running = countedEver(leader.metrics, "etcd_network_snapshot_send_inflights_total", to);
    const failures = countedEver(leader.metrics, SNAPSHOT_FAILURES, to);
    const isFailing = counted(leader.metrics, SNAPSHOT_FAILURES, to) > 0;
    // etcd serves no client until it has its snapshot, and the count of failures outlives the member's process.
    const isWaiting = running > 0 || isFailing || (failures > 0 && member.reachable);
    if (!isWaiting || counting.includes(member)) return undefined;
    const behind = member.status && leader.status && leader.status.raftIndex - member.status.raftAppliedIndex;
    // A member that has refused a snapshot has logged why, whereas a slow transfer only needs time.
    const isRefused = (isFailing || failures > 1) && !slowLog?.count;
    const isBusy = exceeds(writeRate(observation.members), BUSY_WRITES_PER_SECOND);
    return {
      severity: isFailing || failures > 1 ? "critical" : "warning",
      subject: name,
      summary: `${name} is behind, and ${isRefused ? `fails to take the leader's snapshot (${countOf(failures, "attempt")})` : "is being sent a snapshot"}`,
      evidence: [
        ...(behind === undefined ? [] : [evidence("entries behind the leader", String(behind))]),
        evidence("failed transfers to it", String(failures), "0", "since the leader started"),
        ...(slowLog?.count ? [slowLog.evidence] : []),
      ],
      fix: [
        isRefused
          ? {
              ...examineStep(observation, name),
              text: `find out on ${name} why: most often its disk has no space for a snapshot${leader.status ? ` of ${bytesText(leader.status.dbSize)}` : ""}.`,
            }
          : { text: `wait until ${name} has received it, and restart no member until then.` },
        ...(isBusy && !isRefused ? OUTRUN_STEPS : []),
      ],
      verify: etcdctl(observation, sh`endpoint status --cluster -w table   # RAFT APPLIED INDEX`),
    };
  });
}
