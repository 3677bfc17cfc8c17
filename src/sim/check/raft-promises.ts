// Compares each Raft message, as it leaves, and each new commit index with what the disks would keep in a power loss.
// A broken promise is thus found without the crash that would turn it into a lost write.
import type { MemberId } from "../../base/brand.ts";
import { latin1FromBytes } from "../../base/bytes.ts";
import { type ConfState, type Message, MessageType } from "../../core/raft/message.ts";
import type { Engine } from "../../member/consensus/engine.ts";
import type { Digest } from "../../ports/digest.ts";
import type { History } from "../history.ts";
import type { Machine } from "../machine.ts";
import { raftOf } from "../raft-of.ts";
import { StoredLog, type StoredVote } from "./stored-log.ts";

/** Each member writes the first entries of a new cluster by itself, in this term, and commits them without a quorum. */
const BOOTSTRAP_TERM = 1;
/** Older messages are forgotten, and their responses are then checked with less detail. */
const REMEMBERED_MAX = 4096;

type Position = { readonly term: number; readonly index: number };

/** What the messages have shown about one term. */
type Term = {
  /** For each candidate, the end of its log and the members that have voted for it. */
  readonly candidates: Map<MemberId, { last: Position; readonly votes: Set<MemberId> }>;
  hasLeader: boolean;
  /** The leader's last two configurations. It may apply a change in the turn in which it commits under the old one. */
  configurations: ConfState[];
  /** For each MsgApp, the term of its last entry, by index. */
  readonly sent: Map<number, number>;
};

export class RaftPromises {
  readonly #history: Pick<History, "violation">;
  readonly #machines: readonly Machine[];
  readonly #digest: Digest;
  readonly #terms = new Map<number, Term>();
  /** The newest acknowledgement of each member, with the term of the message and that of the entry. */
  readonly #acknowledged = new Map<MemberId, Position & { readonly entryTerm: number | undefined }>();
  /** For each request of a read index, the highest index that was committed when it left. */
  readonly #reads = new Map<string, number>();
  /** The engine of each machine's latest member, with the number of processes that had ended before it. */
  readonly #engines = new Map<Machine, { readonly engine: Engine; readonly deaths: number }>();
  #committed = 0;

  constructor(history: Pick<History, "violation">, machines: readonly Machine[], digest: Digest) {
    this.#history = history;
    this.#machines = machines;
    this.#digest = digest;
  }

  sending(machine: Machine, message: Message): void {
    const { type, term, index, from, to } = message;
    this.checkCommitted(machine);
    switch (type) {
      case MessageType.MsgAppResp:
        if (!message.reject && index > 0) this.#acknowledging(machine, message);
        break;
      case MessageType.MsgVote:
        this.#campaigning(machine, message);
        break;
      case MessageType.MsgVoteResp:
        if (!message.reject) this.#voting(machine, message);
        break;
      case MessageType.MsgApp: {
        this.#leading(machine, message);
        const last = message.entries.at(-1);
        remember(this.#term(term).sent, last?.index ?? index, last?.term ?? message.logTerm);
        if (message.leaderFlushed > 0)
          this.#mustHave(machine, "announces", message, { index: message.leaderFlushed, term });
        break;
      }
      case MessageType.MsgHeartbeat:
      case MessageType.MsgSnap:
        this.#leading(machine, message);
        break;
      case MessageType.MsgReadIndex:
        // A request that another member passes on keeps the time at which it first left.
        if (from === machine.id) remember(this.#reads, readOf(from, message), this.#committed);
        break;
      case MessageType.MsgReadIndexResp: {
        const committed = this.#reads.get(readOf(to, message)) ?? 0;
        if (index < committed)
          this.#report(
            machine,
            `gives the read index ${index}, but entry ${committed} was committed before the request`,
          );
        break;
      }
    }
  }

  /** Whatever a member has committed or applied must be on the disks of a quorum. */
  checkCommitted(machine: Machine): void {
    const engine = this.#engineOf(machine);
    if (engine === undefined) return;
    const { confState } = raftOf(engine);
    if (engine.isLeader) {
      const term = this.#term(engine.term);
      if (term.configurations[0] !== confState)
        term.configurations = [confState, ...term.configurations.slice(0, 1)];
    }
    const index = Math.max(engine.committedIndex, engine.appliedIndex);
    if (index <= this.#committed) return;
    this.#committed = index;
    if (engine.term <= BOOTSTRAP_TERM) return;
    const configurations = [confState, ...this.#term(engine.term).configurations];
    const isOnQuorum = (term: number | string | undefined): boolean =>
      typeof term === "number" &&
      configurations.some((each) => isQuorum(each, (id) => this.#hasStored(id, { index, term })));
    // The entry is of an earlier term only if the member has changed its term since it committed the entry.
    if (isOnQuorum(engine.term) || isOnQuorum(this.#log(machine).termAt(index))) return;
    this.#report(machine, `has committed entry ${index}, which is not durable on a quorum`);
  }

  /** A member that shuts down serves no client, but may lead for seconds until its process ends. */
  #engineOf(machine: Machine): Engine | undefined {
    const [engine, deaths] = [machine.memberIfAny?.replica.engine, machine.deaths];
    const known = this.#engines.get(machine);
    if (engine === undefined) return known?.deaths === deaths ? known.engine : undefined;
    if (engine !== known?.engine) this.#engines.set(machine, { engine, deaths });
    return engine;
  }

  #hasStored(id: MemberId, { index, term }: Position): boolean {
    // An acknowledgement was checked when it left, and counts even if the member has lost its log since.
    const acknowledged = this.#acknowledged.get(id);
    if (acknowledged?.term === term && acknowledged.index >= index) return true;
    return this.#machines.some(
      (each) => each.id === id && (this.#log(each).has(index, term) || this.#log(each).isDamaged),
    );
  }

  #acknowledging(machine: Machine, message: Message): void {
    const { term, index } = message;
    const entryTerm = this.#term(term).sent.get(index);
    this.#mustHave(machine, "acknowledges", message, { index, term: entryTerm });
    const log = this.#log(machine);
    if (log.vote.term < term && !log.isDamaged)
      this.#report(machine, `acknowledges an entry in term ${term} before that term is durable`);
    if (!isBefore(message, this.#acknowledged.get(machine.id)))
      this.#acknowledged.set(machine.id, { term, index, entryTerm });
  }

  #campaigning(machine: Machine, message: Message): void {
    const last = { term: message.logTerm, index: message.index };
    this.#mustHave(machine, "asks for votes with", message, last);
    const candidate = this.#candidate(message.term, machine.id);
    // After a crash, a candidate may campaign for the same term again.
    if (isBefore(candidate.last, last)) candidate.last = last;
  }

  #voting(machine: Machine, { term, to }: Message): void {
    this.#mustHaveVoted(machine, "grants", { term, vote: to });
    for (const [other, { votes }] of this.#term(term).candidates)
      if (other !== to && votes.has(machine.id)) this.#report(machine, `votes twice in term ${term}`);
    const { last, votes } = this.#candidate(term, to);
    votes.add(machine.id);
    const acknowledged = this.#acknowledged.get(machine.id);
    if (acknowledged?.entryTerm === undefined || acknowledged.term >= term) return;
    if (!isBefore(last, { term: acknowledged.entryTerm, index: acknowledged.index })) return;
    // A later leader may have replaced the entry.
    if ([...this.#terms].some(([each, { hasLeader }]) => hasLeader && each > acknowledged.term)) return;
    this.#report(
      machine,
      `votes for a candidate that lacks entry ${acknowledged.index}, which it has acknowledged`,
    );
  }

  #leading(machine: Machine, message: Message): void {
    const term = this.#term(message.term);
    if (term.hasLeader) return;
    term.hasLeader = true;
    this.#mustHaveVoted(machine, "leads with", { term: message.term, vote: machine.id });
    const { last, votes } = this.#candidate(message.term, machine.id);
    const isElected = (each: ConfState): boolean =>
      isQuorum(each, (id) => id === machine.id || votes.has(id));
    const engine = this.#engineOf(machine);
    // A member that has asked for no vote was the only voter, and may have added others since.
    if (
      last.index > 0 &&
      engine !== undefined &&
      ![raftOf(engine).confState, ...term.configurations].some(isElected)
    )
      this.#report(machine, `leads term ${message.term} without the votes of a quorum`);
  }

  #mustHave(
    machine: Machine,
    verb: string,
    message: Message,
    { index, term }: { readonly index: number; readonly term: number | undefined },
  ): void {
    const log = this.#log(machine);
    // One fsync may store an entry together with the one by which a later leader replaces it.
    if (log.has(index, term) || log.vote.term > message.term || log.isDamaged) return;
    this.#report(machine, `${verb} entry ${index} in term ${message.term} before it is durable`);
  }

  #mustHaveVoted(machine: Machine, verb: string, { term, vote }: StoredVote): void {
    const log = this.#log(machine);
    const lacks = (stored: StoredVote): boolean =>
      stored.term < term || (stored.term === term && stored.vote !== vote);
    if (lacks(log.vote) && !log.isDamaged)
      this.#report(machine, `${verb} its vote of term ${term} before it is durable`);
    if (log.votesInFiles.some(lacks))
      this.#report(machine, `${verb} its vote of term ${term} while its vote file has an older one`);
  }

  #term(number: number): Term {
    let term = this.#terms.get(number);
    if (term === undefined) {
      term = { candidates: new Map(), hasLeader: false, configurations: [], sent: new Map() };
      this.#terms.set(number, term);
    }
    return term;
  }

  #candidate(term: number, id: MemberId): { last: Position; readonly votes: Set<MemberId> } {
    const { candidates } = this.#term(term);
    if (!candidates.has(id)) candidates.set(id, { last: { term: 0, index: 0 }, votes: new Set() });
    return candidates.get(id)!;
  }

  #log(machine: Machine): StoredLog {
    return StoredLog.of(machine, this.#digest);
  }

  #report(machine: Machine, text: string): void {
    this.#history.violation(`${machine.memberOptions.name} ${text}`);
  }
}

function isQuorum({ voters, votersOutgoing }: ConfState, counts: (id: MemberId) => boolean): boolean {
  const isMajority = (ids: readonly MemberId[]): boolean => 2 * ids.filter(counts).length > ids.length;
  return isMajority(voters) && (votersOutgoing.length === 0 || isMajority(votersOutgoing));
}

function isBefore(one: Position, other: Position | undefined): boolean {
  return other !== undefined && (one.term === other.term ? one.index < other.index : one.term < other.term);
}

function readOf(member: MemberId, { entries }: Message): string {
  return `${member}/${entries.map(({ data }) => latin1FromBytes(data)).join()}`;
}

function remember<K>(map: Map<K, number>, key: K, value: number): void {
  if (map.size >= REMEMBERED_MAX) map.clear();
  map.set(key, value);
}
