// Requests a new term if the leader does not resend the entries that a rebuilding member has lost. etcd never lowers
// Progress.match within a term, so it never sends the lost entries again. Only a new term resets it.
import type { MemberId } from "../../base/brand.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { type Message, MessageType } from "../../core/raft/message.ts";
import type { RawNode } from "../../core/raft/raw-node.ts";
import type { Logger } from "../../ports/logger.ts";

export class StaleProgress {
  readonly #node: RawNode;
  readonly #voters: readonly MemberId[];
  readonly #options: { readonly electionTicks: number; readonly logger: Logger };
  /** Whether a heartbeat has committed a lost entry since the last tick, and in how many ticks that has happened. */
  #isStale = false;
  #staleTicks = 0;

  constructor(
    node: RawNode,
    voters: readonly MemberId[],
    options: { readonly electionTicks: number; readonly logger: Logger },
  ) {
    this.#node = node;
    this.#voters = voters;
    this.#options = options;
  }

  received({ type, term, commit }: Message): void {
    if (type !== MessageType.MsgHeartbeat || term < this.#node.term) return;
    this.#isStale = commit > this.#node.log.lastIndex();
    if (!this.#isStale) this.#staleTicks = 0;
  }

  /** Asks for a transfer to each other voter in turn, which costs clients almost nothing. Then forces an election. */
  tick(): void {
    if (!this.#isStale) return;
    this.#isStale = false;
    const node = this.#node;
    const { electionTicks, logger } = this.#options;
    // A leader gives up a transfer after one election timeout.
    const attempt = ++this.#staleTicks / (2 * electionTicks);
    if (!Number.isInteger(attempt)) return;
    const to = this.#voters.filter((id) => id !== node.id && id !== node.lead)[attempt - 1];
    logger.warn("the leader does not resend the entries that this member has lost; requesting a new term", {
      "current-leader-member-id": hexId(node.lead),
      by: to === undefined ? "election" : `leadership transfer to ${hexId(to)}`,
    });
    if (to === undefined) node.stepDown({ toNextTerm: true });
    else node.transferLeader(to);
  }
}
