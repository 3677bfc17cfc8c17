// Goal: reading a damaged database file always ends, with rows or with a FormatError. Method: random files
// with random bytes overwritten, mostly in page headers and element tables, where damage has the most effect.
// FUZZ_SEED repeats a run; FUZZ_RUNS sets the number of runs.
import assert from "node:assert/strict";
import { test } from "node:test";
import { concatBytes, copyBytes, utf8ToBytes } from "../../base/bytes.ts";
import { FormatError } from "../../base/format-error.ts";
import { fuzzRuns } from "../../node/testing/fuzz-runs.ts";
import { SeededRandom } from "../../sim/random.ts";
import { checkFile } from "./check.ts";
import { PAGE_SIZE } from "./page.ts";
import { BoltFile, type ByteSource } from "./reader.ts";
import { bucketOfRows, type Row } from "./rows.ts";
import { BoltWriter } from "./writer.ts";

const SEED = Number(process.env["FUZZ_SEED"] ?? 1);
const RUNS = fuzzRuns({ short: 100, long: 400 });
/** Size of a page's header and first elements. */
const HEADER_AREA_BYTES = 80;

function randomFile(random: SeededRandom): Uint8Array {
  const buckets = ["key", "meta", "lease", "members"].map((name) => {
    const rows = new Map<string, Row>();
    for (let i = random.below(random.below(4) === 0 ? 600 : 12); i > 0; i--) {
      const key = `${random.below(100_000)}`.repeat(1 + random.below(3));
      const length = random.below(20) === 0 ? random.below(12_000) : random.below(120);
      rows.set(key, { key: utf8ToBytes(key), value: new Uint8Array(length).fill(i) });
    }
    return bucketOfRows(utf8ToBytes(name), [...rows.values()]);
  });
  const writer = new BoltWriter(buckets);
  while (!writer.plan(100));
  const chunks: Uint8Array[] = [];
  for (let chunk = writer.next(); chunk !== undefined; chunk = writer.next()) chunks.push(chunk);
  return copyBytes(concatBytes(chunks));
}

function damage(file: Uint8Array, random: SeededRandom): void {
  for (let i = 1 + random.below(6); i > 0; i--) {
    // Skip the meta pages: their checksum would reveal the damage immediately and hide all other damage.
    const page = (2 + random.below(file.length / PAGE_SIZE - 2)) * PAGE_SIZE;
    const at =
      random.below(3) === 0 ? page + random.below(PAGE_SIZE) : page + random.below(HEADER_AREA_BYTES);
    file[at] = random.below(4) === 0 ? file[random.below(file.length)]! : random.below(256);
  }
}

/** A source on disk allocates the length that it is asked for, so a read beyond the end could exhaust the memory. */
function strictSource(file: Uint8Array): ByteSource {
  return {
    size: file.length,
    read(offset, length) {
      assert.ok(offset + length <= file.length, "a read ends inside the file");
      return file.subarray(offset, offset + length);
    },
  };
}

/** Counts all rows. More rows than were written would mean that some are read twice. */
function countRows(file: Uint8Array): number {
  const bolt = new BoltFile(strictSource(file));
  let rows = 0;
  for (const bucket of bolt.buckets()) {
    const cursor = bolt.rows(bucket);
    while (cursor.next()) rows++;
  }
  return rows;
}

test("a damaged file is either read to its end or rejected with a FormatError", () => {
  for (let run = 0; run < RUNS; run++) {
    const seed = SEED + run;
    const random = new SeededRandom(seed);
    const file = randomFile(random);
    const rows = countRows(file);
    damage(file, random);
    try {
      const findings = checkFile(new BoltFile(strictSource(file)), strictSource(file));
      const found = countRows(file);
      assert.ok(
        findings.length > 0 || found <= rows + HEADER_AREA_BYTES,
        `FUZZ_SEED=${seed}: ${found} rows of ${rows}`,
      );
    } catch (error) {
      assert.ok(error instanceof FormatError, `FUZZ_SEED=${seed} FUZZ_RUNS=1: ${String(error)}`);
    }
  }
});
