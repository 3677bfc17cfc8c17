// Rejects the excess of a client whose calls a standing queue makes too late (docs/limits.md, "Overload"). Otherwise the queue
// would begin each request just before its client gives up. This file follows each call from its arrival to its end,
// wherever it waits; saturation.ts measures the resources, client-flow.ts judges each flow, and held-calls.ts keeps the calls
// that wait for room in theirs.
import { Code, errors } from "../../base/errors.ts";
import { type OnLimit, OTHER } from "../../base/limits.ts";
import type { ServerCall, Ticket } from "../../ports/call.ts";
import type { Check, Stage, Wait } from "../pipeline.ts";
import type { Request, Rpc } from "../request.ts";
import { ClientFlow } from "./client-flow.ts";
import { HeldCalls, type HeldCallsOptions } from "./held-calls.ts";
import { FLOWS, isLeaseFlow, PREFIX_FLOWS_MAX, PROBE_FLOW } from "./request-flow.ts";
import { type Gauges, PERIOD_MILLIS, Saturation, STANDING_MILLIS } from "./saturation.ts";

const LOST: ReadonlySet<Code> = new Set([Code.Canceled, Code.DeadlineExceeded, Code.Unavailable]);
/** The calls that have waited behind a flood are still late when it has ended. */
const FADING_MILLIS = 4000;
/** V8 compiles code that has run often. A member's rate of answers grows several times over during this many calls. */
const COLD_CALLS = 5000;

export type OverloadOptions = {
  readonly clock: HeldCallsOptions["clock"];
  readonly heldBytesMax: () => number;
  readonly coldCalls?: number | undefined;
  readonly gauges: Gauges;
  readonly onLimit: OnLimit;
};

export class Overload implements Stage {
  readonly #options: OverloadOptions;
  readonly #saturation: Saturation;
  readonly #held: HeldCalls;
  /** The calls that remain until the code counts as warm. */
  #coldCalls: number;
  /** By client. A flow exists only while it has open calls or is overloaded. */
  readonly #flows = new Map<string, Map<string, ClientFlow>>();
  /** One call at a time shows whether the member is slow. */
  #sample: ServerCall | undefined;
  #sampledAt = 0;
  #countsUntil = Number.NEGATIVE_INFINITY;
  /** The open calls that have arrived while none was counted, such as a burst. They share one ticket. */
  #uncounted = 0;
  readonly #commonTicket: Ticket = { isLate: () => false, ended: () => void this.#uncounted-- };
  /** The size of the largest flow or backlog, in the last few seconds. */
  #sizeMax = 0;
  #mayRejectUnread = true;

  constructor(options: OverloadOptions) {
    this.#options = options;
    this.#saturation = new Saturation(options.gauges);
    this.#coldCalls = options.coldCalls ?? COLD_CALLS;
    this.#held = new HeldCalls({
      clock: options.clock,
      bytesMax: options.heldBytesMax,
      isFull: (flow, ageMillis) => this.#isFull(flow, ageMillis),
      judge: (now) => this.#judge(now),
      rejected: ({ request, name }) => this.#report(request, name),
    });
  }

  checkFor({ path }: Rpc): Check | undefined {
    const rule = FLOWS.get(path);
    if (rule === undefined) return undefined;
    return (request) => {
      if (this.#coldCalls > 0) this.#coldCalls--;
      if (this.#isCounting(request)) return this.#admit(request, rule.flowOf(request), rule.writes);
      this.#uncounted++;
      request.call.ticket = this.#commonTicket;
      return undefined;
    };
  }

  /** Calls are counted for a while after one has taken a whole period, so a member that keeps up pays nothing. */
  #isCounting({ call, arrived }: Request): boolean {
    const isOpen = this.#sample?.done === false;
    const slowestMillis = arrived - Math.min(call.started ?? arrived, isOpen ? this.#sampledAt : arrived);
    const isSlow = slowestMillis >= PERIOD_MILLIS;
    if (isSlow) this.#countsUntil = arrived + STANDING_MILLIS;
    if (isSlow || !isOpen) {
      this.#sample = call;
      this.#sampledAt = arrived;
    }
    return arrived < this.#countsUntil;
  }

  #admit(request: Request, wanted: string, writes: boolean): ReturnType<Check> {
    if (wanted === PROBE_FLOW) return undefined;
    const { call, arrived } = request;
    this.#judge(arrived);
    // gRPC clients send headers ahead of messages, so this also shows how long a request has waited to be read.
    const started = call.started ?? arrived;
    const [flow, name] = this.#flowOf(request, wanted, writes, call.deadline - started);
    const ageMillis = arrived - started;
    // A new call must not overtake the held ones.
    if (flow.held === 0 && !this.#isFull(flow, ageMillis)) {
      call.ticket = this.#open(flow, started, call.deadline);
      return undefined;
    }
    this.#countsUntil = arrived + STANDING_MILLIS;
    const mayWait = ageMillis < flow.holdMillis || !this.#isFull(flow, ageMillis);
    if (mayWait && this.#held.hasMemoryFor(request)) return this.#hold(request, flow, started, name);
    flow.refused(arrived);
    const unread = writes && !isLeaseFlow(wanted) ? this.#rejectUnread(request, flow) : 0;
    for (let left = 1 + unread; left > 0; left--) this.#report(request, name);
    return errors.tooManyRequests;
  }

  #hold({ call }: Request, flow: ClientFlow, started: number, name: string): Wait {
    call.ticket = this.#open(flow, started, call.deadline);
    return (request, resume) => this.#held.add(flow, { request, resume, started, name });
  }

  #report({ call, owner }: Request, name: string): void {
    this.#options.onLimit("waiting-requests", call.peer.remoteAddress, { client: owner, flow: name });
  }

  #isFull(flow: ClientFlow, ageMillis: number): boolean {
    return !this.#isMinor(flow) && flow.isFull(ageMillis);
  }

  /** A small flow suffers from the flood, and is not its cause. */
  #isMinor(flow: ClientFlow): boolean {
    return 2 * flow.size < this.#sizeMax;
  }

  #open(flow: ClientFlow, started: number, deadline: number): Ticket {
    flow.opened(started);
    return {
      isLate: (now) => {
        // The process may have been paused since the last arrival.
        this.#judge(now);
        return flow.isLate(now - started) && !this.#isMinor(flow);
      },
      ended: (error) => {
        const now = this.#options.clock.now();
        const isServed = now <= deadline && (error === undefined || !LOST.has(error.code));
        const outcome = error === errors.tooManyRequests ? "rejected" : isServed ? "served" : "lost";
        flow.ended(outcome, now, started, deadline);
        if (flow.held > 0) this.#held.wake(flow);
      },
    };
  }

  /**
   * Reading a large request costs most of its rejection. The writes that wait in the client behind a late one are as late,
   * unless they have more time.
   */
  #rejectUnread({ call, arrived }: Request, flow: ClientFlow): number {
    const { started = arrived, deadline } = call;
    const time = arrived - flow.ageMillisMax;
    if (started >= time || !this.#mayRejectUnread) return 0;
    this.#mayRejectUnread = false;
    return call.rejectUnread?.(time, deadline + time - started) ?? 0;
  }

  /** Measures the resources and judges the flows, if a period has ended. */
  #judge(now: number): void {
    const millis = this.#saturation.measure(now);
    if (millis === 0) return;
    this.#mayRejectUnread = true;
    // Unapplied entries also stand for the floods of other members, and for calls that have timed out.
    this.#sizeMax = Math.max(
      this.#sizeMax * Math.exp(-millis / FADING_MILLIS),
      this.#uncounted,
      this.#options.gauges.unapplied(),
    );
    const circumstances = { millis, isCold: this.#coldCalls > 0, uncounted: this.#uncounted };
    for (const [owner, flows] of this.#flows) {
      for (const [key, flow] of flows) {
        flow.judge(now, circumstances);
        this.#sizeMax = Math.max(this.#sizeMax, flow.size);
        if (flow.isOver) flows.delete(key);
      }
      if (flows.size === 0) this.#flows.delete(owner);
    }
  }

  /** Also returns the flow's name in logs and metrics. As in the fair queue, further prefixes are told apart by connection. */
  #flowOf(request: Request, wanted: string, writes: boolean, timeoutMillis: number): [ClientFlow, string] {
    const { call, owner } = request;
    const flows = this.#flows.get(owner) ?? new Map<string, ClientFlow>();
    if (flows.size === 0) this.#flows.set(owner, flows);
    // Programs on one host are one client, and a patient one must not pay for the timeouts of another.
    const kind = `${writes} ${Math.round(Math.log2(timeoutMillis))} `;
    const hasOwn = flows.size < PREFIX_FLOWS_MAX || flows.has(kind + wanted) || isLeaseFlow(wanted);
    const key = kind + (hasOwn ? wanted : call.peer.remoteAddress);
    let flow = flows.get(key);
    if (flow === undefined) {
      flow = new ClientFlow(writes ? this.#saturation.threadOrLog : this.#saturation.thread, timeoutMillis);
      flows.set(key, flow);
    }
    return [flow, hasOwn ? wanted : OTHER];
  }
}
