// Goal: an election ends although the votes take longer than its timeout. Method: simulated members with slow fsyncs,
// of which so many are killed that the election needs every survivor.
import assert from "node:assert/strict";
import { test } from "node:test";
import { others, started } from "../testing/cluster.ts";

/** Returns how long there was no leader, and how many terms it took until one stayed. */
async function elect(flushMillis: readonly number[], preVote: boolean): Promise<[number, number]> {
  const cluster = await started(2 * flushMillis.length - 1, { preVote });
  const old = await cluster.leader();
  await cluster.put(old, "k", "v");
  await cluster.pass(500);
  const survivors = others(cluster, old).slice(0, flushMillis.length);
  for (const [at, { diskMillis }] of survivors.entries()) diskMillis.flush = flushMillis[at]!;
  const [term, began] = [old.leadsTerm, cluster.clock.now()];
  for (const machine of cluster.machines) if (!survivors.includes(machine)) machine.kill();
  const leads = (): boolean => survivors.some(({ member }) => member.replica.lessor.isPrimary);
  await cluster.until("a leader has committed an entry", leads, 60_000);
  const millis = cluster.clock.now() - began;
  await cluster.pass(10_000);
  return [millis, (await cluster.leader()).leadsTerm - term];
}

for (const slow of [700, 1500, 4000])
  for (const flushMillis of [
    [0, slow],
    [slow, 0],
    [slow, slow],
    [0, 0, slow],
    [slow, slow / 2, 0],
  ]) {
    test(`with fsyncs of ${flushMillis.join(", ")} ms, each term of an election takes one fsync`, async () => {
      const [millis, terms] = await elect(flushMillis, true);
      // These members tick at the same instants, so equal timeouts always split the vote.
      assert.ok(terms <= (flushMillis.length === 2 ? 1 : 3), `${terms} terms`);
      // The last fsync is that of the leader's first entry.
      assert.ok(millis < terms * (1600 + slow) + slow, `${millis} ms`);
    });

    test(`with fsyncs of ${flushMillis.join(", ")} ms, an election also ends without pre-vote`, async () => {
      const [millis] = await elect(flushMillis, false);
      assert.ok(millis < 4000 + 10 * slow, `${millis} ms`);
    });
  }

for (const which of [0, 1])
  test(`an election ends although pre-votes wait for a running fsync of follower ${which}`, async () => {
    const cluster = await started();
    const old = await cluster.leader();
    await cluster.pass(500);
    const survivors = others(cluster, old);
    const [slow, fast] = [survivors[which]!, survivors[1 - which]!];
    // The second fsync begins late, so the slow member campaigns during it, and before the other one.
    slow.diskMillis.flush = 900;
    for (const value of ["first", "second"]) await cluster.put(old, "k", value);
    await cluster.pass(5);
    slow.diskMillis.flush = 2500;
    const term = old.leadsTerm;
    old.kill();
    fast.pause();
    await cluster.pass(150);
    fast.resume();
    // Both members win their pre-vote, so the election is split at least once.
    assert.ok((await cluster.leader()).leadsTerm <= term + 3);
  });
