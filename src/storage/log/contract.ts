// The log's interfaces for the member: Raft storage, group commit, value reads, checkpoints and reclaim. The log is
// also the database: each entry is written once, and its value is later read from the same place.

import type { ClusterId, Index, MemberId, Revision, Term } from "../../base/brand.ts";
import type { Steps } from "../../base/pace.ts";
import type { FileNumber } from "../../core/mvcc/contract.ts";
import type { Relocation } from "../../core/mvcc/reclaim.ts";

/** raftpb.EntryType. */
export const EntryType = { Normal: 0, ConfChange: 1, ConfChangeV2: 2 } as const;
export type EntryType = (typeof EntryType)[keyof typeof EntryType];

export type Entry = {
  readonly term: Term;
  readonly index: Index;
  readonly type: EntryType;
  readonly data: Uint8Array;
};

export type HardState = { readonly term: Term; readonly vote: bigint; readonly commit: Index };

/** The member and the cluster that own this log. Written at the start of every segment. */
export type Identity = { readonly memberId: MemberId; readonly clusterId: ClusterId };

/** The file and the offset at which an entry's `data` starts. */
export type EntryLocation = { readonly file: FileNumber; readonly offset: number };

export interface LogWriter {
  /**
   * Stages entries, and optionally a hard state, for the next flush, and assigns each entry its position in the file.
   * New entries replace existing entries from the same index on (Raft's truncation). The caller must not change the
   * bytes until the flush is done.
   */
  append(entries: readonly Entry[], hardState: HardState | undefined): void;
  /**
   * Like `append`, but also writes the records to the page cache before it returns, so that they survive the death of
   * the process. They are durable only after a flush. If the disk is full, they stay staged.
   */
  appendAndWrite(entries: readonly Entry[], hardState: HardState | undefined): void;
  /** The position of a staged or written entry's data. */
  locationOf(index: Index): EntryLocation;
  /**
   * Writes and flushes all staged records on this thread, and returns when they are durable. Meant for an idle member
   * on a fast disk. If an asynchronous flush is running, that flush's records become durable too, but its `done`
   * callback runs later.
   */
  flushSync(): void;
  /** Like `flushSync`, but returns false if the disk is full. The records then stay staged; call `flush` at once. */
  tryFlushSync(): boolean;
  /**
   * Writes and flushes all staged records in the thread pool, one flush at a time. `done` runs when they
   * are durable. With `isAlone`, the caller promises that nothing is written synchronously until then, so that the flush
   * can write whole pages.
   */
  flush(done: () => void, isAlone?: boolean): void;
  readonly flushing: boolean;
  /** True after a flush has failed and `onFatal` was called. Nothing is written from then on. */
  readonly failed: boolean;
  /** Bytes of records appended since the log was opened. */
  readonly appendedBytes: number;
  /** Duration of the write calls of the newest flush, without the fsync. */
  readonly writtenMillis: number;
  /**
   * True when flushSync is probably faster than the thread pool: no flush is running, few bytes are staged,
   * and recent synchronous flushes were quick.
   */
  readonly prefersSync: boolean;
}

/**
 * The Storage interface of etcd/raft. "compacted" means that the index is below firstIndex, and "unavailable" that it
 * is above lastIndex.
 */
export interface RaftStorage {
  firstIndex(): Index;
  lastIndex(): Index;
  term(index: Index): Term | "compacted" | "unavailable";
  entries(low: Index, high: Index, bytesMax: number): Entry[] | "compacted" | "unavailable";
}

/** The state after one applied entry. A restart continues from this state. */
export type CheckpointMeta = {
  readonly appliedIndex: Index;
  readonly appliedTerm: Term;
  /** The encoded raftpb.ConfState as of appliedIndex. The log does not decode it. */
  readonly confState: Uint8Array;
  /**
   * The encoded small tables (leases, auth, members, alarms, versions …) as of appliedIndex. The log does
   * not decode them.
   */
  readonly tables: Uint8Array;
};

/**
 * A snapshot of the key index as of appliedIndex. Writes that happen while it is read do not change it. The
 * reader must either read it to the end or cancel it.
 */
export interface ImageSource {
  /**
   * The next chunk, or undefined at the end. Takes well under 2 ms. The chunk is valid until the next call.
   */
  next(): Uint8Array | undefined;
  cancel(): void;
}

/** An image file that is already written and fsynced under this file number; see ImageDraft. */
export type WrittenImage = { readonly number: number; readonly bytes: number };

/** The same before it is written. Tables that are not encoded yet get one turn of the event loop for each step. */
export type UnwrittenMeta = Omit<CheckpointMeta, "tables"> & {
  readonly tables: Uint8Array | Steps<Uint8Array>;
};

export type CheckpointInput = UnwrittenMeta & { readonly image: ImageSource | WrittenImage };

/** The files that the key-value store needs. */
export interface LiveFiles {
  /** The files that rows refer to. */
  readonly files: readonly FileNumber[];
  /** Bytes of the values in this file that belong to a revision that is not compacted. */
  liveBytesOf(file: FileNumber): number;
}

/** The part of the key-value store that reclaim uses. */
export interface ReclaimStore extends LiveFiles {
  /**
   * A cursor over the rows whose values are in `files`, in key order. It stays valid across writes and
   * compactions.
   */
  rowsInFiles(files: ReadonlySet<FileNumber>): ReclaimCursor;
  /** False while a checkpoint reads the index. relocate() must not be called then. */
  readonly relocatable: boolean;
  /**
   * Points a revision to the new copy of its value. Does nothing if the revision was compacted or moved
   * meanwhile.
   */
  relocate(relocation: Relocation): void;
}

export interface ReclaimCursor {
  /** Examines up to `max` rows and calls `visit` for those in the files. Returns false at the end. */
  next(
    max: number,
    visit: (main: Revision, sub: number, file: FileNumber, offset: number, length: number) => void,
  ): boolean;
}

/** What the log's background jobs need from the member. */
export interface LogSource {
  readonly store: ReclaimStore;
  readonly appliedIndex: Index;
  /** The current state. Called when a checkpoint starts to write its image. */
  checkpoint(): CheckpointInput;
}
