// Sends writes of every kind while a backup runs. Records when each revision was acknowledged, and the HashKV that the
// live cluster gave at many revisions. Failed calls are ignored: members are killed on purpose.
import { setTimeout as delay } from "node:timers/promises";
import { Client } from "../../../src/client/client.ts";
import { op } from "../../../src/client/services/kv.ts";
import { random } from "../random.ts";
import { until } from "../until.ts";

export interface Point {
  readonly revision: number;
  readonly compactRevision: number;
  readonly hash: number;
}

const WRITERS = 2;
const POINTS_PER_COMPACTION = 30;
/** About ten seconds of history; Kubernetes keeps five minutes. */
const POINTS_UNCOMPACTED = 200;

export class BackupLoad {
  readonly points: Point[] = [];
  readonly #acknowledged: { readonly revision: number; readonly millis: number }[] = [];
  readonly #client: Client;
  readonly #random: () => number;
  readonly #loops: Promise<void>[];
  #isStopped = false;

  constructor(endpoints: string, seed: number) {
    this.#client = new Client({ endpoints: endpoints.split(","), timeoutMillis: 2000 });
    this.#random = random(seed);
    this.#loops = Array.from({ length: WRITERS }, () => this.#repeat(10, () => this.#write()));
    this.#loops.push(this.#repeat(50, () => this.#sample()));
  }

  /** Returns the age in seconds, at time `millis`, of the oldest acknowledged write after `revision`. */
  secondsMissing(revision: number, millis: number): number {
    const first = this.#acknowledged.find((write) => write.revision > revision);
    return Math.max(0, millis - (first?.millis ?? millis)) / 1000;
  }

  /** Waits until `count` more points (a revision and its HashKV) are recorded, and returns the last. */
  async advance(count: number): Promise<Point> {
    const wanted = this.points.length + count;
    await until(async () => this.points.length >= wanted, "progress of the load", 120_000);
    return this.points.at(-1)!;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#loops);
    await this.#client.close();
  }

  async #repeat(pauseMillis: number, step: () => Promise<void>): Promise<void> {
    while (!this.#isStopped) {
      await step().catch(() => undefined);
      await delay(pauseMillis);
    }
  }

  #below(bound: number): number {
    return Math.floor(this.#random() * bound);
  }

  async #write(): Promise<void> {
    const { kv, lease } = this.#client;
    const key = (folder: string): Buffer => Buffer.from(`${folder}/${this.#below(100)}\xff\0`, "latin1");
    const value = Buffer.alloc(this.#below(500) === 0 ? 1_400_000 : this.#below(200), this.#below(256));
    const leased = async (): Promise<bigint> => {
      const { id } = await lease.grant(2 + this.#below(4));
      await kv.txn({
        success: [op.put(key("a"), value, { lease: id }), op.put(key("b"), "", { lease: id })],
      });
      return id;
    };
    const writes = [
      () => kv.put(key("a"), value),
      () => kv.put(key("c"), value),
      () => kv.txn({ success: [op.put(key("c"), value), op.delete(key("a")), op.put(key("b"), "")] }),
      () => kv.delete(`b/${this.#below(30)}`, { prefix: true }),
      async () => kv.put(key("c"), "expires", { lease: await leased() }),
      async () => lease.revoke(await leased()),
    ];
    const { header } = await writes[this.#below(writes.length)]!();
    this.#acknowledged.push({ revision: header!.revision, millis: Date.now() });
  }

  async #sample(): Promise<void> {
    const { hash, hashRevision: revision, compactRevision } = await this.#client.maintenance.hashKv(0);
    if (revision <= (this.points.at(-1)?.revision ?? 0)) return;
    this.points.push({ revision, compactRevision, hash });
    if (this.points.length % POINTS_PER_COMPACTION !== 0) return;
    // Advances the revision before compacting, so that a full snapshot at the recorded revision has the recorded hash.
    await this.#client.put("compaction", "");
    const kept = Math.min(this.points.length >> 1, POINTS_UNCOMPACTED);
    await this.#client.kv.compact(this.points.at(-kept)!.revision, { physical: true });
  }
}

/** Runs `body` under a background load, which it may stop early. */
export async function withBackupLoad(
  endpoints: string,
  seed: number,
  body: (load: BackupLoad) => Promise<void>,
): Promise<void> {
  const load = new BackupLoad(endpoints, seed);
  await body(load).finally(() => load.stop());
}
