// `cairn backup`: the command tree, and the commands that only need the store. A command that has
// found a problem must never exit with 0.

import { latin1ToBytes } from "../../base/bytes.ts";
import { countOf } from "../../base/count-of.ts";
import { typedKey } from "../../base/key-escape.ts";
import { args, type CommandSpec } from "../../cli/command.ts";
import { Exit, fail } from "../../cli/exit.ts";
import { outputFlag, wantsJson } from "../../cli/output-flag.ts";
import { runCommands } from "../../cli/run-commands.ts";
import { bool, duration, string } from "../../cli/specs.ts";
import { orOverSsh, SSH_FLAGS } from "../fleet/flags.ts";
import { withResult } from "../host/procedure/result.ts";
import { Catalog } from "./catalog.ts";
import { changeJson, changeLine, storedChanges } from "./changes.ts";
import { BackupError } from "./errors.ts";
import { RETENTION_FLAGS, retentionOf, type Task, withRepository } from "./flags.ts";
import { releasePin } from "./pins.ts";
import { prune } from "./retention.ts";
import { ageAlarm, statusOf, statusText } from "./status.ts";
import { STORE_FLAGS } from "./store/flags.ts";
import { RUN } from "./take/command.ts";
import { verify } from "./verify.ts";

const withStore = (run: (task: Task) => Promise<void>): CommandSpec["run"] & {} =>
  orOverSsh(withResult(withRepository(run)));

const STATUS: CommandSpec = {
  use: "status --store STORE",
  short: "Shows what can be restored, and when that was last verified",
  commonFlags: ["store", "encryption-key-file", "max-age"],
  args: args.none,
  flags: [
    duration(
      "max-age",
      "fail if the backup is older than this (default: 5m, or 25h after a run with --once)",
      0,
    ),
  ],
  run: withStore(async ({ repository, flags, print, record }) => {
    const maxAge = flags.changed("max-age") ? flags.durationMillis("max-age") : undefined;
    if (maxAge !== undefined && maxAge <= 0) fail(Exit.BadArgs, "--max-age must be greater than 0");
    const catalog = await Catalog.existing(repository);
    const found = await statusOf(catalog);
    const status = { ...found, alarms: found.alarms.concat(ageAlarm(catalog, found, maxAge) ?? []) };
    record(status);
    if (!wantsJson(flags)) for (const line of statusText(status).split("\n")) print(line);
    const check = `. See the output of cairn backup run, then run cairn backup verify ${repository.flags}`;
    if (status.alarms.length > 0)
      throw new BackupError(
        status.alarms.join("; ") + (status.alarms.length > status.pins.length ? check : ""),
      );
  }),
};

const CHANGES: CommandSpec = {
  use: "changes --store STORE",
  short: "Lists when keys were written and deleted, to find the revision before an accident",
  commonFlags: ["store", "encryption-key-file", "prefix", "deletions"],
  args: args.none,
  flags: [
    string("prefix", "only keys with this prefix, in which \\xNN is a byte and a backslash is written twice"),
    bool("deletions", "only deletions"),
  ],
  run: withStore(async ({ repository, flags, work, print, record }) => {
    const prefix = latin1ToBytes(typedKey(flags.string("prefix")));
    const filter = { prefix, deletionsOnly: flags.bool("deletions") };
    const [changes, isJson] = [[] as object[], wantsJson(flags)];
    record({ changes });
    for await (const change of storedChanges(await Catalog.existing(repository), filter, work)) {
      if (isJson) changes.push(changeJson(change));
      else print(changeLine(change));
    }
  }),
};

const VERIFY: CommandSpec = {
  use: "verify --store STORE",
  short: "Reads the entire backup and checks that nothing is modified or missing",
  commonFlags: ["store", "encryption-key-file", "ssh"],
  args: args.none,
  run: withStore(async ({ repository, work, print, record }) => {
    const { catalog, problems } = await verify(repository, work);
    record({ problems });
    for (const problem of problems) print(problem);
    if (problems.length > 0)
      throw new BackupError(
        "the backup is damaged. Points that do not depend on these objects can still be restored. Check the store's disk, and take a new full snapshot: cairn backup run --once",
      );
    const deltas = [...catalog.deltas.values()].flat().length;
    print(
      `The backup is intact: ${countOf(catalog.records.bases.length, "full snapshot")} and ${countOf(deltas, "delta")} are unchanged, and none is missing.`,
    );
  }),
};

const PRUNE: CommandSpec = {
  use: "prune --store STORE",
  short: "Deletes expired snapshots and deltas; a running backup does this automatically",
  args: args.none,
  flags: RETENTION_FLAGS,
  commonFlags: ["store", "window"],
  run: withStore(async ({ repository, flags, work, print, record }) => {
    const deleted = await prune(await Catalog.existing(repository), retentionOf(flags), work);
    record({ changed: deleted > 0, deleted });
    print(`${deleted} objects deleted`);
  }),
};

const UNPIN: CommandSpec = {
  use: "unpin NUMBER --store STORE",
  short: "Releases the pinned restore point, and clears its alarm",
  commonFlags: ["store", "encryption-key-file", "ssh"],
  args: args.exactly(1),
  run: withStore(async ({ repository, args: [number], print, record }) => {
    const catalog = await Catalog.existing(repository);
    await releasePin(catalog, Number(number));
    record({ changed: !catalog.isReleased(Number(number)) });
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
      persistentFlags: [...STORE_FLAGS, outputFlag()],
      hints: { restore: "Did you mean cairn restore or cairn restore-keys?" },
      commands: [
        RUN,
        ...[STATUS, CHANGES, VERIFY, PRUNE, UNPIN].map((one) => ({
          ...one,
          flags: [...(one.flags ?? []), ...SSH_FLAGS],
        })),
      ],
      // Fail without a subcommand, because a script would mistake exit code 0 for a successful backup.
    },
  ],
};

export const main = (words: readonly string[]): Promise<number> => runCommands(ROOT, words);
