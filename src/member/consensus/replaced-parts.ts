// The parts of the Raft engine that the simulation replaces in a member that behaves like etcd.
import type { Config } from "../../core/raft/config.ts";
import type { RawNode } from "../../core/raft/raw-node.ts";
import type { ElectionTimer, ElectionTiming, OwnDisk } from "./elections.ts";
import type { TickerOptions, Ticks } from "./ticker.ts";

export type ReplacedRaftParts = {
  readonly raftConfig: Partial<Config>;
  readonly newTicker: (options: TickerOptions, isFlushing: () => boolean) => Ticks;
  readonly newElectionTimer: (node: RawNode, disk: OwnDisk, timing: ElectionTiming) => ElectionTimer;
};
