// Records when the followers have responded to this leader. Raft counts ticks, which a leader that runs in bursts
// misses, so heartbeats carry a timestamp at the end of their context, which every version of etcd returns unchanged. A
// response never counts from its arrival, because it may have waited in a socket.
import type { MemberId } from "../../base/brand.ts";
import { type ConfState, type Message, MessageType } from "../../core/raft/message.ts";
import type { Clock } from "../../ports/clock.ts";

/** Raft's own context is empty or has eight bytes, so the length shows whether a time follows. */
const TIME_BYTES = 6;
const RAFT_CONTEXT_BYTES = 8;
/** A follower is near for NEAR_TICKS after one response within this time. A busy host delays the other responses. */
const NEAR_MILLIS = 1;
const NEAR_TICKS = 30;
const SILENT_TICKS = 3;
const NEVER = Number.NEGATIVE_INFINITY;

type Follower = {
  /** True if its next heartbeat gets a time. Those that only confirm reads are too many for that. */
  isDue: boolean;
  /** When the newest heartbeat that it has responded to was sent. */
  sentAt: number;
  /** When its newest heartbeat with a time was sent, more exactly than that heartbeat says. */
  stampedAt: number;
  /** For how many more ticks it counts as near, and as responding. */
  nearTicks: number;
  heardTicks: number;
  match: number;
  arrival: number;
};

export class Responses {
  readonly #id: MemberId;
  readonly #clock: Pick<Clock, "now">;
  readonly #followers = new Map<MemberId, Follower>();
  #arrivals = 0;
  /** When the newest heartbeat that a quorum has responded to was sent. No later leader was elected before that time. */
  confirmedAt = NEVER;

  constructor(id: MemberId, clock: Pick<Clock, "now">) {
    this.#id = id;
    this.#clock = clock;
  }

  /** Call when the role or the configuration changes. */
  reset(): void {
    this.#followers.clear();
    this.confirmedAt = NEVER;
  }

  tick(): void {
    for (const follower of this.#followers.values()) {
      follower.isDue = true;
      if (follower.nearTicks > 0) follower.nearTicks--;
      if (follower.heardTicks > 0) follower.heardTicks--;
    }
  }

  /** Call before a heartbeat is sent. */
  stamp(heartbeat: Message): void {
    const follower = this.#follower(heartbeat.to);
    if (!follower.isDue) return;
    follower.isDue = false;
    const context = new Uint8Array(heartbeat.context.length + TIME_BYTES);
    context.set(heartbeat.context);
    follower.stampedAt = this.#clock.now();
    let rest = Math.floor(follower.stampedAt);
    for (let at = heartbeat.context.length; rest > 0; rest = Math.floor(rest / 256))
      context[at++] = rest % 256;
    heartbeat.context = context;
  }

  /** Call with each message of this leader's term. Returns the message that raft must handle. */
  received(message: Message, { voters, votersOutgoing }: ConfState): Message {
    const { type, from, context } = message;
    if (type === MessageType.MsgAppResp && !message.reject && voters.includes(from)) {
      const follower = this.#follower(from);
      if (message.index > follower.match) follower.arrival = ++this.#arrivals;
      follower.match = message.index;
    }
    if (type !== MessageType.MsgHeartbeatResp || context.length % RAFT_CONTEXT_BYTES !== TIME_BYTES)
      return message;
    const end = context.length - TIME_BYTES;
    let sentAt = 0;
    for (let at = context.length - 1; at >= end; at--) sentAt = sentAt * 256 + context[at]!;
    const follower = this.#followers.get(from);
    if (follower !== undefined && sentAt > follower.sentAt && sentAt <= this.#clock.now()) {
      follower.sentAt = sentAt;
      follower.heardTicks = SILENT_TICKS;
      if (sentAt === Math.floor(follower.stampedAt) && this.#clock.now() - follower.stampedAt < NEAR_MILLIS)
        follower.nearTicks = NEAR_TICKS;
      if (sentAt > this.confirmedAt)
        this.confirmedAt = Math.min(sentAt, this.#confirmedBy(voters), this.#confirmedBy(votersOutgoing));
    }
    return { ...message, context: context.subarray(0, end) };
  }

  /** How many of `ids` have responded to a heartbeat of the last `millis`. */
  countRecent(ids: readonly MemberId[], millis: number): number {
    const since = this.#clock.now() - millis;
    return ids.filter((id) => (this.#followers.get(id)?.sentAt ?? NEVER) >= since).length;
  }

  /** Whether the follower responds, but never within a millisecond. */
  isDistant(id: MemberId): boolean {
    const follower = this.#followers.get(id);
    return follower !== undefined && follower.heardTicks > 0 && follower.nearTicks === 0;
  }

  /** Orders the followers by the arrival of their newest acknowledgements. */
  arrivalOf(id: MemberId): number | undefined {
    return this.#followers.get(id)?.arrival;
  }

  #confirmedBy(voters: readonly MemberId[]): number {
    if (voters.length === 0) return Number.POSITIVE_INFINITY;
    const times = voters.map((id) =>
      id === this.#id ? Number.POSITIVE_INFINITY : (this.#followers.get(id)?.sentAt ?? NEVER),
    );
    return times.sort((a, b) => (a > b ? -1 : 1))[voters.length >> 1]!;
  }

  #follower(id: MemberId): Follower {
    let follower = this.#followers.get(id);
    if (follower === undefined) {
      follower = {
        isDue: true,
        sentAt: NEVER,
        stampedAt: NEVER,
        nearTicks: 0,
        heardTicks: 0,
        match: 0,
        arrival: 0,
      };
      this.#followers.set(id, follower);
    }
    return follower;
  }
}
