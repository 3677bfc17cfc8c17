// `cairn backup`: the command tree, and the commands that only need the store. A command that has
// found a problem must never exit with 0.

import { args, type CommandSpec } from "../../cli/command.ts";
import { outputFlag, wantsJson } from "../../cli/output-flag.ts";
import { runCommands } from "../../cli/run-commands.ts";
import { bool, string } from "../../cli/specs.ts";
import { Catalog } from "./catalog.ts";
import { changeLines } from "./changes.ts";
import { BackupError } from "./errors.ts";
import { RETENTION_FLAGS, retentionOf, withRepository } from "./flags.ts";
import { releasePin } from "./pins.ts";
import { prune } from "./retention.ts";
import { statusOf, statusText } from "./status.ts";
import { STORE_FLAGS } from "./store/flags.ts";
import { RUN } from "./take/command.ts";
import { verify } from "./verify.ts";

const STATUS: CommandSpec = {
  use: "status --store STORE",
  short: "Shows what can be restored, and when that was last verified",
  args: args.none,
  flags: [outputFlag()],
  run: withRepository(async ({ repository, flags, print }) => {
    const status = await statusOf(await Catalog.existing(repository));
    for (const line of wantsJson(flags) ? [JSON.stringify(status)] : statusText(status).split("\n"))
      print(line);
    if (status.alarms.length > 0)
      throw new BackupError(
        `${status.alarms.join("; ")}. See the output of cairn backup run, then run cairn backup verify`,
      );
  }),
};

const CHANGES: CommandSpec = {
  use: "changes --store STORE",
  short: "Lists when keys were written and deleted, to find the revision before an accident",
  args: args.none,
  flags: [string("prefix", "only keys with this prefix"), bool("deletions", "only deletions")],
  run: withRepository(async ({ repository, flags, work, print }) => {
    const filter = { prefix: Buffer.from(flags.string("prefix")), deletionsOnly: flags.bool("deletions") };
    for await (const line of changeLines(await Catalog.existing(repository), filter, work)) print(line);
  }),
};

const VERIFY: CommandSpec = {
  use: "verify --store STORE",
  short: "Reads the entire backup and checks that nothing is modified or missing",
  args: args.none,
  run: withRepository(async ({ repository, work, print }) => {
    const { catalog, problems } = await verify(repository, work);
    for (const problem of problems) print(problem);
    if (problems.length > 0)
      throw new BackupError(
        "the backup is damaged. Points that do not depend on these objects can still be restored. Check the store's disk, and take a new full snapshot: cairn backup run --once",
      );
    const deltas = [...catalog.deltas.values()].flat().length;
    print(
      `The backup is intact: ${catalog.records.bases.length} full snapshots and ${deltas} deltas are unchanged, and none is missing.`,
    );
  }),
};

const PRUNE: CommandSpec = {
  use: "prune --store STORE",
  short: "Deletes expired snapshots and deltas; a running backup does this automatically",
  args: args.none,
  flags: RETENTION_FLAGS,
  commonFlags: ["store", "window"],
  run: withRepository(async ({ repository, flags, work, print }) => {
    print(`${await prune(await Catalog.existing(repository), retentionOf(flags), work)} objects deleted`);
  }),
};

const UNPIN: CommandSpec = {
  use: "unpin NUMBER --store STORE",
  short: "Releases the pinned restore point, and clears its alarm",
  args: args.exactly(1),
  run: withRepository(async ({ repository, args: [number], print }) => {
    await releasePin(await Catalog.existing(repository), Number(number));
    print(`Pin ${number} is removed. Its restore point will be deleted once it is outside the window.`);
  }),
};

export const ROOT: CommandSpec = {
  use: "cairn",
  commands: [
    {
      use: "backup <subcommand>",
      short: "Backs up Cairn or etcd continuously, to a directory or to S3. To restore, use cairn restore",
      args: args.none,
      persistentFlags: STORE_FLAGS,
      hints: { restore: "Did you mean cairn restore or cairn restore-keys?" },
      commands: [RUN, STATUS, CHANGES, VERIFY, PRUNE, UNPIN],
      // Fail without a subcommand, because a script would mistake exit code 0 for a successful backup.
    },
  ],
};

export const main = (words: readonly string[]): Promise<number> => runCommands(ROOT, words);
