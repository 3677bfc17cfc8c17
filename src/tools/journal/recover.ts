// `cairn journal recover`: recovers from an alarm. It never changes a data directory, and never drops known writes
// without --accept-loss. It raises the revision unless it can prove that no write was lost.

import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { compareBytes } from "../../base/bytes.ts";
import { errorText } from "../../base/error-text.ts";
import { printable } from "../../base/printable.ts";
import { Exit, fail, fileCall } from "../../cli/exit.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { readJournalFile } from "../../member/journal/directory.ts";
import { refuseOtherFormats } from "../../member/open/formats.ts";
import { nodeDigest } from "../../node/digest.ts";
import { rmSync } from "../../node/guarded/files.ts";
import type { Journal, JournalIdentity } from "../../ports/journal.ts";
import { decodeRevision } from "../../storage/etcdfile/key-row.ts";
import { keyRows } from "../backup/rebuild.ts";
import { openDatabase, withDatabase } from "../datafile/database.ts";
import { exportSnapshot } from "../datafile/export.ts";
import type { Comparison } from "../host/copies/compare.ts";
import { fullLines } from "../host/copies/lost-keys.ts";
import { databaseCopy } from "../host/copies/snapshot.ts";
import { readAndCompare } from "../host/copies/sources.ts";
import type { MemberDirectories } from "../host/data-directory/facts.ts";
import { readOnlyDisk } from "../host/data-directory/read-only-disk.ts";
import { type Content, withContent } from "./content.ts";
import { startGeneration } from "./generation.ts";
import { readState, type State, stateText } from "./state.ts";
import { newestAlarm } from "./status.ts";
import { refuse, type Task } from "./task.ts";

export type RecoverOptions = MemberDirectories & { readonly acceptLoss: boolean; readonly savePath: string };

/** The data of a stopped replica. */
export type Copy = {
  readonly state: State;
  readonly origin: JournalIdentity;
  readonly memberId: bigint | undefined;
};

export async function recoverFromJournal(
  journal: Journal,
  { acceptLoss, savePath }: Omit<RecoverOptions, keyof MemberDirectories>,
  task: Task,
): Promise<void> {
  await withContent(journal, task, async (old) => {
    if (old?.state === undefined)
      refuse(
        `the database has no state to continue from (${old?.damage ?? "no journal"}): specify a replica's --data-dir, or load a backup with cairn journal import --replace --raise-revision`,
      );
    const { state } = old;
    if (!acceptLoss)
      refuse(
        `the database has ${stateText(state)}. Any writes after revision ${state.revision} would be lost, and it cannot name their keys. ${reportedLoss(old, state)}` +
          "To keep them, specify a replica's --data-dir; to continue without them, add --accept-loss",
      );
    await startGeneration(journal, { state, old, savePath, raiseBecause: "writes may be lost" }, task);
    const alarm = newestAlarm(old.head.alarms);
    if (alarm !== undefined && alarm.revision > state.revision)
      task.print(
        `Revisions ${state.revision + 1} to ${alarm.revision} are discarded. To keep a copy, run cairn export on replica ${alarm.replica} before it starts.`,
      );
  });
}

/** Sentences about the replicas that have reported more than `kept` has. Only their directories have those keys. */
function reportedLoss({ head }: Content, kept: State): string {
  return head.alarms
    .filter(({ revision }) => revision > kept.revision)
    .map(
      ({ replica, revision }) =>
        `Replica ${printable(replica)} has revisions ${kept.revision + 1} to ${revision}. `,
    )
    .join("");
}

export async function recoverFromDirectory(
  journal: Journal,
  options: RecoverOptions,
  task: Task,
): Promise<void> {
  await withCopy(options, task, (copy) =>
    withContent(journal, task, async (old) => {
      const raiseBecause = await judge(copy, old, options.acceptLoss, task);
      await startGeneration(journal, { ...copy, old, savePath: options.savePath, raiseBecause }, task);
    }),
  );
}

async function withCopy(
  directories: MemberDirectories,
  task: Task,
  use: (copy: Copy) => Promise<void>,
): Promise<void> {
  await refuseOtherFormats(directories, { disk: readOnlyDisk(), digest: nodeDigest() }).catch(
    (error: unknown) => fail(Exit.Error, errorText(error)),
  );
  const origin = await originOf(directories.dataDirectory);
  const folder = fileCall("mkdir", tmpdir(), () => mkdtempSync(join(tmpdir(), "cairn-export-")));
  const path = join(folder, "db");
  const { memberId, database } = await exportSnapshot(directories, path)
    .then(async (contents) => ({ ...contents, database: await openDatabase(path, "shared", 0) }))
    // The open file stays readable.
    .finally(() => rmSync(folder, { recursive: true, force: true }));
  await withDatabase(database, async ({ source }) => {
    const state = await readState(source, task);
    task.print(
      `${directories.dataDirectory} has entry ${state.tables.consistentIndex}, ${stateText(state)}.`,
    );
    await use({ state, origin, memberId });
  });
}

async function originOf(directory: string): Promise<JournalIdentity> {
  const file = await readJournalFile(readOnlyDisk(), directory).catch(() => undefined);
  if (typeof file !== "object")
    refuse(
      `${directory} is not the directory of a replica on a journal, or cannot be read: check --data-dir, or use sudo`,
    );
  if (file.isDamaged)
    refuse(`the replica has marked ${directory} as damaged: use another replica's directory`);
  return file;
}

/** Throws if the replica's copy is unsuitable. Otherwise returns why the revision must be raised, if it must. */
export async function judge(
  copy: Copy,
  old: Content | undefined,
  acceptLoss: boolean,
  task: Task,
): Promise<string | undefined> {
  if (old === undefined)
    return "the database is empty, so there is no way to check that this replica has the latest writes";
  const { state, origin } = copy;
  const { identity, alarms } = old.head;
  if (origin.clusterId !== identity.clusterId)
    refuse(
      `the directory belongs to cluster ${hexId(origin.clusterId)}, the journal to ${hexId(identity.clusterId)}: check both, or recover into a new --journal-schema`,
    );
  const newer = newerThan(copy, old);
  if (newer !== undefined) {
    if (acceptLoss) return newer;
    const loss = await listLoss(copy, old, task);
    refuse(
      `the directory is not the newest copy: ${newer}. ${loss === undefined ? "" : `${loss.text} `}${reportedLoss(old, state)}` +
        "Keys that only another replica has cannot be listed here. See cairn journal status; to discard the newer writes, add --accept-loss",
    );
  }
  // A later recovery may have deliberately discarded the writes of an older generation.
  if (origin.generation !== identity.generation) return "the database was rolled back to an older generation";
  const relation = old.state === undefined ? "unknown" : relationOf(state, old.state);
  const loss = await listLoss(copy, old, task);
  if (relation === "forked" || loss !== undefined) {
    const fork = `the journal and the directory ${relation !== "forked" && loss?.relation === "unknown" ? "may " : ""}contain different writes`;
    if (acceptLoss) return fork;
    refuse(
      `${fork}: if a replica continued after the database had lost rows, only one side can be kept. ${loss === undefined ? "" : `${loss.text} `}` +
        "To keep the directory's writes, add --accept-loss; the journal's writes are then saved as a snapshot",
    );
  }
  if (relation === "unknown")
    return "too little history is left to confirm that the journal has no conflicting writes";
  const silent = state.tables.members.find(
    ({ id, name }) => id !== copy.memberId && !alarms.some(({ replica }) => replica === name),
  );
  return silent && `replica ${silent.name} has not reported its last entry`;
}

/** Prints every key whose changes only the journal has. Returns the comparison, unless it shows that nothing is lost. */
async function listLoss({ state }: Copy, old: Content, task: Task): Promise<Comparison | undefined> {
  if (old.state === undefined) return undefined;
  const { clusterId } = old.head.identity;
  const comparison = await readAndCompare(
    databaseCopy(old.state.source, { name: "the journal", clusterId }),
    databaseCopy(state.source, { name: "the directory", clusterId }),
  );
  const { isContained, lostKeys = [] } = comparison;
  if (lostKeys.length > 0) task.print("Lost: the journal's changes to these keys.");
  for (const line of fullLines(lostKeys)) task.print(line);
  return isContained ? undefined : comparison;
}

function newerThan({ state, origin }: Copy, old: Content): string | undefined {
  const { identity, alarms, newest } = old.head;
  if (origin.generation < identity.generation) return "the journal has a later generation";
  const index = state.tables.consistentIndex;
  const alarm = alarms.find((each) => each.index > index || each.revision > state.revision);
  if (alarm !== undefined)
    return `replica ${alarm.replica} has entry ${alarm.index} and revision ${alarm.revision}`;
  const last = Math.max(newest?.index ?? 0, old.state?.tables.consistentIndex ?? 0);
  return origin.generation === identity.generation && last > index
    ? `the journal has entry ${last}`
    : undefined;
}

/**
 * Compares the revisions that both `later` and `earlier` still retain. To keep the revision, equal keys are not enough:
 * watchers must also have seen the same values in between.
 */
function relationOf(later: State, earlier: State): "continues" | "forked" | "unknown" {
  if (later.revision < earlier.revision) return "forked";
  if (later.compacted >= earlier.revision && later.compacted !== earlier.compacted) return "unknown";
  function* shared({ file }: State): Generator<Uint8Array, undefined> {
    for (const { key, value } of keyRows(file)) {
      const { main } = decodeRevision(key);
      if (main > Math.max(later.compacted, earlier.compacted) && main <= earlier.revision)
        yield* [key, value];
    }
  }
  const others = shared(later);
  for (const bytes of shared(earlier)) {
    const other = others.next().value;
    if (other === undefined || compareBytes(bytes, other) !== 0) return "forked";
  }
  return others.next().done ? "continues" : "forked";
}
