// Checks that this member's log is part of its leader's before raft sees the leader's messages (decision 218). Leaders
// and candidates attach a summary of their log to their messages; a leader does so only until the receiver responds.
// A message from a different history is dropped, so this member neither acknowledges it nor overwrites its own data.
import type { MemberId } from "../../base/brand.ts";
import {
  decodeSummary,
  encodeSummary,
  findFork,
  historyFrom,
  isComplete,
  type LogSummary,
  type TermHistory,
  withEntry,
} from "../../core/cluster/term-history.ts";
import { type Entry, EntryType, type Message, MessageType } from "../../core/raft/message.ts";
import type { RawNode } from "../../core/raft/raw-node.ts";
import type { Clock } from "../../ports/clock.ts";
import { importedData } from "../../storage/etcdfile/v2-request.ts";

export type Fork = {
  readonly peer: MemberId;
  /** An index at which the two logs differ. */
  readonly index: number;
  /** The commit index of this member. */
  readonly committed: number;
  /** True if the peer is the only leader that this member could follow, so this member must stop. */
  readonly isFatal: boolean;
};

export type HistoryGuardOptions = {
  /** The history of the applied entries. Checkpoints store it, and a snapshot replaces it. */
  readonly state: { terms: TermHistory };
  readonly crc32: (bytes: Uint8Array) => number;
  readonly onFork: (fork: Fork) => void;
};

type Timing = { readonly clock: Clock; readonly heartbeatMillis: number };

/** The last response of a member to this leader. */
type Response = { term: number; at: number };

/** A member that was silent for this many heartbeats gets the summary again, because it may have a different disk. */
const SILENT_HEARTBEATS_MAX = 3;

type Node = Pick<RawNode, "log" | "term" | "lead" | "hasActiveLeader">;

export class HistoryGuard {
  readonly #options: HistoryGuardOptions;
  readonly #node: Node;
  #appliedIndex = 0;
  readonly #timing: Timing;
  /** Has an entry for each member that was sent a summary. Its term is 0 until the member responds. */
  readonly #responses = new Map<MemberId, Response>();

  constructor(options: HistoryGuardOptions, node: Node, timing: Timing) {
    this.#timing = timing;
    this.#options = options;
    this.#node = node;
  }

  /** Call at the start and after a snapshot. Data from etcd comes without a history. */
  restored(index: number, term: number): void {
    const { state } = this.#options;
    const newest = state.terms.at(-1);
    if (newest?.term !== term || newest.first > index) state.terms = historyFrom(index, term);
    this.#appliedIndex = index;
  }

  applied(entries: readonly Entry[]): void {
    const { state } = this.#options;
    const last = entries[entries.length - 1]!;
    this.#appliedIndex = last.index;
    for (let i = 0; !isComplete(state.terms, last.term) && i < entries.length; i++)
      state.terms = this.#withEntry(state.terms, entries[i]!);
  }

  /** Call when a connection is lost or established, because the member may return with a different disk. */
  forget(id: MemberId): void {
    this.#responses.delete(id);
  }

  /** Returns the message to send, with the summary if the receiver needs it. */
  outgoing(message: Message): Message {
    if (isFromLeader(message)) {
      const response = this.#responses.get(message.to);
      if (response === undefined) this.#responses.set(message.to, { term: 0, at: 0 });
      else if (this.#isRecent(response, message.term) && message.type !== MessageType.MsgSnap) return message;
    } else if (message.type !== MessageType.MsgVote && message.type !== MessageType.MsgPreVote)
      return message;
    return { ...message, logSummary: encodeSummary(this.#summary()) };
  }

  /** Returns false if raft must not see the message. */
  admits(message: Message): boolean {
    const summary = message.logSummary.length === 0 ? undefined : decodeSummary(message.logSummary);
    if (summary !== undefined) {
      const own = this.#summary();
      return this.#agrees(message, own, summary) && !isBehindOwnTerm(message, own, summary);
    }
    switch (message.type) {
      case MessageType.MsgApp:
        return this.#admitsEntries(message);
      case MessageType.MsgReadIndexResp:
        // A read index is an entry of the leader's term. With an etcd leader, this response can overtake the first
        // MsgApp, which would reveal the fork.
        return message.index > this.#appliedIndex || message.term <= this.#options.state.terms.at(-1)!.term;
      case MessageType.MsgAppResp:
      case MessageType.MsgHeartbeatResp:
        this.#noteResponse(message);
        return true;
      default:
        return true;
    }
  }

  #noteResponse({ type, from, term, index }: Message): void {
    // A MsgAppResp without an index only tells a stale leader of the new term.
    if (type === MessageType.MsgAppResp && index === 0) return;
    const response = this.#responses.get(from);
    if (response === undefined || term !== this.#node.term) return;
    response.term = term;
    response.at = this.#timing.clock.now();
  }

  #isRecent(response: Response, term: number): boolean {
    const { clock, heartbeatMillis } = this.#timing;
    return response.term === term && clock.now() - response.at < SILENT_HEARTBEATS_MAX * heartbeatMillis;
  }

  /** etcd sends no summary, but a MsgApp that overlaps this log reveals a part of its history. */
  #admitsEntries(message: Message): boolean {
    const { log } = this.#node;
    const { index, logTerm, entries, commit } = message;
    const last = log.lastIndex();
    if (index > last || (index === last && (index > log.committed || log.matches(index, logTerm))))
      return true;
    let terms = historyFrom(index, logTerm);
    for (const entry of entries) terms = this.#withEntry(terms, entry);
    return this.#agrees(message, this.#summary(), { terms, last: index + entries.length, committed: commit });
  }

  #agrees(message: Message, own: LogSummary, other: LogSummary): boolean {
    const node = this.#node;
    const { committed } = own;
    // A current leader has every committed entry (Raft, section 5.4). A candidate or a stale leader may lack some.
    const isCurrent = isFromLeader(message) && message.term >= node.term;
    const index = findFork(own, other, isCurrent ? committed : Math.min(committed, other.committed));
    if (index === undefined) return true;
    // A member that has a working leader keeps running, so that one returning member cannot stop a majority.
    const isFatal = isFromLeader(message) && (message.from === node.lead || !node.hasActiveLeader);
    this.#options.onFork({ peer: message.from, index, committed, isFatal });
    return false;
  }

  /** Extends the history of the applied entries to the end of the log. Reads about two entries of each new term. */
  #summary(): LogSummary {
    const { log } = this.#node;
    const { state } = this.#options;
    const last = log.lastIndex();
    // The log starts after the applied index while a snapshot is being installed.
    const start = Math.max(this.#appliedIndex, log.firstIndex() - 1);
    let terms = start === this.#appliedIndex ? state.terms : historyFrom(start, log.term(start));
    for (let index = start + 1; index <= last; index++) {
      const term = log.term(index);
      if (isComplete(terms, term)) index = log.findConflictByTerm(last, term);
      else {
        const found = log.slice(index, index + 1, 0);
        // Until a damaged entry is repaired, the summary ends before it.
        if (typeof found === "string")
          return { terms, last: index - 1, committed: Math.min(log.committed, index - 1) };
        terms = this.#withEntry(terms, found[0]!);
      }
    }
    return { terms, last, committed: log.committed };
  }

  /** An import converts the v2 requests of etcd 3.5 and replication does not, so the converted form counts. */
  #withEntry(terms: TermHistory, entry: Entry): TermHistory {
    if (isComplete(terms, entry.term)) return terms;
    const data = entry.type === EntryType.Normal ? importedData(entry.data) : entry.data;
    return withEntry(terms, { ...entry, data }, this.#options.crc32);
  }
}

export function isFromLeader({ type }: Message): boolean {
  return (
    type === MessageType.MsgApp ||
    type === MessageType.MsgHeartbeat ||
    type === MessageType.MsgReadIndexResp ||
    type === MessageType.MsgSnap ||
    type === MessageType.MsgTimeoutNow
  );
}

/**
 * Whether this member has entries of the sender's term that the sender lacks, and no request shows that the sender wrote
 * them. Either the message was overtaken by later ones, or the term has a second leader, whose first request will
 * reveal the fork. Dropping the message is right in both cases.
 */
function isBehindOwnTerm(message: Message, own: LogSummary, other: LogSummary): boolean {
  const { term, mark } = own.terms.at(-1)!;
  if (!isFromLeader(message) || term !== message.term || own.last <= other.last) return false;
  return mark === 0 || mark !== other.terms.at(-1)!.mark;
}
