// Goal: a rebuilding member votes freely again only when its new log is durable and has all that it may have acknowledged,
// and a member that gives up its log records the end of it. Method: a fake replica whose log and engine the test moves.
import assert from "node:assert/strict";
import { test } from "node:test";
import { memberId } from "../../../base/brand.ts";
import { UNKNOWN_INDEX } from "../../../core/raft/lost-log.ts";
import { SIM_MEMBER_OPTIONS } from "../../../sim/machine.ts";
import { logDirectory } from "../../../storage/log/files/paths.ts";
import type { ReadWaiter } from "../../requests/applied-waits.ts";
import { type FakeParts, fakeReplica, LOCAL_ID, pass } from "../../testing/fake-replica.ts";
import { DIRECTORY, newDisk } from "../../testing/snapshots.ts";
import { RepairHistory } from "../repair/repair-history.ts";
import { Rebuilder, type RebuilderParts } from "./rebuilder.ts";
import { setAsidePath } from "./set-aside.ts";
import type { LostLog, VoteRecord } from "./vote-file.ts";

const ASIDE = `${logDirectory(setAsidePath(SIM_MEMBER_OPTIONS, 1), "")}/MANIFEST`;
const membersOf = (...ids: bigint[]) =>
  ids.map((id) => ({ id: memberId(id), isLearner: false, name: "", peerUrls: [], clientUrls: [] }));

async function prepared(lost: LostLog | undefined, lostCommit?: number) {
  const engine = { term: 6, leader: 2n, isLeader: false, appliedIndex: 20, committedIndex: 20 };
  const state = { end: { term: 5, index: 20 }, members: membersOf(1n, 2n), isStopped: false, fatal: "" };
  const [flushes, reads] = [[] as (() => void)[], [] as ReadWaiter[]];
  const replica = fakeReplica({
    engine,
    log: {
      raft: { lastIndex: () => state.end.index, term: () => state.end.term },
      writer: { flush: (done: () => void) => flushes.push(done) },
    },
    membership: { members: () => state.members, remembered: [] },
    read: (waiter: ReadWaiter) => reads.push(waiter),
    fatal: (error: Error) => Object.assign(state, { fatal: error.constructor.name }),
  } as unknown as FakeParts);
  replica.conditions.set("rebuilding", lost !== undefined);
  const votes = {
    record: { memberId: LOCAL_ID, members: state.members, membersIndex: 10, lost } as Partial<VoteRecord>,
    async update(change: Partial<VoteRecord>) {
      if (change.lost !== undefined) assert.ok(state.isStopped, "the log can no longer grow");
      this.record = { ...this.record, ...change };
    },
  };
  const disk = newDisk();
  await disk.makeDirectory(DIRECTORY);
  disk.place(ASIDE, Uint8Array.of(1));
  const history = await RepairHistory.read("/data", disk, replica.clock);
  const holder = { lostCommit: async () => lostCommit, forget() {} };
  const member = {
    replica,
    health: { succession: { best: () => undefined } },
    restored() {},
    stop: () => Object.assign(state, { isStopped: true }),
  };
  const rebuilder = new Rebuilder(member, {
    engine,
    votes,
    history,
    disk,
    holder,
  } as unknown as RebuilderParts);
  let poll = (): void => {};
  rebuilder.start({ every: (_: number, act: () => void) => (poll = act) } as never);
  /** Returns whether the member is still rebuilding. */
  const step = async (isFlushed = true): Promise<boolean> => {
    poll();
    if (isFlushed) for (const done of flushes.splice(0)) done();
    await pass(replica.clock, 1);
    return replica.conditions.has("rebuilding");
  };
  return { rebuilder, replica, engine, state, votes, reads, disk, history, step };
}

test("a rebuild ends when the log covers the lost one, is applied, and is durable", async () => {
  const { engine, state, votes, step } = await prepared({ term: 5, index: 21, slot: 1 });
  assert.equal(await step(), true);
  state.end = { term: 4, index: 30 };
  assert.equal(await step(), true);
  state.end = { term: 5, index: 21 };
  engine.committedIndex = 21;
  assert.equal(await step(), true);
  engine.appliedIndex = 21;
  assert.equal(await step(false), true);
  assert.notEqual(votes.record.lost, undefined);
  assert.deepEqual([await step(), votes.record.lost], [false, undefined]);
});

test("a log of unknown length is replaced once a proposal is applied that was made after catching up", async () => {
  const { replica, reads, step } = await prepared({ term: 5, index: UNKNOWN_INDEX, slot: 1 });
  assert.deepEqual([await step(), await step(), reads.length, replica.proposed.length], [true, true, 1, 0]);
  reads.shift()!.failed(undefined as never);
  assert.equal(await step(), true);
  reads.shift()!.ready();
  assert.equal(await step(), false);
});

test("a set-aside log is deleted only if it was sound and the cluster has all that it had committed", async () => {
  for (const isSound of [undefined, true] as const)
    for (const lostCommit of [undefined, 7]) {
      const { disk, step } = await prepared({ term: 5, index: 20, slot: 1, isSound }, lostCommit);
      assert.deepEqual(
        [await step(), await disk.exists(ASIDE), await disk.exists(ASIDE.replace("damaged", "lost-writes"))],
        [false, !isSound && lostCommit === undefined, lostCommit !== undefined],
      );
    }
});

for (const [how, lost, copies] of [
  ["damage", { term: 5, index: 20 }, 1],
  ["a lost tail", { term: 6, index: UNKNOWN_INDEX }, 1],
  ["a lack of memory", { term: 5, index: 20, isSound: true }, 0],
] as const)
  test(`after ${how}, a member stops, and records the end of what it may have acknowledged`, async () => {
    const { rebuilder, engine, state, votes, history, step } = await prepared(undefined);
    engine.appliedIndex = engine.committedIndex = 15;
    if (how === "damage") rebuilder.takeCopy("a test");
    else if (how === "a lost tail") rebuilder.tailLost();
    else rebuilder.takeSmallerCopy();
    await step();
    assert.deepEqual([votes.record.lost, state.fatal], [{ ...lost, slot: 2, movesTo: 2 }, "ReopenError"]);
    assert.equal(history.count("copy"), copies);
  });

test("a member that has just become the only voter keeps its log", async () => {
  const { rebuilder, replica, state, votes } = await prepared(undefined);
  state.members = membersOf(1n);
  rebuilder.takeCopy("a test");
  await pass(replica.clock, 1);
  assert.deepEqual([votes.record.lost, state.fatal], [undefined, "CannotContinueError"]);
});

test("the replay of an older membership does not replace the recorded members", async () => {
  const { engine, state, votes, step } = await prepared(undefined);
  const recorded = state.members;
  state.members = membersOf(1n, 3n);
  for (engine.appliedIndex of [9, 11]) {
    await step();
    const { members, membersIndex } = votes.record;
    assert.deepEqual(
      [members, membersIndex],
      engine.appliedIndex < 10 ? [recorded, 10] : [state.members, 11],
    );
  }
});
