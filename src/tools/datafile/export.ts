// Writes a stopped member's data as a snapshot of etcd, from its whole log. It never changes the data directory.

import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname, isAbsolute, join, resolve } from "node:path";
import { errorText } from "../../base/error-text.ts";
import { Exit, ExitError, fail, fileCall } from "../../cli/exit.ts";
import { DATABASE, isMarked, lastLogDirectory, MARKER, NOTICE_NAME } from "../../member/directory/layout.ts";
import { layoutOf } from "../../member/directory/start-check.ts";
import { refuseOtherFormats } from "../../member/open/formats.ts";
import { stoppedBuckets } from "../../member/snapshot/backup.ts";
import { nodeDigest } from "../../node/digest.ts";
import * as guarded from "../../node/guarded/files.ts";
import { isDiskErrorCode } from "../../storage/log/errors.ts";
import { logDirectory } from "../../storage/log/files/paths.ts";
import { readCairn } from "../host/data-directory/cairn-contents.ts";
import { readSoundEtcd } from "../host/data-directory/etcd-salvage/hidden-damage.ts";
import type { Contents, MemberDirectories } from "../host/data-directory/facts.ts";
import { locate, recordedWalDirectory } from "../host/data-directory/guards.ts";
import { learnersMaxOf } from "../host/data-directory/inspect.ts";
import { readOnlyDisk } from "../host/data-directory/read-only-disk.ts";
import { useOf } from "../host/data-directory/use.ts";
import type { ConsoleLog } from "./console-log.ts";
import { type OpenDatabase, writeDatabase } from "./database.ts";

const CALLER = "tools/datafile/export.ts";

/** Whether Cairn has opened this data directory, wherever its log is. */
export function isCairnDirectory(directory: string): boolean {
  // The trailing slash excludes a regular file that etcd left under the marker's name.
  return (
    fs.existsSync(`${directory}/${MARKER}/`) ||
    (fs.existsSync(logDirectory(directory, "")) && !fs.existsSync(join(directory, DATABASE)))
  );
}

/** Returns Cairn's data directory if `path` is the location that etcd's database would have in that directory. */
export function cairnDirectoryOf(path: string): string | undefined {
  const directory = resolve(path, "../../..");
  return join(directory, DATABASE) === resolve(path) && isCairnDirectory(directory) ? directory : undefined;
}

/** Returns the --wal-dir of the last start, if it is unambiguous. */
export async function lastWalDirectory(dataDirectory: string): Promise<string> {
  if (fs.existsSync(logDirectory(dataDirectory, ""))) return "";
  const last = (await lastLogDirectory(readOnlyDisk(), dataDirectory)) ?? "";
  if (!isAbsolute(last) || last.endsWith(logDirectory("", ""))) return "";
  return recordedWalDirectory(join(dataDirectory, MARKER, NOTICE_NAME), dirname(last));
}

/** Creates the file `path`. The caller removes it after a failure. */
export async function exportSnapshot(typed: MemberDirectories, path: string): Promise<Contents> {
  const { dataDirectory } = typed;
  try {
    const located = await locate(typed);
    const walDirectory = located.walDirectory || (await lastWalDirectory(dataDirectory));
    const directories = { dataDirectory, walDirectory };
    if ((await useOf(directories)).state === "in-use")
      fail(Exit.Error, `${dataDirectory} is in use: stop the member, or use etcdctl snapshot save`);
    await refuseOtherFormats(directories, { disk: readOnlyDisk(), digest: nodeDigest() });
    const log = logDirectory(dataDirectory, walDirectory);
    const layout = await layoutOf(readOnlyDisk(), dataDirectory, walDirectory);
    const { problem, mismatch } = layout;
    // An export needs only the right log, so ignore other missing parts that would prevent a member from starting.
    if (problem !== undefined && (mismatch !== undefined || !fs.existsSync(log))) fail(Exit.Error, problem);
    const database = join(dataDirectory, DATABASE);
    const none = `${log} contains no Cairn data: check --data-dir and --wal-dir`;
    const isEtcd = layout.format === "etcd" && !fs.existsSync(log);
    if (!isEtcd && !fs.existsSync(log)) fail(Exit.Error, none);
    if (!isEtcd && fs.existsSync(database) && !(await isMarked(readOnlyDisk(), dataDirectory)))
      fail(
        Exit.Error,
        `${database} may be newer than ${log}: to export Cairn's data, move that file away first`,
      );
    const contents: Contents = {};
    const note = (facts: Contents): void => void Object.assign(contents, facts);
    const found = await (isEtcd ? readSoundEtcd : readCairn)(
      isEtcd ? layout.logDirectory : log,
      { ...directories, learnersMax: learnersMaxOf(located.settings), note },
      (state) => writeDatabase(path, stoppedBuckets(state), createHash("sha256")),
    );
    if (found === "empty") fail(Exit.Error, none);
    return contents;
  } catch (error) {
    if (error instanceof ExitError) throw error;
    const next = isDiskErrorCode(error, "EACCES")
      ? "; run this command as the member's user, or with sudo"
      : "";
    throw new ExitError(Exit.Error, `${errorText(error)}${next}`);
  }
}

/** Calls `open` with `path`, or with a temporary export if `path` stands for the data of a Cairn member. */
export async function openCurrent(
  path: string,
  log: ConsoleLog,
  open: (path: string) => Promise<OpenDatabase>,
): Promise<OpenDatabase> {
  const dataDirectory = cairnDirectoryOf(path);
  if (dataDirectory === undefined) return open(path);
  const folder = fileCall("mkdir", tmpdir(), () => fs.mkdtempSync(join(tmpdir(), "cairn-export-")));
  try {
    log(
      "info",
      CALLER,
      "this path is in a data directory of Cairn; reading a temporary export in TMPDIR instead",
      { path },
    );
    await exportSnapshot({ dataDirectory, walDirectory: "" }, join(folder, "db"));
    return await open(join(folder, "db"));
  } finally {
    // The exported file is open, so it stays readable after this deletion.
    guarded.rmSync(folder, { recursive: true, force: true });
  }
}
