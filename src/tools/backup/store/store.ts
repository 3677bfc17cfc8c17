// Where a backup is kept: named objects that are written once. An object must never be visible before it is complete
// and durable, and must never be overwritten.

/** The content of a new object. It may be read more than once. */
export type Body = {
  readonly size: number;
  /** Returns exactly these bytes; the range lies within `size`. */
  read(offset: number, length: number): Uint8Array;
};

export type StoredObject = { readonly name: string; readonly size: number };

/** Names consist of letters, digits, `.`, `-` and `/`. Methods reject with a StoreError, and none waits forever. */
export interface Store {
  /** For messages. Contains no secret. */
  readonly url: string;
  /** Of concurrent calls, one succeeds. Rejects with the kind "exists" if the name is taken, perhaps by a failed call. */
  create(name: string, body: Body, signal?: AbortSignal): Promise<void>;
  /** Throws a StoreError of kind "missing" if there is no such object. */
  read(name: string): AsyncIterable<Uint8Array>;
  /** All objects, in any order. */
  list(): Promise<StoredObject[]>;
  /** Succeeds if the object is already gone. */
  delete(name: string): Promise<void>;
  /** Frees the space of writes that were begun more than a day ago and never finished. */
  sweep(): Promise<void>;
  close(): void;
}

/** A store error. Its message states what failed, where, and what to do next. */
export class StoreError extends Error {
  override readonly name = "StoreError";
  readonly kind: "exists" | "missing" | "failed";

  constructor(kind: StoreError["kind"], message: string) {
    super(message);
    this.kind = kind;
  }
}

export const UNFINISHED_MILLIS_MAX = 24 * 3_600_000;
