// What raft reads from stable storage. Raft never writes through this interface: everything to write is in
// Ready. All calls are synchronous.
import type { Index, Term } from "../../base/brand.ts";
import type { ConfState, Entry, HardState, Snapshot } from "./message.ts";

/** "compacted" means that the index is below firstIndex, and "unavailable" that it is above lastIndex. */
export type StorageError = "compacted" | "unavailable";

export interface Storage {
  /** Returns the state stored before the last shutdown or crash. Called once, when the node starts. */
  initialState(): { readonly hardState: HardState | undefined; readonly confState: ConfState };
  /** The first index whose entry can be read; 1 if the log was never compacted. */
  firstIndex(): Index;
  /** The last stored index, or firstIndex - 1 when no entry is left. */
  lastIndex(): Index;
  /** The term at `index` in [firstIndex - 1, lastIndex], a range that includes the last compacted entry. */
  term(index: Index): Term | StorageError;
  /**
   * Entries of [low, high) in order, as many as fit into `bytesMax` (encoded size, may be Infinity) but at
   * least one. Raft does not change the array or the entries, and releases them when the Ready that contains
   * them is done. "unreadable" means that the first entry is cold or damaged, and may be readable later.
   */
  entries(low: Index, high: Index, bytesMax: number): readonly Entry[] | StorageError | "unreadable";
  /** A snapshot for a member that is too far behind. If unavailable, raft retries at the next heartbeat. */
  snapshot(): Snapshot | "temporarilyUnavailable";
}
