// Finds out whether a running member's open files are still those of its data directory.
import { existsSync, statSync } from "node:fs";
import { join } from "node:path";
import { layoutOf } from "../../../../member/directory/start-check.ts";
import { filesOpenForWriting } from "../../../../node/host/processes.ts";
import { isSamePath } from "../../../../node/host/same-path.ts";
import { isDiskErrorCode } from "../../../../storage/log/errors.ts";
import { LOCK_NAME, logDirectory } from "../../../../storage/log/files/paths.ts";
import type { MemberDirectories } from "../../../host/data-directory/facts.ts";
import { readOnlyDisk } from "../../../host/data-directory/read-only-disk.ts";
import { deletedFileOf } from "../../../host/data-directory/use.ts";
import type { NodeView } from "../../model/observation.ts";

const DATABASE = "/member/snap/db";

/** Empty if the files are in place, or cannot be seen. */
export async function lostFilesOf(
  pid: number,
  { dataDirectory, walDirectory }: MemberDirectories,
): Promise<Pick<NodeView, "deletedFile" | "movedFile" | "isReplaced">> {
  const lock = join(logDirectory(dataDirectory, walDirectory), LOCK_NAME);
  const open = filesOpenForWriting(pid);
  const isCairn = open.some(({ path }) => path.includes(`/cairn/${LOCK_NAME}`));
  const [own, end] = isCairn ? [lock, `/${LOCK_NAME}`] : [dataDirectory + DATABASE, DATABASE];
  const isInPlace = open.some(({ link }) => isSamePath(link, own));
  const deletedFile = deletedFileOf(pid);
  const movedFile =
    isInPlace || isHidden(own) ? undefined : open.find(({ path }) => path.endsWith(end))?.path;
  const lost = deletedFile === undefined ? movedFile && { movedFile } : { deletedFile };
  if (!lost) return {};
  const layout = isCairn
    ? await layoutOf(readOnlyDisk(), dataDirectory, walDirectory).catch(() => undefined)
    : undefined;
  return { ...lost, isReplaced: !isInPlace && (existsSync(own) || layout?.format === "etcd") };
}

function isHidden(path: string): boolean {
  try {
    statSync(path);
    return false;
  } catch (error) {
    return !isDiskErrorCode(error, "ENOENT");
  }
}
