// Goal: a revision or a time selects the right restore point, an ambiguous one is rejected, and the restore has exactly
// the cluster's data. Method: generated stores in memory, compared with the history from which they were written.
import assert from "node:assert/strict";
import { test } from "node:test";
import { fuzzRuns } from "../../node/testing/fuzz-runs.ts";
import { SeededRandom } from "../../sim/random.ts";
import { createUser } from "../../wire/generated/authpb.ts";
import { EventType } from "../../wire/generated/mvccpb.ts";
import { changeLine, storedChanges } from "./changes.ts";
import { encodeAuth } from "./format/auth-copy.ts";
import { timeText } from "./format/records.ts";
import { findPoint, highestRevision, type Wish } from "./point.ts";
import { UNKNOWN_TTL_SECONDS } from "./rebuild.ts";
import { statusOf } from "./status.ts";
import { GeneratedStore, NEWEST } from "./testing/generated-store.ts";
import { HOUR, WORK } from "./testing/memory-store.ts";
import { assertRestores, hashOf, ttlOf } from "./testing/model.ts";

const FIRST_SEED = Number(process.env["FUZZ_SEED"] ?? 1);

async function* generatedStores(short: number): AsyncGenerator<[GeneratedStore, SeededRandom]> {
  for (let seed = FIRST_SEED; seed < FIRST_SEED + fuzzRuns({ short, long: 50 }); seed++) {
    const random = new SeededRandom(seed);
    const generated = await new GeneratedStore(random).grow(5);
    await generated.addTimeline();
    yield [await generated.grow(3), random];
  }
}

test("a revision selects its nearest snapshot, and is rejected unless exactly one timeline has it", async () => {
  for await (const [generated] of generatedStores(3)) {
    const { histories, fullSnapshots, history } = generated;
    const catalog = await generated.catalog();
    assert.deepEqual(await findPoint(catalog, NEWEST), {
      full: fullSnapshots.at(-1),
      revision: history.revision,
    });
    for (const full of fullSnapshots) {
      const { revision } = histories[full.timeline - 1]!;
      assert.deepEqual(await findPoint(catalog, { ...NEWEST, full: full.number }), { full, revision });
    }
    assert.ok(highestRevision(catalog) >= Math.max(...[...catalog.deltas.values()].flat()));
    for (let revision = 1; revision <= history.revision + 5; revision++) {
      const nearest = histories.flatMap(({ revision: last }, at) =>
        revision > last
          ? []
          : (fullSnapshots.findLast((full) => full.timeline === at + 1 && full.revision <= revision) ?? []),
      );
      for (let timeline = 0; timeline <= histories.length; timeline++) {
        const [full, other] = nearest.filter((each) => [0, each.timeline].includes(timeline));
        const found = findPoint(catalog, { ...NEWEST, timeline, revision });
        if (full === undefined) await assert.rejects(found, /is not in the backup/);
        else if (other !== undefined) await assert.rejects(found, /choose one with --timeline/);
        else assert.deepEqual(await found, { full, revision });
      }
    }
  }
});

test("a time selects the last revision that had arrived by then, unless its timeline had ended", async () => {
  for await (const [generated] of generatedStores(3)) {
    const { arrivals, fullSnapshots } = generated;
    const catalog = await generated.catalog();
    await assert.rejects(findPoint(catalog, { ...NEWEST, time: fullSnapshots[0]!.time - 1 }), /begins at/);
    for (const time of [...arrivals, ...fullSnapshots.slice(1)].flatMap(({ time }) => [time - 1, time])) {
      const full = fullSnapshots.findLast((each) => each.time <= time)!;
      const last = arrivals.findLast((each) => each.timeline === full.timeline && each.time <= time);
      const revision = last?.revision ?? full.revision;
      const found = findPoint(catalog, { ...NEWEST, time });
      const isCovered = [...arrivals, ...fullSnapshots].some(
        (each) => each.timeline === full.timeline && each.time >= time,
      );
      if (isCovered) assert.deepEqual(await found, { full, revision });
      else await assert.rejects(found, new RegExp(`records end at .* --revision ${revision} `));
    }
  }
});

test("a time that the backup's clock has shown twice is rejected, and the others are not", async () => {
  const generated = new GeneratedStore(new SeededRandom(1));
  const start = generated.time;
  await generated.addTimeline();
  for (const hours of [1, 2, 5, 3, 4, 6, 7, 1e6, 8, 9]) {
    generated.time = start + hours * HOUR;
    await generated.addDelta(1);
  }
  const catalog = await generated.catalog();
  const at = async (hours: number): Promise<number> =>
    (await findPoint(catalog, { ...NEWEST, time: start + hours * HOUR })).revision;
  for (const hours of [2.5, 3.5, 4.5, 5.5, 7.5]) await assert.rejects(at(hours), /ambiguous/, `${hours}`);
  assert.deepEqual([await at(1.5), await at(6.5), await at(8.5)], [2, 7, 10]);
});

test("a restore has the rows, leases, hash and time of its revision, from any earlier snapshot", async () => {
  for await (const [generated, random] of generatedStores(3)) {
    generated.history.compacted = generated.history.revision - 1;
    await generated.addFullSnapshot();
    await generated.addDelta(3);
    const catalog = await generated.catalog();
    for (const full of generated.fullSnapshots) {
      const history = generated.histories[full.timeline - 1]!;
      const revision = full.revision + random.below(history.revision - full.revision + 1);
      const compactRevision = random.once(2) ? 0 : 1 + random.below(revision);
      const { tables, hashKv, time } = await assertRestores(
        catalog,
        { full, revision, compactRevision },
        history,
      );
      for (const { id, ttl } of tables.leases) assert.equal(ttl, ttlOf(id));
      const compacted = tables.finishedCompactRevision ?? 0;
      assert.equal(hashKv, hashOf(Object.assign(history.copy(revision), { compacted }), 0));
      const arrival = generated.arrivals.find(
        (one) => one.timeline === full.timeline && one.revision === revision,
      );
      assert.equal(time, revision === full.revision ? full.time : arrival!.time);
    }
  }
});

test("a restore takes the newest TTLs, and users of format 2, that were known at its revision", async () => {
  const generated = new GeneratedStore(new SeededRandom(1));
  const auth = (name: string, watchId: string) => {
    const users = [{ ...createUser(), name: Buffer.from(name) }];
    return {
      ...encodeAuth({ authEnabled: true, authRevision: 7, users, roles: [] }),
      watchId,
    };
  };
  await generated.addTimeline();
  await generated.addDelta(2, { auth: auth("before the snapshot", "earlier") });
  await generated.addFullSnapshot(2, ["snapshot"]);
  await generated.addDelta(1, { auth: auth("of the snapshot's watch", "watch 2") });
  await generated.addDelta(1, { auth: auth("later", "later") });
  const catalog = await generated.catalog();
  for (const [revision, name] of [
    [4, "snapshot"],
    [5, "later"],
  ] as const) {
    const point = await findPoint(catalog, { ...NEWEST, revision });
    const { tables } = await assertRestores(catalog, point, generated.history);
    assert.deepEqual(
      tables.users.map((user) => `${Buffer.from(user.name)}`),
      [name],
    );
    assert.deepEqual([tables.authEnabled, tables.authRevision], [true, revision === 4 ? 2 : 7]);
  }

  const all = Object.fromEntries(Array.from({ length: 20 }, (_, at) => [at + 1, 0]));
  await generated.addDelta(1, { leases: { ...all, 100: 5, 101: 5, 102: 0 } });
  await generated.addDelta(1, { leases: { ...all, 100: 0, 101: 9 } });
  const later = await generated.catalog();
  const { tables } = await assertRestores(later, await findPoint(later, NEWEST), generated.history);
  assert.deepEqual(
    tables.leases.filter(({ id }) => id >= 100n).map(({ ttl }) => ttl),
    [5, 9, UNKNOWN_TTL_SECONDS],
  );
});

test("the status and the list of changes describe what can be restored", async () => {
  for await (const [generated] of generatedStores(2)) {
    const { histories, arrivals, fullSnapshots } = generated;
    const catalog = await generated.catalog();
    const { ranges, newest } = await statusOf(catalog);
    assert.deepEqual(
      ranges.map(({ from, to }) => [from.revision, to.revision]),
      histories.map(({ revision }, at) => [
        fullSnapshots.find((full) => full.timeline === at + 1)!.revision,
        revision,
      ]),
    );
    const wish: Wish = { ...NEWEST, timeline: newest!.timeline, revision: newest!.revision };
    assert.deepEqual(await findPoint(catalog, wish), await findPoint(catalog, NEWEST));
    const lines: string[] = [];
    for await (const change of storedChanges(
      catalog,
      { prefix: Buffer.from("key"), deletionsOnly: true },
      WORK,
    ))
      lines.push(changeLine(change));
    const deletions = arrivals.flatMap(({ timeline, revision, time }) =>
      histories[timeline - 1]!.between(revision, revision)
        .filter(({ type }) => type === EventType.DELETE)
        .map(({ kv }) => `${timeText(time)} timeline ${timeline} revision ${revision} delete "${kv!.key}"`),
    );
    assert.deepEqual(lines, deletions);
  }
});
