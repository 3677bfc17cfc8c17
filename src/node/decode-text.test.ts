// Goal: a file gives the same text in each encoding that editors and PowerShell save with a byte order mark.
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeText } from "./decode-text.ts";

test("a byte order mark names the encoding, and is no part of the text", () => {
  const text = "name: é😀\r\n";
  const wide = (): Buffer => Buffer.from(`\ufeff${text}`, "utf16le");
  for (const bytes of [Buffer.from(text), Buffer.from(`\ufeff${text}`), wide(), wide().swap16()])
    assert.equal(decodeText(bytes), text);
  assert.equal(decodeText(Buffer.from("é", "latin1")), "\ufffd");
});
