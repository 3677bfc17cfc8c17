// Goal: freed large buffers leave the process, even if live ones lie between them. Method: a child process.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";

const MODULE = import.meta.url.replace(".slow.test", "");

test("large buffers return to the kernel, and nothing is printed", (t) => {
  const script = `
    import { mapLargeBuffers } from ${JSON.stringify(MODULE)};
    if (!mapLargeBuffers()) process.exit(3);
    // By default, this raises glibc's threshold.
    Buffer.alloc(8 << 20, 1);
    gc();
    const buffers = Array.from({ length: 128 }, () => Buffer.alloc(1 << 20, 1));
    const before = process.memoryUsage.rss();
    for (let i = 0; i < buffers.length; i += 2) buffers[i] = undefined;
    gc();
    console.log((before - process.memoryUsage.rss()) >> 20, buffers.length);`;
  const flags = ["--expose-gc", "--no-concurrent-array-buffer-sweeping", "--input-type=module"];
  const { status, stdout, stderr } = spawnSync(process.execPath, [...flags, "-e", script], {
    encoding: "utf8",
  });
  if (status === 3) return t.skip("needs glibc and node:ffi");
  assert.equal(stderr, "");
  assert.ok(Number.parseInt(stdout, 10) > 48, stdout);
});
