// Goal: a replica's log has each row before it is applied, and a start applies only whole rows. Method: a log that is an
// array, which a kill may cut inside a row.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../ports/clock.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import type { Entry, HardState } from "../../storage/log/contract.ts";
import type { Log } from "../../storage/log/log.ts";
import { encodePosition, LocalLog, positionOf } from "./local-log.ts";
import { FIRST_ROW, proposal, rowAfter } from "./testing/rows.ts";

const first = rowAfter(FIRST_ROW, { entries: [proposal(1), proposal(2)] });
const empty = rowAfter(first);
const second = rowAfter(empty, { epoch: 2, entries: [proposal(3), proposal(4)] });

function setUp(entries: Entry[] = [], hardState?: HardState, checkpointMeta?: object) {
  const clock = Object.assign(new ManualClock(), { yield: async () => {} });
  const flushes: (() => void)[] = [];
  const applied: number[] = [];
  const log = {
    hardState,
    checkpointMeta,
    raft: {
      lastIndex: () => entries.length,
      entries: (from: number, to: number) => entries.slice(from - 1, to - 1),
    },
    writer: {
      appendedBytes: 0,
      appendAndWrite(added: readonly Entry[], state: HardState) {
        entries.push(...added);
        log.hardState = state;
        this.appendedBytes += added.length;
      },
      flush: (done: () => void) => flushes.push(done),
    },
  };
  const local = new LocalLog({
    log: log as unknown as Log,
    clock: clock as unknown as Clock,
    // A replay may run out of time after any entry.
    apply: (batch, until) => {
      const taken = until === undefined ? batch : batch.slice(0, 1);
      assert.ok(
        taken.at(-1)!.index <= log.hardState!.commit,
        "only a row that is written completely is applied",
      );
      applied.push(...taken.map(({ index }) => index));
      return taken.length;
    },
    onFlushed() {},
  });
  return { clock, log, local, flushes, applied };
}

function checkpointOf({ appliedIndex, appliedTerm, position }: LocalLog) {
  return { appliedIndex, appliedTerm, confState: encodePosition(position) };
}

test("a start applies each entry of the whole rows once, and none of a partly written row", async () => {
  const before = setUp();
  for (const row of [first, empty]) before.local.append(row);
  const { local, applied } = setUp([...first.entries, second.entries[0]!], before.log.hardState);
  await local.replay();
  assert.deepEqual([applied, local.position, local.appliedIndex], [[1, 2], positionOf(first), 2]);
  local.append(second);
  assert.deepEqual([local.position, local.appliedIndex, local.appliedTerm], [positionOf(second), 4, 2]);
});

test("a replica is at the same place after a row, whether it was appended, replayed, installed or checkpointed", async () => {
  const live = setUp();
  const entries: Entry[] = [];
  let row = FIRST_ROW;
  // The row's number, its last index and its epoch all differ, so that none can stand in for another.
  for (const epoch of [20, 20, 31]) {
    const earlier = checkpointOf(live.local);
    row = rowAfter(row, { epoch, entries: [proposal(1), proposal(2), proposal(3)] });
    entries.push(...row.entries);
    live.local.append(row);
    const installed = setUp().local;
    installed.restored(row);
    const { hardState } = live.log;
    const ways = {
      appended: live.local,
      installed,
      "replayed from the start": setUp(entries, hardState).local,
      "replayed from a checkpoint": setUp(entries, hardState, earlier).local,
      checkpointed: setUp(entries, hardState, checkpointOf(live.local)).local,
      "installed and restarted": setUp([], undefined, checkpointOf(installed)).local,
    };
    for (const [way, local] of Object.entries(ways)) {
      await local.replay();
      const place = [local.position, local.appliedIndex, local.appliedTerm];
      assert.deepEqual(place, [positionOf(row), entries.length, epoch], way);
    }
  }
});

test("an fsync starts 50 ms after a row, and a row that arrives during it gets another", () => {
  const { clock, local, flushes } = setUp();
  local.append(first);
  clock.advance(50);
  local.append(second);
  flushes[0]!();
  clock.advance(50);
  flushes[1]!();
  clock.advance(1000);
  assert.equal(flushes.length, 2);
});
