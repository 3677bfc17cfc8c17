// Goal: a lesson's network rules have the intended effect, and a shifted clock changes nothing else in a
// message.
import assert from "node:assert/strict";
import { test } from "node:test";
import { linkState, shiftClock } from "./link-rules.ts";

test("rules for one direction add up, and leave the other alone", () => {
  const rules = [
    { from: "m1", to: "m2", effect: { kind: "delay", millis: 30 } },
    { from: "*", to: "m2", effect: { kind: "delay", millis: 20 } },
    { from: "m1", to: "*", effect: { kind: "throttle", bytesPerSecond: 1000 } },
    { from: "m1", to: "m2", effect: { kind: "throttle", bytesPerSecond: 500 } },
  ] as const;
  const out = linkState(rules, "m1", "m2");
  assert.equal(out.delayMillis, 50);
  assert.equal(out.bytesPerSecond, 500);
  assert.equal(out.rejects || out.drops, false);
  const back = linkState(rules, "m2", "m1");
  assert.equal(back.delayMillis, 0);
  assert.equal(back.bytesPerSecond, Number.POSITIVE_INFINITY);
});

test("rules that reject a member's connections leave clients and other members alone", () => {
  const effect = { kind: "reject" } as const;
  const rules = ["m2", "m3"].flatMap((other) => [
    { from: "m1", to: other, effect },
    { from: other, to: "m1", effect },
  ]);
  const rejects = (from: string, to: string): boolean => linkState(rules, from, to).rejects;
  assert.deepEqual(
    [
      rejects("m1", "m2"),
      rejects("m2", "m1"),
      rejects("m3", "m1"),
      rejects("m2", "m3"),
      rejects("client", "m1"),
    ],
    [true, true, true, false, false],
  );
});

test("a shifted clock changes the times that a member reports, but not the message length", () => {
  const reply =
    "HTTP/1.1 200 OK\r\nDate: Sun, 20 Dec 2026 23:59:30 GMT\r\nContent-Length: 57\r\n\r\n" +
    '{"OK":true,"Now":"2026-12-20T23:59:30.123456789Z"}\xff';
  const moved = shiftClock(Buffer.from(reply, "latin1"), 60).toString("latin1");
  assert.equal(moved.length, reply.length);
  assert.equal(
    moved,
    reply
      .replace("Sun, 20 Dec 2026 23:59:30", "Mon, 21 Dec 2026 00:00:30")
      .replace("2026-12-20T23:59:30", "2026-12-21T00:00:30"),
  );
});
