// Goal: Defragment erases only after the compaction has finished, and takes no entries from a follower that still needs
// them. Method: a fake replica whose log records which entries are retained.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type FakeParts, fakeReplica, pass } from "../testing/fake-replica.ts";
import { KEEP_MILLIS } from "./catch-up.ts";
import { Defragmenter } from "./defragmenter.ts";

function defragmenting(match: number, finishedCompaction = 5) {
  const [follower, engine, steps] = [{ match }, { appliedIndex: 99 }, [] as string[]];
  const retained = new Set<{ index: number }>();
  const kept = () => [...retained].map(({ index }) => index);
  const store = { compactedRevision: 0, finishedCompaction: 0 };
  const log = {
    raft: { firstIndex: () => 11, lastIndex: () => 100 },
    keepEntriesAfter(index: number) {
      const retention = { index };
      retained.add(retention);
      return () => retained.delete(retention);
    },
    async beginErasure() {
      steps.push(`erase, keeping ${kept()}`);
      return () => 0;
    },
  };
  const progress = () => new Map([[2n, follower]]);
  const replica = fakeReplica({
    log,
    store,
    engine: Object.assign(engine, { progress }),
  } as unknown as FakeParts);
  // The last entry is a compaction that another member has acknowledged.
  replica.clock.after(50, () => {
    engine.appliedIndex = 100;
    store.compactedRevision = 5;
  });
  const whenDone = (done: () => void): void => {
    if (store.compactedRevision > 0) store.finishedCompaction = finishedCompaction;
    done();
  };
  const reclaimNow = async () => void steps.push(`reclaim, keeping ${kept()}`);
  const jobs = { compaction: { whenDone }, housekeeping: { source: undefined as never, reclaimNow } };
  void new Defragmenter(replica, jobs).run();
  return { clock: replica.clock, follower, steps, kept };
}

test("values are erased after the compactions in the log, and not while one is held back", async () => {
  for (const finished of [5, 4]) {
    const { clock, steps, kept } = defragmenting(100, finished);
    await pass(clock, 100);
    assert.deepEqual(
      [steps, kept()],
      [[...(finished === 5 ? ["erase, keeping 10"] : []), "reclaim, keeping "], []],
    );
  }
});

for (const end of ["has caught up", "stops advancing"])
  test(`the entries of a lagging follower are kept until it ${end}`, async () => {
    const { clock, follower, steps, kept } = defragmenting(40);
    await pass(clock, 1500);
    assert.deepEqual(steps, ["erase, keeping 10", "reclaim, keeping 40"]);
    for (follower.match of [50, 99]) {
      await pass(clock, KEEP_MILLIS - 1000);
      assert.deepEqual(kept(), [follower.match]);
    }
    if (end === "has caught up") follower.match = 100;
    await pass(clock, end === "has caught up" ? 1000 : 3000);
    assert.deepEqual(kept(), []);
  });
