// The writers of the Patroni cases: kube-apiserver, an etcd client and plain SQL. Each keeps a ledger of its
// acknowledged writes. A write that fails is never repeated, so each name is written at most once.
import { setTimeout as delay } from "node:timers/promises";
import type { Client as SqlClient } from "pg";
import { type Client, compare, op } from "../../../src/client/index.ts";
import type { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";
import { connectTo, type Patroni } from "../../../test/framework/peers/patroni.ts";

const INTERVAL_MS = 100;
export const CONFIG_MAPS = "/api/v1/namespaces/default/configmaps";
const PREFIX = "/registry/ledger/";

export type ConfigMap = { readonly metadata: { readonly name: string; readonly resourceVersion: string } };

interface Store {
  /** Returns the revision of the write, or rejects. */
  write(name: string): Promise<number>;
  /** Returns the revision of every stored name. */
  read(): Promise<Map<string, number>>;
}

type Acknowledged = {
  readonly name: string;
  readonly revision: number;
  readonly sentAt: number;
  readonly answeredAt: number;
};

/** Writes one name at a time, and waits 100 ms after each success or failure. */
export class Writer {
  readonly ledger: Acknowledged[] = [];
  readonly store: Store;
  readonly #ended: Promise<void>;
  #isStopped = false;

  constructor(store: Store) {
    this.store = store;
    this.#ended = this.#run();
  }

  /** Counts the acknowledged writes that were sent after `time`. */
  countSince(time: number): number {
    return this.ledger.length - 1 - this.ledger.findLastIndex(({ sentAt }) => sentAt <= time);
  }

  /** The longest time without an acknowledgement, in seconds, among those that ended after `time` or still last. */
  pauseSince(time: number): number {
    const times = [...this.ledger.map(({ answeredAt }) => answeredAt), performance.now()];
    const gaps = times.map((at, n) => (at > time ? at - (times[n - 1] ?? time) : 0));
    return gaps.reduce((a, b) => Math.max(a, b)) / 1000;
  }

  /** The acknowledged names that the store lacks, or has at another revision. */
  async lost(): Promise<string[]> {
    const stored = await this.store.read();
    return this.ledger.filter(({ name, revision }) => stored.get(name) !== revision).map(({ name }) => name);
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#ended;
  }

  async #run(): Promise<void> {
    for (let n = 0; !this.#isStopped; n++) {
      const [name, sentAt] = [`write-${n}`, performance.now()];
      const revision = await this.store.write(name).catch(() => undefined);
      if (revision !== undefined) this.ledger.push({ name, revision, sentAt, answeredAt: performance.now() });
      await delay(INTERVAL_MS);
    }
  }
}

export function revisionsOf(items: readonly ConfigMap[]): [string, number][] {
  return items.map(({ metadata }) => [metadata.name, Number(metadata.resourceVersion)]);
}

export function configMaps(kubernetes: Kubernetes): Store {
  const call = async (method: string, body?: unknown) => {
    const { status, text } = await kubernetes.call(method, CONFIG_MAPS, body);
    if (status !== 200 && status !== 201) throw new Error(`${method} ${CONFIG_MAPS}: ${status} ${text}`);
    return JSON.parse(text);
  };
  return {
    write: async (name) => Number((await call("POST", { metadata: { name } })).metadata.resourceVersion),
    read: async () => new Map(revisionsOf((await call("GET")).items)),
  };
}

/** Unconditional puts. Unlike a creation, a put that is applied twice leaves a trace: its key has version 2. */
export function puts(client: Client): Store {
  return {
    write: async (name) => (await client.put(PREFIX + name, "1")).revision,
    read: () => readKeys(client),
  };
}

/** The transaction with which Kubernetes creates an object. kine supports few others. */
export function creations(client: Client): Store {
  const write = async (name: string): Promise<number> => {
    const key = PREFIX + name;
    const result = await client.txn({
      compare: [compare.modRevision(key, "=", 0)],
      success: [op.put(key, "1")],
    });
    if (!result.succeeded) throw new Error(`${key} exists`);
    return result.revision;
  };
  return { write, read: () => readKeys(client) };
}

async function readKeys(client: Client): Promise<Map<string, number>> {
  const { kvs } = await client.kv.get(PREFIX, { prefix: true });
  return new Map(kvs.map((kv) => [Buffer.from(kv.key).toString().slice(PREFIX.length), kv.modRevision]));
}

export async function appliedTwice(client: Client): Promise<string[]> {
  const { kvs } = await client.kv.get(PREFIX, { prefix: true });
  return kvs.filter(({ version }) => version !== 1).map(({ key }) => Buffer.from(key).toString());
}

/** Inserts into the table `ledger`. After a failure it tries each host, as libpq does with a URL that lists them. */
export function inserts(patroni: Patroni): Store {
  let session: SqlClient | undefined;
  const connect = async (): Promise<SqlClient> => {
    for (const node of patroni.nodes) {
      const client = await connectTo(node).catch(() => undefined);
      const result = await client?.query("select where not pg_is_in_recovery()").catch(() => undefined);
      if (result?.rowCount === 1) return client!;
      await client?.end();
    }
    throw new Error("no host is a primary");
  };
  return {
    async write(name) {
      try {
        session ??= await connect();
        await session.query("insert into ledger values ($1)", [name]);
        return 0;
      } catch (error) {
        await session?.end();
        session = undefined;
        throw error;
      }
    },
    async read() {
      const names = await (await patroni.settled()).primary.sql("select name from ledger");
      return new Map(names.map((name) => [String(name), 0]));
    },
  };
}
