// Requests between members other than raft messages: members, promotion of learners, leases, hashes, downgrade,
// version. Status codes, headers and messages are etcd's (etcdhttp/peer.go, leasehttp, corrupt.go, server.go).

import type { IncomingMessage, ServerResponse } from "node:http";
import { type LeaseId, memberId } from "../../base/brand.ts";
import { Cancellation } from "../../base/cancellation.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { FormatError } from "../../base/format-error.ts";
import { formatBigJson, jsonObject, parseBigJson } from "../../base/go/json.ts";
import { PEER_HEADERS } from "../../base/peer-headers.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { etcdErrorOf } from "../../member/requests/fault.ts";
import { checkMethod, send, sendError, sendJson } from "../../node/net/http-reply.ts";
import { keysRead } from "../../service/audit/peer-auditor.ts";
import { memberJson } from "../../storage/etcdfile/member-json.ts";
import { DecodeError } from "../../wire/decode-error.ts";
import {
  createLeaseKeepAliveResponse,
  createLeaseTimeToLiveResponse,
  createResponseHeader,
  decodeLeaseKeepAliveRequest,
  encodeLeaseKeepAliveResponse,
} from "../../wire/generated/etcdserverpb.ts";
import { decodeLeaseInternalRequest, encodeLeaseInternalResponse } from "../../wire/generated/leasepb.ts";
import { CLUSTER_ID_MISMATCH, HEALTH_FIGURES, headerText } from "./compatibility.ts";
import { decodeLeaseBatch, encodeLeaseBatch } from "./lease-batch.ts";
import { SERVICE_REQUEST_BYTES_MAX } from "./limits.ts";
import { type PeerHost, sendHttpError, setClusterId } from "./peer-host.ts";
import { remoteAddress } from "./raft-handlers.ts";
import { BodyError, wholeBody } from "./request-body.ts";

/** Error messages of etcd's internal packages, which differ from those that clients see. */
export const PeerTexts = {
  leaseNotFound: "lease not found",
  leaseTimeout: "waiting for node to catch up its applied index has timed out",
  memberNotFound: "membership: ID not found",
  memberNotLearner: "membership: can only promote a learner member",
} as const;

function membersJson(members: readonly ClusterMember[]): string {
  return `${formatBigJson(members.map(memberJson))}\n`;
}

/** GET /members. */
export function handleMembers(host: PeerHost, request: IncomingMessage, response: ServerResponse): void {
  if (!checkMethod("GET", request, response)) return;
  setClusterId(host, response);
  sendJson(response, 200, membersJson(host.service.members()));
}

export const PROMOTE_PREFIX = "/members/promote/";

/** POST /members/promote/ID, in decimal. */
export async function handlePromote(
  host: PeerHost,
  request: IncomingMessage,
  response: ServerResponse,
  path: string,
): Promise<void> {
  if (!checkMethod("POST", request, response)) return;
  setClusterId(host, response);
  const text = path.slice(PROMOTE_PREFIX.length);
  if (!/^\d{1,20}$/.test(text) || BigInt(text) >= 1n << 64n) {
    sendError(response, 404, `member ${text} not found in cluster`);
    return;
  }
  const id = memberId(BigInt(text));
  host.access.record(request, { method: "PeerPromote", details: { member: hexId(id) } });
  let members: readonly ClusterMember[];
  try {
    const token = headerText(request.headers, "authorization");
    members = await host.service.promote(id, token === "" ? undefined : token);
  } catch (error) {
    const reason = etcdErrorOf(error);
    refusePromotion(host, request, response, reason);
    const fields = { "member-id": hexId(id), error: reason.message };
    host.logger.warn("failed to promote a member", fields);
    return;
  }
  sendJson(response, 200, membersJson(members));
}

function refusePromotion(
  host: PeerHost,
  request: IncomingMessage,
  response: ServerResponse,
  error: EtcdError,
): void {
  switch (error.message) {
    case errors.memberNotFound.message:
      sendError(response, 404, PeerTexts.memberNotFound);
      return;
    case errors.memberNotLearner.message:
      sendError(response, 412, PeerTexts.memberNotLearner);
      return;
    case errors.learnerNotReady.message:
      sendError(response, 412, errors.learnerNotReady.message);
      return;
    default:
      host.logger.warn("unexpected v2 response error", {
        "remote-addr": remoteAddress(request),
        "internal-server-error": error.message,
      });
      sendHttpError(response, 500, "Internal Server Error");
  }
}

const LEASE_REQUESTS = { renewal: renewedLease, batch: renewedLeases, timeToLive: leaseTimeToLive };

/** POST /leases, /cairn/leases and /leases/internal. */
export async function handleLease(
  host: PeerHost,
  request: IncomingMessage,
  response: ServerResponse,
  kind: keyof typeof LEASE_REQUESTS,
): Promise<void> {
  if (request.method !== "POST") {
    sendError(response, 405, "Method Not Allowed");
    return;
  }
  let body: Buffer;
  try {
    body = await wholeBody(request, SERVICE_REQUEST_BYTES_MAX, host.timings.readTimeoutMillis, host.bodies);
  } catch (error) {
    if (!(error instanceof BodyError)) throw error;
    if (error.tooLarge) sendError(response, 413, "request body too large");
    else sendError(response, 400, "error reading body");
    return;
  }
  let reply: Uint8Array | undefined;
  try {
    reply = await LEASE_REQUESTS[kind](host, request, body);
  } catch (error) {
    if (error instanceof DecodeError || error instanceof FormatError)
      sendError(response, 400, "error unmarshalling request");
    else refuseLease(response, etcdErrorOf(error), kind === "timeToLive");
    return;
  }
  if (reply === undefined) {
    sendError(response, 404, PeerTexts.leaseNotFound);
    return;
  }
  response.setHeader("Content-Type", kind === "batch" ? "application/octet-stream" : "application/protobuf");
  send(response, 200, Buffer.from(reply.buffer, reply.byteOffset, reply.length));
}

async function renewedLease(
  host: PeerHost,
  request: IncomingMessage,
  body: Buffer,
): Promise<Uint8Array | undefined> {
  const { id } = decodeLeaseKeepAliveRequest(body);
  // Without the id of the lease, all renewals that a member forwards count as repeats.
  host.access.record(request, { method: "PeerLease" });
  const ttl = await host.service.renewLease(id as LeaseId);
  if (ttl <= 0) return undefined;
  const reply = createLeaseKeepAliveResponse();
  reply.id = id;
  reply.ttl = ttl;
  return encodeLeaseKeepAliveResponse(reply);
}

async function renewedLeases(host: PeerHost, request: IncomingMessage, body: Buffer): Promise<Uint8Array> {
  const ids = decodeLeaseBatch(body);
  if (ids === undefined) throw new FormatError(0, "the body is not a batch of lease ids");
  host.access.record(request, { method: "PeerLease" });
  return encodeLeaseBatch(await host.service.renewLeases(ids as LeaseId[]));
}

async function leaseTimeToLive(
  host: PeerHost,
  request: IncomingMessage,
  body: Buffer,
): Promise<Uint8Array | undefined> {
  const asked = decodeLeaseInternalRequest(body).leaseTimeToLiveRequest;
  const id = (asked?.id ?? 0n) as LeaseId;
  const lease = await host.service.leaseTimeToLive(id, asked?.keys === true);
  host.access.record(request, { method: "PeerLease", keys: keysRead(lease.keys) });
  if (lease.ttl < 0) return undefined;
  const reply = createLeaseTimeToLiveResponse();
  reply.header = createResponseHeader();
  reply.id = id;
  reply.ttl = lease.ttl;
  reply.grantedTtl = lease.grantedTtl;
  reply.keys = [...lease.keys];
  return encodeLeaseInternalResponse({ leaseTimeToLiveResponse: reply });
}

function refuseLease(response: ServerResponse, error: EtcdError, internal: boolean): void {
  switch (error.message) {
    case errors.leaseNotFound.message:
      sendError(response, 404, PeerTexts.leaseNotFound);
      return;
    case errors.timeout.message:
    case errors.timeoutWaitAppliedIndex.message:
      sendError(response, 408, PeerTexts.leaseTimeout);
      return;
    default:
      sendError(response, internal ? 500 : 400, error.message);
  }
}

/** GET /members/hashkv, with a JSON body. */
export async function handleHashKv(
  host: PeerHost,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  if (!checkMethod("GET", request, response)) return;
  const cluster = headerText(request.headers, "x-etcd-cluster-id");
  if (cluster !== "" && cluster !== hexId(host.introduction.clusterId)) {
    sendError(response, 412, CLUSTER_ID_MISMATCH);
    return;
  }
  let revision: number;
  try {
    const body = await wholeBody(
      request,
      SERVICE_REQUEST_BYTES_MAX,
      host.timings.readTimeoutMillis,
      host.bodies,
    );
    revision = requestedRevision(body.toString());
  } catch (error) {
    if (error instanceof BodyError && !error.tooLarge) {
      sendError(response, 400, "error reading body");
    } else if (error instanceof BodyError || error instanceof FormatError) {
      // etcd has no size limit here: it reads a large invalid body, and then fails to unmarshal it.
      host.logger.warn("failed to unmarshal request", { error: error.message });
      sendError(response, 400, "error unmarshalling request");
    } else {
      throw error;
    }
    return;
  }
  host.access.record(request, { method: "PeerHash" });
  const cancellation = new Cancellation();
  response.once("close", () => cancellation.cancel(errors.timeout));
  if (response.destroyed) cancellation.cancel(errors.timeout);
  try {
    const hash = await host.service.hashKv(revision, cancellation);
    setClusterId(host, response);
    // Only the fields that etcd's handler sets, without zero values.
    const zero = (value: number): number | undefined => (value === 0 ? undefined : value);
    const reply = {
      header: { revision: zero(hash.revision) },
      hash: zero(hash.hash),
      compact_revision: zero(hash.compactRevision),
      hash_revision: zero(hash.hashRevision),
    };
    sendJson(response, 200, formatBigJson(reply));
  } catch (error) {
    const text = etcdErrorOf(error).message.replace(/^etcdserver: (?=mvcc: )/, "");
    host.logger.warn("failed to get hashKV", { "requested-revision": revision, error: text });
    sendError(response, 400, text);
  }
}

function requestedRevision(text: string): number {
  const value = jsonObject(parseBigJson(text), "the request")["revision"];
  if (value === undefined || value === null) return 0;
  if (typeof value !== "bigint" || BigInt.asIntN(64, value) !== value) {
    throw new FormatError(0, "the revision is not an int64");
  }
  return Number(value);
}

/** GET /downgrade/enabled. */
export async function handleDowngradeEnabled(
  host: PeerHost,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  if (!checkMethod("GET", request, response)) return;
  setClusterId(host, response);
  try {
    const enabled = await host.service.downgradeEnabled();
    response.setHeader("Content-Type", "text/plain");
    send(response, 200, String(enabled));
  } catch (error) {
    sendError(response, 500, `failed linearized read: ${etcdErrorOf(error).message}`);
  }
}

/** GET /version. */
export function handleVersion(host: PeerHost, request: IncomingMessage, response: ServerResponse): void {
  if (!checkMethod("GET", request, response)) return;
  const { clusterVersion, storageVersion, traits } = host.service;
  if (traits !== undefined) {
    response.setHeader(PEER_HEADERS.version.name, traits.version);
    if (traits.conditions.length > 0)
      response.setHeader(PEER_HEADERS.conditions.name, traits.conditions.join(" "));
    if (traits.memory !== undefined) {
      const { limitBytes, heapLimitBytes, indexBytes, heapBytes } = traits.memory;
      const numbers = [limitBytes, heapLimitBytes, indexBytes, heapBytes];
      response.setHeader(PEER_HEADERS.memory.name, numbers.map(Math.ceil).join(" "));
    }
    const { slowness } = traits;
    if (slowness !== undefined) {
      const numbers = HEALTH_FIGURES.map((name) => Number(slowness[name].toFixed(3)));
      response.setHeader(PEER_HEADERS.health.name, numbers.join(" "));
    }
    if (traits.storedIndex !== undefined) response.setHeader(PEER_HEADERS.stored.name, traits.storedIndex);
    if (traits.followers) response.setHeader(PEER_HEADERS.followers.name, traits.followers);
    if (traits.copyFormat > 0) response.setHeader(PEER_HEADERS.copyFormat.name, traits.copyFormat);
  }
  const versions = {
    etcdserver: host.introduction.serverVersion,
    etcdcluster: clusterVersion ?? "not_decided",
    storage: storageVersion ?? "unknown",
  };
  sendJson(response, 200, JSON.stringify(versions));
}
