// A member that has only its Health. A test sets the fields that the detectors observe, lets simulated time pass, and reads
// what they did, and when. At first it is an idle follower of member 2, in a cluster of three.
import { setImmediate as turn } from "node:timers/promises";
import type { MemberId } from "../../base/brand.ts";
import type { EtcdError } from "../../base/errors.ts";
import type { ProcessMemory } from "../../core/apply/memory-quota.ts";
import { Alarms } from "../../core/cluster/alarms.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import type { Cpu } from "../../ports/cpu.ts";
import { Metronome } from "../../ports/metronome.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import type { ApplyState, EngineProblem, MemberProgress } from "../consensus/engine.ts";
import { Conditions } from "../health/conditions.ts";
import { Health } from "../health/health.ts";
import { PeerReports, type Report } from "../network/peer-reports.ts";
import type { Replica } from "../replica.ts";
import { cairn, FAST, idOf, voter } from "./reports.ts";

/** Time passes in these steps, and promises settle after each. */
const STEP_MILLIS = 50;

type Setup = {
  readonly isJournal?: boolean;
  readonly beginsWithCopy?: boolean;
  readonly memory?: ProcessMemory;
  readonly cpu?: Cpu;
  readonly clockJumps?: boolean;
};

type Read = { readonly ready: () => void; readonly failed: (error: EtcdError) => void };

export class FakeMember {
  /** What the member has done, each with its time. */
  readonly events: [number, string][] = [];
  /** What the other members report. One that is missing here is down. */
  reports: Report[] = [cairn(2, { slowness: FAST }), cairn(3, { slowness: FAST })];
  /** The members that take time to respond, in milliseconds. A request fails at its timeout. */
  readonly delays = new Map<MemberId, number>();
  readonly progress = new Map<MemberId, MemberProgress>();
  readonly connectedSince = new Map([2, 3, 4, 5].map((number) => [idOf(number), number]));
  /** Linearizable reads end at once, unless this is a list. Then they wait in it. */
  heldReads: Read[] | undefined;
  lastIndex = 10;
  leaseTtls: number[] = [];

  readonly localId = idOf(1);
  stopped = false;
  readonly clock: ManualClock;
  readonly options;
  readonly conditions = new Conditions();
  readonly raft = {
    isHandingOver: false,
    hasActiveLeader: true,
    applyState: "running" as ApplyState,
    replication: { flushedIndex: 10, isAtBound: false, lagMillis: 0, followers: 0 },
  };
  readonly engine = {
    raft: this.raft as typeof this.raft | undefined,
    leader: idOf(2),
    isLeader: false,
    term: 5,
    committedIndex: 10,
    appliedIndex: 10,
    quorum: undefined as number | undefined,
    flushingSince: undefined as number | undefined,
    problem: undefined as EngineProblem | undefined,
    progress: () => this.progress,
    barrier: (ready: Read["ready"], failed: Read["failed"]) => {
      this.note("read");
      if (this.heldReads === undefined) ready();
      else this.heldReads.push({ ready, failed });
    },
    transferLeader: (to: MemberId, millis: number) => this.note(`transfer to ${to}, allowing ${millis} ms`),
  };
  readonly membership = {
    clusterId: 7n,
    voters: [voter(1), voter(2), voter(3)],
    remembered: [] as ClusterMember[],
    local: voter(1) as ClusterMember | undefined,
    members: (): ClusterMember[] => this.membership.voters,
  };
  readonly network = {
    transport: { activeSince: (id: MemberId) => this.connectedSince.get(id) },
    peers: {
      versions: (urls: readonly string[], timeoutMillis: number) => this.#versions(urls[0]!, timeoutMillis),
      members: (_urls: readonly string[]): Promise<{ clusterId: bigint; members: ClusterMember[] }> =>
        Promise.reject(new Error("unreachable")),
      databaseBytes: (_urls: readonly string[]): Promise<number> => Promise.reject(new Error("unreachable")),
      downgradeEnabled: async (urls: readonly string[]) => this.note(`read at ${urls}`),
    },
  };
  readonly log = {
    full: false,
    raft: { lastIndex: () => this.lastIndex, bytesAfter: (_index: number) => 0 },
  };
  readonly store = {
    memoryBytes: 0,
    heapBytes: 0,
    liveBytes: 0,
    rows: 0,
    keptTombstones: { count: 0, share: 0 },
  };
  readonly lessor = {
    heapBytes: 0,
    size: 0,
    unsortedLeases: () => this.leaseTtls.map((remainingTtl) => ({ remainingTtl })),
  };
  readonly applyContext = { alarms: new Alarms() };
  readonly proposer = { proposeUnconfirmed: () => this.note("propose test entry") };
  readonly proposals = { failAll: ({ message }: EtcdError) => this.note(`fail proposals: ${message}`) };
  readonly slowLog = { stalled: (millis: number) => millis > 0 && this.note(`log a stall of ${millis} ms`) };
  readonly logger = {
    info: (message: string, fields?: object) => this.#logged("info", message, fields),
    warn: (message: string, fields?: object) => this.#logged("warn", message, fields),
    error: (message: string, fields?: object) => this.#logged("error", message, fields),
  };
  /** The fields of the last log line. */
  loggedFields: object | undefined;

  readonly replica = this as unknown as Replica;
  readonly peerReports: PeerReports;
  readonly health: Health;

  constructor({ isJournal, beginsWithCopy = false, memory, cpu, clockJumps }: Setup = {}) {
    this.clock = Object.assign(new ManualClock(), { jumps: clockJumps });
    this.options = { heartbeatMillis: 100, electionMillis: 1000, quotaBytes: 2 ** 31, memory };
    this.conditions.set("starting", false);
    this.conditions.changed.add(() => this.note(`conditions [${this.conditionNames.join(", ")}]`));
    if (isJournal) this.engine.raft = undefined;
    this.peerReports = new PeerReports(this.replica);
    const recovery = {
      beginsWithCopy,
      takeSmallerCopy: () => this.note("take copy"),
      remember: (members: readonly ClusterMember[]) => this.note(`remember ${members.map(({ id }) => id)}`),
    };
    this.health = new Health(this.replica, {
      alarms: {
        announce: (isRaised) => this.note(isRaised ? "raise alarm" : "clear alarm"),
        spaceChanged: (isFull) => this.note(isFull ? "refuse writes" : "accept writes"),
      },
      leases: { beforeTransfer: () => this.note("pass leases on") },
      reports: this.peerReports,
      cpu,
      recovery: isJournal ? undefined : recovery,
    });
  }

  get conditionNames(): string[] {
    return this.conditions.active.map(({ name }) => name);
  }

  /** Starts the heartbeat, whose first tick is at 100 ms. */
  start(): this {
    this.health.start(new Metronome(this.clock));
    return this;
  }

  lead(): void {
    Object.assign(this.engine, { leader: this.localId, isLeader: true });
  }

  /** Lets time pass, up to and including `time`. */
  async until(time: number): Promise<void> {
    await turn();
    while (this.clock.time < time) {
      this.clock.advance(Math.min(STEP_MILLIS, time - this.clock.time));
      await turn();
    }
  }

  /** The times of the events that begin with these words. */
  timesOf(words: string): number[] {
    return this.events.filter(([, text]) => text.startsWith(words)).map(([time]) => time);
  }

  /** The events without their times, and without the requests of a round. */
  get deeds(): string[] {
    return this.events.map(([, text]) => text).filter((text) => !/^(ask |read$)/.test(text));
  }

  note(text: string): void {
    this.events.push([this.clock.time, text]);
  }

  fatal(error: unknown): void {
    this.note(`fatal: ${error}`);
  }

  #logged(level: string, message: string, fields: object | undefined): void {
    this.loggedFields = fields;
    this.note(`${level}: ${message}`);
  }

  async #versions(url: string, timeoutMillis: number): Promise<Report> {
    this.note(`ask ${url}`);
    const report = this.reports.find(({ peerUrls }) => peerUrls[0] === url);
    if (report === undefined) throw new Error("connection refused");
    const delay = this.delays.get(report.id) ?? 0;
    if (delay > 0) await new Promise<void>((end) => this.clock.after(Math.min(delay, timeoutMillis), end));
    if (delay > timeoutMillis) throw new Error("timed out");
    return report;
  }
}
