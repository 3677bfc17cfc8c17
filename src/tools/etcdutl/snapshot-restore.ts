// `etcdutl snapshot restore`: creates the data directory of a new cluster's member from a snapshot. The snapshot is
// hashed while it is copied, and a wrong checksum leaves no file. Until the restore has finished, neither etcd nor Cairn
// starts on the directory.
import * as fs from "node:fs";
import { dirname, join } from "node:path";
import { goQuote } from "../../base/go/quote.ts";
import type { Invocation } from "../../cli/command.ts";
import { Exit, ExitError, fail, fileCall } from "../../cli/exit.ts";
import { RESTORE_UNFINISHED } from "../../member/directory/layout.ts";
import { goFileError } from "../../node/go-file-error.ts";
import * as guarded from "../../node/guarded/files.ts";
import { checksumsInBackground } from "../../node/hash-thread.ts";
import { unlessRefused } from "../../node/host/unless-refused.ts";
import { checkTrees } from "../../storage/bbolt/check.ts";
import type { BoltFile } from "../../storage/bbolt/reader.ts";
import { FLUSH_BYTES } from "../../storage/log/runs/background-writer.ts";
import { consoleLog } from "../datafile/console-log.ts";
import { type OpenDatabase, openDatabase, syncDirectory, withDatabase } from "../datafile/database.ts";
import { openCurrent } from "../datafile/export.ts";
import { initialCluster } from "../datafile/initial-cluster.ts";
import { type Advise, requireChecksum, requireMatch, verifySnapshot } from "../datafile/verify-snapshot.ts";
import {
  beginMember,
  completeMember,
  copyPages,
  type NewDatabase,
  requireHeadroom,
  type Target,
} from "../datafile/write-member.ts";

const CALLER = "tools/etcdutl/snapshot-restore.ts";

function isEmptyDirectory(path: string): boolean {
  return unlessRefused(() => guarded.readdirSync(path).length === 0) ?? false;
}

function targetOf(dataDirectory: string, walDirectory: string): Target {
  if (fs.existsSync(dataDirectory) && !isEmptyDirectory(dataDirectory)) {
    fail(Exit.Error, `data-dir ${goQuote(dataDirectory)} not empty or could not be read`);
  }
  if (fs.existsSync(walDirectory)) fail(Exit.Error, `wal-dir ${goQuote(walDirectory)} exists`);
  return { walDirectory, snapDirectory: join(dataDirectory, "member", "snap") };
}

/** Creates a directory durably. Returns the directories that had to be created, innermost first. */
function makeDirectories(path: string): string[] {
  return fileCall("mkdir", path, () => guarded.createDirectories(path));
}

function removeDirectories(paths: readonly string[]): void {
  for (const path of paths) {
    // Another restore may have started under the same parent directory.
    if (!isEmptyDirectory(path)) return;
    fileCall("remove", path, () => guarded.rmdirSync(path));
    syncDirectory(dirname(path));
  }
}

/** Reports the same problem first as etcdutl, which verifies the checksum before it opens the database. */
async function openSnapshot(
  path: string,
  skipsHash: boolean,
  timeoutMillis: number,
  advise: Advise,
): Promise<OpenDatabase> {
  verifySnapshot(path, true, advise);
  if (!skipsHash) requireChecksum(fileCall("stat", path, () => guarded.statSync(path)).size, advise);
  try {
    return await openDatabase(path, "shared", timeoutMillis, Exit.Panic);
  } catch (error) {
    verifySnapshot(path, skipsHash, advise);
    throw error;
  }
}

/** Copies the pages and checks the trees, while the thread pool fsyncs what has been written. */
async function copyChecked(file: BoltFile, copy: NewDatabase): Promise<void> {
  const flushes: Promise<Error | null>[] = [];
  const flush = (): void => void flushes.push(new Promise((resolve) => fs.fsync(copy.fd, resolve)));
  try {
    copyPages(file, copy, (bytes) => bytes % FLUSH_BYTES === 0 && flush());
    flush();
    checkTrees(file);
  } finally {
    await Promise.all(flushes);
  }
  // Linux reports a failed write to only one fsync.
  for (const error of await Promise.all(flushes))
    if (error !== null) fail(Exit.Error, `write ${copy.path}: ${goFileError(error)}`);
}

export async function snapshotRestore({ args, flags, output }: Invocation): Promise<void> {
  const path = args[0];
  if (path === undefined || args.length !== 1) {
    throw new ExitError(Exit.BadArgs, "snapshot restore requires exactly one argument");
  }
  const bump = flags.number("bump-revision");
  if (bump > 0 !== flags.bool("mark-compacted")) {
    throw new ExitError(Exit.BadArgs, "--mark-compacted required if --revision-bump > 0");
  }
  requireHeadroom(bump);
  const name = flags.string("name");
  const dataDirectory = flags.string("data-dir") || `${name}.etcd`;
  const walDirectory = flags.string("wal-dir") || join(dataDirectory, "member", "wal");
  const cluster = await initialCluster(flags);
  const log = consoleLog(output);
  const unfinished = join(dataDirectory, RESTORE_UNFINISHED);
  if (fs.existsSync(unfinished))
    log("error", CALLER, "An earlier restore did not finish: move these files away, and restore again", {
      paths: [join(dataDirectory, "member"), walDirectory],
    });
  const target = targetOf(dataDirectory, walDirectory);
  const fields = {
    path,
    "wal-dir": walDirectory,
    "data-dir": dataDirectory,
    "snap-dir": target.snapDirectory,
    "initial-memory-map-size": flags.int("initial-memory-map-size"),
  };
  log("info", CALLER, "restoring snapshot", fields);
  // Create the marker before verifying the snapshot, because the verification is slow and may be interrupted.
  const made = makeDirectories(unfinished);
  const skipsHash = flags.bool("skip-hash-check");
  const advise = (step: string): void => log("error", CALLER, step, { path });
  const database = await openCurrent(path, log, (file) =>
    openSnapshot(file, skipsHash, flags.durationMillis("timeout"), advise),
  ).catch((error: unknown) => {
    removeDirectories(made);
    throw error;
  });
  await withDatabase(database, async ({ fd, source, file }) => {
    const more = [walDirectory, target.snapDirectory].map(makeDirectories);
    const copy = beginMember(target);
    try {
      const [hashed, copied] = await Promise.allSettled([
        skipsHash ||
          checksumsInBackground({ fd, size: source.size }).then((sums) => requireMatch(path, sums, advise)),
        copyChecked(file, copy),
      ]);
      if (hashed.status === "rejected") {
        fileCall("remove", copy.path, () => guarded.unlinkSync(copy.path));
        // The marker goes last.
        for (const paths of [...more.reverse(), made]) removeDirectories(paths);
        throw hashed.reason;
      }
      if (copied.status === "rejected") throw copied.reason;
      completeMember(file, copy, { ...target, cluster, bump }, log);
    } finally {
      fs.closeSync(copy.fd);
    }
  });
  removeDirectories([unfinished, dirname(unfinished)]);
  log("info", CALLER, "restored snapshot", fields);
}
