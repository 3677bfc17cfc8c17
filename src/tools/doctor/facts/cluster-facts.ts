// Functions for many findings: voters, learners, reachable members and the leader, and etcdctl commands that
// reach the cluster.

import { type Shell, sh, shellWords } from "../../../base/shell.ts";
import { quorumOf } from "../../../core/cluster/quorum.ts";
import { countsForQuorumWith } from "../../../member/health/conditions.ts";
import { type Failure, failureOf } from "../../host/cluster/failure.ts";
import { conditionsIn, faultTolerance } from "../../host/cluster/health.ts";
import { type Listed, type Peer, sharesUrl } from "../../host/cluster/peer.ts";
import { countingMembers, roleOf } from "../../host/cluster/readings.ts";
import { votersOf } from "../../host/cluster/rules.ts";
import type { MemberView, Observation } from "../model/observation.ts";
import { nodesOf } from "./node-facts.ts";

export type ClusterFacts = {
  readonly voters: readonly Listed[];
  readonly learners: readonly Listed[];
  /** The voters, and then the learners. */
  readonly listed: readonly Listed[];
  /** Voters that answer. */
  readonly up: readonly MemberView[];
  /** Those of them that count for the quorum, and how many more may fail. */
  readonly counting: readonly MemberView[];
  readonly spare: number;
  readonly quorum: number;
  /** Some member has said that it knows no leader, and none that it knows one. */
  readonly leaderless: boolean;
  readonly leader: MemberView | undefined;
};

/** Nearly every finding asks for these facts, many of them several times. */
const known = new WeakMap<Observation["members"], ClusterFacts>();

export function cluster({ members }: Observation): ClusterFacts {
  if (!known.has(members)) known.set(members, factsOf(members));
  return known.get(members)!;
}

function factsOf(members: Observation["members"]): ClusterFacts {
  const list = commonList(members.map(({ memberList }) => memberList ?? []));
  const voters = votersOf(list);
  const learners = list.filter(({ isLearner }) => isLearner);
  const up = members.filter(({ id, reachable }) => reachable && voters.some((voter) => voter.id === id));
  const leaderId = up.map(({ status }) => status?.leader ?? "0").find((id) => id !== "0");
  const roles = up.map(roleOf);
  const counting = countingMembers(up);
  return {
    voters,
    counting,
    spare: faultTolerance(counting.length, voters.length),
    learners,
    listed: [...voters, ...learners],
    up,
    quorum: quorumOf(voters.length),
    leaderless:
      leaderId === undefined &&
      roles.includes("no leader") &&
      roles.every((role) => role === "no leader" || role === "unknown"),
    leader: leaderId === undefined ? up[roles.indexOf("leader")] : up.find(({ id }) => id === leaderId),
  };
}

/**
 * The member list that most members have or, in a tie, the longest. A removed member that still runs keeps an outdated
 * list.
 */
function commonList(lists: readonly (readonly Listed[])[]): readonly Listed[] {
  const idsOf = (list: readonly Listed[]): string => list.map(({ id }) => id).join();
  const votes = (list: readonly Listed[]): number =>
    lists.filter((other) => idsOf(other) === idsOf(list)).length;
  return lists
    .filter(({ length }) => length > 0)
    .reduce<readonly Listed[]>((best, list) => {
      const more = best.length === 0 ? 1 : votes(list) - votes(best);
      return more > 0 || (more === 0 && list.length > best.length) ? list : best;
    }, []);
}

/**
 * True if a member list lacks the member of this machine: the cluster's, or else the one that it has stored. Its log
 * is no proof, because etcd takes any 403 on a peer connection for its removal, and a proxy can send one.
 */
export function isSeenRemoved(observation: Observation): boolean {
  const { memberName, directory } = observation.node ?? {};
  const { memberId = "", removed = [] } = directory ?? {};
  const { listed } = cluster(observation);
  if (listed.length === 0) return removed.includes(memberId);
  return !listed.some(({ id, name }) => (memberId === "" ? name === memberName : id === memberId));
}

/** The server that runs at a listed member's peer URL under another id, as after a wipe or a separate restore. */
export function standInOf(observation: Observation, { id, peerUrls }: Listed): MemberView | undefined {
  return observation.members.find(
    (view) =>
      view.reachable &&
      view.id !== id &&
      (view.memberList ?? cluster(observation).listed).some(
        (one) => one.id === view.id && sharesUrl(one.peerUrls, peerUrls),
      ),
  );
}

/** Why the member did not respond at its endpoint. */
export function failureAt(view: MemberView | undefined): Failure | undefined {
  return view?.error === undefined ? undefined : failureOf(view.error);
}

/** Nothing listens at the member's endpoint. A proxy in front of such a port accepts the connection, and resets it. */
export function isPortClosed(view: MemberView | undefined): boolean {
  const kind = failureAt(view)?.kind;
  return kind === "refused" || kind === "reset";
}

/** The survey's entry for the node with these peer URLs. */
export function peerAt({ survey }: Observation, peerUrls: readonly string[]): Peer | undefined {
  return survey?.find((peer) => sharesUrl(peer.peerUrls, peerUrls));
}

/** The node's process was seen at its peer port. A port that a proxy keeps open is no proof. */
export function runsAtPeerPort(peer: Peer | undefined): boolean {
  const { members, isOpen = false } = peer?.peerPort ?? {};
  return (
    members !== undefined ||
    (isOpen && peer?.failure?.kind === "refused" && peer.peerPort?.failure?.kind !== "reset")
  );
}

/** The member's name, or its endpoint if it has none. */
export function nameOf({ name, endpoint }: Pick<MemberView, "name" | "endpoint">): string {
  return name === "" ? endpoint : name;
}

/**
 * An etcdctl command line that reaches this cluster, or only the member `at`. etcdctl refuses a flag together
 * with its variable. So a flag is omitted if its variable already has the value; otherwise the command sets
 * the variable.
 */
export function etcdctl(observation: Observation, command: Shell, at?: MemberView): Shell {
  return clientCommand(
    observation,
    sh`etcdctl`,
    at === undefined ? observation.target.endpoints : [at.endpoint],
    command,
  );
}

/** The same for any program with etcdctl's flags and variables. Without endpoints, the program finds them. */
export function clientCommand(
  { target }: Observation,
  program: Shell,
  endpoints: readonly string[],
  command: Shell,
): Shell {
  const { etcdctlFlags, variables = {} } = target;
  const assignments: Shell[] = [];
  const flags: Shell[] = [];
  for (const flag of [
    ...(endpoints.length === 0 ? [] : [`--endpoints=${endpoints.join(",")}`]),
    ...etcdctlFlags,
  ]) {
    const [, name = "", value = "true"] = /^--([^=]+)(?:=(.*))?$/s.exec(flag) ?? [];
    const variable = `ETCDCTL_${name.toUpperCase().replaceAll("-", "_")}`;
    if (variables[variable] === undefined) flags.push(shellWords([flag]));
    else if (variables[variable] !== value) assignments.push(sh`${variable}=${value}`);
  }
  return sh`${[...assignments, program, ...flags, command].filter(Boolean)}`;
}

/** The conditions that keep a member from counting towards the quorum. */
export function impairmentsOf({ metrics, conditions = conditionsIn(metrics?.last) }: MemberView): string[] {
  return conditions.filter((name) => !countsForQuorumWith([name]));
}

/** The names of members and clusters, which keep their spelling at the start of a sentence. */
export function namesIn(observation: Observation): string[] {
  const listed = observation.members.flatMap((member) => [member, ...(member.memberList ?? [])]);
  const local = nodesOf(observation).map(({ memberName }) => memberName);
  const names = [...listed.map(({ name }) => name), ...local, observation.eks?.name ?? ""];
  // A member that has never started has no name.
  return [...new Set(names)].filter((name) => name !== "");
}
