// Collects data from etcd members. The survey of host/cluster finds them, and decides which of them respond and which
// are running. At each URL that it asks, the doctor also reads the metrics and times requests. It only reads, and a
// member that hangs or refuses is a result, not a failure.

import type { TlsOptions } from "../../../../client/transport/secure-context.ts";
import { unlessRefused } from "../../../../node/host/unless-refused.ts";
import { type Access, askPeerPort } from "../../../host/cluster/ask.ts";
import { conditionsAtPeerPort } from "../../../host/cluster/ask-health.ts";
import { dial } from "../../../host/cluster/dial.ts";
import { type Failure, failureOf } from "../../../host/cluster/failure.ts";
import {
  atPeerHost,
  type ClientAnswer,
  isLoopback,
  type Listed,
  memberAt,
  type Peer,
  type PeerAnswer,
  sharesUrl,
} from "../../../host/cluster/peer.ts";
import { isUp } from "../../../host/cluster/rules.ts";
import { surveyWith } from "../../../host/cluster/survey.ts";
import { probeAccess } from "../../../host/path-probe.ts";
import { withoutScheme } from "../../model/addresses.ts";
import type { Gap, MemberView } from "../../model/observation.ts";
import { certificateView } from "./certificate.ts";
import type { Connection } from "./connection.ts";
import { Deadline } from "./deadline.ts";
import { CALL_MILLIS, type Identity, MemberCalls, unanswered } from "./member-calls.ts";
import { baseOf, readPages } from "./member-pages.ts";
import { NetworkProbe } from "./network-probe.ts";
import { ownClock } from "./own-delay.ts";
import { timedRequests } from "./timed-requests.ts";
import { adviceFor } from "./why.ts";

const DIAL_MILLIS = 2000;
/** A member that takes this long for one step would not be read completely within the usual timeout. */
const LATE_MILLIS = 1000;
const LAST_RESORT_MILLIS = 15_000;
/** How long a silent endpoint may delay the reading of the members that others have listed. */
const HEAD_START_MILLIS = 500;

export type CollectedMembers = {
  readonly members: readonly MemberView[];
  readonly survey: readonly Peer[];
  readonly gaps: readonly Gap[];
};

/** What the doctor has learned about the cluster from its own machine, in addition to the endpoints. */
export type Leads = {
  /** The members that run here, or are set up here. */
  readonly locals?: readonly Listed[];
  /** Members that may no longer exist, or never have. */
  readonly hints?: readonly Listed[];
  readonly peerTls?: TlsOptions | undefined;
  /** Receives partial results. A member that has neither responded nor failed is left out. */
  readonly keep?: ((part: CollectedMembers) => void) | undefined;
};

/** The observation of one endpoint. */
type Visit = {
  readonly gaps: readonly Gap[];
  /** Resolves early, whereas the view needs the second reading of the metrics. */
  readonly identity: Promise<Identity>;
  readonly view: Promise<MemberView>;
};

export async function collectMembers(
  connection: Connection,
  deadline: Deadline,
  { locals = [], hints = [], peerTls, keep }: Leads = {},
): Promise<CollectedMembers> {
  const { endpoints } = connection;
  const visits = new Map<string, Visit>();
  const soFar = new Map<string, MemberView>();
  const note = (view: MemberView): void =>
    keep?.({ members: [...soFar.set(view.id || view.endpoint, view).values()], survey: [], gaps: [] });
  const visit = (url: string): Visit => {
    if (!visits.has(withoutScheme(url)))
      visits.set(withoutScheme(url), begin(url, connection, deadline, note));
    return visits.get(withoutScheme(url))!;
  };
  for (const endpoint of endpoints) visit(endpoint);
  const responded = new Set<string>();
  const timers: NodeJS.Timeout[] = [];
  const client = async (url: string): Promise<ClientAnswer> => {
    const { seen, answer } = await visit(url).identity;
    responded.add(seen.id);
    // The survey proceeds in rounds. The other members are visited early, so that the metrics of all cover the same
    // seconds.
    const visitOthers = (): void => {
      for (const { id, clientUrls } of seen.memberList ?? [])
        if (!responded.has(id)) clientUrls.forEach(visit);
    };
    timers.push(setTimeout(visitOthers, HEAD_START_MILLIS));
    return await answer;
  };
  const given = [...locals, ...endpoints.map(memberAt)];
  const peers = await surveyWith([...given, ...hints], {
    client,
    peer: (url) => askPeer(url, peerTls, deadline),
  });
  for (const timer of timers) clearTimeout(timer);
  const views = await Promise.all([...visits.values()].map(({ view }) => view));
  const survey = withoutWrongHints(peers, given);
  const access = { options: {}, peerTls, timeoutMillis: Math.max(LATE_MILLIS, deadline.left(CALL_MILLIS)) };
  const members = await Promise.all(
    viewsOf(survey, views).map((view) => withPeerReport(view, survey, access)),
  );
  const gaps = members.flatMap(({ endpoint }) => visit(endpoint).gaps);
  keep?.({ members, survey, gaps });
  const hashed = await withHashes(members, connection, deadline, gaps);
  return { members: hashed, survey, gaps: [...gaps, ...unreachableGaps(hashed)] };
}

/**
 * Queries a peer URL. A TLS handshake needs a peer certificate: any other would only leave a rejection in the member's
 * log.
 */
async function askPeer(
  url: string,
  peerTls: TlsOptions | undefined,
  deadline: Deadline,
): Promise<PeerAnswer> {
  // With a shorter timeout, a missing response would prove nothing.
  const dialTimeoutMillis = Math.max(LATE_MILLIS, deadline.left(DIAL_MILLIS));
  if (peerTls === undefined && !url.startsWith("http:"))
    return await ownClock.retryIfStalled(dialTimeoutMillis, (millis) => dial(url, millis));
  const timeoutMillis = Math.max(LATE_MILLIS, deadline.left(CALL_MILLIS));
  return await ownClock.retryIfStalled(dialTimeoutMillis, (millis) =>
    askPeerPort(url, {
      options: { dialTimeoutMillis: millis },
      peerTls,
      timeoutMillis: Math.max(millis, timeoutMillis),
    }),
  );
}

async function withPeerReport(view: MemberView, peers: readonly Peer[], access: Access): Promise<MemberView> {
  const peer = peers.find(({ id, peerPort }) => id === view.id && peerPort?.members !== undefined);
  if (peer === undefined || view.metrics !== undefined) return view;
  const conditions = await conditionsAtPeerPort(peer, access);
  return conditions?.length ? { ...view, conditions } : view;
}

/** Drops the unresponsive nodes that no running member lists: each was a wrong hint, or has since been removed. */
function withoutWrongHints(peers: readonly Peer[], given: readonly Listed[]): Peer[] {
  const live = peers.flatMap(({ members, peerPort }) => members ?? peerPort?.members ?? []);
  return peers.flatMap((peer) => {
    if (live.length === 0 || peer.status !== undefined || live.some(({ id }) => id === peer.id)) return peer;
    const isGiven = given.some(({ clientUrls }) => sharesUrl(clientUrls, peer.clientUrls));
    // This is a local member whose configured peer URL differs from the one in the member list.
    const isListedElsewhere =
      peer.name !== "default" && peer.name !== "" && live.some(({ name }) => name === peer.name);
    return (isGiven || isUp(peer)) && !isListedElsewhere ? { ...peer, id: "" } : [];
  });
}

/** One view for each node that has a client URL of its own, in the order in which they were asked. */
function viewsOf(peers: readonly Peer[], views: readonly MemberView[]): MemberView[] {
  const owners = new Map<MemberView, Peer>();
  const at = (urls: readonly string[]): MemberView[] =>
    views.filter(({ endpoint }) => urls.some((url) => withoutScheme(url) === withoutScheme(endpoint)));
  const taken = at(peers.flatMap(({ endpoints = [] }) => endpoints));
  for (const peer of peers.toSorted((a, b) => Number(a.id === "") - Number(b.id === ""))) {
    // Several members may advertise one loopback URL, which then says nothing about those on other machines.
    const isShared = (url: string): boolean =>
      isLoopback(url) &&
      peers.some((other) => other !== peer && other.id !== "" && sharesUrl(other.clientUrls, [url]));
    const own = at(
      peer.endpoints ?? [...peer.clientUrls.filter((url) => !isShared(url)), ...atPeerHost(peer)],
    );
    const free = own.filter(
      (view) => !owners.has(view) && (peer.status !== undefined || !taken.includes(view)),
    );
    const view = free.find(({ reachable }) => reachable) ?? free[0];
    if (view !== undefined) owners.set(view, peer);
  }
  return views.flatMap((view) => {
    const peer = owners.get(view);
    return peer === undefined ? [] : { ...view, id: view.id || peer.id, name: view.name || peer.name };
  });
}

/** If a member list is known, findings report unreachable members. Otherwise only these gaps do. */
function unreachableGaps(members: readonly MemberView[]): Gap[] {
  if (members.some(({ memberList }) => memberList !== undefined)) return [];
  return members
    .filter(({ reachable }) => !reachable)
    .map(({ endpoint, error = "" }) => ({ what: endpoint, why: error, advice: adviceFor(failureOf(error)) }));
}

function begin(
  endpoint: string,
  connection: Connection,
  deadline: Deadline,
  note: (view: MemberView) => void,
): Visit {
  const gaps: Gap[] = [];
  const probe = new NetworkProbe(baseOf(endpoint, connection.tls !== undefined), connection.tls);
  const network = endpoint.startsWith("unix") ? undefined : probe.measure(deadline.left() / 2);
  const calls = new MemberCalls(endpoint, connection, deadline, gaps);
  const dialled = withRetry(
    endpoint,
    deadline,
    () => ownClock.retryIfStalled(deadline.left(DIAL_MILLIS), (millis) => dial(endpoint, millis, connection)),
    ({ failure }) => failure,
    ({ stalledAt }) => stalledAt === "tls" || (stalledAt === "tcp" && probe.isAnswered),
  );
  const identity = dialled.then(({ isOpen, failure }) =>
    failure === undefined
      ? withRetry(
          endpoint,
          deadline,
          () => calls.identity(),
          ({ seen }) => (seen.reachable ? undefined : failureOf(seen.error)),
        )
      : unanswered({ isOpen, failure }),
  );
  const view = async (): Promise<MemberView> => {
    const { failure: error, certificate: raw } = await dialled;
    // A malformed certificate is reported by the connection's error.
    const certificate = raw && unlessRefused(() => certificateView(raw, endpoint));
    const pageGaps: Gap[] = [];
    // After a failed connection attempt the HTTP pages are only a last resort, so the deadline is not extended for them.
    const limit =
      error === undefined ? deadline : new Deadline(Math.min(deadline.left(), LAST_RESORT_MILLIS));
    const id = identity.then(({ seen }) => seen.id);
    const mayHavePages = error === undefined || connection.metricsUrls.length > 0;
    const pages = mayHavePages ? readPages(endpoint, id, connection, limit, pageGaps) : undefined;
    const access =
      certificate &&
      ownClock.retryIfStalled(deadline.left(DIAL_MILLIS), (millis) =>
        probeAccess(withoutScheme(endpoint), millis),
      );
    const { seen: known, answer } = await identity;
    note({ endpoint, ...known });
    pages?.then(
      (page) => note({ endpoint, ...known, ...page }),
      () => {},
    );
    probe.noteVersion(known.status?.version);
    const read = known.reachable ? await timedRequests(endpoint, connection, deadline, pages) : {};
    const alarms = known.status && (await calls.alarms());
    await answer;
    calls.close();
    const [page, measured] = await Promise.all([pages, network]);
    // An unreachable member has no metrics either, which needs no further gap.
    if (known.reachable) gaps.push(...pageGaps);
    return {
      endpoint,
      ...known,
      ...read,
      ...alarms,
      ...page,
      ...(measured && { network: measured }),
      ...(certificate === undefined ? {} : { certificate }),
      ...(access === undefined ? {} : { access: await access }),
    };
  };
  return { gaps, identity, view: view() };
}

/**
 * Extends the deadline if a member whose machine is up responds late or not at all, and then tries once more. A
 * machine that is off gets no extension.
 */
async function withRetry<T>(
  endpoint: string,
  deadline: Deadline,
  attempt: () => Promise<T>,
  failureIn: (result: T) => Failure | undefined,
  isLate = ({ kind }: Failure): boolean => kind === "silent",
): Promise<T> {
  const elapsed = ownClock.stopwatch();
  const result = await attempt();
  const failure = failureIn(result);
  const why = `${withoutScheme(endpoint)} accepts connections, but responds late`;
  if (failure !== undefined) return isLate(failure) && deadline.extend(why) ? await attempt() : result;
  if (elapsed() > LATE_MILLIS) deadline.extend(why);
  return result;
}

/**
 * HashKV of all members at the newest revision that all of them have. Runs last, because it reads the whole
 * database.
 */
async function withHashes(
  members: readonly MemberView[],
  connection: Connection,
  deadline: Deadline,
  gaps: Gap[],
): Promise<MemberView[]> {
  const revisions = members.flatMap(({ status }) => (status === undefined ? [] : [status.revision]));
  if (revisions.length < 2) return [...members];
  const revision = Math.min(...revisions);
  return Promise.all(
    members.map(async (member) => {
      if (member.status === undefined) return member;
      const calls = new MemberCalls(member.endpoint, connection, deadline, gaps);
      const hash = await calls.hash(revision);
      calls.close();
      return hash === undefined ? member : { ...member, hash };
    }),
  );
}
