// `cairn restore`: its flags and what it prints. Without --apply or --snapshot-out it must change nothing.
import * as fs from "node:fs";
import { basename, dirname, resolve } from "node:path";
import { humanBytes } from "../../../base/go/human-bytes.ts";
import { args, type CommandSpec } from "../../../cli/command.ts";
import { Exit, ExitError } from "../../../cli/exit.ts";
import type { FlagSet } from "../../../cli/flag-set.ts";
import { bool, string } from "../../../cli/specs.ts";
import { hexId } from "../../../core/cluster/ids.ts";
import { initialCluster, MEMBER_FLAGS } from "../../datafile/initial-cluster.ts";
import { Catalog } from "../catalog.ts";
import { BackupError, DamageError, isExpected } from "../errors.ts";
import { count, STORE_FLAGS, type Task, withRepository } from "../flags.ts";
import { timeText } from "../format/records.ts";
import { createFile } from "../store/directory.ts";
import {
  type Destination,
  install,
  isWithin,
  replacedBy,
  restoredRevision,
  whileStopped,
} from "./data-directory.ts";
import { findPoint, raisedRevision, type Wish } from "./point.ts";
import { type Point, type Rebuilt, rebuild } from "./rebuild.ts";

export const RESTORE: CommandSpec = {
  use: "restore --store STORE --data-dir DIR",
  short: "Restores a backup to any revision or time",
  long: `
Restores a backup of cairn backup into a data directory for Cairn or etcd: the newest point, or
that of --revision or --time. Without --apply it is a dry run, which reads and checks everything
and prints the next step.

The revision is raised and marked as compacted, so that running clients such as kube-apiserver
list again. The old data is renamed, and only after the new data is checked.`,
  example: `  cairn restore --store /backup --data-dir /var/lib/etcd --time 2026-03-01T09:30:00Z
  cairn restore --store /backup --revision 4711 --snapshot-out old.db`,
  args: args.none,
  flags: [
    ...STORE_FLAGS,
    ...MEMBER_FLAGS,
    count("revision", "the revision to restore (default: the newest)"),
    string("time", "the time to restore, with its zone: 2026-03-01T09:30:00Z"),
    count("timeline", "the timeline, where several have that revision (default: the newest)"),
    count("base", "the base to start from (default: the nearest)"),
    bool("apply", "write the data directory"),
    string("plan", "as the dry run prints it; gives all members of a cluster the same data"),
    string("snapshot-out", "write a snapshot file for etcdutl instead, with the original revisions"),
    count("compact-revision", "with --snapshot-out: leave out the history before this revision"),
  ],
  run: withRepository((task) => restore(task).catch(adviseAround)),
};

const WRONG_PLAN = "--plan is not what a dry run with these flags prints: run one without --plan and --apply";

function refuse(message: string): never {
  throw new ExitError(Exit.BadArgs, message);
}

function adviseAround(error: unknown): never {
  if (!(error instanceof DamageError)) throw error;
  const first = /^log\/\d+\/(\d+)/.exec(error.message)?.[1];
  const way = first === undefined ? "an older --base" : `--revision ${Number(first) - 1}`;
  throw new BackupError(
    `${error.message}. Nothing was changed. Try ${way}; cairn backup verify lists all damage`,
  );
}

function wishOf(flags: FlagSet): Wish & { readonly newRevision: number } {
  const text = flags.string("time");
  const time = text === "" ? 0 : Date.parse(text);
  // Date.parse turns February 30 into a day of March, and a script's unset variable must not mean "the newest".
  const isDay = new Date(text.slice(0, 10)).getUTCDate() === Number(text.slice(8, 10));
  if (flags.changed("time") && !(isDay && /^\d{4}-\d\d-\d\dT.*(Z|[+-]\d\d:\d\d)$/.test(text) && time > 0))
    refuse("--time needs a date, a time and a zone: 2026-03-01T09:30:00Z");
  if (time > Date.now()) refuse(`--time is in the future; it is now ${timeText(Date.now())}. Check the zone`);
  const wish = {
    time,
    timeline: flags.number("timeline"),
    base: flags.number("base"),
    revision: flags.number("revision"),
  };
  if (time !== 0 && wish.revision !== 0) refuse("give --revision or --time, not both");
  if (flags.string("plan") === "") return { ...wish, newRevision: 0 };
  const [, base = 0, revision = 0, newRevision = 0] = (
    /^b(\d+)-r(\d+)-n(\d{1,15})$/.exec(flags.string("plan")) ?? []
  ).map(Number);
  if (newRevision <= revision || ![0, revision].includes(wish.revision) || ![0, base].includes(wish.base))
    refuse(WRONG_PLAN);
  return { ...wish, base, revision, newRevision };
}

async function destinationOf(flags: FlagSet): Promise<Destination> {
  if (flags.string("data-dir") === "") refuse("give --data-dir, or --snapshot-out for a snapshot file");
  const cluster = await initialCluster(flags);
  if (cluster.members.length > 1 && flags.bool("apply") && flags.string("plan") === "")
    refuse(
      "all members must get the same data: run once without --apply, and give each the --plan that it prints",
    );
  const wal = flags.string("wal-dir");
  if (wal !== "" && isWithin(wal, resolve(flags.string("data-dir"), "member")))
    refuse(
      "--wal-dir is replaced as a whole, and would take the data with it: give it a directory of its own",
    );
  return { dataDirectory: resolve(flags.string("data-dir")), walDirectory: wal && resolve(wal), cluster };
}

/** `planned`: 0 without a plan. One that is used twice would let the revision fall. */
function newRevisionOf(catalog: Catalog, destination: Destination, planned: number): number {
  const earlier = restoredRevision(destination);
  if (planned === 0) return raisedRevision(catalog, earlier);
  if (planned > earlier) return planned;
  throw new BackupError(
    `nothing was changed: ${destination.dataDirectory} was already restored since this plan was made. To restore again, get a new plan for all members from a dry run here`,
  );
}

/** A plan fixes the revision, but must not bring back changes from after --time. */
async function pointOf(catalog: Catalog, wish: Wish): Promise<Point> {
  const point = await findPoint(catalog, wish);
  if (wish.time === 0 || wish.revision === 0) return point;
  if (
    point.base.time > wish.time ||
    point.revision > (await findPoint(catalog, { ...wish, revision: 0 })).revision
  )
    refuse(WRONG_PLAN);
  return point;
}

async function restore(task: Task): Promise<void> {
  const { flags, repository, work, print } = task;
  const wish = wishOf(flags);
  const destination = flags.string("snapshot-out") === "" ? await destinationOf(flags) : undefined;
  const catalog = await Catalog.existing(repository);
  for (const line of catalog.damage) print(`Warning: ${line}, and is left out.`);
  const point = await pointOf(catalog, wish);
  if (destination === undefined) return writeSnapshotFile(task, catalog, point);
  const newRevision = newRevisionOf(catalog, destination, wish.newRevision);
  const target = { ...point, compactRevision: point.revision, newRevision };
  const build = (then: (rebuilt: Rebuilt) => void | Promise<void>): Promise<void> =>
    rebuild(catalog, target, work, (rebuilt) => {
      print(describe(catalog, point, rebuilt));
      print(`Data      ${rebuilt.keys} keys, ${humanBytes(rebuilt.snapshot.size)}; all checksums match`);
      print(`Revision  continues at ${newRevision}, marked as compacted`);
      print(describeMembers(destination, rebuilt, flags));
      return then(rebuilt);
    });
  if (!flags.bool("apply"))
    return build(() =>
      print(nextStep(destination, `b${point.base.number}-r${point.revision}-n${newRevision}`)),
    );
  await whileStopped(destination, () =>
    build(async (rebuilt) => {
      for (const old of await install(destination, rebuilt, newRevision))
        print(`The old data is now in ${old}.`);
    }),
  );
  await noteRestore(task, { clusterId: hexId(destination.cluster.clusterId), revision: newRevision });
  const when =
    destination.cluster.members.length > 1 ? "Restore the other members, then start all" : "Start the member";
  print(
    `Restored to ${destination.dataDirectory}. ${when} as usual. The backup continues on a new timeline.`,
  );
}

function describe(catalog: Catalog, { base, revision }: Point, { time }: Rebuilt): string {
  const timelines = new Set(catalog.records.bases.map(({ timeline }) => timeline)).size;
  const others = timelines > 1 ? ` (one of ${timelines}: see cairn backup status)` : "";
  const log = catalog.hasLog(base)
    ? `${revision - base.revision} revisions of the log`
    : "no log: it is older than the window";
  return `Point     revision ${revision}, received ${timeText(time)}, of timeline ${base.timeline}${others}\nFrom      base ${base.number} and ${log}`;
}

/** Refuses to replace the data of a cluster's member with that of a single member unless it is told so. */
function describeMembers(destination: Destination, { members }: Rebuilt, flags: FlagSet): string {
  const listed = (some: Rebuilt["members"]): string =>
    some
      .flatMap(({ name, peerUrls }) => peerUrls.map((url) => `${name}=${url}`))
      .sort()
      .join(",");
  const [now, before] = [listed(destination.cluster.members), listed(members)];
  if (now === before) return `Members   ${now}\n`;
  const advice = `the backup has other members. To keep them, add\n  --initial-cluster ${before} --name NAME --initial-advertise-peer-urls URL`;
  const isReplacing = flags.bool("apply") && replacedBy(destination).some((path) => fs.existsSync(path));
  if (isReplacing && members.length > 1 && !flags.changed("initial-cluster")) refuse(advice);
  return `Members   ${now}\nWarning: ${advice}\n`;
}

function nextStep(destination: Destination, plan: string): string {
  const old = replacedBy(destination).filter((path) => fs.existsSync(path));
  const where =
    destination.cluster.members.length > 1
      ? "stop all members, and run this command for each of them,\nwith its own --name, --data-dir and --initial-advertise-peer-urls, and with:"
      : "stop the member, and run this command again with:";
  const kept = old.length === 0 ? "" : `\n${old.join(" and ")} will be renamed and kept.`;
  return `This was a dry run. To restore, ${where}\n\n  --apply --plan ${plan}\n${kept}`;
}

/** A restore needs only the right to read, so a failure here is a warning. */
async function noteRestore(
  { repository, print }: Task,
  restore: { clusterId: string; revision: number },
): Promise<void> {
  const note = async (): Promise<void> => {
    const catalog = await Catalog.load(repository);
    if (
      catalog.records.restores.some(
        (each) => each.clusterId === restore.clusterId && each.revision === restore.revision,
      )
    )
      return;
    await repository.writeRecord("restores", {
      ...restore,
      number: catalog.nextNumber("restores"),
      time: Date.now(),
    });
  };
  // The restore of another member may write the same record at the same time.
  await note()
    .catch(note)
    .catch((error: unknown) => {
      if (!isExpected(error)) throw error;
      print(
        `Warning: the store has no note of this restore (${error.message}). Start the backup with --adopt.`,
      );
    });
}

async function writeSnapshotFile(
  { flags, work, print }: Task,
  catalog: Catalog,
  point: Point,
): Promise<void> {
  const path = resolve(flags.string("snapshot-out"));
  const compactRevision = flags.number("compact-revision");
  if (flags.changed("data-dir")) refuse("give --data-dir or --snapshot-out, not both");
  if (compactRevision > point.revision) refuse(`--compact-revision must not be above ${point.revision}`);
  if (fs.existsSync(path)) refuse(`${path} exists: choose another --snapshot-out`);
  await rebuild(catalog, { ...point, compactRevision }, work, async (rebuilt) => {
    await createFile(path, `${dirname(path)}/.${basename(path)}.${process.pid}`, rebuilt.snapshot);
    print(describe(catalog, point, rebuilt));
    print(`Wrote     ${path}, ${humanBytes(rebuilt.snapshot.size)}, HashKV ${rebuilt.hashKv}`);
  });
}
