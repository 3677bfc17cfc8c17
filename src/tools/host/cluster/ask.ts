// Asks one port of a member who it is and which members it knows. It only reads, and never rejects because of a member.
import { parseBigJson } from "../../../base/go/json.ts";
import { PEER_HEADERS } from "../../../base/peer-headers.ts";
import { RpcError } from "../../../client/errors.ts";
import { ServiceClient } from "../../../client/services/service-client.ts";
import { httpGet } from "../../../client/transport/http-get.ts";
import type { ClientOptions } from "../../../client/transport/rpc.ts";
import type { TlsOptions } from "../../../client/transport/secure-context.ts";
import { hexId } from "../../../core/cluster/ids.ts";
import { memberFromJson } from "../../../storage/etcdfile/member-json.ts";
import type { Member, StatusResponse } from "../../../wire/generated/etcdserverpb.ts";
import { dial } from "./dial.ts";
import { type Failure, failureOf } from "./failure.ts";
import { type ClientAnswer, listed, type Peer, type PeerAnswer } from "./peer.ts";
import { releaseIn } from "./versions.ts";

/** How this node's commands reach the members. */
export type Access = {
  readonly options: Omit<ClientOptions, "endpoints">;
  /** The member's own peer certificate. */
  readonly peerTls: TlsOptions | undefined;
  readonly timeoutMillis: number;
  /** For tests: replaces the sockets. */
  readonly network?: Network;
};

export type Network = {
  readonly connect: (options: ClientOptions) => ServiceClient;
  readonly dial: typeof dial;
  readonly httpGet: typeof httpGet;
};

const SOCKETS: Network = { connect: (options) => new ServiceClient(options), dial, httpGet };

export function networkOf({ network = SOCKETS }: Access): Network {
  return network;
}

/** The calls that decide whether a member serves. */
export type Calls = {
  readonly status: () => Promise<StatusResponse>;
  readonly members: (serializable: boolean) => Promise<{ readonly members: readonly Member[] }>;
};

const NO_LEADER: Failure = { kind: "error", text: "it has no leader" };

/** Runs `use` with a client for one endpoint. */
export async function withClient<T>(
  access: Access,
  endpoint: string,
  use: (client: ServiceClient) => Promise<T>,
): Promise<T> {
  const client = networkOf(access).connect({ ...access.options, endpoints: [endpoint] });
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

export async function askClientPort(url: string, access: Access): Promise<ClientAnswer> {
  const failure = await whyClosed(url, access);
  if (failure !== undefined) return { isOpen: false, failure };
  const { timeoutMillis } = access;
  return await withClient(access, url, (client) =>
    askMember({
      status: () => client.maintenance.status({ timeoutMillis }),
      members: (serializable) => client.cluster.memberList({ timeoutMillis, serializable }),
    }),
  );
}

/** Asks a member for its status and member list. The caller has checked that its client port accepts connections. */
export async function askMember(calls: Calls): Promise<ClientAnswer> {
  const once = async (): Promise<ClientAnswer> => {
    const answer = await orProblem(ask(calls));
    return { isOpen: true, ...(answer instanceof RpcError ? { failure: failureOf(answer) } : answer) };
  };
  const first = await once();
  // An election has just ended, as it does after the leader's node has failed. That is not a lost quorum.
  return first.failure?.kind === "election" ? await once() : first;
}

async function ask(calls: Calls): Promise<Omit<ClientAnswer, "isOpen">> {
  const { header, leader, version, dbSize, isLearner } = await calls.status();
  const status = {
    memberId: hexId(header!.memberId),
    clusterId: hexId(header!.clusterId),
    leader: hexId(leader),
    revision: header!.revision,
    version,
    dbSize,
    isLearner,
  };
  let failure = leader === 0n ? NO_LEADER : undefined;
  if (isLearner) return { status, failure };
  if (failure === undefined) {
    // A linearizable member list proves a quorum and a current member. Unlike a read, it also works under an alarm.
    const current = await orProblem(calls.members(false));
    if (!(current instanceof RpcError)) return { status, members: current.members.map(listed) };
    failure = { ...failureOf(current), text: current.message };
  }
  const { members } = await calls.members(true);
  return { status, failure, members: members.map(listed) };
}

/** Asks as a joining member does. Every version responds with the list that it really uses. */
export async function askPeerPort(url: string, access: Access): Promise<PeerAnswer> {
  const failure = await whyClosed(url, access);
  if (failure !== undefined) return { isOpen: false, failure };
  const page = await peerPage(url, "/members", access);
  try {
    if (!page.ok || page.code !== 200) throw new Error(page.ok ? `HTTP status ${page.code}` : page.error);
    const members = parseBigJson(page.body);
    if (!Array.isArray(members)) throw new Error("the response is not a member list");
    return { isOpen: true, members: members.map((member) => listed(memberFromJson(member))) };
  } catch (error) {
    return { isOpen: true, failure: failureOf(error) };
  }
}

/** Reads a page of a peer port, with the member's own peer certificate. */
export function peerPage(url: string, path: string, access: Access): ReturnType<typeof httpGet> {
  return networkOf(access).httpGet(url.replace(/\/$/, "") + path, access.timeoutMillis, access.peerTls);
}

/** Resolves to undefined if the port accepts a connection. */
async function whyClosed(url: string, access: Access): Promise<Failure | undefined> {
  const address = /^unix|:\d+\/?$/.test(url) ? url : `${url.replace(/\/$/, "")}:2379`;
  const { failure } = await networkOf(access).dial(
    address,
    access.options.dialTimeoutMillis ?? access.timeoutMillis,
  );
  return failure?.kind === "refused" ? { ...failure, text: "connection refused" } : failure;
}

/** Reads a member's metrics; "" if it serves none. */
export async function metricsAt(endpoint: string, access: Access): Promise<string> {
  const { tls } = access.options;
  const url = endpoint.includes("://") ? endpoint : `${tls === undefined ? "http" : "https"}://${endpoint}`;
  const page = await networkOf(access).httpGet(`${url}/metrics`, access.timeoutMillis, tls);
  return page.ok && page.code === 200 ? page.body : "";
}

/**
 * What a member runs: "Cairn 0.1.0+5d41402a" or "etcd 3.6.5". Both report an etcd version, so they are told apart by
 * their metrics. With --listen-client-http-urls the client port has none, and a header on the peer port decides.
 */
export async function releaseOf(access: Access, peer: Peer): Promise<string | undefined> {
  const { endpoint, peerUrls, status, state } = peer;
  if (state === "stopped" || state === "unreachable") return undefined;
  const etcd = `etcd ${status?.version ?? ""}`.trim();
  const page = endpoint === undefined ? "" : await metricsAt(endpoint, access);
  if (page !== "") return /^cairn_/m.test(page) ? `Cairn ${releaseIn(page)}` : etcd;
  for (const url of peerUrls) {
    const answer = await peerPage(url, "/version", access);
    if (!answer.ok || answer.code !== 200) continue;
    return PEER_HEADERS.version.name in answer.headers
      ? `Cairn ${answer.headers[PEER_HEADERS.version.name]}`
      : etcd;
  }
  return undefined;
}
