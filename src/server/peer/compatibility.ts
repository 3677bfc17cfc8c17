// The headers with which members identify themselves, and the checks of cluster id and version before a request is
// handled (rafthttp's util.go and http.go).
import type { IncomingHttpHeaders, OutgoingHttpHeaders } from "node:http";
import type { ClusterId, MemberId } from "../../base/brand.ts";
import { PEER_HEADERS } from "../../base/peer-headers.ts";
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
  if (introduction.lineage !== undefined) headers[PEER_HEADERS.lineage.name] = introduction.lineage.text;
  return headers;
}

/** Returns false if the headers show that another member with the same cluster id has a different lineage. */
export function sharesHistory(
  local: Introduction,
  remote: MemberId,
  headers: IncomingHttpHeaders,
  isStream = true,
): boolean {
  return local.lineage?.admits(remote, headerText(headers, PEER_HEADERS.lineage.name), isStream) ?? true;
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

/** The order of the numbers in the health header. */
export const HEALTH_FIGURES = ["diskMillis", "cpuWait", "waitShare", "usedCores", "cores"] as const;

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
