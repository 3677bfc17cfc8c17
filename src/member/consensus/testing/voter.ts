// The parts of a member that decide an election: the raft core, its append thread and its election timer, with the default
// timeouts. Each of Cairn's rules can be turned off here, so that the same code is also the control.
import type { MemberId } from "../../../base/brand.ts";
import { EMPTY } from "../../../base/bytes.ts";
import type { RaftLogger } from "../../../core/raft/errors.ts";
import {
  EMPTY_CONF_STATE,
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  type Message,
  MessageType,
  newSnapshot,
} from "../../../core/raft/message.ts";
import { StateType } from "../../../core/raft/raft.ts";
import { RawNode } from "../../../core/raft/raw-node.ts";
import { MemoryStorage } from "../../../core/raft/testing/memory-storage.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { SeededRandom } from "../../../sim/random.ts";
import { ElectionTimer, elections } from "../elections.ts";
import { LogThread } from "../log-thread.ts";

/** Cairn's departures from etcd's elections, as docs/design/replication.md names them. */
export const RULES = ["short-delay", "late-votes", "storing-vote", "backoff", "last-resort"] as const;
export type Rule = (typeof RULES)[number];

export const HEARTBEAT_MILLIS = 100;
const ELECTION_TICKS = 10;
const SUMMARY = Uint8Array.of(1);

type Options = {
  readonly id: MemberId;
  readonly voters: readonly MemberId[];
  readonly rules: readonly Rule[];
  readonly preVote: boolean;
  readonly isOutOfMemory: boolean;
  readonly clock: Clock;
  readonly random: SeededRandom;
  readonly logger: RaftLogger;
  /** Returns the duration of the fsync that begins now. */
  readonly fsyncMillis: () => number;
  readonly send: (message: Message) => void;
  /** Called whenever this member, as the leader, applies entries of its own term. */
  readonly onCommitted: (term: number) => void;
};

export class Voter {
  readonly node: RawNode;
  readonly #options: Options;
  readonly #log: LogThread;
  readonly #timer: ElectionTimer;

  constructor(options: Options) {
    const { id, voters, rules, preVote, clock, random, logger } = options;
    this.#options = options;
    const storage = new MemoryStorage();
    storage.applySnapshot(newSnapshot(1, 1, { ...EMPTY_CONF_STATE, voters }, EMPTY));
    const settings = elections(ELECTION_TICKS, preVote);
    this.node = new RawNode({
      id,
      ...settings,
      electionDelay: rules.includes("short-delay") ? settings.electionDelay : undefined,
      avoidsLeadership: () => options.isOutOfMemory && rules.includes("last-resort"),
      storage,
      logger,
      random: (bound) => random.below(bound),
      asyncStorageWrites: true,
      aheadBytesMax: () => 1 << 20,
      maxSizePerMsg: 1 << 20,
      maxInflightMsgs: 512,
    });
    this.#log = this.#newLog(storage);
    // The timer's rules are turned off by hiding from it what they depend on.
    const disk = rules.includes("storing-vote") ? this.#log : { isStoringVote: false };
    this.#timer = new ElectionTimer(this.node, disk, {
      clock,
      electionTicks: ELECTION_TICKS,
      heartbeatMillis: HEARTBEAT_MILLIS,
      random: (bound) => random.below(bound),
      preVote: preVote || !rules.includes("backoff"),
    });
    clock.after(HEARTBEAT_MILLIS * random.fraction(), this.#tick);
  }

  receive(message: Message): void {
    const { node } = this;
    const isLateVote =
      message.type === MessageType.MsgVoteResp && !message.reject && node.state === StateType.PreCandidate;
    if (isLateVote && !this.#options.rules.includes("late-votes")) return;
    if (this.#timer.admits(message)) node.step(message);
    this.work();
  }

  /** Call after any other input to `node`. */
  work(): void {
    const { node } = this;
    while (node.hasReady()) {
      const { messages, mustSync, committedEntries } = node.ready();
      for (const message of messages) {
        if (message.to === LOCAL_APPEND_THREAD) this.#log.append(message, mustSync);
        else this.#deliver(message.to === LOCAL_APPLY_THREAD ? message.responses : [message]);
      }
      this.#log.flush(false);
      if (node.lead === node.id && committedEntries.at(-1)?.term === node.term)
        this.#options.onCommitted(node.term);
    }
  }

  readonly #tick = (): void => {
    if (this.node.state === StateType.Leader) this.node.tick();
    else this.#timer.tick();
    this.work();
    this.#options.clock.after(HEARTBEAT_MILLIS, this.#tick);
  };

  #deliver(messages: readonly Message[]): void {
    for (const message of messages) {
      if (message.to === this.node.id) this.node.step(message);
      // A log summary shows that the sender runs Cairn.
      else
        this.#options.send(this.#options.rules.length === 0 ? message : { ...message, logSummary: SUMMARY });
    }
  }

  #newLog(storage: MemoryStorage): LogThread {
    const { clock, fsyncMillis } = this.#options;
    return new LogThread({
      writer: {
        append: (entries) => storage.append(entries),
        flush: (done) => {
          const duration = fsyncMillis();
          if (Number.isFinite(duration)) clock.after(duration, done);
        },
        tryFlushSync: () => false,
        prefersSync: false,
        failed: false,
        writtenMillis: 0,
      },
      votes: {
        stage: (state) => {
          const before = storage.initialState().hardState;
          storage.setHardState(state);
          return state.term !== before?.term || state.vote !== before.vote;
        },
        flush: (done) => done(),
      },
      clock,
      runningMillis: () => clock.now(),
      isAlone: () => false,
      deliver: (responses) => this.#deliver(responses),
      install: (_snapshot, done) => done(),
      onDone: () => this.work(),
      onFlushed: () => {},
    });
  }
}
