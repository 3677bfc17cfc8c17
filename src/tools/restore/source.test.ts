// Goal: a snapshot file is used only if its checksum and its pages are sound, also in gzip or zip, and a backup's newest point
// only if no loss is suspected. A point states what it gives up. Method: one file, with a changed value, without its
// checksum, and with a damaged page; small backups; and command lines.
import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { crc32, gzipSync, zstdCompressSync } from "node:zlib";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { addPin } from "../backup/pins.ts";
import { runLine, storeDirectory } from "../backup/testing/command-line.ts";
import { NEWEST } from "../backup/testing/generated-store.ts";
import { MemoryBackup } from "../backup/testing/memory-cluster.ts";
import { snapshotOf } from "../backup/testing/model.ts";
import { History } from "../host/testing/history.ts";
import { zipOf } from "../host/testing/zip-file.ts";
import { backupSource } from "./backup-source.ts";
import { pointOf } from "./chosen-point.ts";
import { ROOT } from "./main.ts";
import { wishOf } from "./point-flags.ts";
import { fileSource, withSnapshotFile } from "./source.ts";

const PAGE_BYTES = 4096;
const XZ_HEADER = Buffer.from([0xfd, 0x37, 0x7a, 0x58, 0x5a, 0]);

test("a damaged snapshot is refused, and --skip-hash-check excuses only its checksum", async () => {
  const history = new History();
  history.write({ key: "key", value: "the value".padEnd(PAGE_BYTES / 2) });
  history.write({ key: "later", value: "" });
  const sound = snapshotOf(history);
  const value = sound.indexOf("the value");
  const flipped = (at: number): Buffer => Buffer.from(sound).fill(sound[at]! ^ 1, at, at + 1);
  // A page begins with its number.
  const [wrongValue, wrongPage] = [flipped(value), flipped(value - (value % PAGE_BYTES))];
  // A key follows its length, and a version follows the tag 0x20.
  const longKey = Buffer.from(sound).fill(0x7f, sound.indexOf("later") - 1, sound.indexOf("later"));
  const wrongVersion = flipped(sound.indexOf(0x20, sound.indexOf("later")) + 1);
  const path = join(temporaryDirectory(), "snapshot");
  for (const [bytes, skipsHashCheck, expected] of [
    [sound, false, /^used$/],
    [wrongValue, false, /expected sha256/],
    [sound.subarray(0, -32), false, /missing hash/],
    [sound.subarray(0, -32), true, /^used$/],
    [wrongPage, true, /is damaged: /],
    [longKey, true, /is damaged: the value of revision 3\/0 is not a valid KeyValue/],
    [wrongVersion, true, /is damaged: .*version/],
    [Buffer.concat([XZ_HEADER, sound]), true, /is compressed or an archive/],
    [zipOf(sound), false, /^used$/],
    [zipOf(sound, { isStored: true }), false, /^used$/],
    [zipOf(sound, { isPiped: true }), false, /^used$/],
    [zipOf(sound, { isZip64: true }), false, /^used$/],
    [zipOf(wrongValue), false, /does not end in a valid hash/],
    [zipOf(sound).subarray(0, -80), true, /is damaged: .*no end of central directory/],
    [zipOf(sound, { crc: crc32(wrongValue) }), true, /is damaged: .*CRC-32/],
    [zipOf(wrongValue, { crc: crc32(sound), isStored: true }), true, /is damaged: .*CRC-32/],
    [zipOf(sound, { isEncrypted: true }), true, /is compressed or an archive. Unpack it/],
    [zipOf(sound, { names: ["a", "b"] }), false, /is compressed or an archive. Unpack it/],
    [zipOf(sound, { names: ["a", "b"], isZip64: true }), false, /is compressed or an archive. Unpack it/],
    [zipOf(sound, { names: ["a", "a"] }), false, /is compressed or an archive. Unpack it/],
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

test("a full snapshot of a backup store is restored as a file", async () => {
  const path = `${temporaryDirectory()}/000001-ab.db.zst`;
  const packed = zstdCompressSync(snapshotOf(new History()));
  const open = (bytes: Buffer) => {
    writeFileSync(path, bytes);
    return withSnapshotFile(path, false, async () => {});
  };
  await open(packed);
  await assert.rejects(open(packed.subarray(0, -9)), /is damaged/);
  await assert.rejects(open(packed.fill(1, 20, 40)), /is damaged/);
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

test("a point of a backup comes with what follows it, and damage after it does not matter", async () => {
  const { path, generated } = await storeDirectory();
  const open = (flags: string) =>
    runLine(ROOT, `restore --store=${path} ${flags}`, (invocation) =>
      backupSource(invocation, wishOf(invocation.flags)).open(async (snapshot) => {
        const { clusterId, highest, loss, onRestored } = snapshot!;
        invocation.output.out(`cluster ${clusterId}, highest ${highest}, loss ${loss !== undefined}`);
        if (loss === undefined) await onRestored!({ clusterId: "d", revision: 900 });
      }),
    );
  assert.match(await open("--time=2020-01-01T00:00:02Z"), /^1 .*could not check the users.* --users earlier/);
  assert.match(
    await open("--time=2020-01-01T00:00:02Z --users=earlier"),
    /^0 Point +revision 2,.*\n.*snapshot 1 and 1 revision.*\nLater +3 newer revisions.*\n.*:03Z revision 3 .*\n( .*\n){0,4}Warning: users.*\ncluster 12, highest 5, loss true$/,
  );
  assert.match(
    await open("--timeline=1"),
    /^0 Point +revision 5,.*\nFrom.*\nUsers +authentication is enabled.*\ncluster 12, highest 5, loss false$/,
  );
  assert.equal((await generated.catalog()).records.restores[0]?.revision, 900);
  generated.time += 5000;
  const [stopped, resumed] = [generated.time - 4000, generated.time + 1000];
  await generated.addDelta(1, { times: [[6, resumed, stopped]] });
  assert.match(await open("--time=2020-01-01T00:00:07Z"), /^0 Point +revision 5,.*highest 900,/s);
  assert.match(
    await open("--time=2020-01-01T00:00:08Z"),
    /^1 .*behind from \S+:07Z until \S+:12Z. Use --revision 5 /,
  );
  rmSync(`${path}/log/000001/0000000000000004`);
  assert.match(await open("--revision=5"), /^1 .*is missing.* Try --revision 3;/);
  assert.match(await open("--revision=3"), /^0 Point +revision 3,.*loss true$/s);
});

test("a file is another source once it has changed, unless the restore itself replaces it", async () => {
  const dataDirectory = temporaryDirectory({ "member/db": "1", db: "1" });
  const idOf = async (name: string) =>
    (await fileSource(`${dataDirectory}/${name}`, false, { dataDirectory } as never)).id;
  for (const name of ["db", "member/db"]) {
    const before = await idOf(name);
    writeFileSync(`${dataDirectory}/${name}`, "12");
    assert.equal((await idOf(name)) === before, name === "member/db");
  }
});

test("a command line needs exactly one source, and no flag of another", async () => {
  for (const [line, expected] of [
    ["--apply", /specify one source/],
    ["file --store=s", /specify one source/],
    ["file --from-member", /specify one source/],
    ["file --revision=2", /--revision needs --store/],
    ["file --keep-later-writes", /needs --from-member/],
    ["--from-member --no-replay", /needs a snapshot FILE/],
    ["--from-member --save-later-keys=k", /needs a snapshot FILE/],
    ["file --bump-revision=0", /always raises/],
    ["file --mark-compacted=false", /always raises/],
  ] as const)
    assert.match(await runLine(ROOT, `restore ${line}`), expected);
});
