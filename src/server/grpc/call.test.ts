// Goal: however a method sends its response, the call's observer is notified first, so that the audit log has the read.
// Old unread calls are rejected, and slow ones reported.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Flag, FrameType } from "../../node/http2/protocol.ts";
import type { CallObserver, ServerCall } from "../../ports/call.ts";
import { PeerSession } from "./testing/peer-session.ts";
import { frame, message, request } from "./testing/wire.ts";

const BYTES = Uint8Array.of(1);
const SENDS: readonly ((call: ServerCall) => void)[] = [
  (call) => call.send(BYTES),
  (call) => call.sendCopy(BYTES),
  (call) => call.sendShared(BYTES, BYTES),
  (call) => call.sendShared(BYTES, [BYTES, BYTES]),
  (call) => call.sendFrom({ totalBytes: 1, next: () => BYTES, release() {} }),
];

test("the observer is notified before the first byte of a response", () => {
  for (const send of SENDS) {
    const session = new PeerSession().greet();
    session.exchange(
      frame(FrameType.Headers, Flag.EndHeaders, 1, request("/t.T/Hold")),
      frame(FrameType.Data, Flag.EndStream, 1, message(BYTES)),
    );
    const call = session.calls[0]!;
    const framesSent: number[] = [];
    const responding = (): void => void framesSent.push(session.replies().length);
    call.observer = { responding } as CallObserver;
    send(call);
    assert.deepEqual(framesSent, [0], String(send));
  }
});

test("unread calls are rejected only if they are old, and of the same method", () => {
  const session = new PeerSession().greet();
  const headers = (id: number, path: string) => frame(FrameType.Headers, Flag.EndHeaders, id, request(path));
  session.exchange(
    headers(1, "/t.T/Hold"),
    headers(3, "/t.T/Hold"),
    headers(5, "/t.T/Echo"),
    frame(FrameType.Data, Flag.EndStream, 1, message(BYTES)),
  );
  const call = session.calls[0]!;
  assert.equal(call.rejectUnread!(call.started!, call.deadline), 0);
  assert.equal(call.rejectUnread!(call.started! + 1, call.started! + 5000), 0, "it has more time");
  assert.equal(call.rejectUnread!(call.started! + 1, call.deadline), 1);
  session.exchange(frame(FrameType.Data, Flag.EndStream, 3, message(BYTES)));
  assert.deepEqual([session.calls.length, call.done], [1, false], "a message that was under way is ignored");
});

test("a unary call is reported as slow even if it begins and ends in one turn of the event loop", () => {
  const reported: number[] = [];
  const onSlowUnary = (_: unknown, millis: number): void => void reported.push(millis);
  for (const millis of [300, 301]) {
    const session = new PeerSession({ slowUnaryMillis: 300, onSlowUnary }).greet();
    session.send(
      frame(FrameType.Headers, Flag.EndHeaders, 1, request("/t.T/Hold")),
      frame(FrameType.Data, Flag.EndStream, 1, message(BYTES)),
    );
    session.clock.time += millis;
    session.calls[0]!.send(BYTES);
    session.calls[0]!.end();
  }
  assert.deepEqual(reported, [301]);
});
