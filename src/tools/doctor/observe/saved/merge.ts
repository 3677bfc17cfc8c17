// Combines the observations of several nodes into one. A member that any node has reached must never count as stopped,
// unless its own node has seen it later.
import { type Peer, sharesUrl } from "../../../host/cluster/peer.ts";
import { isUp } from "../../../host/cluster/rules.ts";
import { nodesOf } from "../../facts/node-facts.ts";
import type { Gap, MemberView, NodeView, Observation } from "../../model/observation.ts";

const LOOPBACK = /(^|\/\/)(127\.|localhost|\[::1\])/;
const APART_MINUTES_MAX = 15;

/** Commands are printed for the node of the first observation. */
export function merge(all: readonly Observation[]): Observation {
  const first = all[0]!;
  if (all.length === 1) return first;
  const oldestFirst = all.toSorted((a, b) => Date.parse(a.takenAt) - Date.parse(b.takenAt));
  const keyOf = ({ hostname, memberName }: NodeView): string => `${hostname} ${memberName}`;
  const nodes = new Map([first, ...oldestFirst].flatMap(nodesOf).map((node) => [keyOf(node), node]));
  const members: MemberView[] = [];
  for (const observation of oldestFirst)
    for (const view of observation.members) {
      const member = observation.node?.hostname === first.node?.hostname ? view : fromOutside(view, all);
      if (member === undefined) continue;
      const at = members.findIndex(
        ({ id, endpoint }) => endpoint === member.endpoint || (id !== "" && id === member.id),
      );
      const isOwn = nodesOf(observation).some(({ memberName }) => memberName === member.name);
      if (at < 0) members.push(member);
      else if (member.reachable || isOwn) members[at] = member;
    }
  const [node, ...otherNodes] = nodes.values();
  const gaps = new Map(all.flatMap((observation) => observation.gaps).map((gap) => [gap.what, gap]));
  return {
    ...Object.assign({}, ...oldestFirst),
    target: first.target,
    ownHosts: first.ownHosts ?? [],
    members,
    survey: mergedSurvey(oldestFirst),
    ...(node === undefined ? {} : { node, otherNodes }),
    gaps: [...gaps.values(), ...apart(oldestFirst)],
  };
}

function mergedSurvey(oldestFirst: readonly Observation[]): Peer[] {
  const peers: Peer[] = [];
  for (const observation of oldestFirst)
    for (const peer of (observation.survey ?? []).filter(({ peerUrls }) => peerUrls.length > 0)) {
      const at = peers.findIndex(({ peerUrls }) => sharesUrl(peerUrls, peer.peerUrls));
      const isOwn = nodesOf(observation).some(({ memberName }) => memberName === peer.name);
      if (at < 0) peers.push(peer);
      else if (isUp(peer) || isOwn || peers[at]!.state === "unreachable") peers[at] = peer;
    }
  return peers;
}

/** Another node's loopback address would lead a command to the wrong member. */
function fromOutside(member: MemberView, all: readonly Observation[]): MemberView | undefined {
  if (!LOOPBACK.test(member.endpoint)) return member;
  const listed = all.flatMap((observation) => [
    ...observation.members.flatMap(({ memberList }) => memberList ?? []),
    ...nodesOf(observation).flatMap(({ directory }) => directory?.members ?? []),
  ]);
  const endpoint = listed
    .flatMap(({ id, clientUrls }) => (id === member.id ? clientUrls : []))
    .find((url) => !LOOPBACK.test(url));
  if (endpoint !== undefined) return { ...member, endpoint };
  return member.reachable ? { ...member, endpoint: `CLIENT_URL_OF_${member.name}` } : undefined;
}

function apart(oldestFirst: readonly Observation[]): Gap[] {
  const minutes = (Date.parse(oldestFirst.at(-1)!.takenAt) - Date.parse(oldestFirst[0]!.takenAt)) / 60_000;
  if (minutes <= APART_MINUTES_MAX) return [];
  const why = `the files were collected ${Math.round(minutes)} minutes apart, and a member may have run since`;
  return [{ what: "all nodes at one time", why, advice: "collect them again before you change any data" }];
}
