// One member: creates the jobs and services around a replica, starts and stops them, and forwards the engine's events
// to them. This class has no data logic. Services and jobs receive the components that they need, never the member.

import { assert, must } from "../base/assert.ts";
import type { HeldMemory } from "../base/held-memory.ts";
import { Signal } from "../base/signal.ts";
import { hexId } from "../core/cluster/ids.ts";
import type { Lineage } from "../core/cluster/lineage.ts";
import type { ClusterMember, MemberChange } from "../core/cluster/membership.ts";
import type { Timer } from "../ports/clock.ts";
import type { Cpu } from "../ports/cpu.ts";
import type { Passwords, SignedTokens } from "../ports/credentials.ts";
import type { Digest } from "../ports/digest.ts";
import type { Metronome } from "../ports/metronome.ts";
import type { Entry } from "../storage/log/contract.ts";
import { ApplyLoop } from "./apply/apply-loop.ts";
import { readAhead } from "./apply/read-ahead.ts";
import type { SkippedEntry } from "./apply/skipped-entries.ts";
import type { ApplyControl, Engine, EngineEvents } from "./consensus/engine.ts";
import { transferBeforeStop } from "./consensus/leadership.ts";
import type { DirectoryGuard } from "./damage/repair/directory-guard.ts";
import type { RepairHistory } from "./damage/repair/repair-history.ts";
import { Repairer } from "./damage/repair/repairer.ts";
import type { Recovery } from "./health/full-memory.ts";
import { Health } from "./health/health.ts";
import type { Job } from "./job.ts";
import { Departure } from "./membership/departure.ts";
import type { LineageFile } from "./membership/lineage-file.ts";
import { LineageGuard } from "./membership/lineage-guard.ts";
import type { ChangeApplier } from "./membership/member-change.ts";
import type { MemberRequests } from "./membership/reconfiguration.ts";
import { logRecoveredMembership, VersionMonitor } from "./membership/version-monitor.ts";
import { LeaderWatch } from "./network/leader-watch.ts";
import type { Network } from "./network/network.ts";
import { PeerReports } from "./network/peer-reports.ts";
import { Peers } from "./network/peers.ts";
import { Replica, type ReplicaParts } from "./replica.ts";
import { Callers } from "./requests/callers.ts";
import { Timeouts } from "./timeouts.ts";
import { AlarmRaiser, type Headroom } from "./upkeep/alarm-raiser.ts";
import { AutoCompactor } from "./upkeep/auto-compactor.ts";
import { Compaction } from "./upkeep/compaction.ts";
import { CorruptionCheck } from "./upkeep/corruption-check.ts";
import { GrowthTracker } from "./upkeep/growth-tracker.ts";
import { hashByRevision } from "./upkeep/hash-run.ts";
import { Housekeeping } from "./upkeep/housekeeping.ts";
import { LeaseKeeper, type LeaseTime, type ObserveExpiry } from "./upkeep/lease-keeper.ts";
import { PrefixQuotas } from "./upkeep/prefix-quotas.ts";
import { WatchPacer } from "./watch/watch-pacer.ts";

export type MemberParts = ReplicaParts & {
  /** Replaces all data of this member, when it cannot be repaired value by value. */
  readonly takeCopy: (why: string) => void;
  /** Undefined on a journal. */
  readonly recovery: Recovery | undefined;
  readonly metronome: Metronome;
  readonly hasJournal: boolean;
  readonly cpu: Cpu | undefined;
  readonly clientMemory: HeldMemory;
  readonly auditExpiries: ((replica: Replica) => ObserveExpiry) | undefined;
  readonly leaseTime?: LeaseTime | undefined;
  readonly repairHistory: RepairHistory;
  readonly digest: Digest;
  readonly random: (bound: number) => number;
  readonly lineage: { readonly file: LineageFile; readonly known: Lineage } | undefined;
  readonly skippedEntries: readonly SkippedEntry[];
  readonly passwords: Passwords;
  readonly signedTokens: SignedTokens | undefined;
};

/** The parts that differ between the engines. */
export type Replication = {
  readonly engine: Engine;
  readonly startEngine: (metronome: Metronome) => void;
  readonly network: Network;
  readonly changes: ChangeApplier;
  readonly requests: MemberRequests;
  /** The peers to connect to until the log provides the membership. */
  readonly initial: readonly ClusterMember[];
  /** The background jobs that only this engine needs. */
  readonly jobs?: readonly Job[];
  /** A replica of a journal needs none, because the database has its data. */
  readonly guard?: DirectoryGuard;
  /** Peer URLs that lead back to this process, although other members may advertise them too. */
  readonly skippedUrls?: readonly string[];
};

export class Member implements EngineEvents {
  readonly replica: Replica;
  readonly digest: Digest;
  readonly passwords: Passwords;
  readonly signedTokens: SignedTokens | undefined;
  readonly callers: Callers;
  readonly random: (bound: number) => number;
  readonly alarms: AlarmRaiser;
  readonly compaction: Compaction;
  readonly housekeeping: Housekeeping;
  readonly repairer: Repairer;
  readonly leases: LeaseKeeper;
  readonly leaderWatch: LeaderWatch;
  readonly corruptionCheck: CorruptionCheck;
  readonly watchPacer: WatchPacer;
  readonly health: Health;
  readonly lineage: LineageGuard | undefined;
  /**
   * Emitted when a batch has been applied and its replies written, so that the server flushes its sockets before the
   * next fsync of the log.
   */
  readonly batchReplied = new Signal();
  readonly departure: Departure;
  readonly #versions: VersionMonitor;
  /** Started and stopped in this order. */
  readonly #jobs: Job[];
  readonly #metronome: Metronome;
  readonly #applyLoop: ApplyLoop;
  readonly #timeouts: Timeouts;
  #peers: Peers | undefined;
  #replication: Replication | undefined;

  constructor(parts: MemberParts) {
    // No closure may capture `parts`, which would keep the first store in memory after a snapshot has replaced it.
    const { onFatal } = parts;
    const replica = new Replica({
      ...parts,
      onFatal: (error) => {
        if (!this.departure.ignores(error)) onFatal(error);
      },
    });
    this.replica = replica;
    this.#metronome = parts.metronome;
    this.digest = parts.digest;
    this.passwords = parts.passwords;
    this.signedTokens = parts.signedTokens;
    this.random = parts.random;
    this.callers = new Callers({ replica, digest: parts.digest, signedTokens: parts.signedTokens });
    this.#timeouts = new Timeouts(replica);
    this.departure = new Departure(replica);
    this.lineage =
      parts.lineage && new LineageGuard(replica, parts.lineage.file, parts.lineage.known, parts.digest);
    const headroom = (): Headroom => this.health.memory?.headroom ?? "none";
    const quotas = new PrefixQuotas(replica);
    this.alarms = new AlarmRaiser(replica, headroom, quotas, new GrowthTracker(replica));
    this.compaction = new Compaction(replica, () => {
      quotas.compacted();
      this.alarms.clearNoSpace();
    });
    this.leases = new LeaseKeeper(
      replica,
      parts.clientMemory,
      parts.auditExpiries?.(replica),
      parts.leaseTime,
    );
    const reports = new PeerReports(replica);
    const { cpu, recovery } = parts;
    this.health = new Health(replica, { alarms: this.alarms, leases: this.leases, reports, cpu, recovery });
    this.leaderWatch = new LeaderWatch(replica);
    this.#versions = new VersionMonitor(replica, reports);
    this.corruptionCheck = new CorruptionCheck(replica, {
      hashByRevision: (revision) => hashByRevision(replica, revision),
      raiseCorrupt: (id) => this.alarms.raiseCorrupt(id),
    });
    this.housekeeping = new Housekeeping(replica);
    this.repairer = new Repairer(replica, {
      digest: parts.digest,
      source: this.housekeeping.source,
      history: parts.repairHistory,
      takeCopy: parts.takeCopy,
      members: () => replica.membership.contacts(),
      hasJournal: parts.hasJournal,
    });
    this.watchPacer = new WatchPacer(replica, parts.random);
    const { autoCompaction } = replica.options;
    this.#jobs = [
      this.#versions,
      this.health,
      this.#newSweep(),
      this.housekeeping,
      this.repairer,
      this.leases,
      this.corruptionCheck,
      ...(autoCompaction === undefined ? [] : [new AutoCompactor(replica, autoCompaction)]),
    ];
    this.#applyLoop = new ApplyLoop(replica, {
      alarms: this.alarms,
      compaction: this.compaction,
      leases: this.leases,
      versions: this.#versions,
      changes: () => this.#started.changes,
      memberChanged: (change) => this.#memberChanged(change),
      skippedEntries: parts.skippedEntries,
    });
    replica.replaced.add(() => this.#stateReplaced());
  }

  /** Call once. The engine and the network are passed here because creating them requires the member. */
  start(replication: Replication): void {
    assert(this.#replication === undefined, "a member is started once");
    this.#replication = replication;
    const { engine, network, initial } = replication;
    const { replica } = this;
    const { membership, options, logger, store } = replica;
    replica.connect(engine, network);
    this.#peers = new Peers(network.transport, membership, replication.skippedUrls);
    logger.info("starting etcd server", {
      "local-member-id": hexId(membership.localId),
      "local-server-version": options.serverVersion,
      "cluster-version": membership.version ?? "to_be_decided",
    });
    this.#peers.sync(initial);
    this.#jobs.push(...(replication.jobs ?? []));
    logRecoveredMembership(replica);
    replication.startEngine(this.#metronome);
    const { values } = replica.log;
    values.mayBlock = false;
    values.cold.onError = (error) => replica.fatal(error);
    values.cold.onWaited = (millis, count) => {
      replica.timings.coldRead.observe(millis / 1000);
      replica.slowLog.coldRead(millis, count, replica.clock.now());
    };
    for (const job of this.#jobs) job.start(this.#metronome);
    if (store.compactionPending) this.compaction.resume();
  }

  get reconfiguration(): MemberRequests {
    return this.#started.requests;
  }

  get #started(): Replication {
    return must(this.#replication, "the member is started");
  }

  /** Stops the member without a final checkpoint, and leaves the data directory open; see `close`. */
  stop(): void {
    void this.#stop();
  }

  /** Resolves when the running work of the jobs has completed. */
  async #stop(): Promise<void> {
    const stopping = this.#jobs.map((job) => job.stop());
    this.watchPacer.stop();
    this.replica.stop();
    await Promise.all(stopping);
  }

  /**
   * Stops and closes the directory. Everything acknowledged is already on disk; the last checkpoint only
   * shortens the next start.
   */
  async close(): Promise<void> {
    // A member that has stopped by itself has given up its data.
    const wasRunning = !this.replica.stopped;
    // A removed member cannot transfer leadership, because the other members ignore it.
    if (wasRunning && !this.departure.begun)
      await transferBeforeStop(this.replica, () => this.health.succession.best());
    const stopped = this.#stop();
    await this.replica.network.transport.close();
    await stopped;
    await this.lineage?.saved;
    await this.#replication?.guard?.close(wasRunning);
    if (wasRunning) await this.departure.close(() => this.housekeeping.checkpointNow());
    await this.departure.close(() => this.replica.log.close());
  }

  // The following methods implement EngineEvents.

  committed(entries: readonly Entry[], until = Number.POSITIVE_INFINITY, control?: ApplyControl): number {
    const { hub } = this.replica;
    const count = this.#applyLoop.run(entries, until, control);
    this.batchReplied.emit();
    this.health.applied();
    if (hub.slowWatcherCount > 0 || hub.hasBacklog) this.watchPacer.wake();
    return count;
  }

  appended(entries: readonly Entry[]): void {
    readAhead(this.replica, entries);
  }

  roleChanged(): void {
    this.#timeouts.roleChanged();
    if (!this.replica.engine.isLeader) this.leadershipProved(false);
  }

  leadershipProved(isProved: boolean): void {
    if (isProved) {
      this.leases.promote();
      this.health.succession.promoted();
      this.#versions.firstCommit();
    } else this.leases.demote();
  }

  restored(): void {
    this.#peers?.sync();
    this.#versions.restored();
    const { appliedWaits, engine } = this.replica;
    // A snapshot passes entries without applying them. An idle cluster sends no further one that would end their waits.
    if (engine.appliedIndex > appliedWaits.index && appliedWaits.reached(engine.appliedIndex))
      appliedWaits.release();
  }

  #stateReplaced(): void {
    this.alarms.logChanges();
    this.leases.replaced();
    if (this.replica.store.compactionPending) this.compaction.resume();
    this.watchPacer.wake();
  }

  #memberChanged(change: MemberChange): void {
    this.#peers?.changed(change);
    this.departure.changed(change);
  }

  #newSweep(): Job {
    const { options } = this.replica;
    let timer: Timer | undefined;
    return {
      start: (metronome) => {
        timer = metronome.every(
          options.heartbeatMillis,
          () => this.#sweep(),
          (error) => this.replica.fatal(error),
        );
      },
      stop: () => timer?.cancel(),
    };
  }

  /**
   * Runs once per heartbeat: fails requests that are past their deadline, and polls conditions that change without an
   * event.
   */
  #sweep(): void {
    const { clock, store } = this.replica;
    const now = clock.now();
    this.#timeouts.expire(now, this.#peers);
    this.#started.guard?.poll(now);
    this.leases.tick();
    this.leaderWatch.check(now);
    this.replica.longReads.check();
    this.alarms.poll();
    if (store.compactionPending && !store.compactionHeld) this.compaction.resume();
  }
}
