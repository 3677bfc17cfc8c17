// Reads the evidence that the comparison of two copies needs. A copy that cannot be read makes the result unknown.
import { getHeapStatistics } from "node:v8";
import { type Comparison, compareCopies, restoredAt } from "./compare.ts";
import type { Copy, KeyState } from "./copy.ts";

export type OpenCopy = {
  readonly copy: Copy;
  /**
   * Returns the keys at `revision`, or at the oldest revision after it that is not compacted. Only the values of keys
   * last written up to `shared` are compared. It is absent if the copy has no readable keys.
   */
  readonly stateFrom?: ((revision: number, shared: number) => Promise<KeyState>) | undefined;
};

/** With `withoutKeys`, a source may leave out `stateFrom`. */
export type CopySource = (withoutKeys?: boolean) => Promise<OpenCopy>;

/** A source throws this if its copy becomes unreadable after it was opened. */
export class UnreadableCopy extends Error {}

/** V8 allows 2^24 entries in a Map. A page of keys must still fit after the check. */
const KEYS_MAX = 16_000_000;
const HEAP_SHARE_MAX = 0.75;

/** Call it before adding a page to `keys`. It throws UnreadableCopy before V8 would end the process. */
export function requireRoomForKeys(keys: { readonly size: number }): void {
  if (keys.size > KEYS_MAX) throw new UnreadableCopy(`more than ${KEYS_MAX} keys cannot be compared`);
  const { used_heap_size: used, heap_size_limit: limit } = getHeapStatistics();
  if (used > HEAP_SHARE_MAX * limit)
    throw new UnreadableCopy(
      `its keys do not fit into this command's memory; run it from Cairn's npm package with NODE_OPTIONS=--max-old-space-size=${Math.ceil((4 * limit) / 2 ** 20)}`,
    );
}

export async function readAndCompare(givenUp: CopySource, stays: CopySource): Promise<Comparison> {
  // If both copies are running, the one that is read later can only have gained revisions.
  const mine = await givenUp();
  const theirs = await stays(mine.stateFrom === undefined);
  const { revision, committedRevision = revision } = mine.copy;
  const end = theirs.copy.revision;
  if (revision === undefined || end === undefined || !mine.stateFrom || !theirs.stateFrom)
    return compareCopies(mine.copy, theirs.copy);
  const shared = Math.min(revision, restoredAt(mine.copy, theirs.copy) ?? end);
  const revisions = [committedRevision!, revision];
  const theirRevisions = revisions.map((each) => Math.min(each, end));
  const own = await withStates(
    mine,
    [shared, ...revisions].sort((a, b) => a - b),
    shared,
  );
  const other = await withStates(theirs, theirRevisions, shared);
  const result = compareCopies(own, other);
  if (result.relation !== "forked" || (other.states?.at(-1)?.revision ?? end) >= end) return result;
  // The text of a fork counts the keys that stay. Only that needs the newest state.
  const { states } = await withStates(theirs, [end], shared);
  return states === undefined
    ? result
    : compareCopies(own, { ...other, states: [...other.states!, ...states] });
}

async function withStates({ copy, stateFrom }: OpenCopy, revisions: number[], shared: number): Promise<Copy> {
  const states: KeyState[] = [];
  try {
    for (const revision of revisions)
      if (revision > (states.at(-1)?.revision ?? 0)) states.push(await stateFrom!(revision, shared));
  } catch (error) {
    if (!(error instanceof UnreadableCopy)) throw error;
    return { ...copy, condition: "unreadable", problem: error.message };
  }
  return { ...copy, states };
}
