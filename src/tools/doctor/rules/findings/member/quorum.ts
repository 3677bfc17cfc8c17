// Findings about the quorum and the fault tolerance: members that are down, have not started or have no vote.

import { sh } from "../../../../../base/shell.ts";
import { EFFECTS } from "../../../../../member/health/conditions.ts";
import { failureOf } from "../../../../host/cluster/failure.ts";
import type { Listed } from "../../../../host/cluster/peer.ts";
import { doctorStep, logStep, startStep, stopAndStartSteps } from "../../../advice/member-commands.ts";
import { recoverySteps } from "../../../advice/planner/recovery-steps.ts";
import {
  type ClusterFacts,
  cluster,
  etcdctl,
  failureAt,
  impairmentsOf,
  isPortClosed,
  nameOf,
  peerAt,
  runsAtPeerPort,
  standInOf,
} from "../../../facts/cluster-facts.ts";
import { emptiedCluster } from "../../../facts/emptied-facts.ts";
import { durabilityOf } from "../../../facts/journal-facts.ts";
import { inLog, type Judgement, judged, uptimeSeconds } from "../../../facts/judge.ts";
import { countedEver, gauge, increase } from "../../../facts/metrics-view.ts";
import {
  isBehindBadPath,
  isSilentMachine,
  ownName,
  partitionOrOutage,
} from "../../../facts/network-facts.ts";
import { hasLostData, nodeOf } from "../../../facts/node-facts.ts";
import { exceeds, hasLeader, isUnknown, ofMember } from "../../../facts/observed.ts";
import { evidence } from "../../../model/evidence.ts";
import type { Finding, Occurrence, Step } from "../../../model/finding.ts";
import type { MemberView, Observation } from "../../../model/observation.ts";

const NO_LIST = "no member returned the member list";
const HEALTH = sh`endpoint health --cluster`;
const STATUS = sh`endpoint status --cluster -w table`;
const LIST = sh`member list -w table`;
/** etcd promotes a learner that has at least this share of the leader's log. */
const READY_SHARE = 0.9;
/**
 * In an old cluster that share allows weeks of lag, so the lag is also limited in entries. The limit allows for the
 * writes between the status calls of two members.
 */
const LAG_ENTRIES_MAX = 10_000;
const LEARNER_SECONDS = 15 * 60;

/** The index from which a learner counts as caught up. */
function readyIndex(leaderIndex: number): number {
  return Math.max(Math.ceil(READY_SHARE * leaderIndex), leaderIndex - LAG_ENTRIES_MAX);
}

/** A check that needs the member list. */
export function withList(
  judge: (observation: Observation, facts: ClusterFacts) => Judgement | readonly Judgement[],
): Finding["check"] {
  return judged((observation) => {
    const facts = cluster(observation);
    return facts.voters.length === 0 ? NO_LIST : judge(observation, facts);
  });
}

export const quorumFindings: readonly Finding[] = [
  {
    id: "quorum.lost",
    title: "The cluster has lost its quorum",
    symptom:
      "Writes and linearizable reads hang; `etcdserver: no leader`; kubectl says that the etcd cluster is unavailable.",
    cause: "A majority of the members is down, cut off from the others, or unable to write.",
    check: judged((observation) => {
      const lost = quorumLost(observation);
      return typeof lost === "object" ? lost : (commitStall(observation) ?? lost);
    }),
  },
  {
    id: "member.down",
    title: "A member does not answer",
    symptom: "Nothing, or some clients wait until they try another member.",
    cause: "Its process has exited, its machine is off, or its client port cannot be reached.",
    check: withList((observation, facts) =>
      facts.listed
        .filter((member) => isDown(observation, member, facts))
        .map((member) => memberDown(observation, member, facts)),
    ),
  },
  {
    id: "quorum.no-spare",
    title: "The cluster tolerates no further failure",
    symptom: "Nothing yet.",
    cause: "A member was lost, and the others are just enough for a quorum.",
    check: withList((observation, facts) => {
      const { voters, up, counting, spare, quorum } = facts;
      // A member whose client port is closed still votes, and one that has joined another cluster still answers.
      const isMiscounted = voters.some((member) => {
        const peer = peerAt(observation, member.peerUrls);
        const isClosed = peer?.failure?.kind === "refused" && runsAtPeerPort(peer);
        return !up.some(({ id }) => id === member.id) && (isClosed || standInOf(observation, member));
      });
      // Whether a member is behind is judged from its status and its metrics together.
      const unknown = up
        .filter((one) => !counting.includes(one) && impairmentsOf(one).length === 0)
        .flatMap((one) => [ofMember(observation, one, "status"), ofMember(observation, one, "metrics")])
        .find(isUnknown);
      if (spare === 0 && unknown !== undefined) return unknown.unknown;
      if (voters.length < 3 || spare !== 0 || isMiscounted) return undefined;
      return {
        severity: "warning",
        summary: `${counting.length} of ${voters.length} members count for the quorum, and all of them are needed`,
        evidence: [evidence("members that count", `${counting.length}`, `more than ${quorum}`)],
        fix: [
          {
            text: `fix or replace ${downVoters({ ...facts, up: counting }).join(", ")} first; restart none of ${counting.map(nameOf).join(", ")} until then.`,
          },
        ],
        verify: etcdctl(observation, HEALTH),
      };
    }),
  },
  {
    id: "member.even",
    title: "The number of members is even",
    symptom: "Nothing.",
    cause: "A member was removed and not replaced, or one too many was added.",
    check: withList((observation, { voters: { length } }) => {
      // A cluster that has started without its data must get no further member.
      if (length % 2 === 1 || emptiedCluster(observation) !== undefined) return undefined;
      return {
        severity: length === 2 ? "warning" : "info",
        summary: `the cluster has ${length} voting members and tolerates ${failures(length)}`,
        evidence: [evidence("voting members", `${length}`, "3 or 5")],
        fix: [
          {
            text: `add a member, so that there are ${length + 1}: run \`cairn member join\` on the new node.`,
          },
        ],
        verify: etcdctl(observation, LIST),
      };
    }),
  },
  {
    id: "member.unstarted",
    title: "A member was added and never started",
    symptom: "`etcdctl member list` shows a member without a name, as `unstarted`.",
    cause: "`member add` was run, and the new member did not start or has wrong flags.",
    check: withList((observation, { voters, listed, quorum, up }) =>
      listed
        .filter(({ name }) => name === "")
        .map(({ id, peerUrls, isLearner }) => ({
          severity: "warning",
          subject: id,
          summary: `${isLearner ? "learner" : "member"} ${id} at ${peerUrls.join(", ")} was added and has not started, which can block further joins`,
          evidence: [
            evidence("name in the member list", "none"),
            evidence("members needed for a quorum", `${quorum} of ${voters.length}; ${up.length} answer`),
          ],
          against: ["it is normal for a minute after `member add`"],
          fix: [
            { text: "run `cairn member join --apply` on its node, or else remove it with the next step." },
            ...recoverySteps(observation, { kind: "remove", member: id }),
          ],
          verify: etcdctl(observation, LIST),
        })),
    ),
  },
  {
    id: "member.change-refused",
    title: "A membership change was refused",
    symptom: "`re-configuration failed due to not enough started members`, or `unhealthy cluster`.",
    cause: "A member is down, is stalled or has just connected, and the change could have cost the quorum.",
    check: inLog("change-refused", (observation, hit) => {
      // In a saved log, the log signature already reports this.
      if (observation.node?.isLogOnly) return undefined;
      const facts = cluster(observation);
      const down = downVoters(facts).filter((name) => facts.voters.some((one) => one.name === name));
      return {
        severity: "info",
        summary: "the cluster refused to add or remove a member, because that could have cost the quorum",
        evidence: [hit.evidence],
        fix: [
          ...down.map((name) =>
            startStep(observation, name, `start ${name}, or remove it first if it is gone for good.`),
          ),
          {
            text: "repeat the change once all members respond. Do not switch --strict-reconfig-check off.",
          },
        ],
        verify: etcdctl(observation, HEALTH),
      };
    }),
  },
  {
    id: "learner.behind",
    title: "A learner does not catch up",
    symptom: "`can only promote a learner member which is in sync with leader`",
    cause:
      "The database is large for the network or the disk, or clients write faster than the learner can follow.",
    check: eachLearner((observation, view, { leader }) => {
      const newest = leader?.status?.raftIndex;
      if (newest === undefined) return "no status of the leader";
      const status = ofMember(observation, view, "status");
      if (isUnknown(status)) return status.unknown;
      const index = status.raftIndex;
      if (index >= readyIndex(newest)) return undefined;
      const refused = countedEver(leader?.metrics, "etcd_server_learner_promote_failures");
      const isLate = refused > 0 || exceeds(uptimeSeconds(observation, view), LEARNER_SECONDS);
      return {
        severity: isLate ? "warning" : "info",
        subject: nameOf(view),
        summary: `${nameOf(view)} lacks ${newest - index} of the leader's log entries`,
        evidence: [
          evidence("index in the log", `${index} of ${newest}`, `${readyIndex(newest)}`),
          evidence("refused promotions", `${refused}`, undefined, "since the leader started"),
        ],
        fix: [
          { text: "wait, and check that the gap shrinks. If it does not, lower the write load." },
          ...recoverySteps(observation, { kind: "promote", member: view.id }),
        ],
        verify: etcdctl(observation, STATUS),
      };
    }),
  },
  {
    id: "learner.left",
    title: "A learner was never promoted",
    symptom: "The cluster has one more member, but no more fault tolerance.",
    cause: "`member promote` was forgotten, or was refused because the learner had not caught up.",
    check: eachLearner((observation, view, { voters, leader }) => {
      const uptime = uptimeSeconds(observation, view);
      const isOld = exceeds(uptime, LEARNER_SECONDS);
      const isReady =
        view.status !== undefined &&
        leader?.status !== undefined &&
        view.status.raftIndex >= readyIndex(leader.status.raftIndex);
      // With an even number of voters, this vote lets the cluster tolerate one more failure.
      const isNeeded = isReady && voters.length % 2 === 0;
      // A learner serves neither writes nor linearizable reads, and kubeadm's API server has no other member.
      const isAsked =
        nodeOf(observation, nameOf(view))?.apiServerFlags?.["etcd-servers"]?.includes(",") === false ||
        /not supported for learner/.test(observation.attempt?.error ?? "");
      return {
        severity: isAsked ? "critical" : isOld || isNeeded ? "warning" : "info",
        subject: nameOf(view),
        summary: `${nameOf(view)} has not been promoted: it is still a learner and has no vote${isAsked ? ", and it refuses its clients" : ""}${isNeeded ? `, and the other ${voters.length} tolerate ${failures(voters.length)}` : ""}`,
        evidence: [
          evidence(
            "time as a learner",
            uptime === undefined ? "unknown" : `${Math.round(uptime / 60)} min`,
            "15 min",
          ),
        ],
        fix: recoverySteps(observation, { kind: "promote", member: view.id }),
        verify: etcdctl(observation, LIST),
      };
    }),
  },
];

function eachLearner(
  judge: (observation: Observation, view: MemberView, facts: ClusterFacts) => Judgement,
): Finding["check"] {
  return withList((observation, facts) =>
    observation.members
      .filter(({ id, reachable }) => reachable && facts.learners.some((one) => one.id === id))
      .map((view) => judge(observation, view, facts)),
  );
}

/** How many failures a cluster with this even number of voters tolerates, as text. */
function failures(voters: number): string {
  return voters === 2 ? "no failure" : voters === 4 ? "only 1 failure" : `only ${voters / 2 - 1} failures`;
}

/** The names of the voters that are down, or the ids of those that never started. */
function downVoters({ voters, up }: ClusterFacts): string[] {
  return voters.filter(({ id }) => !up.some((member) => member.id === id)).map(({ name, id }) => name || id);
}

function quorumLost(observation: Observation): Judgement {
  const facts = cluster(observation);
  const { voters, up, quorum, leaderless } = facts;
  if (voters.length === 0) return withoutLeader(observation) ?? allRefuse(observation);
  // An election takes a second or two, and the metrics are read some seconds after the status.
  const isLed = !leaderless || up.some(({ metrics }) => gauge(metrics, "etcd_server_has_leader") === 1);
  // No recovery is needed if the members run, and only the network or a closed client port hides them from the doctor.
  const hasQuorum = up.some(
    ({ readMillis, readError }) => readMillis !== undefined && readError === undefined,
  );
  // Replicas on PostgreSQL serve without a majority, and only their metrics show that they are such replicas.
  if (hasQuorum && up.every(({ metrics }) => metrics === undefined))
    return "no member's metrics, and a linearizable read works";
  const isHidden = ({ id, peerUrls }: Listed): boolean =>
    isBehindBadPath(observation, id) ||
    (hasQuorum && !up.some((view) => view.id === id) && runsAtPeerPort(peerAt(observation, peerUrls)));
  const running = up.length + voters.filter(isHidden).length;
  if (running >= quorum && (isLed || up.length < quorum)) return undefined;
  const down = downVoters(facts);
  const lost = down.filter((name) => hasLostData(observation, name));
  const unstarted = voters.some(({ name }) => name === "") ? "; one was added and has never started" : "";
  const doubt = partitionOrOutage(observation);
  const summary =
    voters.length - lost.length < quorum
      ? `${lost.join(", ")} have lost their data, and the other members are not a majority`
      : up.length < quorum
        ? (doubt ??
          `the quorum is lost: only ${up.length} of ${voters.length} members answer, and ${quorum} are needed (down: ${down.join(", ")})${unstarted}`)
        : `${up.length} of ${voters.length} members answer, but none has a leader`;
  const checkPeers: Step[] = [
    { text: "check that every member reaches the peer port of every other (usually 2380)." },
    ...up.map((member) => logStep(observation, nameOf(member))),
  ];
  // From a machine that is cut off, all other machines seem to be down.
  const text = `check that the machines of ${down.join(", ")} are on. If they are, repair the network of ${ownName(observation)}, where the doctor runs, and restart nothing.`;
  const checkOwn = doubt ? [{ text }] : [];
  return {
    severity: "critical",
    title: doubt && "This machine is cut off, or the quorum is lost",
    summary,
    evidence: [
      evidence("members that answer", `${up.length}`, `at least ${quorum}`),
      ...lost.map((name) => evidence(`data directory of ${name}`, "missing or empty")),
      evidence("members with a leader", `${isLed ? up.length : 0}`),
    ],
    against: up.some((member) => hasLeader(member) === true)
      ? ["a member that answers has a leader: the others may run, and only this machine cannot reach them"]
      : [],
    fix: up.length < quorum ? [...checkOwn, ...recoverySteps(observation, { kind: "quorum" })] : checkPeers,
    verify: etcdctl(observation, HEALTH),
  };
}

/** With authentication the member list needs a login, which needs a quorum. The metrics need neither. */
function withoutLeader(observation: Observation): Occurrence | undefined {
  const measured = observation.members.filter(({ metrics }) => metrics !== undefined && !metrics.isSaved);
  if (measured.length === 0 || measured.some(({ metrics }) => gauge(metrics, "etcd_server_has_leader") !== 0))
    return undefined;
  const names = measured.map(nameOf);
  return {
    severity: "critical",
    summary: `the quorum is lost: there is no leader on ${names.join(" or ")}`,
    evidence: names.map((name) => evidence(`etcd_server_has_leader of ${name}`, "0", "1")),
    fix: [
      ...(observation.survey ?? []).flatMap(({ name, state }) =>
        state === "stopped" && name !== "" ? startStep(observation, name) : [],
      ),
      {
        text: "check that the other members run, and that they reach each other's peer ports (usually 2380).",
      },
      logStep(observation, names[0]!),
    ],
    verify: etcdctl(observation, sh`endpoint health`),
  };
}

/** If all of several endpoints refuse connections, the members are down. A single endpoint may just be wrong. */
function allRefuse(observation: Observation): Judgement {
  const { members } = observation;
  if (
    members.length < 2 ||
    !members.every((view) => failureAt(view)?.kind === "refused") ||
    observation.survey?.some(runsAtPeerPort)
  )
    return NO_LIST;
  return {
    severity: "critical",
    summary: `none of the ${members.length} endpoints answers`,
    evidence: members.map(({ endpoint, error }) => evidence(endpoint, error!)),
    against: ["the endpoints may be wrong: nothing confirms that members run there"],
    fix: recoverySteps(observation, { kind: "quorum" }),
    verify: etcdctl(observation, sh`endpoint health`),
  };
}

function isDown(observation: Observation, member: Listed, facts: ClusterFacts): boolean {
  const views = observation.members.filter(({ id }) => id === member.id);
  if (member.name === "" || views.some((view) => view.reachable || isExplained(view, facts))) return false;
  if (standInOf(observation, member) !== undefined || isBehindBadPath(observation, member.id)) return false;
  // If this machine may be the one that is cut off, quorum.lost says so.
  return !partitionOrOutage(observation) || !isSilentMachine(views[0]);
}

/** True if there is a leader, and another finding names the condition that keeps this member from responding. */
function isExplained(view: MemberView, { leader }: ClusterFacts): boolean {
  return leader !== undefined && durabilityOf(view) === undefined && impairmentsOf(view).length > 0;
}

function memberDown(
  observation: Observation,
  { id, name, clientUrls, peerUrls, isLearner }: Listed,
  { up, quorum }: ClusterFacts,
): Occurrence {
  const view = observation.members.find((one) => one.id === id);
  const peer = peerAt(observation, peerUrls);
  const error = view?.error ?? peer?.failure?.text ?? "no answer";
  const isClosed = view === undefined ? peer?.failure?.kind === "refused" : isPortClosed(view);
  if (isClosed && runsAtPeerPort(peer))
    return {
      severity: "warning",
      subject: name,
      summary: `${name} runs, but its client port is closed`,
      evidence: [
        evidence(clientUrls.join(", "), error),
        evidence(peerUrls.join(", "), "accepts connections"),
      ],
      fix: [
        {
          text: `add ${clientUrls.join(",")} to --listen-client-urls of ${name}, and restart it. If that flag already covers the address, check whether a firewall rejects connections there.`,
          on: name,
        },
        logStep(observation, name),
      ],
      verify: etcdctl(observation, STATUS),
    };
  // A member that serves metrics but no requests is running, and overloaded.
  const isBusy = view?.metrics !== undefined;
  const [cutOff, connected] = [0, 1].map((active) =>
    observation.members
      .filter(({ metrics }) => gauge(metrics, "etcd_network_active_peers", { Remote: id }) === active)
      .map(nameOf)
      .join(" and "),
  );
  const isHeard = observation.members.some(({ metrics }) =>
    increase(metrics, "etcd_network_peer_received_bytes_total", { From: id }),
  );
  const silence = isHeard
    ? `other members still hear from it, so the network between it and ${ownName(observation)} is cut`
    : "its machine is off, or cut off by the network";
  // A refused connection means that no process listens. After a timeout the process may hang, so that a start has no
  // effect, but it may also be healthy behind a partition, and part of the quorum.
  const restart = isClosed
    ? [startStep(observation, name)]
    : [
        {
          text: `check the network first, with \`cairn member list\` on ${name}. If ${name} responds there, repair the network between the machines, and stop nothing.`,
          on: name,
        },
        ...stopAndStartSteps(observation, name, `otherwise stop ${name}, which may be hanging.`),
      ];
  const ifGone = `if it does not stay up, read why${nodeOf(observation, name) ? "" : ", and run `cairn doctor` there"}. If its machine is gone for good, run the doctor with \`--gone ${name}\`.`;
  // The member's kernel responds, so only its machine can show why the process does not. A restart does not cure a lack
  // of CPU.
  const isStalled = failureOf(error).stalledAt === "tls" && nodeOf(observation, name) === undefined;
  const asks = {
    askAgainWith: { flag: "--gone", values: [name] },
    ...(!nodeOf(observation, name) && { askAgainOn: name }),
  };
  const steps = isStalled
    ? [doctorStep(name)]
    : [...restart, { ...logStep(observation, name, ifGone), ...asks }];
  return {
    severity: up.length <= quorum && !isLearner && !isBusy ? "critical" : "warning",
    subject: name,
    summary: `${name} does not answer${isSilentMachine(view) ? ` (${silence})` : ""}${cluster(observation).spare === 0 && !isLearner ? ", and no other member may fail now" : ""}`,
    evidence: [
      evidence(clientUrls.join(", "), error),
      ...(cutOff ? [evidence("members that cannot reach it either", cutOff)] : []),
    ],
    against: isBusy
      ? ["it still serves its metrics: its process runs, and is busy"]
      : connected
        ? [`${connected} still exchange messages with it: its process runs`]
        : [],
    fix: observation.decided?.gone?.includes(name)
      ? recoverySteps(observation, { kind: "remove", member: id })
      : steps,
    verify: etcdctl(observation, STATUS),
  };
}

/** Members that cannot flush still respond to heartbeats and reads, so the cluster keeps its leader. */
function commitStall(observation: Observation): Judgement {
  const { members } = observation;
  const { voters, counting, spare } = cluster(observation);
  const isStalled = ({ metrics }: MemberView) =>
    gauge(metrics, "cairn_member_condition", { name: "commitStalled" });
  // A member that is far behind sees no commit, although the others may have a quorum. Without a member list, it is
  // unknown which members count.
  if (voters.length === 0 && members.some((one) => one.reachable && !isStalled(one))) return undefined;
  const reporter = (spare < 0 ? members : counting).find(isStalled);
  if (reporter === undefined) return undefined;
  const impaired = members.filter((member) => impairmentsOf(member).length > 0).map(nameOf);
  const names = [...new Set([...downVoters(cluster(observation)), ...impaired])].join(", ");
  return {
    severity: "critical",
    summary: EFFECTS.commitStalled.summary,
    evidence: [evidence(`condition of ${nameOf(reporter)}`, "commitStalled", "none")],
    fix: [
      {
        text: `repair ${names || "each member"} with the steps that \`cairn doctor\` prints there, and stop no other member. Writes then resume by themselves.`,
      },
    ],
    verify: etcdctl(observation, HEALTH),
  };
}
