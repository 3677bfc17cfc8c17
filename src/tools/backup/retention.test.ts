// Goal: a clean-up keeps every restore point in the window, every pin and the periodic snapshots, wherever it is
// interrupted, and keeps nothing else. Method: generated stores in memory, compared with a model of what is promised.
import assert from "node:assert/strict";
import { test } from "node:test";
import { IS_LONG_FORM } from "../../node/testing/fuzz-runs.ts";
import { SeededRandom } from "../../sim/random.ts";
import { forEachSeed } from "../../sim/testing/seeds.ts";
import type { Catalog } from "./catalog.ts";
import { DamageError } from "./errors.ts";
import { deltaName, type FullSnapshot, type Pin, recordName, type Stored } from "./format/records.ts";
import { newestPoint, recordRestore } from "./newest-point.ts";
import { addPin, refuseIfPinned, releasePin } from "./pins.ts";
import { findPoint, highestRevision } from "./point.ts";
import { prune, type Retention, windowOf } from "./retention.ts";
import { statusOf } from "./status.ts";
import { StoreError } from "./store/store.ts";
import { GeneratedStore, NEWEST } from "./testing/generated-store.ts";
import { HOUR, MemoryStore, WORK } from "./testing/memory-store.ts";
import { verify } from "./verify.ts";

const NOTHING: Retention = { windowMillis: 0, hourly: 0, daily: 0, weekly: 0 };

type Full = Stored<FullSnapshot>;

/** Returns the objects that a restore of this revision reads, and throws if one is missing. */
async function objectsFor(catalog: Catalog, timeline: number, revision: number): Promise<string[]> {
  const { full } = await findPoint(catalog, { ...NEWEST, timeline, revision });
  assert.ok(catalog.sizes.has(full.snapshot), `${full.snapshot} is missing`);
  const names = [full.snapshot];
  let reached = full.revision;
  for await (const { first, last } of catalog.log(timeline, full.revision, revision)) {
    names.push(deltaName(timeline, first));
    reached = last;
  }
  assert.ok(reached >= revision);
  return names;
}

/** The last snapshot of each of the newest hours, days and weeks, by the calendar. */
function periodic(existing: readonly Full[], { hourly, daily, weekly }: Retention): Full[] {
  const text = (time: number): string => new Date(time).toISOString();
  const monday = (time: number): number => time - ((new Date(time).getUTCDay() + 6) % 7) * 24 * HOUR;
  const lastOf = (count: number, period: (time: number) => string): Full[] =>
    [...new Map(existing.map((full) => [period(full.time), full])).values()].reverse().slice(0, count);
  return [
    ...lastOf(hourly, (time) => text(time).slice(0, 13)),
    ...lastOf(daily, (time) => text(time).slice(0, 10)),
    ...lastOf(weekly, (time) => text(monday(time)).slice(0, 10)),
  ];
}

async function pinAtRandom(generated: GeneratedStore, random: SeededRandom): Promise<Stored<Pin>[]> {
  const timeline = generated.histories.length;
  const until = generated.history.revision - random.below(2);
  const revision = Math.max(1, until - random.below(6));
  const catalog = await generated.catalog();
  const known = catalog.records.pins.length;
  const pins = await addPin(catalog, { timeline, revision, until, reason: "test" }, generated.time);
  const first = catalog.windowStarts.at(-1)!.revision;
  if (first > until) return pins;
  const pin = catalog.records.pins.find((each) => each.timeline === timeline && each.until === until)!;
  if (catalog.records.pins.length > known) assert.equal(pin.revision, Math.max(first, revision));
  return pins;
}

test("a clean-up keeps exactly the window, the pins and the periodic snapshots, wherever it is interrupted", async () => {
  const seen = { interruptions: 0, oldPins: 0, deletions: 0 };
  await forEachSeed({ short: 6, long: 100 }, async (random) => {
    const generated = new GeneratedStore(random);
    const { store, fullSnapshots, histories } = generated;
    let from = 1;
    for (let round = 0; round < 4; round++) {
      await generated.grow(3);
      const pins = random.once(3) ? (await generated.catalog()).pins : await pinAtRandom(generated, random);
      if (pins.length > 0 && random.once(4))
        await releasePin(await generated.catalog(), pins.shift()!.number);
      await generated.grow(3);
      const [hourly, daily, weekly] = [random.below(3), random.below(3), random.below(3)];
      const retention = { windowMillis: random.pick([0, 1, 8, 60]) * HOUR, hourly, daily, weekly };
      const existing = (await generated.catalog()).records.bases;
      const oldest = fullSnapshots.at(-1)!.time - retention.windowMillis;
      from = Math.max(from, fullSnapshots.findLast(({ time }) => time <= oldest)?.number ?? 1);
      const window = fullSnapshots.slice(from - 1);
      const kept = [
        ...window,
        ...periodic(existing, retention),
        ...pins.map(({ base }) => fullSnapshots[base - 1]!),
      ];
      const ranges = [
        ...kept.map(({ timeline, revision }) => [timeline, revision, revision]),
        ...window.map(({ timeline, revision }) => [timeline, revision, histories[timeline - 1]!.revision]),
        ...pins.map(({ timeline, base, until }) => [timeline, fullSnapshots[base - 1]!.revision, until]),
      ] as [number, number, number][];
      const check = async (): Promise<Catalog> => {
        const { catalog, problems } = await verify(store.repository, WORK);
        assert.deepEqual(problems, []);
        assert.deepEqual(catalog.pins, pins);
        const points = new Set<number>();
        for (const [timeline, first, last] of ranges)
          for (let revision = first; revision <= last; revision++) points.add(timeline * 1000 + revision);
        for (const point of points) await objectsFor(catalog, Math.floor(point / 1000), point % 1000);
        return catalog;
      };

      const before = [...store.names("snapshots"), ...store.names("log")];
      let left = random.below(12);
      store.fault = () => (left-- > 0 ? undefined : left === -1 && random.once(2) ? "after" : "before");
      await prune(await generated.catalog(), retention, WORK).catch((error: unknown) => {
        assert.ok(error instanceof StoreError, String(error));
        seen.interruptions++;
      });
      store.fault = () => undefined;
      const { windows } = (await check()).records;

      // A longer window cannot bring back what a clean-up has begun to delete.
      const windowMillis = windows.at(-1)?.from === from ? Infinity : retention.windowMillis;
      seen.deletions += await prune(await generated.catalog(), { ...retention, windowMillis }, WORK);
      const catalog = await check();
      for (const { timeline, until } of pins.filter(({ base }) => base < from)) {
        const damaged = new MemoryStore(store.objects);
        const name = (await objectsFor(catalog, timeline, until)).at(-1)!;
        damaged.objects.delete(name);
        assert.notDeepEqual((await verify(damaged.repository, WORK)).problems, [], name);
        seen.oldPins++;
      }
      assert.deepEqual(store.names("snapshots"), [...new Set(kept.map(({ snapshot }) => snapshot))].sort());
      for (const [timeline, firsts] of catalog.deltas)
        for (const first of firsts) {
          const { last } = await store.repository.readDelta(timeline, first);
          const isChainEnd = timeline >= window[0]!.timeline && first === firsts.at(-1);
          const isNeeded = ranges.some(
            ([own, after, until]) => own === timeline && first <= until && last > after,
          );
          // Only the oldest timeline of the window is trimmed at its start.
          assert.ok(isNeeded || isChainEnd || timeline > window[0]!.timeline, `${first}`);
        }
      for (const { timeline } of kept) assert.ok(store.objects.has(recordName("timelines", timeline)));
      // A clean-up that had nothing to delete has not moved the window.
      const recorded = catalog.records.windows.at(-1)?.from ?? 1;
      assert.ok(recorded === from || (recorded < from && before.every((name) => store.objects.has(name))));
      from = recorded;
    }
  });
  for (const [what, count] of Object.entries(seen)) assert.ok(count > 0 || IS_LONG_FORM, `no ${what}`);
});

async function threeSnapshots(): Promise<GeneratedStore> {
  const generated = new GeneratedStore(new SeededRandom(1));
  await generated.addTimeline();
  for (let count = 1; count < 3; count++) {
    await generated.addDelta(2);
    await generated.addFullSnapshot();
  }
  return generated;
}

test("nothing is deleted while the snapshot that would become the oldest, or a pin, is damaged", async () => {
  for (const prefix of ["snapshots/000003", "pins/"]) {
    const generated = await threeSnapshots();
    const { store } = generated;
    await addPin(await generated.catalog(), { timeline: 1, revision: 3, until: 4, reason: "" }, 1);
    store.objects.set(store.names(prefix)[0]!, Buffer.from("damaged"));
    const before = store.names();
    await assert.rejects(prune(await generated.catalog(), NOTHING, WORK), DamageError);
    assert.deepEqual(store.names(), before);
  }
});

test("a store that is too full for the window's record is freed of old snapshots first", async () => {
  const generated = await threeSnapshots();
  const { store } = generated;
  store.fault = (name) =>
    name.startsWith("windows") && store.names("snapshots").length > 1 ? "before" : undefined;
  await prune(await generated.catalog(), NOTHING, WORK);
  assert.deepEqual((await verify(store.repository, WORK)).problems, []);
  assert.deepEqual(store.names("bases"), ["bases/000003"]);
});

test("a snapshot without a record is deleted only after another one has taken its number", async () => {
  const generated = await threeSnapshots();
  const { store } = generated;
  const [abandoned, uploading] = ["snapshots/000003-aa.db.gz", "snapshots/000004-bb.db.gz"];
  for (const name of [abandoned, uploading]) store.objects.set(name, Buffer.of(1));
  await prune(await generated.catalog(), NOTHING, WORK);
  assert.deepEqual(store.names("snapshots"), [generated.fullSnapshots[2]!.snapshot, uploading]);
});

test("a pin blocks a restore of the newest point until it is released, and never comes back", async () => {
  const generated = await threeSnapshots();
  const pin = async (until: number): Promise<number[]> =>
    (await addPin(await generated.catalog(), { timeline: 1, revision: 5, until, reason: "r" }, 1)).map(
      ({ number }) => number,
    );
  assert.deepEqual([await pin(5), await pin(5), await pin(6)], [[1], [1], [1, 2]]);
  await assert.rejects(releasePin(await generated.catalog(), 3), /no pin with this number/);
  for (const number of [1, 2]) {
    await assert.rejects(generated.catalog().then(refuseIfPinned), /--timeline 1 --revision 5/);
    await releasePin(await generated.catalog(), number);
  }
  for (let round = 0; round < 3; round++) {
    refuseIfPinned(await generated.catalog());
    await prune(await generated.catalog(), NOTHING, WORK);
  }
  assert.deepEqual([await pin(6), await pin(7)], [[], [3]]);
});

test("a clean-up keeps the last successful test restore, and the revisions that restores have used", async () => {
  const generated = await threeSnapshots();
  const { repository } = generated.store;
  for (const [at, failure] of ["", "", "failed"].entries())
    await repository.writeRecord("proofs", {
      ...{ number: at + 1, time: 1, timeline: 1, revision: 5, base: 3, hashKv: 0, failure },
    });
  for (const revision of [9000, 7000]) await recordRestore(repository, { clusterId: "d", revision });
  await prune(await generated.catalog(), NOTHING, WORK);
  const catalog = await generated.catalog();
  assert.deepEqual(generated.store.names("proofs"), ["proofs/000002", "proofs/000003"]);
  assert.deepEqual((await statusOf(catalog)).alarms, ["the last test restore failed: failed"]);
  assert.equal(highestRevision(catalog), 9000);
  assert.deepEqual(catalog.records.restores[1]!.end, { timeline: 1, revision: 5 });
  assert.equal((await newestPoint(catalog))?.revision, 5);
});

test("a pin keeps the delta that begins at its last revision, and no later one", async () => {
  const generated = await threeSnapshots();
  await addPin(await generated.catalog(), { timeline: 1, revision: 2, until: 2, reason: "" }, 1);
  await generated.addDelta(1);
  await prune(await generated.catalog(), NOTHING, WORK);
  assert.deepEqual(generated.store.names("log"), [deltaName(1, 2), deltaName(1, 6)]);
});

test("a failed sweep is reported after the clean-up, and a clean-up during a verification is no damage", async () => {
  const generated = await threeSnapshots();
  const { store } = generated;
  const stale = await store.list();
  store.sweep = () => Promise.reject(new StoreError("failed", "denied"));
  await assert.rejects(prune(await generated.catalog(), NOTHING, WORK), /denied/);
  assert.deepEqual(store.names("bases"), ["bases/000003"]);
  const lists = [stale, await store.list()];
  store.list = async () => lists.shift()!;
  assert.deepEqual((await verify(store.repository, WORK)).problems, []);
});

test("the window reaches back exactly as far as it must, and a week begins on Monday", () => {
  const sunday = Date.UTC(2020, 0, 5);
  const all = [0, 23, 24, 48].map((hour, at) => ({
    number: at + 1,
    time: sunday + hour * HOUR,
    elapsedMillis: 10,
  }));
  assert.deepEqual(windowOf(all, { ...NOTHING, windowMillis: 10, weekly: 9 }, 0), { from: 3, kept: [2] });
  assert.equal(windowOf(all, { ...NOTHING, windowMillis: 11 }, 0).from, 2);
});
