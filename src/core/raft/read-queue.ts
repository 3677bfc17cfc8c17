// The reads that wait for proof that this member still led after they arrived. Each takes a ticket. Heartbeats
// carry the newest ticket, so a member that echoes it is a witness for every read up to that one.
import type { MemberId } from "../../base/brand.ts";
import { EMPTY } from "../../base/bytes.ts";
import type { Message } from "./message.ts";
import { isQuorum, type JointConfig } from "./quorum/joint.ts";

/** The result of a read request: the read is safe once `index` is applied. */
export type ReadState = { readonly index: number; readonly requestContext: Uint8Array };

export type Read = { readonly request: Message; readonly index: number; readonly ticket: number };

/** Little endian. */
const TICKET_BYTES = 8;

export class ReadQueue {
  /** Oldest first. */
  readonly waiting: Read[] = [];
  #issued = 0;
  readonly #echoes = new Map<MemberId, number>();
  readonly #witnessesOldest: (id: MemberId) => boolean;

  constructor(leader: MemberId) {
    this.#witnessesOldest = (id) => id === leader || (this.#echoes.get(id) ?? 0) >= this.waiting[0]!.ticket;
  }

  add(request: Message, index: number): void {
    this.waiting.push({ request, index, ticket: ++this.#issued });
  }

  /** The context for a heartbeat. Reads ask for witnesses only once their index is committed. */
  challenge(committed: number): Uint8Array {
    const newest = this.waiting.at(-1);
    if (newest === undefined || newest.index > committed) return EMPTY;
    const context = new Uint8Array(TICKET_BYTES);
    for (let i = 0, rest = newest.ticket; rest > 0; rest = Math.floor(rest / 256)) context[i++] = rest % 256;
    return context;
  }

  /** Anything but a ticket of this queue proves nothing. */
  echoed(from: MemberId, context: Uint8Array): void {
    if (context.length !== TICKET_BYTES) return;
    let ticket = 0;
    for (let i = TICKET_BYTES - 1; i >= 0; i--) ticket = ticket * 256 + context[i]!;
    if (ticket <= this.#issued && ticket > (this.#echoes.get(from) ?? 0)) this.#echoes.set(from, ticket);
  }

  /** Removes the oldest read if its witnesses form a quorum. */
  takeProven(voters: JointConfig): Read | undefined {
    return this.waiting.length > 0 && isQuorum(voters, this.#witnessesOldest)
      ? this.waiting.shift()
      : undefined;
  }
}
