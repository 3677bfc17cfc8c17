// Goal: a watcher gets exactly its events, in order, while clients stall, values are cold and revisions are compacted. No
// response claims a revision whose events it has not delivered, and a slow disk alone cancels no watcher. Method:
// generated histories on a real store, compared after each step with the list of all changes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { revision as toRevision } from "../../base/brand.ts";
import { latin1ToBytes, latin1FromBytes as text } from "../../base/bytes.ts";

import { RequestField } from "../../member/requests/request.ts";
import type { SeededRandom } from "../../sim/random.ts";
import { forEachSeed } from "../../sim/testing/seeds.ts";
import { createPutRequest, encodeTxnRequest } from "../../wire/generated/etcdserverpb.ts";
import { ApplyEnv, Cold } from "../apply/testing/apply-env.ts";
import {
  isWithin,
  KEYS,
  type Operation,
  randomDelete,
  randomSpan,
  type Span,
  spanOf,
} from "../apply/testing/random-requests.ts";
import type { Slot } from "../mvcc/contract.ts";
import { newSlotList } from "../mvcc/slot-list.ts";
import { type EventBatch, Filter, type Watcher, WatchHub, type WatchSink, watchRange } from "./hub.ts";

/** More watchers than the hub makes unsynced in one turn. */
const CROWD = 2100;

/** `name` identifies the row. */
type Change = {
  readonly name: string;
  readonly key: string;
  readonly revision: number;
  readonly filter: number;
};

/** A stream with one watcher. */
class Client implements WatchSink {
  readonly watcher: Watcher;
  /** The changes that it has yet to receive. */
  readonly due: Change[] = [];
  readonly wants: (change: Change) => boolean;
  awaitsData = false;
  isStalled = false;
  /** True while only the disk can have held it back. */
  isSteady: boolean;

  constructor(random: SeededRandom, hub: WatchHub, current: number, { key, rangeEnd }: Span) {
    const startRevision = random.once(2) ? 0 : Math.max(1, current + 4 - random.below(12));
    const options = { startRevision, filters: random.pick([0, 0, 1, 2]), prevKv: random.once(2) };
    this.isSteady = startRevision === 0;
    this.wants = (change) =>
      change.revision >= (startRevision || current + 1) &&
      change.filter !== options.filters &&
      isWithin(change.key, text(key), text(rangeEnd));
    this.watcher = hub.add(this, 1n, watchRange(key, rangeEnd), options);
  }

  get full(): boolean {
    return this.isStalled || this.awaitsData;
  }

  events({ state, prevKv }: Watcher, { bytes, revision }: EventBatch): void {
    assert.ok(!this.full && state !== "gone");
    for (const event of text(Buffer.concat([bytes].flat()))
      .split(";")
      .slice(0, -1)) {
      const [name, previous] = event.split("/");
      const change = this.due.shift();
      assert.equal(name, change?.name);
      assert.ok(change!.revision <= revision, "a client that resumes gets no event twice");
      if (!prevKv || this.isSteady) assert.equal(previous, prevKv ? "with previous" : "plain");
      else assert.notEqual(previous, "plain");
    }
    assert.ok(
      this.due.length === 0 || this.due[0]!.revision > revision,
      "a client that resumes misses no event",
    );
  }

  compacted({ minRevision }: Watcher, compactedRevision: number): void {
    assert.ok(minRevision < compactedRevision && !this.isSteady);
  }

  unreadable(): boolean {
    this.awaitsData = true;
    return true;
  }
}

class History {
  readonly #random: SeededRandom;
  readonly #env = new ApplyEnv();
  readonly #store = this.#env.context.store;
  readonly #changes: Change[] = [];
  readonly #cold = new Set<string>();
  readonly #hub = new WatchHub(this.#store, (...row) => this.#encode(...row), newSlotList());
  #clients: Client[] = [];

  constructor(random: SeededRandom) {
    this.#random = random;
  }

  step(): void {
    const random = this.#random;
    const roll = random.below(20);
    const client = this.#clients.length === 0 ? undefined : random.pick(this.#clients);
    if (client === undefined || (roll < 3 && this.#clients.length < 8)) this.#watch();
    else if (roll < 9) for (let count = random.between(1, 3); count > 0; count--) this.#write();
    else if (roll < 14) this.#hub.catchUp();
    else if (roll < 16) this.#finishReads();
    else if (roll < 18)
      this.#store.compact(toRevision(Math.max(1, this.#store.currentRevision - random.below(4))));
    else if (random.once(5)) this.#hub.remove(client.watcher);
    else {
      // The hub cannot know that a client which waits for data has stopped reading.
      client.isStalled = !client.isStalled && !client.awaitsData;
      client.isSteady &&= !client.isStalled;
    }
    this.#hub.flush();
    this.#store.compactSlice(100, undefined);
    this.#clients = this.#clients.filter(({ watcher }) => watcher.state !== "gone");
    assert.equal(this.#hub.watcherCount, this.#clients.length);
    for (const { watcher, due } of this.#clients)
      if (this.#hub.isUpToDate(watcher)) assert.deepEqual(due, []);
  }

  finish(): void {
    for (const client of this.#clients) client.isStalled = false;
    this.#finishReads();
    for (let slices = 0; this.#hub.catchUp(); slices++) assert.ok(slices < 100, "the watchers catch up");
    for (const { watcher, due } of this.#clients) if (watcher.state !== "gone") assert.deepEqual(due, []);
    assert.ok(this.#store.compactSlice(100_000, undefined), "nothing holds the compaction back");
  }

  /** A stalled stream with very many watchers makes the hub defer the other watchers of its range too. */
  addCrowd(): void {
    const span = spanOf("a", "\0");
    const fail = (): never => assert.fail("a full sink gets nothing");
    const stalled = { full: true, events: fail, compacted: fail, unreadable: fail };
    const options = { startRevision: 0, filters: 0, prevKv: false };
    const range = watchRange(span.key, span.rangeEnd);
    const crowd = Array.from({ length: CROWD }, () => this.#hub.add(stalled, 1n, range, options));
    for (let count = 0; count < 12; count++) this.#watch(span);
    for (let count = 0; count < 2; count++) {
      this.#write();
      this.#hub.flush();
    }
    for (const client of this.#clients) client.isSteady = false;
    for (const watcher of crowd) this.#hub.remove(watcher);
  }

  #watch(span = randomSpan(this.#random)): void {
    const client = new Client(this.#random, this.#hub, this.#store.currentRevision, span);
    client.due.push(...this.#changes.filter(client.wants));
    this.#clients.push(client);
  }

  #write(): void {
    const store = this.#store;
    const random = this.#random;
    // The service refuses a txn that changes a key twice.
    const puts = KEYS.filter(() => random.once(4)).map(
      (key): Operation => ({ case: "requestPut", value: { ...createPutRequest(), key: latin1ToBytes(key) } }),
    );
    const deletion: Operation = { case: "requestDeleteRange", value: randomDelete(random) };
    const success = (random.once(3) ? [deletion] : puts).map((request) => ({ request }));
    this.#env.commit(RequestField.Txn, encodeTxnRequest({ compare: [], success, failure: [] }));
    const { changed } = this.#env.context;
    for (const slot of Array.from(changed.slots.subarray(0, changed.length)) as Slot[]) {
      const filter = store.isTombstone(slot) ? Filter.NoDelete : Filter.NoPut;
      const change = {
        name: this.#nameOf(slot),
        key: text(store.keyOf(slot)),
        revision: store.mainOf(slot),
        filter,
      };
      this.#changes.push(change);
      if (this.#random.once(8)) this.#cold.add(change.name);
      for (const client of this.#clients) if (client.wants(change)) client.due.push(change);
    }
    this.#hub.notify(changed);
  }

  #finishReads(): void {
    this.#cold.clear();
    for (const client of this.#clients) client.awaitsData = false;
  }

  #nameOf(slot: Slot): string {
    return `${this.#store.mainOf(slot)}.${this.#store.subOf(slot)}`;
  }

  #encode(slot: Slot, withPrevious: boolean, compacted: number): Uint8Array | Error {
    const name = this.#nameOf(slot);
    if (this.#cold.has(name)) return new Cold();
    const previous = this.#store.mainOf(slot) > compacted ? "with previous" : "previous compacted";
    return latin1ToBytes(`${name}/${withPrevious ? previous : "plain"};`);
  }
}

test("each watcher gets exactly its events, despite stalled clients, cold values and compactions", async () => {
  await forEachSeed({ short: 10, long: 1000 }, (random) => {
    const history = new History(random);
    for (let step = 0; step < 200; step++) history.step();
    if (random.once(3)) history.addCrowd();
    for (let step = 0; step < 10; step++) history.step();
    history.finish();
  });
});
