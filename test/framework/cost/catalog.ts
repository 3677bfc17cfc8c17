// All inputs of the cost fuzzer, and the order in which a seed visits them.
import { random } from "../random.ts";
import { httpInputs } from "./http-inputs.ts";
import type { Input } from "./input.ts";
import { rpcInputs } from "./rpc-inputs.ts";
import { storeInputs } from "./store-inputs.ts";
import { transportInputs } from "./transport-inputs.ts";

export function allInputs(): Input[] {
  return [...rpcInputs(), ...httpInputs(), ...transportInputs(), ...storeInputs()];
}

/** Groups the inputs into rounds. A round takes one unused input from each dimension, and each input is used once. */
export function roundsOf(inputs: readonly Input[], seed: number): Input[][] {
  const dimensions = new Map<string, Input[]>();
  for (const input of inputs) {
    if (!dimensions.has(input.dimension)) dimensions.set(input.dimension, []);
    dimensions.get(input.dimension)!.push(input);
  }
  const rounds: Input[][] = [];
  for (const [dimension, variants] of dimensions) {
    // Each dimension has its own generator, so that adding a dimension does not change the choices in the others.
    const next = random(
      [...dimension].reduce((hash, letter) => Math.imul(hash, 31) + letter.charCodeAt(0), seed),
    );
    const shuffled = variants.map((input) => ({ input, rank: next() })).sort((a, b) => a.rank - b.rank);
    for (const [round, { input }] of shuffled.entries()) {
      rounds[round] ??= [];
      rounds[round].push(input);
    }
  }
  return rounds;
}
