// The interface of a journal: a database that stores a cluster's log and snapshots, and inserts a row only if its row
// number is not taken. It is implemented by src/node/postgres and by the simulation. A row that can be read may still
// be lost in a failover. Only the result "committed" from `append` proves that the row and all earlier rows are
// durable.

/** The format version of the tables and row bodies. A journal of another version is rejected. */
export const JOURNAL_FORMAT = 3;

/** The journal keeps the start of the hashes of this many trimmed rows. That takes 32 MB. */
export const TRIMMED_HASHES_MAX = 4_000_000;
export const SHORT_HASH_BYTES = 8;

/** How many marks the journal keeps for each replica name, and in all. */
export const MARKS_PER_REPLICA = 3;
export const MARKS_MAX = 256;

/** One batch of entries (member/journal/row.ts). Rows are numbered without gaps and never updated. */
export type JournalRow = {
  readonly seq: number;
  /** Increases with each new leader. Clients see it as the Raft term. */
  readonly epoch: number;
  /** The row's SHA-256 hash. Its input includes the hash of the preceding row. */
  readonly hash: Uint8Array;
  readonly body: Uint8Array;
};

export type JournalIdentity = {
  /** Unsigned, 64 bits. */
  readonly clusterId: bigint;
  /**
   * Increases when an operator replaces the journal's content. The new value is the wall time in milliseconds, or the
   * previous value plus one if that is higher. Using the time ensures that no value is reused after the database is
   * restored from a backup.
   */
  readonly generation: number;
};

/** An alarm raised by a replica that has stopped. While any alarm exists, every append is rejected. */
export type JournalAlarm = {
  /** The replica's name. */
  readonly replica: string;
  /** The replica's last applied index, and the revision of its store. */
  readonly index: number;
  readonly revision: number;
  /** The problem that the replica detected, or "" if it only saw another replica's alarm. */
  readonly problem: string;
};

/** An acknowledged row that a later read did not return. `hash` may be only a prefix of the row's hash. */
export type MissedRow = Pick<JournalRow, "seq" | "hash">;

/** The result of one read: a consistent view of the journal, taken from a writable PostgreSQL server. */
export type JournalPage = {
  readonly identity: JournalIdentity;
  /** `seq` of the oldest and of the newest row; both -1 if the table is empty. */
  readonly first: number;
  readonly last: number;
  readonly rows: readonly JournalRow[];
  /** If the first requested row was trimmed: the first SHORT_HASH_BYTES of its hash, unless they are no longer kept. */
  readonly trimmedHash: Uint8Array | undefined;
  readonly alarms: readonly JournalAlarm[];
  /** All marks in the database (see `addMark`), in no particular order. Unsigned, 64 bits. */
  readonly marks: readonly bigint[];
};

/** A snapshot of the state after row `seq`, stored as an etcd database file without the trailing digest. */
export type JournalSnapshot = {
  /** Random, below 2^53. */
  readonly id: number;
  readonly seq: number;
  /** The hash of row `seq`. */
  readonly hash: Uint8Array;
  readonly chunks: number;
  readonly bytes: number;
  /** The checksum of the chunks; see member/journal/snapshot-transfer.ts. */
  readonly checksum: Uint8Array;
};

/**
 * - unreachable: no server is writable, or the connection was lost
 * - timeout: the call made no progress for too long
 * - unconfirmed: the commit returned a warning, so it may not have reached a standby
 * - standby: the required synchronous standby is not configured or not proven; this passes by itself, so a starting
 *   replica waits
 * - full: the database is out of space
 * - denied: authentication, TLS or privileges failed
 * - durability: the database's durability settings are weaker than required
 * - format: the tables do not match JOURNAL_FORMAT
 */
export const JOURNAL_FAILURES = [
  "unreachable",
  "timeout",
  "unconfirmed",
  "standby",
  "full",
  "denied",
  "durability",
  "format",
] as const;
export type JournalFailure = (typeof JOURNAL_FAILURES)[number];

/**
 * Thrown when a call fails. A write may have taken effect, or may still do so. The message never contains a password.
 */
export class JournalError extends Error {
  override readonly name = "JournalError";
  readonly reason: JournalFailure;

  constructor(reason: JournalFailure, message: string) {
    super(message);
    this.reason = reason;
  }
}

/**
 * Every call times out when it stalls, and rejects only with a JournalError. Calls are never retried internally;
 * after a failure, the next call reconnects, starting with the next host. A write resolves only after a commit without
 * warnings that is as durable as required.
 */
export interface Journal {
  /** Creates missing tables. */
  prepare(): Promise<void>;
  /**
   * Atomically sets the journal's identity, makes `row` the only row and `snapshot` the only snapshot, and deletes all
   * alarms, marks and hashes of trimmed rows. The snapshot's chunks must already be written. Returns false and changes
   * nothing if the journal does not match `expected`. If `expected` is undefined, the journal must have no identity, rows
   * or finished snapshots.
   */
  initialize(
    content: { identity: JournalIdentity; row: JournalRow; snapshot: JournalSnapshot | undefined },
    expected: { generation: number; last: number } | undefined,
  ): Promise<boolean>;
  /**
   * Returns "committed" if this call inserted the row. Returns "refused" if the row number is taken (even by an
   * identical row), if the preceding row is missing or has a different hash, or if there is an alarm.
   */
  append(row: JournalRow, previousHash: Uint8Array): Promise<"committed" | "refused">;
  /**
   * Returns up to `rowsMax` rows from `seq` on, in ascending order. The result is also limited to a few MiB, but that
   * limit never reduces it below two rows. Returns undefined if the journal has no tables or no identity.
   */
  read(seq: number, rowsMax: number): Promise<JournalPage | undefined>;
  /**
   * Raises an alarm, replacing any earlier alarm of the same replica. If the new alarm's `problem` is empty, the
   * earlier text is kept. An alarm may be based on a stale read, from before a recovery or from a former primary. The
   * call therefore writes nothing and returns false in three cases: the generation differs; the row `missed` exists, or
   * was trimmed and is not known to have had another hash; or `problem` is empty and no other alarm exists.
   */
  raiseAlarm(alarm: JournalAlarm, generation: number, missed?: MissedRow): Promise<boolean>;
  /**
   * Records the random mark of a process as the newest one, under its replica's name. It may be repeated, and is
   * allowed while an alarm exists. Older marks beyond MARKS_PER_REPLICA and MARKS_MAX are deleted, so a process whose
   * mark is missing adds it again. A repair announces its rows with marks too (member/journal/repair-marks.ts).
   */
  addMark(mark: bigint, replica: string): Promise<void>;
  /** Makes later calls reconnect, starting with the next host, because the current one may be a former primary. */
  reconnect(): void;
  /** Uses a second connection, so that snapshot transfers do not block appends. */
  readonly snapshots: SnapshotStore;
  /** Closes the journal. Pending and later calls reject. */
  close(): Promise<void>;
}

export interface SnapshotStore {
  /** The finished snapshots, by descending `seq`. */
  list(): Promise<readonly JournalSnapshot[]>;
  /** Starts an upload, and discards all other unfinished ones. */
  begin(id: number): Promise<void>;
  /** `n` counts from 0. Does nothing if the upload was discarded. */
  writeChunk(id: number, n: number, body: Uint8Array): Promise<void>;
  /** Reads a chunk, even of an unfinished snapshot. Returns undefined if the chunk does not exist. */
  readChunk(id: number, n: number): Promise<Uint8Array | undefined>;
  /** Returns false if the upload was discarded, a chunk is missing, or row `seq` does not have `hash`. */
  finish(snapshot: JournalSnapshot): Promise<boolean>;
  /**
   * Deletes a small batch of obsolete data, and returns false if there was none. Discarded uploads and all but the
   * newest two snapshots are obsolete. Once two snapshots exist, so are the rows before the older snapshot, which are
   * deleted oldest first. The DELETE statement itself determines what is obsolete, so a failover between two calls is
   * harmless.
   */
  trim(): Promise<boolean>;
  /** Bytes on the database's disk. */
  usage(): Promise<{ readonly logBytes: number; readonly snapshotBytes: number }>;
}
