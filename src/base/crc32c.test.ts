// Goal: checksums are CRC-32C for every length, and can be chained. Method: published vectors, and a
// bit-by-bit implementation as the reference.
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { utf8ToBytes } from "./bytes.ts";
import { crc32c, crc32cRange } from "./crc32c.ts";
import { newFoldingCrc32c } from "./crc32c-fold.ts";
import { slowCrc32c } from "./testing/slow-crc32c.ts";

test("checksums match the published test vectors", () => {
  assert.equal(crc32c(utf8ToBytes("123456789")), 0xe3069283);
  assert.equal(crc32c(new Uint8Array(32)), 0x8a9136aa);
  assert.equal(crc32c(new Uint8Array(32).fill(255)), 0x62a8ab43);
  assert.equal(crc32c(new Uint8Array(0)), 0);
});

test("long inputs have the right checksum at any alignment", () => {
  const bytes = Uint8Array.from({ length: 20_000 }, (_, i) => Math.imul(i, 0x9e3779b1) >>> 24);
  for (const length of [47, 48, 49, 300, 8191, 8192, 8193, 8240, 19_000])
    for (const at of [0, 1, 7])
      assert.equal(crc32cRange(bytes, at, at + length), slowCrc32c(bytes.subarray(at, at + length)));
});

test("chained checksums of two parts equal the checksum of the whole", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 300 }), fc.nat(300), (bytes, at) => {
      const cut = Math.min(at, bytes.length);
      const whole = slowCrc32c(bytes);
      assert.equal(crc32c(bytes), whole);
      assert.equal(crc32c(bytes.subarray(cut), crc32c(bytes.subarray(0, cut))), whole);
      assert.equal(crc32cRange(bytes, cut, bytes.length, crc32cRange(bytes, 0, cut)), whole);
    }),
  );
});

test("folding gives the same checksum for any length, alignment and seed", () => {
  const bytes = Uint8Array.from({ length: 20_000 }, (_, i) => Math.imul(i, 0x9e3779b1) >>> 24);
  const folding = newFoldingCrc32c();
  for (const length of [0, 767, 768, 775, 776, 3500, 8192, 8193, 8959, 8960, 19_000])
    for (const at of [0, 1, 7]) {
      const seed = crc32cRange(bytes, 0, at);
      assert.equal(folding(bytes, at, at + length, seed), slowCrc32c(bytes.subarray(0, at + length)));
    }
});
