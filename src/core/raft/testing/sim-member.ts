// One member of a simulated cluster: a RawNode, a disk that survives crashes, and a state machine that hashes
// every entry. It can crash at any time and restart from its disk. Test support only.
import { assert } from "../../../base/assert.ts";
import type { Index, MemberId } from "../../../base/brand.ts";
import { utf8FromBytes, utf8ToBytes } from "../../../base/bytes.ts";
import { decodeConfChangeEntry } from "../conf-change-codec.ts";
import type { Config } from "../config.ts";
import type { RaftLogger } from "../errors.ts";
import {
  type ConfState,
  EMPTY_CONF_STATE,
  type Entry,
  EntryType,
  type HardState,
  isEmptyHardState,
  isEmptySnapshot,
  isLocalTarget,
  type Message,
  MessageType,
  newHardState,
  newSnapshot,
  type Snapshot,
  waitsForStorage,
} from "../message.ts";
import { StateType } from "../raft.ts";
import { RawNode } from "../raw-node.ts";
import type { Ready } from "../ready.ts";
import { MemoryStorage } from "./memory-storage.ts";
import { type SafetyChecker, ShadowLog } from "./safety.ts";

export type SimOptions = Omit<Config, "id" | "storage" | "logger" | "random" | "applied">;

const silent: RaftLogger = { debug() {}, info() {}, warn() {}, error() {}, debugEnabled: false };

/** The disk, which stores the state machine's durable state beside the log. */
class SimDisk extends MemoryStorage {
  applied = 0;
  hash = "0";
  confState: ConfState = EMPTY_CONF_STATE;
  override initialState(): { readonly hardState: HardState | undefined; readonly confState: ConfState } {
    return { hardState: super.initialState().hardState, confState: this.confState };
  }
  override snapshot(): Snapshot {
    const term = this.term(this.applied as Index);
    assert(typeof term === "number", "the applied index is in the log");
    return newSnapshot(this.applied, term, this.confState, utf8ToBytes(this.hash));
  }
}

export class SimMember {
  readonly id: MemberId;
  readonly #options: SimOptions;
  readonly #safety: SafetyChecker;
  readonly #random: (bound: number) => number;
  readonly #disk = new SimDisk();
  readonly #shadow = new ShadowLog();
  #raw: RawNode | undefined = undefined;
  /** A Ready whose write is in progress. Without asynchronous storage there is at most one. */
  #writing: Ready | undefined = undefined;
  #appendWork: Message[] = [];
  #applyWork: Message[] = [];
  /** The newest hard state that was handed out for writing. */
  #hardState: HardState | undefined = undefined;
  /** Messages to other members; the simulated network collects them. */
  outbox: Message[] = [];
  /** Read states that the simulation has not collected yet. */
  reads: { readonly context: string; readonly index: number }[] = [];

  constructor(id: MemberId, options: SimOptions, safety: SafetyChecker, random: (bound: number) => number) {
    this.id = id;
    this.#options = options;
    this.#safety = safety;
    this.#random = random;
    safety.disks.set(id, (index, term) => this.#disk.term(index as Index) === term);
  }

  /** Initializes the member with this configuration, as if restored from a snapshot at index 2. */
  initialize(confState: ConfState): void {
    this.#install(newSnapshot(2, 1, confState, utf8ToBytes("0")));
  }

  get running(): boolean {
    return this.#raw !== undefined;
  }

  get raw(): RawNode {
    assert(this.#raw !== undefined, "the member runs");
    return this.#raw;
  }

  get busy(): boolean {
    return this.#writing !== undefined || this.raw.hasReady();
  }

  get applied(): number {
    return this.#disk.applied;
  }

  start(): void {
    const disk = this.#disk;
    const { hardState } = disk.initialState();
    if (hardState !== undefined && hardState.commit < disk.applied) {
      // Applied entries are committed, even if the commit index was not stored before the crash.
      disk.setHardState(newHardState(hardState.term, hardState.vote, disk.applied));
    }
    this.#hardState = hardState;
    const first = disk.firstIndex();
    const stored = disk.entries(first, (disk.lastIndex() + 1) as Index, Number.POSITIVE_INFINITY);
    assert(typeof stored !== "string", "the disk holds its log");
    this.#shadow.restart(first - 1, stored);
    this.#raw = new RawNode({
      ...this.#options,
      id: this.id,
      storage: disk,
      logger: silent,
      random: this.#random,
      applied: disk.applied,
    });
  }

  /** Everything that is not on disk is lost. */
  crash(): void {
    this.#raw = undefined;
    this.#writing = undefined;
    this.#appendWork = [];
    this.#applyWork = [];
    this.outbox = [];
  }

  /** Calls raft, then checks the safety properties. */
  with(body: (raw: RawNode) => void): void {
    const raw = this.#raw;
    if (raw === undefined) return;
    const committedAsLeader = raw.state === StateType.Leader ? raw.log.committed : Number.POSITIVE_INFINITY;
    body(raw);
    const safety = this.#safety;
    const { term, log } = raw;
    const isLeader = raw.state === StateType.Leader;
    const isFirst = log.committed > safety.highestCommit;
    if (isLeader) {
      safety.checkLeader(this.id, term, this.#shadow);
      safety.configurations.set(term, this.#disk.confState);
    }
    if (isFirst || (isLeader && log.committed > committedAsLeader))
      safety.checkCommitRule(term, log.committed, this.#shadow);
    if (!isFirst) return;
    if (!isLeader) safety.earlyCommits++;
    safety.checkDurable(term, log.committed);
    safety.checkCommit(term, log.committed, this.#shadow);
  }

  /**
   * Processes the next Ready, or finishes one whose write is in progress. With `crashAfterWrite` the member
   * crashes after the write, before it sends acknowledgements.
   */
  work(crashAfterWrite: boolean): void {
    if (this.#writing !== undefined) {
      this.#finish(this.#writing, crashAfterWrite);
      return;
    }
    if (!this.raw.hasReady()) return;
    const ready = this.raw.ready();
    this.#recordReady(ready);
    if (this.#options.asyncStorageWrites === true) {
      for (const message of ready.messages) this.#route(message);
      return;
    }
    this.outbox.push(...ready.messages.filter((message) => !waitsForStorage(message.type)));
    if (this.#random(2) === 0) this.#writing = ready;
    else this.#finish(ready, crashAfterWrite);
  }

  #recordReady(ready: Ready): void {
    const before = this.#hardState;
    const after = ready.hardState ?? before;
    const isPromise =
      ready.entries.length > 0 || after?.term !== before?.term || after?.vote !== before?.vote;
    // This disk loses no finished write, so a crash would never reveal a missing fsync.
    assert(ready.mustSync || !isPromise, "new entries, a new term and a new vote are fsynced");
    this.#hardState = after;
    if (ready.snapshot !== undefined) this.#shadow.restart(ready.snapshot.metadata.index, []);
    this.#shadow.append(ready.entries);
    this.#safety.checkAppend(ready.entries, this.#shadow);
    for (const read of ready.readStates) {
      this.reads.push({ context: utf8FromBytes(read.requestContext), index: read.index });
    }
  }

  #finish(ready: Ready, crashAfterWrite: boolean): void {
    this.#writing = undefined;
    this.#write(ready.hardState, ready.entries, ready.snapshot);
    if (crashAfterWrite) {
      this.crash();
      return;
    }
    this.outbox.push(...ready.messages.filter((message) => waitsForStorage(message.type)));
    this.with((raft) => this.#apply(raft, ready.committedEntries));
    this.with((raft) => raft.advance());
  }

  #route(message: Message): void {
    if (!isLocalTarget(message.to)) this.outbox.push(message);
    else if (message.type === MessageType.MsgStorageAppend) this.#appendWork.push(message);
    else this.#applyWork.push(message);
  }

  /** Performs the oldest pending MsgStorageAppend. */
  workAppend(): void {
    const message = this.#appendWork.shift();
    if (message === undefined) return;
    this.#write(newHardState(message.term, message.vote, message.commit), message.entries, message.snapshot);
    this.#respond(message);
  }

  workApply(): void {
    const message = this.#applyWork.shift();
    if (message === undefined) return;
    this.with((raft) => this.#apply(raft, message.entries));
    this.#respond(message);
  }

  #respond(message: Message): void {
    for (const response of message.responses) {
      if (response.to === this.id) this.with((raft) => raft.step(response));
      else this.outbox.push(response);
    }
  }

  /** Compacts the log up to `keep` entries before the applied index. */
  compact(keep: number): void {
    if (this.#appendWork.length === 0 && this.#writing === undefined)
      this.#disk.compact(this.#disk.applied - keep);
  }

  #write(hardState: HardState | undefined, entries: readonly Entry[], snapshot: Snapshot | undefined): void {
    if (snapshot !== undefined && !isEmptySnapshot(snapshot)) this.#install(snapshot);
    this.#disk.append(entries);
    if (hardState !== undefined && !isEmptyHardState(hardState)) this.#disk.setHardState(hardState);
  }

  #install(snapshot: Snapshot): void {
    const disk = this.#disk;
    disk.applySnapshot(snapshot);
    disk.applied = snapshot.metadata.index;
    disk.confState = snapshot.metadata.confState;
    disk.hash = utf8FromBytes(snapshot.data);
    if (this.running) this.#safety.checkApply(disk.applied, disk.hash);
  }

  #apply(raft: RawNode, entries: readonly Entry[]): void {
    const disk = this.#disk;
    for (const entry of entries) {
      // Skip entries that were handed out for applying before a snapshot arrived that covers them.
      if (entry.index <= disk.applied) continue;
      assert(entry.index === disk.applied + 1, "entries are applied without gap");
      if (entry.type !== EntryType.Normal) {
        const change = decodeConfChangeEntry(entry.type, entry.data);
        assert(change !== undefined, "a committed change can be decoded");
        disk.confState = raft.applyConfChange(change);
      }
      disk.hash = fold(disk.hash, entry);
      disk.applied = entry.index;
      this.#safety.checkApply(entry.index, disk.hash);
    }
  }
}

/** FNV-1a hash of the previous state and the entry. */
function fold(hash: string, entry: Entry): string {
  let value = 0x811c9dc5;
  for (const character of `${hash} ${entry.index} ${entry.term} ${entry.data.join(",")}`) {
    value = Math.imul(value ^ character.charCodeAt(0), 0x01000193) >>> 0;
  }
  return value.toString(36);
}
