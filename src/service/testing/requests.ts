// Requests and pipelines without a member, for the tests of single stages and handlers.
import { OwnDamage } from "../../member/reads/own-damage.ts";
import type { ServerCall, Ticket } from "../../ports/call.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import { LocalCall } from "../local-call.ts";
import { Pipeline, type PipelineParts, type Stages } from "../pipeline.ts";
import { Request } from "../request.ts";

const TIMEOUT_MILLIS = 7000;

/** The ticket of a call that has waited too long in an overloaded flow. */
export const LATE: Ticket = { isLate: () => true, ended: () => {} };

export function requestOf(bytes: Uint8Array, call: ServerCall = new LocalCall()): Request {
  return new Request(call, { path: "", kind: "unary", timeoutMillis: TIMEOUT_MILLIS }, bytes, 0);
}

export function pipelineOf(stages: Stages, parts: Partial<PipelineParts> = {}): Pipeline {
  const clock = new ManualClock();
  const ownDamage = new OwnDamage(
    clock,
    () => [],
    () => 0,
  );
  return new Pipeline({ clock, ownDamage, timeoutMillis: TIMEOUT_MILLIS, ...parts }, stages);
}
