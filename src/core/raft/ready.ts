// Ready: the pending work that raft hands to the application. The application must not modify it. The application owns
// the lists until advance() or, with asynchronous storage, until it has delivered the responses.
import type { Entry, HardState, Message, Snapshot } from "./message.ts";
import type { SoftState } from "./raft.ts";
import type { ReadState } from "./read-queue.ts";

/**
 * Without asynchronous storage, process a Ready in this order: write hardState, entries and snapshot (fsync if
 * mustSync), send the messages, apply the committed entries, call advance(). Messages for which waitsForStorage() is
 * false may be sent during the write. Between ready() and advance(), step() and propose() may be called; only the next
 * ready() must wait for advance().
 */
export type Ready = {
  /** softState and hardState are undefined when unchanged since the last Ready. */
  readonly softState: SoftState | undefined;
  readonly hardState: HardState | undefined;
  /** Reads that may be served once their index is applied. */
  readonly readStates: readonly ReadState[];
  /** Append these to the stable log. They replace any stored entries from the first one's index on. */
  readonly entries: readonly Entry[];
  /**
   * A snapshot that replaces the stable log. The same Ready never contains entries of the replaced log, or committed
   * entries.
   */
  readonly snapshot: Snapshot | undefined;
  /** Apply these, in order. */
  readonly committedEntries: readonly Entry[];
  /** Send these. Every MsgSnap requires a call of reportSnapshot(). */
  readonly messages: readonly Message[];
  /** Whether hardState and entries must be fsynced before the messages are sent. */
  readonly mustSync: boolean;
};

export const NO_READ_STATES: readonly ReadState[] = [];
