// The clients of a chaos test that compete for one lock. Two of them must never believe that they hold it.
import assert from "node:assert/strict";
import { pause } from "../background.ts";
import type { ClientClock } from "../clock.ts";
import { type Client, type Lock, op } from "../index.ts";
import { passing } from "./ledger.ts";

export const LOCK_TTL_SECONDS = 4;

export class Rivals {
  /** The latest holder, which may have released or lost the lock. */
  holder: { readonly client: Client; readonly lock: Lock } | undefined;
  /** While this is true, a holder keeps the lock until it loses it. */
  keepsLock = false;
  readonly #clock: ClientClock;

  constructor(clock: ClientClock) {
    this.#clock = clock;
  }

  async hold(client: Client, millis: number): Promise<void> {
    const lock = await client.lock("lock", { ttlSeconds: LOCK_TTL_SECONDS });
    const last = this.holder?.lock;
    assert.ok(last?.signal.aborted ?? true, "the last holder still believes in its lock");
    assert.ok(lock.fencingToken > (last?.fencingToken ?? 0), "the fencing token must rise");
    this.holder = { client, lock };
    do await pause(this.#clock, millis, lock.signal);
    while (this.keepsLock && lock.held);
    const isReplaced = this.holder.lock !== lock;
    const write = await client
      .txn({ compare: [lock.isOwner], success: [op.put("fenced", "")] })
      .catch(passing);
    assert.ok(!(isReplaced && write?.succeeded), "a former holder could write");
    assert.ok(!(lock.held && write?.succeeded === false), "the holder believes in a lock that it has lost");
    await lock.release();
  }
}
