// Software transactional memory: a function reads at one revision and buffers its writes. The writes are committed only
// if no key that was read has changed. A commit whose outcome is unknown must never be retried.

import { copyBytes, latin1FromBytes, latin1ToBytes } from "../../base/bytes.ts";
import { Code, errors } from "../../base/errors.ts";
import { knownOptions } from "../arguments.ts";
import { backoffMillis, pause } from "../background.ts";
import { Entry, entryOf, type PendingEntry, pendingEntry } from "../entry.ts";
import { canceled, RpcError } from "../errors.ts";
import { type Bytes, toBytes } from "../keys.ts";
import type { KeyServices } from "../services/key-services.ts";
import { compare, type Kv, op } from "../services/kv.ts";
import type { CallOptions } from "../transport/rpc.ts";

export type StmOptions = CallOptions & {
  /** Maximum number of attempts. Default: 100. */
  readonly attemptsMax?: number;
};

/** The transaction object that {@link Client.stm} passes to its function. */
export type Stm = {
  /** Reads a key. All reads use the same revision. The function also sees its own writes, which have revision 0. */
  get(key: Bytes): PendingEntry;
  put(key: Bytes, value: Bytes, options?: { readonly lease?: bigint }): void;
  delete(key: Bytes): void;
};

const ATTEMPTS_MAX = 100;

class Attempt implements Stm {
  readonly #kv: Kv;
  readonly #options: CallOptions;
  /** Both maps are indexed by the key in latin1. A write of undefined is a deletion. */
  readonly #reads = new Map<string, Promise<Entry | undefined>>();
  readonly #writes = new Map<string, Entry | undefined>();
  #firstRead: ReturnType<Kv["get"]> | undefined;
  #isOver = false;

  constructor(kv: Kv, options: CallOptions) {
    this.#kv = kv;
    this.#options = options;
  }

  get(key: Bytes): PendingEntry {
    const name = this.#nameOf(key);
    if (this.#writes.has(name)) return pendingEntry(Promise.resolve(this.#writes.get(name)));
    if (!this.#reads.has(name)) {
      const read = this.#read(latin1ToBytes(name));
      // Avoid unhandled rejections: several reads may fail together, but the function awaits only the first failure.
      read.catch(() => {});
      this.#reads.set(name, read);
    }
    return pendingEntry(this.#reads.get(name)!);
  }

  put(key: Bytes, value: Bytes, options?: Parameters<Stm["put"]>[2]): void {
    const { lease = 0n } = knownOptions("put", options, { lease: true }) ?? {};
    const kv = {
      key: copyBytes(toBytes(key)),
      value: copyBytes(toBytes(value)),
      lease,
      createRevision: 0,
      modRevision: 0,
      version: 0,
    };
    this.#writes.set(this.#nameOf(key), new Entry(kv));
  }

  delete(key: Bytes): void {
    this.#writes.set(this.#nameOf(key), undefined);
  }

  /** Returns false, and writes nothing, if a key that was read has changed. */
  async commit(): Promise<boolean> {
    this.#isOver = true;
    if (this.#writes.size === 0) return true;
    const unchanged = [...this.#reads].map(async ([name, read]) =>
      compare.modRevision(latin1ToBytes(name), "=", (await read)?.modRevision ?? 0),
    );
    const success = [...this.#writes].map(([name, entry]) =>
      entry === undefined
        ? op.delete(latin1ToBytes(name))
        : op.put(entry.keyBytes, entry.value, { lease: entry.lease }),
    );
    return (await this.#kv.txn({ compare: await Promise.all(unchanged), success }, this.#options)).succeeded;
  }

  #nameOf(key: Bytes): string {
    if (this.#isOver)
      throw new TypeError(
        "the transaction has already finished: its function must await all of its operations",
      );
    return latin1FromBytes(toBytes(key));
  }

  async #read(key: Bytes): Promise<Entry | undefined> {
    const revision = this.#firstRead === undefined ? 0 : (await this.#firstRead).header!.revision;
    const read = this.#kv.get(key, { ...this.#options, revision });
    this.#firstRead ??= read;
    return entryOf((await read).kvs[0]);
  }
}

export async function runStm<T>(
  { kv, clock }: KeyServices,
  body: (stm: Stm) => T | Promise<T>,
  options: StmOptions = {},
): Promise<T> {
  const { attemptsMax = ATTEMPTS_MAX } = options;
  for (let conflicts = 0; conflicts < attemptsMax; conflicts++) {
    if (conflicts > 1) await pause(clock, backoffMillis(conflicts - 2), options.signal);
    if (options.signal?.aborted === true) throw canceled();
    const attempt = new Attempt(kv, options);
    try {
      const result = await body(attempt);
      if (await attempt.commit()) return result;
    } catch (error) {
      if (!(error instanceof RpcError && error.is(errors.compacted))) throw error;
    }
  }
  const text = `the transaction conflicted with other writes ${attemptsMax} times: use a lock for these keys`;
  throw new RpcError(Code.Aborted, text, text);
}
