// What the HTTP endpoints need from the member. Everything is synchronous except the probe.
import type { EtcdError } from "../../base/errors.ts";

export type ActiveAlarm = {
  /** Hexadecimal, like ids in etcd's log. */
  readonly memberId: string;
  /** etcd's name: NOSPACE or CORRUPT. */
  readonly name: string;
};

export interface HealthSource {
  alarms(): readonly ActiveAlarm[];
  hasLeader(): boolean;
  isLearner(): boolean;
  /** True if the device has no free space, so that the member will soon be unable to acknowledge writes. */
  deviceFull(): boolean;
  /** A log write has been running for longer than an election timeout. */
  diskStalled?(): boolean;
  /** Says so if files of the log have lost their names. */
  lostFiles?(): string | undefined;
  /** Says so while the member is out of memory, and serves no clients. */
  memoryProblem?(): string | undefined;
  /** The reason why a replica cannot use its journal now, or undefined. */
  journalProblem?(): string | undefined;
  /**
   * Reads one key as root, through the quorum unless `serializable`. Calls `done` exactly once, with an error
   * if the read failed. The member applies its request timeout.
   */
  probe(serializable: boolean, done: (error: EtcdError | undefined) => void): void;
  /** For example `3.7.0`. Undefined if it is not decided yet, or unknown. */
  clusterVersion(): string | undefined;
  storageVersion(): string | undefined;
  /** Raft status as JSON, in the format of /debug/vars. */
  raftStatus(): string;
  authEnabled(): boolean;
}
