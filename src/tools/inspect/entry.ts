// `cairn entry`: shows entries of a stopped member's log, and skips an entry that the member cannot apply.

import { errorText } from "../../base/error-text.ts";
import { args, type CommandSpec, type Invocation } from "../../cli/command.ts";
import { Exit, ExitError } from "../../cli/exit.ts";
import { runCommands } from "../../cli/run-commands.ts";
import { bool, string, uint64 } from "../../cli/specs.ts";
import { describeCommitted, problemOf } from "../../member/apply/describe-committed.ts";
import { isSkipped, readSkipped, skippedEntry, writeSkipped } from "../../member/apply/skipped-entries.ts";
import { refuseOtherFormats } from "../../member/open/formats.ts";
import { nodeDigest } from "../../node/digest.ts";
import { guardedDisk } from "../../node/guarded/disk.ts";
import { DiskError } from "../../ports/disk.ts";
import type { Entry } from "../../storage/log/contract.ts";
import { LogOpenError } from "../../storage/log/errors.ts";
import { logDirectory } from "../../storage/log/files/paths.ts";
import type { Log } from "../../storage/log/log.ts";
import { openLogForReading } from "../host/data-directory/cairn-contents.ts";
import type { MemberDirectories } from "../host/data-directory/facts.ts";
import { DirectoryRefusal, inspectBeforeChange, locate } from "../host/data-directory/guards.ts";

const SHOW_LONG = `
Shows entries of a member's log: index, term, the request, and whether this version can apply
it. Values and passwords are omitted. Nothing is changed.`;

const SKIP_LONG = `
Skips an entry that a member cannot apply. A member that reaches such an entry stops and
reports its index. First inspect the entry with "cairn entry show".

The other members may have applied the entry: skip it on every Cairn member that stops at it.
Do not skip it on a single member that could run another version instead.

A valid entry is only skipped with --force: use it if the member's last log line advises it. The
member still applies the entry if it can. The command writes <data-dir>/member/cairn-skip.json, which
is valid only for this entry.`;

const DIRECTORIES = [
  string("data-dir", "the stopped member's data directory"),
  string("wal-dir", "the member's --wal-dir, if it has one"),
];
const EXAMPLE_FLAGS = "--data-dir /var/lib/etcd --index 4711";

export const ROOT: CommandSpec = {
  use: "cairn",
  short: "Cairn, a server compatible with etcd",
  commands: [
    {
      use: "entry <subcommand>",
      short: "Shows entries of a stopped member's log, and skips one that cannot be applied",
      args: args.none,
      commands: [
        {
          use: "show --data-dir DIR [--index N] [--limit N]",
          short: "Shows entries of a member's log",
          long: SHOW_LONG,
          example: `  cairn entry show ${EXAMPLE_FLAGS}`,
          flags: [
            ...DIRECTORIES,
            uint64("index", "the first entry to show (default: the newest)"),
            uint64("limit", "how many entries to show", 1),
          ],
          run: show,
        },
        {
          use: "skip --data-dir DIR --index N",
          short: "Skips an entry that the member cannot apply",
          long: SKIP_LONG,
          example: `  cairn entry skip ${EXAMPLE_FLAGS}`,
          flags: [
            ...DIRECTORIES,
            uint64("index", "the entry's index"),
            bool("force", "also skip a valid entry, if this member cannot apply it to its data"),
          ],
          run: skip,
        },
      ],
    },
  ],
};

export const main = (words: readonly string[]): Promise<number> => runCommands(ROOT, words);

async function show({ flags, output }: Invocation): Promise<void> {
  await withLog(await locate(typedDirectories(flags)).catch(fail), async (log) => {
    const first = flags.number("index") || log.raft.lastIndex();
    const last = Math.min(first + Math.max(1, flags.number("limit")) - 1, log.raft.lastIndex());
    entryAt(log, first);
    for (let index = first; index <= last; index++) output.out(`${textOf(entryAt(log, index))}\n`);
  });
}

async function skip({ flags, output }: Invocation): Promise<void> {
  const index = flags.number("index");
  if (index === 0) throw new ExitError(Exit.BadArgs, "--index is required");
  const facts = await inspectBeforeChange(typedDirectories(flags)).catch(fail);
  const { dataDirectory } = facts;
  await withLog(facts, async (log) => {
    const entry = entryAt(log, index);
    output.out(`${textOf(entry)}\n`);
    const isForced = problemOf(entry) === undefined;
    if (isForced && !flags.bool("force"))
      throw new ExitError(
        Exit.Error,
        `entry ${index} can be applied, so it is not skipped. Nothing was changed`,
      );
    const disk = guardedDisk(facts.owner);
    const skipped = await readSkipped(disk, dataDirectory);
    if (!isSkipped(skipped, entry))
      await writeSkipped(disk, dataDirectory, [...skipped, skippedEntry(entry)]);
    const effect = isForced
      ? `The member will skip entry ${index} if it cannot apply it.`
      : `The member will start without entry ${index}.`;
    output.out(`${effect}\n`);
  });
}

function entryAt(log: Log, index: number): Entry {
  const entries = log.raft.entries(index as Entry["index"], (index + 1) as Entry["index"], 1);
  if (typeof entries !== "string") return entries[0]!;
  const { raft } = log;
  throw new ExitError(
    Exit.Error,
    `the log contains entries ${raft.firstIndex()} to ${raft.lastIndex()}, not ${index}`,
  );
}

function textOf(entry: Entry): string {
  const problem = problemOf(entry);
  const state = problem === undefined ? "" : `\n  cannot be applied: ${problem}`;
  return `${describeCommitted(entry)}${state}`;
}

function typedDirectories(flags: Invocation["flags"]): MemberDirectories {
  const dataDirectory = flags.string("data-dir");
  if (dataDirectory === "") throw new ExitError(Exit.BadArgs, "--data-dir is required");
  return { dataDirectory, walDirectory: flags.string("wal-dir") };
}

function fail(error: unknown): never {
  const isExpected =
    error instanceof LogOpenError || error instanceof DirectoryRefusal || error instanceof DiskError;
  throw isExpected ? new ExitError(Exit.Error, errorText(error)) : error;
}

/** Opens the log for reading and closes it after `work`. */
async function withLog(
  { dataDirectory, walDirectory }: MemberDirectories,
  work: (log: Log) => Promise<void>,
): Promise<void> {
  const directory = logDirectory(dataDirectory, walDirectory);
  if (!(await guardedDisk().exists(directory).catch(fail)))
    throw new ExitError(
      Exit.Error,
      `${directory} does not exist: no Cairn member has run there, or it has a --wal-dir`,
    );
  await refuseOtherFormats(
    { dataDirectory, walDirectory },
    { disk: guardedDisk(), digest: nodeDigest() },
  ).catch(fail);
  const log = await openLogForReading(directory).catch(fail);
  try {
    await work(log);
  } finally {
    await log.close();
  }
}
