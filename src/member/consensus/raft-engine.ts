// The Raft engine, on top of Cairn's log. It first sends messages to other members, then stages and syncs entries
// (log-thread.ts), then applies committed entries, even if only other members have them on disk yet. The proposals of one
// turn share one message per follower and one fsync.

import { assert } from "../../base/assert.ts";
import { type EncodedRequest, type Index, type MemberId, memberId } from "../../base/brand.ts";
import { Code, type EtcdError, errors, etcdError } from "../../base/errors.ts";
import type { OnLimit } from "../../base/limits.ts";
import type { ConfChange, ConfChangeV2 } from "../../core/raft/conf-change.ts";
import type { Announcements } from "../../core/raft/early-commit.ts";
import type { LogEnd } from "../../core/raft/lost-log.ts";
import {
  type ConfState,
  EMPTY_CONF_STATE,
  EntryType,
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  type Message,
  MessageType,
  NONE,
  type Snapshot,
} from "../../core/raft/message.ts";
import { StateType } from "../../core/raft/raft.ts";
import { RawNode } from "../../core/raft/raw-node.ts";
import { describeStatus } from "../../core/raft/status.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Metronome } from "../../ports/metronome.ts";
import type { Entry, HardState, LogWriter, RaftStorage } from "../../storage/log/contract.ts";
import { confStateToBytes } from "../checkpoint/conf-state.ts";
import type { Transport } from "../network/transport.ts";
import type { Counters } from "../observe/counters.ts";
import type { Replica } from "../replica.ts";
import { writesKeys } from "../requests/request.ts";
import type { Rules } from "../rules.ts";
import type { SnapshotHandler } from "../snapshot/handler.ts";
import { Acknowledgements } from "./acknowledgements.ts";
import { ApplyQueue } from "./apply-queue.ts";
import { ElectionTimer, type ElectionTiming, elections } from "./elections.ts";
import type {
  ApplyControl,
  ApplyState,
  Engine,
  EngineEvents,
  MemberProgress,
  MemoryPressure,
  RaftState,
  ReplicationLag,
  Withdrawal,
} from "./engine.ts";
import { HistoryGuard, type HistoryGuardOptions } from "./history-guard.ts";
import { Inbox } from "./inbox.ts";
import { LeaderLog } from "./leader-log.ts";
import { type FlushGate, LogThread, type VoteStore } from "./log-thread.ts";
import { OutdatedChanges } from "./outdated-changes.ts";
import { removes } from "./own-removal.ts";
import { ProposalBatch } from "./proposal-batch.ts";
import { ReadRounds } from "./read-rounds.ts";
import { RepeatedProbes } from "./repeated-probes.ts";
import type { ReplacedRaftParts } from "./replaced-parts.ts";
import { Responses } from "./responses.ts";
import { StaleProgress } from "./stale-progress.ts";
import { Ticker, type TickerOptions, type Ticks } from "./ticker.ts";

/** The maximum size of the entries in one MsgApp and in one apply batch. */
const BATCH_BYTES_MAX = 1 << 20;
const APPLY_BYTES_MAX = 64 << 10;
const INFLIGHT_MESSAGES_MAX = 512;
/** Half of a stream's queue, whose overflow would make raft send everything in flight again. */
const INFLIGHT_BYTES_MAX = 32 << 20;
/** The messages in flight to each follower are copies, so a small leader gives each only this share of its limit. */
const INFLIGHT_SHARE = 1 / 4;

export type RaftEngineOptions = ElectionTiming & {
  readonly id: MemberId;
  readonly storage: RaftStorage;
  readonly writer: LogWriter;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Read from the log; undefined on the first start. */
  readonly hardState: HardState | undefined;
  readonly confState: ConfState;
  readonly applied: Index;
  readonly votes?: VoteStore;
  readonly gate?: FlushGate;
  readonly memory: MemoryPressure;
  readonly conditions: Replica["conditions"];
  readonly counters: Counters;
  /** The best target of a leadership transfer; undefined if no voter is connected. */
  readonly successor: () => MemberId | undefined;
  /** See MemoryLimits. Raft keeps the value that it has at the start. */
  readonly entryBytesMax: () => number;
  /** See raft's Config. */
  readonly aheadBytesMax: () => number;
  /** Set during a rebuild: raft's Config.lostLog, and the voters at the time of the loss. */
  readonly lost?:
    | { readonly end: () => LogEnd | undefined; readonly voters: readonly MemberId[] }
    | undefined;
  readonly history: HistoryGuardOptions;
  readonly earlyCommit: boolean;
  readonly rules: Rules;
  readonly replaced?: ReplacedRaftParts | undefined;
  /** The timeout for reads that get no read index and for proposals that find no leader. */
  readonly requestTimeoutMillis: number;
  /** Returns an id that is unique among the members of the cluster. */
  readonly nextId: () => bigint;
  /** See Ticker. */
  readonly onPaused: (millis: number) => void;
  /** Reports the duration of a log sync in milliseconds: in total, and for the writes alone. */
  readonly onFlushed: (millis: number, writtenMillis: number) => void;
};

/** etcd returns this raft error message to clients unchanged. */
const DROPPED = etcdError(Code.Unknown, "raft proposal dropped");

export class RaftEngine implements Engine, RaftState {
  readonly raft: RaftState = this;
  readonly inbox: Inbox;
  readonly #applying: ApplyQueue;
  readonly #node: RawNode;
  readonly #options: RaftEngineOptions;
  readonly #events: EngineEvents;
  readonly #log: LogThread;
  readonly #reads: ReadRounds;
  readonly #proposals: ProposalBatch;
  readonly #outdated: OutdatedChanges;
  readonly #acknowledgements: Acknowledgements;
  readonly #probes = new RepeatedProbes();
  readonly #leaderLog: LeaderLog;
  readonly #ticker: Ticks;
  readonly #electionTimer: ElectionTimer;
  readonly #responses: Responses;
  readonly #history: HistoryGuard;
  readonly #staleProgress: StaleProgress | undefined;
  #transport: Transport | undefined;
  #snapshots: SnapshotHandler | undefined;
  #confState: ConfState;
  #scheduled = false;
  #working = false;
  #stopped = false;
  /**
   * The term in which this member, as the leader, has applied an entry of that same term. Local reads are linearizable
   * during this term.
   */
  #readableTerm = 0;
  /** Messages to other members that are not sent yet. */
  #outgoing: Message[] = [];
  /** True once this leader has tried to hand over before its own removal. */
  #hasOfferedLeadership = false;
  readonly #run = (): void => this.#work({ isDue: true });

  constructor(options: RaftEngineOptions, events: EngineEvents) {
    this.#options = options;
    this.#events = events;
    this.#confState = options.confState;
    const { storage, hardState, confState, clock, counters, conditions, rules, replaced } = options;
    const onLimit: OnLimit = (limit) => counters.onLimit(limit);
    this.#applying = new ApplyQueue(options, {
      log: () => this.#node.log,
      apply: (entries, until, control) => this.#apply(entries, until, control),
      applied: (entries) => this.#applied(entries),
      deliver: (responses) => this.#deliver(responses),
      wake: () => this.#wake(),
      // The response makes the leader send the entries that a member lacks.
      entriesRead: () => this.#node.beat(),
    });
    this.#log = new LogThread({
      writer: options.writer,
      votes: options.votes,
      gate: options.gate,
      clock,
      runningMillis: () => this.#ticker.runningMillis,
      isAlone: () => this.#isSoleVoter && this.#confState.learners.length === 0,
      deliver: (responses) => this.#deliver(responses),
      install: (snapshot, done) => this.#install(snapshot, done),
      onDone: () => {
        this.inbox.flushed();
        this.#work();
      },
      onFlushed: options.onFlushed,
    });
    this.#reads = new ReadRounds({
      clock,
      logger: options.logger,
      nextId: options.nextId,
      timeoutMillis: options.requestTimeoutMillis,
      ask: (context) => {
        if (this.leader !== NONE) this.#node.readIndex(context);
      },
      appliedIndex: () => this.appliedIndex,
      onLimit,
      onSlow: () => counters.slowReadIndexes++,
      onFailed: () => counters.readIndexesFailed++,
    });
    conditions.changed.add(() => {
      if (conditions.refusal !== undefined) this.#reads.failAll(conditions.refusal);
    });
    this.#leaderLog = new LeaderLog(options.id, options.logger);
    const ticking: TickerOptions = {
      clock,
      logger: options.logger,
      heartbeatMillis: options.heartbeatMillis,
      electionTicks: options.electionTicks,
      isLeader: () => this.isLeader,
      isSoleVoter: () => this.#isSoleVoter,
      onTick: (ticks) => this.#ticked(ticks),
      onPaused: options.onPaused,
      confirmedAt: () => this.#responses.confirmedAt,
      // etcd counts the heartbeat to each of the other members.
      onHeartbeatLate: () => {
        const { voters, learners } = this.#confState;
        counters.heartbeatsLate += voters.length + learners.length - 1;
      },
      extendElectionTimeout: (ticks) => this.#node.extendElectionTimeout(ticks),
    };
    this.#ticker = replaced?.newTicker(ticking, () => this.#log.busy) ?? new Ticker(ticking);
    this.#acknowledgements = new Acknowledgements(clock, (message) => {
      if (!this.#stopped) this.#transport?.send([message]);
    });
    this.#responses = new Responses(options.id, clock);
    this.#outdated = new OutdatedChanges(options.logger);
    const take = (proposals: readonly Entry[]): boolean => {
      const entries = rules.guardsMembershipChanges ? this.#outdated.filter(proposals) : proposals;
      return (
        entries.length === 0 || (this.#mayPropose(entries) && this.#node.proposeAll(entries) === undefined)
      );
    };
    this.#proposals = new ProposalBatch(
      clock,
      take,
      options.requestTimeoutMillis,
      onLimit,
      options.entryBytesMax,
    );
    this.#node = new RawNode({
      id: options.id,
      ...elections(options.electionTicks, options.preVote),
      storage: {
        initialState: () => ({
          hardState: hardState && { ...hardState, vote: memberId(hardState.vote) },
          confState,
        }),
        firstIndex: () => storage.firstIndex(),
        lastIndex: () => storage.lastIndex(),
        term: (index) => storage.term(index),
        entries: (low, high, bytesMax) => this.#applying.storedEntries(low, high, bytesMax),
        snapshot: () => this.#snapshots?.current() ?? "temporarilyUnavailable",
      },
      logger: options.logger,
      random: options.random,
      applied: options.applied,
      lostLog: options.lost?.end,
      avoidsLeadership: () => options.memory.isOutOfMemory,
      asyncStorageWrites: true,
      aheadBytesMax: options.aheadBytesMax,
      readIndexCountsAsAck: true,
      earlyCommit: {
        // Reads wait for an announced entry, so a follower with a slow disk must not cause announcements.
        isOffered: () => options.earlyCommit && this.#log.isPrompt,
        isDistant: (id) => options.earlyCommit && this.#responses.isDistant(id),
        // The leader renews leases from its own state, and every member checks permissions against its own.
        needsLeader: (data) => !writesKeys(data),
      },
      maxSizePerMsg: BATCH_BYTES_MAX,
      maxCommittedSizePerReady: APPLY_BYTES_MAX,
      maxUncommittedEntriesSize: options.entryBytesMax(),
      maxRecentBytes: options.entryBytesMax() / 2,
      maxInflightMsgs: INFLIGHT_MESSAGES_MAX,
      maxInflightBytes: Math.min(INFLIGHT_BYTES_MAX, INFLIGHT_SHARE * options.entryBytesMax()),
      ...replaced?.raftConfig,
    });
    this.#electionTimer =
      replaced?.newElectionTimer(this.#node, this.#log, options) ??
      new ElectionTimer(this.#node, this.#log, options);
    this.#staleProgress = options.lost && new StaleProgress(this.#node, options.lost.voters, options);
    this.#history = new HistoryGuard(options.history, this.#node, options);
    this.inbox = new Inbox({
      node: this.#node,
      history: this.#history,
      electionTimer: this.#electionTimer,
      memory: options.memory,
      entryBytesMax: options.entryBytesMax,
      onLimit,
      step: (message) => this.#step(message),
      wake: () => this.#wake(),
    });
    this.#history.restored(this.appliedIndex, this.appliedTerm);
  }

  /** Bootstraps a new cluster on its first start, by writing its members as the first entries of the log. */
  bootstrap(peers: readonly { readonly id: MemberId; readonly context: Uint8Array }[]): string | undefined {
    const problem = this.#node.bootstrap(peers);
    if (problem === undefined) this.#confState = { ...EMPTY_CONF_STATE, voters: peers.map(({ id }) => id) };
    return problem;
  }

  /** The only voter of a cluster campaigns immediately, without waiting for an election timeout. */
  start(transport: Transport, snapshots: SnapshotHandler, metronome: Metronome): void {
    this.#transport = transport;
    this.#snapshots = snapshots;
    // No client is served yet, and the initial corruption check covers only what has been applied before it.
    this.#work({ wholeBatches: true });
    if (this.#isSoleVoter) {
      this.#node.campaign();
      this.#work();
    }
    this.#ticker.start(metronome);
  }

  stop(): void {
    this.#stopped = true;
    this.inbox.close();
    this.#applying.halt();
    this.#ticker.stop();
    this.#log.stop();
    this.#reads.stop();
  }

  propose(data: EncodedRequest, withdrawal?: Withdrawal): EtcdError | undefined {
    // If this member is the only voter, it sends no messages, so batching proposals would only add overhead.
    if (this.#isSoleVoter && this.isLeader) return this.proposeAsLeader(data);
    if (this.#stopped) return errors.stopped;
    this.#proposals.add(EntryType.Normal, data, withdrawal);
    this.#wake();
    return undefined;
  }

  proposeAsLeader(data: EncodedRequest): EtcdError | undefined {
    if (this.#stopped) return errors.stopped;
    if (!this.isLeader || this.#ticker.isInDoubt || this.#node.propose(data) !== undefined) return DROPPED;
    this.#wake();
    return undefined;
  }

  proposeMemberChange(encoded: Uint8Array, checkedIndex?: number): EtcdError | undefined {
    if (this.#stopped) return errors.stopped;
    this.#proposals.add(EntryType.ConfChange, encoded, undefined, checkedIndex);
    this.#wake();
    return undefined;
  }

  /** Makes a committed membership change effective. */
  applyConfChange(change: ConfChange | ConfChangeV2): void {
    this.#confState = this.#node.applyConfChange(change);
    this.#responses.reset();
  }

  #step(message: Message): void {
    this.#probes.received(message);
    this.#acknowledgements.received(message, this.committedIndex);
    this.#staleProgress?.received(message);
    // etcd drops forwarded proposals while there is no leader, and their callers wait for the timeout. Cairn holds them
    // until there is a leader. A membership change always takes that way, which checks it.
    const mayHold = message.type === MessageType.MsgProp && this.#options.rules.holdsForwardedProposals;
    if (mayHold && !(this.#takesProposals && message.entries.every(isNormal)))
      this.#proposals.holdForwarded(message.entries, this.#options.clock.now());
    else if (this.isLeader && message.term === this.term)
      this.#node.step(this.#responses.received(message, this.#confState));
    else this.#node.step(message);
  }

  /**
   * Requests a leadership transfer from the current leader, which may be this member. Check `leader` for the result.
   */
  transferLeader(to: MemberId, catchUpMillis = 0): void {
    if (this.#stopped) return;
    const isNew = this.isLeader && this.#node.leadTransferee !== to;
    this.#node.transferLeader(to);
    if (isNew) this.#node.extendElectionTimeout(Math.floor(catchUpMillis / this.#options.heartbeatMillis));
    this.#wake();
  }

  get confState(): ConfState {
    return this.#confState;
  }

  checkpointState(): Uint8Array {
    return confStateToBytes(this.#confState);
  }

  progress(): ReadonlyMap<MemberId, MemberProgress> {
    return new Map(
      [...this.#node.status().progress].map(([id, { match, recentActive }]) => [
        id,
        { match, recentActive, arrival: this.#responses.arrivalOf(id) },
      ]),
    );
  }

  get canReadNow(): boolean {
    return this.#readableTerm === this.#node.term && this.isLeader && this.#isSoleVoter;
  }

  get hasReadyReads(): boolean {
    return this.#reads.hasReadyReads;
  }

  barrier(ready: () => void, failed: (error: EtcdError) => void): void {
    if (this.#stopped) failed(errors.stopped);
    else if (this.canReadNow) ready();
    else {
      this.#reads.add(ready, failed);
      this.#wake();
    }
  }

  get applyState(): ApplyState {
    return this.#applying.state;
  }

  get hasActiveLeader(): boolean {
    return this.#node.hasActiveLeader;
  }

  get isHandingOver(): boolean {
    return this.#electionTimer.isTransferUnderWay;
  }

  get replication(): ReplicationLag {
    const { electionTicks, heartbeatMillis, lost } = this.#options;
    return {
      flushedIndex: this.#node.log.unstable.offset - 1,
      isAtBound: this.#node.log.ahead === "at bound" && lost?.end() === undefined,
      lagMillis: this.#reads.lagMillis,
      followers: this.#responses.countRecent(this.#confState.voters, electionTicks * heartbeatMillis),
    };
  }

  get earlyCommit(): Announcements {
    return this.#node.earlyCommit;
  }

  get leader(): MemberId {
    return this.#node.lead;
  }

  get holdsProposals(): boolean {
    return !this.#takesProposals;
  }

  get isLeader(): boolean {
    return this.#node.state === StateType.Leader;
  }

  get term(): number {
    return this.#node.term;
  }

  get committedIndex(): number {
    return this.#node.log.committed;
  }

  get appliedIndex(): number {
    return this.#applying.index;
  }

  get appliedTerm(): number {
    return this.#applying.term;
  }

  /** When the log's fsync in progress started, moved forward by the pauses since then; undefined if there is none. */
  get flushingSince(): number | undefined {
    const millis = this.#log.flushingMillis;
    return millis === undefined ? undefined : this.#options.clock.now() - millis;
  }

  /** The index of the snapshot that raft has accepted but that is not stored yet; 0 if there is none. */
  get pendingSnapshotIndex(): number {
    return this.#node.log.unstable.snapshot?.metadata.index ?? 0;
  }

  /** raft's status as JSON, in etcd's form. */
  statusJson(): string {
    return describeStatus(this.#node.status());
  }

  get #isSoleVoter(): boolean {
    const { voters, votersOutgoing } = this.#confState;
    return voters.length === 1 && votersOutgoing.length === 0 && voters[0] === this.#options.id;
  }

  get #hasReady(): boolean {
    return (this.#options.rules.flushesInBackground || !this.#log.busy) && this.#node.hasReady();
  }

  /** See Ticker. */
  get isActive(): boolean {
    return this.#ticker.isActive;
  }

  #ticked(ticks: number): void {
    this.#responses.tick();
    const duty = this.#applying.tick(this.isLeader && !this.#isSoleVoter);
    if (duty === "transfer") this.#transferLeadership();
    else if (duty === "step down") this.#node.stepDown();
    if (!this.isLeader && !this.#isSoleVoter) this.#electionTimer.tick();
    else for (let tick = 0; tick < ticks; tick++) this.#node.tick();
    this.#staleProgress?.tick();
    this.#proposals.expire(this.#options.clock.now());
    this.#reads.tick();
    this.#wake();
  }

  /** Returns false if the entries must be held. A leader begins to transfer its leadership if they would remove it. */
  #mayPropose(entries: readonly Entry[]): boolean {
    if (!this.#takesProposals) return false;
    if (entries.every(isNormal) || !this.#options.rules.guardsMembershipChanges) return true;
    // A new leader turns a membership change into an empty entry until it has applied all entries of earlier terms.
    const { log } = this.#node;
    if (log.term(log.applied) !== this.term) return false;
    if (!this.isLeader || !removes(this.#options.id, entries)) return true;
    // If the transfer fails, the leader is removed all the same.
    if (!this.#hasOfferedLeadership) this.#transferLeadership();
    this.#hasOfferedLeadership = !this.#takesProposals;
    return this.#takesProposals;
  }

  #transferLeadership(): void {
    const to = this.#options.successor();
    if (to !== undefined) this.transferLeader(to);
  }

  #wake(): void {
    if (this.#scheduled || this.#stopped) return;
    this.#scheduled = true;
    this.#options.clock.endOfTurn(this.#run);
  }

  /**
   * Processes raft's Ready batches until the turn's time budget is used up. `isDue` is true for the call that #wake
   * scheduled, and clears the "scheduled" flag.
   */
  #work({ isDue = false, wholeBatches = false } = {}): void {
    if (isDue) this.#scheduled = false;
    if (this.#stopped || this.#working) return;
    this.#working = true;
    const sliceEnds = this.#applying.beginTurn();
    const { clock } = this.#options;
    // A single member serves no clients before its first linearizable read, so a blocking fsync and a long turn are
    // harmless.
    const unserved = this.#readableTerm === 0 && this.#isSoleVoter;
    const turnEnds = unserved ? Number.POSITIVE_INFINITY : sliceEnds;
    if (this.#proposals.flush(this.#takesProposals, clock.now())) this.#wake();
    if (!this.#isSoleVoter) this.#reads.begin(this.leader);
    else if (this.canReadNow) this.#reads.releaseAll();
    // On a busy host, the time can be up before the first batch.
    let needsBatch = wholeBatches;
    while (!this.#stopped && (needsBatch || clock.now() <= turnEnds) && this.#hasReady) {
      needsBatch = false;
      const ready = this.#node.ready();
      if (ready.softState !== undefined) this.#roleChanged();
      for (const state of ready.readStates) this.#reads.received(state, this.appliedIndex);
      if (this.#reads.repeatInNewTerm(this.term, this.committedIndex)) this.#wake();
      this.#dispatch(ready.messages, ready.mustSync);
      this.#applying.run(wholeBatches ? Number.POSITIVE_INFINITY : turnEnds);
      this.#log.flush(unserved);
    }
    this.#applying.run(turnEnds);
    if (this.#hasReady || this.#applying.hasWork) this.#wake();
    this.#send();
    if (!this.#log.busy) this.inbox.flushed();
    this.#working = false;
  }

  /**
   * Send to the other members first, so that they write in parallel; then write the local log, then queue committed
   * entries.
   */
  #dispatch(messages: readonly Message[], mustSync: boolean): void {
    const mayHold = (mustSync || this.#log.busy) && this.#options.rules.holdsHeartbeatResponses;
    let append: Message | undefined;
    let apply: Message | undefined;
    for (let i = 0; i < messages.length; i++) {
      const message = messages[i]!;
      assert(
        message.type !== MessageType.MsgAppResp,
        "an acknowledgement leaves only with the flush of its entries",
      );
      if (message.type === MessageType.MsgHeartbeat) this.#responses.stamp(message);
      else if (message.type === MessageType.MsgTimeoutNow) this.#electionTimer.transferBegun();
      if (message.to === LOCAL_APPEND_THREAD) append = message;
      else if (message.to === LOCAL_APPLY_THREAD) apply = message;
      else if (message.type === MessageType.MsgSnap) this.#snapshots?.send(this.#history.outgoing(message));
      else if (message.type === MessageType.MsgHeartbeatResp && this.#options.memory.isCutOff) continue;
      else if (!mayHold || !this.#probes.holds(message)) this.#outgoing.push(this.#history.outgoing(message));
    }
    this.#send();
    if (append !== undefined) {
      this.#log.append(append, mustSync);
      this.#events.appended?.(append.entries);
    }
    if (apply !== undefined) this.#applying.add(apply);
  }

  #send(): void {
    if (this.#outgoing.length === 0) return;
    const messages = this.#outgoing;
    this.#outgoing = [];
    this.#transport?.send(messages);
  }

  #deliver(responses: readonly Message[]): void {
    for (let i = 0; i < responses.length; i++) {
      const response = responses[i]!;
      if (response.to === this.#options.id) this.#node.step(response);
      else if (!this.#options.rules.mergesAcknowledgements || this.#acknowledgements.shouldSendNow(response))
        this.#outgoing.push(this.#history.outgoing(response));
      const held = this.#probes.releasedBy(response);
      if (held !== undefined) this.#outgoing.push(held);
    }
  }

  #install(snapshot: Snapshot, done: () => void): void {
    const { index, term, confState } = snapshot.metadata;
    assert(this.#snapshots !== undefined, "only a started member receives snapshots");
    this.#snapshots.install(snapshot, () => {
      // Update the applied index even if the member is stopping, because its final checkpoint includes the installed
      // state.
      this.#applying.restored(index, term);
      this.#confState = confState;
      this.#history.restored(index, term);
      if (this.#stopped) return;
      this.#events.restored();
      done();
      this.#reads.applied(index);
    });
  }

  #roleChanged(): void {
    this.#leaderLog.log(this.leader, this.term);
    this.#ticker.roleChanged();
    this.#hasOfferedLeadership = false;
    this.#responses.reset();
    // Held proposals may go to the new leader.
    this.#wake();
    this.#events.roleChanged();
    this.#reads.leaderKnown(this.leader);
  }

  /**
   * False without a leader, during a leadership transfer, and on a leader that was paused: proposals are held until there
   * is a leader that accepts them.
   */
  get #takesProposals(): boolean {
    return this.leader !== NONE && this.#node.leadTransferee === NONE && !this.#ticker.isInDoubt;
  }

  #apply(entries: readonly Entry[], until: number, control: ApplyControl): number {
    const started = this.#options.clock.now();
    const count = this.#events.committed(entries, until, control);
    this.#ticker.applied(this.#options.clock.now() - started);
    return count;
  }

  #applied(entries: readonly Entry[]): void {
    const last = entries.at(-1)!;
    this.#history.applied(entries);
    this.#outdated.applied(entries);
    if (this.isLeader && last.term === this.#node.term && this.#readableTerm !== last.term) {
      this.#readableTerm = last.term;
      this.#events.leadershipProved(true);
      // A membership change may be held.
      this.#wake();
      if (this.#isSoleVoter) this.#reads.releaseAll();
      else this.#reads.leaderKnown(this.leader);
    }
    this.#reads.applied(last.index);
  }
}

function isNormal({ type }: Entry): boolean {
  return type === EntryType.Normal;
}
