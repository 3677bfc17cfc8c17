// Goal: a flipped bit in a file of one follower never makes it serve wrong data. The follower repairs its data by
// itself, and the cluster keeps serving. Method: a new simulated cluster for each bit, with one kind of file after the
// other. FUZZ_RUNS=200 is the long form; FUZZ_SEED=seed FUZZ_RUNS=1 repeats a failure.
import assert from "node:assert/strict";
import { test } from "node:test";
import { fuzzRuns } from "../../node/testing/fuzz-runs.ts";
import { fileKind } from "../file-kind.ts";
import { usedBytes } from "../flips.ts";
import { DATA_DIRECTORY, type Machine } from "../machine.ts";
import { SeededRandom } from "../random.ts";
import { others, started } from "../testing/cluster.ts";

const SEED = Number(process.env["FUZZ_SEED"] ?? 1);
const RUNS = fuzzRuns({ short: 3, long: 10 });
const DIRECTORY = `${DATA_DIRECTORY}/member/cairn`;
const KEYS = 30;
const PUTS = 90;

async function flipOne({ disk }: Machine, seed: number): Promise<string> {
  const random = new SeededRandom(seed);
  const files = (await disk.list(DIRECTORY)).filter(
    (name) => disk.bytesOf(`${DIRECTORY}/${name}`).length > 0,
  );
  const kinds = [...new Set(files.map(fileKind))];
  const kind = kinds[seed % kinds.length]!;
  const name = random.pick(files.filter((each) => fileKind(each) === kind));
  const bytes = disk.bytesOf(`${DIRECTORY}/${name}`).slice();
  bytes[random.below(usedBytes(bytes))]! ^= 1 << random.below(8);
  disk.place(`${DIRECTORY}/${name}`, bytes);
  return name;
}

async function tryFlip(seed: number): Promise<void> {
  const cluster = await started(3, { catchUpEntries: 10, checkpointEntries: 30 });
  const leader = await cluster.leader();
  const values = new Map<string, string>();
  const putSome = async (from: number, to: number): Promise<void> => {
    for (let n = from; n < to; n++) {
      const value = `${n}.${"v".repeat((n * 97) % 3000)}`;
      await cluster.put(leader, `k${n % KEYS}`, value);
      values.set(`k${n % KEYS}`, value);
    }
  };
  await putSome(0, PUTS);
  const follower = others(cluster, leader)[0]!;
  follower.kill();
  const name = await flipOne(follower, seed);
  await cluster.finish("a start", follower.start());
  // The other two members keep serving, whatever happens to the damaged follower.
  await putSome(PUTS, PUTS + 5);
  const newest = leader.member.replica.store.currentRevision;
  const { replica } = follower.member;
  await cluster.until(
    "it follows",
    () => !replica.conditions.has("rebuilding") && replica.store.currentRevision === newest,
  );
  for (const [key, value] of values)
    assert.equal(await cluster.get(follower, key), value, `${key} after damage to ${name}`);
}

test("a flipped bit in a follower's files is harmless, or repaired without an operator", async () => {
  for (let seed = SEED; seed < SEED + RUNS; seed++)
    await tryFlip(seed).catch((error: unknown) => {
      throw new Error(
        `FUZZ_SEED=${seed} FUZZ_RUNS=1: ${error instanceof Error ? error.message : String(error)}`,
      );
    });
});
