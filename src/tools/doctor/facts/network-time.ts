// The time that the network adds to a request to a member.
import type { MemberView, Observation } from "../model/observation.ts";
import { cluster, nameOf } from "./cluster-facts.ts";
import { lossSuspects, lossTo, ownName, suspects } from "./network-facts.ts";
import { roundTrip } from "./peer-links.ts";

/** In seconds, for one round trip, with the expected wait for retransmissions. */
export type NetworkTime = {
  /** From the doctor's machine to the member's kernel. It does not grow if the member's process is busy. */
  readonly toMemberSeconds: number;
  /** From the member to the leader, and from there to a quorum. */
  readonly toQuorumSeconds: number;
  /** The member whose network causes most of it, or the doctor's machine if it runs no member. */
  readonly subject: string;
};

/** Linux retransmits after a round trip and this long. */
const RETRANSMIT_SECONDS = 0.2;
/** The retransmission timeout doubles with each loss, so the expected wait is infinite at a loss of 50 % or more. */
const LOSS_MAX = 0.45;
const DEFAULT_TIMERS = { heartbeat: 100, election: 1000 };

export function networkTime(observation: Observation, member: MemberView): NetworkTime {
  const { leader, up, quorum } = cluster(observation);
  const lossy = lossSuspects(observation);
  const lossAt = (one: MemberView): number => {
    const paths = lossy.find(({ name }) => name === nameOf(one))?.paths ?? [];
    return Math.max(0, ...paths.map((to) => lossTo(observation, to)));
  };
  const between = (a: MemberView, b: MemberView): number =>
    a === b
      ? 0
      : withLoss(roundTrip(observation, { a, b })?.meanSeconds ?? 0, Math.max(lossAt(a), lossAt(b)));
  const toMember = (one: MemberView): number =>
    withLoss((one.network?.roundTripMillis ?? 0) / 1000, lossTo(observation, one));

  const toMemberSeconds = toMember(member);
  const acknowledgements = leader === undefined ? [] : up.map((voter) => between(leader, voter));
  const toMajority = acknowledgements.sort((x, y) => x - y)[quorum - 1] ?? 0;
  const toLeader = between(member, leader ?? member);
  const toQuorumSeconds = toLeader + toMajority;

  // The machine at fault is the one to which the doctor's path is slow. Without such a path it is the leader, if even
  // its nearest followers are distant.
  const most = Math.max(toMemberSeconds, toLeader, toMajority);
  const slow = suspects(observation, (one) => toMember(one) > most / 3).map(({ name }) => name);
  const involved = [member, leader ?? member].map(nameOf);
  const isOwn = slow.includes(ownName(observation));
  const subject = isOwn
    ? ownName(observation)
    : (involved.find((name) => slow.includes(name)) ?? involved[toMajority > most / 2 ? 1 : 0]!);
  return { toMemberSeconds, toQuorumSeconds, subject };
}

/** The heartbeat interval and the election timeout in milliseconds, of this machine's member or else of any. */
export function timersOf({ node, members }: Observation): { heartbeat: number; election: number } {
  const flags = node?.flags ?? members.find((one) => one.flags)?.flags ?? {};
  return {
    heartbeat: Number(flags["heartbeat-interval"] ?? DEFAULT_TIMERS.heartbeat),
    election: Number(flags["election-timeout"] ?? DEFAULT_TIMERS.election),
  };
}

/** True if the timers were raised, and allow for this round trip. The operator then expects this latency. */
export function isTunedFor(observation: Observation, roundTripSeconds: number): boolean {
  const { heartbeat, election } = timersOf(observation);
  // etcd's guide asks for a heartbeat interval of 0.5 to 1.5 round trips, and an election timeout of ten.
  const millis = 1000 * roundTripSeconds;
  return election > DEFAULT_TIMERS.election && heartbeat >= millis / 2 && election >= 10 * millis;
}

function withLoss(roundTripSeconds: number, loss: number): number {
  const share = Math.min(loss, LOSS_MAX);
  return roundTripSeconds + ((RETRANSMIT_SECONDS + roundTripSeconds) * share) / (1 - 2 * share);
}
