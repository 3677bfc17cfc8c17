// Reads one stream from another member: dials it, decodes the messages for `deliver`, and dials again when it ends. A
// stream is closed if it is silent for the read timeout, or after several missed heartbeats if its writer announces
// their interval.
import type { MemberId } from "../../base/brand.ts";
import { latin1FromBytes } from "../../base/bytes.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { Message } from "../../core/raft/message.ts";
import type { Logger } from "../../ports/logger.ts";
import {
  CAIRN_HEARTBEAT_HEADER,
  CLUSTER_ID_MISMATCH,
  compareVersions,
  headerText,
  INCOMPATIBLE_VERSION,
  type Introduction,
  introductionHeaders,
  MEMBER_REMOVED,
  mismatchText,
  sharesHistory,
} from "./compatibility.ts";
import { BodyTooLarge, type Dialer } from "./dialer.ts";
import { StreamError } from "./frame-buffer.ts";
import { HttpGet, type ResponseHandler } from "./http-get.ts";
import type { ResponseHead } from "./http-response.ts";
import { HEARTBEATS_MISSED_MAX, type PeerTimings, SMALL_BODY_BYTES_MAX } from "./limits.ts";
import { isLinkHeartbeat, MessageDecoder, type StreamDecoder } from "./message-codec.ts";
import { MsgAppDecoder } from "./msgapp-codec.ts";
import type { PeerMetrics } from "./peer-metrics.ts";
import type { PeerStatus } from "./peer-status.ts";
import { type StreamKind, streamName, streamPath } from "./stream-writer.ts";
import type { UrlPicker } from "./url-picker.ts";

export type StreamReaderOptions = {
  readonly kind: StreamKind;
  readonly remote: MemberId;
  readonly introduction: Introduction;
  readonly dialer: Dialer;
  readonly picker: UrlPicker;
  readonly status: PeerStatus;
  readonly metrics: PeerMetrics;
  readonly logger: Logger;
  readonly timings: PeerTimings;
  readonly deliver: (message: Message) => void;
  /** Called when the other member reports that this one was removed from the cluster. */
  readonly onRemoved: () => void;
};

/** The first version with the current stream paths. */
const STREAMS_SINCE = "2.1.0";

/** Callbacks for the body of a response. */
type Body = Pick<ResponseHandler, "data" | "ended">;

export class StreamReader {
  readonly #options: StreamReaderOptions;
  readonly #name: string;
  #get: HttpGet | undefined = undefined;
  #redial: NodeJS.Timeout | undefined = undefined;
  #dialledAt = Number.NEGATIVE_INFINITY;
  #stopped = false;

  constructor(options: StreamReaderOptions) {
    this.#options = options;
    this.#name = streamName(options.kind);
  }

  start(): void {
    this.#options.logger.info("started stream reader with remote peer", this.#fields());
    this.#dial();
  }

  stop(): void {
    if (this.#stopped) return;
    this.#stopped = true;
    clearTimeout(this.#redial);
    this.#get?.destroy();
    this.#options.logger.info("stopped stream reader with remote peer", this.#fields());
  }

  #dial(): void {
    const { kind, remote, introduction, dialer, picker, timings } = this.#options;
    this.#dialledAt = performance.now();
    const url = picker.pick();
    if (this.#options.logger.debugEnabled) {
      this.#options.logger.debug("dial stream reader", {
        from: hexId(introduction.localId),
        to: hexId(remote),
        address: `${url}${streamPath(kind)}/${hexId(introduction.localId)}`,
      });
    }
    const options = {
      url,
      path: `${streamPath(kind)}/${hexId(introduction.localId)}`,
      headers: { ...introductionHeaders(introduction), "X-Raft-To": hexId(remote) },
    };
    let body: Body | undefined;
    this.#get = new HttpGet(dialer, options, timings.readTimeoutMillis, {
      onResponse: (head) => {
        body = this.#onResponse(url, head);
      },
      data: (part) => body?.data(part),
      ended: (error) => {
        if (body === undefined) this.#failed(url, error?.message ?? "EOF");
        else body.ended(error);
      },
    });
  }

  /** Returns the callbacks for the body. Returns undefined if the stream was rejected and will be dialled again. */
  #onResponse(url: string, head: ResponseHead): Body | undefined {
    if (compareVersions(headerText(head.headers, "x-server-version"), STREAMS_SINCE) < 0) {
      this.#get?.destroy();
      this.#options.picker.unreachable(url);
      this.#scheduleDial();
      return undefined;
    }
    const { remote, introduction } = this.#options;
    switch (head.status) {
      case 200:
        if (sharesHistory(introduction, remote, head.headers)) return this.#read(head);
        this.#refused(url, mismatchText(introduction));
        return undefined;
      case 410:
        this.#refused(url, MEMBER_REMOVED);
        this.#options.onRemoved();
        return undefined;
      case 404:
        this.#refused(url, `peer ${hexId(remote)} failed to find local node ${hexId(introduction.localId)}`);
        return undefined;
      case 412:
        return this.#readRefusal(url, head);
      default:
        this.#refused(url, `unhandled http status ${head.status}`);
        return undefined;
    }
  }

  #readRefusal(url: string, head: ResponseHead): Body {
    let text = "";
    return {
      data: (part) => {
        text += latin1FromBytes(part);
        if (text.length > SMALL_BODY_BYTES_MAX) this.#refused(url, new BodyTooLarge().message);
      },
      ended: (error) => this.#failed(url, error?.message ?? this.#precondition(text, head)),
    };
  }

  #precondition(body: string, head: ResponseHead): string {
    const { introduction, remote, logger } = this.#options;
    const text = body.replace(/\n$/, "");
    const ids = { "local-member-id": hexId(introduction.localId), "remote-peer-id": hexId(remote) };
    if (text === INCOMPATIBLE_VERSION) {
      const line = "request sent was ignored by remote peer due to server version incompatibility";
      logger.warn(line, { ...ids, error: text });
      return text;
    }
    if (text === mismatchText(introduction)) {
      // This lets the local member log its own view of the difference.
      sharesHistory(introduction, remote, head.headers);
      return text;
    }
    if (text !== CLUSTER_ID_MISMATCH) {
      return `unhandled error ${JSON.stringify(body)} when precondition failed`;
    }
    logger.warn("request sent was ignored by remote peer due to cluster ID mismatch", {
      ...ids,
      "remote-peer-cluster-id": headerText(head.headers, "x-etcd-cluster-id"),
      "local-member-cluster-id": hexId(introduction.clusterId),
      error: text,
    });
    introduction.lineage?.metOtherCluster?.();
    return text;
  }

  #refused(url: string, reason: string): void {
    this.#get?.destroy();
    this.#failed(url, reason);
  }

  #failed(url: string, reason: string): void {
    this.#options.picker.unreachable(url);
    this.#options.status.deactivate(this.#name, "dial", reason);
    this.#scheduleDial();
  }

  #read({ headers }: ResponseHead): Body {
    const { status, logger } = this.#options;
    status.activate();
    logger.info("established TCP streaming connection with remote peer", this.#fields());
    const decoder = this.#decoder();
    const deliver = (message: Message, bytes: number): void => this.#deliver(message, bytes);
    let missed = 0;
    // Count event-loop turns instead of elapsed time, because data may have arrived unread while this process was
    // blocked.
    const beat = (): void => {
      if (++missed > HEARTBEATS_MISSED_MAX) end(new Error("i/o timeout"));
    };
    const heartbeatMillis = Number.parseInt(headerText(headers, CAIRN_HEARTBEAT_HEADER), 10);
    const beats = heartbeatMillis > 0 ? setInterval(beat, heartbeatMillis).unref() : undefined;
    const end = (error: Error | undefined): void => {
      clearInterval(beats);
      if (this.#stopped) return;
      this.#get?.destroy();
      const reason = error === undefined ? "EOF" : error.message;
      logger.warn("lost TCP streaming connection with remote peer", { ...this.#fields(), error: reason });
      // A response that ends normally is not a network failure.
      if (error !== undefined) status.deactivate(this.#name, "read", reason);
      this.#scheduleDial();
    };
    return {
      data: (part) => {
        missed = 0;
        try {
          decoder.push(part, deliver);
        } catch (error) {
          if (!(error instanceof StreamError)) throw error;
          end(error);
        }
      },
      ended: end,
    };
  }

  #decoder(): StreamDecoder {
    const { kind, introduction, remote } = this.#options;
    return kind === "message" ? new MessageDecoder() : new MsgAppDecoder(introduction.localId, remote);
  }

  #deliver(message: Message, bytes: number): void {
    this.#options.metrics.received(message.from, bytes);
    if (this.#stopped) return;
    // An attempt that fails late, such as a dial to the peer's former address, marks a connected peer as inactive. In
    // etcd it stays so until a stream reconnects, and all membership changes are rejected meanwhile.
    if (isLinkHeartbeat(message)) this.#options.status.activate();
    else this.#options.deliver(message);
  }

  /** Dials immediately, or when redialIntervalMillis has passed since the last attempt. */
  #scheduleDial(): void {
    this.#get = undefined;
    const wait = this.#dialledAt + this.#options.timings.redialIntervalMillis - performance.now();
    this.#redial = setTimeout(() => this.#dial(), Math.max(0, wait)).unref();
  }

  #fields(): Record<string, unknown> {
    return {
      "stream-reader-type": this.#name,
      "local-member-id": hexId(this.#options.introduction.localId),
      "remote-peer-id": hexId(this.#options.remote),
    };
  }
}
