// The replicated log in a database (docs/design/journal.md). The engine exchanges messages with the other replicas, follows
// the rows, and decides which call to the database is next; writer.ts has the calls of a leader. Clocks only decide when a
// takeover is tried, and how long leases are renewed without confirming leadership.

import type { MemberId } from "../../base/brand.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { EntryType, NONE } from "../../core/raft/message.ts";
import type { Timer } from "../../ports/clock.ts";
import { type Journal, JournalError, type JournalIdentity } from "../../ports/journal.ts";
import type { Metronome } from "../../ports/metronome.ts";
import type { Random } from "../../ports/random.ts";
import type { Engine, EngineEvents, EngineProblem, MemberProgress, Withdrawal } from "../consensus/engine.ts";
import { ReadRounds } from "../consensus/read-rounds.ts";
import { requestTimeoutMillis } from "../options.ts";
import type { Replica } from "../replica.ts";
import { backoffMillis } from "./backoff.ts";
import { Chain, DivergenceError, MissingRowsError } from "./chain.ts";
import { DatabaseHealth } from "./database-health.ts";
import { encodePosition, LocalLog, type Position } from "./local-log.ts";
import type { Marks } from "./marks.ts";
import {
  type Envelope,
  encodeEnvelope,
  type JournalMessage,
  type PositionReport,
  type Question,
  shortMark,
} from "./messages.ts";
import { ProposalQueue } from "./proposal-queue.ts";
import { RecentRows } from "./recent-rows.ts";
import type { Registry } from "./registry.ts";
import { isUnderRepair } from "./repair-marks.ts";
import type { Hasher, Proposal, Row } from "./row.ts";
import { BadSnapshotError } from "./snapshot-transfer.ts";
import type { JournalSnapshots } from "./snapshots.ts";
import { SplitBrainDetector, TWO_PRIMARIES } from "./split-brain.ts";
import type { JournalStatus } from "./status.ts";
import { Survey } from "./survey.ts";
import { TAKEOVER_ELECTIONS, TakeoverRule } from "./takeover.ts";
import { verify } from "./verification.ts";
import { JournalWriter } from "./writer.ts";

/** Durations, in election timeouts. */
const Elections = {
  /**
   * A leader with followers appends a row at this interval. A leader without followers reads instead, to detect whether
   * it was replaced.
   */
  Heartbeat: 0.8,
  /** Without a row from the leader for this long, a follower polls the table and holds its proposals. */
  Unheard: 1.5,
  Poll: 0.2,
  /** A follower checks its state against the database this often, even while it hears from the leader. */
  Check: 5,
  Takeover: TAKEOVER_ELECTIONS,
  /**
   * If no row is acknowledged for this long, the journal is stalled: no other replica has managed to take over either.
   */
  Stalled: 5,
  /** A peer's mark that the database lacked is looked up again this often. */
  UnknownMark: 1,
  RetryStopped: 2,
} as const;
/**
 * A lost leader is still reported as the leader for this long, because Kubernetes' watches are closed when there is no
 * leader.
 */
const LEADER_REPORTED_MILLIS = 60_000;
const HELD = "another replica cannot reach its database, and has rows that this database lacks";
const NEVER = Number.NEGATIVE_INFINITY;

export type JournalEngineOptions = {
  readonly replica: Replica;
  readonly journal: Journal;
  readonly identity: JournalIdentity;
  readonly marks: Marks;
  readonly hasher: Hasher;
  readonly random: Random;
  readonly registry: Registry;
  readonly snapshots: JournalSnapshots;
};

export class JournalEngine implements Engine {
  /** Always false, even for a single replica, because a replacement for it may already be running. */
  readonly canReadNow = false;
  readonly quorum = 1;
  readonly #options: JournalEngineOptions;
  readonly #replica: Replica;
  readonly #events: EngineEvents;
  readonly #local: LocalLog;
  readonly #recent: RecentRows;
  readonly #chain: Chain;
  readonly #rival: SplitBrainDetector;
  readonly #survey: Survey;
  readonly #takeover: TakeoverRule;
  readonly #health: DatabaseHealth;
  readonly #reads: ReadRounds;
  readonly #queue: ProposalQueue;
  readonly #writer: JournalWriter;
  #leader: MemberId = NONE;
  /** The database's last row number at the last read. */
  #lastStored = -1;
  #progressAt = NEVER;
  #heardAt = NEVER;
  #readAt = NEVER;
  #registeringAt = NEVER;
  #reconnectedAt = NEVER;
  /** No database call starts before this time; infinite while a call is in progress. */
  #notBefore = NEVER;
  #timer: Timer | undefined;
  #scheduled = false;
  readonly #run = (): void => this.#work();

  constructor(options: JournalEngineOptions, events: EngineEvents) {
    const { replica, journal, marks, registry, snapshots } = options;
    const { log, clock, logger, counters } = replica;
    this.#options = options;
    this.#replica = replica;
    this.#events = events;
    this.#health = new DatabaseHealth(replica, {
      failed: () => {
        this.#takeover.restart();
        this.#writer.doubt();
      },
      overdue: (millis) => this.#holdTimers(millis),
    });
    this.#takeover = new TakeoverRule(replica, marks.own, registry);
    this.#recent = new RecentRows(clock);
    this.#local = new LocalLog({
      log,
      clock,
      apply: (entries, until) => events.committed(entries, until),
      onFlushed: (millis, writtenMillis) => replica.timings.flushed(millis, writtenMillis),
    });
    this.#chain = new Chain({
      ...options,
      local: this.#local,
      recent: this.#recent,
      journal: {
        read: async (seq, rowsMax) => {
          const page = await this.#health.watch("read", journal.read(seq, rowsMax));
          if (page?.identity.clusterId !== options.identity.clusterId) return page;
          marks.found(page.marks);
          this.#lastStored = page.last;
          return page;
        },
        append: (row, previousHash) => this.#health.watch("append", journal.append(row, previousHash)),
        addMark: (mark, name) => this.#health.watch("append", journal.addMark(mark, name)),
        snapshots: journal.snapshots,
      },
      snapshots: {
        install: async (snapshot, row, installed) => {
          this.#writer.stepDown();
          await snapshots.install(snapshot, row, installed);
          events.restored();
          registry.restored();
        },
      },
      onFollowed: () => {
        this.#writer.stepDown();
        this.#progressed();
      },
    });
    this.#rival = new SplitBrainDetector(clock, replica.options.electionMillis, this.#chain);
    this.#survey = new Survey({
      clock,
      electionMillis: replica.options.electionMillis,
      others: () => registry.listed,
      ask: (to, askedAt) => {
        const nextSeq = this.#health.canRead || this.#survey.isWaitingForRows ? this.#lastStored + 1 : 0;
        this.#send(to, { kind: "question", askedAt, nextSeq });
        // A leader asks nobody, and would acknowledge writes on its fork until the alarm.
        if (this.#survey.missesRows) this.#sendPosition(to);
      },
    });
    this.#queue = new ProposalQueue(clock);
    this.#reads = new ReadRounds({
      clock,
      logger,
      nextId: () => replica.proposer.nextRequestId(),
      timeoutMillis: requestTimeoutMillis(replica.options),
      ask: (context) => this.#askForReadIndex(context),
      appliedIndex: () => this.appliedIndex,
      onLimit: (limit) => counters.onLimit(limit),
      onSlow: () => counters.slowReadIndexes++,
      onFailed: () => counters.readIndexesFailed++,
    });
    this.#writer = new JournalWriter({
      ...options,
      chain: this.#chain,
      health: this.#health,
      queue: this.#queue,
      reads: this.#reads,
      local: this.#local,
      send: (to, message) => this.#send(to, message),
      onJoined: (id) => this.reportConnected(id),
      onProved: (isProved) => events.leadershipProved(isProved),
      onProgressed: () => this.#progressed(),
      onRoleChanged: () => this.#reportLeader(true),
    });
  }

  start(metronome: Metronome): void {
    const { options } = this.#replica;
    this.#timer = metronome.every(
      options.heartbeatMillis,
      () => this.#tick(),
      (error) => this.#replica.fatal(error),
    );
    this.#wake();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#local.stop();
    this.#reads.stop();
  }

  propose(data: Uint8Array, withdrawal?: Withdrawal): EtcdError | undefined {
    return this.#enqueue({ type: EntryType.Normal, data }, false, withdrawal);
  }

  proposeAsLeader(data: Uint8Array): EtcdError | undefined {
    return this.#enqueue({ type: EntryType.Normal, data }, true);
  }

  proposeMemberChange(data: Uint8Array): EtcdError | undefined {
    return this.#enqueue({ type: EntryType.ConfChange, data }, false);
  }

  get hasReadyReads(): boolean {
    return this.#reads.hasReadyReads;
  }

  barrier(ready: () => void, failed: (error: EtcdError) => void): void {
    const refusal = this.#refusal;
    if (refusal === undefined) this.#reads.add(ready, failed);
    else failed(refusal);
    this.#wake();
  }

  transferLeader(to: MemberId): void {
    if (this.#writer.tenure !== undefined && this.progress().get(to)?.recentActive)
      this.#writer.tenure.successor = to;
    this.#wake();
  }

  receive(envelope: Envelope): void {
    const { identity, marks, registry } = this.#options;
    if (this.#replica.stopped) return;
    const { from, mark } = envelope;
    this.#wake();
    const message = verify(envelope, identity.generation, marks);
    if (marks.wanted === "new") this.#endBackoff();
    if (message === undefined) return;
    switch (message.kind) {
      case "question":
        this.#respond(from, message);
        break;
      case "position":
        this.#receivePosition(from, message);
        break;
      case "claim":
        if (message.seq > this.#lastStored) this.#survey.hold(from);
        break;
      case "row":
        this.#receiveRow(message.row);
        break;
      case "overheard row":
        this.#rival.heard(message.row);
        break;
      case "proposals":
        for (const proposal of message.proposals) this.#enqueue(proposal, false);
        break;
      case "registration":
        if (!registry.hasRegisteredAfter(from, message.appliedIndex)) this.#enqueue(message.proposal, true);
        break;
      case "read":
        if (this.#replica.membership.member(from) !== undefined)
          this.#writer.tenure?.reads.set(from, message.round);
        break;
      case "read response":
        // An index says nothing about this replica's state unless its sender wrote this replica's history.
        if (mark === this.#chain.head?.mark)
          this.#reads.received(
            { index: message.readIndex, requestContext: message.round },
            this.appliedIndex,
          );
        break;
    }
  }

  reportConnected(id: MemberId): void {
    const { head } = this.#chain;
    if (!this.isLeader || head === undefined) return;
    this.#send(id, { kind: "row", row: head });
    this.#sendPosition(id);
  }

  reportUnreachable(id: MemberId): void {
    if (id === this.#leader) this.#heardAt = NEVER;
    this.#survey.unreachable(id);
  }

  get leader(): MemberId {
    return this.#leader;
  }

  /** A lost leader is still reported for a while, so `leader` does not tell. */
  get holdsProposals(): boolean {
    return this.#leader === NONE || (this.isLeader ? !this.isActive : !this.#hearsLeader);
  }

  get isLeader(): boolean {
    return this.#writer.tenure !== undefined;
  }

  get isActive(): boolean {
    const tenure = this.#writer.tenure;
    return tenure !== undefined && !tenure.isInDoubt && !this.#hasPassed(1, tenure.confirmedAt);
  }

  get term(): number {
    return this.#chain.head?.epoch ?? this.appliedTerm;
  }

  /** A row is applied in the turn in which it is known to be durable. */
  get committedIndex(): number {
    return this.#local.appliedIndex;
  }

  get appliedIndex(): number {
    return this.#local.appliedIndex;
  }

  get appliedTerm(): number {
    return this.#local.appliedTerm;
  }

  get flushingSince(): number | undefined {
    return this.#local.flushingSince;
  }

  /** Followers send no acknowledgements, because each of them can read missing rows from the database. */
  progress(): ReadonlyMap<MemberId, MemberProgress> {
    const { transport } = this.#replica.network;
    const others = this.isLeader ? this.#options.registry.others : [];
    return new Map(
      others.map(({ id }) => [id, { match: 0, recentActive: transport.activeSince(id) !== undefined }]),
    );
  }

  checkpointState(): Uint8Array {
    return encodePosition(this.#local.position);
  }

  /** The newest applied row with entries. */
  get position(): Position | undefined {
    return this.#local.position;
  }

  get status(): JournalStatus {
    const isStalled = !this.isLeader && this.#hasPassed(Elections.Stalled, this.#progressAt);
    return {
      generation: this.#options.identity.generation,
      epoch: this.term,
      sequence: this.#chain.head?.seq ?? this.#local.position?.seq ?? 0,
      lagRows: this.#chain.lagRows,
      unavailable: this.#health.problem ?? (isStalled ? "no row has been acknowledged recently" : undefined),
      stopped: this.#health.alarm,
      leaderReachable:
        this.isLeader || this.#hearsLeader || this.#hasPassed(Elections.Unheard, this.#progressAt),
      keptRows: this.#recent.size,
      restoredRows: this.#chain.restored.rows,
      restoredEntries: this.#chain.restored.entries,
    };
  }

  get problem(): EngineProblem | undefined {
    const { stopped, unavailable, leaderReachable } = this.status;
    const text =
      stopped ?? unavailable ?? (leaderReachable ? undefined : "this replica cannot reach the leader");
    return text === undefined ? undefined : { text: `journal: ${text}`, isCorrupt: stopped !== undefined };
  }

  statusJson(): string {
    return JSON.stringify({
      id: hexId(this.#replica.localId),
      lead: hexId(this.#leader),
      journal: this.status,
    });
  }

  get #refusal(): EtcdError | undefined {
    if (this.#replica.stopped) return errors.stopped;
    return this.#health.alarm === undefined ? undefined : errors.corrupt;
  }

  get #hearsLeader(): boolean {
    const { head } = this.#chain;
    if (head?.successor !== NONE || head.writer === this.#replica.localId) return false;
    return !this.#hasPassed(Elections.Unheard, this.#heardAt);
  }

  #hasPassed(elections: number, since: number): boolean {
    return this.#replica.clock.now() - since >= this.#elections(elections);
  }

  #elections(count: number): number {
    return count * this.#replica.options.electionMillis;
  }

  #enqueue(proposal: Proposal, isLeaderOnly: boolean, withdrawal?: Withdrawal): EtcdError | undefined {
    const { clock, options, counters } = this.#replica;
    const refusal = this.#refusal ?? (isLeaderOnly && !this.isLeader ? errors.notLeader : undefined);
    if (refusal !== undefined) return refusal;
    this.#wake();
    if (this.#queue.add(proposal, clock.now() + requestTimeoutMillis(options), isLeaderOnly, withdrawal))
      return undefined;
    counters.onLimit("pending-writes");
    return errors.tooManyRequests;
  }

  #askForReadIndex(context: Uint8Array): void {
    if (this.#writer.tenure !== undefined) this.#writer.tenure.reads.set(this.#replica.localId, context);
    else if (this.#leader !== NONE && this.#leader !== this.#replica.localId)
      this.#send(this.#leader, { kind: "read", round: context });
  }

  #receiveRow(row: Row): void {
    // The first row after a silence shows that the database works again.
    if (this.#hasPassed(Elections.Unheard, Math.max(this.#heardAt, this.#progressAt))) this.#endBackoff();
    if (row.epoch >= this.term) this.#heardAt = this.#replica.clock.now();
    if (row.successor === this.#replica.localId) this.#readAt = NEVER;
    this.#chain.received(row);
  }

  #respond(to: MemberId, { askedAt, nextSeq }: Question): void {
    const { position } = this.#local;
    const { isBlind } = this.#options.marks;
    // Two replicas whose rows no longer fit would otherwise wait for each other forever.
    const hasNextRow = nextSeq > 0 && this.#recent.at(nextSeq) !== undefined && !this.#survey.missesRows;
    this.#send(to, { kind: "position", position, askedAt, hasNextRow, isBlind });
    if (!hasNextRow || position === undefined || position.seq < nextSeq) return;
    this.#chain.recheck();
    this.#endBackoff();
  }

  /** Without a question, the position is never that of a blind replica, so only a verified receiver acts on it. */
  #sendPosition(to: MemberId): void {
    const { position } = this.#local;
    this.#send(to, { kind: "position", position, askedAt: 0, hasNextRow: false, isBlind: false });
  }

  #receivePosition(from: MemberId, { position, askedAt, hasNextRow }: PositionReport): void {
    if (position !== undefined) this.#chain.reported(from, position);
    this.#survey.responded(from, askedAt, hasNextRow);
    if (this.#chain.head?.successor === this.#replica.localId) this.#readAt = NEVER;
  }

  #send(to: MemberId, message: JournalMessage): void {
    const { identity, marks } = this.#options;
    const { localId, network, stopped } = this.#replica;
    if (stopped) return;
    const envelope = {
      from: localId,
      to,
      epoch: this.term,
      generation: identity.generation,
      mark: marks.own,
      receiverMark: shortMark(marks.of(to)),
      message,
    };
    network.transport.send([encodeEnvelope(envelope)]);
  }

  #tick(): void {
    const { marks, registry, snapshots } = this.#options;
    this.#health.tick();
    // The position of a blind replica would make the rival wait.
    marks.isBlind = !this.#health.canRead && !this.#rival.isSuspected;
    this.#queue.expire(this.#replica.clock.now());
    this.#reads.tick();
    this.#reportLeader(false);
    this.#register();
    if (this.#needsSurvey) this.#survey.ask();
    for (const removal of registry.removalsDue()) this.#enqueue(removal, true);
    if (this.#writer.tenure?.isInDoubt === false) snapshots.maintain(() => this.#chain.head);
    this.#wake();
  }

  /** The others are asked early, so that their responses do not delay a takeover. */
  get #needsSurvey(): boolean {
    if (this.#options.marks.text === "" || this.#health.alarm !== undefined) return false;
    if (this.#survey.isWaitingForRows) return true;
    return this.#writer.tenure === undefined
      ? !this.#hearsLeader
      : this.#hasPassed(Elections.Unheard, this.#writer.tenure.confirmedAt);
  }

  #register(): void {
    const { head } = this.#chain;
    const { localId, clock } = this.#replica;
    if (head === undefined || head.writer === NONE || this.#chain.lagRows > 0) return;
    if (!this.#options.marks.isStored) return;
    const registration = this.#options.registry.registration();
    if (registration === undefined || !this.#hasPassed(Elections.Heartbeat, this.#registeringAt)) return;
    this.#registeringAt = clock.now();
    if (head.writer === localId) this.#enqueue(registration, true);
    else
      this.#send(head.writer, {
        kind: "registration",
        proposal: registration,
        appliedIndex: this.appliedIndex,
      });
  }

  #wake(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    this.#replica.clock.endOfTurn(this.#run);
  }

  #work(): void {
    this.#scheduled = false;
    if (this.#replica.stopped) return;
    const isFree = this.#replica.clock.now() >= this.#notBefore && this.#local.hasRoom;
    // A leader starts the read round only with its next append, so that all reads that arrive until then share the
    // round.
    if (isFree || !this.isLeader) this.#reads.begin(this.#leader);
    while (!this.#queue.isEmpty && this.#leader !== NONE && this.#hearsLeader)
      this.#send(this.#leader, { kind: "proposals", proposals: this.#queue.takeBatch() });
    const step = isFree ? this.#nextStep() : undefined;
    if (step === undefined) return;
    this.#notBefore = Number.POSITIVE_INFINITY;
    step.then(
      () => this.#pause(this.#elections(this.#restElections)),
      (error: unknown) => this.#failed(error),
    );
  }

  get #restElections(): number {
    if (this.#health.alarm !== undefined) return Elections.RetryStopped;
    return this.#survey.isWaitingForRows || this.#rival.isSuspected ? Elections.Poll : 0;
  }

  /** Starts the next call to the database, if one is due. */
  #nextStep(): Promise<void> | undefined {
    const tenure = this.#writer.tenure;
    const { head, needsRead } = this.#chain;
    if (head === undefined || needsRead || tenure?.needsRead || this.#isMarkWanted) return this.#read();
    if (this.#rival.isSuspected || (this.#rival.needsCheck && this.#hasPassed(Elections.Poll, this.#readAt)))
      return this.#read();
    if (tenure === undefined)
      return this.#hasPassed(this.#hearsLeader ? Elections.Check : Elections.Poll, this.#readAt)
        ? this.#read()
        : undefined;
    // After so long, another replica may have been the leader, and the database may have lost all its rows.
    if (this.#hasPassed(Elections.Takeover, tenure.confirmedAt) && !this.#survey.isComplete())
      return undefined;
    if (tenure.needsRow || !this.#queue.isEmpty) return this.#writer.append(tenure, head);
    if (!this.#hasPassed(Elections.Heartbeat, tenure.confirmedAt)) return undefined;
    // Even a leader without followers appends an empty row that marks its last entries as acknowledged, so that readers
    // of the journal can apply them.
    const isConfirmed = head.entries.length === 0 && head.acknowledged === head.seq - 1;
    if (!isConfirmed || this.#options.registry.others.length > 0) return this.#writer.append(tenure, head);
    return this.#hasPassed(Elections.Heartbeat, this.#readAt) ? this.#read() : undefined;
  }

  get #isMarkWanted(): boolean {
    const { wanted } = this.#options.marks;
    if (wanted === undefined) return false;
    return this.#hasPassed(wanted === "new" ? Elections.Poll : Elections.UnknownMark, this.#readAt);
  }

  #pause(millis: number): void {
    this.#notBefore = this.#replica.clock.now() + millis;
    this.#wake();
  }

  #endBackoff(): void {
    if (this.#notBefore === Number.POSITIVE_INFINITY || this.#health.alarm !== undefined) return;
    this.#notBefore = Math.min(this.#notBefore, this.#readAt + this.#elections(1));
  }

  #failed(error: unknown): void {
    if (this.#replica.stopped) return;
    if (error instanceof JournalError || error instanceof BadSnapshotError) {
      this.#health.failed("read", error);
      // The second connection may point to a former primary, which does not have the newer snapshots.
      if (error instanceof BadSnapshotError) this.#options.journal.reconnect();
      this.#survey.stopWaiting(false);
      const backoff = backoffMillis(this.#health.outageMillis, this.#options.random);
      this.#pause(error instanceof JournalError ? backoff : this.#elections(Elections.Check));
    } else this.#replica.fatal(error);
  }

  async #read(): Promise<void> {
    const { marks, registry } = this.#options;
    const { clock } = this.#replica;
    this.#readAt = clock.now();
    marks.wanted = undefined;
    let tail: Row[] | undefined;
    try {
      await this.#rival.check();
      tail = await this.#chain.read();
    } catch (error) {
      if (!(error instanceof DivergenceError)) throw error;
      return this.#diverged(error);
    }
    this.#survey.stopWaiting(!this.#chain.needsRead);
    if (tail !== undefined) registry.expect(tail);
    this.#rival.expire();
    if (this.#survey.isHeld || this.#rival.isSuspected) {
      this.#health.failed("read", new Error(this.#rival.isSuspected ? TWO_PRIMARIES : HELD));
      return this.#awaitRows();
    }
    this.#health.worked("read");
    this.#health.repaired(this.#chain.restored);
    if (!marks.isStored) return this.#addMark();
    const { head } = this.#chain;
    if (tail === undefined || head === undefined) return;
    if (this.#writer.tenure?.survives(tail)) {
      if (!this.#writer.tenure.isInDoubt) this.#progressAt = clock.now();
      return;
    }
    this.#writer.stepDown();
    if (this.#takeover.isDue(tail.at(-1) ?? head) && this.#survey.isComplete() && !this.#chain.needsRead)
      await this.#writer.takeOver(head, tail);
  }

  async #addMark(): Promise<void> {
    const { journal, marks } = this.#options;
    this.#chain.recheck();
    await this.#health.watch("append", journal.addMark(marks.own, this.#replica.options.name));
  }

  async #awaitRows(): Promise<void> {
    const { journal, marks } = this.#options;
    // A former primary lacks rows too, and will never get them.
    if (this.#hasPassed(Elections.Takeover, this.#reconnectedAt)) {
      this.#reconnectedAt = this.#replica.clock.now();
      journal.reconnect();
    } else if (!marks.isStored) await this.#addMark();
  }

  async #diverged(error: DivergenceError): Promise<void> {
    const { journal, registry } = this.#options;
    this.#health.failed("read", error);
    if (
      error instanceof MissingRowsError &&
      this.#survey.expectsRowsAfter(error.page.last, isUnderRepair(error.page))
    )
      return this.#awaitRows();
    await this.#health.diverged(error, journal, registry.hasRegistered);
    this.#writer.stepDown();
    this.#reads.failAll(errors.corrupt);
  }

  /** Called when the head has advanced. */
  #progressed(): void {
    this.#progressAt = this.#replica.clock.now();
    this.#takeover.saw(this.#chain.head!);
    this.#options.registry.expect([]);
    this.#health.worked("append");
    this.#reportLeader(false);
    this.#reads.applied(this.appliedIndex);
  }

  /**
   * The time that a slow call takes beyond an election timeout counts neither for leases nor towards a takeover. Both
   * still happen on a database that is always slow.
   */
  #holdTimers(millis: number): void {
    const { lessor, clock } = this.#replica;
    if (lessor.isPrimary) lessor.extend(millis, clock.now());
    this.#takeover.postpone(millis);
  }

  #reportLeader(hasRoleChanged: boolean): void {
    const isKnown =
      this.#options.registry.hasRegistered &&
      this.#replica.clock.now() - this.#progressAt < LEADER_REPORTED_MILLIS;
    const leader = isKnown ? (this.#chain.head?.writer ?? this.#leader) : NONE;
    if (leader === this.#leader && !hasRoleChanged) return;
    this.#leader = leader;
    this.#events.roleChanged();
    this.#reads.leaderKnown(leader);
  }
}
