// Goal: the signals that stay ignored are those that the caller has ignored, or those of nohup if that is unknown.
import assert from "node:assert/strict";
import { test } from "node:test";
import { signalsToIgnore } from "./inherited-signals.ts";

const stat = (mask: bigint): string => `7 (a) b (c) S ${"0 ".repeat(28)}3 ${mask} 3 0`;

test("the shell's mask decides, whatever the command's name and the other signals are", () => {
  const expected = [[], ["SIGHUP"], ["SIGINT"], ["SIGHUP", "SIGINT"]];
  for (const [bits, signals] of expected.entries())
    for (const others of [0n, 4n, 1n << 63n])
      for (const isTerminal of [false, true])
        assert.deepEqual(
          signalsToIgnore(stat(others + BigInt(bits)), () => isTerminal),
          signals,
        );
});

test("without a mask, SIGHUP is ignored unless output goes to a terminal", () => {
  assert.deepEqual(
    signalsToIgnore("", () => false),
    ["SIGHUP"],
  );
  assert.deepEqual(
    signalsToIgnore("", () => true),
    [],
  );
});
