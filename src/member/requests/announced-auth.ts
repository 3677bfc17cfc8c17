// A write carries the auth revision of the member that proposes it, and fails if that revision is old. So a leader must not
// propose while a follower may have acknowledged a change of users or roles that the leader has not applied (decision 384).
import type { Index } from "../../base/brand.ts";
import { ColdDataError } from "../../base/cold-data.ts";
import type { Entry } from "../../core/raft/message.ts";
import { CorruptionError } from "../../storage/log/errors.ts";
import type { Replica } from "../replica.ts";

type Parts = Pick<Replica, "engine" | "log" | "applyContext" | "options">;

/** An entry for keys, leases or alarms starts with a tag of one byte. All auth requests have longer tags. */
const LONG_TAG = 0x80;
const READ_BYTES = 1 << 20;

export class AnnouncedAuth {
  readonly #replica: Parts;
  #seen = { term: 0, index: 0, changeIndex: 0 };

  constructor(replica: Parts) {
    this.#replica = replica;
  }

  /** Whether an entry that is announced but not applied may be an auth request. Looks at each entry once. */
  mayChange(): boolean {
    const { engine, applyContext, options } = this.#replica;
    // Only a client with a certificate needs no login between enabling authentication and its first write.
    if (!applyContext.access.enabled && !options.authentication.byCertificate) return false;
    const { term, appliedIndex, announcedIndex = 0 } = engine;
    if (this.#seen.term !== term) this.#seen = { term, index: 0, changeIndex: 0 };
    const seen = this.#seen;
    seen.index = Math.max(seen.index, appliedIndex);
    while (seen.index < announcedIndex) {
      const entries = this.#read(seen.index + 1, announcedIndex + 1);
      if (typeof entries === "string") return true;
      for (const { index, data } of entries) if ((data[0] ?? 0) >= LONG_TAG) seen.changeIndex = index;
      seen.index += entries.length;
    }
    return seen.changeIndex > appliedIndex;
  }

  #read(low: number, high: number): readonly Entry[] | string {
    try {
      return this.#replica.log.raft.entries(low as Index, high as Index, READ_BYTES);
    } catch (error) {
      if (error instanceof ColdDataError || error instanceof CorruptionError) return "unreadable";
      throw error;
    }
  }
}
