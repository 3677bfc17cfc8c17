// Election timing. etcd spreads campaigns over a whole election timeout, so that two members rarely campaign at the
// same time. With pre-vote a campaign cannot disrupt a leader, so half a timeout is enough, which shortens the time
// without a leader. A member need not wait at all when it has news: its leader is gone, or a quorum may be back. But it must
// never cut short the timeout of an etcd leader, whose leases depend on it. An election must also end when an fsync takes
// longer than the timeout (decision 030).
import type { MemberId } from "../../base/brand.ts";
import type { Config } from "../../core/raft/config.ts";
import { isTransferRequest } from "../../core/raft/election.ts";
import { type Message, MessageType, NONE } from "../../core/raft/message.ts";
import { StateType } from "../../core/raft/raft.ts";
import type { RawNode } from "../../core/raft/raw-node.ts";
import type { Clock } from "../../ports/clock.ts";
import { isFromLeader } from "./history-guard.ts";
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
/** The first early campaign can fail because another member has not had the same news yet. */
const EARLY_CAMPAIGNS = 2;
/** In this many ticks, a working leader sends a heartbeat, and a pre-candidate becomes a candidate. */
const PAUSE_TICKS = 2;
/** The term of a new cluster's first entries. Its members start one after another, and the first two should not hurry. */
const BOOTSTRAP_TERM = 1;
/** etcd shortens the first timeout after a start once this many peers have connected (adjustTicks in server.go, 3.7). */
const PEERS_FOR_TICK_ADVANCE = 2;

export type ElectionTiming = {
  readonly clock: Pick<Clock, "now">;
  readonly electionTicks: number;
  readonly heartbeatMillis: number;
  readonly preVote: boolean;
  /** Whether a restarted member campaigns as soon as two others have connected. */
  readonly initialTickAdvance?: boolean;
  readonly random: (bound: number) => number;
};
export type OwnDisk = Pick<LogThread, "isStoringVote">;

/** Keeps a member from starting or supporting a new election while the votes of the last one wait for a disk. */
export class ElectionTimer {
  readonly #node: RawNode;
  readonly #disk: OwnDisk;
  readonly #timing: ElectionTiming;
  /** How many of this member's campaigns without pre-vote were answered since there was a leader, and the last one's term. */
  #campaigns = 0;
  #answeredTerm = 0;
  #skipped = 0;
  #transferredAt = Number.NEGATIVE_INFINITY;
  /** The campaigns that begin before the election timeout, unless this member finds a leader or votes in a later term. */
  #early: { readonly term: number; campaigns: number; ticks: number } | undefined;
  #hasHadLeader = false;
  /** The members that have connected before this process has had a leader. */
  readonly #connected = new Set<MemberId>();
  /** The latest term whose leader has sent a log summary, which only Cairn does. */
  #cairnTerm = 0;
  /**
   * What is left of the election timeout since the last message of an etcd leader. That renews leases for up to two
   * timeouts without a quorum, and its successor adds only one to each lease. A Cairn leader stops within one.
   * The leader before a restart may have run etcd too.
   */
  #etcdTicks: number;

  constructor(node: RawNode, disk: OwnDisk, timing: ElectionTiming) {
    this.#node = node;
    this.#disk = disk;
    this.#timing = timing;
    this.#etcdTicks = timing.electionTicks;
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
    const asksForVote = type === MessageType.MsgPreVote || type === MessageType.MsgVote;
    if (asksForVote && term > this.#node.term) this.#voteRequested(message.from);
    if (isFromLeader(message) && term >= this.#node.term) this.#leaderKnown(this.#isLedByCairn(message));
    else if (this.#node.state === StateType.Leader) {
      this.#leaderKnown(true);
      // A member that has raised its term in vain ends this leadership, and the others would go on waiting for this leader.
      if (type === MessageType.MsgAppResp && term > this.#node.term) this.#campaignEarly(1);
    }
    // An etcd candidate never backs off, so it would restart a slower timer forever, even if it cannot win.
    const isEtcdCandidate = type === MessageType.MsgVote && message.logSummary.length === 0;
    if (this.#node.lead !== NONE || isEtcdCandidate) this.#campaigns = 0;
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

  #isLedByCairn({ term, logSummary }: Message): boolean {
    if (logSummary.length > 0) this.#cairnTerm = term;
    return term === this.#cairnTerm;
  }

  #leaderKnown(runsCairn: boolean): void {
    this.#hasHadLeader = true;
    this.#etcdTicks = runsCairn ? 0 : this.#timing.electionTicks;
    this.#early = undefined;
  }

  #voteRequested(from: MemberId): void {
    // Only a leader that has stepped down or restarted asks for the next term. Its last appends may arrive between its two requests.
    if (from === this.#node.lead) this.#node.forgetLeader();
    // Two candidates would split the vote.
    if (this.#early !== undefined) this.#early.ticks = Math.max(this.#early.ticks, PAUSE_TICKS);
  }

  /** Call when a member has connected, because the next campaign may find a quorum that the earlier ones lacked. */
  connected(id: MemberId): void {
    this.#campaigns = 0;
    if (!this.#hasHadLeader) {
      if (this.#timing.initialTickAdvance !== true) return;
      if (this.#connected.add(id).size >= PEERS_FOR_TICK_ADVANCE) this.#etcdTicks = 0;
    }
    const { lead, state } = this.#node;
    if (lead === NONE && state !== StateType.Candidate) this.#campaignEarly(PAUSE_TICKS);
  }

  /** Call when a member seems to have exited. A wrong report costs no election, unless a quorum gets it. */
  exited(id: MemberId): void {
    if (id !== this.#node.lead || !this.#timing.preVote || this.#etcdTicks > 0) return;
    this.#node.forgetLeader();
    this.#campaignEarly(1);
  }

  #campaignEarly(ticks: number): void {
    const { term } = this.#node;
    if (!this.#timing.preVote || this.#etcdTicks > 0 || term <= BOOTSTRAP_TERM) return;
    const drawn = ticks + this.#timing.random(2);
    const planned = this.#early?.term === term ? this.#early.ticks : drawn;
    this.#early = { term, campaigns: EARLY_CAMPAIGNS, ticks: Math.min(planned, drawn) };
  }

  /** Advances the clock of a member that is neither the leader nor the only voter. */
  tick(): void {
    const node = this.#node;
    if (this.#etcdTicks > 0) this.#etcdTicks--;
    if (node.lead === NONE && (this.#disk.isStoringVote || ++this.#skipped < this.#slowdown)) {
      node.log.retryUnreadable();
      return;
    }
    this.#skipped = 0;
    node.tick();
    this.#tickEarly();
  }

  #tickEarly(): void {
    const [node, early] = [this.#node, this.#early];
    if (early === undefined) return;
    const hasVotedSince = node.term > early.term && node.status().hardState.vote !== NONE;
    if (node.lead !== NONE || hasVotedSince || early.campaigns === 0) this.#early = undefined;
    else if (--early.ticks === 0) {
      node.campaignEarly();
      early.campaigns--;
      early.ticks = PAUSE_TICKS + this.#timing.random(2);
    }
  }

  /**
   * Without a leader, only one in this many ticks counts. Without pre-vote, every campaign ends the election before it. So a
   * candidate that fails repeatedly must leave time for slow votes, and for a member that can win.
   */
  get #slowdown(): number {
    return Math.min(Math.max(1, this.#campaigns), SLOWDOWN_MAX);
  }
}
