// Goal: a backup survives data loss in the cluster or in the backup store. Method: an in-process member, and clean-ups
// that keep only the newest full snapshot.
import assert from "node:assert/strict";
import { chownSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { Cairn } from "../../testkit/index.ts";
import { Catalog } from "./catalog.ts";
import { statusOf } from "./status.ts";
import { Rig } from "./testing/rig.ts";

const BRIEF = { retention: { windowMillis: 0, hourly: 0, daily: 0, weekly: 0 } };
const KEYS = Array.from({ length: 30 }, (_, n) => `k${n}`);
const fill = (cairn: Cairn) => Promise.all(KEYS.map((key) => cairn.client().put(key, "v")));
const stateOf = async (rig: Rig) => statusOf(await Catalog.load(rig.repository));

/** Each function causes an accident and returns the resulting cluster. */
const ACCIDENTS: Record<string, (cairn: Cairn, rig: Rig) => Promise<Cairn>> = {
  "a wiped member": (_, rig) => rig.cluster(),
  "a wiped member that has passed the old revision": async (_, rig) => {
    const cairn = await rig.cluster();
    await cairn.client().put("other", "");
    await fill(cairn);
    await fill(cairn);
    return cairn;
  },
  "one deletion": async (cairn) => {
    await cairn.client().delete("k", { prefix: true });
    return cairn;
  },
  "deletions across restarts of the backup": async (cairn, rig) => {
    for (const [at, key] of KEYS.entries()) {
      await cairn.client().delete(key);
      if (at % 12 === 8) await rig.once(cairn);
    }
    return cairn;
  },
  "a deletion that was compacted unseen": async (cairn) => {
    await cairn.client().delete("k", { prefix: true });
    await cairn.client().put("other", "");
    await cairn.faults.compact();
    return cairn;
  },
};

for (const [name, happen] of Object.entries(ACCIDENTS))
  test(`the point before ${name} is pinned until it is released`, async (context) => {
    const rig = new Rig(context);
    const before = await rig.cluster();
    await rig.once(before);
    await fill(before);
    const { hash } = await before.client().maintenance.hashKv(0);
    // The keys exist only in deltas.
    const first = rig.start(before, { proveMillis: 1 });
    await rig.line(/test restore passed: revision 31/);
    await first.stop();
    const cairn = await happen(before, rig);
    await rig.once(cairn, BRIEF);
    const { pins, alarms } = await stateOf(rig);
    assert.deepEqual(
      pins.map(({ timeline, revision }) => [timeline, revision]),
      [[1, 31]],
    );
    assert.equal(alarms.length, 1);
    assert.equal(await rig.hashAt(31, 0), hash);
    assert.equal((await rig.command("backup", "verify")).code, 0);
    const plain = await rig.command("restore", "--data-dir", join(rig.directory, "data"), "--apply");
    assert.match(plain.text, /nothing was changed[\s\S]*--timeline 1 --revision 31/);
    rig.forgetLines();
    const backup = rig.start(cairn, { checkMillis: 10 });
    await rig.line(/ALARM accident/);
    assert.match(backup.health.problems.join(), /unpin 1/);
    assert.equal((await rig.command("backup", "unpin", "1")).code, 0);
    await rig.line(/alarm cleared: accident/);
    await backup.stop();
    await rig.once(cairn, BRIEF);
    assert.deepEqual((await stateOf(rig)).alarms, []);
    await assert.rejects(rig.hashAt(31, 0), /is not in the backup/);
  });

test("a pin fails --once, and a damaged pin stops the clean-up", async (context) => {
  const rig = new Rig(context);
  const cairn = await rig.cluster();
  await fill(cairn);
  await rig.once(cairn);
  const run = () =>
    rig.command("backup", "run", "--once", "--flush-interval=10ms", "--endpoints", cairn.endpoint);
  await cairn.client().delete("k1", { prefix: true });
  assert.equal((await run()).code, 0, "a third of the keys");
  await cairn.client().delete("k", { prefix: true });
  assert.match((await run()).text, /Error: the backup is stored, but .* --revision 32/);
  writeFileSync(join(rig.store.url, "pins/000001"), "");
  await assert.rejects(rig.once(cairn, BRIEF), /nothing is deleted/);
  if (process.geteuid?.() === 0) chownSync(rig.store.url, 1234, 1234);
  await rig.command("backup", "unpin", "1");
  for (const name of ["releases", "releases/000001"])
    assert.equal(
      statSync(join(rig.store.url, name)).uid,
      statSync(rig.store.url).uid,
      "the owner under sudo",
    );
});

for (const lost of ["", "snapshots", "bases", "timelines", "log"])
  test(`a store that loses ${lost || "everything"} raises an alarm and is filled again`, async (context) => {
    const rig = new Rig(context);
    const cairn = await rig.cluster();
    await rig.once(cairn);
    await cairn.client().put("a", "v");
    const first = rig.start(cairn, { proveMillis: 1 });
    await rig.line(/test restore passed: revision 2/);
    await first.stop();
    const backup = rig.start(cairn, { checkMillis: 10 });
    await rig.line(/continues after/);
    rmSync(join(rig.store.url, lost), { recursive: true });
    for (const line of [/ALARM contents/, /alarm cleared: contents/, /test restore passed/])
      await rig.line(line);
    assert.deepEqual(backup.health.problems, []);
    await backup.stop();
    const { newest } = await stateOf(rig);
    assert.deepEqual([newest?.timeline, newest?.revision], [2, 2]);
  });

test("a loss also raises the alarm if the comparison with the cluster finds it first", async (context) => {
  const rig = new Rig(context);
  const cairn = await rig.cluster();
  await rig.once(cairn);
  const backup = rig.start(cairn);
  await rig.line(/continues after/);
  rmSync(join(rig.store.url, "snapshots"), { recursive: true });
  await rig.line(/timeline 2 begins/);
  assert.match(backup.health.problems.join(), /contents: the store lost data/);
  await rig.line(/alarm cleared: contents/);
  await backup.stop();
});
