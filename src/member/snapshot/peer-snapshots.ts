// Handles raft's snapshots: describes the current state, sends it to other members, receives snapshots of a
// leader, and replaces the member's state when raft has accepted one. Received snapshots that raft does not
// accept are deleted at once.

import type { Index, MemberId, Millis } from "../../base/brand.ts";
import { errorText } from "../../base/error-text.ts";
import { goDuration } from "../../base/go/duration.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { Message, Snapshot } from "../../core/raft/message.ts";
import type { Digest } from "../../ports/digest.ts";
import type { Disk } from "../../ports/disk.ts";
import { isDiskErrorCode } from "../../storage/log/errors.ts";
import { leaseSecondsMin } from "../options.ts";
import type { Replica } from "../replica.ts";
import type { SnapshotHandler } from "./handler.ts";
import { replaceState, whenUnread } from "./replace-state.ts";
import { currentSnapshot, SnapshotSender } from "./snapshot-sender.ts";
import { type Cancellation, logSourceOf, type StagedState, stageSnapshot } from "./snapshot-stage.ts";

/** Limit of bodies received at a time, including those that a newer one has cancelled. */
const RECEIVING_MAX = 4;
/** Pause before the next attempt when the device has no space to install an accepted snapshot. */
const FULL_PAUSE_MILLIS = 10_000;

export type PeerSnapshotsOptions = {
  readonly replica: Replica;
  readonly disk: Disk;
  readonly digest: Digest;
  /** The directory of the log. */
  readonly directory: string;
  readonly seed: () => number;
  /** raft, as the engine gives access to it. */
  readonly raft: SnapshotRaft;
};

export type SnapshotRaft = {
  step(message: Message): "removed" | undefined;
  /** RawNode.pendingSnapshotIndex. */
  pendingSnapshotIndex(): number;
  reportSnapshot(id: MemberId, failed: boolean): void;
};

type Receiving = Cancellation & { readonly index: Index; readonly term: number };

export class PeerSnapshots implements SnapshotHandler {
  readonly #options: PeerSnapshotsOptions;
  readonly #replica: Replica;
  readonly #sender: SnapshotSender;
  readonly #receiving = new Set<Receiving>();
  /** Accepted by raft, or being stepped into it. */
  readonly #staged = new Map<Index, StagedState>();
  #installing = 0;

  constructor(options: PeerSnapshotsOptions) {
    this.#options = options;
    this.#replica = options.replica;
    this.#sender = new SnapshotSender(options.replica, options.digest, options.raft);
  }

  current(): Snapshot | "temporarilyUnavailable" {
    return currentSnapshot(this.#replica);
  }

  send(message: Message): void {
    this.#sender.send(message);
  }

  /** TransportReceiver.reportSnapshot. */
  reported(id: MemberId, failed: boolean): void {
    this.#sender.reported(id, failed);
    this.#options.raft.reportSnapshot(id, failed);
  }

  /** TransportReceiver.receiveSnapshot. */
  async receive(message: Message, body: AsyncIterable<Uint8Array>): Promise<void> {
    const metadata = message.snapshot?.metadata;
    if (metadata === undefined || metadata.index === 0) throw new Error("the message holds no snapshot");
    const { logger, clock } = this.#replica;
    const started = clock.now();
    const receiving = this.#admit(metadata.index, message.term);
    const fields = {
      "remote-snapshot-sender-id": hexId(message.from),
      "incoming-snapshot-index": metadata.index,
    };
    logger.info("receiving database snapshot", fields);
    try {
      const staged = await stageSnapshot(metadata, body, receiving, this.#stageOptions());
      if (this.#replica.stopped) await staged.rows.discard();
      else await this.#step(message, staged);
    } catch (error) {
      logger.warn("failed to save incoming database snapshot", { ...fields, error: errorText(error) });
      throw error;
    } finally {
      this.#receiving.delete(receiving);
    }
    const millis = clock.now() - started;
    this.#replica.timings.snapshotSaved.observe(millis / 1000);
    const took = goDuration(millis);
    logger.info("received and saved database snapshot", { ...fields, "download-took": took });
  }

  install(snapshot: Snapshot, done: () => void): void {
    const { index } = snapshot.metadata;
    const staged = this.#staged.get(index);
    if (staged === undefined) {
      this.#replica.fatal(new Error(`raft took a snapshot of entry ${index} whose body was never received`));
      return;
    }
    this.#staged.delete(index);
    this.#installing = index;
    this.#replica.counters.snapshotsApplying++;
    this.#install(staged, done).catch((error: unknown) => this.#replica.fatal(error));
  }

  /** A newer snapshot cancels older ones that are still being received. */
  #admit(index: Index, term: number): Receiving {
    for (const other of this.#receiving) {
      const newer = term > other.term || (term === other.term && index > other.index);
      if (!newer && other.cancelled === undefined)
        throw new Error(`a snapshot of entry ${other.index} is being received`);
    }
    if (this.#receiving.size >= RECEIVING_MAX) throw new Error("too many snapshots are being received");
    for (const other of this.#receiving) other.cancelled = new Error("a newer snapshot is being received");
    const receiving: Receiving = { index, term, cancelled: undefined };
    this.#receiving.add(receiving);
    return receiving;
  }

  async #step(message: Message, staged: StagedState): Promise<void> {
    const { raft } = this.#options;
    const { index } = staged;
    const known = this.#staged.has(index) || this.#installing === index;
    if (!known) this.#staged.set(index, staged);
    const removed = raft.step(message);
    if (known) await staged.rows.discard();
    // raft accepts a snapshot at once or never. An earlier one that this one replaces is obsolete, too.
    const taken = raft.pendingSnapshotIndex();
    for (const [at, each] of [...this.#staged]) {
      if (at === taken) continue;
      this.#staged.delete(at);
      await each.rows.discard();
    }
    if (removed !== undefined) throw new Error("the sender is no member of the cluster");
  }

  async #install(staged: StagedState, done: () => void): Promise<void> {
    const { log, clock, logger, membership } = this.#replica;
    const { index, term, rows } = staged;
    const fields = { "incoming-leader-snapshot-index": index, "incoming-leader-snapshot-term": term };
    const before = { "current-applied-index": this.#replica.engine.appliedIndex };
    logger.info("applying snapshot", { ...before, ...fields });
    const old = this.#replica.store;
    const unpin = log.pin();
    log.adoptRuns(rows.files);
    const installed = (): void => {
      replaceState(this.#replica, staged);
      this.#installing = 0;
      this.#replica.counters.snapshotsApplying--;
      done();
    };
    while (!(await this.#tryInstall(staged, installed))) {
      await new Promise<void>((resolve) => clock.after(FULL_PAUSE_MILLIS as Millis, resolve));
      if (this.#replica.stopped) return;
    }
    whenUnread(old, clock, unpin);
    logger.info("applied snapshot", {
      ...fields,
      "local-member-id": hexId(membership.localId as MemberId),
      members: membership.members().length,
    });
  }

  /**
   * Returns false when the device is full. raft waits, and this member continues to serve reads from its old
   * state.
   */
  async #tryInstall(staged: StagedState, installed: () => void): Promise<boolean> {
    try {
      await this.#replica.log.installSnapshot(staged, logSourceOf(staged), installed);
      return true;
    } catch (error) {
      if (!isDiskErrorCode(error, "ENOSPC")) throw error;
      this.#replica.logger.warn("no space to install a snapshot; trying again", { error: errorText(error) });
      return false;
    }
  }

  #stageOptions(): Parameters<typeof stageSnapshot>[3] {
    const { disk, digest, directory, seed } = this.#options;
    const { log, clock, logger, membership, options } = this.#replica;
    const { clusterId, localId } = membership;
    return {
      disk,
      digest,
      directory,
      seed: seed(),
      log,
      clock,
      logger,
      clusterId,
      localId,
      learnersMax: options.learnersMax,
      leaseSecondsMin: leaseSecondsMin(options),
      stopped: () => this.#replica.stopped,
    };
  }
}
