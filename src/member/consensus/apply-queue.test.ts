// Goal: committed entries are applied once and in order, each reason to wait ends, and a leader that cannot apply gives up
// its leadership. Method: the queue alone, with a state machine and a log that the test controls.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Index, Term } from "../../base/brand.ts";
import { DamagedDataError } from "../../base/damaged-data.ts";
import { ConfChangeType } from "../../core/raft/conf-change.ts";
import { EMPTY_SNAPSHOT, type Entry, type Snapshot, MessageType as T } from "../../core/raft/message.ts";
import type { RawNode } from "../../core/raft/raw-node.ts";
import { Conditions } from "../health/conditions.ts";
import { ApplyQueue } from "./apply-queue.ts";
import { ampleMemory, ColdRead, change, entry, manualClock, message } from "./testing/fixtures.ts";

const indexes = (entries: readonly Entry[]): string => entries.map(({ index }) => index).join();

/** Entry 4 is applied, and entry 9 is committed and stored. */
class Fixture {
  readonly clock = manualClock();
  readonly memory = ampleMemory();
  readonly conditions = new Conditions();
  readonly calls: string[] = [];
  readonly log = {
    committed: 9,
    unstable: { offset: 10, snapshot: undefined as Snapshot | undefined },
    dropRecent: () => void this.calls.push("drop cache"),
    retryUnreadable: () => void this.calls.push("retry"),
  };
  readonly queue: ApplyQueue;
  /** Returns how many of the entries the state machine applies. */
  apply = (entries: readonly Entry[]): number => entries.length;
  readError: Error | undefined;

  constructor(appliedTerm: Term | "compacted" = 1 as Term) {
    const { clock, memory, conditions, calls } = this;
    const storage = {
      firstIndex: () => 1 as Index,
      lastIndex: () => 9 as Index,
      term: () => appliedTerm,
      entries: (low: Index): Entry[] => {
        if (this.readError !== undefined) throw this.readError;
        return [entry(2, low)];
      },
    };
    this.queue = new ApplyQueue(
      { clock, storage, memory, conditions, applied: 4 as Index, electionTicks: 3 },
      {
        log: () => this.log as Partial<Record<keyof RawNode["log"], unknown>> as RawNode["log"],
        apply: (entries) => this.apply(entries),
        applied: (entries) => calls.push(`applied ${indexes(entries)}`),
        deliver: ([response]) => calls.push(`acknowledged ${response!.index}`),
        wake: () => calls.push("wake"),
        entriesRead: () => calls.push("entries read"),
      },
    );
  }

  add(...entries: Entry[]): this {
    const responses = [message(T.MsgStorageApplyResp, { index: entries.at(-1)!.index })];
    this.queue.add(message(T.MsgStorageApply, { entries, responses }));
    return this;
  }

  /** Runs a turn that must end at the time 10, and returns all calls since the last one. */
  turn(): string[] {
    this.queue.beginTurn();
    this.queue.run(10);
    return this.calls.splice(0);
  }

  read(low: number): ReturnType<ApplyQueue["storedEntries"]> {
    return this.queue.storedEntries(low as Index, 10 as Index, 1000);
  }
}

test("the queue begins at the applied entry, whose term is 0 if the log does not have it", () => {
  const { queue } = new Fixture();
  assert.deepEqual([queue.index, queue.term, queue.state, queue.hasWork], [4, 1, "running", false]);
  assert.equal(new Fixture("compacted").queue.term, 0);
});

test("batches are applied in order, and acknowledged to raft only when they are complete", () => {
  const fixture = new Fixture().add(entry(1, 5), entry(2, 6), entry(3, 7)).add(entry(3, 8));
  const { queue } = fixture;
  fixture.apply = ({ length }) => Math.min(2, length);
  assert.deepEqual(fixture.turn(), ["applied 5,6"]);
  assert.deepEqual([queue.index, queue.term, queue.hasWork], [6, 2, true]);
  assert.deepEqual(fixture.turn(), ["applied 7", "acknowledged 7", "applied 8", "acknowledged 8"]);
  assert.deepEqual([queue.index, queue.term, queue.hasWork], [8, 3, false]);
});

test("a turn applies one batch even if its time is up, and further ones only until then", () => {
  const fixture = new Fixture();
  for (const index of [5, 6, 7, 8]) fixture.add(entry(2, index));
  fixture.clock.time = 11;
  assert.deepEqual(fixture.turn(), ["applied 5", "acknowledged 5"]);
  assert.deepEqual(fixture.turn(), ["applied 6", "acknowledged 6"]);
  fixture.clock.time = 10;
  assert.deepEqual(fixture.turn(), ["applied 7", "acknowledged 7", "applied 8", "acknowledged 8"]);
});

test("entries that a pending or an installed snapshot covers are acknowledged without being applied", () => {
  const fixture = new Fixture().add(entry(2, 5));
  fixture.log.unstable.snapshot = EMPTY_SNAPSHOT;
  assert.deepEqual(fixture.turn(), ["acknowledged 5"]);
  fixture.log.unstable.snapshot = undefined;
  fixture.queue.restored(6, 3);
  assert.deepEqual([fixture.queue.index, fixture.queue.term], [6, 3]);
  fixture.add(entry(3, 6)).add(entry(3, 7));
  assert.deepEqual(fixture.turn(), ["acknowledged 6", "applied 7", "acknowledged 7"]);
  fixture.queue.restored(7, 3);
  assert.throws(() => fixture.queue.restored(6, 3), /undoes nothing/);
});

test("only committed requests may be applied ahead of the disk, and not during a rebuild", () => {
  const fixture = new Fixture();
  const removal = (index: number): Entry => change(ConfChangeType.RemoveNode, 3, index);
  assert.throws(() => fixture.add(entry(2, 9), entry(2, 10)), /only committed entries/);
  fixture.log.unstable.offset = 8;
  fixture.add(removal(7), entry(2, 8), entry(2, 9));
  assert.throws(() => fixture.add(removal(8), entry(2, 9)), /waits for the local flush/);
  fixture.conditions.set("rebuilding", true);
  fixture.add(entry(2, 7));
  assert.throws(() => fixture.add(entry(2, 8)), /never ahead of its disk/);
});

test("without memory, entries are held and their cache is dropped, until a tick finds memory again", () => {
  const fixture = new Fixture().add(entry(2, 5));
  const { queue, memory } = fixture;
  memory.holdsEntries = true;
  assert.deepEqual([fixture.turn(), queue.state, queue.hasWork], [["drop cache"], "awaitingMemory", false]);
  Object.assign(memory, { holdsEntries: false, isHolding: true });
  queue.tick(false);
  assert.deepEqual(fixture.turn(), ["drop cache"]);
  memory.isHolding = false;
  queue.tick(false);
  assert.deepEqual(fixture.turn(), ["applied 5", "acknowledged 5"]);
});

test("an entry that needs a cold value waits for that urgent read, whatever ticks and memory say", () => {
  const fixture = new Fixture().add(entry(2, 5));
  const { queue, memory, apply } = fixture;
  const cold = new ColdRead();
  fixture.apply = () => {
    queue.awaitRead(cold);
    return 0;
  };
  assert.deepEqual([fixture.turn(), cold.waiting[0]?.call?.isUrgent], [[], true]);
  fixture.apply = apply;
  memory.holdsEntries = true;
  queue.tick(false);
  assert.deepEqual([fixture.turn(), queue.state], [[], "awaitingRead"]);
  memory.holdsEntries = false;
  cold.finish();
  assert.deepEqual(fixture.turn(), ["wake", "applied 5", "acknowledged 5"]);
});

test("a halted queue stays halted, and tells raft nothing", () => {
  const fixture = new Fixture().add(entry(2, 5));
  const { queue } = fixture;
  const cold = new ColdRead();
  fixture.readError = cold;
  fixture.read(5);
  queue.halt();
  cold.finish();
  queue.awaitRepair();
  queue.tick(false);
  fixture.log.unstable.snapshot = EMPTY_SNAPSHOT;
  assert.deepEqual([fixture.turn(), queue.state, queue.hasWork], [[], "halted", false]);
});

test("damage is retried at every tick, and blocks the member until two ticks have passed without it", () => {
  const fixture = new Fixture().add(entry(2, 5));
  const { queue, conditions } = fixture;
  const isBlockedAfterTick = (): boolean => {
    queue.tick(false);
    return conditions.has("applyBlocked");
  };
  assert.equal(isBlockedAfterTick(), false);
  queue.awaitRepair();
  assert.deepEqual([fixture.turn(), queue.state], [["drop cache"], "awaitingRepair"]);
  assert.deepEqual(Array.from({ length: 3 }, isBlockedAfterTick), [true, true, false]);
  assert.deepEqual(fixture.turn(), ["applied 5", "acknowledged 5"]);
  fixture.log.committed = 5;
  queue.awaitRepair();
  assert.equal(isBlockedAfterTick(), false, "no committed entry waits");
});

test("a blocked leader transfers after one election timeout, and steps down after two", () => {
  const { queue } = new Fixture();
  const duties = (length: number, { leadsOthers = true, isDamaged = true } = {}): string =>
    Array.from({ length }, () => {
      if (isDamaged) queue.awaitRepair();
      return queue.tick(leadsOthers) ?? "-";
    }).join(" ");
  assert.equal(duties(8), "- - transfer - - - step down step down");
  assert.equal(duties(4, { leadsOthers: false }), "- - - -");
  assert.equal(duties(1), "-");
  assert.equal(duties(4, { isDamaged: false }), "- - - -");
  assert.equal(duties(3), "- - transfer");
});

test("cold entries are read once for each batch, and then raft tries again", () => {
  const fixture = new Fixture();
  assert.deepEqual(fixture.read(5), [entry(2, 5)]);
  const cold = new ColdRead();
  fixture.readError = cold;
  assert.deepEqual([fixture.read(5), fixture.read(5)], ["unreadable", "unreadable"]);
  cold.finish();
  assert.deepEqual(fixture.calls, ["retry", "entries read", "wake"]);
  fixture.read(5);
  fixture.read(6);
  assert.deepEqual(
    cold.waiting.map(({ call }) => call?.isUrgent),
    [true, true],
  );
  fixture.queue.tick(false);
  assert.equal(fixture.conditions.has("applyBlocked"), false);
});

test("a damaged entry blocks the member only if it is not applied yet, and other errors are thrown", () => {
  const fixture = new Fixture();
  fixture.readError = new DamagedDataError();
  const isBlockedBy = (low: number): boolean => {
    assert.equal(fixture.read(low), "unreadable");
    fixture.queue.tick(false);
    return fixture.conditions.has("applyBlocked");
  };
  assert.deepEqual([isBlockedBy(4), isBlockedBy(5)], [false, true]);
  fixture.readError = new RangeError();
  assert.throws(() => fixture.read(5), RangeError);
});
