// A light load like that of one kube-apiserver on each member: renewals of leases, updates of pods, pages of a list, and a
// watch with previous values. It is an open loop, so a request that hangs must never hold back the next one.
import { randomBytes } from "node:crypto";
import { Connection } from "../../test/framework/load/connection.ts";
import { bytesField, fieldOf, fieldsOf, message, numberField } from "../../test/framework/load/protobuf.ts";
import { paths, put, range, txnOfPuts, txnPut } from "../../test/framework/load/requests.ts";
import type { Server } from "../../test/framework/server.ts";
import type { Progress } from "./progress.ts";

const [POD_BYTES, PODS_PER_TXN, PODS_PER_PAGE] = [4000, 100, 20];
const [LEASES, LEASE_BYTES] = [10, 400];
const [LIST_MILLIS, STATUS_MILLIS, REWATCH_MILLIS] = [2000, 1000, 200];
const STATUS_PATH = "/etcdserverpb.Maintenance/Status";
const [PREFIX, PREFIX_END] = [Buffer.from("/registry/"), Buffer.from("/registry0")];
const Header = { field: 1, memberId: 2, revision: 3 } as const;
const TXN_SUCCEEDED = 2;
const Status = { leader: 4, raftTerm: 6 } as const;
const Watch = { canceled: 4, events: 11, kv: 2, key: 1, modRevision: 3, value: 5 } as const;

const podKey = (n: number): Buffer => Buffer.from(`/registry/pods/default/${`${n}`.padStart(4, "0")}`);
const numberOf = (body: Buffer, field: number): number => fieldOf(body, field)?.number ?? 0;
const headerOf = (body: Buffer): Buffer => fieldOf(body, Header.field)!.bytes;
/** An entry for the map of all writes. The first bytes of a value, a time and a random number, identify it. */
const entryOf = (revision: number, key: Buffer, value: Buffer): [string, string] => [
  `${key} at revision ${revision}`,
  value.toString("hex", 0, 16),
];

/** A value begins with the time at which it was sent. */
function newValue(bytes: number): Buffer {
  const value = randomBytes(bytes);
  value.writeDoubleBE(performance.now());
  return value;
}

export class Load {
  /** The times at which writes were acknowledged, and at which pages arrived. */
  readonly writes: number[] = [];
  readonly lists: number[] = [];
  /** Every acknowledged write, including those of the fill, and the highest revision among them. */
  readonly acknowledged = new Map<string, string>();
  revision = 0;
  /** For each member, the time at which the last write that it has acknowledged was sent. */
  readonly newestWrites = new Map<Server, number>();
  /** The events of each watcher, by the member on which it began. */
  readonly events = new Map<Server, Progress[]>();
  /** The members that have ended a watch, in that order. */
  readonly endedWatches: Server[] = [];
  /** The last member that has reported to lead in the highest term. */
  leader: Server | undefined;
  #term = 0;
  readonly #servers: readonly Server[];
  readonly #pods: number;
  readonly #connections = new Map<Server, Connection>();
  readonly #podRevisions = new Map<number, number>();

  /** `pods` is a multiple of 100. */
  constructor(servers: readonly Server[], pods: number) {
    this.#servers = servers;
    this.#pods = pods;
  }

  async fill(): Promise<void> {
    for (let first = 0; first < this.#pods; first += PODS_PER_TXN) {
      const pods = Array.from({ length: PODS_PER_TXN }, (_, n) => this.#scatter(first + n, 7919));
      const puts = pods.map((pod) => [podKey(pod), newValue(POD_BYTES)] as const);
      const revision = await this.#commit(this.#servers[0]!, puts);
      if (revision === undefined) throw new Error("a write failed before the fault began");
      for (const pod of pods) this.#podRevisions.set(pod, revision);
    }
  }

  /** Visits every pod once per round, in an order that depends on the prime. */
  #scatter(n: number, prime: number): number {
    return (n * prime) % this.#pods;
  }

  /** The load runs until the process exits. */
  start(writesPerSecond: number): void {
    for (const server of this.#servers) {
      this.events.set(server, []);
      void this.#watch(server, this.events.get(server)!, 0);
    }
    this.#repeat((1000 * this.#servers.length) / writesPerSecond, (server, n) => this.#write(server, n));
    this.#repeat(LIST_MILLIS, (server, n) => this.#list(server, n));
    this.#repeat(STATUS_MILLIS, (server) => this.#readStatus(server));
  }

  /** Calls `send` for the members in turn, once in `millis` for each. */
  #repeat(millis: number, send: (server: Server, n: number) => Promise<void>): void {
    let n = 0;
    setInterval(() => {
      const server = this.#servers[++n % this.#servers.length]!;
      if (server.running) void send(server, n);
    }, millis / this.#servers.length);
  }

  #renew(server: Server, n: number): Promise<number | undefined> {
    return this.#commit(server, [[Buffer.from(`/registry/leases/${n % LEASES}`), newValue(LEASE_BYTES)]]);
  }

  /** After its first update, which may have timed out, a pod's revision is unknown. Later updates are unconditional. */
  #update(server: Server, pod: number): Promise<number | undefined> {
    const revision = this.#podRevisions.get(pod);
    this.#podRevisions.delete(pod);
    return this.#commit(server, [[podKey(pod), newValue(POD_BYTES)]], revision);
  }

  async #write(server: Server, n: number): Promise<void> {
    const sentAt = performance.now();
    const write =
      n % 2 === 0 ? this.#renew(server, n >> 1) : this.#update(server, this.#scatter(n >> 1, 613));
    if ((await write) === undefined) return;
    this.writes.push(performance.now());
    this.newestWrites.set(server, sentAt);
  }

  /** Returns the revision, or undefined if the write has failed. `ifRevision` is a condition for a single put. */
  async #commit(
    server: Server,
    puts: readonly (readonly [key: Buffer, value: Buffer])[],
    ifRevision?: number,
  ): Promise<number | undefined> {
    const txn =
      ifRevision === undefined
        ? txnOfPuts(puts.map(([key, value]) => put(key, value)))
        : txnPut(...puts[0]!, ifRevision);
    const response = await this.#call(server, paths.txn, txn);
    if (response === undefined || numberOf(response, TXN_SUCCEEDED) === 0) return undefined;
    const revision = numberOf(headerOf(response), Header.revision);
    for (const [key, value] of puts) this.acknowledged.set(...entryOf(revision, key, value));
    this.revision = Math.max(this.revision, revision);
    return revision;
  }

  async #list(server: Server, n: number): Promise<void> {
    const page = range(podKey(this.#scatter(n, 347)), { end: PREFIX_END, limit: PODS_PER_PAGE });
    if (await this.#call(server, paths.range, page)) this.lists.push(performance.now());
  }

  async #readStatus(server: Server): Promise<void> {
    const status = await this.#call(server, STATUS_PATH, message());
    if (status === undefined || numberOf(status, Status.raftTerm) < this.#term) return;
    this.#term = numberOf(status, Status.raftTerm);
    if (numberOf(status, Status.leader) === numberOf(headerOf(status), Header.memberId)) this.leader = server;
  }

  /** A watch that its member ends continues on the next member, as with a client that knows all endpoints. */
  async #watch(server: Server, events: Progress[], startRevision: number): Promise<void> {
    let nextRevision = startRevision;
    await this.#receive(server, startRevision, (revision, _key, value) => {
      nextRevision = revision + 1;
      events.push({ at: performance.now(), upTo: value.readDoubleBE() });
    });
    if (server.running) this.endedWatches.push(server);
    const next = this.#servers[(this.#servers.indexOf(server) + 1) % this.#servers.length]!;
    setTimeout(() => void this.#watch(next, events, nextRevision), REWATCH_MILLIS);
  }

  /** Reads all writes of one member, in the form of `acknowledged`. The result grows as they arrive. */
  replay(server: Server): { readonly writes: ReadonlyMap<string, string>; readonly revision: number } {
    const history = { writes: new Map<string, string>(), revision: 0 };
    const watch = async (): Promise<void> => {
      await this.#receive(server, history.revision + 1, (revision, key, value) => {
        history.writes.set(...entryOf(revision, key, value));
        history.revision = revision;
      });
      setTimeout(watch, REWATCH_MILLIS);
    };
    void watch();
    return history;
  }

  /** Resolves when the watch has ended. */
  async #receive(
    server: Server,
    startRevision: number,
    onPut: (revision: number, key: Buffer, value: Buffer) => void,
  ): Promise<void> {
    const connection = await this.#connect(server);
    await new Promise<unknown>((onEnd) => {
      if (connection === undefined) return onEnd(undefined);
      const onMessage = (body: Buffer): void => {
        for (const { field, bytes } of fieldsOf(body)) {
          if (field === Watch.canceled) onEnd(undefined);
          if (field !== Watch.events) continue;
          const kv = fieldOf(bytes, Watch.kv)!.bytes;
          onPut(
            numberOf(kv, Watch.modRevision),
            fieldOf(kv, Watch.key)!.bytes,
            fieldOf(kv, Watch.value)!.bytes,
          );
        }
      };
      const [from, prevKv] = [numberField(3, startRevision), numberField(6, 1)];
      const create = message(bytesField(1, PREFIX), bytesField(2, PREFIX_END), from, prevKv);
      connection.stream(paths.watch, { onMessage, onEnd })(bytesField(1, create));
    });
  }

  /** Returns undefined if the call has failed. */
  async #call(server: Server, path: string, request: Buffer): Promise<Buffer | undefined> {
    const connection = await this.#connect(server);
    if (connection === undefined) return undefined;
    return new Promise((resolve) => {
      const onMessage = (body: Buffer): void => resolve(Buffer.from(body));
      connection.unary(path, request, { onMessage, onEnd: () => resolve(undefined) }, true);
    });
  }

  async #connect(server: Server): Promise<Connection | undefined> {
    const known = this.#connections.get(server);
    if (known !== undefined && known.failure === undefined) return known;
    const opened = await Connection.open({ host: "127.0.0.1", port: server.clientPort, drains: true }).catch(
      () => undefined,
    );
    if (opened !== undefined) this.#connections.set(server, opened);
    return opened;
  }
}
