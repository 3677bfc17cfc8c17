// Drops a membership change whose check another change has overtaken. Two removals can each be safe alone, and end the quorum
// together. Raft refuses the second one only while the first is pending, and a follower learns of the first later than that.
import { type Entry, EntryType } from "../../core/raft/message.ts";
import type { Logger } from "../../ports/logger.ts";

export class OutdatedChanges {
  readonly #logger: Logger;
  #lastChange = 0;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  applied(entries: readonly Entry[]): void {
    this.#lastChange = entries.findLast(isChange)?.index ?? this.#lastChange;
  }

  /** Returns the proposals that raft may take. The index of a proposed change is that of its check, or 0 if it had none. */
  filter(proposals: readonly Entry[]): readonly Entry[] {
    if (!proposals.some(this.#isOutdated)) return proposals;
    this.#logger.warn("dropping a membership change, because another one was applied after its check", {
      advice: "its request will time out; list the members, and repeat it if it is still needed",
    });
    return proposals.filter((entry) => !this.#isOutdated(entry));
  }

  readonly #isOutdated = (entry: Entry): boolean =>
    isChange(entry) && entry.index > 0 && entry.index < this.#lastChange;
}

function isChange({ type }: Entry): boolean {
  return type !== EntryType.Normal;
}
