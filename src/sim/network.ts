// The simulated network between members. It delays, loses, duplicates and reorders messages, and drops them
// on cut links. Messages sent before a process died may still arrive. Proposals are never duplicated:
// rafthttp sends them over TCP, and raft would apply a duplicate.
import { assert } from "../base/assert.ts";
import type { MemberId } from "../base/brand.ts";
import { concatBytes, EMPTY } from "../base/bytes.ts";
import { type Message, MessageType } from "../core/raft/message.ts";
import { messageFromWire, messageToWire } from "../core/raft/wire-message.ts";
import type { Network } from "../member/network/network.ts";
import type { PeerService, SnapshotBody, Transport, TransportReceiver } from "../member/network/transport.ts";
import { type Clock, sleep } from "../ports/clock.ts";
import { decodeMessage, encodeMessage } from "../wire/generated/raftpb.ts";
import { NO_RESPONSE, type Responder, simPeerClient } from "./peer-client.ts";
import type { SeededRandom } from "./random.ts";

/** Network conditions: delays in milliseconds; probabilities as one in N (0 means never). */
export type Conditions = {
  delayMin: number;
  delayMax: number;
  /** The bandwidth of each link, which raft messages and snapshots share. */
  bytesPerMilli: number;
  lossOneIn: number;
  doublingOneIn: number;
  /**
   * Whether messages of one link may overtake each other. If not, they stay in order, as on one connection.
   */
  reorders: boolean;
};

export const GOOD_CONDITIONS: Readonly<Conditions> = {
  delayMin: 0.2,
  delayMax: 1,
  bytesPerMilli: Number.POSITIVE_INFINITY,
  lossOneIn: 0,
  doublingOneIn: 0,
  reorders: false,
};

/** A connection counts as broken after this long without a message. Members send heartbeats more often. */
const SILENCE_MILLIS = 1000;
/** How long a sender needs to notice that the target is down. */
const REFUSAL_MILLIS = 5;
/** A stream that was refused is opened again after at most this long, as in etcd. */
const REDIAL_MILLIS = 100;
/** A message that would wait longer for its link is dropped, as by a full send queue. */
const QUEUE_MILLIS_MAX = 200;
/** A snapshot occupies its link in parts of this size, so that messages pass in between. */
const PART_BYTES = 4096;

/** One process on the network. */
type Endpoint = Responder & {
  readonly peerUrls: readonly string[];
  /** Messages are delivered through this clock, so a busy or paused process receives them later. */
  readonly clock: Clock;
  alive: boolean;
  /** Fail the snapshots that the process is receiving. Its death resets their connections. */
  readonly resets: (() => void)[];
  /** Messages sent by a paused process; they leave when it resumes. */
  held: (() => void)[] | undefined;
  /** By sender: the start of the current unbroken connection, and the time of the newest message. */
  readonly heard: Map<MemberId, { since: number; last: number }>;
};

export class SimNetwork {
  readonly #clock: Pick<Clock, "now" | "after">;
  readonly #random: SeededRandom;
  readonly #endpoints = new Map<MemberId, Endpoint>();
  readonly #cut = new Set<string>();
  /** The links whose connection was reset, and when it will be open again. */
  readonly #closedUntil = new Map<string, number>();
  /** The arrival time of the last message on each link. On an ordered link, the next message cannot arrive earlier. */
  readonly #busyUntil = new Map<string, number>();
  /** When each link will have transmitted the bytes that are queued for it. */
  readonly #queuedUntil = new Map<string, number>();
  readonly conditions: Conditions = { ...GOOD_CONDITIONS };
  /** By member: the milliseconds that each message from or to it takes in addition. Healing does not change them. */
  readonly distances = new Map<MemberId, number>();
  /** Like `distances`, but only for the messages that the member sends. */
  readonly sendDelays = new Map<MemberId, number>();
  readonly counts = { sent: 0, lost: 0, doubled: 0, cut: 0, snapshots: 0, copies: 0, logSummaries: 0 };
  /** Removes the log summary from every message, so that each member sees the others as it sees etcd. */
  dropsLogSummaries = false;
  /** Whether the host of a dead process refuses connections. Otherwise it is silent, as after a power loss. */
  refusesConnections = false;
  /**
   * Whether members advertise that they accept snapshots as copies of log files. If not, all snapshots are database
   * files, as with etcd.
   */
  readonly #reportsCopies: boolean;

  constructor(clock: Pick<Clock, "now" | "after">, random: SeededRandom) {
    this.#clock = clock;
    this.#random = random;
    this.#reportsCopies = random.once(2);
  }

  /** The network as seen from another site. Messages for the ids in `taken` do not go there, and no stream is opened. */
  elsewhere(taken: readonly MemberId[]): Pick<SimNetwork, "attach"> {
    return {
      attach: (receiver, service, peerUrls, clock) => this.attach(receiver, service, peerUrls, clock, taken),
    };
  }

  /** Connects one process. `close` disconnects it, as its death would. */
  attach(
    receiver: TransportReceiver,
    service: PeerService,
    peerUrls: readonly string[],
    clock: Clock,
    taken?: readonly MemberId[],
  ): Network & { close(): void; pause(): void; resume(): void } {
    const endpoint: Endpoint = {
      receiver,
      service,
      peerUrls,
      clock,
      alive: true,
      resets: [],
      held: undefined,
      heard: new Map(),
    };
    if (taken?.includes(receiver.localId) !== true) this.#endpoints.set(receiver.localId, endpoint);
    for (const other of taken === undefined ? this.#endpoints.values() : [])
      if (other !== endpoint) this.#connect(endpoint, other);
    const close = (): void => {
      if (endpoint.alive && this.refusesConnections)
        for (const other of this.#endpoints.values()) if (other !== endpoint) this.#refuse(endpoint, other);
      endpoint.alive = false;
      for (const reset of endpoint.resets.splice(0)) reset();
      if (this.#endpoints.get(receiver.localId) === endpoint) this.#endpoints.delete(receiver.localId);
    };
    return {
      transport: this.#transport(endpoint, close),
      peers: simPeerClient(
        (urls, timeout, question) => this.#ask(endpoint, urls, timeout, question),
        this.#reportsCopies,
      ),
      close,
      pause: () => {
        endpoint.held ??= [];
      },
      resume: () => {
        const held = endpoint.held ?? [];
        endpoint.held = undefined;
        for (const each of held) each();
      },
    };
  }

  /** Drops all messages from `from` to `to`. */
  cut(from: MemberId, to: MemberId): void {
    this.#cut.add(`${from}>${to}`);
  }

  /**
   * Resets all connections of a member that goes on running, and refuses new ones for `millis`, as a proxy does that
   * restarts. Resolves when all are open again.
   */
  async reset(id: MemberId, millis: number): Promise<void> {
    const peers = [...this.#endpoints.keys()].filter((peer) => peer !== id);
    await Promise.all(
      peers.flatMap((peer) => [this.#reset(id, peer, millis), this.#reset(peer, id, millis)]),
    );
  }

  /** The receiver of a stream opens it. It learns of the reset, dials, and gets the refusal: three trips in all. */
  async #reset(from: MemberId, to: MemberId, millis: number): Promise<void> {
    const [clock, link, trip] = [this.#clock, `${from}>${to}`, this.#delay(from, to)];
    const isRefused = millis > 2 * trip;
    const dialled = isRefused ? millis + this.#random.below(REDIAL_MILLIS) : 2 * trip;
    const until = Math.max(clock.now() + dialled + 2 * trip, this.#closedUntil.get(link) ?? 0);
    this.#closedUntil.set(link, until);
    this.#tell(from, (receiver) => receiver.reportUnreachable(to));
    if (isRefused) clock.after(3 * trip, () => this.#tell(to, (receiver) => receiver.reportExited?.(from)));
    await sleep(clock, until - clock.now());
    if (this.#closedUntil.get(link) !== until) return;
    this.#closedUntil.delete(link);
    if (this.#endpoints.has(to) && !this.isCut(to, from))
      this.#tell(from, (receiver) => receiver.reportConnected(to));
  }

  #tell(id: MemberId, report: (receiver: TransportReceiver) => void): void {
    const endpoint = this.#endpoints.get(id);
    endpoint?.clock.endOfTurn(() => endpoint.alive && report(endpoint.receiver));
  }

  get limitsBandwidth(): boolean {
    return Number.isFinite(this.conditions.bytesPerMilli);
  }

  isCut(from: MemberId, to: MemberId): boolean {
    const link = `${from}>${to}`;
    return this.#cut.has(link) || this.#closedUntil.has(link);
  }

  /** Cuts all links between members of different groups. */
  partition(groups: readonly (readonly MemberId[])[]): void {
    for (const group of groups)
      for (const other of groups)
        if (group !== other) for (const from of group) for (const to of other) this.cut(from, to);
  }

  /** Restores all links and normal conditions. */
  heal(): void {
    this.#cut.clear();
    this.#queuedUntil.clear();
    Object.assign(this.conditions, GOOD_CONDITIONS);
  }

  #transport(endpoint: Endpoint, close: () => void): Transport {
    return {
      send: (messages) => {
        for (const message of messages) this.#send(endpoint, message);
      },
      sendSnapshot: (message, body) => {
        void this.#sendSnapshot(endpoint, message, body);
      },
      addPeer: () => {},
      updatePeer: () => {},
      removePeer: () => {},
      activeSince: (id) => {
        const heard = endpoint.heard.get(id);
        const now = this.#clock.now();
        if (heard !== undefined && now - heard.last <= SILENCE_MILLIS) return heard.since;
        // Followers exchange no messages, but link heartbeats keep their streams open.
        const other = this.#endpoints.get(id);
        const isOpen =
          other !== undefined && other.held === undefined && !this.isCut(id, endpoint.receiver.localId);
        return isOpen ? now : undefined;
      },
      close: async () => close(),
    };
  }

  #send(from: Endpoint, message: Message): void {
    const bytes = encodeMessage(messageToWire(this.#asReceived(message)));
    const { to, type } = message;
    if (!from.alive) return;
    if (from.held !== undefined) {
      from.held.push(() => this.#schedule(from, to, bytes, type === MessageType.MsgProp));
      return;
    }
    this.#schedule(from, to, bytes, type === MessageType.MsgProp);
  }

  #asReceived(message: Message): Message {
    if (message.logSummary.length === 0) return message;
    if (this.dropsLogSummaries) return { ...message, logSummary: EMPTY };
    this.counts.logSummaries++;
    return message;
  }

  #schedule(from: Endpoint, to: MemberId, bytes: Uint8Array, once: boolean): void {
    const { lossOneIn, doublingOneIn } = this.conditions;
    const sender = from.receiver.localId;
    this.counts.sent++;
    const isClosed = this.#closedUntil.size > 0 && this.#closedUntil.has(`${sender}>${to}`);
    const isLost = isClosed || (lossOneIn > 0 && this.#random.once(lossOneIn));
    if (isLost || this.#occupy(sender, to, 0) > QUEUE_MILLIS_MAX) {
      this.counts.lost++;
      return;
    }
    this.#clock.after(this.#delay(sender, to, bytes.length), () => this.#arrive(from, to, bytes));
    if (once || doublingOneIn === 0 || !this.#random.once(doublingOneIn)) return;
    this.counts.doubled++;
    this.#clock.after(this.#delay(sender, to, bytes.length), () => this.#arrive(from, to, bytes));
  }

  /** Queues bytes on a link, and returns the milliseconds until they have been transmitted. */
  #occupy(from: MemberId, to: MemberId, bytes: number): number {
    if (!this.limitsBandwidth) return 0;
    const link = `${from}>${to}`;
    const now = this.#clock.now();
    const until = Math.max(now, this.#queuedUntil.get(link) ?? 0) + bytes / this.conditions.bytesPerMilli;
    this.#queuedUntil.set(link, until);
    return until - now;
  }

  #delay(from: MemberId, to: MemberId, bytes = 0): number {
    const { delayMin, delayMax, reorders } = this.conditions;
    const now = this.#clock.now();
    const sentAt = now + this.#occupy(from, to, bytes);
    const distance =
      (this.distances.get(from) ?? 0) + (this.distances.get(to) ?? 0) + (this.sendDelays.get(from) ?? 0);
    const at = sentAt + distance + delayMin + (this.#random.below(1000) / 1000) * (delayMax - delayMin);
    if (reorders) return at - now;
    const link = `${from}>${to}`;
    const orderly = Math.max(at, this.#busyUntil.get(link) ?? 0);
    this.#busyUntil.set(link, orderly);
    return orderly - now;
  }

  #arrive(from: Endpoint, to: MemberId, bytes: Uint8Array): void {
    const sender = from.receiver.localId;
    const target = this.#endpoints.get(to);
    if (this.isCut(sender, to)) {
      this.counts.cut++;
      return;
    }
    if (target === undefined) {
      this.#clock.after(REFUSAL_MILLIS, () => {
        if (from.alive) from.clock.endOfTurn(() => from.receiver.reportUnreachable(to));
      });
      return;
    }
    this.#noteReceived(target, sender);
    target.clock.endOfTurn(() => deliver(target, bytes));
  }

  /** Sends a request and its response; either may be lost. */
  #ask<T>(
    from: Endpoint,
    peerUrls: readonly string[],
    timeoutMillis: number,
    question: (responder: Responder) => Promise<T>,
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      from.clock.after(timeoutMillis, () => reject(NO_RESPONSE));
      const target = [...this.#endpoints.values()].find((each) =>
        each.peerUrls.some((url) => peerUrls.includes(url)),
      );
      const sender = from.receiver.localId;
      if (target === undefined) {
        from.clock.after(REFUSAL_MILLIS, () => reject(NO_RESPONSE));
        return;
      }
      const responder = target.receiver.localId;
      const back = (respond: () => void): void => this.#transmit(responder, sender, from, respond);
      this.#transmit(sender, responder, target, () => {
        if (!target.alive) return;
        question(target).then(
          (value) => back(() => resolve(value)),
          (error: unknown) => back(() => reject(error)),
        );
      });
    });
  }

  #transmit(from: MemberId, to: MemberId, target: Endpoint, happen: () => void): void {
    const { lossOneIn } = this.conditions;
    if (lossOneIn > 0 && this.#random.once(lossOneIn)) return;
    this.#clock.after(this.#delay(from, to), () => {
      if (!this.isCut(from, to)) target.clock.endOfTurn(happen);
    });
  }

  /** A starting process connects to all others, and they notice it. */
  #connect(from: Endpoint, to: Endpoint): void {
    const { localId } = from.receiver;
    this.#transmit(localId, to.receiver.localId, to, () => {
      if (to.alive) to.receiver.reportConnected(localId);
    });
  }

  #refuse(dead: Endpoint, to: Endpoint): void {
    const { localId } = dead.receiver;
    this.#transmit(localId, to.receiver.localId, to, () => {
      if (to.alive) to.receiver.reportExited?.(localId);
    });
  }

  #noteReceived(target: Endpoint, sender: MemberId): void {
    const now = this.#clock.now();
    const heard = target.heard.get(sender);
    if (heard === undefined || now - heard.last > SILENCE_MILLIS)
      target.heard.set(sender, { since: now, last: now });
    else heard.last = now;
  }

  async #sendSnapshot(from: Endpoint, message: Message, body: SnapshotBody): Promise<void> {
    const sender = from.receiver.localId;
    const { to } = message;
    let failed = true;
    try {
      const chunks: Uint8Array[] = [];
      for await (const chunk of body.chunks()) {
        chunks.push(new Uint8Array(chunk));
        for (let left = chunk.length; left > 0 && this.limitsBandwidth; left -= PART_BYTES) {
          await sleep(this.#clock, this.#occupy(sender, to, Math.min(left, PART_BYTES)));
          // The body of a dead process must not touch its disk any more.
          if (!from.alive) return;
        }
      }
      await sleep(this.#clock, this.#delay(sender, to));
      const target = this.#endpoints.get(to);
      const { lossOneIn } = this.conditions;
      const lost = lossOneIn > 0 && this.#random.once(lossOneIn);
      if (from.alive && target !== undefined && !lost && !this.isCut(sender, to)) {
        await Promise.race([
          target.receiver.receiveSnapshot(this.#asReceived(message), once(concatBytes(chunks))),
          new Promise((_, reject) => target.resets.push(() => reject(NO_RESPONSE))),
        ]);
        this.counts.snapshots++;
        if (body.isCopy) this.counts.copies++;
        failed = false;
      }
    } catch {
      // The receiver rejected the snapshot; `failed` is reported below.
    } finally {
      body.close();
    }
    if (from.alive) from.receiver.reportSnapshot(to, failed);
  }
}

function deliver(target: Endpoint, bytes: Uint8Array): void {
  if (!target.alive) return;
  const message = messageFromWire(decodeMessage(bytes));
  assert(typeof message !== "string", "members send only messages that can be decoded");
  target.receiver.receive(message);
}

async function* once(bytes: Uint8Array): AsyncIterable<Uint8Array> {
  yield bytes;
}
