// `cairn restore`: its flags, and the source that they select. Without --apply it must change nothing.

import { args, type CommandSpec, type Invocation } from "../../cli/command.ts";
import type { FlagSpec } from "../../cli/flag.ts";
import { outputFlag } from "../../cli/output-flag.ts";
import { runCommands } from "../../cli/run-commands.ts";
import { bool, uint } from "../../cli/specs.ts";
import { BackupError } from "../backup/errors.ts";
import { orOverSsh, SSH_FLAGS } from "../fleet/flags.ts";
import { KEEP_LATER_WRITES } from "../host/data-directory/salvage.ts";
import { LIST_KEYS, LOSS_UP_TO } from "../host/procedure/given-up.ts";
import { LOCAL_MEMBER_FLAGS } from "../host/procedure/local-member.ts";
import { Refusal } from "../host/procedure/plan.ts";
import { ACCEPT_LOSS, APPLY, CONNECTION_FLAGS, GONE, withLocalMember } from "../host/procedure/procedure.ts";
import { withResult } from "../host/procedure/result.ts";
import { backupSource } from "./backup-source.ts";
import { EVIDENCE, recordCopies } from "./evidence.ts";
import { BACKUP_FLAGS, refuse, refuseFlags, SKIP_HASH_CHECK, wishOf } from "./point-flags.ts";
import { NO_REPLAY, SAVE_LATER_KEYS } from "./replay.ts";
import { restoreCluster } from "./restore.ts";
import { fileSource, OWN_DATA } from "./source.ts";

const CLUSTER_FLAGS: readonly FlagSpec[] = [
  APPLY,
  ...SSH_FLAGS,
  EVIDENCE,
  bool("from-member", "restore from this member's own data, after damage or a permanent loss of quorum"),
  KEEP_LATER_WRITES,
  NO_REPLAY,
  SAVE_LATER_KEYS,
  SKIP_HASH_CHECK,
  uint(
    "bump-revision",
    "add this to the restored revision, as etcdutl does (default: based on the current time)",
  ),
  // It is accepted because etcdutl requires it with --bump-revision.
  { ...bool("mark-compacted", "always true", true), hidden: true },
  GONE,
  bool("only-here", "confirm that only this node is being restored, if you start the member by hand"),
  ACCEPT_LOSS,
  LOSS_UP_TO,
  LIST_KEYS,
  bool("again", "restore once more from the same source as the last restore"),
  ...LOCAL_MEMBER_FLAGS,
];

const FOR_KEYS =
  "cairn restore replaces all data of a cluster. To bring keys back into a running one, use cairn restore-keys.";

const RESTORE: CommandSpec = {
  use: "restore (FILE | --store STORE | --from-member)",
  short: "Restores a cluster from a snapshot file, a backup, or a surviving member",
  long: `
Restores Cairn or etcd from a snapshot FILE, from a backup made by cairn backup, or with
--from-member from this node's own data. Of a backup it takes the newest point whose users are
known, or the one selected by --revision or --time.
FILE may be compressed with gzip, or with zip as k3s and RKE2 do.

With --ssh it restores the whole cluster: it stops the other members, restores the first host, and
joins the others to it. A FILE that this machine does not have, and --store, are read on that host.

Otherwise run it on one node only. This member becomes a single-member cluster with a new id, and the
command prints how to join the others to it. Without --apply it only prints its plan and what would
be lost, also while the cluster serves. With --apply, the other members must be stopped, or named
in --gone. If it is interrupted, run it again. Restoring a cluster needs Linux.

The revision is raised and marked as compacted, so that running clients such as kube-apiserver list
again. The new revision is derived from the current time, and stays below 10^14 unless it was above
that already. The old data is renamed, but only after the new data is verified.

If etcd's database is damaged, the later writes in its WAL are replayed onto FILE, provided that
the WAL reaches back to FILE and has its last writes. That needs --accept-loss unless the data
proves that both are of one cluster. Otherwise the plan names the keys of those writes, and
--save-later-keys saves them. --no-replay restores FILE as it is.

If the member's data is damaged or set aside, --from-member recovers the newest state that it can
verify, lists the revisions and keys that are lost, and needs --accept-loss. A key whose value is
unreadable is left out. cairn inspect shows which member has the most data.

To bring only some keys or a namespace back, use cairn restore-keys. For replicas on PostgreSQL,
write a file with cairn export and load it with cairn journal import.`,
  example: `  cairn restore snapshot.db --ssh cp1,cp2,cp3
  cairn restore --store /backup --time 2026-03-01T09:30:00Z
  cairn restore --from-member --gone cp2,cp3`,
  args: args.atMost(1),
  flags: [...CLUSTER_FLAGS, ...BACKUP_FLAGS, ...CONNECTION_FLAGS, outputFlag()],
  commonFlags: ["ssh", "store", "time", "revision", "from-member", "gone", "apply", "accept-loss"],
  hints: {
    n: FOR_KEYS,
    namespace: FOR_KEYS,
    prefix: FOR_KEYS,
    "exact-key": FOR_KEYS,
    "deleted-at": FOR_KEYS,
    "lost-values": FOR_KEYS,
  },
  run,
};

export const ROOT: CommandSpec = { use: "cairn", commands: [RESTORE] };

export const main = (words: readonly string[]): Promise<number> => runCommands(ROOT, words);

/** @throws ExitError if the flags contradict each other. */
function checkedWish({ flags, args: files }: Invocation): ReturnType<typeof wishOf> {
  const wish = wishOf(flags);
  const sources = files.length + Number(flags.changed("store")) + Number(flags.bool("from-member"));
  if (sources === 0 && flags.bool(EVIDENCE.name)) return wish;
  if (sources !== 1) refuse("specify one source: a snapshot FILE, --store STORE, or --from-member");
  if (!flags.changed("store")) refuseFlags(flags, BACKUP_FLAGS, "needs --store");
  if (!flags.bool("from-member")) refuseFlags(flags, [KEEP_LATER_WRITES], "needs --from-member");
  else refuseFlags(flags, [NO_REPLAY, SAVE_LATER_KEYS], "needs a snapshot FILE or --store");
  if ((flags.changed("bump-revision") && flags.number("bump-revision") <= 0) || !flags.bool("mark-compacted"))
    refuse(
      "a restore always raises the revision and marks it as compacted. To keep the revision, use etcdutl snapshot restore",
    );
  return wish;
}

async function run(invocation: Invocation): Promise<void> {
  const { flags, args: files } = invocation;
  let wish: ReturnType<typeof wishOf>;
  try {
    wish = checkedWish(invocation);
  } catch (error) {
    return await withResult(() => Promise.reject(error))(invocation);
  }
  if (files.length === 0 && !flags.changed("store") && !flags.bool("from-member"))
    return await withLocalMember("list", recordCopies)(invocation);
  const here = withLocalMember("restore", async (procedure) => {
    const [file] = files;
    const other = flags.changed("store") ? backupSource(procedure.invocation, wish) : OWN_DATA;
    const source =
      file === undefined ? other : await fileSource(file, flags.bool("skip-hash-check"), procedure.local);
    // The file's own state is another source than the file with the WAL, and so no repetition of that restore.
    const chosen = flags.bool(NO_REPLAY.name)
      ? { ...source, id: `${source.id} unreplayed`, storedId: undefined }
      : source;
    if (flags.bool(EVIDENCE.name)) procedure.record({ sourceId: chosen.id });
    await restoreCluster(procedure, chosen).catch((error: unknown) => {
      throw error instanceof BackupError ? new Refusal(error.message) : error;
    });
  });
  await orOverSsh(here, async () => (await import("../fleet/restore.ts")).restoreCommand)(invocation);
}
