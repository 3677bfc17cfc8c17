// Goal: any bytes survive their passage as text, and valid UTF-8 is ordinary text. Method: seeded mixes of both.
import assert from "node:assert/strict";
import { isUtf8 } from "node:buffer";
import { test } from "node:test";
import { SeededRandom } from "../sim/random.ts";
import { hasRawBytes, hasUnknownByte, rawBytesOf, textWithRawBytes } from "./raw-bytes.ts";

/** U+10000 and U+10080 end in the surrogates that stand for bytes. */
const TEXTS = ["a", "é", "\ufeff", "\ufffd", "\u{10000}", "\u{10080}"].map((text) => Buffer.from(text));
const BYTES = [0x80, 0x90, 0xa0, 0xbf, 0xc0, 0xc3, 0xe0, 0xed, 0xf0, 0xf4, 0xff].map((byte) =>
  Buffer.of(byte),
);

test("bytes come back unchanged, and only invalid ones are raw", () => {
  const random = new SeededRandom(1);
  for (let run = 0; run < 5000; run++) {
    const parts = Array.from({ length: random.below(6) }, () => random.pick(random.once(2) ? TEXTS : BYTES));
    const bytes = Buffer.concat(parts);
    const text = textWithRawBytes(bytes);
    assert.deepEqual(Buffer.from(rawBytesOf(text)), bytes);
    assert.deepEqual([hasRawBytes(text), hasUnknownByte(text)], [!isUtf8(bytes), false]);
    if (isUtf8(bytes)) assert.equal(text, bytes.toString());
  }
});
