// Goal: the alarms and metrics of a running backup say what is wrong, and clear again. Method: its health and its check
// of a store in memory, in virtual time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep, systemClock } from "../../../client/clock.ts";
import { SeededRandom } from "../../../sim/random.ts";
import { eventually, useVirtualTime } from "../../host/testing/virtual-time.ts";
import { StoreLostData } from "../errors.ts";
import { StoreError } from "../store/store.ts";
import { GeneratedStore } from "../testing/generated-store.ts";
import { MemoryStore } from "../testing/memory-store.ts";
import { Health } from "./health.ts";
import { StoreCheck } from "./store-check.ts";

function newHealth(lines: string[] = []): Health {
  const print = (line: string) => lines.push(line);
  return new Health({ print, flushMillis: 2000, proveMillis: 7000, once: false, wallTime: () => 0 });
}

test("an alarm is printed once a minute until it clears, and the metrics show it and the recovery point", async (t) => {
  useVirtualTime(t);
  const lines: string[] = [];
  const health = Object.assign(newHealth(lines), {
    hasFullSnapshot: true,
    timeline: 3,
    fullSnapshotTime: 4000,
    provenTime: 5000,
  });
  health.shipped(9, systemClock.now());
  health.shipped(9, -Infinity);
  const seen = [];
  for (const millis of [0, 59_000, 2000, 2000]) {
    await sleep(millis);
    health.failed("store", new Error("full"));
    seen.push(`${lines.length} printed, ${health.problems.length} problems`);
  }
  assert.deepEqual(seen, [
    "1 printed, 1 problems",
    "1 printed, 1 problems",
    "2 printed, 1 problems",
    "2 printed, 2 problems",
  ]);
  const gauges: Record<string, number> = {};
  const observed = (_kind: string, name: string, _help: string, read: () => number, { part = "" }) =>
    read() > 0 && Object.assign(gauges, { [part || name.replace("cairn_backup_", "")]: Math.round(read()) });
  health.register({ observed } as never);
  assert.deepEqual(gauges, {
    ...{ recovery_point_age_seconds: 63, recovery_point_revision: 9, timeline: 3, store: 1 },
    ...{ last_full_snapshot_timestamp_seconds: 4, last_verified_timestamp_seconds: 5 },
    ...{ flush_interval_seconds: 2, verify_interval_seconds: 7 },
  });
  health.passed("store");
  assert.equal(health.fails("store"), false);
});

test("a store that has lost an object ends the timeline, however large it is, and one that fails does not", async (t) => {
  useVirtualTime(t);
  const generated = await new GeneratedStore(new SeededRandom(1)).grow(1);
  const [timeline, full] = [(await generated.catalog()).records.timelines[0]!, generated.fullSnapshots[0]!];
  const foreign = Buffer.from(JSON.stringify({ ...timeline, origin: "another" }));
  for (const [others, expected, change] of [
    [0, /has the wrong size/, (objects) => objects.set(full.snapshot, Buffer.of(1))],
    [0, /belongs to another backup/, (objects) => objects.set("timelines/000001", foreign)],
    [2000, /^\D+log.* is missing/, (objects) => objects.delete(generated.store.names("log")[0]!)],
  ] as [number, RegExp, (objects: Map<string, Buffer>) => unknown][]) {
    const [store, health] = [new MemoryStore(generated.store.objects), newHealth()];
    const [listed, list] = [await store.list(), store.list];
    store.list = () => Promise.reject(new StoreError("failed", "down"));
    const check = new StoreCheck(
      store.repository,
      { timeline, full, neededDeltas: [2] } as never,
      {} as never,
      health,
    );
    const ended = check.run(1000, t.signal).catch((error: unknown) => error);
    await eventually(() => health.fails("contents"));
    // The listing of the large store is outdated, so only the reads between listings find its loss.
    const large = [...listed, ...Array.from({ length: others }, (_, at) => ({ name: `${at}`, size: 1 }))];
    store.list = others > 0 ? async () => large : list;
    await eventually(() => !health.fails("contents"));
    change(store.objects);
    const error = await ended;
    assert.ok(error instanceof StoreLostData && expected.test(error.message), `${error}`);
  }
});
