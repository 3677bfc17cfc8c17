// Goal: the table returns each retained entry as it was put, also where appends, truncations and compactions meet the
// edge of a chunk. Method: generated operations near such an edge, compared with a list.
import assert from "node:assert/strict";
import { test } from "node:test";
import { forEachSeed } from "../../../sim/testing/seeds.ts";
import { EntryTable } from "./entry-table.ts";

const CHUNK_ENTRIES = 4096;

type Row = [term: number, type: number, file: number, offset: number, length: number];

test("the table equals a list after any appends, replacements, compactions and resets", async () => {
  await forEachSeed({ short: 10, long: 300 }, (random) => {
    const nearEdge = (): number => random.between(1, 3) * CHUNK_ENTRIES - random.below(8);
    let [start, startTerm] = [nearEdge(), 1];
    let rows: Row[] = [];
    const table = new EntryTable(start, startTerm);
    const bytesAfter = (count: number): number => rows.slice(count).reduce((sum, row) => sum + row[4], 0);
    for (let step = 0; step < 150; step++) {
      const roll = random.below(20);
      const count = random.below(rows.length + 1);
      if (roll < 17) {
        if (roll < 2) rows.length = count;
        const row: Row = [step, random.below(3), random.below(99), random.below(2 ** 32), random.below(999)];
        table.put(start + rows.push(row), ...row);
      } else if (roll < 19) {
        startTerm = rows.splice(0, count).at(-1)?.[0] ?? startTerm;
        start += count;
        table.compactTo(start);
      } else {
        [start, startTerm, rows] = [nearEdge(), step, []];
        table.reset(start, startTerm);
      }
      const found = rows.map((_, i) => {
        const at = start + 1 + i;
        return [table.termOf(at), table.typeOf(at), table.fileOf(at), table.offsetOf(at), table.lengthOf(at)];
      });
      assert.equal(found.join(";"), rows.join(";"));
      assert.deepEqual(
        [
          table.startIndex,
          table.termOf(start),
          table.lastIndex,
          table.bytes,
          table.bytesAfter(start + count),
        ],
        [start, startTerm, start + rows.length, bytesAfter(0), bytesAfter(count)],
      );
    }
  });
});
