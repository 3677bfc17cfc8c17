// The contract of a journal: a database that keeps a cluster's log and snapshots, and creates row n only if it
// is absent. src/node/postgres implements it, and so does the simulation. A row that can be read may still
// vanish in a failover: only "committed" from `append` proves that it, and every row before it, is durable.

/** Version of the tables and of the rows' bodies. A journal with another one is refused. */
export const JOURNAL_FORMAT = 1;

/** One batch of entries (member/journal/row.ts). Rows are numbered without gaps and never updated. */
export type JournalRow = {
  readonly seq: number;
  /** Rises with each new leader. Clients see it as Raft's term. */
  readonly epoch: number;
  /** SHA-256, which covers the hash of the preceding row. */
  readonly hash: Uint8Array;
  readonly body: Uint8Array;
};

export type JournalIdentity = {
  /** Unsigned, 64 bits. */
  readonly clusterId: bigint;
  /**
   * Rises when an operator replaces the content. It is the wall time in milliseconds, or the last value plus
   * one if that is more, so a database that was restored from a backup does not repeat a value.
   */
  readonly generation: number;
};

/** The report of a replica that has stopped. While there is one, every append is refused. */
export type JournalAlarm = {
  /** The replica's name. */
  readonly replica: string;
  /** Its last applied entry, and the revision of its store. */
  readonly index: number;
  readonly revision: number;
  /** What it found wrong; "" if it only saw the alarm of another replica. */
  readonly problem: string;
};

/** An acknowledged row that a read did not show. `hash` may be only the first bytes of its hash. */
export type MissedRow = Pick<JournalRow, "seq" | "hash">;

/** One consistent view of a writable database. */
export type JournalPage = {
  readonly identity: JournalIdentity;
  /** `seq` of the oldest and of the newest row; both -1 if the table is empty. */
  readonly first: number;
  readonly last: number;
  readonly rows: readonly JournalRow[];
  readonly alarms: readonly JournalAlarm[];
};

/** An etcd database file, without a trailing digest, of the state after row `seq`. */
export type JournalSnapshot = {
  /** Random, below 2^53. */
  readonly id: number;
  readonly seq: number;
  /** Of row `seq`. */
  readonly hash: Uint8Array;
  readonly chunks: number;
  readonly bytes: number;
  /** Of the chunks; see member/journal/snapshot-transfer.ts. */
  readonly checksum: Uint8Array;
};

/**
 * - unreachable: no writable server, or the connection broke
 * - timeout: no answer within the deadline
 * - unconfirmed: the commit ended with a warning, so no standby may have it
 * - full: the database has no space
 * - denied: login, TLS or privileges
 * - durability: the database promises less than is expected of it
 * - format: the tables are not those of JOURNAL_FORMAT
 */
export type JournalFailure =
  | "unreachable"
  | "timeout"
  | "unconfirmed"
  | "full"
  | "denied"
  | "durability"
  | "format";

/** A call failed. A write may have taken effect, or may still do so. The message never has a password. */
export class JournalError extends Error {
  override readonly name = "JournalError";
  readonly reason: JournalFailure;

  constructor(reason: JournalFailure, message: string) {
    super(message);
    this.reason = reason;
  }
}

/**
 * Every call ends within a deadline, and rejects only with a JournalError. It is never repeated internally; the
 * next call connects anew, to the next host first. A write resolves only after a clean commit.
 */
export interface Journal {
  /** Creates missing tables. */
  prepare(): Promise<void>;
  /**
   * Sets the identity and makes `row` the only row and `snapshot`, whose chunks are written, the only snapshot;
   * deletes all alarms. Atomic. Changes nothing and returns false unless the journal is as `expected`, where
   * undefined means that it has no identity, no row and no finished snapshot.
   */
  initialize(
    content: { identity: JournalIdentity; row: JournalRow; snapshot: JournalSnapshot | undefined },
    expected: { generation: number; last: number } | undefined,
  ): Promise<boolean>;
  /**
   * "committed": this very call has inserted the row. "refused": its number is taken, even by an equal row, or
   * the preceding row is missing or has another hash, or there is an alarm.
   */
  append(row: JournalRow, previousHash: Uint8Array): Promise<"committed" | "refused">;
  /**
   * The rows from `seq` on, ascending: at most `rowsMax`, and fewer if they are large (some MiB), but two if two
   * exist and are asked for. Undefined if there are no tables or no identity.
   */
  read(seq: number, rowsMax: number): Promise<JournalPage | undefined>;
  /**
   * Replaces the alarm of the same replica, but keeps its problem if the new one has none. Its cause may have been
   * read before a recovery, or from a former primary. So it writes nothing and returns false if the journal is not
   * of `generation`, if it has the row `missed` or has trimmed it, or if an alarm without a problem would be the first.
   */
  raiseAlarm(alarm: JournalAlarm, generation: number, missed?: MissedRow): Promise<boolean>;
  /** Makes later calls connect anew, to the next host first: this one may be a former primary. */
  reconnect(): void;
  /** On a second connection, so that appends do not wait. */
  readonly snapshots: SnapshotStore;
  /** Running and later calls reject. */
  close(): Promise<void>;
}

export interface SnapshotStore {
  /** The finished snapshots, by descending `seq`. */
  list(): Promise<readonly JournalSnapshot[]>;
  /** Starts an upload, and discards all other unfinished ones. */
  begin(id: number): Promise<void>;
  /** `n` counts from 0. Does nothing if the upload was discarded. */
  writeChunk(id: number, n: number, body: Uint8Array): Promise<void>;
  /** Also of an unfinished snapshot. Undefined if there is no such chunk. */
  readChunk(id: number, n: number): Promise<Uint8Array | undefined>;
  /** False if the upload was discarded, a chunk is missing, or row `seq` does not have `hash`. */
  finish(snapshot: JournalSnapshot): Promise<boolean>;
  /**
   * Deletes a little of what is obsolete, and returns false if nothing was: discarded uploads, all snapshots but
   * the newest two and, if there are two, the rows before the older one's row, oldest first. The statement that
   * deletes decides what is obsolete, so a failover between two calls is harmless.
   */
  trim(): Promise<boolean>;
  /** Bytes on the database's disk. */
  usage(): Promise<{ readonly logBytes: number; readonly snapshotBytes: number }>;
}
