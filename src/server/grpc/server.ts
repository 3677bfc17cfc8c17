// The gRPC server on raw sockets: owns connections, routes, deadlines and keepalive, and flushes every
// connection once per event-loop turn. It must not know what the methods in its MethodTable do.
import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import { HeldMemory } from "../../base/held-memory.ts";
import { SlabPool } from "../../node/http2/output.ts";
import { ErrorCode } from "../../node/http2/protocol.ts";
import { InputQueue } from "../../node/net/input-queue.ts";
import type { MethodTable } from "../../ports/call.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import { Connection } from "../http2/connection.ts";
import type { ConnectionHost } from "../http2/connection-host.ts";
import { LARGE_RESPONSES_MILLIS, RAPID_RESET_MS, SWEEP_MS } from "../http2/limits.ts";
import type { PingLimits } from "../http2/ping-policy.ts";
import type { RequestHead } from "../http2/request-head.ts";
import type { Stream } from "../http2/stream.ts";
import { type CallHost, GrpcCall } from "./call.ts";
import { DeadlineWheel } from "./deadline-wheel.ts";
import { writeTrailersOnly } from "./header-blocks.ts";
import { Peer } from "./peer.ts";
import { type PlainHandler, PlainRequest } from "./plain-request.ts";
import { type Plan, planRequest, type Routes, routesOf } from "./plan.ts";
import { type ClientRequests, type MethodStatsSource, TransportStats, uncounted } from "./stats.ts";
import { DEADLINE_EXCEEDED } from "./status.ts";
import { UploadQueue } from "./upload-queue.ts";

export type GrpcServerOptions = {
  readonly methods: MethodTable;
  readonly clock: Pick<Clock, "after" | "endOfTurn" | "lastOfTurn" | "now">;
  /** Memory held for clients, shared with the methods. Default: a new HeldMemory. */
  readonly memory?: HeldMemory;
  /** In etcd, --max-request-bytes plus 512 KiB. */
  readonly maxReceiveBytes: number;
  /** --max-concurrent-streams; 4294967295 means no limit. */
  readonly maxConcurrentStreams: number;
  /** Counters of each method. Default: calls are not counted. */
  readonly methodStats?: MethodStatsSource;
  /** Counters of requests by the client's API version. Default: not counted. */
  readonly clientRequests?: ClientRequests | undefined;
  /** Enforces --grpc-keepalive-min-time, and forbids pings without a stream. If undefined, pings are not limited. */
  readonly pingLimits: PingLimits | undefined;
  /**
   * Set to false for TLS listeners that share their port with the HTTP endpoints. On such ports, etcd serves gRPC
   * through Go's HTTP server, which does not limit pings. Default: true.
   */
  readonly enforcePingsOverTls?: boolean;
  /** --grpc-keepalive-interval and --grpc-keepalive-timeout. An interval of 0 disables pings. */
  readonly keepaliveIntervalMs: number;
  readonly keepaliveTimeoutMs: number;
  /** Handles requests that are not gRPC, on TLS connections. If undefined, they get 415. */
  readonly onPlainRequest: PlainHandler | undefined;
  /** Returns true for paths whose handler is called before the body has arrived. Default: no paths. */
  readonly plainInParts?: (path: string) => boolean;
  /** Also passes requests on plain-text connections to onPlainRequest. */
  readonly plainRequestsWithoutTls?: boolean;
  /**
   * Unary calls that take longer are passed to onSlowUnary (etcd: warning-unary-request-duration). Default:
   * none.
   */
  readonly slowUnaryMillis?: number;
  readonly onSlowUnary?: CallHost["slowUnary"];
  /** Called at the end of each call with its status code, for histograms. */
  readonly onHandled?: CallHost["onHandled"];
};

/** Responses that have had no room for this many sweeps are starving. */
const STARVING_SWEEPS = 5;

export class GrpcServer implements ConnectionHost<Connection>, CallHost {
  readonly stats = new TransportStats();
  readonly slabs = new SlabPool();
  readonly memory: HeldMemory;
  readonly uploads: UploadQueue;
  readonly input: InputQueue;
  readonly deadlines: DeadlineWheel;
  readonly maxConcurrentStreams: number;
  readonly maxReceiveBytes: number;
  readonly now: () => number;
  readonly onHandled: CallHost["onHandled"];
  readonly slowUnaryMillis: number;

  readonly #options: GrpcServerOptions;
  readonly #routes: Routes;
  readonly #connections = new Set<Connection>();
  /** Current time of this turn; negative if not read yet. */
  #turnMillis = -1;
  #dirty: Connection[] = [];
  #flushing: Connection[] = [];
  #flushScheduled = false;
  #sweepTimer: Timer | undefined = undefined;
  #onDrained: (() => void) | undefined = undefined;
  #stopped = false;

  constructor(options: GrpcServerOptions) {
    this.#options = options;
    this.#routes = routesOf(options.methods, options.methodStats ?? uncounted, options.clientRequests);
    this.memory = options.memory ?? new HeldMemory();
    this.input = new InputQueue(options.clock, this.memory);
    this.uploads = new UploadQueue(this.memory, () => this.#scheduleFlush());
    this.deadlines = new DeadlineWheel(options.clock);
    this.maxConcurrentStreams = options.maxConcurrentStreams;
    this.maxReceiveBytes = options.maxReceiveBytes;
    this.onHandled = options.onHandled;
    this.slowUnaryMillis = options.slowUnaryMillis ?? Number.POSITIVE_INFINITY;
    this.now = () => options.clock.now();
  }

  turnNow(): number {
    if (this.#turnMillis < 0) {
      this.#turnMillis = this.now();
      this.#options.clock.lastOfTurn(this.#forgetTime);
    }
    return this.#turnMillis;
  }

  readonly #forgetTime = (): void => {
    this.#turnMillis = -1;
  };

  slowUnary(call: GrpcCall, millis: number, responseBytes: number): void {
    this.#options.onSlowUnary?.(call, millis, responseBytes);
  }

  /** Takes over a socket that speaks HTTP/2. `head` has the bytes that were already read from it. */
  accept(socket: Socket, head: Buffer): void {
    if (this.#stopped || this.isDraining) {
      socket.destroy();
      return;
    }
    const connection = new Connection(socket, this);
    connection.peer = new Peer(socket);
    this.#connections.add(connection);
    this.stats.connections++;
    if (this.#sweepTimer === undefined) this.#armSweep();
    connection.start(head);
  }

  get connectionCount(): number {
    return this.#connections.size;
  }

  describe(): string {
    const lines = [`grpc server: ${this.#connections.size} connections, ${this.deadlines.size} deadlines`];
    for (const connection of this.#connections) lines.push(`  ${connection.describe()}`);
    return lines.join("\n");
  }

  // ── ConnectionHost ──

  get isDraining(): boolean {
    return this.#onDrained !== undefined;
  }

  pingLimitsOf(socket: Socket): PingLimits | undefined {
    const exempt = this.#options.enforcePingsOverTls === false && socket instanceof TLSSocket;
    return exempt ? undefined : this.#options.pingLimits;
  }

  open(connection: Connection, stream: Stream, head: RequestHead, last: boolean): void {
    let plan = head.route as Plan | undefined;
    if (plan === undefined) {
      plan = planRequest(head, this.#routes);
      head.route = plan;
    }
    stream.cancelableAt = this.turnNow() + Math.min(RAPID_RESET_MS, plan.timeoutMs / 2);
    const route = plan.route;
    if (route === undefined) {
      this.#refuse(connection, stream, head, plan, last);
      return;
    }
    plan.requests?.add(1);
    let deadline = Number.POSITIVE_INFINITY;
    if (plan.timeoutMs !== Number.POSITIVE_INFINITY) {
      if (plan.timeoutMs <= 0) {
        writeTrailersOnly(connection, stream.id, DEADLINE_EXCEEDED, 200);
        connection.ended(stream);
        return;
      }
      deadline = this.now() + plan.timeoutMs;
    }
    const call = new GrpcCall(this, connection, stream, head, plan, route, deadline);
    stream.owner = call;
    call.begin(last);
  }

  #refuse(connection: Connection, stream: Stream, head: RequestHead, plan: Plan, last: boolean): void {
    const handler = this.#options.onPlainRequest;
    if (plan.plain && handler !== undefined) {
      if ((connection.peer as Peer).secure || this.#options.plainRequestsWithoutTls === true) {
        const inParts = this.#options.plainInParts?.(head.path) ?? false;
        const request = new PlainRequest(this, connection, stream, head, { handler, inParts });
        stream.owner = request;
        request.begin(last);
        return;
      }
    }
    writeTrailersOnly(connection, stream.id, plan.error!, plan.httpStatus);
    connection.ended(stream);
  }

  wantsFlush(connection: Connection): void {
    this.#dirty.push(connection);
    this.#scheduleFlush();
  }

  #scheduleFlush(): void {
    if (this.#flushScheduled) return;
    this.#flushScheduled = true;
    this.#options.clock.lastOfTurn(this.#endOfTurn);
  }

  readonly #endOfTurn = (): void => {
    this.#flushScheduled = false;
    this.uploads.work();
    if (this.#dirty.length > 0) this.#flushUntil(this.now() + LARGE_RESPONSES_MILLIS);
  };

  /**
   * Frees memory on the connection that holds the most: first rejects its incomplete requests, then closes it. Frees
   * nothing if `requester` itself holds more than half as much as that connection.
   */
  freeMemoryFor(requester: Connection): boolean {
    const { limits } = this.memory;
    if (requester.requestBytes > limits.connectionRequestBytesMax) return false;
    let most = requester;
    for (const connection of this.#connections)
      if (connection.requestBytes > most.requestBytes) most = connection;
    if (most.requestBytes < 2 * requester.requestBytes) return false;
    most.refuseUnfinished(Number.POSITIVE_INFINITY);
    if (this.memory.requests > limits.requestBytesMax) {
      most.report("request-memory");
      most.fail(ErrorCode.EnhanceYourCalm, "too_much_memory");
    }
    return this.memory.requests <= limits.requestBytesMax;
  }

  /**
   * Writes the responses that are ready. Called after a batch is applied, to respond before the turn ends. Large
   * responses wait for the end of the turn.
   */
  flush(): void {
    this.#flushUntil(0);
  }

  /**
   * Writes all pending output. Large responses, which may need encoding, are written only until the deadline `ends`;
   * the remainder is written first in the next turn.
   */
  #flushUntil(ends: number): void {
    const dirty = this.#dirty;
    if (dirty.length === 0) return;
    this.#dirty = this.#flushing;
    this.#flushing = dirty;
    for (let i = 0; i < dirty.length; i++) {
      const connection = dirty[i]!;
      if (connection.sender.hasQueue && this.now() >= ends) this.#dirty.push(connection);
      else connection.sender.flush();
    }
    dirty.length = 0;
    if (this.#dirty.length > 0) this.#scheduleFlush();
  }

  closed(connection: Connection): void {
    this.#connections.delete(connection);
    this.uploads.endReservation(connection);
    if (this.#connections.size > 0) return;
    this.slabs.clear();
    this.#sweepTimer?.cancel();
    this.#sweepTimer = undefined;
    this.#onDrained?.();
  }

  countSent(bytes: number): void {
    this.stats.bytesSent += bytes;
  }

  countReceived(bytes: number): void {
    this.stats.bytesReceived += bytes;
  }

  #armSweep(): void {
    this.#sweepTimer = this.#options.clock.after(SWEEP_MS, () => {
      const now = this.now();
      const { keepaliveIntervalMs, keepaliveTimeoutMs } = this.#options;
      this.uploads.sweep(now, this.#connections);
      for (const connection of this.#connections)
        connection.sweep(now, keepaliveIntervalMs, keepaliveTimeoutMs);
      this.#closeSlowReaders();
      this.slabs.trim();
      if (this.#connections.size > 0) this.#armSweep();
      else this.#sweepTimer = undefined;
    });
  }

  /**
   * If too many response bytes are queued, closes the connections with the most bytes left unread since the last sweep.
   * A connection that reads some streams can hide others that it does not read, so after a long wait all its bytes count.
   */
  #closeSlowReaders(): void {
    const { memory } = this;
    memory.wakeIfRoom();
    const isStarving = memory.waitingResponses > 0 && ++memory.sweepsWithoutRoom >= STARVING_SWEEPS;
    const slow: { readonly connection: Connection; readonly stale: number }[] = [];
    for (const connection of this.#connections) {
      const { sender } = connection;
      const stale = Math.max(sender.staleBytes(), isStarving ? sender.queuedBytes : 0);
      if (stale > 0) slow.push({ connection, stale });
    }
    if (memory.hasRoom) return;
    // Otherwise the next slow reader would fill the room at once, and the responses that wait would get nothing.
    const bytesMax = memory.limits.responseBytesMax / (memory.waitingResponses > 0 ? 2 : 1);
    slow.sort((a, b) => b.stale - a.stale);
    for (const { connection } of slow) {
      if (memory.responses <= bytesMax) return;
      connection.report("unread-answers");
      connection.fail(ErrorCode.EnhanceYourCalm, "too much unread data");
      connection.destroy();
    }
  }

  /**
   * Sends GOAWAY on all connections and resolves when the last one has closed. Calls that still run after `timeoutMs`
   * are aborted.
   */
  drain(timeoutMs: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#options.clock.after(timeoutMs, () => this.destroy());
      this.#onDrained = () => {
        timer.cancel();
        this.#onDrained = undefined;
        this.#stopped = true;
        this.deadlines.stop();
        resolve();
      };
      if (this.#connections.size === 0) this.#onDrained();
      else for (const connection of this.#connections) connection.drain();
    });
  }

  /**
   * Sends GOAWAY on all current connections, so that clients open new calls on other connections. Running
   * calls continue, and new connections are accepted.
   */
  drainClients(): void {
    for (const connection of this.#connections) connection.drain();
  }

  /** Closes all connections immediately. */
  destroy(): void {
    this.#stopped = true;
    for (const connection of [...this.#connections]) connection.destroy();
    this.deadlines.stop();
  }
}
