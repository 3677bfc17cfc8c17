// Limits the effect of a memory limit that is smaller than that of the other voters (decision 311). While they form a
// quorum with ample room, this member raises no alarm at its memory quota. It is then "out of memory": it neither leads
// nor serves, and stops applying before its limit. It must keep voting, and acknowledges as long as its log may grow.
import type { MemberId } from "../../base/brand.ts";
import { humanBytes } from "../../base/go/human-bytes.ts";
import {
  advisedLimitMib,
  isHeapBound,
  type MemoryUse,
  memoryLimitFor,
  memoryQuotaBytes,
  memoryQuotaUsed,
  memoryUseOf,
  quotaShare,
} from "../../core/apply/memory-quota.ts";
import { databaseBytes } from "../../core/apply/quota.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { quorumOf } from "../../core/cluster/quorum.ts";
import { entryTableBytes } from "../../storage/log/files/entry-table.ts";
import type { MemoryPressure } from "../consensus/engine.ts";
import {
  askTimeoutMillis,
  conditionsOf,
  type PeerReports,
  type Report,
  reachedOnlyByLeader,
} from "../network/peer-reports.ts";
import type { Replica } from "../replica.ts";
import type { AlarmRaiser, Room } from "../upkeep/alarm-raiser.ts";
import { ASK_INTERVAL_MILLIS, ROUNDS_BEFORE_ALARM } from "./full-device.ts";
import { FIRST_MEMORY_STATE, type MemoryFacts, nextMemoryState } from "./memory-state.ts";
import { canLead, type Succession } from "./succession.ts";

/**
 * Data that takes no more than this share of a memory quota leaves ample room. Above it, a member starts to ask the
 * others, so that it knows their room when it reaches its quota.
 */
const AMPLE_SHARE = 0.8;
/**
 * Applying stops at this share of the memory quota. Up to it, a compaction in the log can bring the member back. The
 * memory holds 2.2 quotas, and one more entry can add the tombstones of all keys.
 */
const APPLY_SHARE_MAX = 1.5;
/** The same while no quorum has room, and the most that the present index and that of a snapshot may take together. */
const INDEXES_SHARE_MAX = 2;
/** The positions of unapplied entries may take this share of the memory quota. */
const BACKLOG_SHARE_MAX = 0.25;
/** The limit of their size on disk is the backend quota, or this if there is none. */
const BACKLOG_BYTES_MAX = 8 * 2 ** 30;
/** The cluster needs no alarm to protect a member that is already out, so that waits for the restart of a voter. */
const ROUNDS_BEFORE_ABSENCE = 5;
/** The data must fit for this many rounds. Meanwhile a leader prepares to send a snapshot (version-monitor.ts). */
const ROUNDS_BEFORE_COPY = 4;
/** A member whose copy did not fit after all waits this long before it takes another. */
const COPY_PAUSE_MILLIS = 60 * 60 * 1000;
/** A member that does not apply cannot see its alarm. It proposes it in the first rounds of a term, and then rarely. */
const ANNOUNCEMENTS = { first: 3, everyRounds: 30 };
const MIB = 2 ** 20;

/** See Rebuilder. */
export interface Recovery {
  takeSmallerCopy(): void;
  remember(members: readonly ClusterMember[]): void;
}

type Parts = {
  readonly alarms: Pick<AlarmRaiser, "announce">;
  readonly reports: PeerReports;
  readonly succession: Succession;
};

/** Whether the member has neither run out of memory nor out of disk space. */
function takesWrites(report: Report): boolean {
  return !conditionsOf(report).some((name) => name === "outOfMemory" || name === "diskFull");
}

export class FullMemory implements MemoryPressure {
  readonly #replica: Replica;
  readonly #parts: Parts;
  #state = FIRST_MEMORY_STATE;
  /** Undefined on a journal, whose replicas cannot stop applying, and always raise the alarm. */
  #recovery: Recovery | undefined;
  #room: Room = "unknown";
  #reports: readonly Report[] = [];
  /** What the cluster's data took when another voter last told. */
  #clusterUse: MemoryUse | undefined;
  #asking: Promise<void> | undefined;
  #askAt = 0;
  #handOverAt = 0;
  #copyAt = 0;
  #roundsWithoutQuorum = 0;
  #roundsThatFit = 0;
  #announced = { what: "", rounds: 0 };
  #loggedBytes = 0;

  constructor(replica: Replica, parts: Parts) {
    this.#replica = replica;
    this.#parts = parts;
  }

  /** Call on a Raft member, before it starts. */
  enable(recovery: Recovery): void {
    const { conditions, clock, options } = this.#replica;
    if (options.memory !== undefined) this.#recovery = recovery;
    if (conditions.has("rebuilding")) this.#copyAt = clock.now() + COPY_PAUSE_MILLIS;
  }

  get room(): Room {
    return this.#others.length === 0 ? "none" : this.#room;
  }

  get isOutOfMemory(): boolean {
    return this.#state.kind !== "serving";
  }

  get isHolding(): boolean {
    return this.#state.kind === "holding" || this.isCutOff;
  }

  /** While this member is out of memory, the memory limit that it needs; otherwise 0. */
  get neededBytes(): number {
    return this.isOutOfMemory
      ? Math.max(this.#replica.options.memory!.limitBytes, advisedLimitMib(this.#indexBytes) * MIB)
      : 0;
  }

  get #indexBytes(): number {
    return Math.max(memoryUseOf(this.#replica).indexBytes, this.#clusterUse?.indexBytes ?? 0);
  }

  get holdsEntries(): boolean {
    const used = memoryQuotaUsed(this.#replica);
    if (used < APPLY_SHARE_MAX || this.#others.length === 0) return false;
    if (this.#room !== "none") return true;
    // If no member has more memory, all must go on, or they would never apply the deletes that end the alarm.
    return (
      used >= INDEXES_SHARE_MAX && this.#reports.some((each) => takesWrites(each) && this.#isLarger(each))
    );
  }

  get isCutOff(): boolean {
    return this.#state.kind === "cutOff";
  }

  standIn(leader: MemberId): MemberId | undefined {
    const others = this.#candidates.filter(({ id }) => id !== leader);
    // Followers rarely exchange messages, so another one may not look connected.
    return this.#parts.succession.best(others) ?? others[0]?.id;
  }

  /** Call after entries were applied, because a flood can fill much of a quota within one heartbeat. */
  applied(): void {
    if (this.#recovery !== undefined && memoryQuotaUsed(this.#replica) >= AMPLE_SHARE) this.#askIfDue();
  }

  /** Call at every heartbeat. */
  check(): void {
    const replica = this.#replica;
    if (this.#recovery === undefined) return;
    const now = replica.clock.now();
    if (this.#state.kind === "serving" && memoryQuotaUsed(replica) < AMPLE_SHARE) {
      if (!this.#state.isProven) this.#update();
      this.#room = "unknown";
      this.#roundsWithoutQuorum = 0;
      if (this.#asking === undefined) this.#askAt = 0;
      return;
    }
    this.#askIfDue();
    this.#update();
    if (!this.isOutOfMemory || !replica.engine.isLeader || now < this.#handOverAt) return;
    this.#handOverAt = now + replica.options.electionMillis;
    this.#parts.succession.handOver(this.#candidates, "this member is out of memory");
  }

  /** Rejects if the leader's snapshot would not fit beside the present index, and the cluster can do without it. */
  async admitSnapshot(from: MemberId, index: number): Promise<void> {
    const replica = this.#replica;
    const sender = this.#others.filter(({ id }) => id === from);
    // A snapshot that fits must not wait for a voter that hangs.
    if (sender.length === 0 || this.#snapshotFits(await this.#parts.reports.refresh(sender))) return;
    await this.#ask();
    const isDispensable = this.#room === "quorum" || this.#room === "absent" || this.holdsEntries;
    if (!isDispensable || replica.stopped) return;
    this.#update("snapshot refused", index);
    throw new Error("the snapshot does not fit into the memory of this member");
  }

  /** The size of an etcd member's data is only an estimate, which must not keep a sound member from catching up. */
  #snapshotFits(reports: readonly Report[]): boolean {
    const [used, use] = [memoryQuotaUsed(this.#replica), this.#largestUse(reports)];
    if (use === undefined) return used < 1;
    const share = this.#shareOf(use);
    return share < APPLY_SHARE_MAX && used + share <= INDEXES_SHARE_MAX;
  }

  /** A member that replays or holds back entries has an old membership, but may remember a newer one. */
  get #voters(): readonly ClusterMember[] {
    const { remembered, voters } = this.#replica.membership;
    return remembered.length > 0 ? remembered.filter(({ isLearner }) => !isLearner) : voters;
  }

  get #others(): readonly ClusterMember[] {
    return this.#recovery === undefined ? [] : this.#voters.filter(({ id }) => id !== this.#replica.localId);
  }

  get #candidates(): readonly Report[] {
    const withRoom = this.#reports.filter((each) => canLead(each) && this.#hasRoom(each));
    return withRoom.length > 0 ? withRoom : this.#reports.filter(canLead);
  }

  #shareOf(use: MemoryUse | undefined): number {
    return use === undefined ? Number.POSITIVE_INFINITY : quotaShare(use, this.#replica.options.memory!);
  }

  /**
   * Whether the data that fills this member's quota would leave ample room in the other's. The other's own use does not
   * show that, because it may be behind.
   */
  #isLarger({ cairn }: Report): boolean {
    if (cairn === undefined) return true;
    const { memory } = cairn;
    if (memory === undefined) return false;
    return [memoryUseOf(this.#replica), memory].some(
      (use) => quotaShare(use, memory) < AMPLE_SHARE * this.#shareOf(use),
    );
  }

  #hasRoom(report: Report): boolean {
    const memory = report.cairn?.memory;
    const isFilled = memory !== undefined && quotaShare(memory, memory) > AMPLE_SHARE;
    return takesWrites(report) && !isFilled && this.#isLarger(report);
  }

  #askIfDue(): void {
    const replica = this.#replica;
    if (replica.clock.now() >= this.#askAt) this.#ask().catch((error: unknown) => replica.fatal(error));
  }

  #ask(): Promise<void> {
    this.#asking ??= this.#round().finally(() => {
      this.#asking = undefined;
      this.#askAt = this.#replica.clock.now() + ASK_INTERVAL_MILLIS;
    });
    this.#askAt = Number.POSITIVE_INFINITY;
    return this.#asking;
  }

  async #round(): Promise<void> {
    const replica = this.#replica;
    if (this.isHolding) await this.#learnMembers();
    const others = this.#others;
    let spare = others.length - quorumOf(this.#voters.length);
    // The alarm does not wait for a slow member whose report cannot change the outcome.
    const onReport = (report: Report): void => {
      if (this.#room === "unknown" && !this.#hasRoom(report) && --spare < 0) this.#room = "none";
    };
    const reports = await this.#parts.reports.refresh(others, { onReport });
    if (replica.stopped) return;
    this.#reports = reports;
    this.#room = this.#judge(others.length - reports.length);
    const reported = this.#largestUse(reports);
    if (reported !== undefined || !this.isHolding) this.#clusterUse = reported;
    this.#update(this.room === "none" || this.#snapshotFits(reports) ? "snapshot is welcome" : undefined);
    if (this.isHolding) await this.#whileStopped(reported);
    else this.#roundsThatFit = 0;
  }

  #judge(silent: number): Room {
    const quorum = quorumOf(this.#voters.length);
    const withRoom = this.#reports.filter((each) => this.#hasRoom(each)).length;
    const hasQuorum = withRoom + Math.min(silent, reachedOnlyByLeader(this.#reports)) >= quorum;
    const rounds = hasQuorum ? 0 : this.#roundsWithoutQuorum + 1;
    this.#roundsWithoutQuorum = rounds;
    if (hasQuorum) return "quorum";
    if (withRoom + silent < quorum) return "none";
    // A member that is cut off has learned nothing, and must not come back with an alarm.
    if (this.#reports.length === 0 && (this.isOutOfMemory || this.#replica.engine.leader === 0n)) {
      this.#roundsWithoutQuorum = 0;
      return this.isOutOfMemory ? this.#room : "unknown";
    }
    if (!this.isOutOfMemory || withRoom === 0) return rounds < ROUNDS_BEFORE_ALARM ? this.#room : "none";
    return rounds < ROUNDS_BEFORE_ABSENCE ? this.#room : "absent";
  }

  #largestUse(reports: readonly Report[]): MemoryUse | undefined {
    const uses = reports.flatMap((each) =>
      conditionsOf(each).includes("outOfMemory") ? [] : (each.cairn?.memory ?? []),
    );
    return uses.sort((a, b) => this.#shareOf(b) - this.#shareOf(a))[0];
  }

  /** etcd tells only the size of its database. This assumes that it holds the same kind of data as this member's. */
  async #estimatedUse(): Promise<MemoryUse | undefined> {
    const replica = this.#replica;
    const etcd = this.#reports.find(({ cairn }) => cairn === undefined);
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
    const source = this.#reports.find(takesWrites);
    if (source === undefined) return;
    const found = await replica.network.peers
      .members(source.peerUrls, askTimeoutMillis(replica))
      .catch(() => undefined);
    if (replica.stopped || found?.clusterId !== replica.membership.clusterId) return;
    if (found.members.some(({ id }) => id === replica.localId)) this.#recovery!.remember(found.members);
  }

  async #whileStopped(reported: MemoryUse | undefined): Promise<void> {
    const replica = this.#replica;
    this.#announce();
    this.#checkBacklog();
    const use = reported ?? (await this.#estimatedUse());
    if (replica.stopped) return;
    this.#clusterUse = use ?? this.#clusterUse;
    const fits = this.#room === "quorum" && this.#shareOf(use) <= AMPLE_SHARE;
    this.#roundsThatFit = fits ? this.#roundsThatFit + 1 : 0;
    if (this.#roundsThatFit >= ROUNDS_BEFORE_COPY && replica.clock.now() >= this.#copyAt)
      this.#recovery!.takeSmallerCopy();
  }

  #announce(): void {
    const { engine } = this.#replica;
    if (engine.leader === 0n || this.#reports.length === 0 || this.#room === "unknown") return;
    const isRaised = this.#room !== "quorum";
    const what = `${engine.term} ${isRaised}`;
    const rounds = what === this.#announced.what ? this.#announced.rounds + 1 : 0;
    this.#announced = { what, rounds };
    if (rounds < ANNOUNCEMENTS.first || rounds % ANNOUNCEMENTS.everyRounds === 0)
      this.#parts.alarms.announce(isRaised);
  }

  #checkBacklog(): void {
    const { log, engine, options, logger } = this.#replica;
    if (this.#state.kind !== "holding") return;
    const [applied, last] = [engine.appliedIndex, log.raft.lastIndex()];
    const bytes = log.raft.bytesAfter(applied);
    const isFull =
      bytes >= Math.min(options.quotaBytes, BACKLOG_BYTES_MAX) ||
      entryTableBytes(applied, last) >= BACKLOG_SHARE_MAX * memoryQuotaBytes(options.memory!.limitBytes);
    if (!isFull) return;
    this.#update("backlog is full");
    logger.error(
      "this member is out of memory and its log is full; it votes, but acknowledges no more writes",
      {
        "unapplied-entries": last - applied,
        "unapplied-size": humanBytes(bytes),
        advice: this.#advice,
      },
    );
  }

  #update(event?: MemoryFacts["event"], snapshotIndex = 0): void {
    const { engine, logger, conditions } = this.#replica;
    const [used, wasOut, wasHolding] = [memoryQuotaUsed(this.#replica), this.isOutOfMemory, this.isHolding];
    this.#state = nextMemoryState(this.#state, {
      used,
      room: this.room,
      hasPeerWithRoom: this.#reports.some((each) => this.#hasRoom(each)),
      holdsEntries: this.holdsEntries,
      isStarting: conditions.has("starting"),
      applied: engine.appliedIndex,
      committed: Math.max(engine.committedIndex, snapshotIndex),
      event,
    });
    if (this.isHolding && !wasHolding) this.#announced = { what: "", rounds: 0 };
    if (this.isOutOfMemory) this.#stayOut(wasOut);
    else if (wasOut) {
      conditions.set("outOfMemory", false);
      this.#loggedBytes = 0;
      logger.warn("this member serves clients again", { "memory-quota-used": used.toFixed(2) });
    }
  }

  /** Logs the limit that is needed, and again whenever the data has outgrown it. */
  #stayOut(wasOut: boolean): void {
    const replica = this.#replica;
    const { limitBytes } = replica.options.memory!;
    replica.conditions.set(
      "outOfMemory",
      `this member is out of memory, and needs a memory limit of ${Math.ceil(this.neededBytes / MIB)} MiB`,
    );
    if (wasOut && memoryLimitFor(this.#indexBytes) <= Math.max(this.#loggedBytes, limitBytes)) return;
    this.#loggedBytes = this.neededBytes;
    replica.logger.error("this member is out of memory and serves no clients; the other members continue", {
      "memory-limit": humanBytes(limitBytes),
      "needed-memory-limit": humanBytes(this.neededBytes),
      advice: this.#advice,
    });
  }

  get #advice(): string {
    const replica = this.#replica;
    const larger = isHeapBound(memoryUseOf(replica), replica.options.memory!)
      ? "a larger heap for its leases (Cairn's npm package with NODE_OPTIONS=--max-old-space-size) and "
      : "";
    return `restart this member with ${larger}a memory limit of at least ${Math.ceil(this.neededBytes / MIB)} MiB; or delete keys, revoke leases and compact through the other members`;
  }
}
