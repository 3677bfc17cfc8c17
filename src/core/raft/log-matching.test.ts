// Goal: a log is put together only from pieces that prove to be its entries. Method: a table of small cases; the random test
// is src/member/damage/rebuild/reassembled-log.test.ts.
import assert from "node:assert/strict";
import { test } from "node:test";
import { compareEnds, type Piece, traceLog } from "./log-matching.ts";

/** "2:3-5 after 1" is the entries 3 to 5 of term 2, which follow an entry of term 1. */
function piece(text: string): Piece {
  const [term = 0, first = 0, last = 0, previousTerm = 0] = text.split(/\D+/).map(Number);
  return { term, first, last, previousTerm };
}

// The log ends with entry 8 of term 3, and includes entry 2 of the given term.
for (const [name, baseTerm, pieces, expected] of [
  ["one piece for each term", 1, ["3:6-8 after 2", "2:3-5 after 1"], "2:3-5 3:6-8"],
  ["pieces that overlap, in any order", 1, ["3:7-9", "3:4-4", "3:3-6 after 1"], "3:3-8"],
  ["a piece that begins before the base", 3, ["3:1-8 after 2"], "3:3-8"],
  ["a piece of only the last entry", 1, ["3:8-8 after 2", "2:3-7 after 1"], "2:3-7 3:8-8"],
  [
    "a previous term that only one piece knows",
    1,
    ["3:7-8 after 3", "3:6-8", "3:6-6 after 2", "2:3-5"],
    "2:3-5 3:6-8",
  ],
  ["a first piece that does not know its previous term", 1, ["3:3-6", "3:7-8 after 3"], "3:3-8"],
  ["a base without a term", 0, ["3:3-8 after 2"], "3:3-8"],
  ["a gap within a term", 1, ["3:3-5 after 1", "3:7-8"], undefined],
  ["a missing last entry", 1, ["3:3-7 after 1"], undefined],
  ["a piece that begins after the end", 1, ["3:9-9 after 2", "2:3-8 after 1"], undefined],
  ["entries of another branch at the missing indexes", 1, ["3:6-8 after 2", "1:3-5 after 1"], undefined],
  ["a piece whose previous term is unknown", 1, ["3:6-8", "2:3-5 after 1"], undefined],
  ["a first entry that follows another term than the base's", 1, ["3:3-8 after 2"], undefined],
  ["a piece that contradicts the base", 1, ["3:2-8 after 1"], undefined],
] as const)
  test(`a log is ${expected === undefined ? "not " : ""}traced from ${name}`, () => {
    const ranges = traceLog({ term: baseTerm, index: 2 }, { term: 3, index: 8 }, pieces.map(piece));
    assert.equal(ranges?.map(({ term, first, last }) => `${term}:${first}-${last}`).join(" "), expected);
  });

test("a log that ends at its base needs no pieces, and one that ends before it cannot be traced", () => {
  const base = { term: 1, index: 2 };
  assert.deepEqual([traceLog(base, base, []), traceLog(base, { term: 1, index: 1 }, [])], [[], undefined]);
});

test("logs are ordered by their last term, and then by their length", () => {
  const order = (term: number, index: number): number =>
    Math.sign(compareEnds({ term, index }, { term: 2, index: 5 }));
  assert.deepEqual([order(1, 9), order(2, 4), order(2, 5), order(2, 6), order(3, 1)], [-1, -1, 0, 1, 1]);
});
