// The one rule that says when a request is too late (decision 106). Under a lasting overload, a queue would begin each
// request just before its client gives up, so a flow that keeps growing is rejected on arrival instead. A call counts from
// its arrival to its end, wherever it waits. A burst, a backlog that drains, an outage and workers that each wait for
// their answer must never count as overload.
import { Code, type EtcdError, errors } from "../../base/errors.ts";
import { type OnLimit, OTHER, type Shed } from "../../base/limits.ts";
import type { ServerCall, Ticket } from "../../ports/call.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Check, Stage } from "../pipeline.ts";
import type { Request, Rpc } from "../request.ts";
import { FLOWS, flowKey, isLeaseFlow, PROBE_FLOW } from "./request-flow.ts";

/** Calls are counted for `COUNTED_MILLIS` after one has taken `SLOW_MILLIS`, so a member that keeps up pays nothing. */
const [SLOW_MILLIS, COUNTED_MILLIS] = [100, 2000];
const CLIENTS_MAX = 1024;
/** A period lasts until the member has served something. One of `OUTAGE_MILLIS` says nothing about its capacity. */
const [PERIOD_MILLIS, OUTAGE_MILLIS] = [200, 1500];
/** A flow is overloaded only after it has grown for this long, or for a third of a call's timeout. */
const GROWTH_MILLIS = 600;
/** Its growth has ended when it has not been longer than before for this long, or twice as long if it is overloaded. */
const STEADY_MILLIS = 1000;
/** A flow grows while this many calls arrive for each that is served. Workers that wait for their answers stay at 1. */
const GROWTH_FACTOR = 1.05;
/** Growth by fewer calls is never an overload, and an overloaded flow may always have `OPEN_MIN` calls. */
const [GROWTH_MIN, OPEN_MIN] = [16, 4];
/** An overloaded flow keeps this much work waiting, or its base latency, so that it drains soon after the overload. */
const WAIT_MILLIS_MAX = 500;
/** The time constant of the rate at which a flow is served. */
const RATE_MILLIS = 1000;

export type OverloadOptions = {
  readonly clock: Pick<Clock, "now">;
  /** A number that changes while the member serves writes, or reads. It stands still in an outage. */
  readonly progress: (writes: boolean) => number;
  readonly onLimit: OnLimit;
};

export class Overload implements Stage {
  readonly #options: OverloadOptions;
  readonly #clients = new Map<string, Map<string, Flow>>();
  #longest: Flow | undefined;
  #prunedAt = 0;
  /** One call at a time shows whether the member is slow. */
  #sample: ServerCall | undefined;
  #sampledAt = 0;
  #countsUntil = Number.NEGATIVE_INFINITY;

  constructor(options: OverloadOptions) {
    this.#options = options;
  }

  checkFor({ path }: Rpc): Check | undefined {
    const rule = FLOWS.get(path);
    if (rule === undefined) return undefined;
    return (request) =>
      this.#isCounting(request) ? this.#admit(request, rule.flowOf(request), rule.writes) : undefined;
  }

  #isCounting({ call, arrived }: Request): boolean {
    if (arrived - (call.started ?? arrived) > SLOW_MILLIS) this.#countsUntil = arrived + COUNTED_MILLIS;
    if (this.#sample?.done === false) {
      if (arrived - this.#sampledAt < SLOW_MILLIS) return arrived < this.#countsUntil;
      this.#countsUntil = arrived + COUNTED_MILLIS;
    }
    this.#sample = call;
    this.#sampledAt = arrived;
    return arrived < this.#countsUntil;
  }

  #admit(request: Request, name: string, writes: boolean): EtcdError | undefined {
    if (name === PROBE_FLOW) return undefined;
    const { call, arrived } = request;
    const { clock, progress, onLimit } = this.#options;
    if (arrived - this.#prunedAt > GROWTH_MILLIS) this.#prune(arrived);
    const flow = this.#flowOf(request, name);
    flow.arrived(arrived, progress(writes));
    if (flow.open >= (this.#longest?.open ?? 0)) this.#longest = flow;
    // gRPC clients send headers ahead of messages, so this also shows how long a request has waited to be read.
    const started = call.started ?? arrived;
    // A client without a deadline, or with a distant one, is treated like one with the request timeout.
    const timeoutMillis = Math.min(call.deadline - started, request.rpc.timeoutMillis);
    if (flow.admits(arrived, arrived - started, timeoutMillis, 4 * flow.open >= this.#longest!.open)) {
      call.ticket = new FlowTicket(flow, clock, request, timeoutMillis);
      return undefined;
    }
    this.#countsUntil = arrived + COUNTED_MILLIS;
    onLimit("waiting-requests", call.peer.remoteAddress, flow);
    return errors.tooManyRequests;
  }

  #prune(now: number): void {
    this.#prunedAt = now;
    for (const [client, flows] of this.#clients) {
      for (const [key, flow] of flows) if (flow.isOver(now)) flows.delete(key);
      if (flows.size === 0) this.#clients.delete(client);
    }
  }

  #flowOf({ owner, call, arrived }: Request, name: string): Flow {
    const clients = this.#clients;
    const client = clients.size < CLIENTS_MAX || clients.has(owner) ? owner : OTHER;
    const flows = clients.get(client) ?? clients.set(client, new Map()).get(client)!;
    const key = isLeaseFlow(name) ? "leases" : flowKey(flows, name, call);
    let flow = flows.get(key);
    if (flow === undefined) {
      flow = new Flow(client, key === "leases" || key === name ? name : OTHER, arrived);
      flows.set(key, flow);
    }
    return flow;
  }
}

class Flow implements Shed {
  readonly client: string;
  readonly flow: string;
  /** The calls that were admitted and have not ended. */
  open = 0;
  #isOverloaded = false;
  /** Until the first call has ended, the flow may only be waiting behind calls that were not counted. */
  #hasEnded = false;
  #arrivedAt: number;
  #periodBegan: number;
  #progress = -1;
  /** The arrivals beyond those that were served, since the flow was last seen to grow. */
  #excess = 0;
  #grownMillis = 0;
  /** A flow must double, because workers that use all members in turn gather at the slowest one. */
  #growthNeeded = GROWTH_MIN;
  #steadyMillis = 0;
  /** Calls per millisecond, as of `#ratedAt`. */
  #rate = 0;
  #ratedAt = 0;
  #highestRate = 0;
  /** What a call takes without waiting for others of its flow, as on a slow disk. Rejections cannot shorten it. */
  #baseMillis: number | undefined;

  constructor(client: string, name: string, now: number) {
    this.client = client;
    this.flow = name;
    this.#arrivedAt = now;
    this.#periodBegan = now;
  }

  get #steadyMillisMax(): number {
    return (this.#isOverloaded ? 2 : 1) * STEADY_MILLIS;
  }

  isOver(now: number): boolean {
    return this.open === 0 && now - this.#arrivedAt > this.#steadyMillisMax;
  }

  arrived(now: number, progress: number): void {
    this.#arrivedAt = now;
    const millis = now - this.#periodBegan;
    if (millis >= PERIOD_MILLIS && (progress !== this.#progress || this.#ratedAt > this.#periodBegan)) {
      this.#periodBegan = now;
      this.#progress = progress;
      this.#endPeriod(millis);
    }
    this.#excess++;
  }

  #endPeriod(millis: number): void {
    const isKnown = this.#hasEnded && (millis < OUTAGE_MILLIS || this.#isOverloaded);
    if (isKnown && this.#excess > 0) {
      this.#grownMillis += Math.min(this.#steadyMillis + millis, GROWTH_MILLIS);
      this.#growthNeeded -= this.#excess;
    } else {
      this.#steadyMillis += PERIOD_MILLIS;
      if (isKnown && this.#steadyMillis <= this.#steadyMillisMax) return;
      this.#grownMillis = 0;
      this.#growthNeeded = this.open + GROWTH_MIN;
      this.#isOverloaded = false;
    }
    this.#steadyMillis = 0;
    this.#excess = 0;
  }

  /** A short flow, or one of leases, is delayed by a flood rather than its cause, and is rejected only if it would be late. */
  admits(now: number, ageMillis: number, timeoutMillis: number, isLong: boolean): boolean {
    if (!this.#hasGrown(timeoutMillis)) return true;
    const millis = ageMillis + (this.open < OPEN_MIN ? 0 : this.open / this.#rateAt(now));
    this.#isOverloaded ||= this.#growthNeeded <= 0 && millis > timeoutMillis / 2;
    if (!this.#isOverloaded) return true;
    const baseMillis = Math.min(this.#baseMillis ?? 0, timeoutMillis);
    const [waitMillis, spareMillis] = [millis - baseMillis, timeoutMillis - baseMillis];
    const isCause = isLong && !isLeaseFlow(this.flow);
    const shortMillis = Math.min(spareMillis / 3, Math.max(WAIT_MILLIS_MAX, baseMillis));
    if (waitMillis <= (isCause ? shortMillis : spareMillis / 2)) return true;
    this.#steadyMillis = 0;
    return false;
  }

  isOverloadedFor(timeoutMillis: number): boolean {
    return this.#isOverloaded && this.#hasGrown(timeoutMillis);
  }

  #hasGrown(timeoutMillis: number): boolean {
    return this.#grownMillis >= Math.max(GROWTH_MILLIS, timeoutMillis / 3);
  }

  /** Returns true if the call is to measure the base latency again, because the rejections may have starved the flow. */
  opened(): boolean {
    this.open++;
    const isStarved = this.#isOverloaded && 4 * this.#rate < this.#highestRate;
    if (isStarved || this.#rate > this.#highestRate) this.#highestRate = this.#rate;
    return isStarved;
  }

  ended(now: number, servedMillis: number | undefined, showsBase: boolean): void {
    this.open--;
    this.#hasEnded = true;
    if (servedMillis === undefined) return;
    this.#excess -= GROWTH_FACTOR;
    this.#rate = this.#rateAt(now) + 1 / RATE_MILLIS;
    this.#ratedAt = now;
    this.#baseMillis = showsBase ? servedMillis : Math.min(servedMillis, this.#baseMillis ?? servedMillis);
  }

  #rateAt(now: number): number {
    return this.#rate * Math.exp(Math.min(0, this.#ratedAt - now) / RATE_MILLIS);
  }
}

const UNSERVED: ReadonlySet<Code> = new Set([Code.Canceled, Code.DeadlineExceeded, Code.Unavailable]);

class FlowTicket implements Ticket {
  readonly #flow: Flow;
  readonly #clock: Pick<Clock, "now">;
  readonly #arrived: number;
  readonly #timeoutMillis: number;
  readonly #lateAt: number;
  /** A later response may no longer reach the client, whose own time began before the call's. */
  readonly #uselessAt: number;
  readonly #showsBase: boolean;

  constructor(flow: Flow, clock: Pick<Clock, "now">, { call, arrived }: Request, timeoutMillis: number) {
    this.#flow = flow;
    this.#clock = clock;
    this.#arrived = arrived;
    this.#timeoutMillis = timeoutMillis;
    this.#lateAt = (call.started ?? arrived) + timeoutMillis / 2;
    this.#uselessAt = call.deadline - timeoutMillis / 10;
    this.#showsBase = flow.opened();
  }

  isLate(now: number): boolean {
    return now > this.#lateAt && this.#flow.isOverloadedFor(this.#timeoutMillis);
  }

  ended(error: EtcdError | undefined): void {
    const now = this.#clock.now();
    const hasFailed = error !== undefined && (error === errors.tooManyRequests || UNSERVED.has(error.code));
    this.#flow.ended(
      now,
      hasFailed || now > this.#uselessAt ? undefined : now - this.#arrived,
      this.#showsBase,
    );
  }
}
