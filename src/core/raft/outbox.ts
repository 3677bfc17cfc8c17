// Turns raft's state changes since the last Ready into work: messages for peers, at most one job for the disk, and at
// most one for the state machine. Each job lists the responses to deliver when it completes.
import type { MemberId } from "../../base/brand.ts";
import { panic } from "./errors.ts";
import {
  type Entry,
  type HardState,
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  type Message,
  MessageType,
  NO_ENTRIES,
  newMessage,
} from "./message.ts";
import type { Raft, SoftState } from "./raft.ts";
import { NO_READ_STATES, type Ready } from "./ready.ts";
import { step } from "./step.ts";

export class Outbox {
  readonly #raft: Raft;
  readonly #isAsync: boolean;
  /** The soft state last reported to the application. */
  #role: SoftState;
  #saved: HardState;
  /** The responses that advance() delivers when storage is synchronous. */
  readonly #held: Message[] = [];

  constructor(raft: Raft, asyncStorageWrites = false) {
    this.#isAsync = asyncStorageWrites;
    this.#raft = raft;
    this.#role = raft.softState();
    this.#saved = raft.hardState();
  }

  get hasWork(): boolean {
    const { messages, readStates, log } = this.#raft;
    const hasNews = messages.length + readStates.length > 0 || this.#hasNewRole();
    return hasNews || this.#needsDisk() || log.canApply(!this.#isAsync);
  }

  take(): Ready {
    const raft = this.#raft;
    if (this.#held.length > 0) panic(raft.logger, "two accepted Ready structs without call to Advance");
    const role = this.#role;
    const saved = this.#saved;
    const mustSync = this.#termOrVoteChanged() || raft.log.unstable.hasNextEntries();
    if (this.#hasNewRole()) this.#role = raft.softState();
    const write = this.#needsDisk() ? this.#write() : undefined;
    const committedEntries = raft.log.takeCommitted(!this.#isAsync);
    if (write !== undefined) this.#issue(write);
    if (committedEntries.length > 0) this.#issue(this.#apply(committedEntries));
    const { messages, readStates } = raft;
    raft.messages = [];
    return {
      softState: this.#role === role ? undefined : this.#role,
      hardState: this.#saved === saved ? undefined : this.#saved,
      readStates: readStates.length > 0 ? readStates.splice(0) : NO_READ_STATES,
      entries: write?.entries ?? NO_ENTRIES,
      snapshot: write?.snapshot,
      committedEntries,
      messages,
      mustSync,
    };
  }

  advance(): void {
    const raft = this.#raft;
    if (this.#isAsync) panic(raft.logger, "Advance must not be called when using AsyncStorageWrites");
    for (const response of this.#held.splice(0)) step(raft, response);
  }

  /**
   * With synchronous storage, the application completes the job before it sends messages or calls advance(), so only
   * the job's responses are queued.
   */
  #issue(job: Message): void {
    const { id, messages } = this.#raft;
    if (this.#isAsync) messages.push(job);
    else for (const response of job.responses) (response.to === id ? this.#held : messages).push(response);
  }

  /** Builds the job for the disk. The write must be durable only if responses are waiting for it. */
  #write(): Message {
    const raft = this.#raft;
    const { unstable } = raft.log;
    const job = between(raft.id, LOCAL_APPEND_THREAD, MessageType.MsgStorageAppend, unstable.nextEntries());
    job.snapshot = unstable.nextSnapshot();
    unstable.acceptInProgress();
    if (this.#hasNewHardState()) {
      this.#saved = raft.hardState();
      job.term = raft.term;
      job.vote = raft.vote;
      job.commit = raft.log.committed;
    }
    // Writes complete in order, so this acknowledgement also covers earlier writes, whose acknowledgements may have
    // been ignored after a term change. This acknowledgement is delivered last, so that the entries are still in memory
    // when the other responses are handled.
    const newest = unstable.entries.at(-1);
    if (newest !== undefined || job.snapshot !== undefined) {
      const report = between(job.to, job.from, MessageType.MsgStorageAppendResp, NO_ENTRIES);
      report.term = raft.term;
      report.index = newest?.index ?? 0;
      report.logTerm = newest?.term ?? 0;
      report.snapshot = job.snapshot;
      raft.messagesAfterAppend.push(report);
    }
    job.responses = raft.messagesAfterAppend;
    raft.messagesAfterAppend = [];
    return job;
  }

  #apply(entries: readonly Entry[]): Message {
    const job = between(this.#raft.id, LOCAL_APPLY_THREAD, MessageType.MsgStorageApply, entries);
    job.responses = [between(job.to, job.from, MessageType.MsgStorageApplyResp, entries)];
    return job;
  }

  #needsDisk(): boolean {
    const { log, messagesAfterAppend } = this.#raft;
    const hasData = log.unstable.hasNextEntries() || log.unstable.nextSnapshot() !== undefined;
    return hasData || messagesAfterAppend.length > 0 || this.#hasNewHardState();
  }

  #hasNewRole(): boolean {
    return this.#raft.lead !== this.#role.lead || this.#raft.state !== this.#role.state;
  }

  /** A new term or vote must be fsynced. The commit index need not be, because it can be relearned after a crash. */
  #termOrVoteChanged(): boolean {
    return this.#raft.term !== this.#saved.term || this.#raft.vote !== this.#saved.vote;
  }

  #hasNewHardState(): boolean {
    return this.#termOrVoteChanged() || this.#raft.log.committed !== this.#saved.commit;
  }
}

function between(from: MemberId, to: MemberId, type: MessageType, entries: readonly Entry[]): Message {
  const message = newMessage(type, to);
  message.from = from;
  message.entries = entries;
  return message;
}
