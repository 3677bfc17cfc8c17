// Goal: a flood on the peer port writes a bounded log, and hides neither a key nor another sender. Method: the lines of
// one period, in memory.
import assert from "node:assert/strict";
import { test } from "node:test";
import { latin1FromBytes, latin1ToBytes } from "../../base/bytes.ts";
import { overlaps } from "../../base/key-range.ts";
import { parseLine, type RequestLine } from "./line.ts";
import { keysRead, PeerAuditor } from "./peer-auditor.ts";

function recording() {
  const lines: RequestLine[] = [];
  const timers: (() => void)[] = [];
  const auditor = new PeerAuditor(
    {
      write: ({ bytes, length }) => {
        const fields = latin1FromBytes(bytes.subarray(0, length));
        lines.push(parseLine(`{"time":"2026-03-01T09:30:00Z","member":"a"${fields}}`) as RequestLine);
      },
    },
    {
      now: () => 0,
      after: (_, callback) => {
        timers.push(callback);
        return { cancel: () => {} };
      },
    },
    () => 1,
  );
  const read = (certificate: string, address: string, key: string): void =>
    auditor.record({ certificate, address }, { method: "PeerCopies", keys: keysRead([latin1ToBytes(key)]) });
  return { auditor, lines, read, endPeriod: () => timers.shift()!() };
}

test("repeats from any port are counted, and written again in the next period", () => {
  const { lines, read, endPeriod } = recording();
  for (let port = 1; port <= 100; port++) read("b", `10.0.0.2:${port}`, "k");
  endPeriod();
  read("b", "10.0.0.2:7", "k");
  assert.deepEqual(
    lines.map(({ address, count }) => [address, count]),
    [
      ["10.0.0.2:1", undefined],
      ["10.0.0.2", 99],
      ["10.0.0.2:7", undefined],
    ],
  );
});

test("a flood is bounded, counted in full, and hides no key", () => {
  const { lines, read, endPeriod } = recording();
  for (let i = 0; i < 2000; i++) read("thief", `[fd00::${i}]:1`, `decoy/${i}`);
  read("thief", "10.0.0.9:1", "secret");
  assert.ok(
    lines.some(({ certificate, keys }) => certificate === "thief" && overlaps(keys![0]!, { key: "secret" })),
  );
  read("b", "10.0.0.2:1", "exact");
  assert.equal(lines.at(-1)!.keys![0]!.key, "exact");
  for (let i = 0; i < 5998; i++) read(`name ${i >> 1}`, "10.0.0.9:1", "k");
  endPeriod();
  assert.ok(JSON.stringify(lines).length < 400 << 10);
  assert.equal(
    lines.reduce((sum, { count = 1 }) => sum + count, 0),
    8000,
  );
});

test("each period has a new allowance, and events that differ in any field are no repeats", () => {
  const { auditor, lines, read, endPeriod } = recording();
  const caller = { certificate: "b", address: "https://h:1" };
  for (let period = 0; period < 2; period++) {
    lines.length = 0;
    for (const change of [{}, { isRefused: true }, { details: { id: 1 } }, { method: "PeerHash" } as const])
      auditor.record(caller, { method: "PeerStream", ...change });
    for (const change of [{ certificate: "c" }, { address: "https://h:2" }])
      auditor.record({ ...caller, ...change }, { method: "PeerStream" });
    assert.deepEqual(
      lines.map(({ result, details }) => details ?? result),
      ["OK", "Unauthenticated", { id: 1 }, "OK", "OK", "OK"],
    );
    for (let i = 0; i < 60; i++) read("b", "h:1", `k${i}`);
    assert.deepEqual([lines[6]!.keys![0]!.key, lines.at(-1)!.keys![0]!.widened], ["k0", true]);
    endPeriod();
  }
  for (const keys of [[Uint8Array.of(1), undefined], Array(129).fill(Uint8Array.of(1))])
    assert.ok(keysRead(keys).some((use) => overlaps(use, { key: "z" })));
});
