// Goal: one job runs at a time, and checkpoints continue when a damaged value stops reclaim. Method: a fake
// replica whose log records its jobs, each of which takes five seconds.
import assert from "node:assert/strict";
import { test } from "node:test";
import { CorruptionError } from "../../storage/log/errors.ts";
import { fakeReplica, pass } from "../testing/fake-replica.ts";
import { Housekeeping } from "./housekeeping.ts";

const WORK_MILLIS = 5000;

function start(due: { reclaim: boolean; checkpoint: boolean }, reclaimError?: Error) {
  const begun: string[] = [];
  const work = (name: string): Promise<void> => {
    begun.push(name);
    return new Promise((resolve) => replica.clock.after(WORK_MILLIS, resolve));
  };
  const replica = fakeReplica({
    engine: { appliedIndex: 7, committedIndex: 9 },
    log: {
      reclaimDue: () => due.reclaim,
      get checkpointDue() {
        return due.checkpoint;
      },
      reclaim: async () => {
        await work("reclaim");
        if (reclaimError !== undefined) throw reclaimError;
      },
      checkpoint: () => work("checkpoint"),
    },
  });
  const job = new Housekeeping(replica);
  job.start();
  return { clock: replica.clock, job, begun, replica };
}

test("reclaim runs before a checkpoint, never at the same time", async () => {
  const due = { reclaim: true, checkpoint: true };
  const { clock, begun } = start(due);
  await pass(clock, 1500);
  due.reclaim = false;
  assert.deepEqual(begun, ["reclaim"]);
  await pass(clock, 4000);
  assert.deepEqual(begun, ["reclaim"], "still running");
  await pass(clock, 2000);
  assert.deepEqual(begun, ["reclaim", "checkpoint"]);
});

test("a damaged value stops reclaim, but not checkpoints", async () => {
  const damage = new CorruptionError("a.run", 0, "damaged");
  const { clock, begun } = start({ reclaim: true, checkpoint: true }, damage);
  await pass(clock, 14_000);
  assert.deepEqual(begun, ["reclaim", "checkpoint", "checkpoint"]);
});

test("stopping waits for the running job and starts no other", async () => {
  const { clock, job, begun } = start({ reclaim: false, checkpoint: true });
  await pass(clock, 1500);
  let ended = false;
  void job.stop().then(() => {
    ended = true;
  });
  await pass(clock, 4000);
  assert.ok(!ended);
  await pass(clock, 60_000);
  assert.ok(ended);
  assert.deepEqual(begun, ["checkpoint"]);
});

test("no checkpoint holds back compaction while the log is replayed", async () => {
  const { clock, begun, replica } = start({ reclaim: false, checkpoint: true });
  replica.conditions.set("starting", true);
  await pass(clock, 3500);
  assert.deepEqual(begun, []);
  replica.conditions.set("starting", false);
  await pass(clock, 1000);
  assert.deepEqual(begun, ["checkpoint"]);
});
