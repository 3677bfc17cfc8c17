// Replaces a running member's state (store, leases, members, versions, alarms and users) with a snapshot, in one turn
// of the event loop. A request that spans several turns keeps using the old store, which stays readable until the
// request completes.
import { errorText } from "../../base/error-text.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { Membership } from "../../core/cluster/membership.ts";
import type { Store } from "../../core/mvcc/store.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import type { Digest } from "../../ports/digest.ts";
import type { Disk } from "../../ports/disk.ts";
import type { LogSource } from "../../storage/log/contract.ts";
import { isDiskErrorCode } from "../../storage/log/errors.ts";
import { leaseSecondsMin } from "../options.ts";
import type { Replica } from "../replica.ts";
import { eventEncoder } from "../watch/event-encoder.ts";
import type { StagedState, StageOptions } from "./snapshot-stage.ts";

/**
 * How often to check whether the old store still has readers, and after how many checks unfinished lists are aborted.
 */
const READERS_INTERVAL_MILLIS = 100;
const CHECKS_MAX = 600;
/** Pause before the next attempt when the device has no space to install an accepted snapshot. */
const FULL_PAUSE_MILLIS = 10_000;

/** Makes a staged state durable and installs it. Calls `done` in the turn of the replacement. */
export async function installStaged(
  replica: Replica,
  staged: StagedState,
  source: LogSource,
  done: () => void,
): Promise<void> {
  const { log, clock, logger, membership } = replica;
  const { index, term, rows } = staged;
  const fields = { "incoming-leader-snapshot-index": index, "incoming-leader-snapshot-term": term };
  const before = { "current-applied-index": replica.engine.appliedIndex };
  logger.info("applying snapshot", { ...before, ...fields });
  replica.counters.snapshotsApplying++;
  const old = replica.store;
  const unpin = log.pin();
  const installed = (): void => {
    replaceState(replica, staged);
    replica.counters.snapshotsApplying--;
    done();
  };
  while (!(await tryInstall(replica, staged, source, installed))) {
    await sleep(clock, FULL_PAUSE_MILLIS);
    if (!replica.stopped) continue;
    // The next start deletes the runs. It may already own the directory.
    for (const run of rows.files) await run.disk.close();
    return;
  }
  afterLastRead(old, clock, unpin);
  logger.info("applied snapshot", {
    ...fields,
    "local-member-id": hexId(membership.localId),
    members: membership.members().length,
  });
}

/**
 * Returns false when the device is full. The engine waits, and this member continues to serve reads from its old
 * state.
 */
async function tryInstall(
  replica: Replica,
  staged: StagedState,
  source: LogSource,
  installed: () => void,
): Promise<boolean> {
  try {
    const { index, term, rows } = staged;
    await replica.log.installSnapshot({ index, term, runs: rows.files }, source, installed);
    return true;
  } catch (error) {
    if (!isDiskErrorCode(error, "ENOSPC")) throw error;
    replica.logger.warn("no space to install a snapshot; retrying", { error: errorText(error) });
    return false;
  }
}

export type StageWorld = {
  readonly disk: Disk;
  readonly digest: Digest;
  /** The directory of the log. */
  readonly directory: string;
  readonly seed: () => number;
};

export function stageOptions(replica: Replica, { disk, digest, directory, seed }: StageWorld): StageOptions {
  const { log, timeBudget, clock, logger, membership, options } = replica;
  const { clusterId, localId } = membership;
  return {
    disk,
    digest,
    directory,
    seed: seed(),
    log,
    timeBudget,
    clock,
    logger,
    clusterId,
    localId,
    learnersMax: options.learnersMax,
    leaseSecondsMin: leaseSecondsMin(options),
    stopped: () => replica.stopped,
  };
}

function replaceState(replica: Replica, staged: StagedState): void {
  const { lessor, membership, applyContext, hub, reader } = replica;
  lessor.replaceBy(staged.lessor);
  applyContext.alarms.restore(staged.alarms.get(0));
  restoreMembership(membership, staged.membership);
  // Tokens stay valid, as in etcd.
  applyContext.access.store.restore(staged.access.store.state);
  const { store } = staged.rows;
  replica.store = store;
  applyContext.store = store;
  hub.replaceView(store, eventEncoder(store, reader));
  replica.replaced.emit();
}

function restoreMembership(membership: Membership, from: Membership): void {
  membership.restore(from.members(), from.removed, from.version);
  membership.storageVersion = from.storageVersion;
  membership.downgrade = from.downgrade;
  membership.terms = from.terms;
}

/**
 * Calls back when no request reads from this store any more. Long lists are aborted after a minute, because a slow
 * client must not keep the old files forever. LongReads decides how long hashes and backups may continue.
 */
export function afterLastRead(store: Store, clock: Clock, callback: () => void, checks = 0): void {
  if (checks === CHECKS_MAX) store.retire();
  if (store.readers === 0 || (store.retired && !store.compactionHeld)) callback();
  else clock.after(READERS_INTERVAL_MILLIS, () => afterLastRead(store, clock, callback, checks + 1));
}
