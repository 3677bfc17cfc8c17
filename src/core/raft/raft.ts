// The state of one raft node, without behaviour: the algorithm is implemented by functions in the neighbouring files.
// Only RawNode owns an instance; code outside src/core/raft never accesses it.
import type { MemberId } from "../../base/brand.ts";
import { type Config, orNoLimit, ReadOnlyOption } from "./config.ts";
import { EarlyCommit } from "./early-commit.ts";
import type { RaftLogger } from "./errors.ts";
import type { LogEnd } from "./lost-log.ts";
import { type HardState, type Message, NONE, newHardState } from "./message.ts";
import { RaftLog } from "./raft-log.ts";
import { ReadQueue, type ReadState } from "./read-queue.ts";
import { ProgressTracker } from "./tracker/tracker.ts";

export const StateType = { Follower: 0, Candidate: 1, Leader: 2, PreCandidate: 3 } as const;
export type StateType = (typeof StateType)[keyof typeof StateType];

const STATE_NAMES = ["StateFollower", "StateCandidate", "StateLeader", "StatePreCandidate"] as const;

export function describeState(state: StateType): string {
  return STATE_NAMES[state];
}

/** State that does not need to survive a restart. */
export type SoftState = { readonly lead: MemberId; readonly state: StateType };

export class Raft {
  readonly id: MemberId;
  /** The id in hex, as in log lines. */
  readonly name: string;
  readonly logger: RaftLogger;
  readonly random: (bound: number) => number;

  term = 0;
  vote: MemberId = NONE;
  state: StateType = StateType.Follower;
  lead: MemberId = NONE;
  readonly lostLog: () => LogEnd | undefined;
  readonly avoidsLeadership: () => boolean;
  readonly log: RaftLog;
  readonly tracker: ProgressTracker;
  readonly earlyCommit: EarlyCommit;

  /** Messages to other members that may be sent immediately. */
  messages: Message[] = [];
  /**
   * Votes and acknowledgements, addressed to other members or to this member. They may be sent only after all currently
   * unstable state has been stored.
   */
  messagesAfterAppend: Message[] = [];
  readStates: ReadState[] = [];
  reads: ReadQueue;
  /** On a leader, the index of its first entry in this term. */
  termStart = 0;
  /** On a follower, the last index that is known to match the log of this term's leader, whether it is stored or not. */
  received = 0;

  /**
   * Ticks since the leader was last heard from (follower), since the last election timeout (leader), or since the
   * campaign began (candidate).
   */
  electionElapsed = 0;
  heartbeatElapsed = 0;
  /** Ticks since this member last was the leader or heard from one. */
  leaderlessTicks = 0;
  /** The next campaign begins at this electionElapsed. See also retryElectionSoon(). */
  randomizedElectionTimeout = 0;

  /** Target of the leadership transfer in progress (thesis 3.10), or NONE. */
  leadTransferee: MemberId = NONE;
  /**
   * A membership change may be proposed only when this index is applied, so that at most one is in progress.
   */
  pendingConfIndex = 0;
  /** On a leader, the payload bytes of this term's entries that are not applied yet. */
  uncommittedSize = 0;

  readonly electionTimeout: number;
  readonly electionDelay: { readonly from: number; readonly below: number };
  /**
   * If true, a candidate whose vote request is rejected retries after electionDelay, without waiting for an election
   * timeout. See Config.
   */
  readonly retriesSplitElectionSoon: boolean;
  readonly heartbeatTimeout: number;
  readonly messageBytesMax: number;
  readonly uncommittedBytesMax: number;
  readonly checkQuorum: boolean;
  readonly preVote: boolean;
  readonly readOnlyOption: ReadOnlyOption;
  readonly readIndexCountsAsAck: boolean;
  readonly disableConfChangeValidation: boolean;
  readonly stepDownOnRemoval: boolean;

  constructor(config: Config) {
    this.id = config.id;
    this.name = config.id.toString(16);
    this.logger = config.logger;
    this.reads = new ReadQueue(config.id);
    this.lostLog = config.lostLog ?? (() => undefined);
    this.avoidsLeadership = config.avoidsLeadership ?? (() => false);
    this.random = config.random;
    this.log = new RaftLog(
      config.storage,
      config.logger,
      config.maxCommittedSizePerReady === undefined || config.maxCommittedSizePerReady === 0
        ? config.maxSizePerMsg
        : config.maxCommittedSizePerReady,
      () => (this.lostLog() === undefined ? (config.aheadBytesMax?.() ?? 0) : 0),
      config.maxRecentBytes,
    );
    this.tracker = new ProgressTracker(config.maxInflightMsgs, orNoLimit(config.maxInflightBytes));
    this.earlyCommit = new EarlyCommit(this, config.earlyCommit);
    this.electionTimeout = config.electionTick;
    this.electionDelay = config.electionDelay ?? { from: 0, below: config.electionTick };
    this.retriesSplitElectionSoon = config.electionDelay !== undefined;
    this.heartbeatTimeout = config.heartbeatTick;
    this.messageBytesMax = config.maxSizePerMsg;
    this.uncommittedBytesMax = orNoLimit(config.maxUncommittedEntriesSize);
    this.checkQuorum = config.checkQuorum ?? false;
    this.preVote = config.preVote ?? false;
    this.readOnlyOption = config.readOnlyOption ?? ReadOnlyOption.Safe;
    this.readIndexCountsAsAck = config.readIndexCountsAsAck ?? false;
    this.disableConfChangeValidation = config.disableConfChangeValidation ?? false;
    this.stepDownOnRemoval = config.stepDownOnRemoval ?? false;
  }

  softState(): SoftState {
    return { lead: this.lead, state: this.state };
  }

  hardState(): HardState {
    return newHardState(this.term, this.vote, this.log.committed);
  }

  /** The end of the log as election log lines show it: "[logterm: 1, index: 4]". */
  describeLastEntry(): string {
    return `[logterm: ${this.log.lastTerm()}, index: ${this.log.lastIndex()}]`;
  }
}
