// A seeded replacement for Math.random, so that a failing run can be repeated.
import { SeededRandom } from "../../src/sim/random.ts";

export function random(seed: number): () => number {
  const generator = new SeededRandom(seed);
  return () => generator.fraction();
}

export type Pick = <T>(choices: readonly T[]) => T;
