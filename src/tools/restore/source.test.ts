// Goal: a snapshot file is used only if its checksum and its pages are sound, also in gzip, and a backup's newest point
// only if no loss is suspected. Method: one file, with a changed value, without its checksum, and with a damaged page; and a
// backup in memory.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { addPin } from "../backup/pins.ts";
import { NEWEST } from "../backup/testing/generated-store.ts";
import { MemoryBackup } from "../backup/testing/memory-cluster.ts";
import { snapshotOf } from "../backup/testing/model.ts";
import { History } from "../host/testing/history.ts";
import { pointOf } from "./backup-source.ts";
import { withSnapshotFile } from "./source.ts";

const PAGE_BYTES = 4096;
const XZ_HEADER = Buffer.from([0xfd, 0x37, 0x7a, 0x58, 0x5a, 0]);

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
    [Buffer.concat([XZ_HEADER, sound]), true, /is compressed or an archive/],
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

test("after a suspected data loss, a backup is restored only to a point that the operator names", async (t) => {
  const backup = new MemoryBackup(t);
  backup.cluster.write({ key: "key", value: "" });
  await backup.once();
  const catalog = await backup.catalog();
  const { revision, full } = await pointOf(catalog, NEWEST);
  await addPin(catalog, { timeline: full.timeline, revision, until: revision, reason: "a test" }, 1);
  await assert.rejects(async () => pointOf(catalog, NEWEST), /after a suspected data loss/);
  for (const wish of [{ timeline: full.timeline }, { full: full.number }, { revision }])
    assert.equal((await pointOf(catalog, { ...NEWEST, ...wish })).revision, revision);
});
