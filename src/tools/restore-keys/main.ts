// `cairn restore-keys`: its flags, and which keys they select. Without --apply it must change nothing.

import { args, type CommandSpec, type Invocation } from "../../cli/command.ts";
import type { FlagSpec } from "../../cli/flag.ts";
import { outputFlag } from "../../cli/output-flag.ts";
import { runCommands } from "../../cli/run-commands.ts";
import { bool, repeatable, string, strings } from "../../cli/specs.ts";
import { withTask } from "../backup/flags.ts";
import { orOverSsh, SSH_FLAGS } from "../fleet/flags.ts";
import { ACCEPT_LOSS, APPLY, CONNECTION_FLAGS } from "../host/procedure/procedure.ts";
import { withResult } from "../host/procedure/result.ts";
import { withCatalog } from "../restore/backup-source.ts";
import { POINT_FLAGS, refuse, refuseFlags, SKIP_HASH_CHECK, wishOf } from "../restore/point-flags.ts";
import { restorePart } from "./from-backup.ts";
import { restoreFromFile } from "./from-file.ts";
import { restoreLostFromFile, restoreLostFromStore } from "./lost.ts";
import { restoreSetAside } from "./set-aside.ts";

const DELETED_AT = strings("deleted-at", "the keys that were deleted at these revisions");
const SELECTORS: readonly FlagSpec[] = [
  { ...repeatable("namespace", "this Kubernetes namespace and its objects"), short: "n" },
  repeatable("prefix", "the keys with this prefix"),
  repeatable("exact-key", "a single key to restore"),
  repeatable("range", "the keys in the range START..END, excluding END"),
  DELETED_AT,
];

const SELECTED_KEYS_FLAGS: readonly FlagSpec[] = [
  ...SELECTORS,
  string("etcd-prefix", "the --etcd-prefix of kube-apiserver", "/registry"),
  bool("overwrite", "also overwrite keys whose value has changed"),
  bool("with-leased", "also restore keys that had a lease, such as locks and events"),
];

const LOST_VALUES = bool("lost-values", "the keys whose value is damaged on disk");

const RESTORE_KEYS: CommandSpec = {
  use: "restore-keys (FILE | --store STORE) (--namespace NAME | --prefix PREFIX)",
  short: "Brings deleted keys or a Kubernetes namespace back from a backup into the running cluster",
  long: `
Writes the selected keys of a snapshot FILE, or of a backup made by cairn backup, into a running
Cairn or etcd cluster. All other keys stay as they are, and existing keys are changed only with
--overwrite. Without --apply it only prints what it would write. Without connection flags, it uses
the address and the certificates of this node's member. With --ssh, it runs on the first host.

The keys come from the newest point of the backup, or the one selected by --revision or --time. By
default each namespace is restored from just before its own deletion. --deleted-at undoes the
deletions made at the given revisions, except for keys that were deleted again later. In a key or
prefix, \\xNN is a byte, and a backslash is written twice.

With --set-aside, the keys come from the old data that cairn member join or cairn restore has
renamed. Without a selection, it writes the keys that the cluster has never had.

With --lost-values, it writes the keys whose value is damaged on disk and has no intact copy.
Restoring an older value, or deleting a key that is not in the backup, requires --accept-loss.`,
  example: `  cairn restore-keys snapshot.db --namespace shop
  cairn restore-keys --store /backup --namespace shop
  cairn restore-keys --store /backup --prefix /shop/ --time 2026-03-01T09:30:00Z --apply
  cairn restore-keys snapshot.db --lost-values --endpoints 10.0.0.1:2379`,
  args: args.atMost(1),
  flags: [
    APPLY,
    ...SSH_FLAGS,
    ...SELECTED_KEYS_FLAGS,
    repeatable("set-aside", "a directory that a join or a restore has renamed, instead of --store"),
    LOST_VALUES,
    ACCEPT_LOSS,
    SKIP_HASH_CHECK,
    outputFlag(),
    bool("adopt", "restore the keys into a cluster other than the one that was backed up"),
    ...POINT_FLAGS,
    ...CONNECTION_FLAGS.map((flag) =>
      flag.name === "endpoints"
        ? { ...flag, usage: "client URLs of the cluster (default: this node's member, or 127.0.0.1:2379)" }
        : flag,
    ),
  ],
  commonFlags: ["store", "namespace", "prefix", "time", "revision", "endpoints", "apply"],
  run: orOverSsh(withResult(run)),
};

export const ROOT: CommandSpec = { use: "cairn", commands: [RESTORE_KEYS] };

export const main = (words: readonly string[]): Promise<number> => runCommands(ROOT, words);

async function run(invocation: Invocation): Promise<void> {
  const {
    flags,
    args: [file],
  } = invocation;
  if (flags.changed("set-aside")) {
    if (file !== undefined) refuse("specify one source: a snapshot FILE, or --set-aside DIR");
    refuseFlags(
      flags,
      [...POINT_FLAGS, DELETED_AT, LOST_VALUES, ACCEPT_LOSS, SKIP_HASH_CHECK],
      "does not apply to --set-aside",
    );
    return withTask(restoreSetAside)(invocation);
  }
  const wish = wishOf(flags);
  if ((file !== undefined) === flags.changed("store"))
    refuse("specify one source: a snapshot FILE, or --store STORE");
  if (file !== undefined) refuseFlags(flags, [...POINT_FLAGS, DELETED_AT], "needs --store");
  if (flags.bool("lost-values")) {
    refuseFlags(flags, SELECTED_KEYS_FLAGS, "and --lost-values are mutually exclusive");
    if (file !== undefined) return withTask((task) => restoreLostFromFile(task, file))(invocation);
    return withCatalog(invocation, (task, catalog) => restoreLostFromStore(task, catalog, wish));
  }
  if (!SELECTORS.some(({ name }) => flags.changed(name)))
    refuse(
      "select keys with --namespace, --prefix, --exact-key, --range, --deleted-at or --lost-values. To restore everything, use cairn restore",
    );
  refuseFlags(flags, [ACCEPT_LOSS], "needs --lost-values");
  if (file !== undefined) return withTask((task) => restoreFromFile(task, file))(invocation);
  refuseFlags(flags, [SKIP_HASH_CHECK], "needs a snapshot FILE");
  await withCatalog(invocation, (task, catalog) => restorePart(task, catalog, wish));
}
