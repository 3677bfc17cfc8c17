// Goal: a compaction pauses between batches exactly as configured, and always ends. Method: a member compacts a known number
// of rows, on a simulated clock that advances only during pauses.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Serving } from "../../sim/testing/member.ts";
import { decodeCompactionResponse, encodeCompactionRequest } from "../../wire/generated/etcdserverpb.ts";

const PUTS = 200;

/** The milliseconds that a compaction of 200 revisions takes. */
async function compactionMillis(
  compactionBatchLimit: number,
  compactionSleepMillis: number,
): Promise<number> {
  const serving = await Serving.start({ compactionBatchLimit, compactionSleepMillis });
  let revision = 0;
  for (let i = 0; i < PUTS; i++) revision = await serving.put("k", `${i}`);
  const started = serving.clock.now();
  const request = encodeCompactionRequest({ revision, physical: true });
  assert.ok("header" in (await serving.call("KV/Compact", request, decodeCompactionResponse)));
  assert.equal(serving.machine.member.replica.store.rows, 1);
  return serving.clock.now() - started;
}

test("a compaction pauses after each batch", async () => {
  const without = await compactionMillis(10, 0);
  const [small, large] = [await compactionMillis(10, 1000), await compactionMillis(100, 1000)];
  assert.ok(without < 1000, `${without}`);
  assert.ok(small >= (PUTS / 10 - 1) * 1000 && small < (PUTS / 10 + 2) * 1000, `${small}`);
  assert.ok(large >= (PUTS / 100 - 1) * 1000 && large < (PUTS / 100 + 2) * 1000, `${large}`);
});

test("a compaction that a hold or a restart has interrupted is finished", async () => {
  const serving = await Serving.start();
  const compact = async (physical: boolean) => {
    await serving.put("k", "old");
    const revision = await serving.put("k", "new");
    const hold = serving.machine.member.replica.store.hold();
    const call = serving.begin("KV/Compact", encodeCompactionRequest({ revision, physical }));
    await serving.pass(100);
    assert.equal(call.done, !physical);
    return { revision, hold, call };
  };
  const first = await compact(true);
  first.hold.release();
  await serving.until(first.call.ended);
  const { store } = serving.machine.member.replica;
  assert.deepEqual([store.rows, store.compactionHashes.at(-1)?.revision], [1, first.revision]);
  const second = await compact(false);
  await serving.until(serving.machine.stop());
  await serving.boot();
  await serving.pass(10);
  const restarted = serving.machine.member.replica.store;
  assert.deepEqual([restarted.rows, restarted.finishedCompaction], [1, second.revision]);
});
