// Maintenance.Snapshot: sends the backup file in messages of 32 KiB while the client reads it, and its SHA-256 as the
// last message. It uses one fixed ring buffer, however large the file and however slow the client.

import type { Index } from "../base/brand.ts";
import { utf8ToBytes } from "../base/bytes.ts";
import { ColdDataError } from "../base/cold-data.ts";
import { Code, type EtcdError, errors, etcdError } from "../base/errors.ts";
import { goDuration } from "../base/go/duration.ts";
import { humanBytes } from "../base/go/human-bytes.ts";
import { READ_ABORTED } from "../member/reads/long-reads.ts";
import { retryLater } from "../member/reads/retry-later.ts";
import type { Replica } from "../member/replica.ts";
import type { Callers } from "../member/requests/callers.ts";
import { type Backup, openBackup, type StoppedState } from "../member/snapshot/backup.ts";
import { REPLAY_TIME } from "../member/snapshot/replayer.ts";
import { lastStrandedIndex, survivorState } from "../member/snapshot/survivor-state.ts";
import type { ServerCall } from "../ports/call.ts";
import type { Digest, StreamDigest } from "../ports/digest.ts";
import { ALLOWANCES } from "../ports/time-budget.ts";
import { CorruptionError } from "../storage/log/errors.ts";
import { ValueWindow, WINDOW_BYTES } from "../storage/log/read/value-window.ts";
import { encodeSnapshotResponse } from "../wire/generated/etcdserverpb.ts";
import { writeUint64Number, writeVarint32 } from "../wire/writer.ts";
import { wantsLeader } from "./admission/gate.ts";
import { ChunkRing } from "./chunk-ring.ts";

/** etcd's snapshotSendBufferSize. */
const MESSAGE_BYTES = 32 << 10;
/** Tags of SnapshotResponse: fields remaining_bytes (2), blob (3), version (4). */
const REMAINING_TAG = 0x10;
const BLOB_TAG = 0x1a;
const VERSION_TAG = 0x22;
/** Rows planned between two readings of the clock. */
const ROWS_PER_STEP = 1024;
const SLICE_MILLIS = ALLOWANCES.backup.sliceMillis;
/** Length of a chunk. One is filled per step. */
const CHUNK_BYTES = 1 << 20;
/**
 * The initial number of bytes filled per step, kept small until V8 has optimized the code. The amount grows as long as
 * steps stay short.
 */
const CHUNK_BYTES_FIRST = 32 << 10;
const RING_CHUNKS = 4;
/**
 * A member with a lower limit on unread responses uses shorter chunks. It also hashes them itself, because the hashing
 * thread has a heap of its own, and V8 does not count the shared memory that it needs when it decides to collect.
 */
const SMALL = { responseBytesMax: 64 << 20, chunkBytes: 256 << 10 } as const;
/** The stream pauses while the client has more than this many unread bytes. onDrain resumes it. */
const BUFFERED_BYTES_MAX = 1 << 20;
/**
 * The retry delay if the ring buffer is full although the client is reading. This happens when hashing is slow or other
 * streams share the connection.
 */
const RETRY_MILLIS = 1;
/** Length prefix of a gRPC message. */
const PREFIX_BYTES = 5;

/** The parts of a member that a backup needs. */
type BackupParts = {
  readonly replica: Replica;
  readonly callers: Pick<Callers, "mayAdminister" | "mayAdministerReplayed" | "tokenOf">;
  readonly digest: Pick<Digest, "sha256Stream">;
  readonly random: (bound: number) => number;
};

/** A state that is ahead of the member's. `release` frees the files that it refers to. */
type Copy = { readonly state: StoppedState; release(): void };

export class Snapshots {
  readonly #parts: BackupParts;
  /** The memory quota leaves space for one more index, so only one call at a time gets a copy. */
  #hasCopy = false;

  constructor(parts: BackupParts) {
    this.#parts = parts;
  }

  /** The call may have waited since its permission was checked, so it is checked again for the state that is sent. */
  send(call: ServerCall): void {
    const { replica } = this.#parts;
    // A restarted member admits this call while it has no leader. If it has found one since, it has not caught up yet.
    if (replica.conditions.has("starting") && replica.engine.leader !== 0n)
      replica.engine.barrier(
        () => this.#sendIfPermitted(call),
        (error) => call.fail(error),
      );
    else this.#sendIfPermitted(call);
  }

  #sendIfPermitted(call: ServerCall): void {
    if (call.done) return;
    const refused = this.#parts.callers.mayAdminister(call);
    if (refused !== undefined) {
      call.fail(refused);
      return;
    }
    // A client that requires a leader, such as a continuous backup, gets only committed entries.
    const lastIndex = wantsLeader(call) ? undefined : lastStrandedIndex(this.#parts.replica);
    if (lastIndex === undefined) this.#stream(call, undefined);
    else if (this.#hasCopy) call.fail(errors.tooManyRequests);
    else void this.#sendCopy(call, lastIndex);
  }

  async #sendCopy(call: ServerCall, lastIndex: Index): Promise<void> {
    const { replica } = this.#parts;
    const fields = { "applied-index": replica.engine.appliedIndex, "last-index": lastIndex };
    const unpin = replica.log.pin();
    this.#hasCopy = true;
    const release = (): void => {
      this.#hasCopy = false;
      unpin();
    };
    let state: StoppedState | undefined;
    try {
      state = await this.#permittedCopy(call, lastIndex);
    } catch (error) {
      release();
      if (call.done) return;
      const refusal = refusalOfCopy(replica, error, () => call.done || this.send(call));
      if (refusal !== undefined) call.fail(refusal);
      return;
    }
    if (state === undefined || call.done) {
      release();
      if (!call.done) this.send(call);
      return;
    }
    replica.logger.warn("the snapshot includes uncommitted entries that may have been acknowledged", fields);
    this.#stream(call, { state, release });
  }

  /**
   * Fails the call unless the copy permits it too. The copy's entries may never be committed, so they can withdraw a
   * permission, but cannot grant one.
   */
  async #permittedCopy(call: ServerCall, lastIndex: Index): Promise<StoppedState | undefined> {
    const { replica, callers, random } = this.#parts;
    const state = await survivorState(replica, lastIndex, random(2 ** 31), callers.tokenOf(call));
    if (state === undefined) return undefined;
    const refused = await callers.mayAdministerReplayed(call, state.tables.access, REPLAY_TIME);
    if (refused === undefined) return state;
    replica.logger.warn(
      "refused a snapshot, because the newest entries of the log do not permit its caller",
      {
        error: refused.message,
        advice: "call as a user with the root role; or stop this member, and see docs/quorum-loss.md",
      },
    );
    if (!call.done) call.fail(refused);
    return undefined;
  }

  #stream(call: ServerCall, copy: Copy | undefined): void {
    const { replica } = this.#parts;
    const isSmall = replica.memory.limits.responseBytesMax < SMALL.responseBytesMax;
    const chunkBytes = isSmall ? SMALL.chunkBytes : CHUNK_BYTES;
    const ringBytes = RING_CHUNKS * chunkBytes;
    if (!call.keep(ringBytes + WINDOW_BYTES)) {
      copy?.release();
      call.fail(errors.tooManyRequests);
      return;
    }
    // The output ring buffer and the read buffer share one allocation, so that values are copied within that allocation.
    const area = new Uint8Array(new (isSmall ? ArrayBuffer : SharedArrayBuffer)(ringBytes + WINDOW_BYTES));
    const values = new ValueWindow(replica.log.values, area, ringBytes);
    const backup = openBackup(replica, chunkBytes, values, copy?.state);
    new SnapshotStream(this.#parts, call, backup, area.subarray(0, ringBytes), copy).resume();
  }
}

/**
 * Like every read, a copy that meets damage waits for the repair, because the other members may be back in a moment.
 * Returns undefined if `retry` will be called.
 */
function refusalOfCopy(replica: Replica, error: unknown, retry: () => void): EtcdError | undefined {
  if (replica.stopped) return errors.stopped;
  const refusal =
    error instanceof CorruptionError ? replica.ownDamage.retryLater(error, retry) : errors.corrupt;
  if (refusal !== errors.corrupt) return refusal;
  const cause = error instanceof Error ? error.message : String(error);
  return etcdError(
    Code.DataLoss,
    `etcdserver: this member has no quorum, and cannot send all of its writes (${cause}); stop it, and run cairn inspect on its data directory`,
  );
}

class SnapshotStream {
  readonly #replica: Replica;
  readonly #call: ServerCall;
  readonly #backup: Backup;
  readonly #copy: Copy | undefined;
  readonly #digest: StreamDigest;
  readonly #ring: ChunkRing;
  readonly #started: number;
  readonly #headBytes = new Uint8Array(64);
  readonly #next: () => void;
  readonly #untrack: () => void;
  #planningSteps = 0;
  #planned = false;
  #fillBytes = CHUNK_BYTES_FIRST;
  /** True if the next step is already scheduled. */
  #waiting = false;
  #ended = false;
  #sent = 0;
  /** After a repair the file is generated again, and this many of its bytes have already been sent. */
  #repeated = 0;
  /** The chunk that waits for cold values. */
  #unsent: Uint8Array | undefined;

  constructor(
    { replica, digest }: BackupParts,
    call: ServerCall,
    backup: Backup,
    memory: Uint8Array,
    copy: Copy | undefined,
  ) {
    this.#copy = copy;
    this.#replica = replica;
    this.#call = call;
    this.#backup = backup;
    const sharedBytes = memory.buffer instanceof SharedArrayBuffer ? replica.store.liveBytes : 0;
    this.#digest = digest.sha256Stream((error) => this.#fail(error), sharedBytes);
    this.#ring = new ChunkRing(call, this.#digest, memory, memory.length / RING_CHUNKS);
    this.#started = replica.clock.now();
    this.#next = () => {
      this.#waiting = false;
      this.resume();
    };
    this.#untrack = replica.longReads.add({
      store: replica.store,
      remoteAddress: call.peer.remoteAddress,
      progress: () => this.#planningSteps + this.#sent - call.bufferedBytes,
      abort: () => {
        call.fail(READ_ABORTED);
        this.#end();
      },
    });
    call.onDrain = () => this.resume();
    call.cancellation.listen(() => this.#end());
  }

  /**
   * Plans rows or fills one chunk per step, until everything is sent or the client falls behind. onDrain resumes
   * sending.
   */
  #step(): void {
    this.#waiting = false;
    if (this.#ended || this.#call.bufferedBytes > BUFFERED_BYTES_MAX) return;
    try {
      if (!this.#planned) this.#plan();
      else if (this.#unsent !== undefined) this.#send(this.#unsent);
      else if (this.#backup.writer.nextChunkBytes() === 0) this.#finish();
      else this.#chunk();
    } catch (error) {
      this.#awaitValue(error);
    }
    this.resume();
  }

  #awaitValue(error: unknown): void {
    // A repair moves values only in the member's own index, so the copy's next attempt ends with an error that clients retry.
    const refusal =
      this.#copy !== undefined && error instanceof CorruptionError
        ? refusalOfCopy(this.#replica, error, this.#next)
        : retryLater(this.#replica.ownDamage, error, this.#next, this.#call);
    this.#waiting = true;
    if (!(error instanceof ColdDataError)) {
      this.#backup.rewind();
      this.#unsent = undefined;
      this.#planned = false;
      this.#repeated = this.#sent;
    }
    if (refusal === undefined) return;
    this.#call.fail(refusal);
    this.#end();
  }

  /** Asks for a step. All streams of the member take turns in one slice. */
  resume(): void {
    if (this.#waiting || this.#ended) return;
    this.#waiting = true;
    this.#replica.timeBudget.schedule("backup", () => this.#step());
  }

  #plan(): void {
    const { clock } = this.#replica;
    const began = clock.now();
    this.#planningSteps++;
    while (!this.#planned) {
      this.#planned = this.#backup.writer.plan(ROWS_PER_STEP);
      if (clock.now() - began >= SLICE_MILLIS) break;
    }
    if (!this.#planned || this.#sent > 0) return;
    this.#replica.logger.info("sending database snapshot to client", this.#fields());
  }

  #chunk(): void {
    const { writer } = this.#backup;
    const chunk = this.#ring.take(writer.nextChunkBytes());
    if (chunk === undefined) {
      this.#waiting = true;
      this.#replica.clock.after(RETRY_MILLIS, this.#next);
      return;
    }
    const { clock } = this.#replica;
    const began = clock.now();
    // Each step normally fills only part of a chunk. If the next row does not fit into that part, use the whole chunk.
    const length = this.#backup.fill(chunk.subarray(0, this.#fillBytes)) || this.#backup.fill(chunk);
    this.#unsent = chunk.subarray(0, length);
    this.#send(this.#unsent);
    // Sending counts too, because a small snapshot is hashed on this thread.
    const took = clock.now() - began;
    if (took < SLICE_MILLIS) this.#fillBytes = Math.min(2 * this.#fillBytes, CHUNK_BYTES);
    else if (took > 2 * SLICE_MILLIS) this.#fillBytes = Math.max(this.#fillBytes / 2, CHUNK_BYTES_FIRST);
  }

  #send(chunk: Uint8Array): void {
    const { writer } = this.#backup;
    this.#backup.complete(true);
    this.#unsent = undefined;
    const { length } = chunk;
    const from = Math.min(length, this.#repeated);
    this.#repeated -= from;
    if (from === length) return;
    this.#digest.update(chunk.subarray(from, length));
    let given = 0;
    for (let at = from; at < length; at += MESSAGE_BYTES) {
      const blob = chunk.subarray(at, Math.min(at + MESSAGE_BYTES, length));
      this.#sent += blob.length;
      const head = this.#head(writer.fileBytes - this.#sent, blob.length);
      given += PREFIX_BYTES + head.length + blob.length;
      this.#call.sendShared(head, blob);
    }
    this.#ring.give(given);
  }

  #finish(): void {
    const call = this.#call;
    const { logger } = this.#replica;
    // Prevents further steps.
    this.#waiting = true;
    this.#digest.finish((blob) => {
      const { writer, storageVersion } = this.#backup;
      logger.info("sending database sha256 checksum to client", {
        "total-bytes": writer.fileBytes,
        "checksum-size": blob.length,
      });
      call.send(
        encodeSnapshotResponse({ header: undefined, remainingBytes: 0, blob, version: storageVersion }),
      );
      call.end();
      logger.info("successfully sent database snapshot to client", this.#fields());
      this.#end();
    });
  }

  #fail(error: Error): void {
    if (this.#ended) return;
    this.#replica.logger.error("failed to send database snapshot to client", { error: error.message });
    this.#call.fail(etcdError(Code.Internal, `etcdserver: ${error.message}`));
    this.#end();
  }

  /**
   * Encodes a SnapshotResponse up to its blob: remaining_bytes, version, and the blob's length. The blob is
   * the last field, so its bytes are sent without a copy.
   */
  #head(remainingBytes: number, blobBytes: number): Uint8Array {
    const { storageVersion } = this.#backup;
    const head = this.#headBytes;
    let at = 0;
    if (remainingBytes > 0) {
      head[at++] = REMAINING_TAG;
      at = writeUint64Number(remainingBytes, head, at);
    }
    if (storageVersion !== "") {
      head[at++] = VERSION_TAG;
      head[at++] = storageVersion.length;
      head.set(utf8ToBytes(storageVersion), at);
      at += storageVersion.length;
    }
    head[at++] = BLOB_TAG;
    return head.subarray(0, writeVarint32(blobBytes, head, at));
  }

  #fields(): Record<string, unknown> {
    const { fileBytes } = this.#backup.writer;
    const took = goDuration(this.#replica.clock.now() - this.#started);
    return {
      "total-bytes": fileBytes,
      size: humanBytes(fileBytes),
      "storage-version": this.#backup.storageVersion,
      took,
    };
  }

  #end(): void {
    if (this.#ended) return;
    this.#ended = true;
    const { clock, timings } = this.#replica;
    timings.snapshot.observe((clock.now() - this.#started) / 1000);
    this.#digest.cancel();
    this.#untrack();
    this.#backup.release();
    this.#copy?.release();
  }
}
