// One simulated machine: a disk that outlives processes, and at most one real member with its services. The member can
// start, stop cleanly, be killed, or lose power at any disk operation. Waiting callers are then told that their calls
// are lost. Results are verified by the checkers, not here.
import { assert } from "../base/assert.ts";
import type { MemberId } from "../base/brand.ts";
import { HeldMemory } from "../base/held-memory.ts";
import { SERVER_VERSION } from "../base/version.ts";
import { computeMemberId } from "../core/cluster/ids.ts";
import type { Message } from "../core/raft/message.ts";
import type { Member } from "../member/member.ts";
import { type Connect, LONE_NETWORK, type Network } from "../member/network/network.ts";
import type { TransportReceiver } from "../member/network/transport.ts";
import { openMember } from "../member/open/open.ts";
import type { MemberOptions } from "../member/options.ts";
import type { Replica } from "../member/replica.ts";
import type { World } from "../member/world.ts";
import type { MethodTable, RequestStream } from "../ports/call.ts";
import { sleep } from "../ports/clock.ts";
import type { Digest } from "../ports/digest.ts";
import type { Journal } from "../ports/journal.ts";
import { type Logger, silentLogger } from "../ports/logger.ts";
import { Auditor } from "../service/audit/auditor.ts";
import { HealthService } from "../service/health.ts";
import { LocalCall, type LocalCallOptions } from "../service/local-call.ts";
import { methodTable } from "../service/methods.ts";
import type { Stages } from "../service/pipeline.ts";
import { LOG_LIMITS, type LogLimits } from "../storage/log/disk-budget.ts";
import type { SimAuditLog } from "./audit-log.ts";
import type { ClockDrift, ProcessClock, SimClock } from "./clock.ts";
import { type DiskCounts, type Fault, type OperationKind, SimDisk } from "./disk.ts";
import { connectLikeEtcd, isLikeEtcd } from "./etcd-member.ts";
import { ETCD_PARTS } from "./etcd-parts.ts";
import type { SimDatabase } from "./journal/database.ts";
import { simJournal } from "./journal/journal.ts";
import type { SimNetwork } from "./network.ts";
import { overriding } from "./overriding.ts";
import { simPasswords } from "./passwords.ts";
import type { SeededRandom } from "./random.ts";
import { ThreadWaits } from "./thread-waits.ts";

export const DATA_DIRECTORY = "/data";

/** Small files, so that a short history rotates, fills and reclaims many of them. */
export const SIM_LOG_LIMITS: LogLimits = {
  ...LOG_LIMITS,
  inlineFlushBytesMax: 8 << 10,
  segmentBytesFirst: 16 << 10,
  segmentBytesMax: 64 << 10,
  cacheBytesMax: 256 << 10,
  coldBytesMax: 256 << 10,
  aheadBytesMax: 128 << 10,
  reserveBytes: 16 << 10,
  catchUpEntries: 20,
  catchUpBytesMax: 1 << 20,
  reclaimSlackBytes: 8 << 10,
};

/** A member with default options and no quota. */
export const SIM_MEMBER_OPTIONS: MemberOptions = {
  name: "default",
  dataDirectory: DATA_DIRECTORY,
  walDirectory: "",
  clusterToken: "etcd-cluster",
  peerUrls: ["http://localhost:2380"],
  clientUrls: ["http://localhost:2379"],
  heartbeatMillis: 100,
  electionMillis: 1000,
  preVote: true,
  initialElectionTickAdvance: true,
  quotaBytes: Number.POSITIVE_INFINITY,
  requestBytesMax: 1_572_864,
  txnOpsMax: 128,
  learnersMax: 1,
  strictReconfigCheck: true,
  leaseCheckpoint: false,
  fastLeaseKeepAlive: true,
  earlyCommit: true,
  downgradeCheckMillis: 5000,
  corruptCheckMillis: 0,
  compactHashCheckMillis: 0,
  scrubMillis: 0,
  autoCompaction: undefined,
  compactionBatchLimit: 1000,
  compactionSleepMillis: 0,
  watchProgressMillis: 600_000,
  checkpointEntries: 10_000,
  catchUpEntries: 5000,
  warningApplyMillis: 100,
  authentication: { tokens: "simple", tokenTtlMillis: 0, bcryptCost: 4, byCertificate: false },
  serverVersion: SERVER_VERSION,
};

export type MachineOptions = {
  readonly clock: SimClock;
  readonly random: SeededRandom;
  readonly digest: Digest;
  readonly member: MemberOptions;
  readonly logger?: Logger;
  readonly logLimits?: LogLimits;
  readonly diskCounts?: DiskCounts;
  /** Undefined for a single member. */
  readonly network?: Pick<SimNetwork, "attach">;
  /** The speed of its clock relative to true time; 1 by default. */
  readonly clockRate?: number;
  /** Called for each process, so that a test can decide when its callbacks run. */
  readonly wrapClock?: (clock: ProcessClock) => ProcessClock;
  /** Whether the member keeps a lineage file. The simulated network does not compare lineages. */
  readonly hasLineage?: boolean;
  /** Undefined for a member on Raft. */
  readonly journal?: JournalSettings | undefined;
  /** Called for each process, so that a test can reach the memory that it holds for clients. */
  readonly newClientMemory?: () => HeldMemory;
  /** Undefined for a member without an audit log. */
  readonly audit?: SimAuditLog | undefined;
  readonly observer?: MachineObserver | undefined;
  /** Replace stages of the pipeline. */
  readonly stages?: Stages;
};

/** Sees what leaves a machine, at the moment when it leaves. */
export interface MachineObserver {
  sending(machine: Machine, message: Message): void;
  /** Not called for a message that the member has refused. */
  received(machine: Machine, message: Message): void;
  /** Called when a call begins; a stream has no `request`. The result is called with each response. */
  calling(machine: Machine, path: string, request: Uint8Array | undefined): (response: Uint8Array) => void;
}

export type JournalSettings = {
  readonly database: SimDatabase;
  readonly snapshotBytes: number;
  /** The deadline of a call. */
  readonly timeoutMillis: number;
  /** Lets a test change what the journal returns. */
  readonly wrap?: ((journal: Journal) => Journal) | undefined;
};

type Process = {
  readonly clock: ProcessClock;
  alive: boolean;
  network: ReturnType<SimNetwork["attach"]> | undefined;
  readonly ended: Set<() => void>;
};
type Running = { readonly member: Member; readonly methods: MethodTable };

export class Machine {
  readonly disk: SimDisk;
  readonly #options: MachineOptions;
  /** Options for the next process. */
  memberOptions: MemberOptions;
  #process: Process | undefined;
  #running: Running | undefined;
  #paused = false;
  #syncedBytes = 0;
  readonly #undelivered: (() => void)[] = [];
  readonly #whenOff: (() => void)[] = [];
  /** Injects faults into disk operations. */
  fault: ((kind: OperationKind, path: string) => Fault) | undefined;
  /**
   * The duration of an fsync and of any other disk operation, and the additional time of a read that misses the page cache.
   * A CPU limit can also delay the next synchronous read of a cached page, and each read of the thread pool.
   * `flushMin` is the fsync of the healthy disk, which faults leave as it is. An fsync takes `perByte` longer for each
   * byte that the log has appended since the last one.
   */
  readonly diskMillis = {
    flush: 0,
    flushMin: 0,
    other: 0,
    coldRead: 0,
    nextCachedRead: 0,
    poolRead: 0,
    perByte: 0,
  };
  readonly threadWaits = new ThreadWaits();
  /** The fatal error with which the last process exited, if any. */
  fatal: Error | undefined;
  /** How many processes exited with a fatal error. */
  fatals = 0;
  /** How many processes have exited, for any reason. */
  deaths = 0;
  /** True once the machine is removed from the cluster. It is never started again. */
  gone = false;
  /** If false, the process keeps running after its member was removed, and the test stops it. */
  endsWhenRemoved = true;
  readonly clockDrift: ClockDrift;
  /** The member's id, computed from its options. On a journal it is known only after the first start. */
  id: MemberId;

  constructor(options: MachineOptions) {
    this.#options = options;
    this.memberOptions = options.member;
    const { initialCluster, peerUrls, clusterToken } = options.member;
    this.id =
      initialCluster?.localId ?? computeMemberId(peerUrls, clusterToken, undefined, options.digest.sha1);
    this.clockDrift = { rate: options.clockRate ?? 1, wallSkewMillis: 0 };
    this.disk = new SimDisk({
      counts: options.diskCounts,
      random: options.random,
      clock: options.clock,
      delay: (kind) => this.#delay(kind),
      busy: (kind) => {
        this.threadWaits.wrote(this.memberIfAny, kind);
        this.#process?.clock.spend(this.#delay(kind));
      },
      coldReads: {
        wait: () => sleep(options.clock, this.diskMillis.coldRead),
        block: () => {
          this.threadWaits.read(this.memberIfAny, options.clock.now(), this.diskMillis.coldRead);
          this.#process?.clock.spend(this.diskMillis.coldRead);
        },
        hit: () => {
          this.#process?.clock.spend(this.diskMillis.nextCachedRead);
          this.diskMillis.nextCachedRead = 0;
        },
      },
    });
    this.disk.fault = (kind, path) => this.#injectFault(kind, path);
  }

  get clock(): SimClock {
    return this.#options.clock;
  }

  /** The term in which its member is the leader; 0 if it is not the leader. */
  get leadsTerm(): number {
    const raft = this.#running?.member.replica.engine;
    return raft?.isLeader === true ? raft.term : 0;
  }

  /** Identifies the current process among all processes of this machine. */
  get process(): string {
    return `${this.id}/${this.deaths}`;
  }

  /** Resolves when no process is running. */
  whenOff(): Promise<void> {
    return new Promise((resolve) => {
      if (this.on) this.#whenOff.push(resolve);
      else resolve();
    });
  }

  /** True while a process is running, even if the member is still starting. */
  get on(): boolean {
    return this.#process !== undefined;
  }

  /** True while the member is serving requests. */
  get up(): boolean {
    return this.#running !== undefined && !this.#paused;
  }

  /** SIGSTOP: the process neither runs nor receives anything until it resumes. */
  pause(): void {
    if (this.#running === undefined) return;
    this.#paused = true;
    this.#process?.clock.pause();
    this.#process?.network?.pause();
  }

  resume(): void {
    if (!this.#paused) return;
    this.#paused = false;
    // A resumed process reads its sockets before its timers run.
    for (const arrived of this.#undelivered.splice(0)) arrived();
    this.#process?.clock.resume();
    this.#process?.network?.resume();
  }

  /** Delivers a client's bytes. A paused process reads them when it resumes. */
  arrive(arrived: () => void): void {
    if (this.#paused) this.#undelivered.push(arrived);
    else arrived();
  }

  /** The current member, also while its process is paused. */
  get memberIfAny(): Member | undefined {
    return this.#running?.member;
  }

  get member(): Member {
    assert(this.#running !== undefined, "the member is running");
    return this.#running.member;
  }

  /**
   * Starts a process on the existing directory. Rejects when the member refuses to start; resolves to false
   * when it died during the start.
   */
  async start(): Promise<boolean> {
    assert(this.#process === undefined, "one process at a time");
    this.fatal = undefined;
    this.disk.restart();
    const memory = this.#options.newClientMemory?.() ?? new HeldMemory();
    const attached = this.#options.clock.attach(this.clockDrift);
    const clock = this.#options.wrapClock?.(attached) ?? attached;
    const process: Process = { clock, alive: true, network: undefined, ended: new Set() };
    this.#process = process;
    try {
      // If the process dies while its start waits for the journal, the start promise never resolves.
      const died = new Promise<undefined>((resolve) => process.ended.add(() => resolve(undefined)));
      const member = await Promise.race([
        openMember(this.memberOptions, this.#createWorld(process, memory)),
        died,
      ]);
      if (member === undefined || !process.alive) return false;
      const log = this.#options.audit;
      const audit = log && new Auditor(member.replica, log.policy, log.sink);
      this.#running = {
        member,
        methods: methodTable(member, new HealthService(), memory, { audit, ...this.#options.stages }),
      };
      settle(member.replica);
      member.departure.announced.add(() => {
        if (this.endsWhenRemoved) this.remove();
      });
      return true;
    } catch (error) {
      if (!process.alive) return false;
      this.kill();
      throw error;
    }
  }

  /** A clean shutdown. Resolves to false if the process died before it had finished. */
  async stop(): Promise<boolean> {
    const process = this.#process;
    assert(process !== undefined && this.#running !== undefined, "a process is running");
    const { member } = this.#running;
    this.#running = undefined;
    try {
      // close() never resolves when the process dies during it.
      await Promise.race([member.close(), new Promise<void>((resolve) => process.ended.add(resolve))]);
    } catch (error) {
      if (process.alive) throw error;
    }
    if (!process.alive) return false;
    this.kill();
    return true;
  }

  /** Shuts down the machine after its member was removed from the cluster. */
  remove(): void {
    this.gone = true;
    this.kill();
  }

  /** kill -9: written data stays, synced or not. */
  kill(): void {
    this.disk.killProcess();
    this.#die();
  }

  /** Unsynced data may survive, be lost, or survive in part. */
  powerLoss(): void {
    this.disk.crash();
    this.#die();
  }

  /**
   * Calls a unary or server-streaming method. `lost` is called instead of a response when the process dies first.
   * Returns undefined if no member is running.
   */
  call(
    path: string,
    message: Uint8Array,
    lost: () => void,
    options: LocalCallOptions = {},
  ): LocalCall | undefined {
    if (this.#running === undefined) return undefined;
    const method = this.#running.methods.get(path);
    assert(method !== undefined && method.kind !== "bidi", `${path} takes a single request`);
    const call = this.#newCall(path, message, options, lost);
    method.handle(call, message);
    return call;
  }

  /** Opens a bidirectional stream; otherwise like `call`. */
  open(
    path: string,
    options: LocalCallOptions,
    lost: () => void,
  ): { readonly call: LocalCall; readonly requests: RequestStream } | undefined {
    if (this.#running === undefined) return undefined;
    const method = this.#running.methods.get(path);
    assert(method !== undefined && method.kind === "bidi", `${path} takes a stream of requests`);
    const call = this.#newCall(path, undefined, options, lost);
    return { call, requests: method.open(call) };
  }

  #newCall(
    path: string,
    request: Uint8Array | undefined,
    options: LocalCallOptions,
    lost: () => void,
  ): LocalCall {
    const audited = this.#options.audit?.checked(path, options) ?? options;
    const observe = this.#options.observer?.calling(this, path, request);
    const inspect = (response: Uint8Array): void => {
      observe?.(response);
      audited.inspect?.(response);
    };
    const call = new LocalCall({ ...audited, inspect });
    const process = this.#process!;
    const ended = (): void => {
      if (call.done) return;
      call.done = true;
      lost();
    };
    process.ended.add(ended);
    void call.ended.then(() => process.ended.delete(ended));
    return call;
  }

  #createWorld(process: Process, clientMemory: HeldMemory): World {
    const { audit } = this.#options;
    return {
      disk: this.disk.attach(),
      clock: process.clock,
      digest: this.#options.digest,
      random: this.#options.random.fork(),
      clientMemory,
      auditExpiries: audit && ((replica) => new Auditor(replica, audit.policy, audit.sink).observeExpiry),
      passwords: simPasswords,
      logger: this.#options.logger ?? silentLogger,
      logLimits: this.#options.logLimits ?? SIM_LOG_LIMITS,
      ...this.#networkFor(process),
      ...(isLikeEtcd(this) && { replaced: ETCD_PARTS }),
      ...(this.#options.hasLineage && { peers: LONE_NETWORK.peers }),
      ...this.#journalFor(process),
      lockDatabase: async () => ({ unlock: async () => {} }),
      onFatal: (error) => {
        if (!process.alive) return;
        this.fatal = error;
        this.fatals++;
        // The page cache outlives a disk error, and shows the next process bytes that never reached the disk.
        if (error.name === "DiskError") this.kill();
        else this.powerLoss();
      },
    };
  }

  #journalFor(process: Process): Pick<World, "journal" | "journalSnapshotBytes"> {
    if (this.#options.journal === undefined) return {};
    const { database, snapshotBytes, timeoutMillis, wrap } = this.#options.journal;
    const replica = this.memberOptions.name;
    const journal = simJournal({
      database,
      replica,
      trueClock: this.clock,
      processClock: process.clock,
      timeoutMillis,
    });
    return { journal: wrap?.(journal) ?? journal, journalSnapshotBytes: snapshotBytes };
  }

  #networkFor(process: Process): Pick<World, "connect"> {
    const { network } = this.#options;
    if (network === undefined) return {};
    const connect: Connect = (receiver, service) => {
      this.id = receiver.localId;
      process.network = network.attach(
        this.#observing(receiver),
        service,
        this.memberOptions.peerUrls,
        process.clock,
      );
      return this.#observed(process.network, process);
    };
    return { connect: isLikeEtcd(this) ? connectLikeEtcd(connect) : connect };
  }

  #observing(receiver: TransportReceiver): TransportReceiver {
    const { observer } = this.#options;
    if (observer === undefined) return receiver;
    return overriding(receiver, {
      receive: (message) => {
        const result = receiver.receive(message);
        if (result !== "removed") observer.received(this, message);
        return result;
      },
    });
  }

  #observed(network: Network, process: Process): Network {
    const { observer } = this.#options;
    if (observer === undefined) return network;
    const transport: Network["transport"] = {
      ...network.transport,
      send: (messages) => {
        if (process.alive) for (const message of messages) observer.sending(this, message);
        network.transport.send(messages);
      },
      sendSnapshot: (message, body) => {
        if (process.alive) observer.sending(this, message);
        network.transport.sendSnapshot(message, body);
      },
    };
    return { ...network, transport };
  }

  #die(): void {
    const process = this.#process;
    this.#process = undefined;
    this.#running = undefined;
    if (process === undefined) return;
    process.alive = false;
    this.deaths++;
    process.clock.kill();
    process.network?.close();
    this.#paused = false;
    this.#undelivered.length = 0;
    for (const ended of process.ended) ended();
    for (const off of this.#whenOff.splice(0)) off();
  }

  #injectFault(kind: OperationKind, path: string): Fault {
    const fault = this.fault?.(kind, path);
    if (fault === "crash") this.#die();
    return fault;
  }

  #delay(kind: OperationKind): number {
    if (kind === "read") return this.diskMillis.other + this.diskMillis.poolRead;
    if (kind !== "sync") return this.diskMillis.other;
    const { flushMin, flush, perByte } = this.diskMillis;
    const appendedBytes = this.memberIfAny?.replica.log.writer.appendedBytes ?? 0;
    const bytes = Math.max(0, appendedBytes - this.#syncedBytes);
    this.#syncedBytes = appendedBytes;
    return Math.max(flushMin, flush) + perByte * bytes;
  }
}

/** A server settles its member by publishing it. A read proves as much, and adds no entry to the logs that tests count. */
function settle(replica: Replica): void {
  const retry = (): void => void replica.clock.after(replica.options.heartbeatMillis, () => settle(replica));
  const ready = (): void => {
    replica.conditions.set("starting", false);
  };
  if (replica.stopped) return;
  if (replica.engine.leader === 0n) retry();
  else replica.read({ ready, failed: retry });
}
