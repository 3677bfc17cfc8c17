// One RaftEngine, member 1, on a manual clock and a log in memory. The test plays its peers and decides when fsyncs end.
// The log begins after entry 1 of term 1, and every random delay is the shortest.
import { assert } from "../../../base/assert.ts";
import type { EncodedRequest, Index } from "../../../base/brand.ts";
import { EMPTY, utf8FromBytes, utf8ToBytes } from "../../../base/bytes.ts";
import { decodeConfChangeEntry } from "../../../core/raft/conf-change-codec.ts";
import { describeMessageType } from "../../../core/raft/describe.ts";
import {
  type Entry,
  EntryType,
  type Message,
  MessageType,
  NONE,
  newHardState,
  newSnapshot,
} from "../../../core/raft/message.ts";
import { confState, id } from "../../../core/raft/testing/lone-node.ts";
import { MemoryStorage } from "../../../core/raft/testing/memory-storage.ts";
import { Metronome } from "../../../ports/metronome.ts";
import type { LogWriter, RaftStorage } from "../../../storage/log/contract.ts";
import { Conditions } from "../../health/conditions.ts";
import type { Transport } from "../../network/transport.ts";
import { Counters } from "../../observe/counters.ts";
import { rulesOf } from "../../rules.ts";
import type { ApplyControl } from "../engine.ts";
import { RaftEngine, type RaftEngineOptions } from "../raft-engine.ts";
import { ampleMemory, entry, manualClock, message, RecordingLogger } from "./fixtures.ts";

export type LoneEngineOptions = Partial<RaftEngineOptions> & {
  /** Committed entries from index 2 on, which are not applied yet. */
  readonly log?: readonly Entry[];
  /** How long each entry takes to apply. */
  readonly applyMillis?: number;
};

/** A text that begins with a quotation mark looks like a put. */
export const request = (text: string): EncodedRequest => utf8ToBytes(text) as EncodedRequest;

/** As in "MsgApp to 2: a, b", with the data of the entries. */
export function describe({ type, to, entries }: Message): string {
  const data = entries
    .map((each) => (each.type === EntryType.Normal ? utf8FromBytes(each.data) : "change"))
    .join(", ");
  const hasData = data !== "" && (type === MessageType.MsgApp || type === MessageType.MsgProp);
  return `${describeMessageType(type)} to ${to}${hasData ? `: ${data}` : ""}`;
}

export class LoneEngine {
  readonly clock = manualClock();
  readonly storage = new MemoryStorage();
  readonly memory = ampleMemory();
  readonly conditions = new Conditions();
  readonly counters = new Counters();
  readonly logger = new RecordingLogger();
  readonly engine: RaftEngine;
  /** What the engine has done to its ports and reported to its member, in order. */
  readonly events: string[] = [];
  /** The data of the applied requests. */
  readonly applied: string[] = [];
  readonly installs: (() => void)[] = [];
  isDiskHung = false;
  applyMillis: number;
  /** If set, it is called in place of applying. */
  obstacle: ((control: ApplyControl) => void) | undefined;
  readonly #flushes: (() => void)[] = [];
  readonly #sent: Message[] = [];

  constructor({ log = [], applyMillis = 0, ...options }: LoneEngineOptions = {}) {
    const { clock, storage, memory, conditions, counters, logger, events } = this;
    this.applyMillis = applyMillis;
    if (options.applied !== 0) storage.applySnapshot(newSnapshot(1, 1, confState([]), EMPTY));
    storage.append(log);
    let lastId = 0n;
    this.engine = new RaftEngine(
      {
        id: id(1),
        storage: storage as RaftStorage,
        writer: this.#writer(),
        clock,
        random: () => 0,
        logger,
        hardState: newHardState(1, NONE, storage.lastIndex()),
        confState: confState([1, 2, 3]),
        applied: 1 as Index,
        memory,
        conditions,
        counters,
        successor: () => id(2),
        entryBytesMax: () => 512 << 20,
        aheadBytesMax: () => 1000,
        history: { state: { terms: [] }, crc32: () => 0, onFork: () => events.push("fork") },
        heartbeatMillis: 100,
        electionTicks: 10,
        preVote: false,
        earlyCommit: true,
        rules: rulesOf({}),
        requestTimeoutMillis: 700,
        nextId: () => ++lastId,
        onPaused: () => events.push("paused"),
        onFlushed: () => {},
        ...options,
      },
      {
        committed: (entries, until = 0, control) => this.#apply(entries, until, control!),
        appended: (entries) => events.push(...entries.map(({ index }) => `appended ${index}`)),
        roleChanged: () => events.push("role changed"),
        leadershipProved: (isProved) => events.push(`leadership proved: ${isProved}`),
        restored: () => events.push("restored"),
      },
    );
  }

  /** Starts the engine, without running the turns that follow. */
  start(): this {
    const { engine, events } = this;
    const send = (messages: readonly Message[]): void => {
      this.#sent.push(...messages);
      events.push(`sent ${messages.length}`);
    };
    engine.start(
      { send } as Transport,
      {
        current: () => newSnapshot(engine.appliedIndex, engine.appliedTerm, engine.confState, EMPTY),
        send: ({ to, logSummary }) => events.push(`snapshot to ${to}, summary: ${logSummary.length > 0}`),
        install: (snapshot, done) => {
          this.storage.applySnapshot(snapshot);
          this.installs.push(done);
        },
      },
      new Metronome(this.clock),
    );
    return this;
  }

  /** Runs turns and fsyncs until there are no more, and returns the messages that were sent since the last call. */
  settle(): Message[] {
    this.clock.settle();
    while (!this.isDiskHung && this.#flushes.length > 0) this.endFsync();
    return this.#sent.splice(0);
  }

  /** Ends one fsync, even of a hung disk. */
  endFsync(): void {
    this.#flushes.shift()!();
    this.clock.settle();
  }

  /** Receives a message from member 2 in term 2, unless `fields` say otherwise. Returns what was sent. */
  receive(type: MessageType, fields?: Partial<Message>): Message[] {
    this.engine.inbox.receive(message(type, fields));
    return this.settle();
  }

  /** Responds to the heartbeats among `sent`. */
  respond(sent: readonly Message[], fields?: Partial<Message>): Message[] {
    return sent
      .filter(({ type }) => type === MessageType.MsgHeartbeat)
      .flatMap(({ to, context }) =>
        this.receive(MessageType.MsgHeartbeatResp, { from: to, context, ...fields }),
      );
  }

  pass(millis: number): Message[] {
    this.clock.advance(millis);
    return this.settle();
  }

  /** Begins a linearizable read. The result gets "ready", or the message of its error. */
  read(): string[] {
    const result: string[] = [];
    this.engine.barrier(
      () => result.push("ready"),
      (error) => result.push(error.message),
    );
    return result;
  }

  #writer(): LogWriter {
    const writer: Partial<LogWriter> = {
      prefersSync: true,
      append: (entries) => this.storage.append(entries),
      flush: (done) => {
        this.events.push("fsync");
        this.#flushes.push(done);
      },
      tryFlushSync: () => {
        this.events.push("blocking fsync");
        return true;
      },
    };
    return writer as LogWriter;
  }

  #apply(entries: readonly Entry[], until: number, control: ApplyControl): number {
    if (this.obstacle !== undefined) {
      this.obstacle(control);
      return 0;
    }
    let count = 0;
    do {
      const { type, data } = entries[count++]!;
      const change = decodeConfChangeEntry(type, data);
      if (change !== undefined) this.engine.applyConfChange(change);
      else if (data.length > 0) this.applied.push(utf8FromBytes(data));
      this.clock.time += this.applyMillis;
    } while (count < entries.length && this.clock.time <= until);
    return count;
  }
}

/** A follower of member 2 in term 2. Its log ends with that leader's first entry, 2, which is applied. */
export function newFollower(options?: LoneEngineOptions): LoneEngine {
  const member = new LoneEngine(options).start();
  const entries = [entry(2, 2)];
  member.receive(MessageType.MsgApp, { index: 1, logTerm: 1, entries, commit: 2 });
  member.events.length = 0;
  return member;
}

/** The leader of term 2, at the time 1000. The members `acknowledging` have stored its first entry, 2. */
export function newLeader(options?: LoneEngineOptions, acknowledging = [2, 3]): LoneEngine {
  const member = new LoneEngine(options).start();
  member.pass(1000);
  member.receive(MessageType.MsgVoteResp);
  assert(member.engine.isLeader, "two votes make a leader");
  for (const from of acknowledging) member.receive(MessageType.MsgAppResp, { from: id(from), index: 2 });
  member.events.length = 0;
  return member;
}
