// The stages that every request passes before its handler, whatever its transport. A stage only decides whether a
// request continues, is refused or waits. The pipeline keeps its bytes, resumes it, and deals with
// exceptions and unreadable data. A request that does not wait must cost no promise, closure or timer.

import { copyBytes, EMPTY } from "../base/bytes.ts";
import type { EtcdError } from "../base/errors.ts";
import type { OwnDamage } from "../member/reads/own-damage.ts";
import { retryLater } from "../member/reads/retry-later.ts";
import type { BidiMethod, Method, RequestStream, ServerCall } from "../ports/call.ts";
import type { Clock } from "../ports/clock.ts";
import { DecodeError, requestDecodeError } from "../wire/decode-error.ts";
import type { Handler } from "./handler.ts";
import { Request, type Rpc } from "./request.ts";

export const STAGES = [
  // These two come first, so that they also see the requests that are refused, and the time in the queue.
  "trace",
  "audit",
  "divert",
  "settle",
  "overload",
  // Everything after the queue is paid for with the time of the request's owner.
  "queue",
  "divertAgain",
  "identify",
  // No stage waits after the gate, so what it has checked still holds when the handler runs.
  "gate",
  "explain",
  "count",
] as const;

/** After it has waited for a value, a request starts again here, because the member's state may have changed meanwhile. */
const RETRY_FROM = STAGES.indexOf("gate");

/** A stage that is absent is skipped. */
export type Stages = { readonly [Name in (typeof STAGES)[number]]?: Stage | undefined };

export interface Stage {
  /** Called once for each RPC. Returns undefined if the stage does not apply to it. */
  checkFor(rpc: Rpc): Check | undefined;
}

/** Returns undefined to continue, an error to refuse the request, or a function that makes it wait. */
export type Check = (request: Request) => EtcdError | Wait | undefined;

/**
 * Takes a retained request, and calls `resume` once, possibly before it returns. A stage that keeps the request in a
 * queue listens to the cancellation of its call, and then need not call `resume`.
 */
export type Wait = (request: Request, resume: Resume) => void;
export type Resume = (request: Request, refusal?: EtcdError) => void;

export type PipelineParts = {
  readonly clock: Pick<Clock, "now">;
  readonly ownDamage: Pick<OwnDamage, "retryLater">;
  /** The time from the arrival of a request to its deadline. */
  readonly timeoutMillis: number;
};

type Route = Rpc & {
  /** In the order of STAGES. */
  readonly checks: readonly (Check | undefined)[];
  readonly handle: (request: Request) => void;
  readonly onRefused: (() => void) | undefined;
};

export class Pipeline {
  readonly #parts: PipelineParts;
  readonly #stages: Stages;

  constructor(parts: PipelineParts, stages: Stages) {
    this.#parts = parts;
    this.#stages = stages;
  }

  /** Returns the method that a transport calls. */
  method(path: string, handler: Handler): Method {
    const rpc: Rpc = { path, kind: handler.kind, timeoutMillis: this.#parts.timeoutMillis };
    const checks = STAGES.map((name) => this.#stages[name]?.checkFor(rpc));
    if (handler.kind === "bidi")
      return { kind: "bidi", open: (call) => this.#open(call, rpc, checks, handler) };
    const route: Route = { ...rpc, checks, handle: handler.handle, onRefused: undefined };
    return { kind: handler.kind, handle: (call, bytes) => this.#start(call, route, bytes) };
  }

  #open(call: ServerCall, rpc: Rpc, checks: Route["checks"], handler: BidiMethod): RequestStream {
    let stream: RequestStream | undefined;
    let held: HeldStream | undefined;
    const opened = (next: RequestStream): void => {
      stream = next;
      held?.deliverTo(next, call);
    };
    const handle = (): void => opened(handler.open(call));
    this.#start(call, { ...rpc, checks, handle, onRefused: () => opened(IGNORED) }, EMPTY);
    if (stream !== undefined) return stream;
    held = new HeldStream();
    return held;
  }

  #start(call: ServerCall, route: Route, bytes: Uint8Array): void {
    const request = new Request(call, route, bytes, this.#parts.clock.now());
    this.#run(request);
    request.release();
  }

  #run(request: Request<Route>): void {
    const { checks, handle } = request.rpc;
    try {
      let verdict: ReturnType<Check>;
      while (verdict === undefined && request.stage < checks.length)
        verdict = checks[request.stage++]?.(request);
      if (verdict === undefined) handle(request);
      else if (typeof verdict === "function") verdict(request.retain(), this.#resume);
      else refuse(request, verdict);
    } catch (error) {
      this.#recover(request, error);
    }
  }

  readonly #resume: Resume = (request, refusal) => {
    if (request.call.done) return;
    if (refusal === undefined) this.#run(request as Request<Route>);
    else refuse(request as Request<Route>, refusal);
  };

  /** A request that has met damaged or cold data is repeated, so a handler must read before it proposes or sends anything. */
  #recover(request: Request<Route>, error: unknown): void {
    if (request.rpc.kind === "bidi") passException(request.call, error);
    else if (error instanceof DecodeError) refuse(request, requestDecodeError(error));
    else
      containCall(request.call, () => {
        request.retain().dropDecoded();
        request.stage = RETRY_FROM;
        const refusal = retryLater(this.#parts.ownDamage, error, () => this.#resume(request), request.call);
        if (refusal !== undefined) refuse(request, refusal);
      });
  }
}

function refuse({ call, rpc }: Request<Route>, error: EtcdError): void {
  call.fail(error);
  rpc.onRefused?.();
}

/** Handles a request that had to wait. An exception is still attributed to its connection. */
export function containCall(call: ServerCall, read: () => void): void {
  try {
    read();
  } catch (error) {
    passException(call, error);
  }
}

export function passException({ peer }: ServerCall, error: unknown): void {
  if (peer.onException === undefined) throw error;
  peer.onException(error);
}

const IGNORED: RequestStream = { message(): void {}, requestsEnded(): void {} };

/** Holds the messages of a stream while a stage makes it wait. */
class HeldStream implements RequestStream {
  #stream: RequestStream | undefined = undefined;
  readonly #early: Uint8Array[] = [];
  #ended = false;

  deliverTo(stream: RequestStream, call: ServerCall): void {
    this.#stream = stream;
    for (const message of this.#early.splice(0)) stream.message(message);
    call.proceed();
    if (this.#ended) stream.requestsEnded();
  }

  get busy(): boolean {
    return this.#stream === undefined || this.#stream.busy === true;
  }

  message(bytes: Uint8Array): void {
    if (this.#stream === undefined) this.#early.push(copyBytes(bytes));
    else this.#stream.message(bytes);
  }

  requestsEnded(): void {
    if (this.#stream === undefined) this.#ended = true;
    else this.#stream.requestsEnded();
  }
}
