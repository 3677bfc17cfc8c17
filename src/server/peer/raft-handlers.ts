// The paths below /raft on the peer port: messages, streams, probes (rafthttp's http.go). The sender must
// belong to our cluster and have a compatible version; otherwise it gets etcd's error.
import type { IncomingMessage, ServerResponse } from "node:http";
import { ALL_KEYS } from "../../base/key-range.ts";
import { PEER_HEADERS } from "../../base/peer-headers.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { type Message, MessageType } from "../../core/raft/message.ts";
import { socketOf } from "../../node/http1/connection.ts";
import { checkMethod, sendError } from "../../node/net/http-reply.ts";
import { remoteHostPort } from "../../node/net/socket-address.ts";
import { anyKeys } from "../../service/audit/peer-auditor.ts";
import { headerText, idFromHex, incompatibility } from "./compatibility.ts";
import { StreamError } from "./frame-buffer.ts";
import { PIPELINE_MESSAGE_BYTES_MAX } from "./limits.ts";
import { parseMessage } from "./message-codec.ts";
import { messageTypeName, type Peer, receiveChecked } from "./peer.ts";
import { type PeerHost, setClusterId } from "./peer-host.ts";
import { BodyError, wholeBody } from "./request-body.ts";
import { parsePosition, positionText } from "./resumption.ts";
import { OFFER_PREFIX } from "./snapshot-offers.ts";
import { type StreamKind, streamPath } from "./stream-writer.ts";

/** Returns true if the sender is compatible; otherwise sends the error response. */
export function checkCompatibility(
  host: PeerHost,
  request: IncomingMessage,
  response: ServerResponse,
): boolean {
  setClusterId(host, response);
  const refusal = incompatibility(request.headers, host.introduction, host.logger);
  const { lineage } = host.introduction;
  if (lineage !== undefined) response.setHeader(PEER_HEADERS.lineage.name, lineage.text);
  if (refusal === undefined) return true;
  sendError(response, 412, refusal);
  return false;
}

/** Remembers the URLs of a sender that is not in our configuration yet, so that messages can be sent to it. */
export function addRemote(host: PeerHost, request: IncomingMessage): void {
  const from = idFromHex(headerText(request.headers, "x-server-from"));
  const urls = headerText(request.headers, "x-peerurls");
  if (from !== undefined) host.transport.addRemote(from, urls);
}

export function remoteAddress(request: IncomingMessage): string {
  return remoteHostPort(request.socket) ?? "@";
}

/** POST /raft. */
export async function handlePipeline(
  host: PeerHost,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  if (!checkMethod("POST", request, response) || !checkCompatibility(host, request, response)) return;
  addRemote(host, request);
  const local = hexId(host.introduction.localId);
  let body: Buffer;
  try {
    body = await wholeBody(request, PIPELINE_MESSAGE_BYTES_MAX, host.timings.readTimeoutMillis, host.bodies);
  } catch (error) {
    if (!(error instanceof BodyError)) throw error;
    host.logger.warn("failed to read Raft message", { "local-member-id": local, error: error.message });
    host.metrics.receivedFailures(remoteAddress(request)).add(1);
    sendError(response, 400, "error reading raft message");
    return;
  }
  let message: Message;
  try {
    message = parseMessage(body);
  } catch (error) {
    if (!(error instanceof StreamError)) throw error;
    host.logger.warn("failed to unmarshal Raft message", { "local-member-id": local, error: error.message });
    host.metrics.receivedFailures(remoteAddress(request)).add(1);
    sendError(response, 400, "error unmarshalling raft message");
    return;
  }
  // A member that stops keeps listening during its last checkpoint, but refuses streams. If it accepted a message, the
  // sender would count it as connected, and as disconnected again at the next dial.
  if (host.transport.isClosed) {
    response.setHeader("Connection", "close");
    sendError(response, 500, "error processing raft message");
    return;
  }
  host.metrics.received(message.from, body.length);
  recordMessage(host, request, message);
  const refused = receiveChecked(host.receiver, host.introduction, host.logger, message);
  if (refused === undefined) {
    sendNoContent(response);
    return;
  }
  host.logger.warn("failed to process Raft message", { "local-member-id": local, error: refused });
  // Send 500, as etcd does, although its code intends 403. An etcd member that receives 403 shuts down permanently,
  // even if its message merely went to the wrong address.
  response.setHeader("Connection", "close");
  sendError(response, 500, "error processing raft message");
}

/** Records a posted message. Its entries are not decoded, so they count as a write of any key. */
export function recordMessage(
  host: PeerHost,
  request: IncomingMessage,
  { type, from, entries }: Message,
): void {
  const isRead = type === MessageType.MsgReadIndex || type === MessageType.MsgReadIndexResp;
  const isWrite = type === MessageType.MsgSnap || (entries.length > 0 && !isRead);
  host.access.record(request, {
    method: "PeerMessage",
    keys: isWrite ? anyKeys("put", "delete") : [],
    details: { type: messageTypeName(type), peer: hexId(from) },
  });
}

export function sendNoContent(response: ServerResponse): void {
  response.writeHead(204);
  response.end();
}

/** GET /raft/stream/msgapp/FROM and /raft/stream/message/FROM. The response never ends. */
export function handleStream(
  host: PeerHost,
  request: IncomingMessage,
  response: ServerResponse,
  path: string,
): void {
  if (!checkMethod("GET", request, response)) return;
  response.setHeader("X-Server-Version", host.introduction.serverVersion);
  if (!checkCompatibility(host, request, response)) return;
  const slash = path.lastIndexOf("/");
  const kind = (["msgappv2", "message"] as const).find((each) => streamPath(each) === path.slice(0, slash));
  const fields = {
    "local-member-id": hexId(host.introduction.localId),
    "remote-peer-id-stream-handler": hexId(host.introduction.localId),
  };
  if (kind === undefined) {
    host.logger.debug("ignored unexpected streaming request path", { ...fields, path });
    sendError(response, 404, "invalid path");
    return;
  }
  const name = path.slice(slash + 1);
  const from = idFromHex(name);
  if (from === undefined) {
    host.logger.warn("failed to parse path into ID", { ...fields, path: name });
    sendError(response, 404, "invalid from");
    return;
  }
  // A sidecar dials itself for as long as the replica of an earlier pod is listed at the same address.
  if (from === host.introduction.localId) {
    sendError(response, 404, "error sender not found");
    return;
  }
  const peerFields = { ...fields, "remote-peer-id-from": hexId(from) };
  if (host.receiver.isRemoved(from)) {
    host.logger.warn("rejected stream from remote peer because it was removed", peerFields);
    sendError(response, 410, "removed member");
    return;
  }
  const cluster = { ...peerFields, "cluster-id": hexId(host.introduction.clusterId) };
  const peer = host.transport.peer(from);
  if (peer === undefined) {
    host.transport.addRemote(from, headerText(request.headers, "x-peerurls"));
    host.logger.warn("failed to find remote peer in cluster", cluster);
    sendError(response, 404, "error sender not found");
    return;
  }
  const to = headerText(request.headers, "x-raft-to");
  if (to !== hexId(host.introduction.localId)) {
    host.logger.warn("ignored streaming request; ID mismatch", { ...cluster, "remote-peer-id-header": to });
    sendError(response, 412, "to field mismatch");
    return;
  }
  // This check comes last, because a removed member must still learn of its removal.
  if (!host.access.checkMember("PeerStream", request, response)) return;
  response.setHeader(PEER_HEADERS.heartbeat.name, Math.ceil(host.timings.heartbeatIntervalMillis));
  beginStream(host, request, response, peer, kind);
}

/**
 * node:http writes the response headers. The chunks go directly to the socket, with all messages of a turn in one
 * write.
 */
function beginStream(
  host: PeerHost,
  request: IncomingMessage,
  response: ServerResponse,
  peer: Peer,
  kind: StreamKind,
): void {
  if (request.httpVersionMajor !== 1 || request.httpVersionMinor !== 1) {
    sendError(response, 505, "HTTP Version Not Supported");
    return;
  }
  const name = host.service.members().find(({ id }) => id === peer.id)?.name;
  const details = { peer: hexId(peer.id), ...(name && { name }) };
  host.access.record(request, { method: "PeerStream", keys: anyKeys("watch"), details });
  if (kind === "msgappv2") host.access.appendStreamOpened(peer.id, socketOf(request));
  peer.attach(kind, parsePosition(headerText(request.headers, PEER_HEADERS.position.name)), (start) => {
    if (start !== undefined) response.setHeader(PEER_HEADERS.position.name, positionText(start));
    response.setHeader("Transfer-Encoding", "chunked");
    response.writeHead(200);
    response.flushHeaders();
    request.resume();
    return socketOf(request);
  });
}

/** GET /raft/snapshot/TICKET. */
export function handleOffer(
  host: PeerHost,
  request: IncomingMessage,
  response: ServerResponse,
  path: string,
): void {
  if (!checkMethod("GET", request, response) || !checkCompatibility(host, request, response)) return;
  const offset = Number(headerText(request.headers, PEER_HEADERS.offset.name));
  if (host.offers.serve(path.slice(OFFER_PREFIX.length), response, offset))
    host.access.record(request, { method: "PeerSnapshot", keys: [{ op: "get", ...ALL_KEYS }] });
  else sendError(response, 404, "no snapshot is offered here");
}

/** GET /raft/probing. Accepts any method, like etcd. */
export function handleProbing(response: ServerResponse): void {
  const body = Buffer.from(`{"OK":true,"Now":"${new Date().toISOString()}"}\n`);
  response.writeHead(200, { "Content-Type": "text/plain; charset=utf-8", "Content-Length": body.length });
  response.end(body);
}
