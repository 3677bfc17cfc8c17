// Holds the calls for which an overloaded flow has no room, oldest first, until it has or their time is up. A worker that
// was rejected at once would send its next call at once, and lose hundreds while one is served. A held call has not been
// run in any part, so its rejection is as safe as any other.
import { errors } from "../../base/errors.ts";
import { CALL_BYTES } from "../../base/held-memory.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import { type QueueClock, WaitQueue } from "../../ports/wait-queue.ts";
import type { Resume } from "../pipeline.ts";
import type { Request } from "../request.ts";
import type { ClientFlow } from "./client-flow.ts";
import { PERIOD_MILLIS } from "./saturation.ts";

export type HeldCall = {
  readonly request: Request;
  readonly resume: Resume;
  readonly started: number;
  /** The name of its flow in logs and metrics. */
  readonly name: string;
};

export type HeldCallsOptions = {
  readonly clock: QueueClock & Pick<Clock, "after">;
  /** Memory of all held calls: their messages and CALL_BYTES each. */
  readonly bytesMax: () => number;
  /** Whether a call that has waited for `ageMillis` must go on waiting, or else be rejected. */
  readonly isFull: (flow: ClientFlow, ageMillis: number) => boolean;
  /** Called before any decision, because a flow whose calls are all held has no arrivals that would get it judged. */
  readonly judge: (now: number) => void;
  readonly rejected: (held: HeldCall) => void;
};

export class HeldCalls {
  readonly #options: HeldCallsOptions;
  readonly #queues = new Map<ClientFlow, WaitQueue<HeldCall>>();
  #bytes = 0;
  #timer: Timer | undefined = undefined;

  constructor(options: HeldCallsOptions) {
    this.#options = options;
  }

  hasMemoryFor(request: Request): boolean {
    return this.#bytes + bytesOf(request) <= this.#options.bytesMax();
  }

  add(flow: ClientFlow, held: HeldCall): void {
    const queue = this.#queues.get(flow) ?? this.#newQueue(flow);
    this.#bytes += bytesOf(held.request);
    flow.held++;
    queue.add(held, undefined, held.request.call.cancellation);
    this.#timer ??= this.#options.clock.after(PERIOD_MILLIS, this.#tick);
  }

  /** Called when the flow may have room again. */
  wake(flow: ClientFlow): void {
    this.#queues.get(flow)?.wake();
  }

  #newQueue(flow: ClientFlow): WaitQueue<HeldCall> {
    const queue: WaitQueue<HeldCall> = new WaitQueue("resumed", this.#options.clock, {
      failed: (held) => this.#left(flow, held),
      serve: () => this.#serve(flow, queue),
    });
    this.#queues.set(flow, queue);
    return queue;
  }

  #left(flow: ClientFlow, { request }: HeldCall): void {
    this.#bytes -= bytesOf(request);
    flow.held--;
  }

  /** Calls must also leave while no call of their flow ends. */
  readonly #tick = (): void => {
    for (const [flow, queue] of this.#queues) {
      if (queue.size === 0) this.#queues.delete(flow);
      else queue.wake();
    }
    this.#timer = this.#queues.size > 0 ? this.#options.clock.after(PERIOD_MILLIS, this.#tick) : undefined;
  };

  #serve(flow: ClientFlow, queue: WaitQueue<HeldCall>): void {
    const { clock, isFull, judge, rejected } = this.#options;
    const now = clock.now();
    judge(now);
    for (let held = queue.first; held !== undefined; held = queue.first) {
      const ageMillis = now - held.started;
      const hasRoom = !isFull(flow, ageMillis);
      if ((!hasRoom && ageMillis < flow.holdMillis) || queue.take() === undefined) return;
      this.#left(flow, held);
      if (!hasRoom) rejected(held);
      held.resume(held.request, hasRoom ? undefined : errors.tooManyRequests);
    }
  }
}

function bytesOf({ size }: Request): number {
  return CALL_BYTES + size;
}
