// Sends a complete response. A large response counts against the memory budget until the client has read it or
// disconnected, so that slow readers cannot exhaust memory (core/apply/response-budget.ts).
import type { ResponseBudget } from "../core/apply/response-budget.ts";
import type { MessageSource, ServerCall } from "../ports/call.ts";

/** Smaller responses, and those for which the budget has no room, count among all unread responses instead. */
const SMALL_REPLY_BYTES_MAX = 256 << 10;

export function sendReply(call: ServerCall, reply: Uint8Array, budget: ResponseBudget): void {
  if (reply.length <= SMALL_REPLY_BYTES_MAX || !budget.canHold(reply.length)) call.send(reply);
  else call.sendFrom(new HeldReply(reply, budget));
  call.end();
}

class HeldReply implements MessageSource {
  readonly totalBytes: number;
  readonly #reply: Uint8Array;
  readonly #budget: ResponseBudget;
  #at = 0;

  constructor(reply: Uint8Array, budget: ResponseBudget) {
    this.totalBytes = reply.length;
    this.#reply = reply;
    this.#budget = budget;
    budget.hold(reply.length);
  }

  next(bytesMax: number): Uint8Array {
    const from = this.#at;
    this.#at = Math.min(from + Math.max(bytesMax, SMALL_REPLY_BYTES_MAX), this.#reply.length);
    return this.#reply.subarray(from, this.#at);
  }

  release(): void {
    this.#budget.release(this.totalBytes);
  }
}
