// Handles POST /raft/snapshot: a MsgSnap followed by the database, which is passed to the member chunk by
// chunk. Responds with 204 after raft has the snapshot. Accepts one snapshot at a time per sender, and
// discards incomplete ones (rafthttp's snapshotHandler). A fetched snapshot does not depend on the request that offered
// it: the sender repeats that request until it has the result.

import type { IncomingMessage, ServerResponse } from "node:http";
import { errorText } from "../../base/error-text.ts";
import { goDuration } from "../../base/go/duration.ts";
import { humanBytes } from "../../base/go/human-bytes.ts";
import { BUFFER_OVERHEAD_BYTES, newCharge } from "../../base/input-account.ts";
import { PEER_HEADERS } from "../../base/peer-headers.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { type Message, MessageType } from "../../core/raft/message.ts";
import { exceptionHandlerOf } from "../../node/net/containment.ts";
import { checkMethod, sendError } from "../../node/net/http-reply.ts";
import { headerText, introductionHeaders } from "./compatibility.ts";
import { StreamError } from "./frame-buffer.ts";
import { postedSilenceMillis, SNAPSHOT_MESSAGE_BYTES_MAX, SNAPSHOTS_RECEIVED_MAX } from "./limits.ts";
import { MessageDecoder } from "./message-codec.ts";
import { MISMATCHED_MEMBER, messageTypeName, REMOVED_SENDER } from "./peer.ts";
import type { PeerHost } from "./peer-host.ts";
import {
  addRemote,
  checkCompatibility,
  recordMessage,
  remoteAddress,
  sendNoContent,
} from "./raft-handlers.ts";
import { BODIES_TOO_LARGE, BodyError, bodyChunks } from "./request-body.ts";
import { fetchSnapshot, NotFetched } from "./snapshot-fetch.ts";
import { NOT_FETCHED_STATUS, OFFER_PREFIX, PENDING_STATUS } from "./snapshot-offers.ts";

/** Length prefix of the message. */
const LENGTH_BYTES = 8;
const UNKNOWN_SENDER = "UNKNOWN_SNAPSHOT_SENDER";

type Head = { readonly message: Message; readonly bytes: number; readonly rest: Uint8Array };

type Reply = { readonly status: number; readonly text: string };
const SAVED: Reply = { status: 204, text: "" };
const PENDING: Reply = { status: PENDING_STATUS, text: "a snapshot is being received" };
const BUSY: Reply = { status: 500, text: "failed to save KV snapshot (another snapshot is being received)" };

type Transfer = {
  /** The request that carries the body; undefined if the body is fetched. */
  readonly posted: IncomingMessage | undefined;
  /** Ends the wait of the sender's latest request. */
  wake(): void;
};

export class SnapshotReceiver {
  readonly #host: PeerHost;
  /** By sender. */
  readonly #transfers = new Map<string, Transfer>();
  /** The results of the last SNAPSHOTS_RECEIVED_MAX offers by ticket, because the response to an offer can be lost. */
  readonly #results = new Map<string, Reply>();
  /** The term of the latest snapshot whose transfer has begun. */
  #latestTerm = 0;

  constructor(host: PeerHost) {
    this.#host = host;
  }

  async handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const host = this.#host;
    if (!checkMethod("POST", request, response) || !checkCompatibility(host, request, response)) {
      host.metrics.snapshotsFrom(UNKNOWN_SENDER).failed.add(1);
      return;
    }
    addRemote(host, request);
    const { readTimeoutMillis } = host.timings;
    let silenceMillis = readTimeoutMillis;
    const chunks = bodyChunks(request, () => silenceMillis);
    const ticket = headerText(request.headers, PEER_HEADERS.ticket.name);
    const head = await this.#readHead(chunks, request, response);
    if (head === undefined) return;
    const { message } = head;
    const from = hexId(message.from);
    host.metrics.received(message.from, head.bytes);
    recordMessage(host, request, message);
    if (this.#refused(message, from, response)) {
      host.metrics.snapshotsFrom(from).failed.add(1);
      return;
    }
    silenceMillis = postedSilenceMillis(host.timings);
    // A sender begins another snapshot only when it has given up the last, whose connection may have been cut in silence.
    const abandoned = this.#transfers.get(from)?.posted;
    if (abandoned?.complete === false) abandoned.destroy();
    const pollMillis = Math.min(
      Number(headerText(request.headers, PEER_HEADERS.poll.name)),
      readTimeoutMillis,
    );
    let reply: Reply;
    if (ticket === "") {
      if (this.#transfers.has(from)) await this.#awaitEnd(from, readTimeoutMillis);
      reply = await this.#transfer(head, request, async () => rejoined(head.rest, chunks));
    } else if (pollMillis > 0)
      reply = await this.#poll(head, ticket, pollMillis, exceptionHandlerOf(request));
    else reply = await this.#transfer(head, undefined, () => this.#fetch(message, ticket));
    if (reply === SAVED) sendNoContent(response);
    else sendError(response, reply.status, reply.text);
  }

  /** Begins to fetch an offer unless that has happened, and waits up to `millis` for its result. */
  async #poll(head: Head, ticket: string, millis: number, onError: (error: unknown) => void): Promise<Reply> {
    const from = hexId(head.message.from);
    const results = this.#results;
    if (!results.has(ticket) && !this.#transfers.has(from))
      this.#transfer(head, undefined, () => this.#fetch(head.message, ticket))
        .then((reply) => {
          if (results.size >= SNAPSHOTS_RECEIVED_MAX) results.delete(results.keys().next().value!);
          results.set(ticket, reply);
        })
        .catch(onError);
    if (!results.has(ticket)) await this.#awaitEnd(from, millis);
    return results.get(ticket) ?? PENDING;
  }

  /** Resolves in the turn after the sender's transfer has ended, or after `millis`. */
  #awaitEnd(from: string, millis: number): Promise<void> {
    return new Promise((resolve) => {
      const transfer = this.#transfers.get(from);
      if (transfer === undefined) return void setImmediate(resolve);
      const timer = setTimeout(resolve, millis).unref();
      transfer.wake();
      transfer.wake = () => {
        clearTimeout(timer);
        setImmediate(resolve);
      };
    });
  }

  async #transfer(
    head: Head,
    posted: IncomingMessage | undefined,
    body: () => Promise<AsyncGenerator<Uint8Array>>,
  ): Promise<Reply> {
    const from = hexId(head.message.from);
    const { inflight, failed } = this.#host.metrics.snapshotsFrom(from);
    if (this.#transfers.has(from) || this.#transfers.size >= SNAPSHOTS_RECEIVED_MAX) {
      this.#host.onLimit("snapshots");
      failed.add(1);
      return BUSY;
    }
    const transfer: Transfer = { posted, wake: () => {} };
    this.#transfers.set(from, transfer);
    this.#latestTerm = head.message.term;
    inflight.set(1);
    try {
      return await this.#receive(head, from, body);
    } finally {
      this.#transfers.delete(from);
      inflight.set(0);
      transfer.wake();
    }
  }

  async #readHead(
    chunks: AsyncGenerator<Uint8Array>,
    request: IncomingMessage,
    response: ServerResponse,
  ): Promise<Head | undefined> {
    const { metrics, logger, introduction, bodies } = this.#host;
    const decoder = new MessageDecoder(SNAPSHOT_MESSAGE_BYTES_MAX);
    const held = newCharge(() => request.destroy());
    let problem = "";
    let bytes = 0;
    try {
      for (let next = await chunks.next(); next.done !== true; next = await chunks.next()) {
        if (!bodies.set(held, held.bytes + next.value.length + BUFFER_OVERHEAD_BYTES))
          throw new BodyError(BODIES_TOO_LARGE, true);
        const head = decoder.first(next.value);
        if (head !== undefined) return head;
        bytes += next.value.length;
      }
      // As in Go, the error is "EOF" if the input ends exactly before the length prefix or before the message.
      problem = bytes === 0 || bytes === LENGTH_BYTES ? "EOF" : "unexpected EOF";
    } catch (error) {
      if (!(error instanceof BodyError) && !(error instanceof StreamError)) throw error;
      problem = error.message;
    } finally {
      bodies.set(held, 0);
    }
    logger.warn("failed to decode Raft message", {
      "local-member-id": hexId(introduction.localId),
      "remote-snapshot-sender-id": "0",
      error: problem,
    });
    metrics.receivedFailures(remoteAddress(request)).add(1);
    metrics.snapshotsFrom("0").failed.add(1);
    sendError(response, 400, `failed to decode raft message (${problem})`);
    return undefined;
  }

  /** Checks everything that is known before the body is read. Returns true if the snapshot was rejected. */
  #refused(message: Message, from: string, response: ServerResponse): boolean {
    const { logger, introduction, receiver } = this.#host;
    const local = hexId(introduction.localId);
    if (message.type !== MessageType.MsgSnap || message.snapshot === undefined) {
      logger.warn("unexpected Raft message type", {
        "local-member-id": local,
        "remote-snapshot-sender-id": from,
        "message-type": messageTypeName(message.type),
      });
      sendError(response, 400, "wrong raft message type");
    } else if (receiver.isRemoved(message.from)) {
      const fields = { "local-member-id": local, "removed-member-id": from };
      logger.warn("rejected Raft message from removed member", fields);
      sendError(response, 500, `failed to process raft message (${REMOVED_SENDER})`);
    } else if (message.to !== introduction.localId) {
      const fields = { "local-member-id": local, "mismatch-member-id": hexId(message.to) };
      logger.warn("rejected Raft message to mismatch member", fields);
      sendError(response, 500, `failed to process raft message (${MISMATCHED_MEMBER})`);
    } else {
      return false;
    }
    return true;
  }

  /** Fetches the body from the sender's peer URL. Rejects with NotFetched. */
  async #fetch({ from, term }: Message, ticket: string): Promise<AsyncGenerator<Uint8Array>> {
    const { transport, dialer, introduction, timings, logger } = this.#host;
    const url = transport.peer(from)?.url;
    if (url === undefined) throw new NotFetched("the sender is not a known peer yet");
    return fetchSnapshot({
      dialer,
      timings,
      url,
      path: OFFER_PREFIX + ticket,
      headers: introductionHeaders(introduction),
      isSuperseded: () => this.#latestTerm > term,
      onInterrupted: (error, offset) =>
        logger.warn("incoming database snapshot was interrupted; resuming", {
          "remote-snapshot-sender-id": hexId(from),
          "received-bytes": offset,
          error,
        }),
    });
  }

  async #receive(head: Head, from: string, body: () => Promise<AsyncGenerator<Uint8Array>>): Promise<Reply> {
    const { logger, metrics, receiver, introduction } = this.#host;
    const series = metrics.snapshotsFrom(from);
    const started = performance.now();
    const fields = {
      "local-member-id": hexId(introduction.localId),
      "remote-snapshot-sender-id": from,
      "incoming-snapshot-index": head.message.snapshot!.metadata.index,
    };
    logger.info("receiving database snapshot", {
      ...fields,
      "incoming-snapshot-message-size-bytes": head.bytes,
      "incoming-snapshot-message-size": humanBytes(head.bytes),
    });
    const counted = { bytes: 0 };
    try {
      await receiver.receiveSnapshot(head.message, counting(await body(), counted));
    } catch (error) {
      if (error instanceof NotFetched) {
        logger.info("cannot fetch the database snapshot; asking the sender to send it", {
          ...fields,
          reason: error.message,
        });
        return { status: NOT_FETCHED_STATUS, text: error.message };
      }
      const text = errorText(error);
      logger.warn("failed to save incoming database snapshot", { ...fields, error: text });
      series.failed.add(1);
      if (/no space left|ENOSPC/.test(text)) metrics.snapshotDidNotFit();
      return { status: 500, text: `failed to save KV snapshot (${text})` };
    }
    const millis = performance.now() - started;
    metrics.received(head.message.from, counted.bytes);
    logger.info("received and saved database snapshot", {
      ...fields,
      "incoming-snapshot-size-bytes": counted.bytes,
      "incoming-snapshot-size": humanBytes(counted.bytes),
      "download-took": goDuration(millis),
    });
    series.succeeded.add(1);
    series.seconds.observe(millis / 1000);
    return SAVED;
  }
}

/** Yields the database: first the bytes that arrived with the message, then the remaining chunks. */
async function* rejoined(rest: Uint8Array, chunks: AsyncGenerator<Uint8Array>): AsyncGenerator<Uint8Array> {
  if (rest.length > 0) yield rest;
  // `for await` is not used, because a consumer that stops early would then close the request before its response is
  // sent.
  for (let next = await chunks.next(); next.done !== true; next = await chunks.next()) yield next.value;
}

async function* counting(
  body: AsyncGenerator<Uint8Array>,
  counted: { bytes: number },
): AsyncGenerator<Uint8Array> {
  for await (const chunk of body) {
    counted.bytes += chunk.length;
    yield chunk;
  }
}
