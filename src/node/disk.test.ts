// Goal: the real disk does what the Disk port promises: file modes, complete writes, named errors.
// Method: real files in a temporary directory. disk-lock.slow.test.ts tests who is excluded by a lock.
import assert from "node:assert/strict";
import { readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { nodeDisk } from "./disk.ts";
import { temporaryDirectory } from "./testing/temporary-directory.ts";

const HAS_MODES = process.platform !== "win32";

test("many chunks are written completely, synchronously or not, and can be read back", async () => {
  const path = join(temporaryDirectory(), "file");
  const file = await nodeDisk().open(path, "create");
  const chunks = Array.from({ length: 3000 }, (_, i) => new Uint8Array(1 + (i % 90)).fill(i));
  const whole = Buffer.concat(chunks);
  file.writeSync(chunks, 10);
  await file.write(chunks, 10 + whole.length);
  await file.sync();
  file.fsyncBlocking();
  assert.deepEqual(readFileSync(path).subarray(10), Buffer.concat([whole, whole]));
  const into = new Uint8Array(whole.length + 50);
  assert.equal(await file.read(into, 10 + whole.length), whole.length);
  assert.equal(file.readSync(into, 10 + whole.length), whole.length);
  assert.deepEqual(Buffer.from(into.subarray(0, whole.length)), whole);
  await file.close();
  if (HAS_MODES) assert.equal(statSync(path).mode & 0o777, 0o600);
});

test("allocated space is filled with zeros, and existing data stays", async () => {
  const file = await nodeDisk().open(join(temporaryDirectory(), "file"), "write");
  await file.write([Uint8Array.of(1, 2, 3)], 0);
  await file.allocate(3_000_000);
  assert.equal(file.sizeSync(), 3_000_000);
  const bytes = new Uint8Array(3_000_000);
  await file.read(bytes, 0);
  assert.deepEqual([...bytes.subarray(0, 4)], [1, 2, 3, 0]);
  assert.ok(bytes.subarray(3).every((byte) => byte === 0));
  await file.truncate(2);
  assert.equal(file.sizeSync(), 2);
  await file.close();
});

test("a closed file rejects all operations, because its descriptor may belong to another file", async () => {
  const file = await nodeDisk().open(join(temporaryDirectory(), "file"), "write");
  const late = file.truncate(100);
  await file.close();
  await late;
  await assert.rejects(file.truncate(5), { name: "DiskError", code: "EBADF" });
  assert.throws(() => file.writeSync([Uint8Array.of(1)], 0), { name: "DiskError", code: "EBADF" });
});

test("errors carry the errno name and the path", async () => {
  const disk = nodeDisk();
  const directory = temporaryDirectory();
  const path = join(directory, "file");
  await assert.rejects(disk.open(path, "read"), { name: "DiskError", code: "ENOENT", path });
  await (await disk.open(path, "create")).close();
  await assert.rejects(disk.open(path, "create"), { name: "DiskError", code: "EEXIST", path });
  await assert.rejects(disk.list(join(directory, "none")), { name: "DiskError", code: "ENOENT" });
  assert.equal(await disk.exists(join(path, "below-a-file")), false);
});

test("directories are created privately with their parents, and files can be listed, renamed and deleted", async () => {
  const disk = nodeDisk();
  const directory = join(temporaryDirectory(), "member", "cairn");
  await disk.makeDirectory(directory);
  await disk.makeDirectory(directory);
  if (HAS_MODES) assert.equal(statSync(directory).mode & 0o777, 0o700);
  await (await disk.open(join(directory, "b"), "create")).close();
  await (await disk.open(join(directory, "a"), "create")).close();
  await disk.rename(join(directory, "b"), join(directory, "c"));
  await disk.syncDirectory(directory);
  assert.deepEqual(await disk.list(directory), ["a", "c"]);
  await disk.remove(join(directory, "c"));
  assert.deepEqual(await disk.list(directory), ["a"]);
  assert.ok((await disk.freeBytes(directory)) > 0);
});

test("a lock does not depend on what its file contains", async () => {
  const path = join(temporaryDirectory(), "LOCK");
  for (const content of ["", "1\n", `${process.ppid}`, "\0\xff"]) {
    writeFileSync(path, content, "latin1");
    await (await nodeDisk().lock(path)).unlock();
  }
});
