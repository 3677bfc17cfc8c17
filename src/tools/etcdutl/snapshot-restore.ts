// `etcdutl snapshot restore`: creates the data directory of a new cluster's member from a snapshot. The snapshot is
// hashed while it is copied, and a wrong checksum leaves no file. Until the restore has finished, neither etcd nor Cairn
// starts on the directory.
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { dirname, join } from "node:path";
import { goQuote } from "../../base/go/quote.ts";
import type { Invocation } from "../../cli/command.ts";
import { Exit, ExitError, fail, fileCall } from "../../cli/exit.ts";
import { RESTORE_UNFINISHED } from "../../member/directory/layout.ts";
import * as guarded from "../../node/guarded/files.ts";
import { unlessRefused } from "../../node/host/unless-refused.ts";
import { type Checksums, SHA256_BYTES } from "../../node/snapshot-file.ts";
import { checkTrees } from "../../storage/bbolt/check.ts";
import { BoltFile } from "../../storage/bbolt/reader.ts";
import { consoleLog } from "../datafile/console-log.ts";
import { copyFile } from "../datafile/copy-file.ts";
import { type OpenDatabase, openDatabase, syncDirectory, withDatabase } from "../datafile/database.ts";
import { openCurrent } from "../datafile/export.ts";
import { initialCluster } from "../datafile/initial-cluster.ts";
import { type Advise, failChecksum, requireChecksum, verifySnapshot } from "../datafile/verify-snapshot.ts";
import {
  beginMember,
  completeMember,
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

async function copySnapshot(
  { fd, source, file }: OpenDatabase,
  copy: NewDatabase,
  skipsHash: boolean,
): Promise<Checksums | undefined> {
  const hash = skipsHash ? undefined : createHash("sha256");
  const bytes = skipsHash ? file.size : source.size - SHA256_BYTES;
  await copyFile(fd, copy, bytes, (chunk) => hash?.update(chunk));
  return hash && { expected: Buffer.from(source.read(bytes, SHA256_BYTES)), actual: hash.digest() };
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
  await withDatabase(database, async ({ recycling }) => {
    const more = [walDirectory, target.snapDirectory].map(makeDirectories);
    const copy = beginMember(target);
    try {
      const sums = await copySnapshot(database, copy, skipsHash);
      if (sums !== undefined && !sums.actual.equals(sums.expected)) {
        fileCall("remove", copy.path, () => guarded.unlinkSync(copy.path));
        // The marker goes last.
        for (const paths of [...more.reverse(), made]) removeDirectories(paths);
        failChecksum(sums, advise);
      }
      const file = new BoltFile(recycling());
      checkTrees(file);
      completeMember(file, copy, { ...target, cluster, bump }, log);
    } finally {
      fs.closeSync(copy.fd);
    }
  });
  removeDirectories([unfinished, dirname(unfinished)]);
  log("info", CALLER, "restored snapshot", fields);
}
