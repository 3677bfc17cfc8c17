// Distinguishes the replicas of this database from those of a copy of it. A copy has the same cluster id, names and
// addresses, and even the same system identifier. So each process adds a random mark to its own database, and a peer is
// admitted only if this replica has found the peer's mark in its database.
import type { MemberId } from "../../base/brand.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { MARKS_MAX } from "../../ports/journal.ts";
import type { Logger } from "../../ports/logger.ts";
import type { LineageCheck } from "../network/transport.ts";

/** One read is not enough: it may come from a former primary, or before a lost mark has been added again. */
const READS_TO_REJECT = 5;

export class Marks implements LineageCheck {
  readonly refusal =
    "the replicas do not know each other: one has just started, or uses a copy of the database";
  /** Random for each process. */
  readonly own: bigint;
  /** Whether the database had this process's mark at the last read. */
  isStored = false;
  /** True while this replica cannot read the database, and so can neither check marks nor restore its own. */
  isBlind = false;
  /** The most urgent reason to read the marks again: a mark that was never seen before, or one that is still unknown. */
  wanted: "new" | "again" | undefined;
  readonly #logger: Logger;
  #wasStored = false;
  #stored: ReadonlySet<bigint> = new Set();
  /** A failover may lose the mark of a peer that is already connected. */
  readonly #admitted = new Map<MemberId, bigint>();
  /** For each unknown mark, the number of reads that did not find it. */
  readonly #unknown = new Map<bigint, number>();

  constructor(own: bigint, logger: Logger) {
    this.own = own;
    this.#logger = logger;
  }

  /** Empty until peers can find the mark, so that they do not look for it in vain. */
  get text(): string {
    return this.#wasStored ? `${this.own.toString(16)}${this.isBlind ? "?" : ""}` : "";
  }

  /**
   * Every message carries its sender's mark, so single messages may pass until a mark is rejected, and always from a blind
   * replica. A stream needs a known mark, because it replaces the stream of the replica with the same name.
   */
  admits(id: MemberId, text: string, isStream: boolean): boolean {
    const [, digits, blind] = /^([0-9a-f]{1,16})(\?)?$/.exec(text) ?? [];
    if (digits === undefined) return false;
    const mark = BigInt(`0x${digits}`);
    return this.knows(id, mark) || (!isStream && (blind !== undefined || !this.isRejected(mark)));
  }

  /** The mark of the process that was last admitted as that replica, or 0. */
  of(id: MemberId): bigint {
    return this.#admitted.get(id) ?? 0n;
  }

  /** True if several reads have not found the mark. */
  isRejected(mark: bigint): boolean {
    return (this.#unknown.get(mark) ?? 0) >= READS_TO_REJECT;
  }

  knows(id: MemberId, mark: bigint): boolean {
    if (this.#admitted.get(id) === mark) return true;
    if (this.#stored.has(mark)) {
      setBounded(this.#admitted, id, mark);
      return true;
    }
    const reads = this.#unknown.get(mark);
    if (reads === undefined) setBounded(this.#unknown, mark, 0);
    else if (reads === READS_TO_REJECT) {
      this.#unknown.set(mark, reads + 1);
      this.#logger.warn("ignoring a replica that uses another database, such as a copy of this one", {
        "replica-id": hexId(id),
      });
    }
    this.wanted = reads === undefined ? "new" : (this.wanted ?? "again");
    return false;
  }

  /** Takes the marks that a read has returned. */
  found(marks: readonly bigint[]): void {
    this.#stored = new Set(marks);
    this.isStored = this.#stored.has(this.own);
    this.#wasStored ||= this.isStored;
    for (const [mark, reads] of this.#unknown)
      if (this.#stored.has(mark)) this.#unknown.delete(mark);
      else if (reads < READS_TO_REJECT) this.#unknown.set(mark, reads + 1);
  }
}

function setBounded<K, V>(map: Map<K, V>, key: K, value: V): void {
  map.set(key, value);
  if (map.size > MARKS_MAX) map.delete(map.keys().next().value!);
}
