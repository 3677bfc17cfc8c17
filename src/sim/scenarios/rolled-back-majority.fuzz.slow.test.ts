// Goal: after a majority has lost data, two members never serve different data, and the member that kept its data does
// not lose it. Method: roll back or wipe the volumes of a majority in a simulated cluster, let it continue, and bring
// back the survivor; first in chosen histories, then in random ones. FUZZ_SEED=seed FUZZ_RUNS=1 repeats a failure.
import assert from "node:assert/strict";
import { test } from "node:test";
import { CannotContinueError } from "../../member/membership/advice.ts";
import { fuzzRuns } from "../../node/testing/fuzz-runs.ts";
import { decodeRangeResponse, encodeRangeRequest } from "../../wire/generated/etcdserverpb.ts";
import { rangeRequest } from "../client.ts";
import { copyVolume, EMPTY_VOLUME, rollBack } from "../fault/rollback.ts";
import type { Machine } from "../machine.ts";
import { SeededRandom } from "../random.ts";
import { type Cluster, others, started } from "../testing/cluster.ts";

/** What one side does after the copy: this many restarts, each with an election, and then this many writes. */
type Progress = { readonly elections: number; readonly writes: number };

type Accident = {
  readonly lost: Progress;
  readonly later: Progress;
  readonly isWiped?: boolean;
  /** The survivor keeps running behind a partition, instead of being restarted. */
  readonly keepsRunning?: boolean;
  /** The majority is restarted when the survivor returns, so that the survivor can campaign. */
  readonly isLeaderless?: boolean;
  /** Checkpoints are frequent, so that the logs are compacted. */
  readonly compacts?: boolean;
  /** Messages arrive without a log summary, like those of etcd. */
  readonly isEtcd?: boolean;
};

type Outcome = {
  readonly cluster: Cluster;
  readonly survivor: Machine;
  readonly majority: Machine[];
  /** The result of a read on the volumes that the majority was given. */
  readonly rolledBackRead: string;
};

const RANGE = encodeRangeRequest(rangeRequest("k"));

async function stop(cluster: Cluster, machines: readonly Machine[]): Promise<void> {
  await cluster.finish("the stops", Promise.all(machines.map((machine) => machine.stop())));
}

async function start(cluster: Cluster, machines: readonly Machine[]): Promise<void> {
  for (const machine of machines) await cluster.finish("a start", machine.start());
}

async function advance(
  cluster: Cluster,
  machines: readonly Machine[],
  { elections, writes }: Progress,
  value: string,
): Promise<void> {
  for (let n = 0; n < elections; n++) {
    for (const machine of machines) machine.kill();
    await start(cluster, machines);
    await cluster.leader(machines);
    await cluster.pass(50);
  }
  const leader = await cluster.leader(machines);
  for (let n = 0; n < writes; n++) await cluster.put(leader, "k", value);
  await cluster.pass(200);
}

/** Plays the accident until just before the survivor is in contact with the majority again. */
async function play(accident: Accident): Promise<Outcome> {
  const { lost, later, isWiped, keepsRunning, isLeaderless, compacts, isEtcd } = accident;
  const cluster = await started(3, { catchUpEntries: 5, checkpointEntries: compacts ? 10 : 10_000 });
  cluster.network.dropsLogSummaries = isEtcd === true;
  const survivor = await cluster.leader();
  const majority = others(cluster, survivor);
  await cluster.put(survivor, "k", "old");
  await cluster.pass(200);
  await stop(cluster, majority);
  const volumes = await Promise.all(
    majority.map((machine) => (isWiped ? EMPTY_VOLUME : copyVolume(machine))),
  );
  await start(cluster, majority);
  await advance(cluster, cluster.machines, lost, "lost");
  cluster.network.partition([[survivor.id], majority.map(({ id }) => id)]);
  if (!keepsRunning) await stop(cluster, [survivor]);
  for (const [at, machine] of majority.entries()) rollBack(machine, volumes[at]!);
  await start(cluster, majority);
  await advance(cluster, majority, later, "later");
  if (compacts || isLeaderless) {
    await stop(cluster, majority);
    await start(cluster, majority);
    if (!isLeaderless) await cluster.leader(majority);
  }
  if (!keepsRunning) await start(cluster, [survivor]);
  return { cluster, survivor, majority, rolledBackRead: isWiped ? "none" : "old at 2" };
}

/** Reads the key on every running member, and returns the distinct results of the reads that succeed. */
async function readEverywhere(cluster: Cluster): Promise<Set<string>> {
  const calls = cluster.machines.flatMap(
    (machine) => machine.call("/etcdserverpb.KV/Range", RANGE, () => {}) ?? [],
  );
  await cluster.until("the reads", () => calls.every(({ done }) => done));
  const results = calls.flatMap(({ messages }) => messages.map((each) => decodeRangeResponse(each).kvs[0]));
  return new Set(results.map((kv) => (kv ? `${Buffer.from(kv.value)} at ${kv.modRevision}` : "none")));
}

/** Checks the invariants while the two sides meet, and returns the members that have stopped. */
async function reunite({ cluster, survivor, majority, rolledBackRead }: Outcome): Promise<Machine[]> {
  cluster.network.heal();
  for (let round = 0; round < 3; round++) {
    const results = await readEverywhere(cluster);
    // A majority that has written nothing may elect the survivor while the first reads are in progress.
    if (round === 0 && survivor.leadsTerm > 0) results.delete(rolledBackRead);
    assert.ok(results.size <= 1, `linearizable reads return ${[...results].join(" and ")}`);
    await cluster.pass(1000);
    // As in a real member's start, a request follows the election.
    const leader = majority.find(({ leadsTerm }) => leadsTerm > 0);
    if (leader !== undefined) await cluster.errorOf(leader, "Lease/LeaseGrant", Uint8Array.of(8, 60));
  }
  const stopped = cluster.machines.filter(({ fatal }) => fatal !== undefined);
  for (const { fatal } of stopped) assert.ok(fatal instanceof CannotContinueError, fatal);
  return stopped;
}

/** The value that `cairn restore --from-member` would keep. */
async function valueOnDisk(cluster: Cluster, machine: Machine): Promise<string | undefined> {
  for (const each of others(cluster, machine)) each.kill();
  if (machine.up) await stop(cluster, [machine]);
  machine.memberOptions = { ...machine.memberOptions, forceNewCluster: true };
  await start(cluster, [machine]);
  await cluster.leader([machine]);
  return cluster.get(machine, "k");
}

const progress = (elections: number, writes: number): Progress => ({ elections, writes });

const ACCIDENTS: Readonly<Record<string, Accident>> = {
  "has fewer entries": { lost: progress(0, 9), later: progress(0, 1) },
  "has more entries": { lost: progress(0, 3), later: progress(0, 9) },
  "lacks only the last write": { lost: progress(0, 1), later: progress(0, 1), keepsRunning: true },
  "has written nothing": { lost: progress(0, 3), later: progress(0, 0) },
  "has the same terms and indexes": { lost: progress(1, 3), later: progress(0, 3) },
  "has the same term, and no request in it yet": { lost: progress(1, 3), later: progress(0, 0) },
  "has a lower term": { lost: progress(3, 3), later: progress(0, 3) },
  "has compacted its log beyond the fork": { lost: progress(0, 3), later: progress(0, 40), compacts: true },
  "is behind the compacted log of the survivor": {
    lost: progress(1, 40),
    later: progress(0, 2),
    compacts: true,
  },
  "was wiped": { lost: progress(0, 3), later: progress(0, 4), isWiped: true },
  "was cut off from the running survivor": {
    lost: progress(1, 3),
    later: progress(0, 3),
    keepsRunning: true,
  },
  "sends no summary and has fewer entries": { lost: progress(0, 9), later: progress(0, 1), isEtcd: true },
  "sends no summary and has more entries": { lost: progress(0, 3), later: progress(1, 9), isEtcd: true },
  "sends no summary and has the same terms": { lost: progress(1, 3), later: progress(0, 3), isEtcd: true },
};

for (const [name, accident] of Object.entries(ACCIDENTS)) {
  test(`the survivor stops and keeps its data if the rolled-back majority ${name}`, async () => {
    const outcome = await play(accident);
    const { cluster, survivor, majority } = outcome;
    assert.deepEqual(
      (await reunite(outcome)).map(({ id }) => id),
      [survivor.id],
    );
    const { message, fields } = survivor.fatal as CannotContinueError;
    assert.equal(message, "this member's history differs from that of the leader");
    assert.match(String(fields["next-steps"]), /cairn doctor.*restore --from-member.*member join/);
    await cluster.put(majority[0]!, "k", "the majority continues");
    assert.equal(await valueOnDisk(cluster, survivor), "lost");
  });
}

test("a survivor with a higher term gets no vote from members that have committed other entries", async () => {
  const outcome = await play({ lost: progress(4, 3), later: progress(0, 3), isLeaderless: true });
  const { cluster, survivor, majority } = outcome;
  cluster.network.heal();
  cluster.network.partition(majority.map(({ id }) => [id]));
  await cluster.pass(5000);
  assert.ok(cluster.machines.every(({ up, leadsTerm }) => up && leadsTerm === 0));
  const rejections = cluster.lines.filter((line) =>
    line.endsWith("rejected a member with a different history"),
  );
  assert.equal(rejections.length, 4, "each side logs each member of the other side once");
  await reunite(outcome);
  assert.ok(survivor.fatal !== undefined && majority.every(({ up }) => up));
});

test("a rolled-back majority that elects the survivor gets its data back", async () => {
  const cluster = await started();
  const survivor = await cluster.leader();
  const majority = others(cluster, survivor);
  await cluster.put(survivor, "k", "old");
  await stop(cluster, majority);
  const volumes = await Promise.all(majority.map(copyVolume));
  await start(cluster, majority);
  await advance(cluster, cluster.machines, progress(1, 3), "kept");
  await stop(cluster, [survivor]);
  for (const [at, machine] of majority.entries()) rollBack(machine, volumes[at]!);
  await start(cluster, [survivor, majority[0]!]);
  await cluster.leader();
  await start(cluster, [majority[1]!]);
  await cluster.leader();
  for (const machine of cluster.machines) assert.equal(await cluster.get(machine, "k"), "kept");
});

test("a wiped majority that has written nothing may elect the survivor during a read", () =>
  trySeed(223_295));

test("a leader sends no summaries once its followers have responded", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  await cluster.pass(200);
  const before = cluster.network.counts.logSummaries;
  assert.ok(before > 0);
  for (const machine of cluster.machines) {
    await cluster.put(machine, "k", "v");
    await cluster.get(machine, "k");
  }
  await cluster.pass(1000);
  assert.equal(await cluster.leader(), leader);
  assert.equal(cluster.network.counts.logSummaries, before);
});

async function trySeed(seed: number): Promise<void> {
  const random = new SeededRandom(seed);
  const outcome = await play({
    lost: progress(random.below(4), random.pick([1, 2, 3, 8, 30])),
    later: progress(random.below(4), random.pick([0, 1, 2, 3, 8, 30])),
    isWiped: random.once(4),
    keepsRunning: random.once(2),
    isLeaderless: random.once(3),
    compacts: random.once(2),
  });
  const { cluster, survivor } = outcome;
  await cluster.pass(random.below(1500));
  await reunite(outcome);
  assert.equal(await valueOnDisk(cluster, survivor), "lost");
}

test("no rollback of a majority leads to different reads, or overwrites the survivor's data", async () => {
  const first = Number(process.env["FUZZ_SEED"] ?? 1);
  for (let seed = first; seed < first + fuzzRuns({ short: 2, long: 100 }); seed++)
    await trySeed(seed).catch((cause: unknown) => {
      throw new Error(`FUZZ_SEED=${seed} FUZZ_RUNS=1: ${String(cause)}`, { cause });
    });
});
