// Goal: console.log shows the key and the value of an entry as text, wherever the entry is.
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import type { KeyValue } from "../wire/generated/mvccpb.ts";
import { Entry, putEvent } from "./entry.ts";

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const entry = (key: Uint8Array, value: Uint8Array): Entry =>
  new Entry({ key, value, createRevision: 2, modRevision: 3, version: 2, lease: 0n } as KeyValue);
const shown = (value: unknown): string => inspect(value).replace(/\s+/g, " ");

const GREETING = entry(bytes("greeting"), bytes("héllo"));
const TEXT =
  "Entry { key: 'greeting', value: Uint8Array(6) 'héllo', createRevision: 2, modRevision: 3, version: 2, lease: 0n }";

test("an entry is shown as text, also inside a result or an event", () => {
  assert.equal(shown(GREETING), TEXT);
  assert.equal(shown({ previous: [GREETING] }), `{ previous: [ ${TEXT} ] }`);
  assert.ok(shown(putEvent(GREETING)).includes(`entry: ${TEXT}`));
});

test("bytes that are not text are shown in hexadecimal, and control characters are escaped", () => {
  const binary = Uint8Array.of(0xff, 1);
  assert.match(shown(entry(binary, binary)), /keyBytes: <Buffer ff 01>, value: <Buffer ff 01>/);
  assert.match(shown(entry(bytes("a"), bytes("\u001b[2J"))), /'\\x1B\[2J'/);
});
