// What the doctor's probes and the kernel say about the network to each member, and which machine is at fault.
import type { Peer } from "../../host/cluster/peer.ts";
import { hostOf } from "../model/addresses.ts";
import type { MemberView, Observation, PeerConnections } from "../model/observation.ts";
import { cluster, failureAt, nameOf } from "./cluster-facts.ts";
import { nodesHere } from "./node-facts.ts";

/** A few retransmissions happen on every network. */
const LOSS = { connects: 3, segments: 8, share: 0.015 } as const;

/** The member on the doctor's machine, if its peers are on other machines. */
export function localMember(observation: Observation): MemberView | undefined {
  // The doctor may also see the processes of members in other network namespaces, which do not count as local.
  const near = observation.members.filter(({ network }) => network === undefined);
  return nodesHere(observation).flatMap(({ memberName }) =>
    near.filter((one) => nameOf(one) === memberName),
  )[0];
}

/** The name under which the doctor's machine is reported: that of its member, if it runs one. */
export function ownName(observation: Observation): string {
  const local = localMember(observation);
  return local === undefined ? (observation.hostname ?? "this machine") : nameOf(local);
}

/** The members on other machines that have answered a probe. */
export function remoteMembers({ members }: Observation): MemberView[] {
  return members.filter(({ network }) => network?.roundTripMillis !== undefined);
}

export function peerUrlOf(observation: Observation, { id }: MemberView): string | undefined {
  return cluster(observation).listed.find((one) => one.id === id)?.peerUrls[0];
}

/** The local member's connections with `member`. */
export function connectionsWith(observation: Observation, member: MemberView): PeerConnections | undefined {
  if (member.network === undefined) return undefined;
  const peer = hostOf(peerUrlOf(observation, member) ?? member.endpoint);
  return observation.peerConnections?.find(({ host }) => host === peer);
}

/**
 * The share of round trips between the doctor's machine and `member` that lose a packet; 0 if it is too small to
 * tell. `leniency` divides the thresholds.
 */
export function lossTo(observation: Observation, member: MemberView, leniency = 1): number {
  const { network } = member;
  // An MTU black hole causes retransmissions, too.
  if (network?.roundTripMillis === undefined || network.largeLost !== undefined) return 0;
  const share = (lost: number, all: number, least: number): number =>
    lost * leniency >= least && lost * leniency >= LOSS.share * all ? Math.min(1, lost / all) : 0;
  const { retransmitted = 0, segments = 0 } = connectionsWith(observation, member) ?? {};
  return (
    share(network.lost, network.connects, LOSS.connects) || share(retransmitted, segments, LOSS.segments)
  );
}

/** A machine whose network is at fault, and the members to which the doctor's path is bad because of it. */
export type Suspect = {
  readonly name: string;
  /** It is the doctor's machine. */
  readonly isOwn: boolean;
  readonly paths: readonly MemberView[];
};

/**
 * One machine with a fault is likelier than several, so the doctor suspects its own if the paths to all other
 * machines are bad. `isDoubtful` is a weaker test, which suffices for the other paths once one is bad.
 */
export function suspects(
  observation: Observation,
  isBad: (member: MemberView) => boolean,
  isDoubtful = isBad,
): Suspect[] {
  const remote = remoteMembers(observation);
  const bad = remote.filter(isBad);
  const hosts = new Set(remote.map(({ endpoint }) => hostOf(endpoint)));
  if (bad.length > 0 && hosts.size > 1 && remote.every(isDoubtful))
    return [{ name: ownName(observation), isOwn: true, paths: remote }];
  return bad.map((member) => ({ name: nameOf(member), isOwn: false, paths: [member] }));
}

export function lossSuspects(observation: Observation): Suspect[] {
  const worst = Math.max(0, ...remoteMembers(observation).map((member) => lossTo(observation, member)));
  return suspects(
    observation,
    (member) => lossTo(observation, member) > 0,
    (member) => lossTo(observation, member, 3) > worst / 8,
  );
}

export function mtuSuspects(observation: Observation): Suspect[] {
  const isLost = ({ network }: MemberView): boolean => network?.largeLost !== undefined;
  // The metrics page is a large response too, so a missing page is a weak sign of the same fault.
  return suspects(observation, isLost, (member) => isLost(member) || member.metrics === undefined);
}

/** True if the doctor's machine runs a member, and none of several other machines has answered a probe. */
function areOthersSilent(observation: Observation): boolean {
  const local = localMember(observation);
  const others = observation.members.filter((member) => member !== local);
  return local !== undefined && others.length > 1 && others.every(isSilentMachine);
}

/** Not even the kernel of the member's machine has answered a probe. */
export function isSilentMachine({ reachable, network }: Partial<MemberView> = {}): boolean {
  return !reachable && network !== undefined && network.roundTripMillis === undefined;
}

/**
 * Says both of the things that it can mean if most machines are silent, since nothing on this one tells them apart.
 * Undefined if they are not, or if the operator has said that they are gone.
 */
export function partitionOrOutage(observation: Observation): string | undefined {
  const { members, decided } = observation;
  const others = members.filter(isSilentMachine).map(nameOf);
  const isMajority = others.length > 1 && 2 * others.length > members.length;
  if (!isMajority || localMember(observation) === undefined || decided?.gone.length) return undefined;
  return `${ownName(observation)}, where the doctor runs, reaches none of ${others.join(", ")}: either a network partition has cut it off, or those machines are off and the quorum is lost`;
}

/**
 * True if no other machine responds to the doctor although the local member has a quorum, so that they cannot all be
 * down.
 */
export function isIsolated(observation: Observation): boolean {
  const { readMillis, readError } = localMember(observation) ?? {};
  const hasQuorum = readMillis !== undefined && readError === undefined && cluster(observation).quorum > 1;
  return hasQuorum && areOthersSilent(observation);
}

/**
 * The members that do not answer, whose address this machine has although they are not set up here. The doctor's probes
 * end on its own machine, and say nothing about them.
 */
export function shadowedPeers(observation: Observation): Peer[] {
  const { node, ownHosts = [], survey = [], decided } = observation;
  const hostsOf = ({ peerUrls }: Peer): string[] => peerUrls.map(hostOf);
  const here = [
    ...nodesHere(observation).map(({ memberName }) => memberName),
    ...(node?.neighbours ?? []).map(({ name }) => name),
  ];
  // Members that share one address are on one machine.
  const shared = survey.filter(({ name }) => here.includes(name)).flatMap(hostsOf);
  return survey.filter(
    (peer) =>
      shared.length > 0 &&
      peer.name !== "" &&
      peer.status === undefined &&
      !decided?.gone.includes(peer.name) &&
      hostsOf(peer).every((host) => ownHosts.includes(host) && !shared.includes(host)),
  );
}

/** True if the member with this id does not respond, but the network path to it is bad, so that it may still be healthy. */
export function isBehindBadPath(observation: Observation, id: string): boolean {
  if (shadowedPeers(observation).some((peer) => peer.id === id)) return true;
  const member = observation.members.find((one) => one.id === id);
  if (member === undefined || member.reachable || failureAt(member)?.kind === "refused") return false;
  return (
    member.network?.largeLost !== undefined || lossTo(observation, member) > 0 || isIsolated(observation)
  );
}

/**
 * A lower bound of the round trip between two members, in seconds: by the triangle inequality, the difference of
 * their distances from the doctor's machine. It is exact if one of them is on that machine.
 */
export function kernelRoundTrip(observation: Observation, a: MemberView, b: MemberView): number | undefined {
  const local = localMember(observation);
  const [x, y] = [a, b].map((member) => (member === local ? 0 : member.network?.roundTripMillis));
  return x === undefined || y === undefined ? undefined : Math.abs(x - y) / 1000;
}
