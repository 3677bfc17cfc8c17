// One power cut of all members under load, and the way back. The seed chooses the moment, the activity and the surviving
// sectors, but not the kernel's timing, so the directories are saved as the cut has left them.
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { errorText } from "../../src/base/error-text.ts";
import { SeededRandom } from "../../src/sim/random.ts";
import { mustRun } from "../../test/framework/process/command.ts";
import type { Server } from "../../test/framework/server.ts";
import { until } from "../../test/framework/until.ts";
import { type Condition, FileSystem, type FileSystemKind } from "./file-system.ts";
import { type Expected, LostWrites, write, writeOf } from "./history.ts";
import {
  judgeAll,
  killAll,
  planMembers,
  type Site,
  startAll,
  succeeds,
  withClient,
  writeRange,
} from "./members.ts";
import { Operator } from "./operator.ts";
import { findText, saveCopy } from "./saved-copy.ts";

/** With these, a small store has snapshots, and has dropped the start of its log. */
const FLAGS = ["--snapshot-count=500", "--snapshot-catchup-entries=50"];
const PREPARED_WRITES = 1200;
const BATCH_WRITES = 20;
/** Overwritten after each batch, so that a compaction frees enough for a reclaim. */
const BALLAST = "b".repeat(640 << 10);
const WRITE_PAUSE_MILLIS = 10;
const KEPT_SHARES = [0, 0.5, 0.9, 0.99];
const ACTIVITIES = ["writes", "writes", "compaction", "defragmentation"] as const;
const SAVED = "after-cut";

type Activity = (typeof ACTIVITIES)[number];

export type Cut = Site & {
  readonly kind: FileSystemKind;
  readonly seed: number;
  /** The disk ignores the flushes of this many milliseconds before the cut. */
  readonly ignoredMillis: number;
  /** The directory in which `prepareStore` has run. */
  readonly prepared: string;
};

/**
 * "lost below": the cluster serves again, but a damaged file system has lost flushed writes, which no file contains.
 * "unmountable": no member has a file system left.
 */
export const RESULTS = ["by itself", "with commands", "failed", "lost below", "unmountable"] as const;

export type Recovery = {
  readonly result: (typeof RESULTS)[number];
  readonly detail: string;
};

export type Outcome = Recovery & {
  readonly activity: Activity;
  readonly keptShare: number;
  readonly neededFsck: boolean;
  /** A file was created, renamed or deleted while flushes were ignored, as in a checkpoint or a reclaim. */
  readonly wereFilesChanging: boolean;
};

/** Leaves stopped members that have been compacted and defragmented twice, and have garbage for a third time. */
export async function prepareStore(site: Site): Promise<void> {
  const servers = planMembers(site, FLAGS);
  await startAll(servers);
  for (let count = 0; count < PREPARED_WRITES; count += BATCH_WRITES) {
    if (count === PREPARED_WRITES / 4 || count === PREPARED_WRITES / 2)
      await perform("defragmentation", servers);
    await writeRange(servers[0]!, count, count + BATCH_WRITES);
    await withClient(servers[0]!, ({ kv }) => until(() => succeeds(kv.put("/ballast", BALLAST)), "a put"));
  }
  await Promise.all(servers.map((server) => server.stop()));
}

async function perform(activity: Activity, servers: readonly Server[]): Promise<void> {
  if (activity === "writes") return;
  await withClient(servers[0]!, async ({ kv }) =>
    kv.compact((await kv.get("/")).header!.revision, { physical: true }),
  );
  if (activity === "defragmentation")
    await Promise.all(
      servers.map((server) => withClient(server, ({ maintenance }) => maintenance.defragment())),
    );
}

export async function cutPower(cut: Cut): Promise<Outcome> {
  const random = new SeededRandom(cut.seed);
  const [activity, keptShare] = [random.pick(ACTIVITIES), random.pick(KEPT_SHARES)];
  const volumes = await FileSystem.forMembers(cut.kind, cut.dir, cut.members);
  const servers = planMembers(cut, FLAGS);
  await mustRun(copyCommand(servers, cut.prepared, cut.dir));
  // The inodes of an old store have long left the journal, which a repair may discard.
  for (const volume of volumes) {
    await volume.unmount();
    await volume.mount();
  }
  await startAll(servers);
  for (const volume of volumes) {
    await volume.sync();
    await volume.device.send({ verb: "delay-flushes", millis: cut.ignoredMillis });
  }

  const load = new Load(servers[0]!);
  await until(() => load.acknowledgedAt.length >= BATCH_WRITES, "the first writes", 90_000);
  await delay(random.between(1000, 2000));
  void succeeds(perform(activity, servers));
  // A reclaim writes its files at once, and deletes the old ones three seconds later.
  await delay(random.between(50, 1500) + (activity !== "writes" && random.once(3) ? 3000 : 0));
  const honouredUntil = performance.now() - cut.ignoredMillis;
  load.stop();
  await Promise.all(volumes.map(({ device }) => device.send({ verb: "power-off" })));
  await killAll(servers);

  const conditions: Condition[] = [];
  for (const volume of volumes) conditions.push(await volume.powerOn(keptShare, random.below(1e9)));
  const neededFsck = conditions.some((condition) => condition !== "clean");
  const facts = { activity, keptShare, neededFsck, wereFilesChanging: load.filesChangedAt > honouredUntil };
  // Only a disk that ignores flushes may cost the file system, or flushed writes in it.
  const mayLose = cut.ignoredMillis > 0;
  // Otherwise a member whose file system is lost starts on its empty mount point, as on a new disk.
  if (conditions.every((condition) => condition === "unmountable"))
    return {
      ...facts,
      result: mayLose ? "unmountable" : "failed",
      detail: "no repair has made a file system mountable",
    };
  const expected: Expected = {
    durable: PREPARED_WRITES + load.acknowledgedAt.filter((time) => time < honouredUntil).length,
    attempted: PREPARED_WRITES + load.acknowledgedAt.length + 1,
  };
  const saved = join(cut.dir, SAVED);
  mkdirSync(saved);
  writeFileSync(join(saved, "cut.json"), JSON.stringify({ members: cut.members, expected }));
  const areReadable = await Promise.all(
    servers.map(({ options }) => saveCopy(options.dataDir, join(saved, options.name!))),
  );
  const isLostBelow = (number: number): boolean => {
    // A deletion has no value to search for, so the next put stands in.
    const value = writeOf(number).value ?? writeOf(number + 1).value!;
    return (
      mayLose &&
      (neededFsck || areReadable.includes(false)) &&
      number >= PREPARED_WRITES &&
      findText(saved, value) === undefined
    );
  };
  return { ...facts, ...(await recover(cut.dir, servers, expected, isLostBelow)) };
}

/** Repeats the recovery on a copy of the directories that a cut has saved in `from`. */
export async function replayCut(
  replay: Omit<Site, "members"> & { readonly from: string },
): Promise<Recovery> {
  const saved = join(replay.from, SAVED);
  const { members, expected } = JSON.parse(readFileSync(join(saved, "cut.json"), "utf8"));
  const servers = planMembers({ ...replay, members }, FLAGS);
  await mustRun(copyCommand(servers, saved, replay.dir));
  return recover(replay.dir, servers, expected, () => false);
}

function copyCommand(servers: readonly Server[], from: string, to: string): string[] {
  return ["cp", "--archive", ...servers.map(({ options }) => join(from, options.name!)), to];
}

async function recover(
  dir: string,
  servers: readonly Server[],
  expected: Expected,
  isLostBelow: (number: number) => boolean,
): Promise<Recovery> {
  const operator = new Operator(dir, servers);
  try {
    await operator.bringBack();
    const { durable, attempted } = expected;
    const kept = (await judgeAll(servers, expected)) - durable;
    return {
      result: operator.commands.length === 0 ? "by itself" : "with commands",
      detail: `all ${durable} flushed writes, and ${kept} of ${attempted - durable} later ones`,
    };
  } catch (error) {
    const result = error instanceof LostWrites && isLostBelow(error.present) ? "lost below" : "failed";
    return { result, detail: `after ${operator.commands.length} commands, ${errorText(error)}` };
  }
}

/** Continues the history of the prepared store. Times are those of `performance.now()`. */
class Load {
  readonly acknowledgedAt: number[] = [];
  filesChangedAt = 0;
  #stop = (): void => undefined;

  constructor(server: Server) {
    const member = join(server.options.dataDir, "member");
    const listFiles = (): string => readdirSync(member, { recursive: true }).sort().join();
    void withClient(server, async (client) => {
      let files = listFiles();
      let isStopped = false;
      this.#stop = () => {
        isStopped = true;
        // Otherwise the client could deliver its last write to the recovered member.
        client.close();
      };
      for (; !isStopped; await delay(WRITE_PAUSE_MILLIS)) {
        const before = files;
        files = listFiles();
        if (files !== before) this.filesChangedAt = performance.now();
        if (await succeeds(write(client, PREPARED_WRITES + this.acknowledgedAt.length)))
          this.acknowledgedAt.push(performance.now());
      }
    });
  }

  stop(): void {
    this.#stop();
  }
}
