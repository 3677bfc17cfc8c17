// Goal: memory that is no longer used goes back to the system, on this version of Node. Method: mock timers show the
// schedule, and child processes make garbage and report their own size.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { CAN_TRIM, releaseMemoryRegularly } from "./release-memory.ts";

/** Returns what the script prints. Anything on stderr would end up in a member's log. */
function run(flags: readonly string[], script: string): string {
  const module = JSON.stringify(import.meta.url.replace(".test.", "."));
  const code = `import { startCollection, trimAllocator } from ${module};\n${script}`;
  const { stdout, stderr } = spawnSync(process.execPath, [...flags, "--input-type=module", "-e", code], {
    encoding: "utf8",
    timeout: 100_000,
  });
  assert.equal(stderr, "");
  return stdout;
}

test("each collection is followed by a trim, and a large heap is collected less often", (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const calls = [20, 1280].map((mib) => {
    const log: string[] = [];
    releaseMemoryRegularly({
      heapBytes: () => mib << 20,
      startCollection: () => void log.push("collect "),
      trimAllocator: () => void log.push("trim "),
    });
    return log;
  });
  for (let second = 0; second < 900; second++) t.mock.timers.tick(1000);
  assert.match(calls[0]!.join(""), /^(collect trim ){10,14}(collect )?$/);
  assert.equal(calls[1]!.join(""), "collect trim ");
});

test("a collection runs in the background, and shrinks a heap that no longer grows", () => {
  const output = run(
    ["--trace-gc", "--no-memory-reducer", "--expose-gc"],
    `import { getHeapStatistics } from "node:v8";
    const size = () => getHeapStatistics().total_physical_size >> 20;
    globalThis.burst = Array.from({ length: 50_000 }, () => new Array(128).fill(0));
    gc();
    gc();
    const before = size();
    globalThis.burst = undefined;
    startCollection();
    const poll = setInterval(() => {
      if (size() > 20) return;
      clearInterval(poll);
      console.log("shrunk from", before);
    }, 20);`,
  );
  assert.ok(Number(/shrunk from (\d+)/.exec(output)?.[1]) >= 50, output);
  assert.match(output, /Mark-Compact \(reduce\).*steps since start of marking/);
});

test("a trim returns the free pages between live buffers where it can, and never changes those", () => {
  const output = run(
    ["--expose-gc", "--no-concurrent-array-buffer-sweeping"],
    `const kept = Array.from({ length: 2000 }, () => Buffer.alloc(32 << 10, 7));
    gc();
    for (const i of kept.keys()) if (i % 20 !== 19) delete kept[i];
    gc();
    const before = process.memoryUsage.rss();
    trimAllocator();
    trimAllocator();
    console.log(JSON.stringify({
      released: (before - process.memoryUsage.rss()) >> 20,
      intact: kept.filter((buffer) => buffer.equals(Buffer.alloc(32 << 10, 7))).length,
      hasGlibc: Number("glibcVersionRuntime" in process.report.getReport().header),
    }));`,
  );
  const { released, intact, hasGlibc } = JSON.parse(output);
  assert.equal(intact, 100);
  if (CAN_TRIM && hasGlibc) assert.ok(released >= 40, `${released} of 59 MiB`);
});
