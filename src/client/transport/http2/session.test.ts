// Goal: whatever frames a server sends, calls complete with the right error, and timers fire and are cleared on close.
// Method: the test writes the server's frames by hand into an in-memory stream, and advances the clock.
import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { Duplex } from "node:stream";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { FrameType } from "../../../node/http2/protocol.ts";
import { SocketProgress } from "../../../node/net/stall.ts";
import type { RpcError } from "../../errors.ts";
import { Lease } from "../../services/lease.ts";
import { type CallOptions, type ClientOptions, Rpc } from "../rpc.ts";

const frame = (type: number, flags: number, id: number, ...payload: number[]): Buffer =>
  Buffer.of(0, 0, payload.length, type, flags, 0, 0, 0, id, ...payload);
const ZEROS = [0, 0, 0, 0, 0, 0, 0, 0];
/** A padded response with the message [7]. */
const answer = (id: number): Buffer =>
  Buffer.concat([
    frame(FrameType.Headers, 4, id, 0x88),
    frame(FrameType.Data, 8, id, 2, 0, 0, 0, 0, 1, 7, 0, 0),
    frame(FrameType.Headers, 5, id, ...Buffer.from("\0\x0bgrpc-status\x010")),
  ]);

function setUp(options?: Partial<ClientOptions>) {
  const state = { now: 0, isDown: false, pings: 0, requests: [] as number[] };
  const timers = new Set<{ at: number; run(): void }>();
  const wires: Duplex[] = [];
  const after = (millis: number, run: () => void) => {
    const timer = { at: state.now + millis, run };
    timers.add(timer);
    return { cancel: () => void timers.delete(timer) };
  };
  function write(this: Duplex, chunk: Buffer, _: string, done: () => void): void {
    if (chunk.includes("/Range")) state.requests.push(wires.indexOf(this));
    if (chunk[3] === FrameType.Ping) state.pings++;
    done();
  }
  const dial = (): Duplex => {
    if (state.isDown) throw Object.assign(new Error("down"), { code: "ECONNREFUSED" });
    wires.push(new Duplex({ read() {}, write }));
    wires.at(-1)!.push(frame(FrameType.Settings, 0, 0));
    return wires.at(-1)!;
  };
  const clock = { now: () => state.now, after };
  const rpc = new Rpc({
    endpoints: ["a:1"],
    plainErrors: true,
    keepaliveTimeMillis: 1000,
    keepaliveTimeoutMillis: 1000,
    dial,
    clock,
    ...options,
  });
  const pass = async (millis: number): Promise<void> => {
    await turn();
    for (const end = state.now + millis; state.now < end; await turn()) {
      state.now += 250;
      for (const timer of [...timers]) if (timer.at <= state.now && timers.delete(timer)) timer.run();
    }
  };
  const put = (options?: CallOptions) =>
    rpc.unary("/KV/Put", Buffer.of(), String, options).catch((error: RpcError) => error.message);
  return { state, timers, wires, rpc, pass, put };
}

test("after GOAWAY the write in progress finishes and the later one is retried", async () => {
  const { wires, pass, put } = setUp();
  const calls = [put(), put()];
  await pass(0);
  wires[0]!.push(frame(FrameType.Goaway, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0));
  await pass(250);
  for (const wire of wires) for (const byte of answer(1)) wire.push(Buffer.of(byte));
  assert.deepEqual(await Promise.all(calls), ["7", "7"]);
  assert.deepEqual(
    wires.map((wire) => wire.destroyed),
    [true, false],
  );
});

test("a frame that breaks the protocol ends the session", async () => {
  for (const bytes of [
    Buffer.from("HTTP/1.1 400 Bad Request\r\n"),
    frame(FrameType.Data, 8, 1, 9),
    frame(FrameType.Data, 0, 99),
    frame(FrameType.Headers, 4, 1, 0xfe),
    frame(FrameType.WindowUpdate, 0, 0, 127, 255, 255, 255),
    Buffer.concat([frame(FrameType.Headers, 0, 1), frame(FrameType.Ping, 0, 0, ...ZEROS)]),
    ...[3, 4, 5, 6, 7, 8, 9].map((type) => frame(type, 0, 0, 1)),
  ]) {
    const { wires, pass, put } = setUp();
    const call = put();
    await pass(0);
    wires[0]!.push(bytes);
    assert.match(await call, /was lost \(http2: /);
  }
});

test("pings respect etcd's minimum interval, and detect a frozen server", async () => {
  const { state, wires, pass, put } = setUp();
  const call = put();
  await pass(6000);
  wires[0]!.push(frame(FrameType.Ping, 1, 0, ...ZEROS));
  await pass(5500);
  assert.equal(state.pings, 1);
  await pass(1500);
  assert.match(await call, /keepalive ping timed out/);
});

test("a waiting call finds a restarted server soon, however long it was down", async () => {
  const { state, wires, pass, put } = setUp();
  state.isDown = true;
  const first = put({ timeoutMillis: 500 });
  await pass(30_000);
  assert.match(await first, /^ECONNREFUSED a:1/);
  const second = put();
  await pass(1000);
  state.isDown = false;
  await pass(250);
  wires[0]!.push(answer(1));
  assert.equal(await second, "7");
});

test("each call has its own deadline, and close leaves no timer or socket behind", async () => {
  const { timers, wires, rpc, pass, put } = setUp();
  const calls = [1000, 500, 5000].map((timeoutMillis) => put({ timeoutMillis }));
  await pass(500);
  assert.match(await calls[1]!, /within 500 ms/);
  await pass(500);
  assert.match(await calls[0]!, /within 1000 ms/);
  await rpc.close();
  assert.deepEqual([await calls[2], await put()], ["the client is closed", "the client is closed"]);
  assert.deepEqual([timers.size, wires[0]!.closed], [0, true]);
});

test("waiting and running calls share one listener on their signal", async () => {
  const { pass, put } = setUp();
  const abort = new AbortController();
  const listeners = (): number => getEventListeners(abort.signal, "abort").length;
  const calls = Array.from({ length: 20 }, () => put({ signal: abort.signal }));
  assert.equal(listeners(), 1);
  await pass(0);
  assert.equal(listeners(), 1);
  abort.abort();
  assert.deepEqual(new Set(await Promise.all(calls)), new Set(["context canceled"]));
  assert.equal(listeners(), 0);
});

const BY_PROGRESS = { timeoutMillis: 2000, extendOnProgress: true, keepaliveTimeMillis: 0 };

/** Sends the start of a long message on stream 1, and then one more byte every 500 ms. */
async function trickle(wire: Duplex, pass: (millis: number) => Promise<void>, millis: number): Promise<void> {
  wire.push(frame(FrameType.Data, 0, 1, 0, 0, 0, 1, 0));
  for (let passed = 0; passed < millis; passed += 500) {
    wire.push(frame(FrameType.Data, 0, 1, 7));
    await pass(500);
  }
}
const outcome = (call: Promise<unknown>): Promise<string> =>
  Promise.race([call.then(String), turn("running")]);

test("a response that is arriving times out only when it stalls, or by the caller's deadline", async () => {
  for (const [options, expected] of [
    [{}, /running/],
    [{ timeoutMillis: 2000 }, /timed out/],
  ] as const) {
    const { wires, pass, put } = setUp(BY_PROGRESS);
    const call = put(options);
    await pass(0);
    await trickle(wires[0]!, pass, 6000);
    assert.match(await outcome(call), expected);
    await pass(2000);
    assert.match(await outcome(call), /timed out/);
  }
});

test("a call waits for the data ahead of it, but not for data that came later", async () => {
  const { state, wires, pass, put } = setUp(BY_PROGRESS);
  const [large, small] = [put(), put()];
  await pass(0);
  await trickle(wires[0]!, pass, 6000);
  assert.deepEqual([await outcome(small), state.pings], ["running", 1]);
  for (let round = 0; round < 3; round++) {
    wires[0]!.push(frame(FrameType.Ping, 1, 0, ...ZEROS));
    await trickle(wires[0]!, pass, 1000);
  }
  assert.match(await outcome(small), /timed out/);
  assert.equal(await outcome(large), "running");
});

test("a read is hedged when its response stalls, and the hedged response may be slow too", async () => {
  const { state, wires, rpc, pass } = setUp({
    ...BY_PROGRESS,
    timeoutMillis: 4000,
    endpoints: ["a:1", "b:1"],
  });
  const call = rpc.unary("/KV/Range", Buffer.of(), String, {}, "read").catch(String);
  await pass(0);
  await trickle(wires[state.requests[0]!]!, pass, 6000);
  assert.equal(state.requests.length, 1);
  await pass(1000);
  await trickle(wires[state.requests[1]!]!, pass, 6000);
  assert.equal(await outcome(call), "running");
  await pass(4500);
  assert.match(await outcome(call), /timed out/);
});

test("a renewal behind a download is not abandoned", async () => {
  const { wires, rpc, pass, put } = setUp(BY_PROGRESS);
  void put();
  await pass(0);
  const renewal = new Lease(rpc).keepAlive(1n).next();
  await trickle(wires[0]!, pass, 4000);
  wires[0]!.push(frame(FrameType.Data, 0, 3, 0, 0, 0, 0, 2, 0x18, 9));
  assert.equal(await outcome(renewal.then(({ value }) => value?.ttl)), "9");
});

test("a ping behind an upload times out only when the upload stalls", async (t) => {
  const { state, pass, put } = setUp();
  t.mock.method(SocketProgress.prototype, "sampleUpload", () => Math.min(state.now, 20_000));
  const call = put();
  await pass(20_000);
  assert.equal(await outcome(call), "running");
  await pass(1250);
  assert.match(await outcome(call), /keepalive ping timed out/);
});

test("GOAWAY too_many_pings doubles the interval of pings", async () => {
  const { state, wires, pass, put } = setUp();
  void put();
  await pass(0);
  wires[0]!.push(frame(FrameType.Goaway, 0, 0, ...ZEROS, ...Buffer.from("too_many_pings")));
  await pass(11_750);
  assert.deepEqual([wires.length, state.pings], [2, 0]);
  await pass(750);
  assert.equal(state.pings, 1);
});

test("a ping is acknowledged with its payload, and trailers may continue in another frame", async (t) => {
  const { wires, pass, put } = setUp();
  const call = put();
  await pass(0);
  const write = t.mock.method(wires[0]!, "_write");
  wires[0]!.push(frame(FrameType.Ping, 0, 0, ...Buffer.from("12345678")));
  wires[0]!.push(frame(FrameType.Data, 0, 1, 0, 0, 0, 0, 1, 7));
  wires[0]!.push(frame(FrameType.Headers, 1, 1, ...Buffer.from("\0\x0bgrpc-")));
  wires[0]!.push(frame(FrameType.Continuation, 4, 1, ...Buffer.from("status\x010")));
  await pass(0);
  assert.equal(await outcome(call), "7");
  const written = Buffer.concat(write.mock.calls.map((each) => each.arguments[0]));
  assert.deepEqual(written, frame(FrameType.Ping, 1, 0, ...Buffer.from("12345678")));
});
