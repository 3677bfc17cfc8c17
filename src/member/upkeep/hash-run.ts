// Runs a hash over the key space in slices, never in one turn: for HashKV and for the corruption checks.
// Damaged data ends it with etcd's DataLoss and raises the CORRUPT alarm.
import { type EtcdError, errors, isEtcdError } from "../../base/errors.ts";
import type { HashJob } from "../../core/mvcc/hash-job.ts";
import type { KeyValueHash } from "../../core/mvcc/key-value-hash.ts";
import type { Histogram } from "../../ports/metrics.ts";
import { CorruptionError } from "../../storage/log/errors.ts";
import { EtcdFault } from "../fault.ts";
import type { PeerHash } from "../network/transport.ts";
import type { Replica } from "../replica.ts";

/** A hash reads every value. Up to this size that takes a few seconds, and is done without being asked for. */
export const CHEAP_HASH_BYTES_MAX: number = 2 ** 30;

/** A slice ends by the clock, because values that are not in the kernel's cache take much longer. */
const SLICE_MILLIS = 1;
const ROWS_PER_STEP = 50;
const STEPS_PER_TURN_MAX = 40;

/** Exactly one of `done` and `failed` is called, once; neither after `abandoned` has returned true. */
export interface HashWaiter {
  abandoned(): boolean;
  done(hash: KeyValueHash): void;
  failed(error: EtcdError): void;
}

export function runHash(
  replica: Pick<Replica, "clock" | "reader" | "foundCorruption">,
  job: HashJob,
  durations: Histogram,
  waiter: HashWaiter,
): void {
  const { clock } = replica;
  const started = clock.now();
  const run = (): void => {
    if (waiter.abandoned()) {
      job.cancel();
      return;
    }
    const began = clock.now();
    for (let steps = 1; !job.step(ROWS_PER_STEP, replica.reader); steps++) {
      if (steps < STEPS_PER_TURN_MAX && clock.now() - began < SLICE_MILLIS) continue;
      clock.endOfTurn(step);
      return;
    }
    durations.observe((clock.now() - started) / 1000);
    waiter.done(job.result!);
  };
  const step = (): void => {
    try {
      run();
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      job.cancel();
      replica.foundCorruption(error);
      waiter.failed(errors.corrupt);
    }
  };
  step();
}

/** Hashes this member's key space at a revision; 0 = the current one. */
export function hashByRevision(
  replica: Replica,
  revision: number,
  abandoned?: () => boolean,
): Promise<PeerHash> {
  const { store, localId, membership, timings } = replica;
  const { clusterId } = membership;
  const job = store.hashKv(revision as never);
  if (isEtcdError(job)) return Promise.reject(new EtcdFault(job));
  const current = store.currentRevision;
  return new Promise((resolve, reject) => {
    const failed = (error: EtcdError): void => reject(new EtcdFault(error));
    runHash(replica, job, timings.hashKv, {
      abandoned: () => {
        if (!replica.stopped && abandoned?.() !== true) return false;
        failed(replica.stopped ? errors.stopped : errors.timeout);
        return true;
      },
      done: ({ hash, compactRevision, revision: hashRevision }) => {
        const { term } = replica.engine;
        resolve({
          hash,
          revision: current,
          hashRevision,
          compactRevision,
          memberId: localId,
          clusterId,
          term,
        });
      },
      failed,
    });
  });
}
