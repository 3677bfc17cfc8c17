// Connections to one other member: two streams in each direction, a pipeline, a snapshot sender and two probers
// (peer.go). Chooses the connection for each message. A `Remote` is a member that has connected to us but is not in our
// configuration yet: messages to a Remote use only a pipeline.
import type { Socket } from "node:net";
import type { MemberId } from "../../base/brand.ts";
import { ALL_KEYS } from "../../base/key-range.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { type Message, MessageType } from "../../core/raft/message.ts";
import { payloadsSize } from "../../core/raft/sizes.ts";
import type { SnapshotBody, TransportReceiver } from "../../member/network/transport.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Metronome } from "../../ports/metronome.ts";
import type { PeerAuditor } from "../../service/audit/peer-auditor.ts";
import type { Introduction } from "./compatibility.ts";
import type { Dialer } from "./dialer.ts";
import type { PeerTimings } from "./limits.ts";
import { isLinkHeartbeat, LINK_HEARTBEAT } from "./message-codec.ts";
import type { PeerMetrics, PeerSeries } from "./peer-metrics.ts";
import { PeerStatus } from "./peer-status.ts";
import { Pipeline } from "./pipeline.ts";
import { Prober } from "./prober.ts";
import { type Position, ReceivedProposals, SentProposals } from "./resumption.ts";
import type { SnapshotOffers } from "./snapshot-offers.ts";
import { SnapshotSender } from "./snapshot-sender.ts";
import { StreamReader } from "./stream-reader.ts";
import { type StreamKind, StreamWriter } from "./stream-writer.ts";
import { UrlPicker } from "./url-picker.ts";

/** What all peers of a member share. */
export type PeerContext = {
  readonly introduction: Introduction;
  readonly receiver: TransportReceiver;
  readonly dialer: Dialer;
  readonly offers: SnapshotOffers;
  readonly metrics: PeerMetrics;
  readonly clock: Clock;
  readonly metronome: Metronome;
  readonly logger: Logger;
  readonly timings: PeerTimings;
  readonly auditor: PeerAuditor | undefined;
  readonly onRemoved: () => void;
};

/** Under load, proposals are acknowledged between link heartbeats too, so that their sender frees them early. */
const PROPOSALS_PER_ACKNOWLEDGEMENT = 8;
/** A larger proposal is acknowledged at once, because no limit of its sender counts it once it is applied. */
const UNACKNOWLEDGED_BYTES_MAX = 64 << 10;

export class Peer {
  readonly id: MemberId;
  readonly #context: PeerContext;
  readonly #series: PeerSeries;
  readonly #status: PeerStatus;
  readonly #picker: UrlPicker;
  readonly #msgAppWriter: StreamWriter;
  readonly #messageWriter: StreamWriter;
  readonly #readers: readonly StreamReader[];
  readonly #pipeline: Pipeline;
  readonly #snapshots: SnapshotSender;
  readonly #sent: SentProposals;
  readonly #received = new ReceivedProposals();
  #probers: readonly Prober[];
  #reporting = false;
  /** True from a connection of the other member until its exit is reported. */
  #isRunning = false;
  #stopped = false;

  constructor(id: MemberId, urls: readonly string[], context: PeerContext) {
    this.id = id;
    this.#context = context;
    const { introduction, receiver, dialer, offers, metrics, clock, logger, timings, onRemoved } = context;
    logger.info("starting remote peer", { "remote-peer-id": hexId(id) });
    const series = metrics.peer(id);
    const status = new PeerStatus(id, clock, logger, series);
    const picker = new UrlPicker(urls);
    this.#series = series;
    this.#status = status;
    this.#picker = picker;
    const onUnreachable = (): void => this.#unreachable();
    const common = { remote: id, introduction, dialer, picker, status, series, metrics, logger, timings };
    const calling = { ...common, onUnreachable, onRemoved };
    this.#sent = new SentProposals(clock, timings.proposalLifetimeMillis);
    const activity = { reads: 0, stalls: 0 };
    const linkHeartbeat = (): Message => this.#linkHeartbeat();
    this.#pipeline = new Pipeline({
      ...calling,
      // A request that fails after the streams are back must not make raft repeat what is in flight on them.
      onUnreachable: () => {
        if (!this.#messageWriter.working) onUnreachable();
      },
    });
    this.#pipeline.start();
    const writer = (kind: StreamKind): StreamWriter =>
      new StreamWriter({
        ...common,
        kind,
        activity,
        metronome: context.metronome,
        linkHeartbeat,
        local: introduction.localId,
        onLost: onUnreachable,
      });
    this.#msgAppWriter = writer("msgappv2");
    this.#messageWriter = writer("message");
    this.#snapshots = new SnapshotSender({
      ...calling,
      offers,
      snapshots: metrics.snapshotsTo(id),
      onReport: (failed) => queueMicrotask(() => receiver.reportSnapshot(id, failed)),
    });
    const deliver = (message: Message): void => this.#deliver(message);
    const reader = (kind: StreamKind): StreamReader =>
      new StreamReader({
        ...common,
        kind,
        activity,
        metronome: context.metronome,
        proposals: kind === "message" ? this.#received : undefined,
        deliver,
        onRemoved,
        onRefused: () => this.#refused(),
      });
    this.#readers = [reader("msgappv2"), reader("message")];
    for (const each of this.#readers) each.start();
    this.#probers = this.#probe(urls);
    logger.info("started remote peer", { "remote-peer-id": hexId(id) });
  }

  get activeSince(): number | undefined {
    return this.#status.activeSince;
  }

  /** The peer URL that is currently used. */
  get url(): string {
    return this.#picker.pick();
  }

  /** Enqueues the message, or drops it and reports the failure. Messages on streams are sent by `flush`. */
  send(message: Message): void {
    const { name, taken } = this.#enqueue(message);
    if (taken) return;
    this.#unreachable();
    this.#context.logger.warn("dropped internal Raft message since sending buffer is full", {
      "message-type": messageTypeName(message.type),
      "local-member-id": hexId(this.#context.introduction.localId),
      from: hexId(message.from),
      "remote-peer-id": hexId(this.id),
      "remote-peer-name": name,
      "remote-peer-active": this.#status.activeSince !== undefined,
    });
    this.#series.sentFailures.add(1);
  }

  flush(): void {
    this.#msgAppWriter.flush();
    this.#messageWriter.flush();
  }

  sendSnapshot(message: Message, body: SnapshotBody): void {
    this.#context.auditor?.record(
      { certificate: undefined, address: this.url },
      { method: "PeerSnapshot", keys: [{ op: "get", ...ALL_KEYS }], details: { sentTo: hexId(this.id) } },
    );
    this.#snapshots.send(message, body);
  }

  update(urls: readonly string[]): void {
    this.#picker.update(urls);
    for (const prober of this.#probers) prober.stop();
    this.#probers = this.#probe(urls);
  }

  /**
   * Called when the other member has opened a stream, with the position from its request. `respond` sends the response
   * headers and returns the socket, which the writer of that stream takes over.
   */
  attach(kind: StreamKind, reader: Position | undefined, respond: (start?: Position) => Socket): void {
    if (kind === "msgappv2") {
      this.#msgAppWriter.attach(respond());
      return;
    }
    const { start, missed } = this.#sent.resume(reader);
    this.#messageWriter.attach(respond(start), missed);
    // After an outage, the pipeline's connections may stay blocked for seconds.
    for (const message of this.#pipeline.takeProposals()) this.send(message);
    this.flush();
    this.#context.dialer.resetBackoff(this.#picker.urls);
    this.#isRunning = true;
    this.#context.receiver.reportConnected(this.id);
  }

  /** A member that is still connected to this one runs, although its URL is wrong or a firewall rejects it. */
  #refused(): void {
    if (!this.#isRunning || this.#messageWriter.working) return;
    this.#isRunning = false;
    this.#context.receiver.reportExited?.(this.id);
  }

  stop(): void {
    if (this.#stopped) return;
    this.#stopped = true;
    const { logger } = this.#context;
    logger.info("stopping remote peer", { "remote-peer-id": hexId(this.id) });
    this.#msgAppWriter.close();
    this.#messageWriter.close();
    this.#pipeline.stop();
    this.#snapshots.stop();
    for (const reader of this.#readers) reader.stop();
    for (const prober of this.#probers) prober.stop();
    this.#status.end();
    logger.info("stopped remote peer", { "remote-peer-id": hexId(this.id) });
  }

  /**
   * Appends use the msgappv2 stream, and other messages use the message stream. Without a stream, the pipeline is used.
   */
  #enqueue(message: Message): { readonly name: string; readonly taken: boolean } {
    if (message.type === MessageType.MsgApp && this.#msgAppWriter.working) {
      return { name: "streamMsgAppV2", taken: this.#msgAppWriter.enqueue(message) };
    }
    if (this.#messageWriter.working) {
      const taken = this.#messageWriter.enqueue(message);
      if (taken && message.type === MessageType.MsgProp) this.#sent.add(message);
      return { name: "streamMsg", taken };
    }
    return { name: "pipeline", taken: this.#pipeline.enqueue(message) };
  }

  /** Acknowledges the received proposals, in fields that etcd ignores. */
  #linkHeartbeat(): Message {
    return { ...LINK_HEARTBEAT, commit: this.#received.session, index: this.#received.count };
  }

  #deliver(message: Message): void {
    if (isLinkHeartbeat(message)) {
      this.#sent.acknowledge({ session: message.commit, count: message.index });
      return;
    }
    const { count } = this.#received;
    if (
      message.type === MessageType.MsgProp &&
      count > 0 &&
      (count % PROPOSALS_PER_ACKNOWLEDGEMENT === 0 ||
        payloadsSize(message.entries) > UNACKNOWLEDGED_BYTES_MAX)
    )
      this.#messageWriter.enqueue(this.#linkHeartbeat());
    const { receiver, introduction, logger } = this.#context;
    const refused = receiveChecked(receiver, introduction, logger, message);
    if (refused === undefined) return;
    logger.warn("failed to process Raft message", { error: refused });
    this.#series.receivedFailures.add(1);
  }

  /**
   * Reports in a microtask, because the current call may come from raft. Several drops in a turn are reported
   * once.
   */
  #unreachable(): void {
    if (this.#reporting) return;
    this.#reporting = true;
    queueMicrotask(() => {
      this.#reporting = false;
      if (!this.#stopped) this.#context.receiver.reportUnreachable(this.id);
    });
  }

  #probe(urls: readonly string[]): readonly Prober[] {
    const { dialer, logger, timings } = this.#context;
    const { roundTripSeconds } = this.#series;
    const options = { remote: this.id, urls, dialer, logger, timings, roundTripSeconds };
    return [
      new Prober({ ...options, name: "ROUND_TRIPPER_SNAPSHOT" }),
      new Prober({ ...options, name: "ROUND_TRIPPER_RAFT_MESSAGE" }),
    ];
  }
}

export const REMOVED_SENDER = "cannot process message from removed member";
export const MISMATCHED_MEMBER = "cannot process message to mismatch member";

/** Like EtcdServer.Process: passes the message to raft, or returns why it was rejected. */
export function receiveChecked(
  receiver: TransportReceiver,
  introduction: Introduction,
  logger: Logger,
  message: Message,
): string | undefined {
  if (message.to !== introduction.localId && !receiver.isRemoved(message.from)) {
    logger.warn("rejected Raft message to mismatch member", {
      "local-member-id": hexId(introduction.localId),
      "mismatch-member-id": hexId(message.to),
    });
    return MISMATCHED_MEMBER;
  }
  if (!receiver.isRemoved(message.from) && receiver.receive(message) === undefined) return undefined;
  logger.warn("rejected Raft message from removed member", {
    "local-member-id": hexId(introduction.localId),
    "removed-member-id": hexId(message.from),
  });
  return REMOVED_SENDER;
}

const TYPE_NAMES: ReadonlyMap<number, string> = new Map(
  Object.entries(MessageType).map(([name, type]) => [type, name]),
);

export function messageTypeName(type: MessageType): string {
  return TYPE_NAMES.get(type) ?? String(type);
}

export class Remote {
  readonly id: MemberId;
  readonly #context: PeerContext;
  readonly #series: PeerSeries;
  readonly #status: PeerStatus;
  readonly #pipeline: Pipeline;

  constructor(id: MemberId, urls: readonly string[], context: PeerContext) {
    this.id = id;
    this.#context = context;
    const { introduction, dialer, metrics, clock, logger, timings, receiver, onRemoved } = context;
    this.#series = metrics.peer(id);
    this.#status = new PeerStatus(id, clock, logger, this.#series);
    this.#pipeline = new Pipeline({
      remote: id,
      introduction,
      dialer,
      picker: new UrlPicker(urls),
      status: this.#status,
      series: this.#series,
      logger,
      timings,
      onUnreachable: () => receiver.reportUnreachable(id),
      onRemoved,
    });
    this.#pipeline.start();
  }

  send(message: Message): void {
    if (this.#pipeline.enqueue(message)) return;
    const active = this.#status.activeSince !== undefined;
    const kind = active ? "internal Raft message" : "Raft message";
    this.#context.logger.warn(`dropped ${kind} since sending buffer is full (overloaded network)`, {
      "message-type": messageTypeName(message.type),
      "local-member-id": hexId(this.#context.introduction.localId),
      from: hexId(message.from),
      "remote-peer-id": hexId(this.id),
      "remote-peer-active": active,
    });
    this.#series.sentFailures.add(1);
  }

  stop(): void {
    this.#pipeline.stop();
    this.#status.end();
  }
}
