// Goal: a snapshot file is used only if its checksum and its pages are sound, also in gzip. Method: one file, with a changed
// value, without its checksum, and with a damaged page.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { snapshotOf } from "../backup/testing/model.ts";
import { History } from "../host/testing/history.ts";
import { withSnapshotFile } from "./source.ts";

const PAGE_BYTES = 4096;

test("a damaged snapshot is refused, and --skip-hash-check excuses only its checksum", async () => {
  const history = new History();
  history.write({ key: "key", value: "the value".padEnd(PAGE_BYTES / 2) });
  const sound = snapshotOf(history);
  const value = sound.indexOf("the value");
  const flipped = (at: number): Buffer => Buffer.from(sound).fill(sound[at]! ^ 1, at, at + 1);
  // A page begins with its number.
  const [wrongValue, wrongPage] = [flipped(value), flipped(value - (value % PAGE_BYTES))];
  const path = join(temporaryDirectory(), "snapshot");
  for (const [bytes, skipsHashCheck, expected] of [
    [sound, false, /^used$/],
    [wrongValue, false, /expected sha256/],
    [sound.subarray(0, -32), false, /missing hash/],
    [sound.subarray(0, -32), true, /^used$/],
    [wrongPage, true, /is damaged: /],
    [gzipSync(sound), false, /^used$/],
    [gzipSync(wrongValue), false, /does not end in a valid hash/],
    [gzipSync(wrongValue), true, /^used$/],
    [gzipSync(wrongPage), true, /is damaged: /],
    [gzipSync(sound).subarray(0, -1), true, /is damaged: unexpected end of file/],
  ] as const) {
    writeFileSync(path, bytes);
    let outcome = "";
    await withSnapshotFile(path, skipsHashCheck, async () => {
      outcome += "used";
    }).catch((error: unknown) => {
      outcome += error;
    });
    assert.match(outcome, expected);
  }
});
