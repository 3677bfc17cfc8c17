// Goal: requests run at once while the turn has time; after that flows get equal time, whatever they send, and what
// waits too long or is too much is refused without being run. Method: a clock that the requests themselves move.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import type { Millis } from "../base/brand.ts";
import { errors } from "../base/errors.ts";
import { FairQueue } from "./fair-queue.ts";
import { LocalCall } from "./local-call.ts";

/** Time moves only when a request works. */
class TurnClock {
  millis = 0;
  #end: (() => void)[] = [];
  #last: (() => void)[] = [];
  now(): Millis {
    return this.millis as Millis;
  }
  endOfTurn(callback: () => void): void {
    this.#end.push(callback);
  }
  lastOfTurn(callback: () => void): void {
    this.#last.push(callback);
  }
  /** Returns whether anything was left to do. */
  turn(): boolean {
    const callbacks = this.#end.splice(0);
    for (const callback of callbacks) callback();
    for (const callback of this.#last.splice(0)) callback();
    return callbacks.length > 0;
  }
}

let clock: TurnClock;
let ran: string[];
let calls: LocalCall[];

beforeEach(() => {
  clock = new TurnClock();
  ran = [];
  calls = [];
});

/** Returns a function that sends a request whose message is `name cost`, and whose flow is `name`. */
function sender(
  options: { waitingMax?: number; bytesMax?: number } = {},
): (name: string, cost: number) => LocalCall {
  const queue = new FairQueue({ clock, waitMillisMax: 7000, bytesMax: 1 << 20, ...options });
  const handle = (call: { end(): void }, message: Uint8Array): void => {
    const [name, cost] = Buffer.from(message).toString().split(" ");
    clock.millis += Number(cost);
    ran.push(name!);
    call.end();
  };
  const method = queue.guard(
    { kind: "unary", handle },
    (message) => Buffer.from(message).toString().split(" ")[0]!,
  );
  return (name, cost) => {
    const call = new LocalCall();
    calls.push(call);
    const message = Buffer.from(`${name} ${cost}`);
    method.handle(call, message);
    message.fill(0); // the socket's buffer is reused
    return call;
  };
}

test("requests run at once until the turn's time is used up, and the rest in later turns", () => {
  const send = sender();
  for (let i = 0; i < 10; i++) send("a", 2);
  assert.equal(ran.length, 4);
  clock.turn();
  assert.equal(ran.length, 8);
  while (clock.turn());
  assert.equal(ran.length, 10);
  send("a", 2);
  assert.equal(ran.length, 11);
});

test("a flood of one flow leaves half of the time to the other", () => {
  const send = sender();
  for (let i = 0; i < 1000; i++) send("flood", 1);
  for (let i = 0; i < 8; i++) send("other", 1);
  ran = [];
  clock.turn();
  clock.turn();
  assert.equal(ran.filter((name) => name === "other").length, 8);
});

test("a flow with long requests gets no more time than one with short requests", () => {
  const send = sender();
  send("first", 8);
  for (let i = 0; i < 100; i++) {
    send("lists", 10);
    send("puts", 1);
  }
  const started = clock.millis;
  while (ran.filter((name) => name === "puts").length < 100) clock.turn();
  const lists = ran.filter((name) => name === "lists").length * 10;
  assert.ok(lists >= 90 && lists <= 110, `lists used ${lists} of ${clock.millis - started} ms`);
});

test("a request that waited too long, or finds too many waiting, is refused and never runs", () => {
  const send = sender({ waitingMax: 2 });
  send("a", 8);
  send("a", 7001);
  const late = send("a", 1);
  const refused = send("a", 1);
  assert.equal(refused.error, errors.tooManyRequests);
  while (clock.turn());
  assert.equal(late.error, errors.tooManyRequests);
  assert.deepEqual(ran, ["a", "a"]);
});

test("a canceled request does not run", () => {
  const send = sender();
  send("a", 8);
  const canceled = send("b", 1);
  canceled.cancel();
  while (clock.turn());
  assert.deepEqual(ran, ["a"]);
});

test("waiting messages are limited in bytes, and give them back when they are canceled or run", () => {
  const send = sender({ bytesMax: 6 });
  for (let round = 0; round < 2; round++) {
    ran = [];
    send("a", 8);
    const canceled = send("b", 1);
    const served = send("c", 1);
    assert.equal(send("d", 1).error, errors.tooManyRequests);
    canceled.cancel();
    send("e", 1);
    while (clock.turn());
    assert.deepEqual(ran, ["a", "c", "e"]);
    assert.equal(served.onCancel, undefined);
  }
});

test("a round stays short when every request of a flood has its own prefix", () => {
  const send = sender();
  send("first", 8);
  send("other", 1);
  send("other", 1);
  for (let i = 0; i < 5000; i++) send(`flood${i}`, 1);
  while (clock.turn());
  assert.equal(ran.length, 5003);
  assert.ok(ran.lastIndexOf("other") < 1100);
});
