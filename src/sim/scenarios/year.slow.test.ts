// Goal: files, descriptors, memory, the work of a restart and the bytes written per request follow the data, and not the
// member's age. Method: one real member runs on the simulated disk and clock, and is never restarted; a restart is
// measured on a copy of its files. The last quarter of its life is compared with the second.
//
// A day is one burst of writes and a compaction, after which the clock jumps to the next day. With --long there are 364
// days of 4 MB, with the real file sizes. The short form has 64 days of 375 kB, with segments of 256 KiB.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { LOG_LIMITS } from "../../storage/log/disk-budget.ts";
import {
  decodeRangeResponse,
  encodeCompactionRequest,
  encodeDeleteRangeRequest,
  encodeLeaseGrantRequest,
  encodeLeaseRevokeRequest,
  encodePutRequest,
  encodeRangeRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { deleteRequest, putRequest, rangeRequest } from "../client.ts";
import { SeededRandom } from "../random.ts";
import { Serving } from "../testing/member.ts";

const IS_LONG_FORM = process.argv.includes("--long");
const DAY_MILLIS = 86_400_000;
const QUARTER_DAYS = IS_LONG_FORM ? 91 : 16;
const RESTART_DAYS = IS_LONG_FORM ? 7 : 2;
const DAY_PUTS = IS_LONG_FORM ? 20 : 10;
const PUT_BYTES = IS_LONG_FORM ? 200_000 : 1_200_000;
const SCALE = IS_LONG_FORM ? 1 : 1 / 32;
const SEGMENT_BYTES = SCALE * (8 << 20);
const SHORT_LIMITS = {
  ...LOG_LIMITS,
  segmentBytesFirst: SEGMENT_BYTES,
  segmentBytesMax: SEGMENT_BYTES,
  reserveBytes: SEGMENT_BYTES,
  catchUpBytesMax: SEGMENT_BYTES,
  reclaimSlackBytes: SEGMENT_BYTES,
  cacheBytesMax: SEGMENT_BYTES,
};

setFlagsFromString("--expose-gc");
const collectGarbage = runInNewContext("gc") as () => void;

class Life {
  readonly counts = { readBytes: 0, writtenBytes: 0, openFiles: 0 };
  readonly serving = new Serving({}, undefined, {
    logLimits: IS_LONG_FORM ? LOG_LIMITS : SHORT_LIMITS,
    diskCounts: this.counts,
  });
  readonly random = new SeededRandom(1);
  /** The keys that must exist. Each value repeats the text `fill`. */
  readonly expected = new Map<string, { readonly fill: string; readonly bytes: number }>();
  requests = 0;
  day = 0;

  async call(method: string, request: Uint8Array): Promise<void> {
    this.requests++;
    assert.equal(await this.serving.call(method, request, () => "done"), "done", method);
  }

  put(key: string, fullBytes: number, lease = 0n): Promise<void> {
    const [fill, bytes] = [`${this.requests} `, Math.ceil(SCALE * fullBytes)];
    this.expected.set(key, { fill, bytes });
    const request = { ...putRequest(key, "", { lease }), value: Buffer.alloc(bytes, fill) };
    return this.call("KV/Put", encodePutRequest(request));
  }

  async endDay(): Promise<void> {
    const { serving } = this;
    const revision = serving.machine.member.replica.store.currentRevision;
    await this.call("KV/Compact", encodeCompactionRequest({ revision, physical: true }));
    await serving.pass(6000);
    serving.machine.pause();
    await serving.pass(++this.day * DAY_MILLIS - serving.clock.now());
    serving.machine.resume();
  }

  /** Starts a copy, as after kill -9, and checks all its values. Returns the work of the start. */
  async restartCopy(): Promise<{ restartOperations: number; restartBytes: number }> {
    const { serving: copy, counts } = new Life();
    const { disk } = copy.machine;
    for (const [path, { data, size }] of this.serving.machine.disk.inodes)
      disk.place(path, data.subarray(0, size));
    await copy.boot();
    const work = { restartOperations: disk.operations, restartBytes: counts.readBytes };
    const all = await copy.call(
      "KV/Range",
      encodeRangeRequest(rangeRequest("\0", "\0")),
      decodeRangeResponse,
    );
    assert.ok("kvs" in all);
    assert.equal(all.kvs.length, this.expected.size);
    for (const { key, value } of all.kvs) {
      const { fill, bytes } = this.expected.get(Buffer.from(key).toString())!;
      assert.ok(Buffer.alloc(bytes, fill).equals(value));
    }
    copy.machine.kill();
    return work;
  }
}

type Workload = (life: Life) => Promise<void>;

const WORKLOADS: Readonly<Record<string, Workload>> = {
  "a few lasting keys among many overwritten ones": async (life) => {
    for (let n = 0; n < DAY_PUTS; n++) {
      await life.put(`busy/${n % 4}`, PUT_BYTES);
      if (n % 10 === 0) await life.put(`lasting/${life.day}/${n}`, 2000);
    }
  },
  "keys with new names, which end with their lease on the next day": async (life) => {
    const id = BigInt(life.day + 1);
    await life.call("Lease/LeaseGrant", encodeLeaseGrantRequest({ id, ttl: (3 * DAY_MILLIS) / 1000 }));
    life.expected.clear();
    for (let n = 0; n < DAY_PUTS; n++) await life.put(`events/${life.day}/${n}`, PUT_BYTES, id);
    if (id > 1n) await life.call("Lease/LeaseRevoke", encodeLeaseRevokeRequest({ id: id - 1n }));
  },
  "a fixed set of objects, which are replaced after hours or after months": async (life) => {
    const objects = 400;
    if (life.day === 0) for (let n = 0; n < objects; n++) await life.put(`objects/${n}`, 20_000);
    for (let n = 0; n < DAY_PUTS; n++) {
      await life.put(`busy/${n % 4}`, PUT_BYTES);
      if (n % 5 !== 0) continue;
      const key = `objects/${Math.floor(objects ** (life.random.below(10_000) / 10_000))}`;
      await life.call("KV/DeleteRange", encodeDeleteRangeRequest(deleteRequest(key)));
      await life.put(key, 20_000);
    }
  },
};

/** Files and restarts are averaged over the quarter, because they rise and fall with each reclaim. */
async function liveQuarter(life: Life, workload: Workload) {
  const { disk, member } = life.serving.machine;
  const [written, requests] = [life.counts.writtenBytes, life.requests];
  const mean = { files: 0, descriptors: 0, restartOperations: 0, restartBytes: 0 };
  for (let day = 0; day < QUARTER_DAYS; day++) {
    await workload(life);
    await life.endDay();
    mean.files += disk.inodes.size / QUARTER_DAYS;
    mean.descriptors += life.counts.openFiles / QUARTER_DAYS;
    if (day % RESTART_DAYS !== 0) continue;
    const work = await life.restartCopy();
    for (const name of ["restartOperations", "restartBytes"] as const)
      mean[name] += (work[name] * RESTART_DAYS) / QUARTER_DAYS;
  }
  // The simulated disk keeps a deleted file in memory until its directory is synced.
  await disk.syncDirectory("/data/member/cairn");
  // The second collection waits until the buffers that the first has found are freed.
  collectGarbage();
  collectGarbage();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return {
    liveBytes: member.replica.store.liveBytes,
    ...mean,
    memoryBytes:
      heapUsed + arrayBuffers - [...disk.inodes.values()].reduce((sum, inode) => sum + inode.memoryBytes, 0),
    writtenPerRequest: (life.counts.writtenBytes - written) / (life.requests - requests),
  };
}

for (const [name, workload] of Object.entries(WORKLOADS)) {
  test(`nothing grows with age under ${name}`, async (t) => {
    const life = new Life();
    await life.serving.boot();
    const quarters = [];
    while (quarters.length < 4) {
      const figures = await liveQuarter(life, workload);
      quarters.push(figures);
      t.diagnostic(
        Object.entries(figures)
          .map(([what, value]) => `${what} ${Math.round(value)}`)
          .join(", "),
      );
    }
    const [young, old] = [quarters[1]!, quarters[3]!];
    const allowed = {
      files: young.files + 8,
      descriptors: young.descriptors + 4,
      restartOperations: 1.25 * young.restartOperations,
      restartBytes: 1.25 * young.restartBytes,
      // The short form shares its process with other tests.
      memoryBytes: young.memoryBytes + (IS_LONG_FORM ? 2 << 20 : 16 << 20),
      writtenPerRequest: 1.05 * young.writtenPerRequest,
    };
    for (const what of Object.keys(allowed) as (keyof typeof allowed)[])
      assert.ok(old[what] <= allowed[what], `${what} has grown from ${young[what]} to ${old[what]}`);
  });
}
