// Keeps the journal short. When the rows since the last snapshot are larger than the data, the leader uploads a new
// snapshot and trims old rows. A replica that needs trimmed rows installs a snapshot instead.

import type { Index, Term } from "../../base/brand.ts";
import { errorText } from "../../base/error-text.ts";
import { errors } from "../../base/errors.ts";
import { databaseBytes } from "../../core/apply/quota.ts";
import { AlarmType } from "../../core/cluster/alarms.ts";
import { EMPTY_CONF_STATE } from "../../core/raft/message.ts";
import { sleep } from "../../ports/clock.ts";
import { type Journal, JournalError, type JournalSnapshot, type SnapshotStore } from "../../ports/journal.ts";
import { CorruptionError } from "../../storage/log/errors.ts";
import { READ_ABORTED } from "../reads/long-reads.ts";
import { repeatWhileCold } from "../reads/retry-later.ts";
import type { Replica } from "../replica.ts";
import { EtcdFault } from "../requests/fault.ts";
import { type Backup, openBackup } from "../snapshot/backup.ts";
import { installStaged, type StageWorld, stageOptions } from "../snapshot/replace-state.ts";
import { logSourceOf, stageSnapshot } from "../snapshot/snapshot-stage.ts";
import { encodePosition, positionOf } from "./local-log.ts";
import { decodeRow, type Row } from "./row.ts";
import {
  BadSnapshotError,
  CHUNK_BYTES,
  downloadSnapshot,
  type UploadStore,
  uploadSnapshot,
} from "./snapshot-transfer.ts";

const LOG_BYTES_MIN = 64 << 20;
const ROWS_PER_SLICE = 4096;
/** Election timeouts to wait after a failure. More uploads would not help a full database. */
const RETRY_ELECTIONS = 30;
/** The pause between two chunks, and between two trim steps. */
const PAUSE_MILLIS = 10;

export type JournalSnapshotsOptions = StageWorld & {
  readonly replica: Replica;
  readonly journal: Journal;
  readonly logBytesMin: number | undefined;
};

export class JournalSnapshots {
  readonly #options: JournalSnapshotsOptions;
  /** The journal's total size (`logBytes`) at the newest snapshot that this process has seen. */
  #coveredBytes = 0;
  #notBefore = 0;

  constructor(options: JournalSnapshotsOptions) {
    this.#options = options;
  }

  /** Call regularly on the leader. `head` returns the newest applied row. */
  maintain(head: () => Row | undefined): void {
    const { replica } = this.#options;
    const { clock, logger, options } = replica;
    if (clock.now() < this.#notBefore || !this.#isDue(head())) return;
    this.#notBefore = Number.POSITIVE_INFINITY;
    this.#maintain(head).then(
      () => {
        this.#notBefore = 0;
      },
      (error: unknown) => {
        if (replica.stopped) return;
        if (
          !(
            error instanceof JournalError ||
            error instanceof BadSnapshotError ||
            error instanceof CorruptionError
          )
        )
          return replica.fatal(error);
        logger.warn("failed to save a snapshot in the journal; retrying later", { error: error.message });
        this.#notBefore = clock.now() + RETRY_ELECTIONS * options.electionMillis;
      },
    );
  }

  /** Rejects with a JournalError or a BadSnapshotError, in which case nothing has changed. */
  async install(snapshot: JournalSnapshot, row: Row, installed: () => void): Promise<void> {
    const { replica, journal, digest } = this.#options;
    const fields = { row: row.seq, index: row.index, bytes: snapshot.bytes };
    replica.logger.info("loading a snapshot from the journal", fields);
    const staged = await stageSnapshot(
      { index: row.index as Index, term: row.epoch as Term, confState: EMPTY_CONF_STATE },
      downloadSnapshot(journal.snapshots, snapshot, digest),
      { cancelled: undefined },
      stageOptions(replica, this.#options),
    ).catch((error: unknown) => {
      if (error instanceof JournalError) throw error;
      replica.logger.warn("failed to load a snapshot from the journal", {
        ...fields,
        error: errorText(error),
      });
      throw new BadSnapshotError(errorText(error));
    });
    if (replica.stopped) await staged.rows.discard();
    else
      await installStaged(replica, staged, logSourceOf(staged, encodePosition(positionOf(row))), installed);
    this.#requireRunning();
  }

  #isDue(head: Row | undefined): head is Row {
    const { replica, logBytesMin = LOG_BYTES_MIN } = this.#options;
    // Upload nothing during a CORRUPT alarm: snapshots of corrupt data would eventually replace the good snapshots.
    if (head === undefined || replica.applyContext.alarms.has(AlarmType.Corrupt)) return false;
    return head.logBytes - this.#coveredBytes >= Math.max(logBytesMin, databaseBytes(replica));
  }

  async #maintain(head: () => Row | undefined): Promise<void> {
    const { journal } = this.#options;
    // Trim before uploading: an earlier leader may have left old rows behind, and a full database needs their space.
    await this.#trim();
    const [newest] = await journal.snapshots.list();
    const stored = newest && (await journal.read(newest.seq, 1))?.rows[0];
    this.#coveredBytes = (stored && decodeRow(stored)?.logBytes) ?? 0;
    const row = head();
    if (!this.#isDue(row)) return;
    await this.#upload(row);
    await this.#trim();
    this.#coveredBytes = row.logBytes;
  }

  /** `row` must be the newest applied one. */
  async #upload(row: Row): Promise<void> {
    const { replica, journal, digest, seed } = this.#options;
    this.#requireRunning();
    const backup = openBackup(replica, CHUNK_BYTES);
    const name = { id: seed() * 2 ** 21 + (seed() % 2 ** 21), seq: row.seq, hash: row.hash };
    let isAborted = false;
    const abort = (): void => {
      isAborted = true;
      backup.release();
    };
    const untrack = replica.longReads.add({ store: replica.store, abort });
    const chunks = this.#chunks(backup, () => isAborted);
    const snapshot = await uploadSnapshot(this.#paced(journal.snapshots), name, chunks, digest).finally(
      () => {
        untrack();
        backup.release();
      },
    );
    if (!(await journal.snapshots.finish(snapshot))) throw new BadSnapshotError("the upload was discarded");
    replica.logger.info("saved a snapshot in the journal", {
      row: row.seq,
      index: row.index,
      bytes: snapshot.bytes,
    });
  }

  /** Appends queue behind chunks in the database's write-ahead log, so the upload pauses while clients write. */
  #paced(store: SnapshotStore): UploadStore {
    const { clock, engine } = this.#options.replica;
    let index = engine.appliedIndex;
    const pause = async (): Promise<void> => {
      if (index === engine.appliedIndex) return;
      index = engine.appliedIndex;
      await sleep(clock, PAUSE_MILLIS);
    };
    return {
      begin: (id) => store.begin(id),
      writeChunk: (id, n, body) => store.writeChunk(id, n, body).then(pause),
      readChunk: (id, n) => pause().then(() => store.readChunk(id, n)),
    };
  }

  async *#chunks(backup: Backup, isAborted: () => boolean): AsyncGenerator<Uint8Array> {
    const { writer } = backup;
    const inSlice = <T>(step: () => T): Promise<T> =>
      this.#options.replica.timeBudget.run("transfer", () => {
        this.#requireRunning();
        if (isAborted()) throw new BadSnapshotError(READ_ABORTED.message);
        return step();
      });
    while (!(await inSlice(() => writer.plan(ROWS_PER_SLICE))));
    for (;;) {
      const chunk = await inSlice(() => {
        const bytes = new Uint8Array(writer.nextChunkBytes());
        return bytes.length === 0 ? undefined : bytes.subarray(0, backup.fill(bytes));
      });
      if (chunk === undefined) return;
      await repeatWhileCold(() => inSlice(() => backup.complete(false)));
      yield chunk;
    }
  }

  async #trim(): Promise<void> {
    const { replica, journal } = this.#options;
    while (!replica.stopped && (await journal.snapshots.trim())) await sleep(replica.clock, PAUSE_MILLIS);
  }

  #requireRunning(): void {
    if (this.#options.replica.stopped) throw new EtcdFault(errors.stopped);
  }
}
