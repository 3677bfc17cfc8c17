// Reads the planner's input from an observation. Machines are told apart by their peer URLs, because a member that
// was replaced has another id, and sometimes another name.

import { type Listed, sharesUrl } from "../../../host/cluster/peer.ts";
import { chooseCopy } from "../../../host/copies/choice.ts";
import { compareKnownParts } from "../../../host/copies/compare.ts";
import { cluster, isPortClosed, nameOf, peerAt, runsAtPeerPort } from "../../facts/cluster-facts.ts";
import { areAtOneIndex } from "../../facts/corrupt-member.ts";
import { gauge } from "../../facts/metrics-view.ts";
import { shadowedPeers } from "../../facts/network-facts.ts";
import { candidatesOf, nodesOf } from "../../facts/node-facts.ts";
import type { MemberView, NodeView, Observation } from "../../model/observation.ts";
import { bestFirst, type Copy, isRunning, type Situation } from "./plan.ts";

export type Machine = {
  readonly name: string;
  readonly peerUrls: readonly string[];
  /** Its entries in all member lists. */
  readonly listed: Listed[];
  view?: MemberView;
  node?: NodeView;
};

export function machinesOf(observation: Observation): Machine[] {
  const machines: Machine[] = [];
  const at = (name: string, peerUrls: readonly string[]): Machine => {
    const namesake = machines.find((one) => one.name === name);
    const found =
      peerUrls.length === 0 ? namesake : machines.find((one) => sharesUrl(one.peerUrls, peerUrls));
    if (found !== undefined) return found;
    machines.push({ name: namesake ? `${name}@${peerUrls[0]}` : name, peerUrls, listed: [] });
    return machines.at(-1)!;
  };
  const nodes = nodesOf(observation);
  const entries = [
    ...observation.members.flatMap(({ memberList = [] }) => memberList),
    ...nodes.flatMap(({ directory }) => directory?.members ?? []),
  ];
  for (const entry of entries.toSorted((a, b) => Number(a.name === "") - Number(b.name === "")))
    at(entry.name || entry.id, entry.peerUrls).listed.push(entry);
  for (const node of nodes) {
    const urls = node.flags["initial-advertise-peer-urls"]?.split(",") ?? [];
    (machines.find(({ name }) => name === node.memberName) ?? at(node.memberName, urls)).node = node;
  }
  // If no member list is left, --initial-cluster is the only trace of the other members.
  for (const { flags } of entries.length === 0 ? nodes : [])
    for (const [, name, url] of (flags["initial-cluster"] ?? "").matchAll(/(?:^|,)([^,=]+)=([^,]+)/g))
      if (!machines.some((one) => one.name === name)) at(name!, [url!]);
  for (const view of observation.members) {
    const known = machines.find(({ listed }) => listed.some(({ id }) => id === view.id));
    const machine = known ?? (view.status && at(nameOf(view), []));
    if (machine !== undefined && machine.view?.status === undefined) machine.view = view;
  }
  // The leader comes first, because the planner picks the first of several equal members.
  return machines.sort((a, b) => Number(leads(b)) - Number(leads(a)));
}

const leads = ({ view }: Machine): boolean => view !== undefined && view.status?.leader === view.id;

/** `unusable` names the members that cannot continue with their data, whatever their files look like. */
export function situationOf(
  observation: Observation,
  machines: readonly Machine[],
  unusable: readonly string[],
): Situation {
  const { gone = [], keep } = observation.decided ?? {};
  const { up, quorum } = cluster(observation);
  const copies = withHistories(machines.map((machine) => copyOf(machine, machines, up.length >= quorum))).map(
    (copy, at): Copy => {
      const { name, listed, peerUrls, view, node } = machines[at]!;
      const peer = peerAt(observation, peerUrls);
      const hasNeverRun =
        listed.length > 0 &&
        listed.every((one) => one.name === "") &&
        machines.some(({ view }) => view?.memberList?.includes(listed[0]!));
      // A member that responds is not gone, whatever the operator says.
      const responds = view?.reachable === true || (view?.metrics !== undefined && !view.metrics.isSaved);
      const runs =
        responds ||
        runsAtPeerPort(peer) ||
        (node?.isRunning === true && node.directory?.condition === "busy");
      if (copy.state === "unseen" && !runs && (gone.includes(name) || hasNeverRun))
        return { ...copy, state: "gone" };
      const isUnusable = unusable.includes(name) && copy.state !== "wiped";
      // An unusable member's files can still be restored if they read as intact, and they are better than an older backup.
      const hasDatabase =
        copy.hasDatabase || copy.state === "stopped" || (name === keep && copy.condition === "whole");
      if (isUnusable) return { ...copy, state: "damaged", hasDatabase };
      if (copy.state !== "unseen") return copy;
      if (peer !== undefined && shadowedPeers(observation).includes(peer))
        return { ...copy, reach: "cut-off" };
      // A firewall may hide the peer port from the doctor, and not from the members.
      const isCutOff = peer?.state === "unreachable" && !isPortClosed(view);
      return { ...copy, reach: runs ? "runs" : isCutOff ? "cut-off" : undefined };
    },
  );
  const nodes = machines.flatMap(({ node }) => node ?? []);
  // Members that share a machine find each other's directories.
  const seen = new Set(nodes.map(({ hostname, dataDirectory }) => `${hostname} ${dataDirectory}`));
  const candidates = machines.flatMap(({ name: on, node }) =>
    candidatesOf(node)
      .filter(({ path }) => !seen.has(`${node!.hostname} ${path}`))
      .map((one) => ({ ...one, on })),
  );
  const unsearched = nodes.flatMap((node) => node.unsearched ?? []);
  const backup = chooseCopy(candidates, {
    peerUrls: machines.flatMap(({ peerUrls }) => peerUrls),
    // A member that has started empty shows nothing of the history that was lost.
    remains: copies
      .map((copy, at) => ({ ...copy, ...machines[at]!.node?.directory?.data }))
      .filter(({ revision = 1 }) => revision > 1),
    isSearchComplete: unsearched.length === 0,
  });
  return { copies, candidates, unsearched, backup, keep };
}

/**
 * Members that were wiped or rolled back keep their ids. A copy has a separate history if it has writes that Raft would
 * overwrite. Those are the writes that the leader lacks or, while all members are stopped, that the log that would win
 * the election lacks.
 */
function withHistories(copies: readonly Copy[]): Copy[] {
  return copies.map((copy) => {
    const { history, state, hashes } = copy;
    const related = copies.filter((one) => history !== undefined && one.history === history);
    const stopped = related.filter((one) => one.state === "stopped");
    const leader =
      related.find((one) => one.state === "serving") ?? (state === "stopped" ? bestFirst(stopped)[0] : copy);
    if (leader === copy) return copy;
    const { relation } = compareKnownParts(copy, leader!);
    // The members that run were not read at the same instant, so one may only seem to be ahead.
    const isApart = relation === "forked" || (relation === "ahead" && !isRunning(copy));
    return isApart ? { ...copy, history: `${history}/${hashes?.[0]?.hash ?? "earlier"}` } : copy;
  });
}

function copyOf(
  { name, view, node }: Machine,
  machines: readonly Machine[],
  doesQuorumRespond: boolean,
): Copy {
  const votersIn = (list: readonly Listed[] = []): string[] | undefined =>
    list.length === 0
      ? undefined
      : machines
          .filter(({ listed }) => list.some((one) => !one.isLearner && listed.includes(one)))
          .map((one) => one.name);
  const leaders = machines.filter(leads).map((one) => one.view!);
  // A member that has set its log aside reports the empty store that replaces it.
  if (view?.status !== undefined && node?.directory?.waiting === undefined) {
    const { clusterId, leader, revision, raftTerm, raftIndex } = view.status;
    // --force-new-cluster keeps the cluster's id, so two clusters can share one.
    const isForked = leaders.some(
      (other) =>
        other.status!.clusterId === clusterId &&
        leader !== "0" &&
        view.memberList?.every(({ id }) => id !== other.id),
    );
    const endsElsewhere = leaders.some(
      (other) => areAtOneIndex([view, other]) && other.status!.revision !== revision,
    );
    // A member names its leader for some seconds after the quorum has gone.
    const isUnproven = !doesQuorumRespond && view.readMillis === undefined;
    const isWaiting =
      leader === "0" || isUnproven || (view.readError !== undefined && view.alarms?.length === 0);
    return {
      name,
      state: isWaiting ? "waiting" : "serving",
      condition: "whole",
      clusterId: idOf(clusterId),
      history: isForked ? `${clusterId}/${leader}` : endsElsewhere ? `${clusterId}@${revision}` : clusterId,
      memberIds: view.memberList?.map(({ id }) => id),
      voters: votersIn(view.memberList),
      term: isWaiting ? undefined : raftTerm,
      index: raftIndex,
      revision,
      keys: gauge(view.metrics, "etcd_debugging_mvcc_keys_total"),
      hashes: view.hash && [view.hash],
    };
  }
  const directory = node?.directory;
  const unseen = { name, state: "unseen", condition: "unreadable" } as const;
  const wiped = { name, state: "wiped", condition: "empty" } as const;
  if (directory === undefined) return node?.hasData === false ? wiped : unseen;
  const { condition, clusterId, commitIndex, revision, keys, problem, salvage } = directory;
  if ((condition === "unreadable" && salvage === undefined) || condition === "busy" || directory.isRestoring)
    return unseen;
  if (condition === "absent" || condition === "empty") return wiped;
  const leader = leaders.find(({ status }) => status!.clusterId === clusterId);
  const isRemoved = leader?.memberList?.every(({ id }) => id !== directory.memberId) === true;
  const isWhole = condition === "whole" && !isRemoved && node?.log?.endings?.[0]?.isDamage !== true;
  return {
    ...directory.data,
    name,
    state: isWhole ? "stopped" : "damaged",
    condition: condition === "whole" ? "whole" : "partial",
    problem,
    clusterId: idOf(clusterId),
    history: clusterId,
    memberIds: [...(directory.members ?? []).map(({ id }) => id), ...(directory.removed ?? [])],
    voters: votersIn(directory.members),
    term: directory.lastTerm,
    index: directory.lastIndex,
    commitIndex,
    revision,
    keys,
    hasDatabase: !isWhole && (condition === "whole" || (salvage !== undefined && (keys ?? 0) > 0)),
    mayLackKeys: salvage?.mayLackKeys,
  };
}

/** A saved observation may contain anything. */
function idOf(hex: string | undefined): bigint | undefined {
  return /^[0-9a-f]{1,16}$/.test(hex ?? "") ? BigInt(`0x${hex}`) : undefined;
}
