// Shares the event loop fairly when clients send more than the member can serve. A request runs immediately while the
// current turn has time left, which is always the case in normal operation. Otherwise the request is queued in its flow
// (request-flow.ts). Each client's flows are grouped into up to four shares. All shares get equal time, and so do the
// flows within a share. A full queue drops requests from the longest flow of the longest share, rather than the
// arriving request. Which requests are late is decided in overload.ts (decision 106).

import { errors } from "../../base/errors.ts";
import { CALL_BYTES } from "../../base/held-memory.ts";
import { type OnLimit, OTHER } from "../../base/limits.ts";
import { type Linked, LinkedList } from "../../base/linked-list.ts";
import { TurnTime } from "../../base/turn-time.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import { ALLOWANCES } from "../../ports/time-budget.ts";
import type { Check, Resume, Stage, Wait } from "../pipeline.ts";
import type { Request, Rpc } from "../request.ts";
import { type FlowRule, isLeaseFlow, PREFIX_FLOWS_MAX } from "./request-flow.ts";

const TURN_MILLIS = ALLOWANCES.requests.sliceMillis;
/** The time slice of a share or flow. A share or flow that overruns its slice waits longer for its next one. */
const SLICE_MILLIS = 1;
/** While writes are held in the queue, how often to check whether the member admits writes again. */
const HELD_MILLIS = 2;
/**
 * Clients beyond this limit are treated as one client. This bounds the length of a round-robin pass and the search for
 * the longest share.
 */
const SHARES_MAX = 1024;
/** Once a share has this many flows, requests from additional connections are queued in one common flow. */
const FLOWS_MAX = 1024;

interface Waiting extends Linked<Waiting> {
  readonly request: Request;
  readonly resume: Resume;
  readonly flow: Flow;
  readonly withdraw: () => void;
}

/** A share or a flow. It exists only while it has waiting requests. */
type Contender = {
  readonly key: string;
  /** The milliseconds that this share or flow may still use; negative after a slow request. */
  credit: number;
  /** The queue length, measured as the memory of its requests. */
  bytes: number;
};

/**
 * A client has up to four shares: reads of Kubernetes leases, writes of Kubernetes leases, other reads, and other
 * writes.
 */
type Share = Contender & {
  readonly client: string;
  readonly writes: boolean;
  /** In round-robin order, starting with the next to run. */
  readonly flows: Map<string, Flow>;
};

type Flow = Contender & {
  /** The name in logs and metrics. */
  readonly name: string;
  readonly share: Share;
  readonly requests: LinkedList<Waiting>;
};

export type FairQueueOptions = {
  readonly clock: Pick<Clock, "now" | "after" | "endOfTurn" | "lastOfTurn">;
  /** The RPCs whose requests are queued, by their path. */
  readonly rules: ReadonlyMap<string, FlowRule>;
  /** Memory of all waiting requests: their messages and CALL_BYTES each. */
  readonly bytesMax: number;
  /**
   * While this returns false, writes are held in the queue. If proposed now, they would be delayed or rejected without
   * regard to fairness between flows. It is asked before every write, and the flow that meets a no loses its turn.
   */
  readonly admitsWrites: () => boolean;
  readonly onLimit: OnLimit;
};

export class FairQueue implements Stage {
  readonly #options: FairQueueOptions;
  readonly #turn: TurnTime;
  /** In round-robin order, starting with the next to run. */
  readonly #shares = new Map<string, Share>();
  #bytes = 0;
  #isScheduled = false;
  #heldTimer: Timer | undefined = undefined;

  constructor(options: FairQueueOptions) {
    this.#options = options;
    this.#turn = new TurnTime(options.clock, TURN_MILLIS);
  }

  checkFor({ path }: Rpc): Check | undefined {
    const { admitsWrites, rules } = this.#options;
    const rule = rules.get(path);
    if (rule === undefined) return undefined;
    const { writes, flowOf } = rule;
    const wait: Wait = (request, resume) =>
      this.#wait(request, resume, this.#flowFor(request, flowOf(request), writes));
    return () => (this.hasTime && (!writes || admitsWrites()) ? undefined : wait);
  }

  get isEmpty(): boolean {
    return this.#bytes === 0;
  }

  get holdsWrites(): boolean {
    return [...this.#shares.values()].some(({ writes }) => writes);
  }

  /** Whether a request may run at once. */
  get hasTime(): boolean {
    return this.#bytes === 0 && this.#turn.hasLeft();
  }

  /** Queues a read that has left the pipeline, and calls `resume` once, unless its call is canceled first. */
  addRead(request: Request, flow: string, resume: Resume): void {
    this.#wait(request, resume, this.#flowFor(request, flow, false));
  }

  #shareFor(client: string, writes: boolean, leases: boolean): Share {
    const key = `${writes} ${leases} ${client}`;
    let share = this.#shares.get(key);
    if (share !== undefined) return share;
    if (this.#shares.size >= SHARES_MAX && client !== OTHER) return this.#shareFor(OTHER, writes, leases);
    share = { key, credit: SLICE_MILLIS, bytes: 0, client, writes, flows: new Map() };
    this.#shares.set(key, share);
    return share;
  }

  #flowFor({ owner, call }: Request, wanted: string, writes: boolean): Flow {
    const share = this.#shareFor(owner, writes, isLeaseFlow(wanted));
    const { flows } = share;
    let key = wanted;
    if (flows.size >= PREFIX_FLOWS_MAX && !flows.has(key)) key = call.peer.remoteAddress;
    if (flows.size >= FLOWS_MAX && !flows.has(key)) key = OTHER;
    let flow = flows.get(key);
    if (flow === undefined) {
      const name = key === wanted ? wanted : OTHER;
      flow = { key, credit: SLICE_MILLIS, bytes: 0, name, share, requests: new LinkedList() };
      flows.set(key, flow);
    }
    return flow;
  }

  #wait(request: Request, resume: Resume, flow: Flow): void {
    // The queue's limit counts only the bytes of a request.
    request.dropDecoded();
    const withdraw = (): void => this.#remove(waiting);
    const waiting: Waiting = {
      request,
      resume,
      flow,
      withdraw,
      older: undefined,
      newer: undefined,
      isRemoved: false,
    };
    flow.requests.push(waiting);
    this.#count(flow, CALL_BYTES + request.size);
    request.call.cancellation.listen(withdraw);
    while (this.#bytes > this.#options.bytesMax)
      this.#shed(longest(longest(this.#shares).flows).requests.last!);
    this.#schedule();
  }

  #count(flow: Flow, bytes: number): void {
    flow.bytes += bytes;
    flow.share.bytes += bytes;
    this.#bytes += bytes;
  }

  #remove(waiting: Waiting): void {
    const { request, flow, withdraw } = waiting;
    request.call.cancellation.unlisten(withdraw);
    flow.requests.remove(waiting);
    this.#count(flow, -CALL_BYTES - request.size);
    if (flow.bytes === 0) flow.share.flows.delete(flow.key);
    if (flow.share.bytes === 0) this.#shares.delete(flow.share.key);
  }

  #shed(waiting: Waiting): void {
    const { request, resume, flow } = waiting;
    this.#remove(waiting);
    this.#options.onLimit("waiting-requests", request.call.peer.remoteAddress, {
      client: flow.share.client,
      flow: flow.name,
    });
    resume(request, errors.tooManyRequests);
  }

  readonly #schedule = (): void => {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#heldTimer?.cancel();
    this.#heldTimer = undefined;
    this.#options.clock.endOfTurn(this.#work);
  };

  /** Serves the shares round-robin until this turn's time is used up. */
  readonly #work = (): void => {
    const { clock, admitsWrites } = this.#options;
    this.#isScheduled = false;
    let ends = clock.now() + TURN_MILLIS;
    if (!admitsWrites()) {
      this.#expireWrites(ends);
      ends = clock.now() + TURN_MILLIS;
    }
    // A share that is moved to the end is visited again by this loop. A share whose writes are held keeps its position.
    for (const share of this.#shares.values()) {
      if (share.writes && !admitsWrites()) continue;
      if (clock.now() >= ends) {
        this.#schedule();
        return;
      }
      this.#run(share);
      if (share.bytes > 0) moveToEnd(this.#shares, share);
    }
    if (this.#bytes > 0 && !this.#isScheduled) this.#heldTimer = clock.after(HELD_MILLIS, this.#schedule);
  };

  /** Serves the flows of a share round-robin until the share's credit is used up. */
  #run(share: Share): void {
    const { clock, admitsWrites } = this.#options;
    let now = clock.now();
    for (const flow of share.flows.values()) {
      while (flow.credit > 0 && flow.requests.first !== undefined) {
        if (share.credit <= 0) return;
        const waiting = flow.requests.first;
        if (waiting.request.call.ticket?.isLate(now)) this.#shed(waiting);
        else {
          this.#remove(waiting);
          waiting.resume(waiting.request);
        }
        const before = now;
        now = clock.now();
        flow.credit -= now - before;
        share.credit -= now - before;
        if (share.writes && !admitsWrites())
          for (const one of [flow, share]) one.credit = Math.min(0, one.credit);
      }
      if (flow.bytes > 0) moveToEnd(share.flows, flow);
    }
  }

  #expireWrites(ends: number): void {
    const { clock } = this.#options;
    const now = clock.now();
    for (const share of this.#shares.values()) {
      if (!share.writes) continue;
      for (const flow of share.flows.values())
        while (flow.requests.first?.request.call.ticket?.isLate(now)) {
          if (clock.now() >= ends) return;
          this.#shed(flow.requests.first);
        }
    }
  }
}

/** Moves a share or flow to the end of the round-robin order, and adds one time slice to its credit. */
function moveToEnd<T extends Contender>(round: Map<string, T>, contender: T): void {
  contender.credit += SLICE_MILLIS;
  round.delete(contender.key);
  round.set(contender.key, contender);
}

/** On a tie, returns the last contender, which would wait longest. */
function longest<T extends Contender>(round: ReadonlyMap<string, T>): T {
  let found: T | undefined;
  for (const contender of round.values())
    if (found === undefined || contender.bytes >= found.bytes) found = contender;
  return found!;
}
