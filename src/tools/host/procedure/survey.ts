// Finds out which members a cluster has and what each of them is doing. The membership comes from the living members
// and from the data. --initial-cluster only suggests where to ask, because it is stale on most nodes.
import { connect } from "node:net";
import { errors } from "../../../base/errors.ts";
import { RpcError } from "../../../client/errors.ts";
import { ServiceClient } from "../../../client/services/service-client.ts";
import { httpGet } from "../../../client/transport/http-get.ts";
import type { ClientOptions } from "../../../client/transport/rpc.ts";
import type { TlsOptions } from "../../../client/transport/secure-context.ts";
import { hexId } from "../../../core/cluster/ids.ts";
import { quorumOf } from "../../../core/cluster/quorum.ts";
import type { StatusResponse } from "../../../wire/generated/etcdserverpb.ts";
import { bare } from "../settings/client-access.ts";

export type Listed = {
  readonly id: bigint;
  /** Empty until the member has started for the first time. */
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  readonly isLearner: boolean;
};

/**
 * - serving: it has a leader, and the leader has a quorum.
 * - waiting: it runs, but does not serve. etcd does not respond to clients at all if it has started without a quorum.
 * - stopped: its machine refuses connections.
 * - unreachable: nothing is known. It may be serving behind a broken network.
 */
export type PeerState = "serving" | "waiting" | "stopped" | "unreachable";

export type Peer = Listed & {
  readonly state: PeerState;
  /** Why it does not serve. */
  readonly problem?: string | undefined;
  /** The client URL at which it responded, and its response. It may have another id than the listed one. */
  readonly endpoint?: string | undefined;
  readonly status?: StatusResponse | undefined;
  /** Its own member list. A learner does not give one. */
  readonly members?: readonly Listed[] | undefined;
};

/** How this node's commands reach the members. */
export type Access = {
  readonly options: Omit<ClientOptions, "endpoints">;
  /** The member's own peer certificate. */
  readonly peerTls: TlsOptions | undefined;
  readonly timeoutMillis: number;
};

/** Runs `use` with a client for one endpoint. */
export async function withClient<T>(
  { options }: Access,
  endpoint: string,
  use: (client: ServiceClient) => Promise<T>,
): Promise<T> {
  const client = new ServiceClient({ ...options, endpoints: [endpoint] });
  try {
    return await use(client);
  } finally {
    client.close();
  }
}

/** Converts a failed call to a value, so that it can be reported. */
export function orProblem<T>(call: Promise<T>): Promise<T | RpcError> {
  return call.catch((error: unknown) => {
    if (error instanceof RpcError) return error;
    throw error;
  });
}

export function nameOf({ name, id, peerUrls, clientUrls }: Listed): string {
  return name || (id === 0n ? (peerUrls[0] ?? clientUrls[0] ?? "") : hexId(id));
}

export function votersOf(members: readonly Listed[]): Listed[] {
  return members.filter(({ isLearner }) => !isLearner);
}

export function sharesUrl(some: readonly string[], others: readonly string[]): boolean {
  return some.some((one) => others.some((other) => bare(one) === bare(other)));
}

/** A member that is known only by a client URL. */
export function memberAt(endpoint: string): Listed {
  return { id: 0n, name: "", peerUrls: [], clientUrls: [endpoint], isLearner: false };
}

/**
 * Probes the `known` members, and those that they list. Returns one entry for each node: nodes are told apart by their
 * URLs, because a member that was replaced has another id. Never rejects because of a member.
 */
export async function survey(known: readonly Listed[], access: Access): Promise<Peer[]> {
  const first = await Promise.all(distinct(known).map((member) => probe(member, access)));
  // The lists of serving members are the most recent.
  const lists = first.toSorted((a, b) => Number(b.state === "serving") - Number(a.state === "serving"));
  const listed = distinct(lists.flatMap(({ members = [] }) => members));
  const more = listed.filter((member) => !first.some((peer) => wasProbedAs(peer, member)));
  const probed = [...(await Promise.all(more.map((member) => probe(member, access)))), ...first];
  // A node may have been probed twice.
  const all = distinct(
    probed.toSorted((a, b) => Number(b.status !== undefined) - Number(a.status !== undefined)),
  );
  return all.map((peer) => named(peer, listed)).sort((a, b) => nameOf(a).localeCompare(nameOf(b)));
}

/** Longer than an election takes. A member that has found no leader by then needs other members. */
export const ELECTION_MILLIS = 10_000;

/** Whether some voters have no leader although a majority responds, and too few serve without them. */
export function mayBeElecting(peers: readonly Peer[]): boolean {
  return peers.some(({ status: own, members }) => {
    if (own?.leader !== 0n || members === undefined) return false;
    const voters = votersOf(members).map(({ id }) => id);
    const responding = peers.filter(
      ({ status }) =>
        status?.header?.clusterId === own.header!.clusterId && voters.includes(status.header.memberId),
    );
    const quorum = quorumOf(voters.length);
    return (
      responding.length >= quorum && responding.filter(({ state }) => state === "serving").length < quorum
    );
  });
}

/** A stored list lacks the client URLs of a member that never ran beside this one, so such a probe proves nothing. */
function wasProbedAs(peer: Peer, member: Listed): boolean {
  if (!isSameNode(peer, member)) return false;
  const hadAllUrls =
    peer.peerUrls.length > 0 && (peer.clientUrls.length > 0 || member.clientUrls.length === 0);
  return peer.status !== undefined || hadAllUrls;
}

function named(peer: Peer, listed: readonly Listed[]): Peer {
  const id = peer.status?.header?.memberId;
  const entry =
    peer.members?.find((one) => one.id === id) ??
    listed.find((one) => (id === undefined ? isSameNode(one, peer) : one.id === id));
  return entry === undefined ? peer : { ...peer, ...entry, name: entry.name || peer.name };
}

function isSameNode(a: Listed & Partial<Peer>, b: Listed & Partial<Peer>): boolean {
  // Servers that were restored separately can have one id and one peer URL, but each publishes its own client URLs.
  if (
    a.members !== undefined &&
    b.members !== undefined &&
    a.id === b.id &&
    a.clientUrls.join() !== b.clientUrls.join()
  )
    return false;
  // Client URLs decide only where a peer URL is unknown: members may all advertise one load balancer.
  return a.peerUrls.length > 0 && b.peerUrls.length > 0
    ? sharesUrl(a.peerUrls, b.peerUrls)
    : sharesUrl(a.clientUrls, b.clientUrls);
}

function distinct<T extends Listed>(members: readonly T[]): T[] {
  return members.filter(
    (member, at) => members.findIndex((other) => other === member || isSameNode(other, member)) === at,
  );
}

export async function probe(member: Listed, access: Access): Promise<Peer> {
  const peer = await probeOnce(member, access);
  // An election has just ended, as it does after the leader's node has failed. That is not a lost quorum.
  return peer.problem?.includes(errors.leaderChanged.message) ? await probeOnce(member, access) : peer;
}

async function probeOnce(member: Listed, access: Access): Promise<Peer> {
  const { id, name, peerUrls, clientUrls, isLearner } = member;
  const listed = { id, name, peerUrls, clientUrls, isLearner };
  const urls = [...clientUrls, ...peerUrls];
  const dials = await Promise.all(
    urls.map((url) => dial(url, access.options.dialTimeoutMillis ?? access.timeoutMillis)),
  );
  let problem = "it does not respond to clients";
  for (const endpoint of clientUrls.filter((_, at) => dials[at] === "open")) {
    const answer = await orProblem(withClient(access, endpoint, (client) => ask(client, access)));
    if (answer instanceof RpcError) problem = answer.attempts.at(-1)?.error ?? answer.message;
    else {
      const own = answer.members?.find((one) => one.id === answer.status!.header!.memberId);
      return { ...listed, ...own, ...answer, endpoint };
    }
  }
  if (dials.includes("open")) return { ...listed, state: "waiting", problem };
  const other = dials.find((one) => one !== "ECONNREFUSED");
  if (other === undefined && urls.length > 0)
    return { ...listed, state: "stopped", problem: "connection refused" };
  return { ...listed, state: "unreachable", problem: other ?? "it has no URL" };
}

async function ask(
  client: ServiceClient,
  { timeoutMillis }: Access,
): Promise<Pick<Peer, "state" | "problem" | "status" | "members">> {
  const status = await client.maintenance.status({ timeoutMillis });
  const noLeader = status.leader === 0n ? "it has no leader" : undefined;
  if (status.isLearner) return { status, state: noLeader ? "waiting" : "serving", problem: noLeader };
  // A linearizable member list proves a quorum and a current member. Unlike a read, it also works under an alarm.
  const current = noLeader ?? (await orProblem(client.cluster.memberList({ timeoutMillis })));
  if (typeof current !== "string" && !(current instanceof RpcError))
    return { status, state: "serving", members: current.members };
  const { members } = await client.cluster.memberList({ timeoutMillis, serializable: true });
  return {
    status,
    state: "waiting",
    problem: typeof current === "string" ? current : current.message,
    members,
  };
}

/** Resolves to "open", or to the code of the error. */
function dial(url: string, timeoutMillis: number): Promise<string> {
  const [, host = "", port = "2379"] = /^\[?([^/\]]*?)\]?(?::(\d+))?$/.exec(bare(url)) ?? [];
  const path = /^unixs?:(?:\/\/)?(.*)/.exec(url)?.[1];
  return new Promise((resolve) => {
    const socket =
      path === undefined
        ? connect({ host, port: Number(port) % 65536, timeout: timeoutMillis })
        : connect({ path });
    const end = (outcome: string): void => {
      socket.destroy();
      resolve(outcome);
    };
    socket.on("connect", () => end("open"));
    socket.on("timeout", () => end("ETIMEDOUT"));
    socket.on("error", (error: NodeJS.ErrnoException) => end(error.code ?? error.message));
  });
}

/** Asks members at their peer URLs for the client URLs of the cluster, as a joining member does. */
export async function endpointsBehind(
  peerUrls: readonly string[],
  { peerTls, timeoutMillis }: Access,
): Promise<string[]> {
  const pages = await Promise.all(peerUrls.map((url) => httpGet(`${url}/members`, timeoutMillis, peerTls)));
  return pages.flatMap((page) => {
    try {
      const members: { clientURLs?: string[] }[] = page.ok && page.code === 200 ? JSON.parse(page.body) : [];
      return members.flatMap(({ clientURLs = [] }) => clientURLs.slice(0, 1).map(String));
    } catch {
      return [];
    }
  });
}

/** Reads a member's metrics; "" if it serves none. */
export async function metricsAt(
  endpoint: string,
  { options: { tls }, timeoutMillis }: Access,
): Promise<string> {
  const url = endpoint.includes("://") ? endpoint : `${tls === undefined ? "http" : "https"}://${endpoint}`;
  const page = await httpGet(`${url}/metrics`, timeoutMillis, tls);
  return page.ok && page.code === 200 ? page.body : "";
}

/** One line for each member, in columns. */
export function describePeers(peers: readonly Peer[]): string[] {
  const rows = peers.map((peer) => {
    const { state, status, problem, isLearner } = peer;
    const role = isLearner
      ? "learner"
      : status !== undefined && status.leader === status.header!.memberId
        ? "leader"
        : "";
    const details = [
      role,
      status && `revision ${status.header!.revision} of cluster ${hexId(status.header!.clusterId)}`,
      problem,
    ];
    return [nameOf(peer), peer.peerUrls[0] ?? "", state, details.filter(Boolean).join(", ")];
  });
  const width = (column: number): number => Math.max(...rows.map((row) => row[column]!.length));
  return rows.map(
    (row) =>
      `  ${row
        .map((cell, at) => cell.padEnd(width(at)))
        .join("  ")
        .trimEnd()}`,
  );
}
