// etcd's variants of the parts that time a member's ticks, elections and leases, and that check a membership change.
import { type Message, MessageType } from "../core/raft/message.ts";
import { StateType } from "../core/raft/raft.ts";
import type { RawNode } from "../core/raft/raw-node.ts";
import { ElectionTimer, type ElectionTiming, type OwnDisk } from "../member/consensus/elections.ts";
import type { TickerOptions, Ticks } from "../member/consensus/ticker.ts";
import type { ReplacedParts } from "../member/world.ts";
import type { Metronome, PeriodicTimer } from "../ports/metronome.ts";
import { overriding } from "./overriding.ts";

/** etcd renews leases without a quorum for this many intervals after a tick (isActive in server/etcdserver/server.go, 3.7). */
const ACTIVE_TICKS = 3;

export const ETCD_PARTS: ReplacedParts = {
  // Turns off the options of the Raft core that etcd lacks.
  raftConfig: {
    electionDelay: undefined,
    aheadBytesMax: () => 0,
    readIndexCountsAsAck: false,
    earlyCommit: undefined,
    maxInflightBytes: 0,
  },
  newTicker: (options, isFlushing) => new EtcdTicker(options, isFlushing),
  newElectionTimer,
  newLeaseTime: (clock) => ({ tick: () => {}, now: () => clock.now() }),
  // etcd asks only whether a member is connected.
  newWriteProbe: (replica) => ({
    write:
      async () =>
      async ({ id }) =>
        id === replica.localId || replica.network.transport.activeSince(id) !== undefined
          ? "healthy"
          : "failed",
  }),
};

/** A tick is only a tick, and none passes while the log is flushed (server/etcdserver/raft.go, 3.7). */
class EtcdTicker implements Ticks {
  readonly isInDoubt = false;
  readonly #options: TickerOptions;
  readonly #isFlushing: () => boolean;
  #timer: PeriodicTimer | undefined;
  #tickedAt = Number.NEGATIVE_INFINITY;

  constructor(options: TickerOptions, isFlushing: () => boolean) {
    this.#options = options;
    this.#isFlushing = isFlushing;
  }

  start(metronome: Metronome): void {
    const { clock, heartbeatMillis, onTick } = this.#options;
    this.#timer = metronome.every(heartbeatMillis, () => {
      if (this.#isFlushing()) return;
      this.#tickedAt = clock.now();
      onTick(1);
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  get isActive(): boolean {
    return this.#options.clock.now() - this.#tickedAt < ACTIVE_TICKS * this.#options.heartbeatMillis;
  }

  get runningMillis(): number {
    return this.#options.clock.now();
  }

  roleChanged(): void {}

  applied(): void {}
}

/** Leaves the timing to raft, and ignores late votes. */
function newElectionTimer(node: RawNode, disk: OwnDisk, timing: ElectionTiming): ElectionTimer {
  return overriding(new ElectionTimer(node, disk, timing), {
    admits: ({ type, reject }: Message) =>
      type !== MessageType.MsgVoteResp || reject || node.state !== StateType.PreCandidate,
    tick: () => node.tick(),
  });
}
