// What the HTTP endpoints need from the member. Everything is synchronous except the probe and the conditions.
import type { EtcdError } from "../../base/errors.ts";
import type { ConditionName } from "../../member/health/conditions.ts";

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
  /** Calls `done` with the message of the condition, or with undefined. It may first wait for the running log write. */
  condition(name: ConditionName, done: (message: string | undefined) => void): void;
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
