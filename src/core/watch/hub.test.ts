// Goal: each watcher gets each matching event once, in order, and no revision is split across responses, even when
// clients stop and resume reading. Method: random watchers with sinks that fill and drain at random, compared with a
// simple filter over all rows.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Revision } from "../../base/brand.ts";
import { keyToBytes } from "../../base/key.ts";
import { fuzzRuns } from "../../node/testing/fuzz-runs.ts";
import { SeededRandom } from "../../sim/random.ts";
import type { ReadView, Slot, SlotList } from "../mvcc/contract.ts";
import { type EventBatch, Filter, type Watcher, WatchHub, type WatchSink, watchRange } from "./hub.ts";

type Row = { key: string; main: number; tombstone: boolean; valueBytes?: number; previous?: number };
type State = { current: number; compacted: number; holds: number; encoded: number };

/** The part of ReadView that the hub uses. */
function viewOf(rows: Row[], state: State): ReadView {
  const view = {
    get currentRevision() {
      return state.current as Revision;
    },
    get compactedRevision() {
      return state.compacted as Revision;
    },
    keyOf: (slot: Slot) => keyToBytes(rows[slot]!.key as never),
    mainOf: (slot: Slot) => rows[slot]!.main as Revision,
    isTombstone: (slot: Slot) => rows[slot]!.tombstone,
    valueLengthOf: (slot: Slot) => rows[slot]!.valueBytes ?? 10,
    keyLengthOf: (slot: Slot) => rows[slot]!.key.length,
    previousOf: (slot: Slot) => rows[slot]!.previous ?? -1,
    hold: () => {
      state.holds++;
      return {
        release: () => {
          state.holds--;
        },
      };
    },
    revisionsSince(from: number, max: number, out: SlotList): Revision {
      let revisions = 0;
      let last = -1;
      for (let i = 0; i < rows.length; i++) {
        const row = rows[i]!;
        if (row.main < from) continue;
        if (row.main !== last) {
          if (revisions === max) return row.main as Revision;
          revisions++;
          last = row.main;
        }
        out.slots[out.length++] = i;
      }
      return (state.current + 1) as Revision;
    },
  };
  return view as unknown as ReadView;
}

class Sink implements WatchSink {
  full = false;
  readonly seen: string[] = [];
  readonly compactions: number[] = [];
  events(watcher: Watcher, batch: EventBatch): void {
    assert.equal(Buffer.concat(batch.parts).toString(), Buffer.concat([batch.bytes].flat()).toString());
    for (const part of batch.parts) this.seen.push(`${watcher.id}:${Buffer.from(part).toString()}`);
  }
  compacted(_watcher: Watcher, compactedRevision: number): void {
    this.compactions.push(compactedRevision);
  }
  unreadable(watcher: Watcher, error: Error): boolean {
    this.seen.push(`${watcher.id}:${error.message}`);
    return false;
  }
}

function setUp(): {
  rows: Row[];
  state: State;
  hub: WatchHub;
  write: (...changes: [string, boolean][]) => void;
} {
  const rows: Row[] = [];
  const state = { current: 1, compacted: 0, holds: 0, encoded: 0 };
  const encode = (slot: Slot, previous: boolean): Uint8Array | Error => {
    state.encoded++;
    return previous && rows[slot]!.key === "damaged"
      ? new Error("damaged")
      : Buffer.from(`${rows[slot]!.key}@${rows[slot]!.main}${previous ? "+" : ""};`);
  };
  const hub = new WatchHub(viewOf(rows, state), encode, { slots: new Float64Array(100_000), length: 0 });
  const write = (...changes: [string, boolean][]): void => {
    state.current++;
    const out: SlotList = { slots: new Float64Array(changes.length), length: 0 };
    for (const [key, tombstone] of changes) {
      out.slots[out.length++] = rows.length;
      rows.push({ key, main: state.current, tombstone });
    }
    hub.notify(out);
  };
  return { rows, state, hub, write };
}

const bytes = (text: string): Uint8Array => Buffer.from(text, "latin1");
const fromNow = { startRevision: 0, filters: 0, prevKv: false };

test("an event that cannot be read from disk cancels only the watchers that need it", () => {
  const { hub, write } = setUp();
  const sink = new Sink();
  const all = watchRange(new Uint8Array(0), Uint8Array.of(0));
  const needs = { ...fromNow, prevKv: true };
  hub.add(sink, 1n, all, fromNow);
  hub.add(sink, 2n, all, needs);
  hub.add(sink, 3n, watchRange(bytes("other"), bytes("")), needs);
  write(["other", false]);
  write(["damaged", false]);
  hub.flush();
  while (hub.catchUp());
  write(["other", true]);
  hub.flush();
  assert.deepEqual(sink.seen.sort(), [
    "1:damaged@3;",
    "1:other@2;",
    "1:other@4;",
    "2:damaged",
    "3:other@2+;",
    "3:other@4+;",
  ]);
});

test("watchers of one key share the same bytes", () => {
  const { hub, write } = setUp();
  const batches: EventBatch[] = [];
  const sink: WatchSink = {
    full: false,
    events: (_w, batch) => batches.push(batch),
    compacted: () => assert.fail(),
    unreadable: () => assert.fail(),
  };
  for (let n = 0; n < 3; n++) hub.add(sink, BigInt(n), watchRange(bytes("k"), bytes("")), fromNow);
  write(["k", false]);
  write(["other", false]);
  write(["k", true]);
  hub.flush();
  assert.equal(batches.length, 3);
  assert.equal(Buffer.concat([batches[0]!.bytes].flat()).toString(), "k@2;k@4;");
  assert.equal(batches[0]!.revision, 4);
  assert.equal(batches[0]!.bytes, batches[1]!.bytes);
});

test("filters, prev_kv and a future start revision work", () => {
  const { hub, write } = setUp();
  const sink = new Sink();
  hub.add(sink, 1n, watchRange(bytes("a"), bytes("z")), { ...fromNow, filters: Filter.NoPut });
  hub.add(sink, 2n, watchRange(bytes("a"), bytes("z")), { ...fromNow, prevKv: true });
  hub.add(sink, 3n, watchRange(bytes("a"), bytes("\0")), { ...fromNow, startRevision: 3 });
  write(["b", false]);
  write(["c", false]);
  write(["b", true]);
  hub.flush();
  assert.deepEqual(sink.seen.sort(), ["1:b@4;", "2:b@2+;", "2:b@4+;", "2:c@3+;", "3:b@4;", "3:c@3;"].sort());
});

test("a watcher of a compacted revision gets the compact revision and is removed", () => {
  const { hub, state, write } = setUp();
  for (let n = 0; n < 10; n++) write(["k", false]);
  state.compacted = 8;
  const sink = new Sink();
  const late = hub.add(sink, 1n, watchRange(bytes("k"), bytes("")), { ...fromNow, startRevision: 7 });
  hub.add(sink, 2n, watchRange(bytes("k"), bytes("")), { ...fromNow, startRevision: 8 });
  while (hub.hasWork) hub.catchUp();
  assert.deepEqual(sink.compactions, [8]);
  assert.equal(late.state, "gone");
  assert.deepEqual(sink.seen, ["2:k@8;", "2:k@9;", "2:k@10;", "2:k@11;"]);
});

test("no event is lost, duplicated or reordered while sinks fill and drain", () => {
  const random = new SeededRandom(Number(process.env["FUZZ_SEED"] ?? 7));
  for (let round = 0; round < fuzzRuns({ short: 20, long: 60 }); round++) {
    const { hub, rows, state, write } = setUp();
    const watchers: { sink: Sink; watcher: Watcher; from: number }[] = [];
    const letter = (): string => "abcdef"[random.below(6)]!;
    for (let step = 0; step < 300; step++) {
      const roll = random.below(10);
      if (roll < 5) {
        const used = new Set(Array.from({ length: 1 + random.below(3) }, letter));
        write(...[...used].map((key): [string, boolean] => [key, random.below(4) === 0]));
        if (random.below(3) === 0) hub.flush();
        continue;
      }
      hub.flush();
      if (roll < 7 && watchers.length < 12) {
        const sink = new Sink();
        const [start, end] = [letter(), ["", "\0", "e", "g"][random.below(4)]!];
        const startRevision = random.below(3) === 0 ? 0 : 1 + random.below(state.current + 3);
        const options = { startRevision, filters: random.below(4), prevKv: random.below(2) === 0 };
        const watcher = hub.add(sink, BigInt(watchers.length), watchRange(bytes(start), bytes(end)), options);
        watchers.push({ sink, watcher, from: watcher.minRevision });
      } else if (roll < 9 && watchers.length > 0) {
        const { sink } = watchers[random.below(watchers.length)]!;
        sink.full = !sink.full;
      } else hub.catchUp();
    }
    hub.flush();
    for (const { sink } of watchers) sink.full = false;
    while (hub.catchUp());
    for (const { sink, watcher, from } of watchers) {
      assert.equal(watcher.state, "synced");
      const { start, end } = watcher.range;
      const expected = rows
        .filter((row) => row.main >= from)
        .filter((row) =>
          end === undefined ? row.key === start : row.key >= start && (end === "\0" || row.key < end),
        )
        .filter((row) => ((row.tombstone ? Filter.NoDelete : Filter.NoPut) & watcher.filters) === 0)
        .map((row) => `${watcher.id}:${row.key}@${row.main}${watcher.prevKv ? "+" : ""};`);
      assert.deepEqual(sink.seen, expected, `seed ${process.env["FUZZ_SEED"] ?? 7}, round ${round}`);
    }
  }
});

test("after the store is replaced, watchers continue in the new one or learn that their revision was compacted", () => {
  const { hub, write } = setUp();
  const sinks = { quiet: new Sink(), behind: new Sink(), future: new Sink() };
  const all = watchRange(new Uint8Array(0), Uint8Array.of(0));
  const now = { startRevision: 0, filters: 0, prevKv: false };
  hub.add(sinks.quiet, 1n, watchRange(Buffer.from("never"), new Uint8Array(0)), now);
  hub.add(sinks.future, 2n, all, { ...now, startRevision: 9 });
  sinks.behind.full = true;
  hub.add(sinks.behind, 3n, all, { ...now, startRevision: 2 });
  write(["a", false], ["b", false]);
  write(["a", false]);
  hub.flush();
  const rows = [
    { key: "c", main: 5, tombstone: false },
    { key: "never", main: 7, tombstone: false },
    { key: "c", main: 9, tombstone: false },
  ];
  const encode = (slot: Slot): Uint8Array => Buffer.from(`${rows[slot]!.key}@${rows[slot]!.main};`);
  hub.replaceView(viewOf(rows, { current: 9, compacted: 4, holds: 0, encoded: 0 }), encode);
  sinks.behind.full = false;
  while (hub.catchUp());
  assert.deepEqual(sinks.quiet.seen, ["1:never@7;"]);
  assert.deepEqual(sinks.future.seen, ["2:c@9;"]);
  assert.deepEqual([sinks.behind.seen, sinks.behind.compactions], [[], [4]]);
  assert.equal(hub.slowWatcherCount, 0);
});

test("a revision with very many events is encoded over several turns, and delivered as a whole", () => {
  const { hub, state, write } = setUp();
  const batches: number[] = [];
  const sink: WatchSink = {
    full: false,
    events: (watcher, { bytes: all }) =>
      void batches.push(Number(watcher.id), Buffer.concat([all].flat()).toString().split(";").length - 1),
    compacted: () => assert.fail("nothing is compacted"),
    unreadable: (_, error) => assert.fail(error),
  };
  const all = watchRange(new Uint8Array(0), Uint8Array.of(0));
  hub.add(sink, 1n, all, fromNow);
  const leaving = hub.add(sink, 2n, all, fromNow);
  const other = hub.add(sink, 3n, watchRange(bytes("other"), bytes("")), fromNow);
  write(["first", false]);
  write(...Array.from({ length: 20_000 }, (_, n): [string, boolean] => [`k${n}`, true]));
  hub.flush();
  assert.equal(state.encoded, 1, "the large change is left to the store");
  assert.equal(other.state, "synced");
  let turns = 0;
  for (let before = state.encoded; hub.catchUp(); before = state.encoded) {
    assert.ok(state.encoded - before <= 2000);
    if (turns++ === 0) {
      assert.equal(state.holds, 1, "compaction waits");
      hub.remove(leaving);
      write(["last", false]);
      hub.flush();
    }
  }
  assert.equal(state.holds, 0);
  assert.ok(turns > 10);
  assert.deepEqual(batches, [1, 1, 2, 1, 1, 20_000, 1, 1]);
});

test("installing a snapshot aborts an incomplete slice", () => {
  const { hub, rows, state, write } = setUp();
  const sink = new Sink();
  hub.add(sink, 1n, watchRange(bytes("a"), bytes("")), fromNow);
  const encode = (slot: Slot): Uint8Array => Buffer.from(`${rows[slot]!.key}@${rows[slot]!.main};`);
  write(...Array.from({ length: 9000 }, (): [string, boolean] => ["a", false]));
  hub.flush();
  assert.ok(hub.catchUp());
  assert.equal(state.holds, 1);
  hub.replaceView(viewOf(rows, state), encode);
  assert.equal(state.holds, 0);
  while (hub.catchUp());
  assert.equal(sink.seen.join("").split(";").length - 1, 9000);
});

test("watchers that get the same historical events share their bytes", () => {
  const { hub, write } = setUp();
  const bytesOf = new Map<bigint, Uint8Array>();
  const sink: WatchSink = {
    full: false,
    events: (watcher, batch) => void bytesOf.set(watcher.id, batch.bytes as Uint8Array),
    compacted: () => assert.fail("nothing is compacted"),
    unreadable: (_, error) => assert.fail(error),
  };
  write(["a", false], ["b", true]);
  write(["a", false]);
  const all = watchRange(new Uint8Array(0), Uint8Array.of(0));
  const past = { ...fromNow, startRevision: 2 };
  hub.add(sink, 1n, all, past);
  hub.add(sink, 2n, all, past);
  hub.add(sink, 3n, all, { ...past, filters: Filter.NoDelete });
  hub.add(sink, 4n, all, { ...past, prevKv: true });
  while (hub.catchUp());
  const text = (id: bigint): string => Buffer.from(bytesOf.get(id)!).toString();
  assert.equal(bytesOf.get(1n), bytesOf.get(2n));
  assert.deepEqual([1n, 3n, 4n].map(text), ["a@2;b@2;a@3;", "a@2;a@3;", "a@2+;b@2+;a@3+;"]);
});

/**
 * Adds watchers with different ranges, each of which includes every key from "k" on. Counts the events of each watcher.
 */
function overlapping(hub: WatchHub, watchers: number, startRevision = 0): number[] {
  const counts = new Array<number>(watchers).fill(0);
  const sink = new Sink();
  sink.events = ({ id }, { parts }) => {
    counts[Number(id)]! += parts.length;
  };
  for (let i = 0; i < watchers; i++) {
    const range = watchRange(Buffer.from(`a${i}`), Uint8Array.of(0));
    hub.add(sink, BigInt(i), range, { startRevision, filters: 0, prevKv: false });
  }
  return counts;
}

for (const [name, watchers, revisions, keyBytes, eventsPerTurnMax] of [
  ["many events for many ranges", 600, 500, 1, 270_000],
  ["long events for many ranges", 100, 4, 200_000, 350],
] as const) {
  test(`${name} are delivered over several turns, each once`, () => {
    const { hub, write } = setUp();
    const counts = overlapping(hub, watchers);
    for (let i = 0; i < revisions; i++) write(["k".repeat(keyBytes), false]);
    hub.flush();
    for (let before = 0, more = true; more; more = hub.catchUp() === true) {
      assert.ok(hub.eventsTotal - before <= eventsPerTurnMax, `${hub.eventsTotal - before} events in a turn`);
      before = hub.eventsTotal;
    }
    assert.deepEqual(new Set(counts), new Set([revisions]));
    assert.equal(hub.slowWatcherCount, 0);
  });
}

test("a write makes at most a few thousand range watchers unsynced in one turn", () => {
  const { hub, write } = setUp();
  const counts = overlapping(hub, 3000);
  write(...Array.from({ length: 100 }, (_, i): [string, boolean] => [`k${i}`, false]));
  hub.flush();
  assert.ok(hub.hasBacklog);
  while (hub.catchUp());
  assert.deepEqual(new Set(counts), new Set([100]));
});

test("watchers whose historical events exceed one slice get them in later slices", () => {
  const { hub, write } = setUp();
  write(["k".repeat(200_000), false], ["l".repeat(200_000), false]);
  const counts = overlapping(hub, 100, 1);
  hub.catchUp();
  assert.ok(hub.slowWatcherCount > 50 && hub.slowWatcherCount < 100);
  while (hub.catchUp());
  assert.deepEqual(new Set(counts), new Set([2]));
});

for (const [name, watchers, keyOf] of [
  ["one key", 34_000, () => ["k", ""]],
  ["different ranges", 20_000, (i: number) => [`a${i}`, "l"]],
] as const) {
  test(`very many watchers of ${name} are served over several turns, and none misses an event`, () => {
    const { hub, write } = setUp();
    const [many, other] = [new Sink(), new Sink()];
    const counts = new Uint8Array(watchers);
    many.events = ({ id }, { parts }) => {
      counts[Number(id)]! += parts.length;
    };
    const add = (sink: Sink, id: number, [key, end]: readonly string[]): Watcher =>
      hub.add(sink, BigInt(id), watchRange(Buffer.from(key!), Buffer.from(end!)), {
        startRevision: 0,
        filters: 0,
        prevKv: false,
      });
    for (let i = 0; i < counts.length; i++) add(many, i, keyOf(i));
    const bystander = add(other, 1, ["z", ""]);
    const removed = add(many, counts.length, keyOf(0));
    write(["k", false]);
    write(["z", false]);
    hub.flush();
    assert.ok(hub.eventsTotal < watchers - 1000 && hub.hasBacklog);
    assert.deepEqual([other.seen, hub.isUpToDate(bystander)], [["1:z@3;"], true]);
    hub.remove(removed);
    add(other, 3, ["z", ""]);
    write(["k", false], ["z", false]);
    hub.flush();
    while (hub.catchUp());
    assert.deepEqual(new Set(counts), new Set([2]));
    assert.deepEqual(other.seen.sort(), ["1:z@3;", "1:z@4;", "3:z@4;"]);
    assert.deepEqual([hub.watcherCount, hub.slowWatcherCount, hub.hasBacklog], [counts.length + 2, 0, false]);
  });
}

test("a watcher from the past catches up in a few slices, however many of another stream are behind", () => {
  const { hub, write } = setUp();
  for (let i = 0; i < 3000; i++) write([i === 1500 ? "z" : "k", false]);
  const add = (sink: Sink, key: string, startRevision: number): Watcher =>
    hub.add(sink, 1n, watchRange(Buffer.from(key), Buffer.alloc(0)), {
      startRevision,
      filters: 0,
      prevKv: false,
    });
  const [many, other] = [new Sink(), new Sink()];
  for (let i = 0; i < 20_000; i++) add(many, "x", i % 2 === 0 ? 1 : 3000);
  const bystander = add(other, "z", 1400);
  for (let slice = 0; slice < 9; slice++) hub.catchUp();
  assert.deepEqual([other.seen, hub.isUpToDate(bystander)], [["1:z@1502;"], true]);
});

test("no event is missed when even matching the overlapping ranges would take too long", () => {
  const { hub, write } = setUp();
  const counts = overlapping(hub, 8000);
  write(...Array.from({ length: 100 }, (_, i): [string, boolean] => [`k${i}`, false]));
  hub.flush();
  write(...Array.from({ length: 200 }, (_, i): [string, boolean] => [`k${i}`, false]));
  hub.flush();
  assert.equal(hub.slowWatcherCount, 8000);
  while (hub.catchUp());
  assert.deepEqual(new Set(counts), new Set([300]));
});

/** Watches all keys, and records the number of events and the header's revision of each response. */
function responsesOf(hub: WatchHub, options = fromNow): string[] {
  const responses: string[] = [];
  const sink = new Sink();
  sink.events = (_, { parts, revision }) => void responses.push(`${parts.length}@${revision}`);
  hub.add(sink, 1n, watchRange(bytes(""), bytes("\0")), options);
  return responses;
}

test("revisions share a response only while it is small, and none is split", () => {
  const { hub, write } = setUp();
  const responses = responsesOf(hub);
  const change: [string, boolean] = ["k".repeat(12_000), false];
  for (const changes of [1, 1, 1, 5, 1, 1]) write(...Array(changes).fill(change));
  hub.flush();
  assert.deepEqual(responses, ["2@3", "1@4", "5@5", "2@7"]);
});

test("previous values count towards a response from the past, and its header skips no event", () => {
  const { hub, rows, write } = setUp();
  for (const isDelete of [false, true]) for (const key of "abcde") write([key, isDelete]);
  for (let i = 0; i < 5; i++) {
    rows[i]!.valueBytes = 500_000;
    rows[5 + i]!.previous = i;
  }
  const responses = responsesOf(hub, { ...fromNow, prevKv: true, startRevision: 7 });
  while (hub.catchUp());
  assert.deepEqual(responses, ["2@8", "2@10", "1@11"]);
});
