// Handles raft's snapshots: describes the current state, sends it to other members, receives snapshots of a leader, and
// replaces the member's state when raft has accepted one. Received snapshots that raft does not accept are deleted
// immediately.

import type { Index, MemberId } from "../../base/brand.ts";
import { copyBytes } from "../../base/bytes.ts";
import { errorText } from "../../base/error-text.ts";
import { goDuration } from "../../base/go/duration.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { Message, Snapshot } from "../../core/raft/message.ts";
import type { Replica } from "../replica.ts";
import type { SnapshotHandler } from "./handler.ts";
import { installStaged, type StageWorld, stageOptions } from "./replace-state.ts";
import { currentSnapshot, type SendingRaft, SnapshotSender } from "./snapshot-sender.ts";
import { type Cancellation, logSourceOf, type StagedState, stageSnapshot } from "./snapshot-stage.ts";

/** The maximum number of snapshot bodies received at a time, including bodies cancelled by a newer snapshot. */
const RECEIVING_MAX = 4;

export type PeerSnapshotsOptions = StageWorld & {
  readonly replica: Replica;
  /** The engine's access to raft. */
  readonly raft: SnapshotRaft;
  /** Rejects if the member has no memory for a snapshot. */
  readonly admit?: (from: MemberId, index: Index) => Promise<void>;
};

export type SnapshotRaft = SendingRaft & {
  step(message: Message): "removed" | undefined;
  /** RaftEngine.pendingSnapshotIndex. */
  pendingSnapshotIndex(): number;
};

type Receiving = Cancellation & { readonly index: Index; readonly term: number };

export class PeerSnapshots implements SnapshotHandler {
  readonly #options: PeerSnapshotsOptions;
  readonly #replica: Replica;
  readonly #sender: SnapshotSender;
  readonly #receiving = new Set<Receiving>();
  /** Snapshots that raft has accepted, or that are being stepped into raft. */
  readonly #staged = new Map<Index, StagedState>();
  #installing = 0;

  constructor(options: PeerSnapshotsOptions) {
    this.#options = options;
    this.#replica = options.replica;
    this.#sender = new SnapshotSender(options.replica, options.digest, options.raft);
  }

  current(): Snapshot | "temporarilyUnavailable" {
    return currentSnapshot(this.#replica, this.#options.raft.confState());
  }

  send(message: Message): void {
    this.#sender.send(message);
  }

  /** TransportReceiver.reportSnapshot. */
  reported(id: MemberId, failed: boolean): void {
    this.#sender.reported(id, failed);
  }

  /** TransportReceiver.receiveSnapshot. */
  async receive(message: Message, body: AsyncIterable<Uint8Array>): Promise<void> {
    const metadata = message.snapshot?.metadata;
    if (metadata === undefined || metadata.index === 0) throw new Error("the message contains no snapshot");
    const { logger, clock } = this.#replica;
    const started = clock.now();
    const receiving = this.#admit(metadata.index, message.term);
    const fields = {
      "remote-snapshot-sender-id": hexId(message.from),
      "incoming-snapshot-index": metadata.index,
    };
    logger.info("receiving database snapshot", fields);
    const v2Store = copyBytes(message.snapshot!.data);
    try {
      await this.#options.admit?.(message.from, metadata.index);
      const staged = await stageSnapshot(metadata, body, receiving, {
        ...stageOptions(this.#replica, this.#options),
        v2Store,
      });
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
      this.#replica.fatal(
        new Error(`raft accepted a snapshot of entry ${index} whose body was never received`),
      );
      return;
    }
    this.#staged.delete(index);
    this.#installing = index;
    const installed = (): void => {
      this.#installing = 0;
      done();
    };
    installStaged(this.#replica, staged, logSourceOf(staged), installed).catch((error: unknown) =>
      this.#replica.fatal(error),
    );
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
    // raft accepts a snapshot immediately or never, so every staged snapshot except the pending one is obsolete.
    const taken = raft.pendingSnapshotIndex();
    for (const [at, each] of [...this.#staged]) {
      if (at === taken) continue;
      this.#staged.delete(at);
      await each.rows.discard();
    }
    if (removed !== undefined) throw new Error("the sender is not a member of the cluster");
  }
}
