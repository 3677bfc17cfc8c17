// Lets a follower commit an entry without waiting for its leader to count the acknowledgement (decision 009). If the two
// form a quorum, and the leader announces what it has flushed, the follower can do that count itself. So a follower's commit
// index can be above its leader's.
import type { MemberId } from "../../base/brand.ts";
import type { LogEnd } from "./lost-log.ts";
import { type Message, NONE } from "./message.ts";
import { isQuorum } from "./quorum/joint.ts";
import type { RaftLog } from "./raft-log.ts";
import { type Progress, ProgressState } from "./tracker/progress.ts";
import type { ProgressTracker } from "./tracker/tracker.ts";

/** Decides where the rule applies. Raft's safety depends on none of the answers. */
export type EarlyCommitPolicy = {
  /** Whether this follower wants announcements. */
  isOffered(): boolean;
  /** Whether this leader would save that member a noticeable round trip. */
  isDistant(id: MemberId): boolean;
  /** Whether the leader must be the first to commit an entry with this data. */
  needsLeader?(data: Uint8Array): boolean;
};

/** The part of a node's state that the rule uses. */
type Raft = {
  readonly id: MemberId;
  readonly term: number;
  readonly termStart: number;
  readonly pendingConfIndex: number;
  readonly log: RaftLog;
  readonly tracker: ProgressTracker;
  readonly lostLog: () => LogEnd | undefined;
};

/** A later form of the rule would be offered with another number. */
const VERSION = 1;

export type Announcements = Readonly<Pick<EarlyCommit, "announced">>;

/** The rule's state in one term. None of it needs to survive a restart. */
export class EarlyCommit {
  readonly #raft: Raft;
  readonly #policy: EarlyCommitPolicy | undefined;
  /** On a leader, what it has announced to each member that offers the rule. */
  readonly #offers = new Map<MemberId, number>();
  #announced = 0;
  /** On a leader, the last entry that it must commit itself. */
  #reserved = 0;
  /** On a follower, the highest announcement that it has received. */
  #leaderFlushed = 0;
  /** On a follower, the last entry of this term that it has flushed. Its log matches the leader's up to there. */
  #flushed = 0;

  constructor(raft: Raft, policy: EarlyCommitPolicy | undefined) {
    this.#raft = raft;
    this.#policy = policy;
  }

  /** The highest index that this member has announced as this term's leader. A client may have seen it, so reads must cover it. */
  get announced(): number {
    return this.#announced;
  }

  termChanged(): void {
    this.#offers.clear();
    this.#announced = 0;
    this.#reserved = 0;
    this.#leaderFlushed = 0;
    this.#flushed = 0;
  }

  /** The `earlyCommitVersion` of a heartbeat response. */
  offer(): number {
    return this.#raft.lostLog() === undefined && this.#policy?.isOffered() === true ? VERSION : 0;
  }

  offerReceived({ from, earlyCommitVersion }: Message): void {
    if (earlyCommitVersion !== VERSION) this.#offers.delete(from);
    else if (!this.#offers.has(from)) this.#offers.set(from, 0);
  }

  appended(index: number, data: Uint8Array): void {
    if (this.#policy?.needsLeader?.(data) === true) this.#reserved = index;
  }

  /** The index that the leader may now announce to the member; 0 if there is none. */
  due(to: Progress): number {
    const before = this.#offers.get(to.id);
    if (before === undefined || this.#policy?.isDistant(to.id) !== true) return 0;
    const { id, log, tracker, termStart, pendingConfIndex } = this.#raft;
    const flushed = tracker.progress.get(id)?.match ?? 0;
    if (flushed <= Math.max(before, log.committed) || to.state !== ProgressState.Replicate) return 0;
    // Every later entry is of this term (Raft, section 5.4.2), and the quorum is the one that the leader would count.
    if (log.committed < termStart || log.applied < pendingConfIndex) return 0;
    // A voter without the rule would trail the other follower by a round trip, which its clients could notice.
    const isShared = tracker.members.every(
      (each) => each.id === id || each.isLearner || this.#offers.has(each.id),
    );
    return isShared && log.committed >= this.#reserved && formsQuorumWith(this.#raft, to.id) ? flushed : 0;
  }

  /** The `leaderFlushed` of a MsgApp that the leader is about to send. */
  announce(to: Progress): number {
    const index = this.due(to);
    if (index === 0) return 0;
    this.#offers.set(to.id, index);
    this.#announced = index;
    return index;
  }

  /** Whether the member needs no notice of the leader's commit index. A heartbeat makes up for a lost announcement. */
  knowsCommit({ id, match }: Progress): boolean {
    return Math.min(this.#offers.get(id) ?? 0, match) >= this.#raft.log.committed;
  }

  announcementReceived({ leaderFlushed }: Message): void {
    this.#leaderFlushed = Math.max(this.#leaderFlushed, leaderFlushed);
    this.#commit();
  }

  /** Call when a write that began in this term is durable, which is also when the follower acknowledges it. */
  entriesFlushed({ index, logTerm }: Message): void {
    if (logTerm === this.#raft.term) this.#flushed = index;
    this.#commit();
  }

  #commit(): void {
    const { log, lostLog } = this.#raft;
    if (lostLog() === undefined) log.commitTo(Math.min(this.#leaderFlushed, this.#flushed));
  }
}

/** Whether this member and one other are a quorum, as any two of three voters are. */
export function formsQuorumWith({ id, tracker }: Raft, other: MemberId): boolean {
  return (
    other !== NONE && other !== id && isQuorum(tracker.config.voters, (each) => each === id || each === other)
  );
}
