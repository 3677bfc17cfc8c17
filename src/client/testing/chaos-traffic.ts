// The clients of a chaos test at work: they write, watch and compete for a lock until the test ends. This file also has
// the calls with which faults act on the cluster, and the checks after each fault and at the end.
import { errors } from "../../base/errors.ts";
import type { SeededRandom } from "../../sim/random.ts";
import { PermissionType } from "../../wire/generated/authpb.ts";
import { sleep } from "../clock.ts";
import { type Client, RpcError } from "../index.ts";
import type { ServiceClient } from "../services/service-client.ts";
import type { ChaosCluster } from "./chaos-cluster.ts";
import { Ledger, passing, WRITE_KINDS, type Write } from "./ledger.ts";
import { Readers } from "./readers.ts";
import { Rivals } from "./rivals.ts";

const RETRY_MILLIS = 100;

export class Traffic {
  readonly ledger: Ledger;
  readonly readers = new Readers();
  readonly rivals: Rivals;
  /** These write, and compete for the lock. */
  readonly workers: readonly Client[];
  readonly watching: readonly [Client, ServiceClient];
  /** It makes no call by itself, so that its token can expire. */
  readonly bystander: Client;
  /** The errors of the bystander's attempts, including those that it has retried. */
  readonly refusals: RpcError[] = [];
  readonly #world: ChaosCluster;
  readonly #random: SeededRandom;
  readonly #root: Client;
  readonly #loops: Promise<void>[] = [];
  #roleChanges = 0;
  #isOver = false;

  constructor(world: ChaosCluster, random: SeededRandom) {
    this.#world = world;
    this.#random = random;
    this.ledger = new Ledger(world.clock, random.fork());
    this.rivals = new Rivals(world.clock);
    this.#root = world.root();
    this.workers = [world.client(), world.client()];
    this.watching = [world.client(), world.serviceClient()];
    this.bystander = world.client(({ error }) => this.refusals.push(error));
  }

  async start(): Promise<void> {
    const world = this.#world;
    const [client, service] = this.watching;
    world.background((await world.finish("the first listing", this.readers.inform(client))).done);
    world.background(this.readers.watch(client));
    world.background(this.readers.watchService(service));
    for (const worker of this.workers) {
      this.#repeat((random) => this.ledger.write(worker, random.pick(WRITE_KINDS)));
      this.#repeat((random) => this.rivals.hold(worker, random.between(1, 3000)).catch(passing));
    }
  }

  /** Makes new writes until one is acknowledged. */
  async write(client: Client, kind: Write["kind"] = "txn", valueBytes?: number): Promise<Write> {
    for (;;) {
      const write = await this.ledger.write(client, kind, valueBytes);
      if (write.outcome === "acknowledged") return write;
      await sleep(RETRY_MILLIS, undefined, this.#world.clock);
    }
  }

  /** Compacts all revisions before a new one. */
  compact(): Promise<void> {
    return this.#retry(async () => {
      const { revision } = await this.#root.put("compaction", "");
      this.readers.compactionRequested = Math.max(this.readers.compactionRequested, revision);
      await this.#root.kv.compact(revision).catch((error: unknown) => {
        // A compaction that was requested later has overtaken this one.
        if (!(error instanceof RpcError && error.is(errors.compacted))) throw error;
      });
    });
  }

  /** Gives the clients' role one more permission, which makes every JSON web token stale. */
  changeRole(): Promise<void> {
    const key = Buffer.from(`granted/${this.#roleChanges++}`);
    const permission = { key, rangeEnd: new Uint8Array(), permType: PermissionType.READ };
    return this.#retry(() => this.#root.auth.roleGrantPermission("writer", permission));
  }

  /** Checks that every client can write again, and that the readers receive those writes. */
  async recover(): Promise<void> {
    const world = this.#world;
    const writing = [...this.workers, this.watching[0]].map((client) => this.write(client));
    const writes = await world.finish("a write of each client", Promise.all(writing));
    const last = Math.max(...writes.map(({ revision }) => revision!));
    await world.finish(
      "the informer's sync",
      this.#retry(() => this.readers.syncInformer(last)),
    );
    await world.until("the delivery of an event", () => this.readers.haveReached(last).every(Boolean));
  }

  /** Ends the traffic, and compares all that the clients have seen with the true history. Returns its length. */
  async check(): Promise<number> {
    const world = this.#world;
    const { holder } = this.rivals;
    await world.until("taking the lock", () => this.rivals.holder !== holder);
    this.#isOver = true;
    await world.finish("the end of the traffic", Promise.all(this.#loops));
    await this.recover();
    const history = await world.finish("reading the receipts", this.ledger.check(this.#root));
    this.readers.check(history);
    return history.length;
  }

  #repeat(step: (random: SeededRandom) => Promise<unknown>): void {
    const random = this.#random.fork();
    const run = async (): Promise<void> => {
      while (!this.#isOver) {
        await step(random);
        await sleep(random.between(1, 1000), undefined, this.#world.clock);
      }
    };
    this.#loops.push(run());
    this.#world.background(this.#loops.at(-1)!);
  }

  async #retry(call: () => Promise<unknown>): Promise<void> {
    while (!(await call().then(() => true, passing))) await sleep(RETRY_MILLIS, undefined, this.#world.clock);
  }
}
