// The active configuration, the progress of each member (meaningful on the leader) and the votes of an election. A
// configuration is replaced as a whole, never modified, so that a rejected change has no effect.
import type { MemberId } from "../../../base/brand.ts";
import type { ConfState } from "../message.ts";
import {
  describeJoint,
  isJoint,
  isQuorum,
  type JointConfig,
  jointCommittedIndex,
  jointIds,
  jointVoteResult,
} from "../quorum/joint.ts";
import {
  compareIds,
  describeMajority,
  EMPTY_MAJORITY,
  type MajorityConfig,
  type VoteResult,
} from "../quorum/majority.ts";
import type { Progress, ProgressMap } from "./progress.ts";

/**
 * Invariants: no incoming or outgoing voter is in `learners`, and every member of learnersNext is an outgoing voter.
 */
export type TrackerConfig = {
  readonly voters: JointConfig;
  readonly learners: MajorityConfig;
  readonly learnersNext: MajorityConfig;
  /** If true, the leader exits the joint configuration automatically as soon as possible. */
  readonly autoLeave: boolean;
};

export const EMPTY_CONFIG: TrackerConfig = {
  voters: { incoming: EMPTY_MAJORITY, outgoing: EMPTY_MAJORITY },
  learners: EMPTY_MAJORITY,
  learnersNext: EMPTY_MAJORITY,
  autoLeave: false,
};

export function describeConfig(config: TrackerConfig): string {
  let text = `voters=${describeJoint(config.voters)}`;
  if (config.learners.length > 0) text += ` learners=${describeMajority(config.learners)}`;
  if (config.learnersNext.length > 0) text += ` learners_next=${describeMajority(config.learnersNext)}`;
  if (config.autoLeave) text += " autoleave";
  return text;
}

export type Tally = {
  readonly granted: number;
  readonly rejected: number;
  readonly result: VoteResult;
};

export class ProgressTracker {
  readonly inflightMessagesMax: number;
  readonly inflightBytesMax: number;
  config: TrackerConfig = EMPTY_CONFIG;
  progress: ProgressMap = new Map();
  /**
   * The values of the progress map, sorted by id, so that messages are sent in a stable order and loops need no map
   * lookup.
   */
  members: readonly Progress[] = [];
  #votes = new Map<MemberId, boolean>();
  /** On a pre-candidate whose election in this term has timed out, the votes of that election. */
  lateVotes: Map<MemberId, boolean> | undefined = undefined;

  constructor(inflightMessagesMax: number, inflightBytesMax: number) {
    this.inflightMessagesMax = inflightMessagesMax;
    this.inflightBytesMax = inflightBytesMax;
  }

  setConfig(config: TrackerConfig, progress: ProgressMap): void {
    this.config = config;
    this.progress = progress;
    this.members = [...progress.values()].sort((a, b) => compareIds(a.id, b.id));
  }

  confState(): ConfState {
    return {
      voters: this.config.voters.incoming,
      learners: this.config.learners,
      votersOutgoing: this.config.voters.outgoing,
      learnersNext: this.config.learnersNext,
      autoLeave: this.config.autoLeave,
    };
  }

  /** Whether there is only one voter, which then decides alone. */
  get isSingleton(): boolean {
    return this.config.voters.incoming.length === 1 && !isJoint(this.config.voters);
  }

  ackedIndex(voter: MemberId): number | undefined {
    return this.progress.get(voter)?.match;
  }

  /** The largest index that a quorum has stored. */
  committed(): number {
    return jointCommittedIndex(this.config.voters, this);
  }

  quorumActive(): boolean {
    return isQuorum(this.config.voters, (id) => this.progress.get(id)?.recentActive === true);
  }

  voterIds(): MajorityConfig {
    return jointIds(this.config.voters);
  }

  /** Begins a new round, and returns the votes of the last one. */
  resetVotes(): Map<MemberId, boolean> {
    const votes = this.#votes;
    this.#votes = new Map();
    return votes;
  }

  /** Only the first vote of each member counts. */
  recordVote(id: MemberId, granted: boolean): void {
    if (!this.#votes.has(id)) this.#votes.set(id, granted);
  }

  hasVoted(id: MemberId): boolean {
    return this.#votes.has(id);
  }

  tallyVotes(): Tally {
    const cast = this.voterIds().flatMap((id) => this.#votes.get(id) ?? []);
    const granted = cast.filter(Boolean).length;
    const rejected = cast.length - granted;
    return { granted, rejected, result: jointVoteResult(this.config.voters, this.#votes) };
  }
}
