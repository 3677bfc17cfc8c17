// `cairn export`: saves data as a snapshot file of etcd, from one of four sources. It never replaces a file.
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { args, type CommandSpec, type Invocation } from "../../cli/command.ts";
import { Exit, fail } from "../../cli/exit.ts";
import type { FlagSpec } from "../../cli/flag.ts";
import type { FlagSet } from "../../cli/flag-set.ts";
import { outputFlag } from "../../cli/output-flag.ts";
import { bool, duration, string, uint } from "../../cli/specs.ts";
import { etcdFileBytes } from "../../storage/etcdfile/file-size.ts";
import { copyBuckets } from "../datafile/copy-buckets.ts";
import { openDatabase, withDatabase } from "../datafile/database.ts";
import { KEEP_LATER_WRITES } from "../host/data-directory/salvage.ts";
import { needsMoreThanDefault, quotaAdvice } from "../host/procedure/etcd-quota.ts";
import { withResult } from "../host/procedure/result.ts";
import { JOURNAL_FLAGS, runWithDatabaseUrl, withJournal, withTask } from "../journal/flags.ts";
import { exportFile } from "../journal/snapshot-files.ts";
import { BACKUP_FLAGS, refuse, refuseFlags } from "../restore/point-flags.ts";
import { exportBackup } from "./backup.ts";
import { exportDirectory } from "./directory.ts";
import { convertKine } from "./kine/convert.ts";
import { openKine } from "./kine/source.ts";

type Source = {
  /** The first flag selects the source. */
  readonly flags: readonly FlagSpec[];
  /** Stands in for the first flag, and keeps a password off the command line. */
  readonly variable?: string;
  save(invocation: Invocation, path: string): void | Promise<void>;
};

const ACCEPT_LOSS = bool(
  "accept-loss",
  "save a damaged directory, a journal that is damaged or has an alarm, or a backup that lacks TTLs",
);

const SOURCES: readonly Source[] = [
  {
    flags: [
      string("data-dir", "the stopped member's data directory"),
      string("wal-dir", "the member's --wal-dir, if it has one"),
      ACCEPT_LOSS,
      KEEP_LATER_WRITES,
    ],
    save: exportDirectory,
  },
  {
    flags: [
      ...BACKUP_FLAGS,
      uint("compact-revision", "omit the backup's history before this revision"),
      ACCEPT_LOSS,
    ],
    save: exportBackup,
  },
  {
    flags: [...JOURNAL_FLAGS, ACCEPT_LOSS],
    variable: "ETCD_JOURNAL_URL",
    save: (invocation, path) =>
      withJournal("read", (journal, { flags }, task) =>
        exportFile(journal, { path, acceptLoss: flags.bool("accept-loss") }, task),
      )(invocation),
  },
  {
    flags: [
      string(
        "kine-endpoint",
        "kine's postgres://user@host/database, sqlite://PATH or a path (or KINE_ENDPOINT)",
      ),
      // The default exceeds the ten seconds after which a running kube-apiserver renews its own Lease object.
      duration("quiet-time", "how long kine's table must stay unchanged", 12),
    ],
    variable: "KINE_ENDPOINT",
    save: (invocation, path) =>
      withTask(async ({ flags }, task) => {
        const kine = await openKine(flags.string("kine-endpoint") || process.env["KINE_ENDPOINT"]!);
        const quietMillis = flags.durationMillis("quiet-time");
        await convertKine(kine, { path, quietMillis }, task).finally(() => kine.close());
      })(invocation),
  },
];

const FLAGS = [...new Set(SOURCES.flatMap(({ flags }) => flags))];
const FOR_RUNNING = "For a running cluster, use etcdctl snapshot save FILE";

const EXPORT: CommandSpec = {
  use: "export (--data-dir DIR | --store STORE | --journal-url URL | --kine-endpoint SOURCE) FILE",
  short: "Saves a stopped member, a backup, a journal or kine's table as a snapshot file",
  long: `
Saves data as an etcd snapshot file, which cairn restore, cairn journal import and etcdutl can load.
The source is never modified. For a running cluster, use "etcdctl snapshot save". If the data is near
etcd's default quota, the last line says which quota it needs: etcd can count twice as much as Cairn.

--data-dir reads a stopped Cairn or etcd member. It may be behind the other members: compare them
with cairn inspect. From a damaged or set-aside directory, the command recovers the newest state
that it can verify, and reports what is lost. It then saves the snapshot only with --accept-loss, at
a raised revision that is marked as compacted.

--store reads the newest point of a backup made by cairn backup, or the one selected by --revision
or --time. The file has the history and the original revisions.

--journal-url reads from PostgreSQL, and verifies the hash of each row that it uses. Replicas can
keep running. The file contains every write that was acknowledged before the command started. Put
passwords in PGPASSWORD or ~/.pgpass. TMPDIR needs free space for three times the data size.

--kine-endpoint reads kine's table, and compares every key. Stop kine (or k3s) first. SQLite needs
its -wal file beside it. Keys keep their revisions, so Kubernetes' objects keep their
resourceVersion. Older revisions count as compacted, versions start at 1, and TTLs restart.`,
  example: `  cairn export --data-dir /var/lib/etcd member.db
  cairn export --store /backup --revision 4711 old.db
  cairn export --journal-url postgres://cairn@db/cairn journal.db
  cairn export --kine-endpoint /var/lib/rancher/k3s/server/db/state.db kine.db`,
  args: args.exactly(1),
  flags: [...FLAGS, outputFlag()],
  commonFlags: ["data-dir", "store", "time", "revision", "journal-url", "kine-endpoint"],
  hints: { endpoints: `${FOR_RUNNING}.` },
  run: withResult(async (invocation) => {
    const source = sourceOf(invocation.flags);
    const path = invocation.args[0]!;
    if (path === "" || path === "-") refuse("name a FILE; the snapshot cannot be written to standard output");
    if (existsSync(path)) fail(Exit.Error, `${path} exists: choose another name, or move it away`);
    await source.save(invocation, path);
    invocation.record({ changed: true, file: resolve(path) });
    const database = await openDatabase(path, "shared", 0);
    const fileBytes = await withDatabase(database, ({ file }) => etcdFileBytes(copyBuckets(file)));
    invocation.record({ etcdBytes: fileBytes });
    if (needsMoreThanDefault(fileBytes)) invocation.output.out(`${quotaAdvice(fileBytes)}\n`);
  }),
};

/** A flag wins over the variables. An empty flag, as from an unset shell variable, must not select another source. */
function sourceOf(flags: FlagSet): Source {
  const named = SOURCES.filter(({ flags: [first] }) => flags.changed(first!.name));
  const [source, second] =
    named.length > 0 ? named : SOURCES.filter(({ variable }) => variable && process.env[variable]);
  if (source === undefined || second !== undefined)
    refuse(`specify one source: --data-dir, --store, --journal-url or --kine-endpoint. ${FOR_RUNNING}`);
  const { name } = source.flags[0]!;
  if (flags.changed(name) && flags.string(name) === "") refuse(`--${name} must not be an empty string`);
  refuseFlags(
    flags,
    FLAGS.filter((flag) => !source.flags.includes(flag)),
    `does not apply to --${name}`,
  );
  return source;
}

export const ROOT: CommandSpec = { use: "cairn", commands: [EXPORT] };

export const main = (words: readonly string[]): Promise<number> => runWithDatabaseUrl(ROOT, words);
