// A client beside the control plane that knows what the cluster has promised: it writes keys and renews leases. A failed
// call proves nothing, but an acknowledged key and the key of a renewed lease must be there.
import { setTimeout as delay } from "node:timers/promises";
import type { Client } from "../../../src/client/client.ts";
import { equal } from "../../../test/framework/case.ts";

const PREFIX = "/witness/";
const LEASES = 5;
/** That of kube-apiserver's own endpoint. */
const LEASE_SECONDS = 15;
const PAUSE_MILLIS = { write: 100, renewal: 3000 };
/** A key stays for several faults, and is then deleted, so that the data does not grow. */
const KEYS_KEPT = 5000;

export class Witness {
  readonly counts = { writes: 0, renewals: 0, failures: 0 };
  readonly #client: Client;
  readonly #written: string[] = [];
  readonly #leased: string[] = [];
  readonly #latencies: number[] = [];
  readonly #loops: Promise<void>[] = [];
  #attempts = 0;
  #isStopped = false;

  constructor(client: Client) {
    this.#client = client;
  }

  async start(): Promise<void> {
    const { kv, lease } = this.#client;
    for (let n = 0; n < LEASES; n++) {
      const [{ id }, key] = [await lease.grant(LEASE_SECONDS), `${PREFIX}lease/${n}`];
      await kv.put(key, key, { lease: id });
      this.#leased.push(key);
      this.#loops.push(this.#repeat("renewal", () => lease.keepAliveOnce(id, { timeoutMillis: 2000 })));
    }
    this.#loops.push(this.#repeat("write", () => this.#write()));
  }

  /** The 99th percentile of the writes since the last call, in milliseconds. A failed write counts with its duration. */
  takeP99(): number {
    const sorted = this.#latencies.splice(0).sort((a, b) => a - b);
    return sorted[Math.floor(sorted.length * 0.99)] ?? Number.NaN;
  }

  /** Rejects if `client`'s cluster has lost a key. */
  async check(client = this.#client): Promise<void> {
    const expected = [...this.#leased, ...this.#written];
    const { kvs } = await client.kv.get(PREFIX, { prefix: true, timeoutMillis: 60_000 });
    const values = new Map(kvs.map(({ key, value }) => [`${Buffer.from(key)}`, `${Buffer.from(value)}`]));
    equal(
      expected.filter((key) => values.get(key) !== key),
      [],
      "the keys that are lost",
    );
  }

  async deleteOldKeys(): Promise<void> {
    if (this.#written.splice(0, this.#written.length - KEYS_KEPT).length === 0) return;
    // The next call deletes what this one has failed to.
    await this.#client.kv.delete(`${PREFIX}put/`, { rangeEnd: this.#written[0]! }).catch(() => undefined);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#loops);
    this.#leased.length = 0;
  }

  async #write(): Promise<void> {
    const [key, began] = [`${PREFIX}put/${`${this.#attempts++}`.padStart(9, "0")}`, performance.now()];
    await this.#client.kv.put(key, key).finally(() => this.#latencies.push(performance.now() - began));
    this.#written.push(key);
  }

  async #repeat(kind: keyof typeof PAUSE_MILLIS, call: () => Promise<unknown>): Promise<void> {
    while (!this.#isStopped) {
      const outcome = await call().then(
        () => `${kind}s` as const,
        () => "failures" as const,
      );
      this.counts[outcome]++;
      await delay(outcome === "failures" ? PAUSE_MILLIS.write : PAUSE_MILLIS[kind]);
    }
  }
}
