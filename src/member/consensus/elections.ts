// Election timing. etcd spreads campaigns over a whole election timeout, so that two members rarely campaign at the
// same time. With pre-vote a campaign cannot disrupt a leader, so half a timeout is enough, which shortens the time
// without a leader. An election must also end when an fsync takes longer than the timeout (decision 030).
import type { Config } from "../../core/raft/config.ts";
import { isTransferRequest } from "../../core/raft/election.ts";
import { type Message, MessageType, NONE } from "../../core/raft/message.ts";
import type { RawNode } from "../../core/raft/raw-node.ts";
import type { Clock } from "../../ports/clock.ts";
import type { LogThread } from "./log-thread.ts";

type Elections = Pick<Config, "electionTick" | "heartbeatTick" | "electionDelay" | "checkQuorum" | "preVote">;

/** One tick is one heartbeat interval. */
export function elections(electionTicks: number, preVote: boolean): Elections {
  const common = { electionTick: electionTicks, heartbeatTick: 1, checkQuorum: true, preVote };
  if (!preVote) return common;
  // Wait one tick longer than the timeout. Otherwise members whose ticks are slightly later would still trust the
  // leader and reject the candidate, which would then have to wait for another election timeout.
  return { ...common, electionDelay: { from: 1, below: 1 + Math.max(1, Math.ceil(electionTicks / 2)) } };
}

/** Votes that take longer than this many election timeouts would let no request finish either. */
const SLOWDOWN_MAX = 8;

type Timing = {
  readonly clock: Pick<Clock, "now">;
  readonly electionTicks: number;
  readonly heartbeatMillis: number;
  readonly preVote: boolean;
};
type OwnDisk = Pick<LogThread, "isStoringVote">;

/** Keeps a member from starting or supporting a new election while the votes of the last one wait for a disk. */
export class ElectionTimer {
  readonly #node: RawNode;
  readonly #disk: OwnDisk;
  readonly #timing: Timing;
  /** How many of this member's campaigns without pre-vote were answered since there was a leader, and the last one's term. */
  #campaigns = 0;
  #answeredTerm = 0;
  #skipped = 0;
  #transferredAt = Number.NEGATIVE_INFINITY;

  constructor(node: RawNode, disk: OwnDisk, timing: Timing) {
    this.#node = node;
    this.#disk = disk;
    this.#timing = timing;
  }

  /** True while a missing leader only means that the target of a transfer is collecting its votes. */
  get isTransferUnderWay(): boolean {
    const { clock, electionTicks, heartbeatMillis } = this.#timing;
    return clock.now() - this.#transferredAt < electionTicks * heartbeatMillis;
  }

  /** Call before raft handles `message`. Returns false if it must be dropped. */
  admits(message: Message): boolean {
    const { type, term } = message;
    const isTransfer =
      type === MessageType.MsgTimeoutNow || (type === MessageType.MsgVote && isTransferRequest(message));
    if (isTransfer && term >= this.#node.term) this.transferBegun();
    if (this.#node.lead !== NONE) this.endBackoff();
    else if (type === MessageType.MsgVoteResp && term > this.#answeredTerm && !this.#timing.preVote) {
      this.#answeredTerm = term;
      this.#campaigns++;
    }
    // The response would leave together with the vote, and depose the leader that this vote elects.
    return type !== MessageType.MsgPreVote || !this.#disk.isStoringVote;
  }

  transferBegun(): void {
    this.#transferredAt = this.#timing.clock.now();
  }

  /** Call when a member has connected, because the next campaign may find a quorum that the earlier ones lacked. */
  endBackoff(): void {
    this.#campaigns = 0;
  }

  /** Advances the clock of a member that is neither the leader nor the only voter. */
  tick(): void {
    const node = this.#node;
    if (node.lead === NONE && (this.#disk.isStoringVote || ++this.#skipped < this.#slowdown)) {
      node.log.retryUnreadable();
      return;
    }
    this.#skipped = 0;
    node.tick();
  }

  /**
   * Without a leader, only one in this many ticks counts. Without pre-vote, every campaign ends the election before it. So a
   * candidate that fails repeatedly must leave time for slow votes, and for a member that can win.
   */
  get #slowdown(): number {
    return Math.min(Math.max(1, this.#campaigns), SLOWDOWN_MAX);
  }
}
