// Goal: requests run immediately while the turn has time left. Once the turn's time is used up, flows get equal time
// whatever they send, and requests that are late under overload or exceed the limits are rejected without being run. Method: a
// clock that the requests themselves advance.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { errors } from "../../base/errors.ts";
import { CALL_BYTES } from "../../base/held-memory.ts";
import type { UnaryMethod } from "../../ports/call.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import { LocalCall } from "../local-call.ts";
import type { Request } from "../request.ts";
import { LATE, pipelineOf } from "../testing/requests.ts";
import { FairQueue, type FairQueueOptions } from "./fair-queue.ts";

let clock: ManualClock;
let ran: string[];
let shed: Set<string>;

beforeEach(() => {
  clock = new ManualClock();
  ran = [];
  shed = new Set();
});

/** Returns a function that sends a request whose message is `name,cost`, and whose flow is `name`. */
function sender(
  options: Partial<FairQueueOptions> = {},
): (name: string, cost: number, remoteAddress?: string) => LocalCall {
  const flowOf = ({ bytes }: Request): string => Buffer.from(bytes).toString().split(",")[0]!;
  const queue = new FairQueue({
    clock,
    rules: new Map([
      ["write", { writes: true, flowOf }],
      ["read", { writes: false, flowOf }],
    ]),
    bytesMax: 1 << 30,
    admitsWrites: () => true,
    onLimit: (_limit, _address, whose) => shed.add(`${whose?.client} ${whose?.flow}`),
    ...options,
  });
  const handle = ({ call, bytes }: Request): void => {
    const [name, cost] = Buffer.from(bytes).toString().split(",");
    clock.time += Number(cost);
    ran.push(name!);
    call.end();
  };
  const pipeline = pipelineOf({ queue }, { clock });
  const method = (writes: boolean) =>
    pipeline.method(writes ? "write" : "read", { kind: "unary", handle }) as UnaryMethod;
  return (name, cost, address = "api:1") => {
    const call = new LocalCall({ relay: { via: "gateway", address, commonName: undefined, userAgent: "" } });
    const message = Buffer.from(`${name},${cost}`);
    method(name.startsWith("write")).handle(call, message);
    message.fill(0); // Overwrites the message, as the socket does when it reuses its buffer.
    return call;
  };
}

test("requests run immediately until the turn's time is used up, and the rest in later turns", () => {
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

test("a flow with expensive requests gets no more time than one with cheap requests", () => {
  const send = sender();
  send("first", 8);
  for (let i = 0; i < 100; i++) {
    send("lists", 10);
    send("puts", 1);
  }
  const started = clock.time;
  while (ran.filter((name) => name === "puts").length < 100) clock.turn();
  const lists = ran.filter((name) => name === "lists").length * 10;
  assert.ok(lists >= 90 && lists <= 110, `lists used ${lists} of ${clock.time - started} ms`);
});

test("a request that finds too many waiting is rejected and never runs", () => {
  const send = sender({ bytesMax: 2.5 * CALL_BYTES });
  send("a", 8);
  const calls = [send("a", 1), send("a", 1), send("a", 1)];
  while (clock.turn());
  assert.deepEqual(
    calls.map(({ error }) => error),
    [undefined, undefined, errors.tooManyRequests],
  );
  assert.equal(ran.length, 3);
});

test("an old request is served, and only one whose ticket is late is rejected", () => {
  const send = sender();
  send("first", 8);
  const [old, late] = [send("old", 1), send("late", 1)];
  late.ticket = LATE;
  clock.time += 600_000;
  while (clock.turn());
  assert.deepEqual([old.error, late.error, ran], [undefined, errors.tooManyRequests, ["first", "old"]]);
  assert.deepEqual([...shed], ["api late"]);
});

test("a canceled request does not run", () => {
  const send = sender();
  send("a", 8);
  const canceled = send("b", 1);
  canceled.cancel();
  while (clock.turn());
  assert.deepEqual(ran, ["a"]);
});

test("waiting messages are limited in bytes, which are released when they are canceled or run", () => {
  const send = sender({ bytesMax: 2 * CALL_BYTES + 6 });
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
    served.cancel();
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
  assert.ok(ran.lastIndexOf("other") < 40);
});

const ELECTION = "write /registry/leases/kube-system";
const PODS = "write /registry/pods";

for (const [who, connections, name, address, place] of [
  ["another client", 1, PODS, "quiet:1", 2],
  ["another client", 3000, PODS, "quiet:1", 2],
  ["leader election on the same connection", 1, ELECTION, "api:0", 2],
  ["leader election on the same connection", 3000, ELECTION, "api:0", 2],
  ["another connection of the same client", 1, PODS, "api:9999", 34],
  ["another connection of the same client", 50, PODS, "api:9999", 83],
] as const)
  test(`a flood over many prefixes and ${connections} connections is shed, and ${who} is served`, () => {
    const send = sender({ bytesMax: 2000 * CALL_BYTES });
    const flood = () =>
      Array.from({ length: 3000 }, (_, i) => send(`write /registry/${i}`, 1, `api:${i % connections}`));
    send("first", 8);
    ran = [];
    const calls = [...flood(), send(name, 1, address), ...flood()];
    while (clock.turn());
    assert.ok(ran.slice(0, place).includes(name), `ran at ${ran.indexOf(name)}`);
    assert.deepEqual([...shed], ["api other"]);
    const refused = calls.filter(({ error }) => error === errors.tooManyRequests);
    assert.equal(ran.length + refused.length, calls.length);
  });

test("leader election is served during a flood of node leases, and the flood is reported", () => {
  const send = sender({ bytesMax: 100 * CALL_BYTES });
  for (let i = 0; i < 200; i++) send("write /registry/leases/kube-node-lease", 1);
  send(ELECTION, 1);
  clock.turn();
  assert.ok(ran.includes(ELECTION));
  assert.deepEqual([...shed], ["api write /registry/leases/kube-node-lease"]);
});

test("a round stays bounded when every request has its own host", () => {
  const send = sender();
  for (let i = 0; i < 10; i++) send("quiet", 1);
  for (let i = 0; i < 3000; i++) send("flood", 1, `host${i}:1`);
  while (clock.turn());
  assert.equal(ran.length, 3010);
  assert.ok(ran.lastIndexOf("quiet") < 1100);
});

test("a backlog holds writes without spinning, until it clears or they are late; reads continue", () => {
  let admits = false;
  const send = sender({ admitsWrites: () => admits });
  const late = send("write a", 1);
  clock.turn();
  assert.equal(clock.turn(), false);
  late.ticket = LATE;
  const began = clock.time;
  for (const cost of [1, 2, 4]) {
    const call = send("write a", cost);
    if (cost === 2) clock.endOfTurn(() => call.cancel());
  }
  send("read a", 0);
  clock.turn();
  assert.equal(late.error, errors.tooManyRequests);
  assert.deepEqual(ran, ["read a"]);
  admits = true;
  clock.fireTimer();
  clock.turn();
  assert.equal(clock.time, began + 1 + 4);
  assert.equal(clock.pendingTimers, 0);
});

test("on an idle member neither the client nor the flow of a request is examined", () => {
  const never = (): never => assert.fail("looked at");
  const queue = new FairQueue({
    clock,
    rules: new Map([["write", { writes: true, flowOf: never }]]),
    bytesMax: 0,
    admitsWrites: () => true,
    onLimit: never,
  });
  const method = pipelineOf({ queue }).method("write", {
    kind: "unary",
    handle: () => ran.push("a"),
  }) as UnaryMethod;
  method.handle(new Proxy(new LocalCall(), { get: never }), new Uint8Array(1));
  assert.deepEqual(ran, ["a"]);
  assert.equal(clock.turn(), false);
});
