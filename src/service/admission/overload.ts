// The one rule that says when a request is too late (decision 106). Under a lasting overload, a queue would begin each
// request just before its client gives up, so the excess of a flow that keeps growing is rejected on arrival instead. A call
// counts from its arrival to its end, wherever it waits. This file assigns calls to flows; flow-load.ts judges each flow.
import { Code, type EtcdError, errors } from "../../base/errors.ts";
import { type OnLimit, OTHER } from "../../base/limits.ts";
import type { ServerCall, Ticket } from "../../ports/call.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Check, Stage } from "../pipeline.ts";
import type { Request, Rpc } from "../request.ts";
import { FlowLoad, LATENCY_MILLIS } from "./flow-load.ts";
import { FLOWS, isLeaseFlow, PREFIX_FLOWS_MAX, PROBE_FLOW } from "./request-flow.ts";

/** Calls are counted for `COUNTED_MILLIS` after one has taken `SLOW_MILLIS`, so a member that keeps up pays nothing. */
const [SLOW_MILLIS, COUNTED_MILLIS] = [100, 2000];
/** A flow or a sender with this many times fewer open calls than the longest suffers from a flood, and is not its cause. */
const SHORT_FACTOR = 4;
const UNSERVED: ReadonlySet<Code> = new Set([Code.Canceled, Code.DeadlineExceeded, Code.Unavailable]);

export type OverloadOptions = {
  readonly clock: Pick<Clock, "now">;
  /** A number that changes while the member serves writes, or reads. */
  readonly progress: (writes: boolean) => number;
  /** The leader's term, or 0 without a leader. Calls must then fail with an error that clients retry on another member. */
  readonly term: () => number;
  readonly onLimit: OnLimit;
};

/** A flow has the calls of all clients, because many small ones can overload it together. */
type Flow = {
  readonly load: FlowLoad;
  /** The open calls of each client, or of each connection in the flow of all further prefixes. */
  readonly senders: Map<string, number>;
  longestSender: string;
};

export class Overload implements Stage {
  readonly #options: OverloadOptions;
  readonly #flows = new Map<string, Flow>();
  /** One call at a time shows whether the member is slow. */
  #sample: ServerCall | undefined;
  #sampledAt = 0;
  /** The calls that have arrived while this sample was open, and the one before. All of them may be open too. */
  #uncountedSince = 0;
  #uncountedBefore = 0;
  #countsUntil = Number.NEGATIVE_INFINITY;
  /** The open calls of the longest flow, as of `#surveyedAt`. */
  #openMax = 0;
  #surveyedAt = 0;
  #unreadRejectedAt = 0;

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
    const isOpen = this.#sample?.done === false;
    const slowestMillis = arrived - Math.min(call.started ?? arrived, isOpen ? this.#sampledAt : arrived);
    const isSlow = slowestMillis >= SLOW_MILLIS;
    if (!isOpen) {
      this.#uncountedBefore = this.#uncountedSince;
      this.#uncountedSince = 0;
    } else if (arrived >= this.#countsUntil) this.#uncountedSince++;
    if (isSlow) this.#countsUntil = arrived + COUNTED_MILLIS;
    if (isSlow || !isOpen) {
      this.#sample = call;
      this.#sampledAt = arrived;
    }
    return arrived < this.#countsUntil;
  }

  #admit(request: Request, wanted: string, writes: boolean): EtcdError | undefined {
    if (wanted === PROBE_FLOW) return undefined;
    const { call, arrived, owner } = request;
    if (arrived - this.#surveyedAt >= SLOW_MILLIS) this.#survey(arrived);
    const isLease = isLeaseFlow(wanted);
    const name = this.#flows.size < PREFIX_FLOWS_MAX || this.#flows.has(wanted) ? wanted : OTHER;
    const flow = this.#flowOf(isLease ? `leases ${writes}` : name, arrived);
    const { load, senders } = flow;
    const sender = name === OTHER ? call.peer.remoteAddress : owner;
    const [open, openMax] = [1 + (senders.get(sender) ?? 0), senders.get(flow.longestSender) ?? 0];
    // gRPC clients send headers ahead of messages, so this also shows how long a request has waited to be read.
    const started = call.started ?? arrived;
    // A client without a deadline, or with a distant one, may wait for the request timeout, which is half of this.
    const timeoutMillis = Math.min(call.deadline - started, 2 * request.rpc.timeoutMillis);
    const isCause = !isLease && SHORT_FACTOR * load.open >= this.#openMax;
    load.arrived(arrived, this.#options.progress(writes), this.#options.term());
    if (SHORT_FACTOR * open >= openMax && !load.admits(arrived, arrived - started, timeoutMillis, isCause)) {
      this.#countsUntil = arrived + COUNTED_MILLIS;
      for (let left = 1 + (writes && !isLease ? this.#rejectUnread(request) : 0); left > 0; left--)
        this.#options.onLimit("waiting-requests", call.peer.remoteAddress, { client: owner, flow: name });
      return errors.tooManyRequests;
    }
    senders.set(sender, open);
    if (open > openMax) flow.longestSender = sender;
    call.ticket = this.#ticket(flow, sender, request, timeoutMillis);
    return undefined;
  }

  /** Reading a large request costs most of its rejection. The writes that wait in the client behind a late one are as late. */
  #rejectUnread({ call, arrived }: Request): number {
    const time = arrived - LATENCY_MILLIS;
    if ((call.started ?? arrived) >= time || arrived - this.#unreadRejectedAt < SLOW_MILLIS) return 0;
    this.#unreadRejectedAt = arrived;
    return call.rejectUnread?.(time) ?? 0;
  }

  #survey(now: number): void {
    this.#surveyedAt = now;
    this.#openMax = 0;
    for (const [name, { load }] of this.#flows) {
      this.#openMax = Math.max(this.#openMax, load.open);
      if (load.isOver(now)) this.#flows.delete(name);
    }
  }

  #flowOf(name: string, now: number): Flow {
    if (!this.#flows.has(name))
      this.#flows.set(name, {
        load: new FlowLoad(now, this.#uncountedBefore + this.#uncountedSince),
        senders: new Map(),
        longestSender: "",
      });
    return this.#flows.get(name)!;
  }

  #ticket(
    { load, senders }: Flow,
    sender: string,
    { call, arrived }: Request,
    timeoutMillis: number,
  ): Ticket {
    const showsBase = load.opened();
    return {
      isLate: (now) =>
        now - (call.started ?? arrived) > timeoutMillis / 2 && load.isOverloadedFor(timeoutMillis),
      ended: (error) => {
        const [now, open] = [this.#options.clock.now(), senders.get(sender)! - 1];
        if (open === 0) senders.delete(sender);
        else senders.set(sender, open);
        const hasFailed =
          error !== undefined && (error === errors.tooManyRequests || UNSERVED.has(error.code));
        // A later response may no longer reach the client, whose own time began before the call's.
        const isServed = !hasFailed && now <= call.deadline - timeoutMillis / 10;
        load.ended(now, now - arrived, isServed, showsBase);
      },
    };
  }
}
