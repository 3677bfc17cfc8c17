// A backup: the whole state as an etcd database file (bbolt), generated from the index and the log as the client reads.
// A first pass over the rows computes sizes, and a second pass writes the bytes, both in slices. Compaction waits for
// the backup; writes do not.

import type { Revision } from "../../base/brand.ts";
import { ByteBuffer } from "../../base/byte-buffer.ts";
import { allocate, compareBytes, latin1FromBytes } from "../../base/bytes.ts";
import { ColdDataError } from "../../base/cold-data.ts";
import { crc32c } from "../../base/crc32c.ts";
import type { ValueReader } from "../../core/mvcc/contract.ts";
import type { HashJob } from "../../core/mvcc/hash-job.ts";
import { hashCost, type KeyValueHash } from "../../core/mvcc/key-value-hash.ts";
import type { StoredRows } from "../../core/mvcc/stored-rows.ts";
import type { BucketSource, RowCursor } from "../../storage/bbolt/rows.ts";
import { BoltWriter } from "../../storage/bbolt/writer.ts";
import { type BackendTables, BucketName, MetaKey } from "../../storage/etcdfile/backend.ts";
import { backendBuckets } from "../../storage/etcdfile/backend-writer.ts";
import { REVISION_BYTES, TOMBSTONE_REVISION_BYTES, writeRevision } from "../../storage/etcdfile/key-row.ts";
import { Holes } from "../../storage/log/read/holes.ts";
import type { Tables } from "../checkpoint/tables.ts";
import { storageVersionOf } from "../membership/version-monitor.ts";
import type { Replica } from "../replica.ts";

type Host = Pick<Replica, "applyContext" | "engine" | "lessor" | "log" | "membership" | "reader" | "store">;
export type Backup = {
  writer: BoltWriter;
  /** Like `writer.fill`, but leaves holes for cold values. The bytes must not be used until `complete` has returned. */
  fill(chunk: Uint8Array): number;
  /** Throws a ColdDataError while a hole remains. With `readsAhead`, it also names the values of the next chunks. */
  complete(readsAhead: boolean): void;
  /** Replaces `writer` by one that generates the same file from the start. A writer that has thrown is unusable. */
  rewind(): void;
  /** `X.Y.0`, for every message of the Snapshot RPC. */
  readonly storageVersion: string;
  release(): void;
};

/** Starts a backup of `state`, or else of the current state, in chunks of `chunkBytes`. The caller must always release it. */
export function openBackup(
  replica: Host,
  chunkBytes: number,
  reader = replica.reader,
  state?: StoppedState,
): Backup {
  const { log } = replica;
  const { store } = state ?? replica;
  const hold = store.hold();
  const until = store.currentRevision;
  const holes = new Holes(reader, () => log.pin());
  let filling: Uint8Array | undefined;
  let rows: StoredRows | undefined;
  const values: ValueReader = {
    readValue: (file, offset, length) => reader.readValue(file, offset, length),
    copyValue: (file, offset, length, into, at) => {
      if (into === filling) holes.copyValue(file, offset, length, into, at);
      // The rows of a store of less than a kilobyte are copied again, into their parent's page, so they take no holes.
      else log.values.blocking(() => reader.copyValue(file, offset, length, into, at));
    },
  };
  const buckets = backendBuckets(state === undefined ? backendTables(replica) : stoppedTables(state), () => {
    rows = store.storedRows(until);
    return new StoreRows(rows, values);
  });
  return {
    writer: new BoltWriter(buckets, { chunkBytes }),
    fill(chunk) {
      filling = chunk;
      return this.writer.fill(chunk);
    },
    complete(readsAhead) {
      try {
        holes.fill();
      } catch (error) {
        if (readsAhead && error instanceof ColdDataError) rows?.addFollowing(error);
        throw error;
      }
    },
    rewind() {
      holes.discard();
      this.writer = new BoltWriter(buckets, { chunkBytes });
    },
    storageVersion: storageVersionOf(replica) ?? "",
    release: () => {
      holes.discard();
      hold.release();
    },
  };
}

/** The state of a stopped member after the last entry of its log. */
export type StoppedState = Pick<Replica, "store"> & {
  readonly tables: Tables;
  readonly reader: ValueReader;
  readonly lastIndex: number;
  readonly lastTerm: number;
};

export function stoppedBuckets(state: StoppedState): readonly BucketSource[] {
  const { store, reader } = state;
  // The hold is never released, because nothing compacts this store.
  store.hold();
  return backendBuckets(
    stoppedTables(state),
    () => new StoreRows(store.storedRows(store.currentRevision), reader),
  );
}

function stoppedTables({ store, tables, lastIndex, lastTerm }: StoppedState): BackendTables {
  const engine = { appliedIndex: lastIndex, appliedTerm: lastTerm };
  return backendTables({ ...tables, store, engine, applyContext: tables });
}

type TableSource = Pick<Replica, "membership" | "lessor" | "store"> & {
  readonly applyContext: Pick<Tables, "access" | "alarms">;
  readonly engine: {
    readonly appliedIndex: number;
    readonly appliedTerm: number;
  };
};

export function backendTables(replica: TableSource): BackendTables {
  const { membership, lessor, applyContext, engine, store } = replica;
  const auth = applyContext.access.store.state;
  const ids = (learners: boolean) =>
    membership
      .members()
      .filter(({ isLearner }) => isLearner === learners)
      .map(({ id }) => id);
  return {
    consistentIndex: engine.appliedIndex,
    term: engine.appliedTerm,
    // Members change one at a time, so a configuration is never joint.
    confState: {
      voters: ids(false),
      learners: ids(true),
      votersOutgoing: [],
      learnersNext: [],
      autoLeave: false,
    },
    scheduledCompactRevision: store.compactedRevision === 0 ? undefined : store.compactedRevision,
    finishedCompactRevision: store.finishedCompaction === 0 ? undefined : store.finishedCompaction,
    storageVersion: membership.storageVersion,
    clusterVersion: membership.version,
    downgrade: membership.downgrade.enabled ? membership.downgrade : undefined,
    members: membership.members(),
    removed: membership.removed,
    leases: lessor.leases().map(({ id, ttl, remainingTtl }) => ({ id, ttl, remainingTtl })),
    // Alarms that only block growth are omitted. etcd would enforce them on all writes, and reject writes that the
    // other members apply.
    alarms: applyContext.alarms
      .get(0)
      .flatMap(({ memberId, alarm, stopsGrowthOnly }) =>
        stopsGrowthOnly === true ? [] : [{ memberId, alarm }],
      ),
    authEnabled: auth.enabled,
    authRevision: auth.revision,
    users: auth.users,
    roles: auth.roles,
  };
}

/** The key bucket: every row, in revision order. */
class StoreRows implements RowCursor {
  keyLength = 0;
  valueLength = 0;
  readonly #rows: StoredRows;
  readonly #reader: ValueReader;

  constructor(rows: StoredRows, reader: ValueReader) {
    this.#rows = rows;
    this.#reader = reader;
  }

  next(): boolean {
    const rows = this.#rows;
    if (!rows.next()) return false;
    this.keyLength = rows.tombstone ? TOMBSTONE_REVISION_BYTES : REVISION_BYTES;
    this.valueLength = rows.size;
    return true;
  }

  copyKey(into: ByteBuffer, at: number): void {
    const { main, sub, tombstone } = this.#rows;
    writeRevision(main, sub, tombstone, into.view, at);
  }

  copyValue(into: ByteBuffer, at: number): void {
    try {
      this.#rows.write(this.#reader, into, at);
    } catch (error) {
      if (error instanceof ColdDataError) this.#rows.addFollowing(error);
      throw error;
    }
  }
}

/**
 * Computes etcd's Hash(): a CRC-32C over the buckets in name order, and over each key and value. Rows that differ even
 * between members with equal data are excluded. Only etcd's tests use this hash; members compare HashKV.
 */
export class BackendHash implements HashJob {
  result: KeyValueHash | undefined = undefined;
  readonly #hold: { release(): void };
  readonly #buckets: readonly BucketSource[];
  readonly #revision: Revision;
  #cursor: RowCursor | undefined;
  /** True if the value of the current row was unreadable, so that the next step must read it again. */
  #isOnRow = false;
  #bucket = 0;
  #crc = 0;

  constructor(replica: Host) {
    const { store, reader } = replica;
    this.#hold = store.hold();
    this.#revision = store.currentRevision;
    const until = store.currentRevision;
    this.#buckets = [
      ...backendBuckets(backendTables(replica), () => new StoreRows(store.storedRows(until), reader)),
    ].sort((a, b) => compareBytes(a.name, b.name));
  }

  step(rowsMax: number): boolean {
    for (let left = rowsMax; left > 0 && this.result === undefined; left--) left -= hashCost(this.#row());
    return this.result !== undefined;
  }

  cancel(): void {
    this.#hold.release();
  }

  /** Returns the number of bytes hashed. */
  #row(): number {
    const bucket = this.#buckets[this.#bucket];
    if (bucket === undefined) {
      this.result = { hash: this.#crc, compactRevision: 0 as Revision, revision: this.#revision };
      this.#hold.release();
      return 0;
    }
    if (this.#cursor === undefined) {
      this.#cursor = bucket.rows();
      this.#crc = crc32c(bucket.name, this.#crc);
    }
    const cursor = this.#cursor;
    if (!this.#isOnRow && !cursor.next()) {
      this.#cursor = undefined;
      this.#bucket++;
      return 0;
    }
    const bytes = allocate(cursor.keyLength + cursor.valueLength);
    const room = new ByteBuffer(bytes);
    cursor.copyKey(room, 0);
    if (latin1FromBytes(bucket.name) === BucketName.Meta && isLocalMeta(bytes.subarray(0, cursor.keyLength)))
      return 0;
    this.#isOnRow = true;
    cursor.copyValue(room, cursor.keyLength);
    this.#isOnRow = false;
    this.#crc = crc32c(bytes, this.#crc);
    return bytes.length;
  }
}

function isLocalMeta(key: Uint8Array): boolean {
  const name = latin1FromBytes(key);
  return name === MetaKey.ConsistentIndex || name === MetaKey.Term || name === MetaKey.StorageVersion;
}
