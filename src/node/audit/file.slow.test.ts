// Goal: the audit file loses lines only if it says how many, and never blocks. Method: real files, a pipe that nobody
// reads, and a file that cannot grow.
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import {
  createReadStream,
  existsSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { gunzipSync } from "node:zlib";
import { parseLine } from "../../service/audit/line.ts";
import type { RotationConfig } from "../logger/rotation.ts";
import { moduleUrl } from "../process/module-url.ts";
import { temporaryDirectory } from "../testing/temporary-directory.ts";
import { AuditFile } from "./file.ts";

const ROTATION = { sizeBytesMax: 1 << 30, backupsMax: 0, ageDaysMax: 0, compress: false, localTime: false };
const LINUX = { skip: process.platform !== "linux" };

async function start(path: string, rotation: Partial<RotationConfig> = {}) {
  const warnings: string[] = [];
  const logger = { warn: (message: string) => void warnings.push(message) };
  const file = await AuditFile.open({ path, member: "a", rotation: { ...ROTATION, ...rotation }, logger });
  let count = 0;
  const write = (lines: number, padding = ""): void => {
    for (let i = 0; i < lines; i++) {
      const bytes = Buffer.from(`,"method":"Put${padding}","result":"OK","revision":${++count}`);
      file.write({ bytes, length: bytes.length });
    }
  };
  const settled = async (): Promise<void> => {
    while (file.counts.written + file.counts.dropped < count) await turn();
  };
  return { file, write, settled, warnings };
}

/** The revision of each line, and the negative size of each gap. */
function numbers(text: string): unknown[] {
  return text
    .split("\n")
    .slice(0, -1)
    .map(parseLine)
    .map((line) =>
      typeof line !== "object" || "event" in line ? line : "dropped" in line ? -line.dropped : line.revision,
    );
}

test("files are rotated, compressed and deleted", async () => {
  for (const compress of [false, true]) {
    const directory = temporaryDirectory();
    const path = join(directory, "logs/audit.log");
    const { file, write, settled } = await start(path, { sizeBytesMax: 25_000, backupsMax: 2, compress });
    for (let batch = 0; batch < 10; batch++) {
      write(100);
      await settled();
    }
    await file.close();
    const names = readdirSync(join(directory, "logs")).sort();
    assert.deepEqual(
      names.map((name) => name.endsWith(".gz")),
      [compress, compress, false],
    );
    const read = (name: string): Buffer =>
      (name.endsWith(".gz") ? gunzipSync : Buffer.from)(readFileSync(join(directory, "logs", name)));
    assert.deepEqual(
      numbers(names.map(read).join("")),
      Array.from({ length: 600 }, (_, i) => 401 + i),
    );
  }
});

test("a line that a crash has cut off stays apart, and another program may rotate the file", async () => {
  const path = join(temporaryDirectory(), "audit.log");
  writeFileSync(path, '{"time":"2026');
  const { file, write, settled } = await start(path);
  write(1);
  await settled();
  renameSync(path, `${path}.1`);
  while (!existsSync(path)) {
    write(1);
    await settled();
  }
  await file.close();
  const all = numbers(readFileSync(`${path}.1`, "utf8") + readFileSync(path, "utf8"));
  assert.deepEqual(all, ["damaged", ...Array.from({ length: file.counts.written }, (_, i) => i + 1)]);
});

test("a full disk drops lines, and their number is written once there is space", LINUX, async () => {
  const path = join(temporaryDirectory(), "audit.log");
  symlinkSync("/dev/full", path);
  const { file, write, settled, warnings } = await start(path);
  write(7);
  await settled();
  rmSync(path);
  write(1);
  const awake = setInterval(() => {}, 1000);
  await settled();
  clearInterval(awake);
  await file.close();
  assert.deepEqual(numbers(readFileSync(path, "utf8")), [-7, 8]);
  assert.deepEqual(
    [file.counts, warnings],
    [{ written: 1, dropped: 7 }, ["dropping lines of the audit log"]],
  );
});

test("a write that is cut off counts exactly the lines that are missing", LINUX, () => {
  const path = join(temporaryDirectory(), "audit.log");
  const script = `import { AuditFile } from ${JSON.stringify(moduleUrl("./file.ts", import.meta.url).href)};
    process.on("SIGXFSZ", () => {});
    const file = await AuditFile.open({ path: ${JSON.stringify(path)}, member: "a", rotation: ${JSON.stringify(ROTATION)}, logger: { warn() {} } });
    for (let i = 1; i <= 100; i++) file.write({ bytes: Buffer.from(',"revision":' + (100 + i)), length: 15 });
    await file.close();
    console.log(JSON.stringify(file.counts));`;
  const args = ["-c", 'ulimit -f 2; exec "$@"', "sh", process.execPath, "--input-type=module", "-e", script];
  const counts = JSON.parse(spawnSync("sh", args, { encoding: "utf8", env: {} }).stdout);
  const { length } = numbers(readFileSync(path, "utf8"));
  assert.ok(length > 0 && length < 100);
  assert.deepEqual(counts, { written: length, dropped: 100 - length });
});

test("a stalled output holds a bounded number of lines, and the gap follows them", LINUX, async () => {
  const path = join(temporaryDirectory(), "pipe");
  execFileSync("mkfifo", [path]);
  const reader = await open(path, "r+");
  const { file, write } = await start(path);
  const padding = "x".repeat(10_000);
  for (let batch = 0; batch < 10; batch++) {
    write(100, padding);
    await turn();
  }
  const { dropped } = file.counts;
  assert.ok(dropped > 100 && dropped < 200, `${dropped}`);
  let text = "";
  for await (const chunk of createReadStream(path, "latin1")) {
    text += chunk;
    if (/"since":"[^"]*"}\n$/.test(text.slice(-100))) break;
  }
  await reader.close();
  await file.close();
  assert.deepEqual(numbers(text), [...Array.from({ length: 1000 - dropped }, (_, i) => i + 1), -dropped]);
});

test("after the clock was set back, a rotation still deletes the oldest file", async () => {
  const directory = temporaryDirectory({ "audit-2999-01-01T00-00-00.000.log": "oldest\n" });
  const { file, write, settled } = await start(join(directory, "audit.log"), {
    sizeBytesMax: 1,
    backupsMax: 1,
  });
  for (let i = 0; i < 3; i++) {
    write(1);
    await settled();
  }
  await file.close();
  const texts = readdirSync(directory)
    .sort()
    .map((name) => readFileSync(join(directory, name), "latin1"));
  assert.deepEqual(numbers(texts.join("")), [2, 3]);
});
