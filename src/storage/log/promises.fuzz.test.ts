// Goal: whatever the log reports as done is durable at that moment: a flush, a checkpoint, a snapshot and a start.
// Method: generated histories of overlapping work on a slow disk that checks the order of writes. At each report, the
// bytes that are durable are copied, and a log that is opened on the copy must have everything that was promised.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { clusterId, index, memberId, term } from "../../base/brand.ts";
import { equalBytes } from "../../base/bytes.ts";
import { SimClock } from "../../sim/clock.ts";
import type { SimDisk } from "../../sim/disk.ts";
import { entryFor, LogModel } from "../../sim/log-model.ts";
import type { SeededRandom } from "../../sim/random.ts";
import { Stepper } from "../../sim/stepper.ts";
import { forEachSeed } from "../../sim/testing/seeds.ts";
import {
  type CheckpointInput,
  type Entry,
  type EntryLocation,
  EntryType,
  type HardState,
  type LogSource,
  type WrittenImage,
} from "./contract.ts";
import { LOG_LIMITS, type LogLimits } from "./disk-budget.ts";
import type { Log } from "./log.ts";
import { openTestLog } from "./testing/open-test-log.ts";
import { DIRECTORY, WatchedDisk } from "./testing/watched-disk.ts";

const identity = { memberId: memberId(11n), clusterId: clusterId(22n) };
const KEYS = 10;

/** What a log must have after a power loss. */
type Promised = {
  readonly what: string;
  readonly disk: SimDisk;
  readonly entries: readonly Entry[];
  readonly hardState: HardState | undefined;
  readonly checkpoint: number;
  readonly applied: number;
};

class History {
  readonly watched: WatchedDisk;
  readonly #random: SeededRandom;
  readonly #clock = new SimClock();
  readonly #stepper = new Stepper(this.#clock, turn);
  readonly #limits: LogLimits;
  /** A member on PostgreSQL writes its records before their flush. */
  readonly #writesEarly: boolean;
  readonly #model = new LogModel();
  readonly #promises: Promised[] = [];
  readonly #pending = new Set<Promise<unknown>>();
  /** The index and the key of each write that was ever applied. */
  readonly #writes: { readonly at: number; readonly key: number }[] = [];
  #log!: Log;
  /** The log since the last snapshot, and the entries of it that were reported as durable. */
  #entries: Entry[] = [];
  readonly #flushed = new Set<Entry>();
  #term = 1;
  #appliedTerm = 1;
  #stagedState: HardState | undefined;
  #hardState: HardState | undefined;
  #checkpoint = 0;
  #pin: { readonly release: () => void; readonly rows: LogModel } | undefined;

  constructor(random: SeededRandom) {
    this.#random = random;
    this.#writesEarly = random.once(3);
    this.#limits = {
      ...LOG_LIMITS,
      segmentBytesFirst: 8 << 10,
      segmentBytesMax: 16 << 10,
      cacheBytesMax: 256 << 10,
      reserveBytes: 4 << 10,
      catchUpEntries: random.pick([0, 3]),
      reclaimSlackBytes: 4 << 10,
    };
    this.watched = new WatchedDisk(this.#clock, random.fork(), this.#limits.supersededMillis);
  }

  async run(steps: number): Promise<void> {
    await this.#start();
    for (let step = 0; step < steps; step++) {
      await this.#step();
      await this.#stepper.pass(this.#random.pick([0, 2, 50, 3000]));
      this.#apply();
      assert.equal(this.#model.wrongRow(this.#log), undefined);
      assert.equal(this.#pin?.rows.wrongRow(this.#log), undefined, "a pinned value stays readable");
      assert.ifError(this.watched.broken[0]);
      for (const promised of this.#promises.splice(0)) await this.#verify(promised);
    }
    await this.#settle();
    await this.#wait(this.#log.close());
    assert.ifError(this.watched.broken[0]);
    for (const promised of this.#promises.splice(0)) await this.#verify(promised);
  }

  async #step(): Promise<void> {
    const random = this.#random;
    const roll = random.below(30);
    if (roll < 18) {
      this.#append();
      if (!random.once(4)) this.#flush();
    } else if (roll < 21) this.#inBackground(this.#log.checkpoint(this.#source()), this.#model.applied);
    else if (roll < 24) this.#inBackground(this.#log.reclaim(this.#source(), random.once(2)), 0);
    else if (roll < 26) this.#togglePin();
    else if (roll < 28) await this.#installSnapshot();
    else await this.#restart();
  }

  #wait<T>(work: Promise<T>): Promise<T> {
    return this.#stepper.finish("the log's work", work, 3_600_000);
  }

  #track(work: Promise<unknown>): void {
    const tracked: Promise<unknown> = work.then(
      () => this.#pending.delete(tracked),
      (error) => this.watched.broken.push(error),
    );
    this.#pending.add(tracked);
  }

  /** When the job has ended, the checkpoint must include the entry `applied`. */
  #inBackground(job: Promise<void>, applied: number): void {
    this.#track(
      job.then(() => {
        this.#checkpoint = Math.max(this.#checkpoint, applied);
        this.#promise("a checkpoint");
      }),
    );
  }

  async #settle(): Promise<void> {
    await this.#wait(Promise.all(this.#pending));
  }

  async #start(): Promise<void> {
    const disk = this.watched.disk.attach();
    const options = {
      directory: DIRECTORY,
      disk,
      clock: this.#clock,
      expected: identity,
      limits: this.#limits,
    };
    this.#log = await this.#wait(openTestLog(options));
    await this.#wait(this.#log.start(identity, () => true));
  }

  /** The process dies with records that only the page cache has. Its successor may acknowledge them without a flush. */
  async #restart(): Promise<void> {
    await this.#settle();
    this.#append(true);
    this.#pin = undefined;
    const { disk } = this.watched;
    // After a failed fsync, those records are stored only if they are written again.
    if (this.#random.once(2))
      for (const [path, inode] of disk.inodes) if (path.endsWith(".segment")) inode.failSync();
    disk.killProcess();
    await this.#start();
    this.#acknowledgement("a start")();
  }

  /** A new leader may replace the entries that are not applied yet. */
  #append(writesEarly = this.#writesEarly): void {
    const random = this.#random;
    const { applied } = this.#model;
    if (!this.#writesEarly && random.once(6)) {
      this.#term++;
      const last = applied + random.below(3);
      this.#entries = this.#entries.filter((entry) => entry.index <= last);
    }
    const first = Math.max(applied, this.#entries.at(-1)?.index ?? 0) + 1;
    const entries = Array.from({ length: random.between(1, 3) }, (_, i) => ({
      ...entryFor(first + i, random.below(KEYS), random.below(random.once(4) ? 6000 : 600), this.#term),
      type: random.pick(Object.values(EntryType)),
    }));
    this.#entries.push(...entries);
    const hardState = { term: term(this.#term), vote: BigInt(100 + this.#term), commit: index(applied) };
    this.#stagedState = hardState;
    if (writesEarly) this.#log.writer.appendAndWrite(entries, hardState);
    else this.#log.writer.append(entries, hardState);
  }

  #flush(): void {
    const { writer } = this.#log;
    const acknowledge = this.#acknowledgement("a flush");
    if (this.#random.once(2)) {
      this.#track(new Promise<void>((resolve) => writer.flush(() => resolve(acknowledge()))));
      return;
    }
    if (this.#random.once(2)) writer.flushSync();
    else assert.ok(writer.tryFlushSync());
    acknowledge();
  }

  /** Returns the function to call when everything that is staged now is reported as durable. */
  #acknowledgement(what: string): () => void {
    const entries = this.#entries.slice();
    const { writer } = this.#log;
    const hardState = this.#stagedState;
    const newest = entries.at(-1)?.index ?? 0;
    const last = newest < this.#log.raft.firstIndex() ? undefined : writer.locationOf(index(newest));
    return () => {
      for (const entry of entries) this.#flushed.add(entry);
      if (hardState !== undefined && !isBehind(hardState, this.#hardState)) this.#hardState = hardState;
      const { file, offset } = this.watched.marks[1]!;
      if (last !== undefined && (file - last.file || offset - last.offset) < 0)
        this.watched.broken.push(new Error(`the newest flush mark does not cover ${what}`));
      this.#promise(what);
    };
  }

  /** Leaves some flushed entries unapplied, so that a new leader has something to replace. */
  #apply(): void {
    for (const entry of this.#entries) {
      if (entry.index <= this.#model.applied) continue;
      if (!this.#flushed.has(entry) || this.#random.once(8)) return;
      const { file, offset } = this.#log.writer.locationOf(entry.index);
      this.#write(this.#model, entry, { file, offset });
      this.#appliedTerm = entry.term;
    }
  }

  #write(model: LogModel, { index: at, data }: Entry, { file, offset }: EntryLocation): void {
    model.apply(at, data, file, offset);
    this.#writes.push({ at, key: data[1]! });
  }

  #source(model = this.#model): LogSource {
    return {
      store: model,
      get appliedIndex() {
        return model.appliedIndex;
      },
      checkpoint: () => ({ ...model.checkpoint(), appliedTerm: term(this.#appliedTerm) }),
    };
  }

  #togglePin(): void {
    if (this.#pin !== undefined) {
      this.#pin.release();
      this.#pin = undefined;
      return;
    }
    const rows = new LogModel();
    for (const [key, row] of this.#model.rows) rows.rows.set(key, { ...row });
    this.#pin = { release: this.#log.pin(), rows };
  }

  /** The snapshot has a new value for every key. Its image is written by the checkpoint, or received beforehand. */
  async #installSnapshot(): Promise<void> {
    this.#flush();
    await this.#settle();
    const log = this.#log;
    const received = new LogModel();
    const runs = log.newRuns();
    for (let key = 0; key < KEYS; key++) {
      const entry = entryFor(log.raft.lastIndex() + 1 + key, key, this.#random.below(3000));
      this.#write(received, entry, runs.add(entry.data));
      if (runs.full) await this.#wait(runs.drain());
    }
    const files = await this.#wait(runs.finish());
    if (this.#random.once(3)) await this.#wait(log.checkpoint(this.#source()));
    this.#appliedTerm = this.#term;
    let input = this.#source(received).checkpoint();
    if (this.#random.once(2)) input = { ...input, image: await this.#receiveImage(input) };
    const installed = (): void => {
      this.#entries = [];
      for (const [key, row] of received.rows) this.#model.rows.set(key, row);
      this.#model.applied = this.#checkpoint = received.applied;
      this.#promise("a snapshot");
    };
    const point = { index: received.appliedIndex, term: term(this.#term), runs: files };
    await this.#wait(
      log.installSnapshot(point, { ...this.#source(received), checkpoint: () => input }, installed),
    );
  }

  #receiveImage({ image: source, ...meta }: CheckpointInput): Promise<WrittenImage> {
    assert.ok("next" in source && meta.tables instanceof Uint8Array);
    const { image } = this.#log.newState();
    image.begin({ ...meta, tables: meta.tables });
    for (let chunk = source.next(); chunk !== undefined; chunk = source.next()) image.add(chunk);
    image.end();
    return this.#wait(image.finish());
  }

  #promise(what: string): void {
    this.#promises.push({
      what,
      disk: this.watched.afterPowerLoss(this.#random),
      entries: this.#entries.filter((entry) => this.#flushed.has(entry)),
      hardState: this.#hardState,
      checkpoint: this.#checkpoint,
      applied: this.#model.applied,
    });
  }

  async #verify({ what, disk, entries, hardState, checkpoint, applied }: Promised): Promise<void> {
    const log = await openTestLog({ directory: DIRECTORY, disk, expected: identity, limits: this.#limits });
    const start = log.checkpointMeta?.appliedIndex ?? 0;
    assert.ok(start >= checkpoint, `after ${what}, the checkpoint is at ${start} instead of ${checkpoint}`);
    assert.deepEqual(log.damageAtOpen.repaired, []);
    const found = log.hardState;
    assert.ok(
      hardState === undefined || (found && !isBehind(found, hardState)),
      `after ${what}, the hard state is lost`,
    );
    if (hardState !== undefined) assert.equal(found!.vote, BigInt(100 + found!.term));
    assert.ok(
      (found?.commit ?? 0) >= log.raft.firstIndex() - 1,
      "Raft requires that dropped entries are committed",
    );
    for (const entry of entries.filter((each) => each.index >= Math.min(start + 1, log.raft.firstIndex()))) {
      const [stored] = log.raft.entries(entry.index, index(entry.index + 1), 1);
      const isKept =
        typeof stored === "object" &&
        stored.term === entry.term &&
        stored.type === entry.type &&
        equalBytes(stored.data, entry.data);
      assert.ok(isKept, `after ${what}, entry ${entry.index} is lost`);
    }
    const restored = new LogModel();
    await restored.restore(log, applied);
    assert.equal(restored.wrongRow(log), undefined, `after ${what}`);
    const expected = this.#writes
      .filter(({ at }) => at <= restored.applied)
      .map(({ key, at }) => [key, at] as const);
    assert.deepEqual(new Map([...restored.rows].map(([key, { main }]) => [key, main])), new Map(expected));
    await log.close();
  }
}

function isBehind(state: HardState, other: HardState | undefined): boolean {
  return other !== undefined && (state.term < other.term || state.commit < other.commit);
}

test("whatever the log reports as done survives a power loss at that very moment", async () => {
  await forEachSeed({ short: 2, long: 200 }, async (random) => {
    const history = new History(random);
    await history.run(60);
    const { manifests, deletions } = history.watched.seen;
    assert.ok(manifests > 0 && deletions > 0, "the history replaces files");
  });
});
