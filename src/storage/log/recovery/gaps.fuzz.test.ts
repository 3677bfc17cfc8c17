// Goal: a log that opens despite damaged records has the hard state, and every entry after its checkpoint, of the undamaged
// log, and never returns a wrong byte, also after another restart. Method: random logs in which leaders overwrite each
// other's entries, with flipped bits and zeroed ranges. FUZZ_SEED=seed FUZZ_RUNS=1 repeats a failure.
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, index, memberId, term } from "../../../base/brand.ts";
import { fuzzRuns } from "../../../node/testing/fuzz-runs.ts";
import { SimDisk } from "../../../sim/disk.ts";
import { usedBytes } from "../../../sim/flips.ts";
import { entryFor, LogModel } from "../../../sim/log-model.ts";
import { SeededRandom } from "../../../sim/random.ts";
import type { Entry, HardState } from "../contract.ts";
import { LOG_LIMITS } from "../disk-budget.ts";
import { CorruptionError, LogOpenError } from "../errors.ts";
import type { Log } from "../log.ts";
import { flush, openTestLog } from "../testing/open-test-log.ts";

const SEED = Number(process.env["FUZZ_SEED"] ?? 1);
const RUNS = fuzzRuns({ short: 20, long: 100 });
const directory = "/data";
const identity = { memberId: memberId(11n), clusterId: clusterId(22n) };
const limits = {
  ...LOG_LIMITS,
  segmentBytesFirst: 8192,
  segmentBytesMax: 8192,
  reserveBytes: 0,
  catchUpEntries: 20,
};

type Written = { readonly entries: Entry[]; readonly hardState: HardState; readonly checkpoint: number };

async function open(disk: SimDisk): Promise<Log> {
  const log = await openTestLog({
    directory,
    disk: disk.attach(),
    expected: identity,
    limits,
    tolerates: "all entries",
  });
  await log.start(identity);
  return log;
}

async function write(disk: SimDisk, random: SeededRandom): Promise<Written> {
  const log = await open(disk);
  const model = new LogModel();
  const entries: Entry[] = [];
  let [current, checkpoint] = [0, 0];
  for (let step = 0; step < 80; step++) {
    const isNewTerm = step === 0 || random.once(8);
    if (isNewTerm) {
      current++;
      entries.length -= random.below(entries.length - model.applied + 1);
    }
    const entry = { ...entryFor(entries.length + 1, step, 20 + random.below(200)), term: term(current) };
    entries.push(entry);
    const state = { term: term(current), vote: BigInt(current), commit: index(model.applied) };
    log.writer.append([entry], isNewTerm || random.once(3) ? state : undefined);
    await flush(log);
    if (!random.once(5)) continue;
    for (const { index: at, data } of entries.slice(model.applied, entries.length - random.below(3))) {
      const { file, offset } = log.writer.locationOf(at);
      model.apply(at, data, file, offset);
    }
    if (model.applied === 0 || !random.once(5)) continue;
    checkpoint = model.applied;
    log.writer.append([], { ...state, commit: index(checkpoint) });
    const appliedTerm = entries[checkpoint - 1]!.term;
    const { store, appliedIndex } = model;
    await log.checkpoint({ store, appliedIndex, checkpoint: () => ({ ...model.checkpoint(), appliedTerm }) });
  }
  const hardState = log.hardState!;
  await log.close();
  return { entries, hardState, checkpoint };
}

async function damage(disk: SimDisk, random: SeededRandom): Promise<void> {
  const path = `${directory}/${random.pick((await disk.list(directory)).filter((name) => name.endsWith(".segment")))}`;
  const bytes = disk.bytesOf(path).slice();
  const at = random.below(usedBytes(bytes));
  if (random.once(3)) bytes.fill(0, at, at + random.below(1000));
  else bytes[at]! ^= 1 << random.below(8);
  disk.place(path, bytes);
}

function check(log: Log, { entries, hardState, checkpoint }: Written): void {
  assert.deepEqual([log.hardState, log.raft.lastIndex()], [hardState, entries.length]);
  assert.ok(log.raft.firstIndex() <= checkpoint + 1);
  for (const entry of entries.slice(log.raft.firstIndex() - 1)) {
    assert.equal(log.raft.term(entry.index), entry.term);
    try {
      const [found] = log.raft.entries(entry.index, index(entry.index + 1), 0) as Entry[];
      assert.deepEqual([found!.type, [...found!.data]], [entry.type, [...entry.data]]);
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
    }
  }
}

/** Returns whether the log has opened with damage. */
async function tryDamage(seed: number): Promise<boolean> {
  const random = new SeededRandom(seed);
  const disk = new SimDisk({ random: random.fork() });
  const written = await write(disk, random);
  for (let left = 1 + random.below(3); left > 0; left--) await damage(disk, random);
  const log = await open(disk).catch((error: unknown) =>
    assert.ok(error instanceof LogOpenError, String(error)),
  );
  if (log === undefined) return false;
  const isDamaged = log.repair.files.some((file) => file.damage !== undefined);
  check(log, written);
  await flush(log);
  await log.close();
  const again = await open(disk);
  check(again, written);
  await again.close();
  return isDamaged;
}

test("a log opens with damaged records only if it knows what they were", async () => {
  let tolerated = 0;
  for (let seed = SEED; seed < SEED + RUNS; seed++) {
    const isTolerated = await tryDamage(seed).catch((error: unknown) => {
      throw new Error(`FUZZ_SEED=${seed} FUZZ_RUNS=1: ${String(error)}`);
    });
    if (isTolerated) tolerated++;
  }
  assert.ok(RUNS < 100 || tolerated > RUNS / 10, `${tolerated} of ${RUNS} logs opened with damage`);
});
