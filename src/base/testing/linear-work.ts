// Checks that a queue does no quadratic work inside the built-in collections, where a test cannot see it without a clock.
// It counts the slots that V8 would copy or scan. For tests only.
import { assert } from "../assert.ts";

type Method = (this: never, ...rest: unknown[]) => unknown;

const SCANS_ARRAY = ["shift", "unshift", "splice", "filter", "reduce", "indexOf", "includes", "findIndex"];
const BEGINS_ITERATION = [Symbol.iterator, "keys", "values", "entries"];

/** Fails if `run` scans more than five times as many slots for four times the count. It must be synchronous. */
export function assertLinear(run: (count: number) => void): void {
  const [small, large] = [250, 1000].map((count) => count + scannedSlots(() => run(count)));
  assert(large! <= 5 * small!, `four times the items took ${large} steps instead of ${small}`);
}

function scannedSlots(run: () => void): number {
  let slots = 0;
  const undo: (() => void)[] = [];
  const observe = <T>(prototype: T, name: string | symbol, before: (collection: T) => void): void => {
    const methods = prototype as Record<string | symbol, Method>;
    const original = methods[name]!;
    methods[name] = function (this: never, ...rest) {
      before(this);
      return original.apply(this, rest);
    };
    undo.push(() => void Object.assign(methods, { [name]: original }));
  };
  for (const name of SCANS_ARRAY)
    observe(Array.prototype, name, ({ length }) => {
      slots += length;
    });
  // An iteration skips the deleted entries until the table is rebuilt, which happens when they are the majority.
  const holes = new WeakMap<object, number>();
  for (const prototype of [Map.prototype, Set.prototype]) {
    observe(prototype, "delete", (table) => {
      const count = (holes.get(table) ?? 0) + 1;
      holes.set(table, count > table.size ? 0 : count);
    });
    for (const name of BEGINS_ITERATION)
      observe(prototype, name, (table) => {
        slots += holes.get(table) ?? 0;
      });
  }
  try {
    run();
  } finally {
    for (const restore of undo) restore();
  }
  return slots;
}
