// Keys, values and events, with accessors for text, JSON and bytes.
import { type Event, EventType, type KeyValue } from "../wire/generated/mvccpb.ts";

// A byte order mark is part of a value.
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** console.log calls this method. Events have none: adding it to a plain object slows a watch by about a tenth. */
const INSPECT: unique symbol = Symbol.for("nodejs.util.inspect.custom");

/** A key with its value, as it was at one revision. */
export class Entry {
  /** The key as UTF-8 text. Invalid sequences become U+FFFD: use `keyBytes` for keys that are not text. */
  readonly key: string;
  readonly keyBytes: Uint8Array;
  readonly value: Uint8Array;
  /** The revision that created the key. */
  readonly createRevision: number;
  /** The revision that last changed the key. */
  readonly modRevision: number;
  /** 1 when the key is created, and incremented by each change. */
  readonly version: number;
  /** The id of the key's lease, or 0n. */
  readonly lease: bigint;

  /** @internal */
  constructor(kv: KeyValue) {
    this.key = decoder.decode(kv.key);
    this.keyBytes = kv.key;
    this.value = kv.value;
    this.createRevision = kv.createRevision;
    this.modRevision = kv.modRevision;
    this.version = kv.version;
    this.lease = kv.lease;
  }

  /** The value as UTF-8 text. */
  text(): string {
    return decoder.decode(this.value);
  }

  /** The value parsed as JSON. `T` is not checked. Throws a SyntaxError that names the key. */
  json<T = unknown>(): T {
    try {
      return JSON.parse(this.text()) as T;
    } catch (cause) {
      throw new SyntaxError(`the value of ${JSON.stringify(this.key)} is not JSON`, { cause });
    }
  }

  /** For JSON.stringify: the value as text, and the lease as a decimal string. */
  toJSON(): object {
    const { key, createRevision, modRevision, version } = this;
    return { key, value: this.text(), createRevision, modRevision, version, lease: `${this.lease}` };
  }

  /** @internal */
  [INSPECT](_depth: number, options: object, inspect: (value: unknown, options: object) => string): string {
    const { key, keyBytes, value, ...others } = this;
    const text = this.text();
    // The type is shown too, so that nobody takes `value` for a string.
    const typed = { [INSPECT]: () => `Uint8Array(${value.length}) ${inspect(text, options)}` };
    const shown = {
      key,
      ...(!isText(key) && { keyBytes: Buffer.from(keyBytes) }),
      value: isText(text) ? typed : Buffer.from(value),
      ...others,
    };
    return `Entry ${inspect(shown, { ...options, depth: 1 })}`;
  }
}

/** The decoder replaces invalid sequences with U+FFFD. */
function isText(decoded: string): boolean {
  return !decoded.includes("\ufffd");
}

/** Entries in a list, and the revision at which all of them were read. */
export type Listing = Entry[] & { readonly revision: number };

/** A read of one key. Await it for the entry, or call a method for the value. A missing key gives undefined. */
export type PendingEntry = Promise<Entry | undefined> & {
  text(): Promise<string | undefined>;
  json<T = unknown>(): Promise<T | undefined>;
  bytes(): Promise<Uint8Array | undefined>;
};

/** One change of one key. */
export type WatchEvent = {
  readonly key: string;
  readonly keyBytes: Uint8Array;
  /** The revision of the change. The changes of one transaction share it. */
  readonly revision: number;
  /** The key before the change, if it existed. A watch reports it only with the option `prevKv`. */
  readonly previous: Entry | undefined;
} & (
  | { readonly type: "put"; readonly entry: Entry }
  | { readonly type: "delete"; readonly entry: undefined }
);

/** These methods are shared by all reads, so that a read allocates no closures. */
const VALUE_READERS = {
  async text(this: PendingEntry) {
    return (await this)?.text();
  },
  async json<T>(this: PendingEntry) {
    return (await this)?.json<T>();
  },
  async bytes(this: PendingEntry) {
    return (await this)?.value;
  },
};

export function pendingEntry(read: Promise<Entry | undefined>): PendingEntry {
  return Object.assign(read, VALUE_READERS);
}

export function entryOf(kv: KeyValue | undefined): Entry | undefined {
  return kv === undefined ? undefined : new Entry(kv);
}

export function entriesOf(kvs: readonly KeyValue[]): Entry[] {
  return kvs.map((kv) => new Entry(kv));
}

/** The revision is not enumerable, so that a listing compares equal to a plain array. */
export function listingOf(entries: Entry[], revision: number): Listing {
  return Object.defineProperty(entries, "revision", { value: revision }) as Listing;
}

export function putEvent(entry: Entry, previous?: Entry): WatchEvent {
  const { key, keyBytes, modRevision } = entry;
  return { type: "put", key, keyBytes, revision: modRevision, entry, previous };
}

export function deleteEvent(keyBytes: Uint8Array, revision: number, previous?: Entry): WatchEvent {
  return { type: "delete", key: decoder.decode(keyBytes), keyBytes, revision, entry: undefined, previous };
}

export function eventOf({ type, kv, prevKv }: Event): WatchEvent {
  return type === EventType.DELETE
    ? deleteEvent(kv!.key, kv!.modRevision, entryOf(prevKv))
    : putEvent(new Entry(kv!), entryOf(prevKv));
}
