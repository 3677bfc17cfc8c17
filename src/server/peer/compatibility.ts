// The headers with which members identify themselves, and the checks of cluster id and version before a request is
// handled (rafthttp's util.go and http.go).
import type { IncomingHttpHeaders, OutgoingHttpHeaders } from "node:http";
import type { ClusterId, MemberId } from "../../base/brand.ts";
import { MIN_CLUSTER_VERSION } from "../../base/version.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { advice } from "../../member/membership/advice.ts";
import type { LineageCheck } from "../../member/network/transport.ts";
import type { Logger } from "../../ports/logger.ts";

export const INCOMPATIBLE_VERSION = "incompatible version";
export const CLUSTER_ID_MISMATCH = "cluster ID mismatch";
const HISTORY_MISMATCH = "the members have different histories";

const OTHER_CLUSTER = advice(
  "the sender belongs to another cluster, or only one of the two members was restored",
  [
    'run "cairn member list" to see which members belong together, and check their peer URLs',
    'on a member that was wiped, or left out of a restore, run "cairn member join"',
  ],
);

/** This member's identity, for headers and log lines. */
export type Introduction = {
  readonly clusterId: ClusterId;
  readonly localId: MemberId;
  readonly serverVersion: string;
  /** This member's peer URLs. A member that does not know us yet sends its messages to these URLs. */
  readonly peerUrls: readonly string[];
  readonly lineage?: LineageCheck | undefined;
};

/** The headers of every request to /raft. */
export function introductionHeaders(introduction: Introduction): OutgoingHttpHeaders {
  const { clusterId, localId, serverVersion, peerUrls } = introduction;
  const headers: OutgoingHttpHeaders = {
    "X-Server-From": hexId(localId),
    "X-Server-Version": serverVersion,
    "X-Min-Cluster-Version": MIN_CLUSTER_VERSION,
    "X-Etcd-Cluster-ID": hexId(clusterId),
  };
  if (peerUrls.length > 0) headers["X-PeerURLs"] = peerUrls.join(",");
  if (introduction.lineage !== undefined) headers[CAIRN_LINEAGE_HEADER] = introduction.lineage.text;
  return headers;
}

/** Returns false if the headers show that another member with the same cluster id has a different lineage. */
export function sharesHistory(
  local: Introduction,
  remote: MemberId,
  headers: IncomingHttpHeaders,
  isStream = true,
): boolean {
  return local.lineage?.admits(remote, headerText(headers, CAIRN_LINEAGE_HEADER), isStream) ?? true;
}

export function mismatchText(local: Introduction): string {
  return local.lineage?.refusal ?? HISTORY_MISMATCH;
}

export function headerText(headers: IncomingHttpHeaders, name: string): string {
  const value = headers[name];
  return typeof value === "string" ? value : "";
}

/** Major and minor version, or undefined if invalid. Members before 2.1 send no version and count as 2.0. */
function majorMinor(text: string): readonly [number, number] | undefined {
  const match = /^(\d{1,9})\.(\d{1,9})\.\d+(?:[-+].*)?$/.exec(text === "" ? "2.0.0" : text);
  return match === null ? undefined : [Number(match[1]), Number(match[2])];
}

/** Negative if `a` is older than `b`. Patch versions are ignored, and an invalid version is the oldest. */
export function compareVersions(a: string, b: string): number {
  const left = majorMinor(a) ?? [-1, -1];
  const right = majorMinor(b) ?? [-1, -1];
  return left[0] - right[0] || left[1] - right[1];
}

/** Returns etcd's error message if the sender of these headers must be rejected, or undefined. */
export function incompatibility(
  headers: IncomingHttpHeaders,
  local: Introduction,
  logger: Logger,
): string | undefined {
  const remoteVersion = headerText(headers, "x-server-version") || "2.0.0";
  const remoteMinimum = headerText(headers, "x-min-cluster-version") || "2.0.0";
  const name = headerText(headers, "x-server-from");
  const fields = {
    "local-member-id": hexId(local.localId),
    "local-member-cluster-id": hexId(local.clusterId),
    "local-member-server-version": local.serverVersion,
    "local-member-server-minimum-cluster-version": MIN_CLUSTER_VERSION,
    "remote-peer-server-name": name,
    "remote-peer-server-version": remoteVersion,
    "remote-peer-server-minimum-cluster-version": remoteMinimum,
  };
  const side =
    compareVersions(remoteVersion, MIN_CLUSTER_VERSION) < 0
      ? "remote"
      : compareVersions(remoteMinimum, local.serverVersion) > 0
        ? "local"
        : undefined;
  if (side !== undefined) {
    const error = `${side} version is too low: remote[${name}]=${remoteVersion}, local=${local.serverVersion}`;
    logger.warn("failed version compatibility check", { ...fields, error });
    return INCOMPATIBLE_VERSION;
  }
  const cluster = headerText(headers, "x-etcd-cluster-id");
  if (cluster === hexId(local.clusterId)) {
    const remote = idFromHex(name);
    const isStream = headers["x-raft-to"] !== undefined;
    return remote === undefined || sharesHistory(local, remote, headers, isStream)
      ? undefined
      : mismatchText(local);
  }
  logger.warn("request cluster ID mismatch", {
    ...fields,
    "remote-peer-cluster-id": cluster,
    ...OTHER_CLUSTER,
  });
  return CLUSTER_ID_MISMATCH;
}

// Only members of Cairn exchange these headers; etcd ignores them.
/** On requests to /raft and their responses: the sender's lineage. */
export const CAIRN_LINEAGE_HEADER = "x-cairn-lineage";
/** The member's memory: its limit, its heap's limit, and the bytes used of each. */
export const CAIRN_MEMORY_HEADER = "x-cairn-memory";
/** The member's Slowness: the numbers of HEALTH_FIGURES. */
export const CAIRN_HEALTH_HEADER = "x-cairn-health";
export const HEALTH_FIGURES = ["diskMillis", "cpuWait", "waitShare", "usedCores", "cores"] as const;
/** On a leader: the number of other voters that respond to it. */
export const CAIRN_FOLLOWERS_HEADER = "x-cairn-followers";
/** On a stream response: the maximum interval of its heartbeats, in milliseconds. */
export const CAIRN_HEARTBEAT_HEADER = "x-cairn-heartbeat";
/** On a message stream: the reader's position in the request, and the starting one in the response (resumption.ts). */
export const CAIRN_POSITION_HEADER = "x-cairn-position";
/** The newest version of the snapshot copy format that this member accepts. */
export const CAIRN_COPY_HEADER = "x-cairn-copy-form";

/** On a snapshot message: the ticket with which the receiver can fetch the snapshot's body (snapshot-offers.ts). */
export const CAIRN_TICKET_HEADER = "x-cairn-ticket";
/** Beside a ticket: the sender repeats its offer until it has the result, and wants a response within this many ms. */
export const CAIRN_POLL_HEADER = "x-cairn-poll";
/** On the fetch of a snapshot: the number of bytes that the receiver already has. */
export const CAIRN_OFFSET_HEADER = "x-cairn-offset";

/** Like Go's types.IDFromString; undefined if invalid. */
export function idFromHex(text: string): MemberId | undefined {
  return /^[0-9a-fA-F]{1,16}$/.test(text) ? (BigInt(`0x${text}`) as MemberId) : undefined;
}

export const MEMBER_REMOVED = "the member has been permanently removed from the cluster";

/** Returns why a POST to /raft failed, or undefined if it succeeded (etcd's checkPostResponse). */
export function postFailure(
  status: number,
  statusText: string,
  headers: IncomingHttpHeaders,
  body: Uint8Array,
  request: {
    readonly url: string;
    readonly to: MemberId;
    readonly local: Introduction;
    readonly logger: Logger;
  },
): string | undefined {
  const { logger } = request;
  const to = hexId(request.to);
  if (status === 204) return undefined;
  if (status === 403) return MEMBER_REMOVED;
  if (status !== 412)
    return `unexpected http status ${statusText} while posting to ${JSON.stringify(request.url)}`;
  const text = Buffer.from(body).toString();
  switch (text.replace(/\n$/, "")) {
    case INCOMPATIBLE_VERSION:
      logger.error("request sent was ignored by peer", { "remote-peer-id": to });
      return INCOMPATIBLE_VERSION;
    case CLUSTER_ID_MISMATCH:
      logger.error("request sent was ignored due to cluster ID mismatch", {
        "remote-peer-id": to,
        "remote-peer-cluster-id": headerText(headers, "x-etcd-cluster-id"),
        "local-member-cluster-id": hexId(request.local.clusterId),
      });
      return CLUSTER_ID_MISMATCH;
    case mismatchText(request.local):
      return mismatchText(request.local);
    default:
      return `unhandled error ${JSON.stringify(text)} when precondition failed`;
  }
}
