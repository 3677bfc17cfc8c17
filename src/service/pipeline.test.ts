// Goal: stages run in the documented order, and a request that waits, is canceled or fails is treated alike whichever
// stage is the cause. Method: stages that the test controls, and a buffer that is overwritten as a socket's is.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Code, type EtcdError, errors } from "../base/errors.ts";
import { projectFile } from "../node/testing/project-files.ts";
import type { BidiMethod, UnaryMethod } from "../ports/call.ts";
import { ManualClock } from "../sim/manual-clock.ts";
import { decodePutRequest } from "../wire/generated/etcdserverpb.ts";
import { unary } from "./handler.ts";
import { LocalCall } from "./local-call.ts";
import { type Check, type Pipeline, STAGES, type Stage } from "./pipeline.ts";
import type { Request } from "./request.ts";
import { pipelineOf } from "./testing/requests.ts";

const stage = (check: Check): Stage => ({ checkFor: () => check });
const keyOf = (request: Request): string => String.fromCharCode(...request.decode(decodePutRequest).key);
const never = (): never => assert.fail("the handler has run");

/** Sends a put of the key "k". */
function send(pipeline: Pipeline, handle: (request: Request) => void, call = new LocalCall()): LocalCall {
  const bytes = Buffer.from("\x0a\x01k");
  (pipeline.method("/t.T/Put", unary(handle)) as UnaryMethod).handle(call, bytes);
  bytes.fill(0);
  return call;
}

class Holding implements Stage {
  resume: (refusal?: EtcdError) => void = () => assert.fail("no request waits");
  bytes: Uint8Array | undefined;

  checkFor(): Check {
    return () => (request, resume) => {
      this.bytes = request.bytes;
      this.resume = (refusal) => resume(request, refusal);
    };
  }
}

test("the stages run in the order in which ARCHITECTURE.md names them", () => {
  const ran: string[] = [];
  const stages = STAGES.toReversed().map((name) => [name, stage(() => void ran.push(name))]);
  send(pipelineOf(Object.fromEntries(stages)), () => ran.push("handler"));
  const section = readFileSync(projectFile("ARCHITECTURE.md"), "utf8")
    .split("## A Put")[1]!
    .split("\n## ")[0]!;
  assert.deepEqual(ran, [...Array.from(section.matchAll(/\*\*(\w+)\*\*/g), ([, name]) => name), "handler"]);
});

test("the first refusal ends a request, also after a wait", () => {
  const gate = stage(() => errors.noLeader);
  assert.equal(send(pipelineOf({ gate, count: stage(never) }), never).error, errors.noLeader);
  const queue = new Holding();
  const call = send(pipelineOf({ queue, gate }), never);
  queue.resume(errors.tooManyRequests);
  assert.equal(call.error, errors.tooManyRequests);
});

test("a request that waits twice is copied once and keeps its time of arrival", () => {
  const [queue, identify, clock] = [new Holding(), new Holding(), new ManualClock()];
  const trace = stage((request) => void keyOf(request));
  let seen: unknown;
  send(pipelineOf({ trace, queue, identify }, { clock }), (request) => {
    seen = [keyOf(request), request.arrived];
  });
  clock.time += 3000;
  queue.resume();
  identify.resume();
  assert.equal(queue.bytes, identify.bytes);
  assert.deepEqual(seen, ["k", 0]);
});

test("stages and the handler share one decoded message, which cannot be read once the buffer is reused", () => {
  const messages = new Set<object>();
  let kept: Request | undefined;
  const read = (request: Request): undefined => {
    kept = request;
    messages.add(request.decode(decodePutRequest));
  };
  send(pipelineOf({ gate: stage(read), count: stage(read) }), read);
  assert.equal(messages.size, 1);
  assert.throws(() => keyOf(kept!), /has been retained/);
});

test("a request that is canceled while a stage holds it never runs", () => {
  const queue = stage(() => (request, resume) => resume(request));
  const identify = new Holding();
  send(pipelineOf({ queue, identify }), never).cancel();
  identify.resume();
});

test("after a wait, an exception goes to the request's connection, and invalid bytes get gRPC's status", () => {
  const queue = new Holding();
  const caught: unknown[] = [];
  send(pipelineOf({ queue }), never, new LocalCall({ onException: (error) => caught.push(error) }));
  queue.resume();
  assert.match(String(caught), /the handler has run/);
  const call = send(pipelineOf({ queue }), () => decodePutRequest(Uint8Array.of(0x0a, 0xff)));
  queue.resume();
  assert.equal(call.error?.code, Code.Internal);
});

test("a request that meets damaged data is repeated from the gate, until the repair gives up", () => {
  const ran: string[] = [];
  const retries: (() => void)[] = [];
  const retryLater = (_: unknown, retry: () => void) =>
    retries.push(retry) > 1 ? errors.corrupt : undefined;
  const stages = { audit: stage(() => void ran.push("audit")), gate: stage(() => void ran.push("gate")) };
  const call = send(pipelineOf(stages, { ownDamage: { retryLater } }), (request) => {
    ran.push(keyOf(request));
    throw new Error("damaged");
  });
  retries[0]!();
  assert.deepEqual(ran, ["audit", "gate", "k", "gate", "k"]);
  assert.equal(call.error, errors.corrupt);
});

test("the messages of a waiting stream are delivered when it opens, and dropped if it is refused", () => {
  for (const refusal of [undefined, errors.noLeader]) {
    const identify = new Holding();
    const got: unknown[] = [];
    const open = () => ({
      message: (bytes: Uint8Array) => got.push(...bytes),
      requestsEnded: () => got.push("end"),
    });
    const method = pipelineOf({ identify }).method("/t.T/Watch", { kind: "bidi", open }) as BidiMethod;
    const stream = method.open(new LocalCall());
    const bytes = Uint8Array.of(7);
    stream.message(bytes);
    bytes.fill(0);
    stream.requestsEnded();
    assert.equal(stream.busy, true);
    identify.resume(refusal);
    assert.equal(stream.busy, false);
    assert.deepEqual(got, refusal === undefined ? [7, "end"] : []);
  }
});
