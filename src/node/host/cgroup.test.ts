// Goal: the limits of a cgroup include those of its parents, and its usage excludes reclaimable caches. Method: the files
// of both versions in a directory.
import assert from "node:assert/strict";
import { test } from "node:test";
import { temporaryDirectory, writeFiles } from "../testing/temporary-directory.ts";
import { Cgroup } from "./cgroup.ts";

const [V2, V1] = ["0::/pod/member\n", "5:memory:/pod/member\n3:cpu,cpuacct:/pod/member\n0::/\n"];
const V1_NO_LIMIT = "9223372036854771712\n";

function cgroupOf(membership: string, files: Record<string, string>, root = temporaryDirectory()): Cgroup {
  writeFiles(root, { "proc/1/cgroup": membership });
  writeFiles(`${root}/sys/fs/cgroup`, files);
  return new Cgroup(1, root);
}

test("the lowest memory limit of a cgroup and its parents counts, as it is at each call", () => {
  const root = temporaryDirectory();
  const group = cgroupOf(V2, { "pod/member/memory.max": "max\n" }, root);
  assert.equal(group.memoryLimit(), Number.POSITIVE_INFINITY);
  writeFiles(root, { "sys/fs/cgroup/pod/memory.max": "5000\n" });
  assert.equal(group.memoryLimit(), 5000);
  writeFiles(root, { "sys/fs/cgroup/pod/member/memory.high": "4000\n" });
  assert.equal(group.memoryLimit(), 4000);
});

test("a parent's limit is found if the controller is not enabled below it, or if a container hides the parent", () => {
  assert.equal(cgroupOf(V2, { "pod/memory.max": "5000\n" }).memoryLimit(), 5000);
  const container = {
    "memory/memory.limit_in_bytes": V1_NO_LIMIT,
    "memory/memory.stat": "hierarchical_memory_limit 3000\n",
  };
  assert.equal(cgroupOf(V1, container).memoryLimit(), 3000);
});

test("the lowest CPU limit counts", () => {
  assert.equal(
    cgroupOf(V2, { "pod/cpu.max": "10000 100000\n", "pod/member/cpu.max": "max 100000\n" }).cpuLimit(),
    0.1,
  );
  const first = (quota: number) =>
    cgroupOf(V1, {
      "cpu/pod/cpu.cfs_quota_us": `${quota}\n`,
      "cpu/pod/cpu.cfs_period_us": "100000\n",
    }).cpuLimit();
  assert.deepEqual([first(50_000), first(-1)], [0.5, Number.POSITIVE_INFINITY]);
});

test("page cache that fills the limit is not in use, and the usage is that of the cgroup with the limit", () => {
  const second = cgroupOf(V2, {
    "pod/memory.max": "1000\n",
    "pod/memory.current": "990\n",
    "pod/memory.stat": "anon 200\nshmem 50\ninactive_file 300\nactive_file 400\nslab_reclaimable 40\n",
    "pod/member/memory.max": "max\n",
    "pod/member/memory.events": "oom 3\noom_kill 2\n",
    "pod/cpu.max": "10000 100000\n",
    "pod/cpu.stat": "throttled_usec 7\n",
  });
  assert.deepEqual(second.usage(), { memoryBytes: 250, memoryMax: 1000, oomKills: 2, throttledMicros: 7 });
  const first = cgroupOf(V1, {
    "memory/pod/member/memory.limit_in_bytes": V1_NO_LIMIT,
    "memory/pod/member/memory.usage_in_bytes": "990\n",
    "memory/pod/member/memory.stat": "total_inactive_file 300\ntotal_active_file 400\n",
  });
  assert.deepEqual(first.usage(), { memoryBytes: 290, memoryMax: 0, oomKills: 0, throttledMicros: 0 });
});

test("a limit that cannot be read is unknown, not absent", () => {
  assert.equal(new Cgroup(2 ** 30).usage(), undefined);
  assert.equal(cgroupOf("0::/../other\n", { "memory.max": "5000\n" }).memoryLimit(), undefined);
  assert.equal(
    cgroupOf(V2, { "pod/memory.max/unreadable": "", "pod/member/memory.max": "max\n" }).memoryLimit(),
    undefined,
  );
});
