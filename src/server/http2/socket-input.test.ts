// Goal: when much large input arrives in one turn, each turn handles only some of it, in order and without loss, and
// small input is handled immediately. Method: a clock that advances as input is handled, and a socket that records its
// pauses.
import assert from "node:assert/strict";
import type { Socket } from "node:net";
import { test } from "node:test";
import { HeldMemory } from "../../base/held-memory.ts";
import { INPUT_MILLIS, InputQueue } from "../../node/net/input-queue.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import { SocketInput } from "./socket-input.ts";

const LONG = "x".repeat(5000);

function setup() {
  const memory = new HeldMemory();
  const clock = new ManualClock();
  const queue = new InputQueue(clock, memory);
  const handled: string[] = [];
  let turns = 0;
  const connect = (name: string) => {
    const socket = { isPaused: false, pause: () => {}, resume: () => {} };
    socket.pause = () => {
      socket.isPaused = true;
    };
    socket.resume = () => {
      socket.isPaused = false;
    };
    const input = new SocketInput(socket as unknown as Socket, queue, (chunk) => {
      handled.push(`${name}${chunk.toString("latin1", 0, 1)}`);
      clock.time++;
    });
    const send = (text: string) => input.received(Buffer.from(text, "latin1"), turns);
    return { socket, input, send };
  };
  const turn = (): void => {
    clock.turn();
    turns++;
  };
  return { memory, handled, connect, turn, clock };
}

test("large input waits when the turn's time is used up, and its socket is not read from", () => {
  const { handled, connect, turn } = setup();
  const all = Array.from({ length: 3 * INPUT_MILLIS }, (_, i) => connect(String.fromCharCode(97 + i)));
  for (const { send } of all) send(LONG);
  assert.equal(handled.length, INPUT_MILLIS);
  assert.deepEqual(
    all.map(({ socket }) => socket.isPaused),
    all.map((_, i) => i >= INPUT_MILLIS),
  );
  const short = connect("z");
  short.send("s");
  assert.equal(handled.pop(), "zs");
  turn();
  assert.equal(handled.length, 2 * INPUT_MILLIS);
  turn();
  assert.deepEqual(
    handled,
    all.map((_, i) => `${String.fromCharCode(97 + i)}x`),
  );
  assert.ok(all.every(({ socket }) => !socket.isPaused));
});

test("a flood in small TLS records waits like large input, and a few of them in each turn never do", () => {
  const { handled, connect, turn } = setup();
  const [flood, light] = [connect("a"), connect("b")];
  const record = "x".repeat(1000);
  for (let round = 0; round < 5; round++) {
    handled.length = 0;
    for (let sent = 0; sent < 1000 && !flood.socket.isPaused; sent++) flood.send(record);
    assert.ok(handled.length <= 5 + INPUT_MILLIS, `${handled.length} records in one turn`);
    for (let sent = 0; sent < 4; sent++) light.send(record);
    assert.equal(handled.filter((one) => one === "bx").length, 4);
    turn();
  }
});

test("a socket that is paused for two reasons resumes only when both have ended", () => {
  const { connect, turn } = setup();
  for (let i = 0; i < INPUT_MILLIS; i++) connect("a").send(LONG);
  const { socket, input, send } = connect("b");
  send(LONG);
  input.pause();
  turn();
  assert.ok(socket.isPaused);
  input.resume();
  assert.ok(!socket.isPaused);
});

test("input that arrives behind queued input stays in order", () => {
  const { handled, connect, turn } = setup();
  for (let i = 0; i < INPUT_MILLIS; i++) connect("a").send(LONG);
  handled.length = 0;
  const { send } = connect("b");
  send(LONG);
  send("short");
  assert.deepEqual(handled, []);
  turn();
  assert.deepEqual(handled, ["bx"]);
});

test("while running requests use half of their memory, one part per turn is handled", () => {
  const { memory, handled, connect, turn } = setup();
  memory.running = memory.limits.requestBytesMax / 2 + 1;
  for (const name of ["a", "b", "c", "d"]) connect(name).send(LONG);
  assert.deepEqual(handled, []);
  turn();
  turn();
  assert.deepEqual(handled, ["ax", "bx"]);
  memory.running = 0;
  turn();
  assert.deepEqual(handled, ["ax", "bx", "cx", "dx"]);
});

test("while memory is nearly used up, large input waits for time to pass, however many turns there are", () => {
  const { memory, handled, connect, turn, clock } = setup();
  memory.running = memory.limits.requestBytesMax * 0.8;
  for (const name of ["a", "b", "c"]) connect(name).send(LONG);
  for (let i = 0; i < 100; i++) turn();
  assert.deepEqual(handled, []);
  clock.fireTimer();
  assert.deepEqual(handled, ["ax"]);
  memory.running = 0;
  clock.fireTimer();
  assert.deepEqual(handled, ["ax", "bx", "cx"]);
});

test("calls that wait for their messages do not delay input", () => {
  const { memory, handled, connect } = setup();
  memory.requests = memory.limits.requestBytesMax;
  connect("a").send(LONG);
  assert.deepEqual(handled, ["ax"]);
});

test("input that keeps waiting gets more of each turn, until the flood is over", () => {
  const { handled, connect, turn, clock } = setup();
  const all = Array.from({ length: 100 }, () => connect("a"));
  const perTurn = (): number => {
    handled.length = 0;
    for (const { socket, send } of all) if (!socket.isPaused) send(LONG);
    turn();
    return handled.length;
  };
  assert.equal(perTurn(), 2 * INPUT_MILLIS);
  while (clock.time < 400) perTurn();
  assert.ok(perTurn() >= 50);
  clock.settle();
  assert.equal(perTurn(), 50 + INPUT_MILLIS, "new and queued input share the larger slice");
  clock.settle();
  clock.time += 2000;
  assert.equal(perTurn(), 2 * INPUT_MILLIS);
});
