// Goal: nothing from a replica on a copy of the database, or of another generation, is acted on as verified. Method: every
// kind of message, from every kind of sender.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { MemberId } from "../../base/brand.ts";
import { EMPTY } from "../../base/bytes.ts";
import { silentLogger } from "../../ports/logger.ts";
import { EntryType } from "../../storage/log/contract.ts";
import { memberChangeEntry } from "../membership/member-change.ts";
import { Marks } from "./marks.ts";
import type { JournalMessage } from "./messages.ts";
import { FIRST_ROW, proposal } from "./testing/rows.ts";
import { verify } from "./verification.ts";

const [OWN, PEER, COPY] = [10n, 20n, 30n];
const from = 2n as MemberId;
const removal = { type: EntryType.ConfChange, data: memberChangeEntry({ kind: "remove", id: from }) };
const position = { position: { seq: 9, hash: 1n }, askedAt: 5, hasNextRow: true };
const MESSAGES: JournalMessage[] = [
  { kind: "row", row: FIRST_ROW },
  { kind: "proposals", proposals: [proposal(1), removal] },
  { kind: "registration", proposal: removal, appliedIndex: 0 },
  { kind: "read", round: EMPTY },
  { kind: "read response", round: EMPTY, readIndex: 1 },
  { kind: "question", askedAt: 5, nextSeq: 3 },
  { kind: "position", ...position, isBlind: false },
  { kind: "position", ...position, isBlind: true },
];

function newMarks(): Marks {
  const marks = new Marks(OWN, silentLogger);
  marks.found([OWN, PEER]);
  return marks;
}

function accepted(marks: Marks, mark: bigint, receiverMark: bigint, generation = 1, messages = MESSAGES) {
  const envelope = {
    from,
    to: 1n as MemberId,
    epoch: 1,
    generation,
    mark,
    receiverMark: Number(receiverMark),
  };
  return messages.flatMap((message) => verify({ ...envelope, message }, 1, marks) ?? []);
}

test("a message is verified only if both sides have found each other's marks, in one generation", () => {
  const marks = newMarks();
  const claim = { kind: "claim", seq: 9 };
  assert.deepEqual(accepted(marks, PEER, OWN), MESSAGES);
  for (const generation of [0, 2]) assert.deepEqual(accepted(marks, PEER, OWN, generation), []);
  assert.deepEqual(accepted(marks, COPY, OWN), [claim]);
  const overheard = { kind: "overheard row", row: FIRST_ROW };
  assert.deepEqual(accepted(marks, PEER, COPY), [overheard, MESSAGES[2], MESSAGES[5], claim]);
});

test("a blind replica responds to an unknown one, until five reads have not found its mark", () => {
  const marks = newMarks();
  marks.isBlind = true;
  for (let reads = 0; reads <= 5; reads++) {
    assert.equal(accepted(marks, COPY, OWN, 1, [MESSAGES[5]!]).length, reads < 5 ? 1 : 0);
    assert.equal(marks.admits(from, COPY.toString(16), false), reads < 5);
    assert.ok(!marks.admits(from, `${COPY.toString(16)}?`, true), "a stream needs a known mark");
    marks.found([OWN, PEER]);
  }
  marks.found([OWN, COPY]);
  assert.deepEqual(accepted(marks, COPY, OWN), MESSAGES);
});

test("a peer stays admitted when a failover loses its mark, and a lost own mark is noticed", () => {
  const marks = newMarks();
  assert.ok(marks.knows(from, PEER) && marks.isStored);
  marks.found([]);
  assert.deepEqual([marks.isStored, marks.of(from)], [false, PEER]);
  assert.deepEqual(accepted(marks, PEER, OWN), MESSAGES);
});

test("no membership entry that would stop every replica is accepted", () => {
  const bad = [
    { type: EntryType.ConfChange, data: EMPTY },
    { type: EntryType.ConfChangeV2, data: removal.data },
  ];
  const messages: JournalMessage[] = [
    { kind: "proposals", proposals: [...bad, removal] },
    ...bad.map((each) => ({ kind: "registration" as const, proposal: each, appliedIndex: 0 })),
  ];
  assert.deepEqual(accepted(newMarks(), PEER, OWN, 1, messages), [
    { kind: "proposals", proposals: [removal] },
  ]);
});
