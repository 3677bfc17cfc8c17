// A member's external dependencies: disk, clock, randomness, passwords, logging, and the network to other members.

import type { HeldMemory } from "../base/held-memory.ts";
import type { Clock } from "../ports/clock.ts";
import type { Cpu } from "../ports/cpu.ts";
import type { Passwords, SignedTokens } from "../ports/credentials.ts";
import type { Digest } from "../ports/digest.ts";
import type { Disk } from "../ports/disk.ts";
import type { Journal } from "../ports/journal.ts";
import type { Logger } from "../ports/logger.ts";
import type { Metrics } from "../ports/metrics.ts";
import type { Metronome } from "../ports/metronome.ts";
import type { Random } from "../ports/random.ts";
import type { DatabaseLock } from "../storage/etcdfile/import.ts";
import type { LogLimits } from "../storage/log/disk-budget.ts";
import type { ReplacedRaftParts } from "./consensus/replaced-parts.ts";
import type { Probe } from "./membership/reconfiguration.ts";
import type { Connect } from "./network/network.ts";
import type { PeerClient } from "./network/transport.ts";
import type { Replica } from "./replica.ts";
import type { LeaseTime, ObserveExpiry } from "./upkeep/lease-keeper.ts";

/** The parts that the simulation replaces in a member that behaves like etcd. */
export type ReplacedParts = ReplacedRaftParts & {
  readonly newLeaseTime: (clock: Clock) => LeaseTime;
  readonly newWriteProbe: (replica: Replica) => Probe;
};

export type World = {
  readonly disk: Disk;
  readonly clock: Clock;
  /** Shared with the periodic work outside the member. If undefined, the member has its own. */
  readonly metronome?: Metronome;
  /** If undefined, only late ticks show that the member lacks CPU time. */
  readonly cpu?: Cpu;
  readonly digest: Digest;
  readonly random: Random;
  readonly passwords: Passwords;
  /** Undefined if the member uses simple tokens. */
  readonly signedTokens?: SignedTokens | undefined;
  readonly logger: Logger;
  /** For raft's own log lines, which etcd logs under a separate name. Defaults to `logger`. */
  readonly raftLogger?: Logger;
  /** Creates the member's network, which delivers to `receiver`. Undefined for a single member. */
  readonly connect?: Connect;
  /**
   * If set, the replicated log is stored in this journal, and Raft is not used. The caller closes it after the member.
   */
  readonly journal?: Journal | undefined;
  /** The minimum size of the rows between two snapshots in the journal. Simulations use a small value. */
  readonly journalSnapshotBytes?: number;
  /** If undefined, no metrics are recorded. */
  readonly metrics?: Metrics;
  /** Tracks the input and the responses that the server holds for its clients. It has default limits if absent. */
  readonly clientMemory?: HeldMemory;
  /** Connects the expiry of leases to the audit log. */
  readonly auditExpiries?: ((replica: Replica) => ObserveExpiry) | undefined;
  /** Takes bbolt's lock on an etcd database. Resolves to undefined if another process holds it. */
  readonly lockDatabase: (path: string) => Promise<DatabaseLock | undefined>;
  /** Sizes of the log's files and caches, instead of the defaults. Simulations use small ones. */
  readonly logLimits?: LogLimits;
  /** Exits the process, because continuing could break a guarantee. */
  readonly onFatal: (error: Error) => void;
  /** Used to query other members before this member is open. If undefined, histories are not compared. */
  readonly peers?: PeerClient;
  readonly replaced?: ReplacedParts;
};
