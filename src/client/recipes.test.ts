// Goal: software transactions, locks and elections write the right keys with the right leases, and follow the order of
// creation. Method: one member with a manual clock, whose revisions are known.
import assert from "node:assert/strict";
import { test } from "node:test";
import { started } from "../testkit/testing/started.ts";
import type { Stm } from "./index.ts";
import { shown, take } from "./testing/behaviours.ts";
import { finish } from "./testing/chaos.ts";

test("an stm commits the last write of each key with its lease, as one revision", async (t) => {
  const { client } = await started(t);
  const { id: lease } = await client.lease.grant(60);
  for (const key of ["deleted", "detached"]) await client.put(key, "old", { lease });
  await client.stm(async (stm) => {
    stm.delete("leased");
    stm.put("leased", "1", { lease });
    stm.put("detached", "2");
    stm.put("deleted", "3");
    stm.delete("deleted");
    assert.deepEqual([(await stm.get("leased"))?.lease, await stm.get("deleted")], [lease, undefined]);
  });
  assert.deepEqual(
    (await client.list()).map((entry) => [entry.key, entry.text(), entry.lease, entry.modRevision]),
    [
      ["detached", "2", 0n, 4],
      ["leased", "1", lease, 4],
    ],
  );
});

test("an stm reads at one revision, and starts again only if a key that it has read changes", async (t) => {
  const { client: root } = await started(t);
  for (const [what, change, expected] of [
    ["a change of another key", (stm: Stm) => stm.put("other", "new"), ["a b -"]],
    ["a change of the first key", (stm: Stm) => stm.put("a", "new"), ["a b -", "new b -"]],
    ["a change of a key that is read later", (stm: Stm) => stm.put("b", "new"), ["a b -", "a new -"]],
    ["a deletion", (stm: Stm) => stm.delete("b"), ["a b -", "a - -"]],
    ["a creation", (stm: Stm) => stm.put("c", "new"), ["a b -", "a b new"]],
  ] as const) {
    const client = root.namespace(`${what}/`);
    for (const key of ["a", "b"]) await client.put(key, key);
    const seen: string[] = [];
    await client.stm(async (stm) => {
      await stm.get("a");
      if (seen.length === 0) await client.stm(change);
      const values = await Promise.all(["a", "b", "c"].map((key) => stm.get(key).text()));
      stm.put("attempt", `${seen.push(values.map((value) => value ?? "-").join(" "))}`);
    });
    const attempt = await client.get("attempt");
    assert.deepEqual([seen, attempt?.json(), attempt?.version], [expected, expected.length, 1], what);
  }
});

test("an stm that always conflicts fails after its attempts, and writes nothing", async (t) => {
  const { cairn, client } = await started(t);
  let attempts = 0;
  const conflict = async (stm: Stm): Promise<void> => {
    await stm.get("a");
    await client.put("a", `${++attempts}`);
    stm.put("b", "");
  };
  await assert.rejects(
    finish(cairn, client.stm(conflict, { attemptsMax: 2 })),
    /conflicted with other writes 2 times/,
  );
  assert.deepEqual(shown(await client.list()), ["a=2"]);
});

test("a lock has clientv3's key and the requested TTL, and ignores names that begin like its own", async (t) => {
  const { client } = await started(t);
  await client.put("l2/1", "");
  const lock = (await client.tryLock("l", { ttlSeconds: 6.5 }))!;
  const { grantedTtl, keys } = await client.lease.timeToLive(lock.lease, { keys: true });
  assert.deepEqual(
    [lock.key, lock.fencingToken, grantedTtl, keys.map((key) => `${Buffer.from(key)}`)],
    [`l/${lock.lease.toString(16)}`, 3, 7, [lock.key]],
  );
  const isOwner = async (): Promise<boolean> => (await client.txn({ compare: [lock.isOwner] })).succeeded;
  await client.put(lock.key, "changed", { ignoreLease: true });
  assert.equal(await isOwner(), true);
  await lock.release();
  await client.put(lock.key, "created again");
  assert.equal(await isOwner(), false);
});

test("the oldest candidate leads, even if it was changed last, and a proclamation keeps its lease", async (t) => {
  const { client } = await started(t);
  const election = client.election("e");
  const leadership = await election.campaign("first");
  await client.put("e/0", "second");
  await leadership.proclaim("proclaimed");
  for (const leader of [await election.leader(), ...(await take(election.observe(), 1))])
    assert.deepEqual(
      [leader?.key, leader?.text(), leader?.lease, leader?.createRevision],
      [leadership.key, "proclaimed", leadership.lease, leadership.fencingToken],
    );
  await leadership.resign();
  assert.deepEqual(shown(await client.list()), ["e/0=second"]);
});

test("a candidate waits for all older keys, not only for the one just ahead", async (t) => {
  const { cairn, client } = await started(t);
  for (const key of ["e/1", "e/2"]) await client.put(key, "");
  let isElected = false;
  const campaign = client
    .election("e")
    .campaign("third")
    .finally(() => (isElected = true));
  await cairn.simulate(0);
  await client.delete("e/2");
  await client.put("e/1", "changed");
  await client.put("e/younger", "");
  await cairn.simulate(100);
  assert.equal(isElected, false);
  await client.delete("e/1");
  assert.equal((await campaign).fencingToken, 4);
});

test("every later read of an stm that writes nothing uses the revision of the first", async (t) => {
  const { client } = await started(t);
  const seen = await client.stm(async (stm) => {
    const entries = [];
    for (const key of "abcd") {
      entries.push(await stm.get(key));
      if (key === "a") for (const later of "bcd") await client.put(later, "new");
    }
    return entries;
  });
  assert.deepEqual(seen, Array(4).fill(undefined));
});
