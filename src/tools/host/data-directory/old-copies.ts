// Lists what a data directory keeps beside its member's data: etcd's files from before an import, and the copies that repairs
// have set aside. They still have values that were deleted since. It must never list a file that a server would start from.
import { basename, dirname, join } from "node:path";
import { sh } from "../../../base/shell.ts";
import { DATABASE, FROZEN_DATABASE, MARKER, SET_ASIDE } from "../../../member/directory/layout.ts";
import { restoreNotesIn } from "../../../member/directory/restore-note.ts";
import { lstatSync, readdirSync, realpathSync } from "../../../node/guarded/files.ts";
import { codeOf } from "../../../node/guarded/walk.ts";
import { logDirectory, parseName } from "../../../storage/log/files/paths.ts";
import { DAMAGED_SUFFIX, LATER_SUFFIX } from "../../../storage/log/files/set-aside.ts";
import { CUT_NAME } from "../../../storage/log/recovery/cut.ts";
import type { MemberDirectories } from "./facts.ts";

export type OldCopies = {
  /** The member's data continues these files. */
  readonly superseded: readonly string[];
  /** These may have writes that the cluster has given up. */
  readonly setAside: readonly string[];
  /** What a start has cut off the end of the log. None of it is a whole copy. */
  readonly later: readonly string[];
  /** The notes of starts that have given up acknowledged writes. */
  readonly notes: readonly string[];
  /** The directories to which set-aside copies link. The member's user may have chosen them, so they are never deleted. */
  readonly linked: readonly string[];
};

/** The directories that `cairn member start`, `cairn member join` and `cairn restore` leave. */
const COPY = /^((member|set-aside)\.)?before-(start|restore)-|^(member|cairn|wal)\.healed-/;
const ETCD_SNAP_FILE = /\.snap(\.db|\.broken)?$|^(db\.)?tmp/;
const ETCD_WAL_FILE = /\.wal(\.broken)?$|^\d\.tmp$/;
/** A join leaves a WAL without entries, which is smaller. */
const USED_WAL_BYTES_MIN = 256;

/** Throws if a directory exists, but cannot be read. */
export function oldCopiesOf({ dataDirectory: data, walDirectory: wal }: MemberDirectories): OldCopies {
  const log = logDirectory(data, wal);
  const snap = dirname(join(data, DATABASE));
  const has = (path: string): boolean => pathsIn(snap, (name) => name === basename(path)).length > 0;
  const isImported = has(MARKER) && !has(DATABASE) && pathsIn(log, parseName).length > 0;
  const etcdFiles = () => [
    ...pathsIn(wal || join(data, "member/wal"), (name) => ETCD_WAL_FILE.test(name)).filter(
      (path) => lstatSync(path).size >= USED_WAL_BYTES_MIN,
    ),
    ...pathsIn(snap, (name) => ETCD_SNAP_FILE.test(name) || name.startsWith(basename(FROZEN_DATABASE))),
  ];
  // An operator may have gone back to a copy with a link.
  const realOf = (path: string): string[] => unlessAbsent(() => [realpathSync(path)]);
  const inUse = [snap, log, wal || join(data, "member/wal")].flatMap(realOf);
  const isUnused = (copy: string): boolean =>
    realOf(copy).some(
      (real) => lstatSync(real).isDirectory() && !inUse.some((path) => `${path}/`.startsWith(`${real}/`)),
    );
  const copies = [...new Set([data, wal || data])]
    .flatMap((volume) => [
      ...pathsIn(volume, (name) => COPY.test(name)),
      ...pathsIn(join(volume, SET_ASIDE), (name) => /^\d+-/.test(name) && !CUT_NAME.test(name)),
    ])
    .filter(isUnused);
  const linksOf = (copy: string): string[] =>
    [copy, ...pathsIn(copy, () => true)].filter((path) => lstatSync(path).isSymbolicLink() && isUnused(path));
  return {
    superseded: [
      ...(isImported ? etcdFiles() : []),
      ...pathsIn(log, (name) => name.endsWith(DAMAGED_SUFFIX)),
    ],
    // A link stays as long as its target exists, because it is the only trace of that data.
    setAside: copies.filter((copy) => linksOf(copy).length === 0),
    later: [
      ...pathsIn(join(wal || data, SET_ASIDE), (name) => CUT_NAME.test(name)).filter(isUnused),
      ...pathsIn(log, (name) => name.endsWith(LATER_SUFFIX)),
    ],
    notes: pathsIn(log, (name) => restoreNotesIn([name])[0]?.raisedTo),
    linked: copies.flatMap(linksOf).flatMap(realOf),
  };
}

/** A sentence for the reports of other commands; undefined if no old copy can be seen. */
export function oldCopiesNotice(directories: MemberDirectories): string | undefined {
  try {
    const { superseded, setAside, later, notes, linked } = oldCopiesOf(directories);
    const clean = sh`cairn member clean --data-dir=${directories.dataDirectory}`;
    const kept = setAside[0] ?? linked[0];
    if (kept !== undefined)
      return `Old files such as ${kept} may be the only copy of writes that a repair has given up, so keep them for now: cairn restore-keys --set-aside brings keys back. They also have values that were deleted since. Once the cluster has worked for a day and no key is missing, "${clean}" removes them.`;
    if (later.length > 0)
      return `A start has cut writes off the end of the log, and has kept them in ${later[0]}: cairn export and cairn restore-keys bring keys back from there. Once no key is missing, "${clean}" removes them.`;
    if (notes.length > 0)
      return `The member has started without some acknowledged writes, and has raised its revision. Once no key is missing, "${clean}" ends this notice.`;
    if (superseded.length === 0) return undefined;
    return `Old files such as ${superseded.at(-1)} still have values that were deleted since. To remove them, run "${clean}", and likewise on the other nodes.`;
  } catch (error) {
    if (codeOf(error) === "") throw error;
    return undefined;
  }
}

function pathsIn(directory: string, isWanted: (name: string) => unknown): string[] {
  return unlessAbsent(() => readdirSync(directory))
    .filter((name) => isWanted(name))
    .map((name) => join(directory, name));
}

function unlessAbsent(read: () => string[]): string[] {
  try {
    return read();
  } catch (error) {
    if (!["ENOENT", "ENOTDIR"].includes(codeOf(error))) throw error;
    return [];
  }
}
