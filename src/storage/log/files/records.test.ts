// Tests the search for records on segments that are built by hand, with each kind of damage that it must get past.
import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeDigest } from "../../../node/digest.ts";
import { END_BYTE, FRAME_BYTES, HEADER_BYTES, placeSeed, putFrame, putU32, RecordKind } from "./format.ts";
import { recordsOf, SLICE_BYTES, searchSegment } from "./records.ts";

const NUMBER = 7;
const RECORD_BYTES = 100;
const digest = nodeDigest();
const { Entry, HardState, Seal } = RecordKind;
const offsetOf = (slot: number): number => HEADER_BYTES + slot * RECORD_BYTES;

/** Turns the bytes at `at` into a record, and keeps its body. */
function putRecord(bytes: Uint8Array, at: number, kind: RecordKind, size = RECORD_BYTES): void {
  const seed = placeSeed(NUMBER, at);
  putFrame(bytes, at, seed, size - FRAME_BYTES, HEADER_BYTES, kind);
  bytes[at + size - 1] = END_BYTE;
  putU32(bytes, at, digest.crc32(bytes.subarray(at + 4, at + size), seed));
}

function segmentOf(...kinds: RecordKind[]): Uint8Array {
  const bytes = new Uint8Array(4096);
  for (const [slot, kind] of kinds.entries()) putRecord(bytes, offsetOf(slot), kind);
  return bytes;
}

/** The slots of the records that are found. A damaged one has a question mark. */
function found(bytes: Uint8Array, number = NUMBER): string {
  return [...recordsOf(bytes, number, digest)]
    .map(({ from, isSound }) => `${(from - HEADER_BYTES) / RECORD_BYTES}${isSound ? "" : "?"}`)
    .join(" ");
}

test("the search continues behind a hole, and reports a damaged record only directly after another", () => {
  const bytes = segmentOf(Entry, Entry, Entry, Entry, HardState);
  assert.equal(found(bytes), "0 1 2 3 4");
  for (const slot of [1, 3]) bytes[offsetOf(slot) + FRAME_BYTES] = 1;
  assert.equal(found(bytes), "0 1? 2 3? 4");
  bytes.fill(0, offsetOf(2), offsetOf(3));
  assert.equal(found(bytes), "0 1? 4");
});

test("a record that is cut off, or belongs to another file, is not found", () => {
  const bytes = segmentOf(Entry, Entry);
  assert.equal(found(bytes.subarray(0, offsetOf(2))), "0 1");
  assert.equal(found(bytes.subarray(0, offsetOf(2) - 1)), "0");
  assert.equal(found(bytes, NUMBER + 1), "");
});

test("nothing behind the seal is a record, even if the seal's body is damaged", () => {
  const bytes = segmentOf(Entry, Seal, Entry);
  assert.equal(found(bytes), "0 1");
  bytes[offsetOf(1) + FRAME_BYTES] = 1;
  assert.equal(found(bytes), "0 1?");
});

test("a value that looks like a record is not taken for one when its entry is damaged", () => {
  const bytes = segmentOf();
  putRecord(bytes, offsetOf(1), HardState);
  putRecord(bytes, offsetOf(0), Entry, 3 * RECORD_BYTES);
  putRecord(bytes, offsetOf(3), Entry);
  bytes[offsetOf(0) + FRAME_BYTES] = 1;
  assert.equal(found(bytes), "0? 3");
});

test("the search pauses in a long hole, and finds a record that crosses the end of a slice", () => {
  const bytes = new Uint8Array(3 * SLICE_BYTES);
  putRecord(bytes, HEADER_BYTES + 2 * SLICE_BYTES - 1, Entry);
  assert.deepEqual(
    [...searchSegment(bytes, NUMBER, digest)].map(({ length }) => length),
    [0, 1, 0],
  );
});
