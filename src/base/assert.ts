// Assertions for invariants of our own code. They stay on in production, and a failed one ends the process
// with exit code 2: a crashed member costs availability, a wrong one costs data. Never assert on what a
// client, a peer or a disk sent.

export class AssertionError extends Error {
  override readonly name = "AssertionError";
}

export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new AssertionError(message);
}

/** Returns the value; fails when it is absent. */
export function must<T>(value: T | undefined | null, message: string): T {
  if (value === undefined || value === null) throw new AssertionError(message);
  return value;
}

/** An exception in the middle of a change of the replicated state is as fatal as a failed assertion. */
export function brokenInvariant(error: unknown): AssertionError {
  if (error instanceof AssertionError) return error;
  const broken = new AssertionError(String(error), { cause: error });
  if (error instanceof Error && error.stack !== undefined) broken.stack = error.stack;
  return broken;
}

/** Marks a branch that the type checker has proved impossible. */
export function unreachable(value: never): never {
  throw new AssertionError(`unreachable: ${String(value)}`);
}

/**
 * This member has lost log entries that it had acknowledged. The other members rely on them, so it must not
 * continue under its id. etcd's raft panics here.
 */
export class LostEntriesError extends Error {
  override readonly name = "LostEntriesError";
}

export function lostEntries(message: string): never {
  throw new LostEntriesError(message);
}
