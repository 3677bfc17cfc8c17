// Generates requests over a handful of keys, so that their ranges often touch, overlap and contain each other.
import { latin1ToBytes } from "../../../base/bytes.ts";
import type { SeededRandom } from "../../../sim/random.ts";
import {
  type Compare,
  type CompareTargetUnion,
  createRangeRequest,
  type DeleteRangeRequest,
  type PutRequest,
  type RangeRequest,
  type RequestOp,
} from "../../../wire/generated/etcdserverpb.ts";

/** In ascending order. */
export const KEYS: readonly string[] = ["a", "b", "b\0", "bb", "c", "d"];
export const LEASES: readonly bigint[] = [1n, 2n, 3n];
const VALUES = ["", "x", "xy", "y"];

export type Span = { readonly key: Uint8Array; readonly rangeEnd: Uint8Array };
export type Operation = NonNullable<RequestOp["request"]>;

export function spanOf(key: string, end = ""): Span {
  return { key: latin1ToBytes(key), rangeEnd: latin1ToBytes(end) };
}

/** Whether a key is in the range that a request writes as `from` and `end`. */
export function isWithin(key: string, from: string, end: string): boolean {
  return end === "" ? key === from : key >= from && (end === "\0" || key < end);
}

/** One key, a range that is not empty, or all keys from one on. */
export function randomSpan(random: SeededRandom): Span {
  const at = random.below(KEYS.length);
  return spanOf(KEYS[at]!, random.once(2) ? "" : random.pick([...KEYS.slice(at + 1), "\0"]));
}

export function randomPut(random: SeededRandom): PutRequest {
  const [ignoreValue, ignoreLease] = [random.once(8), random.once(8)];
  return {
    key: latin1ToBytes(random.pick(KEYS)),
    value: latin1ToBytes(ignoreValue ? "" : random.pick(VALUES)),
    lease: ignoreLease || random.once(2) ? 0n : random.pick(LEASES),
    prevKv: random.once(2),
    ignoreValue,
    ignoreLease,
  };
}

export function randomDelete(random: SeededRandom): DeleteRangeRequest {
  return { ...randomSpan(random), prevKv: random.once(2) };
}

/** `revision` is the current one. The revisions of the request are near it. */
export function randomRange(random: SeededRandom, revision = 0): RangeRequest {
  const near = (): number =>
    revision > 0 && random.once(6) ? Math.max(1, revision + 1 - random.below(8)) : 0;
  return {
    ...createRangeRequest(),
    ...randomSpan(random),
    serializable: random.once(2),
    revision: near(),
    limit: random.below(4),
    keysOnly: random.once(5),
    countOnly: random.once(5),
    minModRevision: near(),
    maxModRevision: near(),
    minCreateRevision: near(),
    maxCreateRevision: near(),
  };
}

export function randomCompare(random: SeededRandom, revision = 0): Compare {
  const near = Math.max(0, revision - random.below(8));
  // In the order of the numbers of CompareTarget.
  const unions: CompareTargetUnion[] = [
    { case: "version", value: random.below(3) },
    { case: "createRevision", value: near },
    { case: "modRevision", value: near },
    { case: "value", value: latin1ToBytes(random.pick(VALUES)) },
    { case: "lease", value: random.pick([0n, ...LEASES]) },
  ];
  const target = random.below(unions.length);
  return { ...randomSpan(random), result: random.below(4), target, targetUnion: unions[target] };
}

/** A range, a put or a delete. */
export function randomOperation(random: SeededRandom, revision = 0): Operation {
  const roll = random.below(5);
  if (roll < 2) return { case: "requestRange", value: randomRange(random, revision) };
  if (roll < 4) return { case: "requestPut", value: randomPut(random) };
  return { case: "requestDeleteRange", value: randomDelete(random) };
}
