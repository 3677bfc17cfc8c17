// RawNode: the interface between raft and a member, on one thread. Input arrives as calls (messages, ticks,
// proposals), output as Ready. It never sends, writes or waits.

import type { MemberId } from "../../base/brand.ts";
import { bootstrap, type Peer } from "./bootstrap.ts";
import { type ConfChange, type ConfChangeV2, confChangeAsV2 } from "./conf-change.ts";
import type { Config } from "./config.ts";
import type { Announcements } from "./early-commit.ts";
import { type RaftError, STEP_LOCAL_MESSAGE, STEP_PEER_NOT_FOUND } from "./errors.ts";
import { applyConfChange } from "./membership.ts";
import {
  type ConfState,
  type Entry,
  EntryType,
  isLocalMessage,
  isLocalTarget,
  isResponseMessage,
  type Message,
  MessageType,
  NONE,
  newEntry,
  newMessage,
} from "./message.ts";
import { Outbox } from "./outbox.ts";
import { type Raft, StateType } from "./raft.ts";
import type { RaftLog } from "./raft-log.ts";
import type { Ready } from "./ready.ts";
import { becomeFollower } from "./role.ts";
import { startRaft } from "./start.ts";
import { type Status, statusOf } from "./status.ts";
import { step } from "./step.ts";
import { proposeOne } from "./step-leader/propose.ts";
import { campaignEarly, tick } from "./tick.ts";

type LogReader = Readonly<
  Pick<
    RaftLog,
    | "committed"
    | "applied"
    | "ahead"
    | "unstable"
    | "firstIndex"
    | "lastIndex"
    | "term"
    | "matches"
    | "findConflictByTerm"
    | "slice"
    | "dropRecent"
    | "retryUnreadable"
  >
>;

export class RawNode {
  readonly #raft: Raft;
  readonly #outbox: Outbox;

  /** Fails an assertion when configProblem() reports a problem. */
  constructor(config: Config) {
    this.#raft = startRaft(config);
    this.#outbox = new Outbox(this.#raft, config.asyncStorageWrites);
  }

  /** Bootstraps a new cluster on an empty storage. Returns an error message, or undefined. */
  bootstrap(peers: readonly Peer[]): string | undefined {
    return bootstrap(this.#raft, peers);
  }

  /** Advances raft's logical clock by one tick. */
  tick(): void {
    tick(this.#raft);
  }

  /** Makes a leader send heartbeats now instead of at the next heartbeat tick. */
  beat(): void {
    step(this.#raft, newMessage(MessageType.MsgBeat, NONE));
  }

  /**
   * Extends the election timeout by `ticks`, and on a leader the quorum check as well. A follower reverts to the normal
   * timeout when it hears from the leader.
   */
  extendElectionTimeout(ticks: number): void {
    const raft = this.#raft;
    if (raft.lead !== NONE) raft.electionElapsed = Math.min(raft.electionElapsed, -ticks);
  }

  /** Lets a member without a leader ask for pre-votes now, if it would do so at its election timeout. */
  campaignEarly(): void {
    campaignEarly(this.#raft);
  }

  /** Starts a campaign now, without waiting for the election timeout. */
  campaign(): void {
    step(this.#raft, newMessage(MessageType.MsgHup, NONE));
  }

  /** Proposes one entry. Raft keeps `data` without copying it: do not change it afterwards. */
  propose(data: Uint8Array): RaftError | undefined {
    if (this.#raft.state === StateType.Leader) return proposeOne(this.#raft, EntryType.Normal, data);
    return this.proposeAll([newEntry(0, 0, EntryType.Normal, data)]);
  }

  /**
   * Proposes several entries atomically in one message, which takes only one MsgApp and one acknowledgement per
   * follower. The leader sets the entries' terms and indexes.
   */
  proposeAll(entries: readonly Entry[]): RaftError | undefined {
    const message = newMessage(MessageType.MsgProp, NONE);
    message.from = this.#raft.id;
    message.entries = entries;
    return step(this.#raft, message);
  }

  /**
   * Applies a membership change; call this method for every committed one. If the application rejects the change,
   * either pass node ids of 0 or skip the call. Store the returned configuration in snapshots.
   */
  applyConfChange(change: ConfChange | ConfChangeV2): ConfState {
    return applyConfChange(this.#raft, confChangeAsV2(change));
  }

  /** Handles a message from the network or from a storage thread. Do not modify the message afterwards. */
  step(message: Message): RaftError | undefined {
    const fromStorage = isLocalTarget(message.from);
    if (!fromStorage && isLocalMessage(message.type)) return STEP_LOCAL_MESSAGE;
    if (!fromStorage && isResponseMessage(message.type) && !this.#raft.tracker.progress.has(message.from)) {
      return STEP_PEER_NOT_FOUND;
    }
    return step(this.#raft, message);
  }

  hasReady(): boolean {
    return this.#outbox.hasWork;
  }

  /** Returns all pending work. Process all of it and then, without asynchronous storage, call advance(). */
  ready(): Ready {
    return this.#outbox.take();
  }

  /** Confirms that the last Ready was written and applied. Not used with asynchronous storage. */
  advance(): void {
    this.#outbox.advance();
  }

  /**
   * Requests a read index, which arrives as a read state with this context. The request may be lost, so retry on
   * timeout.
   */
  readIndex(context: Uint8Array): void {
    const message = newMessage(MessageType.MsgReadIndex, NONE);
    message.entries = [newEntry(0, 0, EntryType.Normal, context)];
    step(this.#raft, message);
  }

  transferLeader(to: MemberId): void {
    this.#stepFrom(MessageType.MsgTransferLeader, to, false);
  }

  /** Reports that a message to this member could not be sent. */
  reportUnreachable(id: MemberId): void {
    this.#stepFrom(MessageType.MsgUnreachable, id, false);
  }

  /**
   * Reports whether a snapshot was delivered. Required for every MsgSnap. If a newer snapshot was sent than the message
   * named, replication continues after `sentIndex`, because the log may no longer have the entries in between.
   */
  reportSnapshot(id: MemberId, failed: boolean, sentIndex = 0): void {
    this.#stepFrom(MessageType.MsgSnapStatus, id, failed, sentIndex);
  }

  #stepFrom(type: MessageType, from: MemberId, reject: boolean, index = 0): void {
    const message = newMessage(type, NONE);
    message.from = from;
    message.reject = reject;
    message.index = index;
    step(this.#raft, message);
  }

  /** Makes a follower forget its leader, so that it may vote for another candidate immediately. */
  forgetLeader(): RaftError | undefined {
    return step(this.#raft, newMessage(MessageType.MsgForgetLeader, NONE));
  }

  /**
   * Makes a stalled leader (blocked disk or thread) step down, so that it stops sending heartbeats. With `toNextTerm`, a
   * member in any role becomes a follower of the next term, and its leader steps down when it learns of that term.
   */
  stepDown({ toNextTerm = false }: { readonly toNextTerm?: boolean } = {}): void {
    if (toNextTerm) becomeFollower(this.#raft, this.#raft.term + 1, NONE);
    else if (this.#raft.state === StateType.Leader) becomeFollower(this.#raft, this.#raft.term, NONE);
  }

  status(): Status {
    return statusOf(this.#raft);
  }

  get id(): MemberId {
    return this.#raft.id;
  }

  get lead(): MemberId {
    return this.#raft.lead;
  }

  /** True if this member is the leader, or has heard from the leader within the election timeout. */
  get hasActiveLeader(): boolean {
    const { lead, electionElapsed, electionTimeout } = this.#raft;
    return lead !== NONE && electionElapsed < electionTimeout;
  }

  /** The log, including the entries that are not on disk yet. */
  get log(): LogReader {
    return this.#raft.log;
  }

  /** Target of the leadership transfer in progress, or NONE. Meanwhile the leader drops proposals. */
  get leadTransferee(): MemberId {
    return this.#raft.leadTransferee;
  }

  get earlyCommit(): Announcements {
    return this.#raft.earlyCommit;
  }

  get term(): number {
    return this.#raft.term;
  }

  get state(): StateType {
    return this.#raft.state;
  }

  /**
   * Sets the election timeout, for tests that need timeouts in a certain order. The next role or term change picks a
   * new random value.
   */
  setRandomizedElectionTimeout(ticks: number): void {
    this.#raft.randomizedElectionTimeout = ticks;
  }
}
