// Reads that are waiting for a quorum to confirm this member's leadership. Each read gets a sequence number. Heartbeats
// carry the newest one as their context, so a heartbeat response acknowledges every read up to that number.
import type { MemberId } from "../../base/brand.ts";
import { EMPTY } from "../../base/bytes.ts";
import { Fifo } from "../../base/fifo.ts";
import type { Message } from "./message.ts";
import { isQuorum, type JointConfig } from "./quorum/joint.ts";

/** The result of a read request: the read is safe once `index` is applied. */
export type ReadState = { readonly index: number; readonly requestContext: Uint8Array };

export type Read = { readonly request: Message; readonly index: number; readonly sequence: number };

/** A sequence number is encoded in little-endian order. */
const SEQUENCE_BYTES = 8;

export class ReadQueue {
  /** Oldest first. */
  readonly waiting: Fifo<Read> = new Fifo();
  #lastSequence = 0;
  readonly #acks = new Map<MemberId, number>();
  readonly #hasAckedOldest: (id: MemberId) => boolean;

  constructor(leader: MemberId) {
    this.#hasAckedOldest = (id) => id === leader || (this.#acks.get(id) ?? 0) >= this.waiting.first!.sequence;
  }

  add(request: Message, index: number): void {
    this.waiting.push({ request, index, sequence: ++this.#lastSequence });
  }

  /** Returns the context for the next heartbeat. It is empty if no read is waiting. */
  heartbeatContext(): Uint8Array {
    const newest = this.waiting.last;
    if (newest === undefined) return EMPTY;
    const context = new Uint8Array(SEQUENCE_BYTES);
    for (let i = 0, rest = newest.sequence; rest > 0; rest = Math.floor(rest / 256))
      context[i++] = rest % 256;
    return context;
  }

  /** Records the context of a heartbeat response. A context that this queue did not issue is ignored. */
  recordAck(from: MemberId, context: Uint8Array): void {
    if (context.length !== SEQUENCE_BYTES) return;
    let sequence = 0;
    for (let i = SEQUENCE_BYTES - 1; i >= 0; i--) sequence = sequence * 256 + context[i]!;
    if (sequence <= this.#lastSequence && sequence > (this.#acks.get(from) ?? 0))
      this.#acks.set(from, sequence);
  }

  /** Removes and returns the oldest read if a quorum has acknowledged it. */
  takeConfirmed(voters: JointConfig): Read | undefined {
    return this.waiting.length > 0 && isQuorum(voters, this.#hasAckedOldest)
      ? this.waiting.shift()
      : undefined;
  }
}
