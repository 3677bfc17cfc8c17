// Goal: proposals are held while there is no leader to accept them, and no longer than their timeout.
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8FromBytes, utf8ToBytes } from "../../base/bytes.ts";
import { Cancellation } from "../../base/cancellation.ts";
import { errors } from "../../base/errors.ts";
import { type Entry, EntryType, newEntry } from "../../core/raft/message.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import { ProposalBatch } from "./proposal-batch.ts";

const TIMEOUT = 1000;
/** A ConfChange of type 1 (remove) for the member 2. */
const REMOVAL = Uint8Array.of(0x10, 1, 0x18, 2);

/** Records proposals, and accepts them while `takes` is true. */
class Raft {
  takes = true;
  readonly proposed: string[][] = [];
  readonly batch = new ProposalBatch(
    new ManualClock(),
    (entries) => {
      if (this.takes) this.proposed.push(entries.map(({ data }) => utf8FromBytes(data).slice(0, 10)));
      return this.takes;
    },
    TIMEOUT,
  );

  add(text: string): void {
    this.batch.add(EntryType.Normal, utf8ToBytes(text));
  }
}

const normal = (text: string): Entry => newEntry(0, 0, EntryType.Normal, utf8ToBytes(text));

test("the proposals of one turn are sent together, in messages of at most one mebibyte", () => {
  const raft = new Raft();
  for (const letter of "abc") raft.add(letter);
  raft.batch.flush(true, 0);
  for (const letter of "def") raft.add(letter.repeat(600_000));
  raft.batch.flush(true, 0);
  raft.batch.flush(true, 0);
  const long = (letter: string): string[] => [letter.repeat(10)];
  assert.deepEqual(raft.proposed, [["a", "b", "c"], long("d"), long("e"), long("f")]);
});

test("proposals that raft does not accept are held, in order, until it does or they time out", () => {
  const raft = new Raft();
  raft.add("early");
  raft.batch.flush(false, 0);
  raft.batch.holdForwarded([normal("forwarded")], 500);
  raft.batch.expire(TIMEOUT);
  raft.add("refused by raft itself");
  raft.takes = false;
  raft.batch.flush(true, 600);
  raft.takes = true;
  // A rejection does not extend the deadline.
  raft.batch.expire(500 + TIMEOUT);
  raft.batch.flush(true, 1550);
  assert.deepEqual(raft.proposed, [["refused by"]]);
});

test("membership changes are held like other proposals, and undecodable ones are dropped", () => {
  const raft = new Raft();
  raft.batch.add(EntryType.ConfChange, REMOVAL);
  raft.batch.flush(false, 0);
  const garbage = newEntry(0, 0, EntryType.ConfChangeV2, Uint8Array.of(0xff));
  raft.batch.holdForwarded([garbage, newEntry(0, 0, EntryType.ConfChange, REMOVAL), normal("x")], 0);
  raft.batch.flush(true, 1);
  const removal = utf8FromBytes(REMOVAL);
  assert.deepEqual(raft.proposed, [[removal], [removal, "x"]]);
});

test("up to ten thousand forwarded proposals are held, and further ones are dropped", () => {
  const raft = new Raft();
  raft.batch.holdForwarded(new Array<Entry>(9_999).fill(normal("x")), 0);
  raft.batch.holdForwarded([normal("y"), normal("z")], 0);
  raft.batch.holdForwarded([normal("y")], 0);
  raft.batch.flush(true, 1);
  assert.deepEqual(
    raft.proposed.map((list) => list.length),
    [9_999, 1],
  );
});

test("up to 256 MiB of forwarded proposals are held; sent and expired ones free their share", () => {
  const long = newEntry(0, 0, EntryType.Normal, new Uint8Array(100 << 20));
  const raft = new Raft();
  const forward = (now: number): void => {
    for (let i = 0; i < 3; i++) raft.batch.holdForwarded([long], now);
  };
  forward(0);
  while (raft.batch.flush(true, 1));
  assert.equal(raft.proposed.length, 2);
  forward(2);
  raft.batch.expire(2 + TIMEOUT);
  forward(3 + TIMEOUT);
  while (raft.batch.flush(true, 4 + TIMEOUT));
  assert.equal(raft.proposed.length, 4);
});

test("a message is filled up to exactly one mebibyte, and only a refused message is held", () => {
  const sizes: number[][] = [];
  let refusals = 1;
  const batch = new ProposalBatch(
    new ManualClock(),
    (entries) => {
      sizes.push(entries.map(({ data }) => data.length));
      return refusals-- <= 0;
    },
    TIMEOUT,
  );
  for (const size of [1_048_575, 1, 1, 2]) batch.add(EntryType.Normal, new Uint8Array(size));
  for (const now of [0, 1, 2]) batch.flush(true, now);
  assert.deepEqual(sizes, [
    [1_048_575, 1],
    [1, 2],
    [1_048_575, 1],
  ]);
});

test("a held proposal is dropped if its caller has withdrawn it, and nothing is offered without a leader", () => {
  const raft = new Raft();
  const withdrawn: string[] = [];
  const callers = ["withdrawn", "wanted"].map((text) => {
    const cancellation = new Cancellation();
    raft.batch.add(EntryType.Normal, utf8ToBytes(text), {
      cancellation,
      withdrawn: () => withdrawn.push(text),
    });
    return cancellation;
  });
  raft.batch.flush(false, 0);
  callers[0]!.cancel(errors.canceled);
  raft.batch.flush(false, 1);
  assert.deepEqual(raft.proposed, []);
  raft.batch.flush(true, 2);
  callers[1]!.cancel(errors.canceled);
  assert.deepEqual([raft.proposed, withdrawn], [[["wanted"]], ["withdrawn"]]);
});

test("own and forwarded proposals are held until exactly their timeout", () => {
  for (const [now, proposed] of [
    [1499, [["own"], ["forwarded"]]],
    [1500, []],
  ] as const) {
    const raft = new Raft();
    raft.add("own");
    raft.batch.flush(false, 500);
    raft.batch.holdForwarded([normal("forwarded")], 500);
    raft.batch.expire(now);
    raft.batch.flush(true, now);
    assert.deepEqual(raft.proposed, proposed);
  }
});

test("each limit of forwarded proposals is reported, and is free again when they are sent or expire", () => {
  const mebibyte = newEntry(0, 0, EntryType.Normal, new Uint8Array(1 << 20));
  for (const full of [new Array<Entry>(10_000).fill(normal("")), new Array<Entry>(256).fill(mebibyte)]) {
    const limits: string[] = [];
    const clock = new ManualClock();
    const batch = new ProposalBatch(
      clock,
      () => true,
      TIMEOUT,
      (limit) => limits.push(limit),
    );
    batch.holdForwarded(full, 0);
    while (batch.flush(true, 0));
    batch.holdForwarded(full, 0);
    batch.expire(TIMEOUT);
    clock.settle();
    batch.holdForwarded(full, TIMEOUT);
    assert.equal(limits.length, 0);
    batch.holdForwarded([normal("x")], TIMEOUT);
    assert.deepEqual(limits, ["peer-entries"]);
  }
});

test("when older proposals expire, younger ones stay", () => {
  const raft = new Raft();
  raft.batch.holdForwarded([normal("old")], 0);
  raft.batch.holdForwarded([normal("young")], 1);
  raft.batch.expire(TIMEOUT);
  raft.batch.flush(true, TIMEOUT);
  assert.deepEqual(raft.proposed, [["young"]]);
});

test("held proposals reach a new leader in slices, in order and before newer ones", () => {
  for (const [count, size, perTurn] of [
    [1000, 0, 128],
    [20, 1 << 20, 4],
  ] as const) {
    const raft = new Raft();
    const texts = Array.from({ length: count }, (_, at) => String(at).padEnd(10));
    for (const text of texts) raft.batch.holdForwarded([normal(text.padEnd(size))], 0);
    raft.add("new");
    assert.equal(raft.batch.flush(true, 1), true);
    assert.equal(raft.proposed.length, perTurn);
    while (raft.batch.flush(true, 1));
    assert.deepEqual(raft.proposed.flat(), [...texts, "new"]);
  }
});

test("a backlog that raft refuses asks for no further turn, and keeps its order", () => {
  const raft = new Raft();
  const texts = Array.from({ length: 300 }, (_, at) => String(at));
  for (const text of texts) raft.batch.holdForwarded([normal(text)], 0);
  raft.takes = false;
  assert.equal(raft.batch.flush(true, 1), false);
  raft.takes = true;
  while (raft.batch.flush(true, 1));
  assert.deepEqual(raft.proposed.flat(), texts);
});

test("a member with little memory holds fewer forwarded proposals", () => {
  const limits: string[] = [];
  const batch = new ProposalBatch(
    new ManualClock(),
    () => false,
    TIMEOUT,
    (limit) => limits.push(limit),
    () => 5,
  );
  batch.holdForwarded([normal("12345")], 0);
  assert.equal(limits.length, 0);
  batch.holdForwarded([normal("6")], 0);
  assert.deepEqual(limits, ["peer-entries"]);
});
