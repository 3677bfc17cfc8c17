// What a restore can start from: a snapshot file, a point in a backup, or the local member's own data. Each becomes a
// database with its original revisions, so that the rest of the restore is the same for all three.
import { resolve } from "node:path";
import { FormatError } from "../../base/format-error.ts";
import { Exit, ExitError } from "../../cli/exit.ts";
import type { StoppedState } from "../../member/snapshot/backup.ts";
import { stoppedBuckets } from "../../member/snapshot/backup.ts";
import { isWithin } from "../../node/host/same-path.ts";
import { checkFile } from "../../storage/bbolt/check.ts";
import { BoltFile, type ByteSource } from "../../storage/bbolt/reader.ts";
import { readTables } from "../../storage/etcdfile/backend.ts";
import { EtcdDataError, refuseNewerVersion } from "../../storage/etcdfile/import.ts";
import { KeyCursor } from "../../storage/etcdfile/key-cursor.ts";
import { UnsupportedRevisionError } from "../../storage/etcdfile/key-row.ts";
import { paced, type Work } from "../backup/progress.ts";
import { writeSnapshot } from "../backup/rebuild.ts";
import { ScratchFile } from "../backup/scratch-file.ts";
import { openDatabase, withDatabase } from "../datafile/database.ts";
import { openPacked } from "../datafile/open-snapshot.ts";
import { verifySnapshot } from "../datafile/verify-snapshot.ts";
import { hasSoundChecksum } from "../host/copies/read-copy.ts";
import { readCairn } from "../host/data-directory/cairn-contents.ts";
import { readEtcd, storeOf } from "../host/data-directory/etcd-contents.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import { learnersMaxOf } from "../host/data-directory/inspect.ts";
import type { LocalMember } from "../host/procedure/local-member.ts";
import type { WalFacts } from "../host/procedure/loss.ts";
import { Refusal } from "../host/procedure/plan.ts";
import { contentId, fileIds } from "./file-id.ts";

/** A snapshot file, or a point in a backup. */
export type Snapshot = {
  readonly bytes: ByteSource;
  /** A snapshot file does not record its cluster. */
  readonly clusterId?: bigint | undefined;
  /** The highest revision that the backup has seen. */
  readonly highest?: number;
  /** What the backup has beyond this point, in whole sentences. */
  readonly loss?: string | undefined;
  /** The keys that may expire early, in whole sentences. */
  readonly guessedTtls?: string | undefined;
  /** Set if the WAL of a damaged directory of etcd was read. */
  readonly wal?: WalFacts & {
    /** True if the directory's salvage cannot change the operator's choice, so that the plan needs none. */
    readonly isExplained?: boolean;
    /** The lines about other ways to use the WAL. */
    readonly alternative: readonly string[];
  };
  /** Called once the restored data is in place. */
  readonly onRestored?: (restored: { clusterId: string; revision: number }) => Promise<void>;
};

export type Source = {
  /** A noun phrase for messages. */
  readonly name: string;
  /** Equal if the same command is run again, even if the newest point of a backup has moved on. */
  readonly id: string;
  /** Matches other ids of this source that a receipt may have. */
  readonly storedId?: RegExp | undefined;
  /** Verifies the source, and calls `use` with it; with undefined for the member's own data. */
  open(use: (snapshot: Snapshot | undefined) => Promise<void>): Promise<void>;
};

export function isSourceOf({ id, storedId }: Source, receipt: { readonly source: string }): boolean {
  return receipt.source === id || storedId?.test(receipt.source) === true;
}

export const OWN_DATA: Source = {
  name: "the member's own data",
  id: "member",
  open: (use) => use(undefined),
};

export async function fileSource(
  typed: string,
  skipsHashCheck: boolean,
  { dataDirectory }: LocalMember,
): Promise<Source> {
  const path = resolve(typed);
  const open: Source["open"] = (use) => withSnapshotFile(path, skipsHashCheck, use);
  // The restore itself replaces a file in the member's directory, such as member/snap/db.
  if (isWithin(`${dataDirectory}/member`, path))
    return { name: path, id: `file ${path} undefined undefined`, open };
  const [id, storedId] = fileIds(path);
  const packed = await unpacked(path);
  return {
    name: path,
    id: packed ? await withDatabase(packed, ({ source }) => contentId(source)) : id,
    storedId,
    open,
  };
}

function unpacked(path: string): ReturnType<typeof openPacked> {
  return openPacked(path).catch((error: unknown) => {
    throw error instanceof ExitError ? new Refusal(error.message) : error;
  });
}

/** Rejects with a Refusal if the file is damaged. */
export async function withSnapshotFile(
  path: string,
  skipsHashCheck: boolean,
  use: (snapshot: Snapshot) => Promise<void>,
): Promise<void> {
  const packed = await unpacked(path);
  if (packed === undefined) verifyPlain(path, skipsHashCheck);
  await withDatabase(packed ?? (await openDatabase(path, "shared", 0, Exit.Error)), ({ file, source }) => {
    if (packed !== undefined && !skipsHashCheck && !hasSoundChecksum(source))
      throw new Refusal(
        `${path} does not end in a valid hash. It is damaged, or is a copy of member/snap/db: use another snapshot, or --skip-hash-check`,
      );
    const [problem = rowProblem(path, file)] = checkFile(file, source);
    if (problem !== undefined)
      throw new Refusal(
        `${path} is damaged: ${problem}. Use another snapshot. If there is none, run etcdutl snapshot restore on it, and ` +
          "cairn restore --from-member on the result, which salvages the keys of undamaged pages",
      );
    return use({ bytes: source });
  });
}

/** Runs the checks of a start. The checksum of a snapshot does not show damage that its database already had. */
function rowProblem(path: string, file: BoltFile): string | undefined {
  try {
    const tables = readTables(file);
    refuseNewerVersion({ path, tables });
    storeOf(new KeyCursor(file.forScan()), tables);
    return undefined;
  } catch (error) {
    if (error instanceof EtcdDataError)
      throw new Refusal(error.message.replace(/\. Downgrade.*/s, ". Use a later Cairn"));
    if (!(error instanceof FormatError) || error instanceof UnsupportedRevisionError) throw error;
    return `${error.message} (offset ${error.offset})`;
  }
}

/** The refusal has etcd's message. */
function verifyPlain(path: string, skipsHashCheck: boolean): void {
  let advice = "";
  try {
    verifySnapshot(path, skipsHashCheck, (text) => {
      advice = `. ${text}`;
    });
  } catch (error) {
    throw error instanceof ExitError ? new Refusal(`${path}: ${error.message}${advice}`) : error;
  }
}

/** Calls `use` with the state of a stopped member after the last entry of its log, committed or not. */
export function withOwnData(
  local: LocalMember,
  { format, logDirectory }: DirectoryFacts,
  work: Work,
  use: (file: BoltFile) => Promise<void>,
): Promise<void> {
  return ScratchFile.with(async (out) => {
    const reading = { ...local, learnersMax: learnersMaxOf(local.settings), note: () => {} };
    const save = (state: StoppedState): Promise<void> => writeState(state, out, work);
    await (format === "etcd" ? readEtcd : readCairn)(logDirectory!, reading, save);
    await use(new BoltFile(out.content()));
  });
}

export function writeState(state: StoppedState, out: ScratchFile, work: Work): Promise<void> {
  return paced(work, (pace) => writeSnapshot(stoppedBuckets(state), out, work, pace));
}

/** Calls `use` with the state as a database in a temporary file. */
export function withStateFile(
  state: StoppedState,
  work: Work,
  use: (file: BoltFile, bytes: ByteSource) => Promise<void>,
): Promise<void> {
  return ScratchFile.with(async (out) => {
    await writeState(state, out, work);
    const bytes = out.content();
    await use(new BoltFile(bytes), bytes);
  });
}
