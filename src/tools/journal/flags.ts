// The flags that name a journal, and the frame of the commands that open a database. URLs are never printed, because
// they may contain a password.

import { FormatError } from "../../base/format-error.ts";
import { printableLine } from "../../base/printable.ts";
import type { CommandSpec, Invocation } from "../../cli/command.ts";
import { Exit, fail } from "../../cli/exit.ts";
import type { FlagSet } from "../../cli/flag-set.ts";
import { runCommands } from "../../cli/run-commands.ts";
import { type Run, string } from "../../cli/specs.ts";
import { BadSnapshotError } from "../../member/journal/snapshot-transfer.ts";
import { DURABILITIES } from "../../node/postgres/durability.ts";
import type { PostgresJournal } from "../../node/postgres/journal.ts";
import { openPostgresJournal } from "../../node/postgres/open.ts";
import { JournalError } from "../../ports/journal.ts";
import { EtcdDataError } from "../../storage/etcdfile/import.ts";
import { isExpected } from "../backup/errors.ts";
import { progressLines } from "../backup/progress.ts";
import type { Task } from "./task.ts";

export const SCHEMA_FLAG = string(
  "journal-schema",
  "the schema of the cluster's tables, as configured on the replicas (or ETCD_JOURNAL_SCHEMA)",
);
export const JOURNAL_FLAGS = [
  string("journal-url", "postgres://user@host/database, as configured on the replicas (or ETCD_JOURNAL_URL)"),
  SCHEMA_FLAG,
  string(
    "journal-durability",
    "the durability that writing commands require: standby, storage or single-copy (or ETCD_JOURNAL_DURABILITY)",
    "standby",
  ),
];

/** Returns the flag's value or, if the flag is not set, the environment variable that the server reads. */
export function setting(flags: FlagSet, name: string): string {
  const variable = process.env[`ETCD_${name.toUpperCase().replaceAll("-", "_")}`];
  return flags.changed(name) ? flags.string(name) : variable || flags.string(name);
}

export function withTask(run: (invocation: Invocation, task: Task) => Promise<void>): Run {
  return async (invocation) => {
    const { output } = invocation;
    try {
      await run(invocation, {
        signal: new AbortController().signal,
        progress: progressLines((line) => output.err(printableLine(line))),
        print: (line) => output.out(printableLine(line)),
      });
    } catch (error) {
      if (error instanceof BadSnapshotError || error instanceof FormatError)
        fail(
          Exit.Error,
          `${error.message}: stop all replicas, check the database, and run this command again`,
        );
      if (error instanceof JournalError || error instanceof EtcdDataError || isExpected(error))
        fail(Exit.Error, error.message);
      throw error;
    }
  };
}

export function withJournal(
  access: "read" | "write",
  run: (journal: PostgresJournal, invocation: Invocation, task: Task) => Promise<void>,
): Run {
  return withTask(async (invocation, task) => {
    const { flags } = invocation;
    const url =
      setting(flags, "journal-url") || fail(Exit.BadArgs, "--journal-url or ETCD_JOURNAL_URL is required");
    const expected =
      DURABILITIES.find((each) => each === setting(flags, "journal-durability")) ??
      fail(Exit.BadArgs, `--journal-durability must be one of ${DURABILITIES.join(", ")}`);
    // Read-only commands must also work on a database that has lost its standby, or that runs without fsync.
    const durability = access === "read" ? "storage" : expected;
    const journal = await openPostgresJournal({
      url,
      schema: setting(flags, "journal-schema") || undefined,
      durability,
    });
    await run(journal, invocation, task).finally(() => journal.close());
  });
}

/** Runs a command line that may have a database's URL in it, and returns the exit code. */
export async function runWithDatabaseUrl(root: CommandSpec, args: readonly string[]): Promise<number> {
  // Detect a misplaced URL first. Otherwise an "unknown command, flag or file" error would quote it with its password.
  const isMisplaced = (word: string, at: number): boolean =>
    word.includes("://") &&
    ![word, `${args[at - 1]}=`].some((text) =>
      /^--(journal-url|kine-endpoint|store|s3-endpoint)=([^=]*:\/\/|$)/.test(text),
    );
  if (!args.some(isMisplaced)) return await runCommands(root, args);
  process.stderr.write(
    "Error: a URL is accepted only after --journal-url, or after --kine-endpoint or --store of cairn export\n",
  );
  return Exit.Usage;
}
