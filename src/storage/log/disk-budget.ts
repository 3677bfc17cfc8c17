// Derives the log's limits on extra disk space from the size of the live values. A store of a few megabytes must not
// keep hundreds of megabytes of segments, reserve and old entries. A large store must not constantly rotate, reclaim or
// send snapshots. All results are upper limits.

/** Size limits of the log. Tests use smaller ones. */
export type LogLimits = {
  readonly segmentBytesFirst: number;
  readonly segmentBytesMax: number;
  readonly cacheBytesMax: number;
  /** The memory for values that were read asynchronously and wait to be used. */
  readonly coldBytesMax: number;
  /** How far a member may run ahead of its disk. */
  readonly aheadBytesMax: number;
  /** Larger batches are flushed in the thread pool (see flush-pace.ts). */
  readonly inlineFlushBytesMax: number;
  /**
   * Size of the reserve file, which is deleted when the disk is full so that writes in progress can finish.
   */
  readonly reserveBytes: number;
  /** A checkpoint is due after this many entries, regardless of their size (etcd's --snapshot-count). */
  readonly checkpointEntries: number;
  /**
   * Entries kept for slow followers (etcd's --snapshot-catchup-entries), and the limit of their total size.
   */
  readonly catchUpEntries: number;
  readonly catchUpBytesMax: number;
  /** Reclaim does not start for fewer dead bytes than this. */
  readonly reclaimSlackBytes: number;
  /** How long the files that a checkpoint has replaced are kept, for disks that report a flush too early. */
  readonly supersededMillis: number;
};

export const LOG_LIMITS: LogLimits = {
  segmentBytesFirst: 4 << 20,
  segmentBytesMax: 64 << 20,
  cacheBytesMax: 32 << 20,
  coldBytesMax: 64 << 20,
  aheadBytesMax: 32 << 20,
  inlineFlushBytesMax: 64 << 10,
  reserveBytes: 32 << 20,
  checkpointEntries: 10_000,
  catchUpEntries: 5_000,
  catchUpBytesMax: 64 << 20,
  reclaimSlackBytes: 16 << 20,
  supersededMillis: 3_000,
};

export type DiskBudget = {
  /** Size of the next segment. The active and the prepared segment together are no larger than the live values. */
  readonly segmentBytes: number;
  readonly reserveBytes: number;
  /**
   * Entries kept for slow followers. If a follower lags by more than the size of the store, a snapshot is
   * cheaper.
   */
  readonly catchUpBytes: number;
  /**
   * The limit on retained entries while a snapshot is being sent. It is higher than catchUpBytes, because otherwise a
   * few seconds of writes would delete the entries that the follower needs after the snapshot.
   */
  readonly keptBytes: number;
  /** How many live bytes one round of reclaim copies before it deletes the source files. */
  readonly roundBytes: number;
  readonly slackBytes: number;
};

/** Each rotation costs several directory fsyncs, so a busy small store must not rotate too often. */
const SEGMENT_BYTES_MIN = 8 << 20;
const CATCH_UP_BYTES_MIN = 8 << 20;
const KEPT_SHARE_MIN = 4;
const ROUND_SEGMENTS_MIN = 4;
/**
 * Each round of reclaim reads the whole index and writes an image, so the number of rounds must not grow with the
 * store.
 */
const ROUNDS_MAX = 8;

export function diskBudget(limits: LogLimits, liveBytes: number): DiskBudget {
  let segmentBytes = SEGMENT_BYTES_MIN;
  while (segmentBytes * 2 <= liveBytes / 2) segmentBytes *= 2;
  const catchUpBytes = Math.min(limits.catchUpBytesMax, Math.max(CATCH_UP_BYTES_MIN, liveBytes));
  return {
    segmentBytes: Math.min(limits.segmentBytesMax, segmentBytes),
    reserveBytes: Math.min(limits.reserveBytes, segmentBytes),
    catchUpBytes,
    keptBytes: Math.max(KEPT_SHARE_MIN * catchUpBytes, liveBytes),
    roundBytes: Math.max(ROUND_SEGMENTS_MIN * limits.segmentBytesMax, liveBytes / ROUNDS_MAX),
    slackBytes: Math.min(limits.reclaimSlackBytes, segmentBytes),
  };
}
