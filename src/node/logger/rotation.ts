// Rotates a log file like lumberjack, which etcd uses: a size limit, backups named by time, old ones deleted
// or compressed. Errors are ignored, so that logging continues.
import { createReadStream, createWriteStream, open } from "node:fs";
import { readdir, rename, stat, unlink } from "node:fs/promises";
import { basename, dirname, extname, join } from "node:path";
import { pipeline } from "node:stream";
import { promisify } from "node:util";
import { createGzip } from "node:zlib";

export type RotationConfig = {
  readonly sizeBytesMax: number;
  /** 0 means no limit. */
  readonly ageDaysMax: number;
  /** 0 means no limit. */
  readonly backupsMax: number;
  readonly localTime: boolean;
  readonly compress: boolean;
};

const DAY_MILLIS = 24 * 3600 * 1000;

/** `etcd.log` → `etcd-2026-01-02T03-04-05.678.log` in the same directory. */
export function backupName(path: string, at: Date, localTime: boolean): string {
  const extension = extname(path);
  const shown = localTime ? new Date(at.getTime() - at.getTimezoneOffset() * 60_000) : at;
  const time = shown.toISOString().slice(0, 23).replaceAll(":", "-");
  return join(dirname(path), `${basename(path, extension)}-${time}${extension}`);
}

/**
 * A name that is later than all backups among `names`, even if the clock was set back. Otherwise the newest backup
 * would be deleted as the oldest.
 */
export function nextBackupName(path: string, names: readonly string[], localTime: boolean): string {
  const now = backupName(path, new Date(), localTime);
  const [newest] = backupsAmong(path, names);
  const next = backupName(path, new Date((newest?.time ?? 0) + 1), false);
  return [now, next].sort()[1]!;
}

/**
 * Renames the full file, opens a new one with the same mode, and cleans up old backups. Resolves with the new
 * descriptor.
 */
export async function rotateFile(path: string, config: RotationConfig): Promise<number> {
  let mode = 0o600;
  try {
    mode = (await stat(path)).mode & 0o777;
    await rename(path, nextBackupName(path, await readdir(dirname(path)), config.localTime));
  } catch {
    // The file was deleted, so there is nothing to keep.
  }
  const fd = await promisify(open)(path, "a", mode);
  await cleanUpBackups(path, config);
  return fd;
}

async function cleanUpBackups(path: string, config: RotationConfig): Promise<void> {
  const directory = dirname(path);
  const names = await readdir(directory).catch(() => []);
  for (const [newer, backup] of backupsAmong(path, names).entries()) {
    if (isObsolete(backup, newer, config)) await deleteIfPossible(join(directory, backup.name));
    else if (config.compress && !backup.name.endsWith(".gz")) compressFile(join(directory, backup.name));
  }
}

type Backup = { readonly name: string; readonly time: number };

/** `newer` is the number of newer backups. */
export function isObsolete({ time }: Backup, newer: number, config: RotationConfig): boolean {
  const tooMany = config.backupsMax > 0 && newer >= config.backupsMax;
  return tooMany || (config.ageDaysMax > 0 && time < Date.now() - config.ageDaysMax * DAY_MILLIS);
}

/** Selects the backups of `path` from the names in its directory, newest first. */
export function backupsAmong(path: string, names: readonly string[]): Backup[] {
  const extension = extname(path);
  const prefix = `${basename(path, extension)}-`;
  const backups: Backup[] = [];
  for (const name of names) {
    const plain = name.endsWith(".gz") ? name.slice(0, -3) : name;
    if (!plain.startsWith(prefix) || !plain.endsWith(extension)) continue;
    const stamp = plain.slice(prefix.length, plain.length - extension.length);
    const match = /^(\d{4}-\d\d-\d\d)T(\d\d)-(\d\d)-(\d\d\.\d{3})$/.exec(stamp);
    if (match === null) continue;
    const time = Date.parse(`${match[1]}T${match[2]}:${match[3]}:${match[4]}Z`);
    if (!Number.isNaN(time)) backups.push({ name, time });
  }
  return backups.sort((a, b) => b.time - a.time);
}

function compressFile(path: string): void {
  const output = createWriteStream(`${path}.gz`, { mode: 0o600 });
  pipeline(createReadStream(path), createGzip(), output, (error) => {
    void deleteIfPossible(error === null || error === undefined ? path : `${path}.gz`);
  });
}

/** The backup may already be deleted, or permission may be denied. The next rotation tries again. */
function deleteIfPossible(path: string): Promise<void> {
  return unlink(path).catch(() => undefined);
}
