// A value is cold if reading it now could make the thread wait for the disk. The read then throws, and has changed
// nothing. The code that catches the error names the values that it will need next, waits, and repeats its work (decision 380).
// A cold value is not damaged, so this error must never lead to a repair or reach a client.
import type { Cancellation } from "./cancellation.ts";

/** The call on whose behalf values are read. Owners take turns, and nothing is read for a call that has ended. */
export type ColdCall = {
  readonly cancellation?: Cancellation;
  readonly peer: { readonly owner: string };
  readonly isUrgent?: boolean;
};

/** Stands for work that holds back writes. It never waits for memory, so only a few of these may wait at once. */
export function urgentCall(owner: string): ColdCall {
  return { peer: { owner }, isUrgent: true };
}

export abstract class ColdDataError extends Error {
  override readonly name = "ColdDataError";

  /** Has another value read with this one. Add them in the order of their use. Returns false if no more are wanted. */
  abstract add(file: number, offset: number, length: number): boolean;

  /**
   * Reads the values, and calls `retry` in a later turn. They stay in memory until they are used. Returns false, and
   * never calls `retry`, if the member has stopped.
   */
  abstract whenRead(retry: () => void, call?: ColdCall): boolean;
}

/** Rethrows a caught error unless it is a ColdDataError. */
export function asCold(error: unknown): ColdDataError {
  if (error instanceof ColdDataError) return error;
  throw error;
}
