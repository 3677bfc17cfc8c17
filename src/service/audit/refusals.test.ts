// Goal: whatever a stranger varies, its lines stay within the documented bound, every request is counted, and the
// denials of users are still written. Method: the longest possible fields, on a manual clock.
import assert from "node:assert/strict";
import { test } from "node:test";
import { latin1FromBytes } from "../../base/bytes.ts";
import { errors } from "../../base/errors.ts";
import { contains } from "../../base/key-range.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import { type KeyUse, type LineBuilder, parseLine, type RequestLine } from "./line.ts";
import { type Attempt, isLimited, Refusals, SENDERS_MAX, WINDOW_MILLIS } from "./refusals.ts";

const DENIED: Attempt = {
  user: "",
  client: { certificate: "", address: "10.0.0.9:1", userAgent: "", via: "" },
  method: "Range",
  kind: "read",
  keys: [{ op: "get", key: "k" }],
  details: undefined,
  error: errors.permissionDenied,
  isUndecided: false,
};

function start() {
  const clock = new ManualClock();
  const texts: string[] = [];
  const write = ({ bytes, length }: LineBuilder): void => {
    texts.push(
      `{"time":"2026-03-01T09:30:00.000Z","member":"cp1"${latin1FromBytes(bytes.subarray(0, length))}}\n`,
    );
  };
  const refusals = new Refusals(clock, { write }, () => 1e14);
  return { clock, texts, refusals, lines: () => texts.map(parseLine) as RequestLine[] };
}

test("repeats from any port are counted, and the count is written after a minute", () => {
  const { clock, refusals, lines } = start();
  for (let port = 1; port <= 5; port++)
    refusals.add({ ...DENIED, client: { ...DENIED.client, address: `10.0.0.9:${port}` } }, 0);
  clock.advance(WINDOW_MILLIS - 1);
  assert.equal(lines().length, 1);
  clock.advance(1);
  assert.equal(clock.pendingTimers, 0);
  refusals.add(DENIED, 0);
  assert.deepEqual(
    lines().map(({ address, count, millis }) => `${address} ${count} ${millis}`),
    ["10.0.0.9:1 undefined 0", "10.0.0.9 4 60000", "10.0.0.9:1 undefined 0"],
  );
});

test("a stranger who varies every field writes less than 8 MB an hour, and hides no user's denial", (t) => {
  for (const [filler, uses] of [
    ["x", 4],
    ["x", 40],
    ["\xfe", 1],
    ["\xff", 2],
    ["\\", 4],
    ['"', 40],
  ] as const) {
    const { clock, refusals, texts, lines } = start();
    const long = (start: number): string => start + filler.repeat(1000);
    const keys = Array.from(
      { length: uses },
      (_, at): KeyUse => ({
        op: (["get", "put", "delete", "compare"] as const)[at % 4]!,
        key: long(at),
      }),
    );
    for (let i = 0; i < 200; i++) {
      const text = long(i % 100);
      const client = { certificate: "", address: text, userAgent: text, via: "websocket" };
      const error = i % 2 === 0 ? undefined : { ...errors.permissionDenied, message: text };
      refusals.add({ ...DENIED, client, keys, details: { user: text }, error }, 0);
    }
    refusals.add({ ...DENIED, user: "ann" }, 0);
    assert.deepEqual([lines().at(-1)!.user, lines().at(-1)!.keys], ["ann", DENIED.keys]);
    clock.advance(WINDOW_MILLIS);
    assert.equal(texts.length, 122 + 1);
    assert.equal(
      lines().reduce((sum, { count = 1 }) => sum + count, 0),
      201,
    );
    const written = lines()[0]!.keys!;
    for (const key of keys) assert.ok(written.some((use) => use.op === key.op && contains(use, key)));
    const bytes = 60 * texts.join("").length;
    t.diagnostic(`${bytes} bytes an hour`);
    assert.ok(bytes < 8e6);
  }
});

test("the number of allowances is bounded", () => {
  const { refusals, texts } = start();
  for (let i = 0; i < 1000; i++) refusals.add({ ...DENIED, user: `u${i}` }, 0);
  refusals.flush();
  assert.equal(texts.length, SENDERS_MAX + 31);
});

test("a request whose outcome is unknown is no refusal, unless its client could not have been permitted", () => {
  for (const error of [errors.timeout, errors.canceled]) {
    assert.equal(isLimited("MemberAdd", error, false, false), false);
    assert.equal(isLimited("Put", error, true, true), true);
  }
  assert.equal(isLimited("Lock", { ...errors.timeout, code: 2 }, false, false), false);
  assert.deepEqual(
    ["Status", "Authenticate", "AuthEnable"].map((method) => isLimited(method, undefined, false, true)),
    [true, false, false],
  );
  assert.equal(isLimited("Put", errors.tooManyRequests, true, false), false);
  assert.equal(isLimited("Put", errors.tooManyRequests, false, false), true);
});

test("every window ends, and renews the 30 lines that each sender has for its refusals and for its successes", () => {
  const { clock, refusals, texts, lines } = start();
  const senders = [
    DENIED,
    { ...DENIED, error: undefined },
    { ...DENIED, client: { ...DENIED.client, certificate: "c" } },
  ];
  for (let window = 0; window < 3; window++) {
    texts.length = 0;
    for (let n = 0; n < 32; n++) {
      for (const attempt of senders) refusals.add({ ...attempt, details: { n } }, 0);
      clock.advance(1000);
    }
    clock.advance(WINDOW_MILLIS - 32_000);
    assert.deepEqual(
      lines()
        .slice(90)
        .map(
          ({ certificate = "", method, result, count, millis }) =>
            `${certificate} ${method} ${result} ${count} ${millis}`,
        ),
      [" Unlisted Refused 2 30000", " Unlisted OK 2 30000", "c Unlisted Refused 2 30000"],
    );
  }
});
