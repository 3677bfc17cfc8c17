// One simulated history. The seed chooses settings, workloads and faults for one member or a cluster. They
// run in virtual time; then all faults are removed, the members are restarted once more, and the checkers
// run. The same options always give the same history.

import { AlarmType } from "../core/cluster/alarms.ts";
import { CannotContinueError } from "../member/membership/advice.ts";
import { replicaId } from "../member/open/open-journal.ts";
import type { MemberOptions } from "../member/options.ts";
import { sleep } from "../ports/clock.ts";
import type { Digest } from "../ports/digest.ts";
import { type Fields, type Logger, silentLogger } from "../ports/logger.ts";
import { LogOpenError } from "../storage/log/errors.ts";
import { decodeLeaseLeasesResponse, encodeLeaseLeasesRequest } from "../wire/generated/etcdserverpb.ts";
import { audit } from "./audit.ts";
import { SimAuditLog } from "./audit-log.ts";
import {
  CLUSTER_FAULTS,
  CLUSTER_WORKLOADS,
  DAMAGE_FAULTS,
  DAMAGE_WORKLOADS,
  DATABASE_FAULTS,
  DEGRADATION_FAULTS,
  FAULTS,
  FAULTS_BESIDE_DAMAGE,
  JOURNAL_WORKLOADS,
  LIVENESS_FAULTS,
  LIVENESS_WORKLOADS,
  REPLICA_FAULTS,
  WORKLOADS,
} from "./catalog.ts";
import { CheckpointCheck } from "./check/checkpoint.ts";
import { CommittedCheck } from "./check/committed.ts";
import { DamageCheck } from "./check/damage.ts";
import { DurableCheck } from "./check/durable.ts";
import { checkCompactions, checkKeyValues, checkMonotone } from "./check/key-value.ts";
import { LeaderCheck } from "./check/leader.ts";
import { checkLeases } from "./check/lease.ts";
import { MembersCheck } from "./check/members.ts";
import { wrongPrefixSizes } from "./check/prefix-sizes.ts";
import { PromiseChecks } from "./check/promises.ts";
import { SameStateCheck } from "./check/same-state.ts";
import { checkWatches } from "./check/watch.ts";
import { putRequest, SimClient } from "./client.ts";
import { SimClock } from "./clock.ts";
import { countFault, type FaultKind, leading, type SimContext, type Workload } from "./context.ts";
import { PROCESS_IS_DEAD } from "./disk.ts";
import { drawEtcdMembers, isLikeEtcd, type Mixed } from "./etcd-member.ts";
import { damageTogether } from "./fault/damage.ts";
import { AMPLE_MEMORY } from "./fault/memory.ts";
import { History } from "./history.ts";
import { EARLY_FAILOVERS } from "./journal/database.ts";
import { awaitCalm } from "./liveness/calm.ts";
import { Liveness } from "./liveness/liveness.ts";
import { refuseBriefly } from "./liveness/short-refusals.ts";
import { type JournalSettings, Machine } from "./machine.ts";
import { SimNetwork } from "./network.ts";
import { Operator } from "./operator.ts";
import { SeededRandom } from "./random.ts";
import {
  clusterOptions,
  damageSettings,
  journalSettings,
  journalTimes,
  LIVENESS_SETTINGS,
  memberOptions,
  spreadOverZones,
  varyDisks,
} from "./settings.ts";
import { checkConfigurations, checkRegistrations, settle } from "./settle.ts";
import { byRevision, WatchClient } from "./watch-client.ts";

export type SimulationOptions = {
  readonly seed: number;
  /** 1 by default. */
  readonly members?: number;
  /** Runs the members as replicas on a simulated journal, instead of Raft. */
  readonly journal?: Pick<JournalSettings, "wrap"> | undefined;
  /** Damages the members' files, which they must repair. */
  readonly damage?: boolean;
  /** With `damage`: each time, all members lose power, and a sector of their logs. */
  readonly together?: boolean;
  /** In a cluster on Raft, some member is always degraded, beside the other faults. */
  readonly degraded?: boolean;
  /** In a cluster on Raft, a short history is followed by faults that stay, under which the cluster must work. */
  readonly liveness?: boolean;
  /** Only for a cluster on Raft; false by default. */
  readonly mixed?: Mixed;
  /** Receives the members' log lines and the injected damage. */
  readonly log?: ((line: string) => void) | undefined;
  readonly digest: Digest;
  /** Resolves when all microtasks are done; usually setImmediate. */
  readonly turn: () => Promise<void>;
  /** Virtual seconds of work and faults, before the final checks. Chosen by the seed by default. */
  readonly seconds?: number;
  /** Runs beside the workloads, which end with it, or else after `seconds`. It replaces the random damage. */
  readonly script?: Workload;
  /** Replace the settings that the seed chooses. */
  readonly settings?: Partial<MemberOptions>;
  readonly workloads?: readonly Workload[];
  readonly faults?: readonly FaultKind[];
};

export type SimulationResult = {
  readonly violations: readonly string[];
  readonly faults: ReadonlyMap<string, number>;
  readonly calls: number;
  readonly revisions: number;
  readonly events: number;
  /** The number of keys in responses that were compared with the audit log. */
  readonly auditedKeys: number;
  /** Equal for equal histories. */
  readonly fingerprint: string;
};

/** How often the supervisor checks whether a machine that a fault keeps down may restart. */
const HELD_MILLIS = 50;
const SECONDS = [3, 6, 12] as const;
/** Shorter for clusters, because several members are more work. */
const CLUSTER_SECONDS = [3, 4, 6, 10] as const;
/** Even shorter for replicas, because their election timeouts are shorter. */
const JOURNAL_SECONDS = [2, 3, 4, 6] as const;
/** The maximal deviation of a clock's speed: more than that of any real clock. */
const CLOCK_DRIFT_MAX = 0.02;
/**
 * Client timeouts in a cluster. Without a short timeout, a client would wait on an isolated member and miss what
 * happens on the other members.
 */
const TIMEOUT_MILLIS = [200, 800, Number.POSITIVE_INFINITY] as const;
/** Longer than any watcher's period of slow reading. */
const SLOW_READER_MILLIS = 3000;
/** Longer than any workload's lease can live after a restart. */
const QUIET_MILLIS = 12_000;
/** How long a member that was degraded may take to serve again. The last fsync of its fault can take half of that. */
const RETURN_MILLIS = 12_000;
/** Far more than any history needs. Exceeding it means that something loops without time passing. */
const STEPS_MAX = 150_000;
/** A fault may audit four damaged copies, each with a timeout of its own. */
const END_TIMEOUT_MILLIS = 120_000;
/**
 * Without pre-vote a returning member may disrupt several elections before a member with all entries wins.
 */
const LEADERLESS_MILLIS_MAX = 30_000;

/** How long a replica may take to notice a fork, once all faults have ended. */
const FORK_NOTICED_MILLIS = 15_000;

const LIVENESS_SECONDS = [0.3, 0.6, 1.2] as const;
/** Mixed into the seed, so that a seed keeps its lasting faults when the history before them changes. */
const LIVENESS_SALT = 0x11fe0000;

const DAMAGE_SECONDS = [2, 3] as const;
/** How often a history damages files. */
const DAMAGE_ROUNDS_MAX = 3;
/** How long a cluster without faults may take to find and repair all damage. */
const REPAIR_MILLIS_MAX = 45_000;
/** The log lines that are counted as repairs, or as responses to degradation. */
const REPAIR_LINES: ReadonlyMap<string, string> = new Map([
  ["repaired a damaged file", "repairs: files"],
  ["rebuilt this member's data from the leader", "repairs: copies from the leader"],
  ["reassembled the damaged log with the other members", "repairs: reassembled logs"],
  ["moved the local data aside; rebuilding from the journal", "repairs: copies from the journal"],
  ["transferring leadership; this member is much slower than a quorum of the others", "degraded: hand-overs"],
  ["this member cannot keep up, and sends its clients to the other members", "degraded: clients sent away"],
]);

/** The fatal errors that injected disk faults cause. */
const EXPECTED_FATALS = /injected at|no space left|local data is damaged/;

export async function simulate(options: SimulationOptions): Promise<SimulationResult> {
  return new Simulation(options).run();
}

class Simulation {
  readonly #options: SimulationOptions;
  readonly #random: SeededRandom;
  readonly #clock = new SimClock();
  readonly #history = new History();
  readonly #auditLog = new SimAuditLog(this.#history);
  readonly #sim: SimContext;
  readonly #settings: MemberOptions;
  readonly #checks: { look(machines: readonly Machine[]): void }[];
  readonly #durable: DurableCheck | undefined;
  readonly #machines: Machine[];
  /** Names of workloads and faults that are still running. */
  readonly #busy: string[] = [];
  readonly #operator: Operator;
  /** Why the cluster needs an operator, once that is decided. */
  #excuse: string | undefined;
  #finished = false;

  constructor(options: SimulationOptions) {
    this.#options = options;
    this.#random = new SeededRandom(options.seed);
    const members = options.members ?? 1;
    const isCluster = members > 1 || options.journal !== undefined;
    const settings = {
      ...memberOptions(this.#random.fork(), isCluster),
      ...(options.journal && journalTimes(this.#random)),
      ...(options.damage && damageSettings(this.#random)),
      ...(options.liveness && LIVENESS_SETTINGS),
      ...options.settings,
    };
    const journal = options.journal && { ...journalSettings(this.#random, settings), ...options.journal };
    this.#settings = settings;
    const clocks = this.#random.fork();
    const drift = members > 1 && clocks.once(3) ? CLOCK_DRIFT_MAX : 0;
    const hasMemoryFaults = members > 1 && journal === undefined && !options.damage;
    this.#machines = [];
    const promises = new PromiseChecks(this.#history, this.#machines, {
      digest: options.digest,
      isJournal: journal !== undefined,
      clockRateMax: 1 + drift,
    });
    const kindOf = drawEtcdMembers(options.seed, journal ? 1 : members, options.mixed ?? false);
    const withMemory = (member: MemberOptions): MemberOptions =>
      hasMemoryFaults ? { ...member, memory: { ...AMPLE_MEMORY } } : member;
    // A copy starts on a damaged or salvaged directory, outside of the cluster's history.
    const newMachine = (member = settings, network?: SimNetwork, isCopy = false): Machine =>
      new Machine({
        clock: this.#clock,
        random: this.#random.fork(),
        digest: options.digest,
        member: isCopy ? withMemory(member) : kindOf(withMemory(member)),
        journal,
        audit: options.liveness ? undefined : this.#auditLog,
        hasLineage: options.damage === true,
        observer: isCopy ? undefined : promises,
        logger: this.#loggerOf(member.name, isCopy || options.damage),
        clockRate: 1 + (drift * clocks.between(-100, 100)) / 100,
        ...(network === undefined ? {} : { network }),
      });
    const network = isCluster ? new SimNetwork(this.#clock, this.#random.fork()) : undefined;
    if (network !== undefined) network.refusesConnections = this.#random.once(2);
    this.#durable = journal && new DurableCheck(this.#history, journal.database, network!);
    if (this.#durable !== undefined) this.#checks = [this.#durable, new LeaderCheck(this.#history)];
    else
      this.#checks =
        members > 1
          ? [LeaderCheck, CommittedCheck, MembersCheck].map((Check) => new Check(this.#history))
          : [];
    this.#checks.push(
      promises,
      new SameStateCheck(this.#history),
      new CheckpointCheck(this.#history, options.digest),
    );
    const machines = this.#machines;
    for (const member of isCluster ? clusterOptions(settings, members, options.digest) : [settings])
      machines.push(newMachine(member, network));
    if (network !== undefined && journal === undefined) spreadOverZones(network, machines, options.seed);
    // The bounds of a liveness history follow from its faults alone.
    if (members > 1 && journal === undefined && !options.liveness) varyDisks(machines, options.seed);
    const clientRandom = network === undefined ? undefined : this.#random.fork();
    this.#sim = {
      clock: this.#clock,
      machine: machines[0]!,
      machines,
      get members() {
        return machines.filter(({ gone }) => !gone);
      },
      network,
      database: journal?.database,
      damage: options.damage
        ? new DamageCheck(this.#history, machines, (line) => this.#log(line))
        : undefined,
      serving: () => {
        const up = machines.filter((machine) => machine.up);
        return up.length <= 1 || clientRandom === undefined ? up[0] : clientRandom.pick(up);
      },
      history: this.#history,
      watches: [],
      leases: new Map(),
      faults: new Map(),
      held: new Set(),
      newMachine: () => newMachine(settings, undefined, true),
      newReplicaOn: (database, name) => {
        const clusterId = database.primary.tables.identity!.clusterId;
        const taken = machines.map((each) => replicaId(clusterId, each.memberOptions.name, options.digest));
        return new Machine({
          clock: this.#clock,
          random: this.#random.fork(),
          digest: options.digest,
          member: { ...settings, name, peerUrls: ["http://10.0.1.1:2380"] },
          journal: { ...journal!, database },
          network: network!.elsewhere(taken),
        });
      },
      join: (name, peerUrl, initialCluster) => {
        const machine = newMachine({ ...settings, name, peerUrls: [peerUrl], initialCluster }, network);
        machines.push(machine);
        this.#startSupervisor(machine);
        return machine;
      },
      clockRateMax: 1 + drift,
      isRenewalBinding: (began) => !promises.etcdLeaders.mayBeUncovered(began),
      clientTimeout: () => clientRandom?.pick(TIMEOUT_MILLIS) ?? Number.POSITIVE_INFINITY,
      callsWaiting: 0,
      running: true,
      observed: 1,
    };
    this.#operator = new Operator(this.#sim, options.digest);
  }

  #loggerOf(name: string, mayBeDamaged = false): Logger {
    const log = (message: string, fields?: Fields): void => {
      this.#log(`${name} ${message}`, fields);
      if (!mayBeDamaged) this.#checkNoDamage(message, fields);
      const repair = REPAIR_LINES.get(message);
      if (repair !== undefined) countFault(this.#sim, repair);
    };
    const error = (message: string, fields?: Fields): void => {
      log(message, fields);
      this.#checkNoFork(message);
      this.#operator.read(name, fields);
    };
    return { ...silentLogger, info: log, warn: log, error };
  }

  #log(line: string, fields?: Fields): void {
    const plain = (_name: string, value: unknown): unknown =>
      typeof value === "bigint" ? `${value}` : value;
    this.#options.log?.(`${this.#clock.now().toFixed(0)} ${line} ${JSON.stringify(fields, plain) ?? ""}`);
  }

  async run(): Promise<SimulationResult> {
    const main = this.#main().catch((error: unknown) => this.#reportError("the simulation", error));
    let ended = false;
    void main.then(() => {
      ended = true;
    });
    let steps = 0;
    const stepsMax = STEPS_MAX * this.#sim.machines.length;
    while (!ended) {
      if (++steps > stepsMax) {
        this.#history.violation(`still running after ${stepsMax} events, at ${this.#clock.now()} ms`);
        return this.#result();
      }
      const deaths = this.#deaths;
      const violationsBefore = this.#history.violations.length;
      try {
        if (!this.#clock.step()) break;
      } catch (error) {
        // An exception is expected from a process that dies of a disk failure, and from a member on a damaged copy of a
        // directory.
        if (this.#deaths === deaths && this.#sim.held.size === 0) this.#reportMemberError(error);
      }
      await this.#options.turn();
      for (let i = 0; i < this.#checks.length; i++) this.#checks[i]!.look(this.#machines);
      if (this.#sim.damage !== undefined) this.#checkNoAlarm();
      if (this.#durable?.hasAppliedReplacedRow) this.#history.violations.length = violationsBefore;
      else if (this.#durable?.hasForked || this.#durable?.hasStopped) this.#checkSoFar();
      if (this.#durable?.hasForked) return this.#endAfterFork(this.#durable);
      if (this.#durable?.hasStopped) {
        this.#sim.database!.count("stops after a loss beyond repair");
        return this.#result();
      }
    }
    if (!ended && steps <= stepsMax) this.#history.violation("no event is left to run");
    return this.#result();
  }

  /**
   * Acknowledged rows were lost and replaced while no replica could help, so the history ends here. What remains
   * to be shown is that the cluster stops if a replica still has such a row.
   */
  async #endAfterFork(check: DurableCheck): Promise<SimulationResult> {
    const violations = [...this.#history.violations, ...this.#history.outages];
    const { database } = this.#sim;
    this.#sim.running = false;
    const end = this.#clock.now() + FORK_NOTICED_MILLIS;
    while (!check.hasStopped && this.#clock.now() < end) {
      this.#removeFaults();
      const deaths = this.#deaths;
      try {
        if (!this.#clock.step()) break;
      } catch (error) {
        if (this.#deaths === deaths) violations.push(`a member threw ${errorStack(error)}`);
      }
      await this.#options.turn();
      check.look(this.#machines);
      const [silent] = check.silentWitnesses(this.#machines);
      if (silent === undefined) continue;
      violations.push(`${silent} has a row that the database has replaced, and raises no alarm`);
      break;
    }
    database!.count(check.hasStopped ? "forks that raised the alarm" : "forks without a witness");
    return { ...this.#result(), violations };
  }

  async #main(): Promise<void> {
    const sim = this.#sim;
    const random = this.#random;
    for (const machine of this.#machines) this.#startSupervisor(machine);
    const observer = this.#observeAll();
    if (this.#options.liveness) await this.#until(LEADERLESS_MILLIS_MAX, () => leading(sim) !== undefined);
    const chosen = random.pick(this.#catalog.seconds);
    const seconds = this.#options.seconds ?? chosen;
    const usual = this.#catalog;
    const workloads = (this.#options.workloads ?? usual.workloads).map((workload) =>
      this.#start(workload, random.fork()),
    );
    const nemeses = usual.faults.map((faults) => this.#nemesis(faults, random.fork()));
    const script = this.#options.script && this.#start(this.#options.script, random.fork());
    if (script !== undefined) await Promise.race([script, sleep(sim.clock, seconds * 1000)]);
    else if (sim.damage === undefined) await sleep(sim.clock, seconds * 1000);
    else await this.#injectDamage(seconds * 1000, random.fork());
    sim.running = false;
    await Promise.race([Promise.all([...workloads, ...nemeses, script]), this.#endTimeout()]);
    this.#removeFaults();
    for (const { threadWaits } of sim.machines)
      if (threadWaits.problem !== undefined) this.#history.violation(threadWaits.problem);
    if (this.#options.liveness) return this.#checkLiveness(observer);
    if (sim.damage === undefined) await sleep(sim.clock, SLOW_READER_MILLIS);
    else await this.#awaitRepairs(sim.damage);
    await this.#until(QUIET_MILLIS, () => sim.callsWaiting === 0 && sim.members.every(hasNoLease));
    if (sim.callsWaiting > 0) this.#history.outage(`${sim.callsWaiting} calls never got a response`);
    if (this.#history.outages.length > 0) this.#checkSoFar();
    else if (this.#history.violations.length === 0) await this.#checkEnd();
    // A journal always has a sound copy, so its replicas have no excuse.
    if (this.#history.outages.length > 0 && sim.database === undefined) this.#excuse = sim.damage?.excuse();
    if (this.#excuse !== undefined) await this.#operator.recover();
    this.#finished = true;
  }

  /** Checks the history so far, and continues it with lasting faults. */
  async #checkLiveness(observer: WatchClient): Promise<void> {
    const sim = this.#sim;
    let isCalm = await awaitCalm(sim, LEADERLESS_MILLIS_MAX);
    if (isCalm) {
      await refuseBriefly(sim, this.#random.fork());
      isCalm = await awaitCalm(sim, LEADERLESS_MILLIS_MAX);
    }
    if (!isCalm) return this.#history.violation("the cluster does not recover after its faults have ended");
    observer.close();
    this.#checkSoFar();
    this.#finished = true;
    if (this.#history.violations.length > 0) return;
    await new Liveness(sim, new SeededRandom(this.#options.seed ^ LIVENESS_SALT)).run((line) =>
      this.#log(line),
    );
  }

  /** Waits for data to damage, and then spreads a few faults over about `millis`. */
  async #injectDamage(millis: number, random: SeededRandom): Promise<void> {
    const sim = this.#sim;
    await this.#until(LEADERLESS_MILLIS_MAX, () => sim.observed > 1);
    const rounds = random.between(1, DAMAGE_ROUNDS_MAX);
    for (let round = 0; round < rounds; round++) {
      const before = random.below(millis / rounds);
      await sleep(sim.clock, before);
      await random.pick(this.#options.together ? [damageTogether] : DAMAGE_FAULTS).inject(sim, random);
      await sleep(sim.clock, millis / rounds - before);
    }
  }

  async #awaitRepairs(damage: DamageCheck): Promise<void> {
    const listsAll = ({ memberIfAny }: Machine): boolean =>
      memberIfAny?.replica.membership.members().length === this.#machines.length;
    const problems = (): string[] => [
      ...damage.unrepaired(),
      ...(leading(this.#sim) === undefined ? ["there is no leader"] : []),
      ...(this.#machines.some((each) => each.memberIfAny?.replica.conditions.has("rebuilding"))
        ? ["a member is rebuilding"]
        : []),
      ...(this.#machines.every(listsAll) ? [] : ["a member does not list all members"]),
      ...(this.#haveAllApplied ? [] : ["a member is down or behind"]),
    ];
    await this.#until(REPAIR_MILLIS_MAX, () => problems().length === 0);
    for (const problem of problems()) this.#history.outage(`at the end, ${problem}`);
  }

  /** Damage that a checksum reveals concerns one member, and must never stop the cluster. */
  #checkNoAlarm(): void {
    for (const { memberIfAny } of this.#machines)
      if (memberIfAny?.replica.applyContext.alarms.get(AlarmType.Corrupt).length)
        this.#history.violation("the CORRUPT alarm is raised");
  }

  /** Faults of different lists may overlap. */
  get #catalog(): {
    seconds: readonly number[];
    workloads: readonly Workload[];
    faults: (readonly FaultKind[])[];
  } {
    if (this.#sim.damage !== undefined)
      return { seconds: DAMAGE_SECONDS, workloads: DAMAGE_WORKLOADS, faults: [FAULTS_BESIDE_DAMAGE] };
    if (this.#sim.database !== undefined)
      return {
        seconds: JOURNAL_SECONDS,
        workloads: JOURNAL_WORKLOADS,
        faults: [REPLICA_FAULTS, DATABASE_FAULTS],
      };
    if (this.#options.liveness)
      return { seconds: LIVENESS_SECONDS, workloads: LIVENESS_WORKLOADS, faults: [LIVENESS_FAULTS] };
    if (this.#isCluster)
      return {
        seconds: CLUSTER_SECONDS,
        workloads: CLUSTER_WORKLOADS,
        faults: [this.#options.degraded ? DEGRADATION_FAULTS : CLUSTER_FAULTS, CLUSTER_FAULTS],
      };
    return { seconds: SECONDS, workloads: WORKLOADS, faults: [FAULTS] };
  }

  #start(workload: Workload, random: SeededRandom): Promise<void> {
    return this.#track(`workload ${workload.name}`, workload.run(this.#sim, random));
  }

  async #track(name: string, work: Promise<void>): Promise<void> {
    this.#busy.push(name);
    await work.catch((error: unknown) => this.#reportError(name, error));
    this.#busy.splice(this.#busy.indexOf(name), 1);
  }

  /** Injects a random selection of the faults, one at a time. */
  async #nemesis(usual: readonly FaultKind[], random: SeededRandom): Promise<void> {
    const sim = this.#sim;
    const faults = (this.#options.faults ?? usual).filter(
      () => this.#options.faults !== undefined || usual === DEGRADATION_FAULTS || random.once(2),
    );
    const pace =
      random.pick(sim.damage === undefined ? [0.1, 0.5, 2] : [1, 2, 4]) * this.#settings.electionMillis;
    while (sim.running && faults.length > 0) {
      await sleep(sim.clock, random.below(pace));
      const fault = random.pick(faults);
      await this.#track(`fault ${fault.name}`, fault.inject(sim, random));
    }
  }

  async #endTimeout(): Promise<void> {
    await sleep(this.#sim.clock, END_TIMEOUT_MILLIS);
    if (this.#busy.length === 0) return;
    this.#history.outage(
      `${this.#busy.join(", ")}: did not complete (${this.#sim.members.map(({ up }) => (up ? "up" : "down")).join(" ")})`,
    );
  }

  #removeFaults(): void {
    this.#sim.network?.heal();
    this.#sim.database?.heal();
    for (const machine of this.#sim.machines) {
      machine.resume();
      machine.fault = undefined;
      machine.disk.capacityBytes = Number.POSITIVE_INFINITY;
      machine.diskMillis.flush = 0;
      machine.diskMillis.other = 0;
      machine.diskMillis.coldRead = 0;
    }
  }

  /** Whether all members have applied everything that was observed. */
  get #haveAllApplied(): boolean {
    const { observed, members } = this.#sim;
    return members.every((machine) => machine.up && machine.member.replica.store.currentRevision >= observed);
  }

  /** Waits until `done`, for `millis` at most. A timeout is not an error here; the later checks report the cause. */
  async #until(millis: number, done: () => boolean): Promise<void> {
    const end = this.#clock.now() + millis;
    while (this.#clock.now() < end && !done()) await sleep(this.#sim.clock, 50);
  }

  get #isCluster(): boolean {
    return this.#sim.network !== undefined;
  }

  get #deaths(): number {
    let deaths = 0;
    for (const machine of this.#sim.machines) deaths += machine.deaths;
    return deaths;
  }

  /** Restarts the machine whenever it is off, and checks what its disk has kept. */
  #startSupervisor(machine: Machine): void {
    void this.#supervise(machine, this.#random.fork()).catch((error: unknown) =>
      this.#reportError("the supervisor", error),
    );
  }

  async #supervise(machine: Machine, random: SeededRandom): Promise<void> {
    const sim = this.#sim;
    while (!this.#finished) {
      await machine.whenOff();
      if (machine.gone || this.#finished) return;
      this.#log(
        `${machine.memberOptions.name} is off`,
        machine.fatal && { ...machine.fatal, error: machine.fatal.message },
      );
      if (sim.database !== undefined || sim.damage !== undefined) this.#checkFatal(machine);
      else this.#checkNoFork(machine.fatal?.message ?? "");
      if (sim.damage === undefined) this.#checkNoDamage(machine.fatal?.message ?? "");
      if (sim.held.has(machine)) await sleep(sim.clock, HELD_MILLIS);
      else {
        await sleep(sim.clock, random.below(300));
        if (!machine.on && !machine.gone && !sim.held.has(machine)) await this.#startMachine(machine);
      }
    }
  }

  /** No fault of these histories loses acknowledged data, so every report of a fork is a false alarm. */
  #checkNoFork(message: string): void {
    if (/history differs|different history/.test(message))
      this.#history.violation(`a false alarm: ${message}`);
  }

  /** Self-repair would otherwise hide that a member writes wrong bytes to a sound disk. */
  #checkNoDamage(message: string, fields?: Fields): void {
    if (!/found damaged data|local data is damaged/.test(message) || this.#sim.faults.has("damage")) return;
    // The code of a killed process runs on and gets errors, and an injected I/O error can fail a start.
    const reason = `${fields?.["reason"]}`;
    if (reason.includes(PROCESS_IS_DEAD) || reason.includes("reports I/O errors")) return;
    this.#history.violation(`no fault has damaged a file, but: ${message} ${fields?.["path"] ?? ""}`);
  }

  /** Reports an unexpected fatal error of a replica, which the automatic restart would otherwise hide. */
  #checkFatal({ fatal }: Machine): void {
    if (fatal === undefined || EXPECTED_FATALS.test(`${fatal.message} ${fatal.cause}`)) return;
    if (this.#hasMetOtherJournal(fatal)) return;
    if (this.#isRefusal(fatal)) this.#history.outage(`a member exited: ${fatal.message}`);
    else
      this.#history.violation(`a replica exited with a fatal error: ${JSON.stringify(fatal)} ${fatal.stack}`);
  }

  /** Whether a member has deliberately given up on damaged data. */
  #isRefusal(error: unknown): error is LogOpenError | CannotContinueError {
    return (
      this.#sim.damage !== undefined &&
      (error instanceof LogOpenError || error instanceof CannotContinueError)
    );
  }

  /**
   * If the database fails over while the journal is being created, the two hosts can hold different journals. One start
   * may then fail, and the next succeeds.
   */
  #hasMetOtherJournal(error: unknown): boolean {
    return (
      this.#sim.database?.counts.has(EARLY_FAILOVERS) === true &&
      /the database (no longer )?contains/.test(JSON.stringify(error))
    );
  }

  async #startMachine(machine: Machine): Promise<void> {
    const isFull = (): boolean => machine.disk.capacityBytes !== Number.POSITIVE_INFINITY;
    const wasFull = isFull();
    this.#sim.damage?.starting(machine);
    const seen = this.#sim.observed;
    try {
      if (!(await machine.start())) return;
    } catch (error) {
      // A start may fail only because the disk is full or was damaged meanwhile, or the replica found a different journal.
      const wasDamaged = this.#sim.damage?.hasInterruptedStart(machine, error);
      if (wasFull || isFull() || wasDamaged || this.#hasMetOtherJournal(error))
        await sleep(this.#sim.clock, 200);
      else if (this.#isRefusal(error)) {
        this.#history.outage(`${machine.memberOptions.name} refused to start: ${error.message}`);
        await sleep(this.#sim.clock, QUIET_MILLIS);
      } else this.#reportError("a start", error);
      return;
    }
    // The audit would find all damage before any other reader does.
    if (this.#sim.damage !== undefined) return;
    // A learner, or a member that has not joined yet, does not serve requests.
    if (this.#isCluster && machine.up && machine.member.replica.membership.local?.isLearner !== false) return;
    // Nor does one that has not heard from a quorum yet.
    await this.#until(
      LEADERLESS_MILLIS_MAX,
      () => machine.memberIfAny?.replica.conditions.has("starting") !== true,
    );
    if (machine.memberIfAny?.replica.conditions.has("starting") !== false) return;
    const compacted = (): number | undefined => machine.memberIfAny?.replica.store.compactedRevision;
    const compactedBefore = compacted();
    const read = await audit(machine);
    if (read === undefined) {
      // In a cluster, a compaction or another fault can overtake the audit.
      if (this.#isCluster && (compacted() !== compactedBefore || !servesClients(machine))) return;
      // A replica that has found damage stops a moment before its process exits.
      if (machine.up && !machine.member.replica.stopped)
        this.#history.violation("a started member does not serve its data");
      return;
    }
    for (const [revision, changes] of read.changes)
      this.#history.observe(revision, changes, this.#clock.now());
    // Right after its start, a cluster member may not yet know all committed entries.
    if (seen > read.revision && !this.#isCluster)
      this.#history.violation(
        `revision ${seen} was observed, but the newest revision after a restart is ${read.revision}`,
      );
  }

  #observeAll(): WatchClient {
    const observer = new WatchClient(this.#sim, {
      key: "\0",
      end: "\0",
      startRevision: 1,
      prevKv: true,
      fragment: false,
      progressNotify: false,
      noPut: false,
      noDelete: false,
      weight: 1,
    });
    observer.onResponse = (response) => {
      for (const [revision, changes] of byRevision(response)) {
        this.#history.observe(revision, changes, this.#clock.now());
        this.#sim.observed = Math.max(this.#sim.observed, revision);
      }
    };
    void observer.run();
    return observer;
  }

  /** The final checks: all leases have expired, writes succeed, and a last restart changes nothing. */
  async #checkEnd(): Promise<void> {
    const sim = this.#sim;
    const client = new SimClient(sim, Number.POSITIVE_INFINITY);
    if (this.#isCluster) {
      await this.#until(LEADERLESS_MILLIS_MAX, () => leading(sim) !== undefined);
      await this.#until(RETURN_MILLIS, () => sim.members.every(servesClients));
      if (sim.database === undefined) await settle(sim, client);
      // A newly elected leader restarts the full TTL of every lease.
      await this.#until(QUIET_MILLIS, () => sim.members.every(hasNoLease));
    }
    await this.#checkRemainingLeases(client);
    // The proposal that disarms NOSPACE may be lost in a change of leader, and is repeated after its timeout.
    const hasAlarm = (each: Machine): boolean =>
      each.memberIfAny?.replica.applyContext.alarms.stopsWrites === true;
    if (sim.database !== undefined) await this.#until(QUIET_MILLIS, () => !sim.members.some(hasAlarm));
    const written = await client.put(putRequest("end", "written"));
    if (written.kind === "error" && !(this.#hasQuota && written.error.message.endsWith("space exceeded")))
      this.#history.violation(`the final put was rejected: ${written.error.message}`);
    await this.#until(2000, () => this.#haveAllApplied);
    const revision = sim.observed;
    await this.#compareHashes(client, revision);
    if (sim.database !== undefined) checkRegistrations(sim);
    else if (this.#isCluster) checkConfigurations(sim);
    for (const machine of sim.members) {
      if (!machine.up) return this.#history.violation("a member does not run at the end");
      await machine.stop();
      while (!machine.up) await sleep(sim.clock, 10);
    }
    if (this.#isCluster)
      await this.#until(LEADERLESS_MILLIS_MAX, () => leading(sim) !== undefined && this.#haveAllApplied);
    await this.#compareHashes(client, revision);
    const rows: string[][] = [];
    for (const machine of sim.members) {
      const read = await audit(machine);
      if (read === undefined) this.#history.violation("a member does not serve its data at the end");
      rows.push([...(read?.rows ?? [])]);
    }
    await sleep(sim.clock, 1000);
    if (new Set(rows.map((each) => each.join())).size > 1)
      this.#history.violation(`members differ at the end: ${rows.map((each) => each.join()).join(" | ")}`);
    this.#check(rows[0]!);
  }

  /**
   * Compares the sizes by prefix with a scan, and the hash of one revision on all members.
   * In a cluster, every member must have reached that revision by
   * now.
   */
  async #compareHashes(client: SimClient, revision: number): Promise<void> {
    for (const machine of this.#sim.members) {
      if (machine.up)
        for (const text of wrongPrefixSizes(machine.member.replica.store)) this.#history.violation(text);
      if (!(await client.hashKv(revision, machine)) && this.#isCluster)
        this.#history.violation(`a member has no hash of revision ${revision}`);
    }
  }

  get #hasQuota(): boolean {
    return Number.isFinite(this.#settings.quotaBytes);
  }

  async #checkRemainingLeases(client: SimClient): Promise<void> {
    const left = await client.call(
      "Lease/LeaseLeases",
      encodeLeaseLeasesRequest({}),
      decodeLeaseLeasesResponse,
    );
    if (left.kind !== "ok" || left.response.leases.length === 0) return;
    this.#history.violation(`leases do not expire: ${left.response.leases.map(({ id }) => id).join(" ")}`);
  }

  /** Checks a history that has no final state. */
  #checkSoFar(): void {
    this.#history.isCutShort = true;
    this.#check([]);
  }

  #check(rows: readonly string[]): void {
    const history = this.#history;
    const { revocations } = checkKeyValues(history, rows);
    checkCompactions(history);
    if (this.#isCluster) checkMonotone(history);
    checkLeases(history, this.#sim.leases, revocations);
    checkWatches(history, this.#sim.watches);
  }

  #reportMemberError(error: unknown): void {
    this.#reportError("a member", error);
    for (const machine of this.#sim.machines) machine.kill();
  }

  #reportError(who: string, error: unknown): void {
    this.#history.violation(`${who} threw ${errorStack(error)}`);
  }

  #unexcusedOutages(): readonly string[] {
    const [history, excuse] = [this.#history, this.#excuse];
    if (excuse === undefined) return history.outages;
    for (const outage of history.outages) this.#log(`excused: ${outage}`);
    countFault(this.#sim, excuse);
    return [];
  }

  #result(): SimulationResult {
    const { records, newestRevision } = this.#history;
    const violations = [...this.#history.violations, ...this.#unexcusedOutages()];
    for (const name of this.#sim.damage?.counts() ?? []) countFault(this.#sim, name);
    const watched = this.#sim.watches.flatMap(({ deliveries }) => deliveries.map((each) => each.length));
    const events = watched.reduce((sum, each) => sum + each, 0);
    let hash = 0;
    for (const { type, began, ended, beganAt, outcome } of records) {
      for (const part of [type.length, began, ended, Math.floor(beganAt * 1000), outcome.kind.length])
        hash = (Math.imul(hash, 31) + part) >>> 0;
    }
    const fingerprint = `${records.length} calls, ${newestRevision} revisions, ${events} events, ${hash.toString(16)}`;
    const { faults, network, database } = this.#sim;
    for (const [name, times] of database?.counts ?? []) faults.set(`journal: ${name}`, times);
    const early = this.#checks.find((check) => check instanceof CommittedCheck)?.earlyCommits ?? 0;
    if (early > 0) faults.set("early commits: in all", early).set("early commits: histories", 1);
    const etcd = this.#machines.filter(isLikeEtcd).length;
    if (etcd > 0) faults.set("like etcd: histories", 1).set("like etcd: members", etcd);
    if (network !== undefined) {
      const { lost, doubled, cut, snapshots, copies } = network.counts;
      faults.set("messages lost", lost).set("messages doubled", doubled).set("messages cut off", cut);
      if (database === undefined) faults.set("snapshots sent", snapshots).set("copies among them", copies);
    }
    return {
      violations,
      faults,
      calls: records.length,
      revisions: newestRevision,
      events,
      auditedKeys: this.#auditLog.keysChecked,
      fingerprint,
    };
  }
}

function errorStack(error: unknown): string {
  return (error instanceof Error ? error.stack : undefined) ?? String(error);
}

function servesClients({ memberIfAny }: Machine): boolean {
  return memberIfAny?.replica.conditions.refusal === undefined;
}

function hasNoLease(machine: Machine): boolean {
  return machine.up && machine.member.replica.lessor.size === 0;
}
