// Watches the memory of a Raft member whose limit is known, and asks the other voters at intervals while it is short.
// memory-policy.ts decides what follows.
import type { MemberId } from "../../base/brand.ts";
import { type MemoryUse, memoryQuotaUsed, memoryUseOf } from "../../core/apply/memory-quota.ts";
import { databaseBytes } from "../../core/apply/quota.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { quorumOf } from "../../core/cluster/quorum.ts";
import { entryTableBytes } from "../../storage/log/files/entry-table.ts";
import type { MemoryPressure } from "../consensus/engine.ts";
import { askTimeoutMillis } from "../network/peer-reports.ts";
import type { Replica } from "../replica.ts";
import type { Headroom } from "../upkeep/alarm-raiser.ts";
import type { Perform } from "./actions.ts";
import { ASK_INTERVAL_MILLIS } from "./headroom.ts";
import {
  AMPLE_SHARE,
  APPLY_SHARE_MAX,
  largestUse,
  type OwnMemory,
  snapshotFits,
  successorsAmong,
  takesWrites,
} from "./memory-headroom.ts";
import { isHolding } from "./memory-mode.ts";
import {
  decideMemory,
  firstMemoryState,
  headroomOf,
  holdsEntries,
  isAtRest,
  isDispensable,
  isOutOfMemory,
  type MemoryEvent,
  type MemoryFacts,
  type MemoryState,
  neededBytes,
  needsReports,
} from "./memory-policy.ts";
import type { Polling } from "./polling.ts";
import type { Succession } from "./succession.ts";

/** See Rebuilder. */
export interface Recovery {
  /** True if this process begins by taking a copy. */
  readonly beginsWithCopy: boolean;
  takeSmallerCopy(): void;
  remember(members: readonly ClusterMember[]): void;
}

type Parts = {
  readonly polling: Polling;
  readonly perform: Perform;
  readonly succession: Pick<Succession, "best">;
  readonly recovery: Recovery;
};

export class FullMemory implements MemoryPressure {
  readonly #replica: Replica;
  readonly #parts: Parts;
  #state: MemoryState;
  #asking: Promise<void> | undefined;
  #askAt = 0;

  constructor(replica: Replica, parts: Parts) {
    this.#replica = replica;
    this.#parts = parts;
    this.#state = firstMemoryState(replica.clock.now(), parts.recovery.beginsWithCopy);
  }

  get headroom(): Headroom {
    return headroomOf(this.#state, { otherVoters: this.#others.length });
  }

  get isOutOfMemory(): boolean {
    return isOutOfMemory(this.#state);
  }

  get isHolding(): boolean {
    return isHolding(this.#state.mode);
  }

  get isCutOff(): boolean {
    return this.#state.mode.kind === "cutOff";
  }

  /** While this member is out of memory, the memory limit that it needs; otherwise 0. */
  get neededBytes(): number {
    return this.isOutOfMemory ? neededBytes(this.#state, this.#own) : 0;
  }

  /** This is read before each batch, so the facts are gathered only when they matter. */
  get holdsEntries(): boolean {
    return memoryQuotaUsed(this.#replica) >= APPLY_SHARE_MAX && holdsEntries(this.#state, this.#facts);
  }

  alternativeSuccessor(leader: MemberId): MemberId | undefined {
    const others = successorsAmong(this.#state.reports, this.#own).filter(({ id }) => id !== leader);
    // Followers rarely exchange messages, so another one may not look connected.
    return this.#parts.succession.best(others) ?? others[0]?.id;
  }

  /** Call after entries were applied, because a flood can fill much of a quota within one heartbeat. */
  applied(): void {
    if (memoryQuotaUsed(this.#replica) >= AMPLE_SHARE) this.#askIfDue();
  }

  /** Call once per heartbeat interval. */
  tick(): void {
    const isShort = needsReports(this.#state, memoryQuotaUsed(this.#replica));
    if (isShort) this.#askIfDue();
    else this.#askAt = 0;
    if (isShort || !isAtRest(this.#state)) this.#decide({ kind: "heartbeat" });
  }

  /** Rejects if the leader's snapshot would not fit beside the present index, and the cluster can do without it. */
  async admitSnapshot(from: MemberId, index: number): Promise<void> {
    const sender = this.#others.filter(({ id }) => id === from);
    if (sender.length === 0) return;
    // A snapshot that fits must not wait for a voter that hangs.
    const { reports } = await this.#parts.polling.round(sender);
    if (snapshotFits(reports, this.#own)) return;
    await this.#ask();
    if (!isDispensable(this.#state, this.#facts) || this.#replica.stopped) return;
    this.#decide({ kind: "snapshot refused", index });
    throw new Error("the snapshot does not fit into the memory of this member");
  }

  /** A member that replays or holds back entries has an old membership, but may remember a newer one. */
  get #voters(): readonly ClusterMember[] {
    const { remembered, voters } = this.#replica.membership;
    return remembered.length > 0 ? remembered.filter(({ isLearner }) => !isLearner) : voters;
  }

  get #others(): readonly ClusterMember[] {
    return this.#voters.filter(({ id }) => id !== this.#replica.localId);
  }

  get #own(): OwnMemory {
    return { use: memoryUseOf(this.#replica), limits: this.#replica.options.memory! };
  }

  get #facts(): MemoryFacts {
    const { clock, conditions, engine, options } = this.#replica;
    return {
      ...this.#own,
      now: clock.now(),
      otherVoters: this.#others.length,
      quorum: quorumOf(this.#voters.length),
      isStarting: conditions.has("starting"),
      hasLeader: engine.leader !== 0n,
      isLeader: engine.isLeader,
      term: engine.term,
      applied: engine.appliedIndex,
      committed: engine.committedIndex,
      electionMillis: options.electionMillis,
    };
  }

  #decide(event: MemoryEvent): void {
    const { state, actions } = decideMemory(this.#state, this.#facts, event);
    this.#state = state;
    this.#parts.perform(actions);
  }

  #askIfDue(): void {
    const replica = this.#replica;
    if (this.#asking === undefined && replica.clock.now() >= this.#askAt)
      this.#ask().catch((error: unknown) => replica.fatal(error));
  }

  #ask(): Promise<void> {
    this.#asking ??= this.#round().finally(() => {
      this.#asking = undefined;
      this.#askAt = this.#replica.clock.now() + ASK_INTERVAL_MILLIS;
    });
    return this.#asking;
  }

  async #round(): Promise<void> {
    const replica = this.#replica;
    if (this.isHolding) await this.#learnMembers();
    this.#decide({ kind: "round begins" });
    const round = await this.#parts.polling.round(this.#others, {
      onReport: (report) => this.#decide({ kind: "report", report }),
    });
    if (replica.stopped) return;
    this.#decide({ kind: "round ends", ...round });
    if (!this.isHolding) return;
    if (!this.isCutOff) this.#measureBacklog();
    const use = largestUse(round.reports, this.#own.limits) ?? (await this.#estimatedUse());
    if (!replica.stopped) this.#decide({ kind: "cluster's data", use });
  }

  #measureBacklog(): void {
    const { log, engine, options } = this.#replica;
    const [applied, last] = [engine.appliedIndex, log.raft.lastIndex()];
    this.#decide({
      kind: "backlog",
      entries: last - applied,
      bytes: log.raft.bytesAfter(applied),
      tableBytes: entryTableBytes(applied, last),
      quotaBytes: options.quotaBytes,
    });
  }

  /** etcd reports only the size of its database. This assumes that it holds the same kind of data as this member's. */
  async #estimatedUse(): Promise<MemoryUse | undefined> {
    const replica = this.#replica;
    const etcd = this.#state.reports.find(({ cairn }) => cairn === undefined);
    if (etcd === undefined) return undefined;
    const bytes = await replica.network.peers
      .databaseBytes(etcd.clientUrls, askTimeoutMillis(replica))
      .catch(() => undefined);
    if (bytes === undefined) return undefined;
    const [{ indexBytes, heapBytes }, factor] = [memoryUseOf(replica), bytes / databaseBytes(replica)];
    return { indexBytes: factor * indexBytes, heapBytes: factor * heapBytes };
  }

  /** Membership changes are among the entries that are not applied, but a new member may become the leader. */
  async #learnMembers(): Promise<void> {
    const replica = this.#replica;
    const source = this.#state.reports.find(takesWrites);
    if (source === undefined) return;
    const found = await replica.network.peers
      .members(source.peerUrls, askTimeoutMillis(replica))
      .catch(() => undefined);
    if (replica.stopped || found?.clusterId !== replica.membership.clusterId) return;
    if (found.members.some(({ id }) => id === replica.localId)) this.#parts.recovery.remember(found.members);
  }
}
