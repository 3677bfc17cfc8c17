// Lets the rules judge each observed machine by itself. A machine borrows from the others only what it could not see,
// so that no fault is lost, or is given to another machine. The order of the machines must never matter.

import { type Peer, sharesUrl } from "../../host/cluster/peer.ts";
import { isUp } from "../../host/cluster/rules.ts";
import { isPortClosed, nameOf } from "../facts/cluster-facts.ts";
import { nodesHere } from "../facts/node-facts.ts";
import type { Gap, MemberView, NodeView, Observation, PathView } from "../model/observation.ts";
import { STORE_GAP } from "../model/observation.ts";
import { complaintOf } from "../rules/complaint.ts";

const LOOPBACK = /(^|\/\/)(127\.|localhost|\[::1\])/;
/** The observations of one run are at most this far apart. */
const SAME_TIME_MILLIS = 60_000;
const APART_MINUTES_MAX = 15;

/** The machine's member if it has only one, because steps name members. */
export function machineName(observation: Observation): string {
  const [node, ...more] = nodesHere(observation);
  return node !== undefined && more.length === 0 ? node.memberName : (observation.hostname ?? "this machine");
}

/** One view for each machine. The first speaks for all where a report has room for one, as for the user's request. */
export function viewsOf(observations: readonly Observation[]): Observation[] {
  const all = newestOfEach(observations);
  if (all.length === 1) return all;
  const rank = (view: Observation): number => (complaintOf(view) ? 0 : view.node ? 1 : 2);
  return all.map((own) => viewOf(own, all)).sort((a, b) => rank(a) - rank(b));
}

const timeOf = ({ takenAt }: Observation): number => Date.parse(takenAt);

/** In the order of their names. */
function newestOfEach(all: readonly Observation[]): Observation[] {
  const keyOf = (one: Observation): string =>
    `${nodesHere(one).map(({ hostname, memberName }) => `${memberName} ${hostname}`)}` ||
    (one.hostname ?? "");
  const byName = new Map(
    all.toSorted((a, b) => timeOf(a) - timeOf(b)).map((one) => [keyOf(one) || one, one]),
  );
  return [...byName.values()].sort((a, b) => keyOf(a).localeCompare(keyOf(b)));
}

function viewOf(own: Observation, all: readonly Observation[]): Observation {
  const others = all.filter((one) => one !== own).sort((a, b) => timeOf(a) - timeOf(b));
  const elsewhere = others.flatMap(nodesHere);
  const shared = (["backupStore", "history", "keys", "load"] as const).flatMap((field) =>
    others.flatMap((one) => (one[field] === undefined ? [] : [[field, one[field]]])),
  );
  return {
    ...Object.fromEntries(shared),
    ...own,
    members: membersOf(own, others),
    survey: surveyOf(own, others),
    elsewhere,
    ...(own.paths && { paths: own.paths.filter((path) => !endsAtExit(path, elsewhere)) }),
    isCutShort: all.some(({ isCutShort }) => isCutShort),
    // A store in a directory is on one machine.
    gaps: [
      ...own.gaps.filter(({ what }) => what !== STORE_GAP || !others.some(({ backupStore }) => backupStore)),
      ...apart(all),
    ],
  };
}

/** A member that exits at each start opens its ports for a moment, so a probe may end there in any way. */
function endsAtExit({ to, failure }: PathView, nodes: readonly NodeView[]): boolean {
  const { isRunning, log } = nodes.find(({ memberName }) => memberName === to) ?? {};
  const hasArrived = !["files", "name", "route"].includes(failure?.layer ?? "");
  return hasArrived && (isRunning === false || log?.endings !== undefined);
}

/** Of two readings of a member, whether the other machine's is the better one. */
function replaces(theirs: Reading, ours: Reading): boolean {
  const later = timeOf(theirs.from) - timeOf(ours.from);
  if (theirs.isUp) return ours.isUp ? later > SAME_TIME_MILLIS : !isLaterStop(ours, -later);
  return ours.isUp ? isLaterStop(theirs, later) : ours.isSilent === true && nodeIn(theirs) !== undefined;
}

function nodeIn({ from, name }: Reading): NodeView | undefined {
  return nodesHere(from).find(({ memberName }) => memberName === name);
}

/** Whether a reading without an answer, which began `lead` milliseconds after one with an answer, shows a stop. */
function isLaterStop(reading: Reading, lead: number): boolean {
  const node = nodeIn(reading);
  if (node !== undefined && lead > (node.isRunning === false ? 0 : SAME_TIME_MILLIS)) return true;
  // From another machine, only a closed port does, once the other observation has ended.
  return reading.isClosed === true && lead > 1000 * (reading.from.ownDelay?.ofSeconds ?? Infinity);
}

type Reading = {
  readonly from: Observation;
  readonly name: string;
  readonly isUp: boolean;
  readonly isSilent?: boolean;
  readonly isClosed?: boolean;
};

function membersOf(own: Observation, others: readonly Observation[]): MemberView[] {
  const readings = own.members.map((view) => ({ view, from: own }));
  const described = ({ view, from }: (typeof readings)[number]): Reading => ({
    from,
    name: view.name,
    isUp: view.reachable,
    isClosed: isPortClosed(view),
  });
  for (const from of others)
    for (const seen of from.members) {
      const view = fromOutside(seen, [own, ...others]);
      if (view === undefined) continue;
      const at = readings.findIndex(
        ({ view: { id, endpoint } }) => endpoint === view.endpoint || (id !== "" && id === view.id),
      );
      const ours = readings[at];
      if (ours === undefined) readings.push({ view, from });
      else if (replaces(described({ view, from }), described(ours))) {
        const { endpoint, network } = ours.view;
        readings[at] = { view: { ...view, endpoint, ...(network && { network }) }, from };
      } else if (view.store && ours.view.reachable)
        readings[at] = { ...ours, view: { store: view.store, ...ours.view } };
    }
  return readings.map(({ view }) => view).sort((a, b) => nameOf(a).localeCompare(nameOf(b)));
}

/** Drops what is true only for the other machine. Its loopback address would lead a command to the wrong member. */
function fromOutside(
  { network, clock, ...member }: MemberView,
  all: readonly Observation[],
): MemberView | undefined {
  if (!LOOPBACK.test(member.endpoint)) return member;
  const listed = all.flatMap((observation) => [
    ...observation.members.flatMap(({ memberList }) => memberList ?? []),
    ...nodesHere(observation).flatMap(({ directory }) => directory?.members ?? []),
  ]);
  const endpoint = listed
    .flatMap(({ id, clientUrls }) => (id === member.id ? clientUrls : []))
    .find((url) => !LOOPBACK.test(url));
  if (endpoint !== undefined) return { ...member, endpoint };
  return member.reachable ? { ...member, endpoint: `CLIENT_URL_OF_${member.name}` } : undefined;
}

function surveyOf(own: Observation, others: readonly Observation[]): Peer[] {
  const readings: (Reading & { readonly peer: Peer })[] = [];
  for (const from of [own, ...others])
    for (const peer of (from.survey ?? []).filter(({ peerUrls }) => peerUrls.length > 0)) {
      const reading = {
        peer,
        from,
        name: peer.name,
        isUp: isUp(peer),
        isSilent: peer.state === "unreachable",
        isClosed: peer.state === "stopped",
      };
      const at = readings.findIndex((one) => sharesUrl(one.peer.peerUrls, peer.peerUrls));
      if (at < 0) readings.push(reading);
      else if (replaces(reading, readings[at]!)) readings[at] = reading;
    }
  return readings.map(({ peer }) => peer);
}

function apart(all: readonly Observation[]): Gap[] {
  const minutes = (Math.max(...all.map(timeOf)) - Math.min(...all.map(timeOf))) / 60_000;
  if (minutes <= APART_MINUTES_MAX) return [];
  const why = `the files were collected ${Math.round(minutes)} minutes apart, and a member may have run since`;
  return [{ what: "all nodes at one time", why, advice: "collect them again before you change any data" }];
}
