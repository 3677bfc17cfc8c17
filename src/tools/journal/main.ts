// `cairn journal`: the command tree.
import { args, type CommandSpec } from "../../cli/command.ts";
import { Exit, fail } from "../../cli/exit.ts";
import type { FlagSet } from "../../cli/flag-set.ts";
import { outputFlag, wantsJson } from "../../cli/output-flag.ts";
import { bool, string } from "../../cli/specs.ts";
import { schemaSql } from "../../node/postgres/schema.ts";
import { JOURNAL_FLAGS, runWithDatabaseUrl, SCHEMA_FLAG, setting, withJournal, withTask } from "./flags.ts";
import { recoverFromDirectory, recoverFromJournal } from "./recover.ts";
import { importFile } from "./snapshot-files.ts";
import { requireAbsent } from "./state.ts";
import { printStatus } from "./status.ts";

const SAVE_FLAG = string(
  "save-to",
  "a new file to save the replaced data in (default ./journal-replaced-TIME.db)",
);

function savePathOf(flags: FlagSet): string {
  const path =
    flags.string("save-to") || `journal-replaced-${new Date().toISOString().replace(/[-:.]/g, "")}.db`;
  requireAbsent(path);
  return path;
}

const SCHEMA: CommandSpec = {
  use: "schema",
  short: "Prints the SQL that creates the tables, in case Cairn's role is not allowed to",
  example: "  cairn journal schema --journal-schema prod | psql",
  args: args.none,
  flags: [SCHEMA_FLAG],
  run: withTask(async ({ flags }, { print }) => {
    for (const line of schemaSql(setting(flags, "journal-schema") || undefined).split("\n")) print(line);
  }),
};

const STATUS: CommandSpec = {
  use: "status",
  short: "Shows rows, snapshots, sizes and alarms",
  long: `Shows rows, snapshots, sizes and alarms, using only the database. If an alarm is active, it prints the next step and exits with 1. It does not check the hashes of the rows; cairn export does.`,
  example: "  cairn journal status --journal-url postgres://cairn@db/cairn",
  args: args.none,
  flags: [...JOURNAL_FLAGS, outputFlag()],
  run: withJournal("read", (journal, { flags }, task) => printStatus(journal, wantsJson(flags), task)),
};

const IMPORT: CommandSpec = {
  use: "import FILE",
  short: "Loads an etcd or Cairn snapshot into a journal",
  long: `Loads an etcd or Cairn snapshot into a journal: keys with their history, leases, users and roles.
It then reads the journal back to verify it. Stop all replicas first.`,
  example: "  cairn journal import backup.db --journal-url postgres://cairn@db/cairn",
  args: args.exactly(1),
  flags: [
    ...JOURNAL_FLAGS,
    bool("replace", "replace a journal that has data: saves that data first, and raises the revision"),
    SAVE_FLAG,
    bool(
      "raise-revision",
      "raise the revision and mark it compacted, for a snapshot older than revisions that clients have seen",
    ),
    bool("skip-hash-check", "accept a file without a checksum, such as a copy of etcd's member/snap/db"),
  ],
  run: withJournal("write", (journal, { args: [path = ""], flags }, task) => {
    const options = {
      path,
      savePath: savePathOf(flags),
      replace: flags.bool("replace"),
      raiseRevision: flags.bool("raise-revision"),
      skipHashCheck: flags.bool("skip-hash-check"),
    };
    return importFile(journal, options, task);
  }),
};

const RECOVER: CommandSpec = {
  use: "recover [--data-dir DIR]",
  short: "Clears the alarm after the database has lost or damaged rows",
  long: `Clears the alarm after the database has lost or damaged rows, or was emptied. Stop all replicas first.

With --data-dir the cluster continues from that replica's data; cairn journal status names the most
up-to-date replica. Without it, the cluster continues from the data in the database. In that case, or
if a newer copy is known, the command says what would be lost, and changes nothing without --accept-loss.

The journal's content is saved to a file first, and the directory is not modified. If writes may be
lost, the revision is raised and marked compacted, so that watchers list again.`,
  example: "  cairn journal recover --data-dir /var/lib/etcd --journal-url postgres://cairn@db/cairn",
  args: args.none,
  flags: [
    ...JOURNAL_FLAGS,
    string("data-dir", "the data directory of the most up-to-date replica, which must be stopped"),
    string("wal-dir", "that replica's --wal-dir, if it has one"),
    bool("accept-loss", "accept the loss of acknowledged writes"),
    SAVE_FLAG,
  ],
  run: withJournal("write", async (journal, { flags }, task) => {
    const directories = { dataDirectory: flags.string("data-dir"), walDirectory: flags.string("wal-dir") };
    const [acceptLoss, savePath] = [flags.bool("accept-loss"), savePathOf(flags)];
    if (directories.dataDirectory !== "")
      return await recoverFromDirectory(journal, { ...directories, acceptLoss, savePath }, task);
    // Reject an empty --data-dir: an unset shell variable must not select the recovery that loses more data.
    if (flags.changed("data-dir")) fail(Exit.BadArgs, "--data-dir must not be an empty string");
    await recoverFromJournal(journal, { acceptLoss, savePath }, task);
  }),
};

export const ROOT: CommandSpec = {
  use: "cairn",
  commands: [
    {
      use: "journal <subcommand>",
      short: "Inspects, imports and recovers a cluster's journal in PostgreSQL",
      long: `Inspects, imports and recovers a cluster's journal in PostgreSQL. No running replica is needed.
Put passwords in PGPASSWORD or ~/.pgpass. TMPDIR needs free space for three times the data size.
To save a journal or kine's table as a snapshot file, use cairn export.`,
      args: args.none,
      commands: [SCHEMA, STATUS, IMPORT, RECOVER],
    },
  ],
};

export const main = (words: readonly string[]): Promise<number> => runWithDatabaseUrl(ROOT, words);
