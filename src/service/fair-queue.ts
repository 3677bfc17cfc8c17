// Shares the event loop fairly when clients send more than the member can answer. A request runs at once while its
// turn of the event loop has time left, which is always so in normal operation. After that it waits in its flow
// (request-flow.ts), and all flows get equal time. So turns stay short, and whatever does not wait here is answered
// within a turn or two: raft, lease renewals, watches, health. See
// docs/decisions/106-under-overload-requests-wait-in-flows-and-turns-stay-short.md.

import { copyBytes, EMPTY } from "../base/bytes.ts";
import { errors } from "../base/errors.ts";
import type { OnLimit } from "../base/limits.ts";
import { TurnTime } from "../base/turn-time.ts";
import type { ServerCall, UnaryMethod } from "../ports/call.ts";
import type { Clock } from "../ports/clock.ts";

/** Time for requests in one turn. */
const TURN_MILLIS = 8;
/** Time that a flow gets when it is its turn. One that used more waits longer for the next time. */
const SLICE_MILLIS = 1;
/** Waiting requests of all flows. Further ones are refused. */
const WAITING_MAX = 100_000;
/** Further flows share one. Clients choose the prefixes, and a round through 90,000 flows took 9 s. */
const FLOWS_MAX = 1024;
const SHARED_FLOW = "";

type Handle = UnaryMethod["handle"];
type Waiting = {
  readonly call: ServerCall;
  /** Empty once the request is canceled or taken. */
  message: Uint8Array;
  readonly handle: Handle;
  readonly since: number;
};

/** Requests that wait for each other. */
class Flow {
  readonly name: string;
  /** Milliseconds that it may still use; negative after a long request. */
  credit = 0;
  readonly #waiting: Waiting[] = [];
  #next = 0;

  constructor(name: string) {
    this.name = name;
  }

  get isEmpty(): boolean {
    return this.#next === this.#waiting.length;
  }

  push(waiting: Waiting): void {
    this.#waiting.push(waiting);
  }

  take(): Waiting {
    const first = this.#waiting[this.#next++]!;
    if (this.#next > 64 && this.#next * 2 > this.#waiting.length) {
      this.#waiting.splice(0, this.#next);
      this.#next = 0;
    }
    return first;
  }
}

export type FairQueueOptions = {
  readonly clock: Pick<Clock, "now" | "endOfTurn" | "lastOfTurn">;
  /** A request that has waited this long is refused, because its client has given up or soon will. */
  readonly waitMillisMax: number;
  /** Bytes of all waiting messages. Further ones are refused: the JSON gateway has no limit of its own for them. */
  readonly bytesMax: number;
  readonly waitingMax?: number;
  readonly onLimit?: OnLimit;
};

export class FairQueue {
  readonly #clock: FairQueueOptions["clock"];
  readonly #waitMillisMax: number;
  readonly #waitingMax: number;
  readonly #bytesMax: number;
  readonly #onLimit: OnLimit | undefined;
  readonly #flows = new Map<string, Flow>();
  /** The flows that have waiting requests, the next one first. */
  readonly #round: Flow[] = [];
  #size = 0;
  #bytes = 0;
  readonly #turn: TurnTime;

  constructor({ clock, waitMillisMax, bytesMax, waitingMax = WAITING_MAX, onLimit }: FairQueueOptions) {
    this.#onLimit = onLimit;
    this.#clock = clock;
    this.#turn = new TurnTime(clock, TURN_MILLIS);
    this.#waitMillisMax = waitMillisMax;
    this.#waitingMax = waitingMax;
    this.#bytesMax = bytesMax;
  }

  /** Requests that wait. */
  get size(): number {
    return this.#size;
  }

  /** Returns the method with the queue before it. `flowOf` names the flow of a request. */
  guard({ kind, handle }: UnaryMethod, flowOf: (message: Uint8Array) => string): UnaryMethod {
    return {
      kind,
      handle: (call, message) => {
        if (this.#size === 0 && this.#turn.hasLeft()) handle(call, message);
        else this.#wait(call, message, handle, flowOf(message));
      },
    };
  }

  #refuse(call: ServerCall): void {
    this.#onLimit?.("waiting-requests", call.peer.remoteAddress);
    call.fail(errors.tooManyRequests);
  }

  #wait(call: ServerCall, message: Uint8Array, handle: Handle, wanted: string): void {
    if (this.#size >= this.#waitingMax || this.#bytes + message.length > this.#bytesMax) {
      this.#refuse(call);
      return;
    }
    const name = this.#flows.size < FLOWS_MAX || this.#flows.has(wanted) ? wanted : SHARED_FLOW;
    let flow = this.#flows.get(name);
    if (flow === undefined) {
      flow = new Flow(name);
      this.#flows.set(name, flow);
      this.#round.push(flow);
    }
    const waiting: Waiting = { call, message: copyBytes(message), handle, since: this.#clock.now() };
    flow.push(waiting);
    this.#bytes += message.length;
    call.onCancel = () => this.#release(waiting);
    if (this.#size++ === 0) this.#clock.endOfTurn(this.#work);
  }

  /** Frees the message at once, because its entry stays in the flow for a while. */
  #release(waiting: Waiting): void {
    this.#bytes -= waiting.message.length;
    waiting.message = EMPTY;
    waiting.call.onCancel = undefined;
  }

  /** Lets the flows take turns until the time of this turn is used up. */
  readonly #work = (): void => {
    const ends = this.#clock.now() + TURN_MILLIS;
    while (this.#round.length > 0 && this.#clock.now() < ends) {
      const flow = this.#round.shift()!;
      flow.credit += SLICE_MILLIS;
      this.#run(flow, ends);
      if (flow.isEmpty) this.#flows.delete(flow.name);
      else this.#round.push(flow);
    }
    if (this.#size > 0) this.#clock.endOfTurn(this.#work);
  };

  #run(flow: Flow, ends: number): void {
    let now = this.#clock.now();
    while (flow.credit > 0 && !flow.isEmpty && now < ends) {
      const waiting = flow.take();
      const { call, message, handle, since } = waiting;
      this.#release(waiting);
      this.#size--;
      if (now - since > this.#waitMillisMax) this.#refuse(call);
      else if (!call.done) handle(call, message);
      const before = now;
      now = this.#clock.now();
      flow.credit -= now - before;
    }
  }
}
