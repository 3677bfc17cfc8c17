// Goal: a single member starts on every sound copy of its files, and on no files hides a loss. Method: draws of a copy,
// made while the member writes, checkpoints and reclaims, and of a fault. verdict.ts judges each start. The simulated disk
// has no owners or inodes; the interop case `starts:` changes those, and copies with the real programs.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  decodeRangeResponse,
  decodeStatusResponse,
  encodeCompactionRequest,
  encodeRangeRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { rangeRequest } from "../client.ts";
import type { Machine } from "../machine.ts";
import type { SeededRandom } from "../random.ts";
import { type Cluster, started } from "../testing/cluster.ts";
import { copyFiles, PROGRAMS } from "../testing/copies/copier.ts";
import { FAULTS, type Files, injectFault } from "../testing/copies/faults.ts";
import { type Draw, judge, KEYS, keyOf, type Start, Tally, valueFor } from "../testing/copies/verdict.ts";
import { forEachSeed } from "../testing/seeds.ts";

const NOTHING = new Uint8Array();
const filesOf = ({ disk }: Machine): Files =>
  new Map([...disk.inodes.keys()].map((path) => [path, disk.bytesOf(path)]));

class Life {
  written = -1;
  readonly cluster: Cluster;
  readonly machine: Machine;
  readonly random: SeededRandom;

  constructor(cluster: Cluster, random: SeededRandom) {
    this.cluster = cluster;
    this.machine = cluster.machines[0]!;
    this.random = random;
  }

  async write(count: number): Promise<void> {
    const bytes = this.random.pick([40, 700, 3000, 9000]);
    for (let left = count; left > 0; left--) {
      await this.cluster.put(this.machine, keyOf(this.written + 1), valueFor(this.written + 1, bytes));
      this.written++;
    }
  }

  async reclaim(): Promise<void> {
    await this.write(1);
    const { currentRevision: revision } = this.machine.member.replica.store;
    await this.cluster.call(
      this.machine,
      "KV/Compact",
      encodeCompactionRequest({ revision, physical: true }),
      () => {},
    );
    await this.cluster.call(this.machine, "Maintenance/Defragment", NOTHING, () => {});
  }

  async restart(): Promise<void> {
    if (this.random.once(2)) this.machine.kill();
    else await this.cluster.finish("a stop", this.machine.stop());
    await this.cluster.start();
  }

  async work(steps = 1): Promise<void> {
    const { cluster, machine, random } = this;
    for (let left = steps; left > 0; left--) {
      const chosen = random.below(24);
      if (chosen < 12) await this.write(random.between(1, 3));
      else if (chosen < 16) await this.write(random.between(5, 25));
      else if (chosen < 19) await cluster.finish("a checkpoint", machine.member.housekeeping.checkpointNow());
      else if (chosen < 21) await this.reclaim();
      else if (chosen < 23) await cluster.pass(random.pick([300, 3500]));
      else await this.restart();
    }
  }
}

/** Leaves the member killed, and returns the files on which it is to start. */
async function drawFiles(life: Life): Promise<{ what: string; draw: Draw }> {
  const { machine, random } = life;
  const program = random.pick([...PROGRAMS, ...PROGRAMS, undefined]);
  const isOverOlder = program !== undefined && random.once(2);
  const [files, work] = [new Map() as Files, () => life.work()];
  await life.write(KEYS);
  await life.work(random.below(6));
  if (isOverOlder) {
    await copyFiles(machine.disk, files, { program, random, work });
    await life.work(random.below(12));
  }
  const [earlier, older] = [filesOf(machine), new Set(files.keys())];
  await life.write(random.between(1, 4));
  const before = life.written;
  let marked = before;
  const onOpened = (path: string): void => {
    if (path.endsWith("/FLUSHED")) marked = life.written;
  };
  const vanished = program ? await copyFiles(machine.disk, files, { program, random, work, onOpened }) : [];
  const revision = machine.member.replica.store.currentRevision;
  machine.kill();
  if (program === undefined) for (const [path, bytes] of filesOf(machine)) files.set(path, bytes);
  const fault = injectFault(random.pick(["none", "none", ...FAULTS]), files, earlier, random);
  // Only the loss of a file with data excuses a refusal.
  const hasFailed = vanished.some((path) => /\.(segment|run|image|manifest)$/.test(path));
  const hasStaleFile = vanished.some((path) => path.endsWith(".segment") && older.has(path));
  const what = `${program ?? "no copy"}${isOverOlder ? " over an older copy" : ""}, ${fault.kind} ${fault.path} ${fault.offset}`;
  return { what, draw: { fault, files, before, marked, revision, hasFailed, hasStaleFile } };
}

async function startOn({ cluster, machine }: Life, files: Files): Promise<Start> {
  machine.disk.wipe();
  for (const [path, bytes] of files) machine.disk.place(path, bytes);
  const refusal = await cluster.finish(
    "a start",
    machine.start().then(() => undefined, String),
  );
  if (refusal !== undefined) {
    assert.match(refusal, /cairn restore --from-member|cairn inspect/);
    return { files: filesOf(machine) };
  }
  const read = async (key: number): Promise<string | null | undefined> => {
    const call = machine.call(
      "/etcdserverpb.KV/Range",
      encodeRangeRequest(rangeRequest(keyOf(key))),
      () => {},
    );
    await cluster.until("a read", () => call?.done !== false, 60_000);
    if (call?.messages[0] === undefined) return null;
    const value = decodeRangeResponse(call.messages[0]).kvs[0]?.value;
    return value && Buffer.from(value).toString();
  };
  const values = [];
  for (let key = 0; key < KEYS; key++) values.push(await read(key));
  if (!machine.up) return { files: filesOf(machine) };
  const { currentRevision: revision, compactedRevision } = machine.member.replica.store;
  const { errors } = await cluster.call(machine, "Maintenance/Status", NOTHING, decodeStatusResponse);
  // Superseded files are deleted after some seconds.
  await cluster.pass(4000);
  const isAnnounced =
    compactedRevision === revision && /without some acknowledged writes/.test(errors.join());
  return { files: filesOf(machine), served: { values, revision, isAnnounced } };
}

test("no sound copy is refused, and no start hides a loss", async (t) => {
  const tally = new Tally();
  await forEachSeed({ short: 100, long: 2000 }, async (random, seed) => {
    const life = new Life(await started(1), random);
    const { what, draw } = await drawFiles(life);
    tally.add(judge(draw, await startOn(life, draw.files)), `FUZZ_SEED=${seed}, ${what}`);
  });
  t.diagnostic(String(tally));
  assert.deepEqual(tally.wrong, [], String(tally));
});
