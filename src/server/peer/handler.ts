// The paths of the peer port, as in etcd's peer mux. An error in a handler only closes its connection.

import type { IncomingMessage, ServerResponse } from "node:http";
import { socketOf } from "../../node/http1/connection.ts";
import type { RequestHandler } from "../../node/http1/server.ts";
import { exceptionHandlerOf } from "../../node/net/containment.ts";
import { cleanPath, sendError, sendNotFound, sendRedirect } from "../../node/net/http-reply.ts";
import type { PeerEvent } from "../../service/audit/peer-auditor.ts";
import { COPIES_PATH, CopiesHandler, HOLDINGS_PATH } from "./copies.ts";
import { LEASE_BATCH_PATH } from "./lease-batch.ts";
import type { PeerHost } from "./peer-host.ts";
import { handleOffer, handlePipeline, handleProbing, handleStream } from "./raft-handlers.ts";
import {
  handleDowngradeEnabled,
  handleHashKv,
  handleLease,
  handleMembers,
  handlePromote,
  handleVersion,
  PROMOTE_PREFIX,
} from "./service-handlers.ts";
import { OFFER_PREFIX } from "./snapshot-offers.ts";
import { SnapshotReceiver } from "./snapshot-receiver.ts";

type Handler = (request: IncomingMessage, response: ServerResponse, path: string) => void | Promise<void>;

const STREAM_PREFIX = "/raft/stream/";

export function createPeerHandler(host: PeerHost): RequestHandler {
  const snapshots = new SnapshotReceiver(host);
  const copies = new CopiesHandler(host);
  // The other paths give no data, and joining members and our tools need them. A stream is checked by its handler.
  const forMembers =
    (method: PeerEvent["method"], handle: Handler): Handler =>
    (request, response, path) =>
      host.access.checkMember(method, request, response) ? handle(request, response, path) : undefined;
  const lease = (kind: Parameters<typeof handleLease>[3]): Handler =>
    forMembers("PeerLease", (request, response) => handleLease(host, request, response, kind));
  const exact = new Map<string, Handler>([
    ["/raft", forMembers("PeerMessage", (request, response) => handlePipeline(host, request, response))],
    ["/raft/snapshot", forMembers("PeerMessage", (request, response) => snapshots.handle(request, response))],
    ["/raft/probing", (_request, response) => handleProbing(response)],
    ["/members", (request, response) => handleMembers(host, request, response)],
    ["/members/hashkv", forMembers("PeerHash", (request, response) => handleHashKv(host, request, response))],
    ["/leases", lease("renewal")],
    ["/leases/internal", lease("timeToLive")],
    [LEASE_BATCH_PATH, lease("batch")],
    ["/downgrade/enabled", (request, response) => handleDowngradeEnabled(host, request, response)],
    [COPIES_PATH, forMembers("PeerCopies", (request, response) => copies.copies(request, response))],
    [HOLDINGS_PATH, forMembers("PeerEntries", (request, response) => copies.holdings(request, response))],
    ["/version", (request, response) => handleVersion(host, request, response)],
  ]);
  const stream: Handler = (request, response, path) => handleStream(host, request, response, path);
  const promote = forMembers("PeerPromote", (request, response, path) =>
    handlePromote(host, request, response, path),
  );
  const offer = forMembers("PeerSnapshot", (request, response, path) =>
    handleOffer(host, request, response, path),
  );
  return (request, response) => {
    // The connection may have been accepted before the member was open.
    host.access.identify(socketOf(request));
    const path = decodedPath(request);
    if (path === undefined) {
      sendError(response, 400, "400 Bad Request");
      return;
    }
    const clean = cleanPath(path);
    const tree = `${clean}/`;
    if (clean !== path || tree === STREAM_PREFIX || tree === PROMOTE_PREFIX) {
      sendRedirect(request, response, encodeURI(clean === path ? tree : clean));
      return;
    }
    let route = exact.get(path);
    if (path.startsWith(STREAM_PREFIX)) route = stream;
    else if (path.startsWith(OFFER_PREFIX)) route = offer;
    else if (path.startsWith(PROMOTE_PREFIX)) route = promote;
    if (route === undefined) {
      sendNotFound(response);
      return;
    }
    Promise.resolve(route(request, response, path))
      .then(() => closeUnlessRead(request, response))
      .catch(exceptionHandlerOf(request));
  };
}

export function notStarted(_request: IncomingMessage, response: ServerResponse): void {
  response.setHeader("Connection", "close");
  sendError(response, 503, "the member is starting");
}

function decodedPath(request: IncomingMessage): string | undefined {
  try {
    return (
      decodeURIComponent((request.url ?? "/").replace(/^https?:\/\/[^/?#]*/i, "").replace(/[?#].*/s, "")) ||
      "/"
    );
  } catch {
    return undefined;
  }
}

/** Closes the connection after the response if the request's body was not read completely. */
function closeUnlessRead(request: IncomingMessage, response: ServerResponse): void {
  if (request.complete || !response.writableEnded) return;
  response.once("finish", () => request.socket.destroySoon());
  if (response.writableFinished) request.socket.destroySoon();
}
