// Tests the cost fuzzer's oracle on synthetic cost curves: faults must fail, and the noise of a real host must pass.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Cost, checkCrowd, checkGrowth } from "../../scripts/fuzz/cost/oracle.ts";

const SIZE_MAX = 1024;
const FREE = {
  cpu: 0,
  gc: 0,
  turn: 0,
  wait: 0,
  waitedFor: "",
  heldMib: 0,
  sentMib: 1,
  isHttp2: true,
  isAbandoned: false,
  outcome: "",
};

/** `curve` receives the input size and the number of earlier measurements at that size. */
async function verdict(curve: (size: number, earlier: number) => Partial<Cost>): Promise<string> {
  const sizes: number[] = [];
  const measure = async (size: number): Promise<Cost> => {
    const earlier = sizes.filter((other) => other === size).length;
    sizes.push(size);
    return { ...FREE, size, ...curve(size, earlier) };
  };
  return (await checkGrowth(SIZE_MAX, measure, Number.POSITIVE_INFINITY)) ?? "passed";
}

test("quadratic CPU time or memory fails, also in short turns", async () => {
  assert.match(await verdict((size) => ({ cpu: size ** 2 / 2000 })), /triples the CPU time/);
  assert.match(await verdict((size) => ({ heldMib: size ** 2 / 2000 })), /triples the memory/);
});

test("linear cost fails if it is spent in one turn, or holds far more than was sent", async () => {
  assert.match(await verdict((size) => ({ cpu: size / 8, turn: size / 8 })), /one turn/);
  assert.match(await verdict((size) => ({ heldMib: size / 8, isHttp2: false })), /far more memory/);
});

test("a step in the cost, garbage collection and a single slow measurement pass", async () => {
  assert.equal(await verdict((size) => ({ cpu: size * (size > 200 ? 5 : 1) })), "passed");
  assert.equal(await verdict((size) => ({ cpu: size + size ** 2, gc: size ** 2 })), "passed");
  assert.equal(await verdict((size, earlier) => ({ cpu: size, turn: earlier === 0 ? 500 : 5 })), "passed");
});

test("a crowd fails if the bystander waits too long in most measurements", async () => {
  const verdictOf = (...waits: number[]) =>
    checkCrowd([1], async (size) => ({ ...FREE, size, wait: waits.shift()! }));
  assert.match((await verdictOf(600, 100, 700))!, /bystander waits/);
  assert.equal(await verdictOf(600, 100, 100), undefined);
});
