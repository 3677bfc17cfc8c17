// The second part of a liveness history. A healthy cluster gets faults that stay or return, and its clients must be
// served within the oracle's bounds. The faults and the clients never end; the simulation stops its clock instead.

import { sleep } from "../../ports/clock.ts";
import { countFault, leading, type SimContext } from "../context.ts";
import { isLikeEtcd } from "../etcd-member.ts";
import type { SeededRandom } from "../random.ts";
import { Endpoint } from "./endpoint.ts";
import { Injector } from "./injector.ts";
import { WatchedLease } from "./leases.ts";
import { ContendedLock } from "./lock.ts";
import { type Expectation, expectationOf, NOTICE_MILLIS } from "./oracle.ts";
import { describeFault, drawFaults, type LastingFault, mayStrikeEtcd } from "./plan.ts";
import { Referee } from "./referee.ts";
import { DataSet, Traffic } from "./traffic.ts";

const LOOK_MILLIS = 100;
/** How long the faults last at least. It is also the TTL of the longer abandoned lease. */
const SECONDS = { lasting: 12, periodic: 22 };
const SHORT_TTL_SECONDS = 4;
/** By then a member has refused its waiting clients, if it ever does. */
const LOCK_HELD_MILLIS = 9000;
/** With the large values the data exceeds the block cache, and soon fills a disk or the bound of a member that runs ahead. */
const VALUE_BYTES = { small: 20, large: 4000 };
/** A leader looks for expired leases twice a second, and may extend them for a pause. */
const EXPIRY_MILLIS = 2000;
/** A new leader adds an election timeout to each lease, and a checkpoint rounds up to a second. */
const EXPIRY_MILLIS_PER_LEADER = 2000;

export class Liveness {
  readonly #sim: SimContext;
  readonly #random: SeededRandom;
  readonly #faults: readonly LastingFault[];
  readonly #expected: Expectation | undefined;
  readonly #endpoints: readonly Endpoint[];
  readonly #injector: Injector;
  readonly #referee: Referee;
  readonly #lock = new ContendedLock();
  readonly #abandoned: readonly WatchedLease[];
  /** One is renewed through the first leader, and one through a follower. */
  readonly #renewed: readonly WatchedLease[];
  readonly #isPeriodic: boolean;

  /** All members must be up, and have a leader. */
  constructor(sim: SimContext, random: SeededRandom) {
    const leader = leading(sim)!;
    const machines = [leader, ...sim.members.filter((each) => each !== leader)];
    this.#sim = sim;
    this.#random = random;
    this.#faults = drawFaults(random, machines.length).filter(
      (fault) => fault.member === "leader" || !isLikeEtcd(machines[fault.member]!) || mayStrikeEtcd(fault),
    );
    this.#isPeriodic = this.#faults.some(({ period }) => period !== undefined);
    const expected = expectationOf(this.#faults, machines.length, leader.memberOptions);
    this.#expected = expected;
    this.#endpoints = machines.map(
      (machine, id) =>
        new Endpoint(
          machine,
          expected?.requestMillis[id] ?? Number.POSITIVE_INFINITY,
          expected?.mayRefuse[id] ?? true,
        ),
    );
    this.#injector = new Injector(sim, machines, random.fork());
    this.#referee = new Referee(sim, expected);
    this.#abandoned = [SHORT_TTL_SECONDS, this.#seconds].map((ttl) => new WatchedLease(sim, ttl));
    this.#renewed = [SHORT_TTL_SECONDS, SHORT_TTL_SECONDS].map((ttl) => new WatchedLease(sim, ttl));
  }

  async run(log: (line: string) => void): Promise<void> {
    const sim = this.#sim;
    await this.#startClients();
    const names = this.#endpoints.map(({ name }) => name);
    const faults = this.#faults.map((fault) => describeFault(fault, names)).join("; ");
    const plan = `${names[0]} led when these faults began at ${sim.clock.now().toFixed(0)} ms: ${faults}`;
    log(`${plan} ${JSON.stringify(this.#expected) ?? ""}`);
    for (const fault of this.#faults) {
      countFault(sim, `${fault.period === undefined ? "lasting" : "periodic"}: ${fault.kind}`);
      void this.#injector.inject(fault);
    }
    countFault(sim, `justified change of leader: ${this.#expected?.change ?? "any (no quorum)"}`);
    if (this.#expected !== undefined) void this.#takeLock(this.#expected);
    await this.#judge();
    if (sim.history.violations.length > 0) sim.history.violations.unshift(plan);
  }

  get #seconds(): number {
    return this.#isPeriodic ? SECONDS.periodic : SECONDS.lasting;
  }

  async #startClients(): Promise<void> {
    const [random, endpoints] = [this.#random, this.#endpoints];
    const needsData = this.#faults.some(({ kind }) => kind === "reads" || kind === "full-disk");
    const data = new DataSet(needsData || random.once(3) ? VALUE_BYTES.large : VALUE_BYTES.small);
    const leases = [...this.#abandoned, ...this.#renewed];
    await data.fill(endpoints);
    await this.#lock.contend(
      endpoints,
      (id) =>
        this.#expected?.change !== "election" &&
        !this.#has(id, "dead") &&
        this.#faults.every(({ kind }) => kind !== "partition"),
    );
    for (const lease of leases) await lease.grant(endpoints);
    for (const [id, lease] of this.#renewed.entries()) void lease.keepAlive(endpoints[id]!);
    const pauseMillis = endpoints.length * random.pick([100, 300, 300, 300]);
    for (const [id, endpoint] of endpoints.entries()) {
      const traffic = new Traffic(this.#sim, endpoint, this.#referee, data);
      void traffic.watch((key) => leases.find((lease) => lease.key === key)?.deleted());
      void traffic.write(pauseMillis + random.below(100));
      void traffic.read();
      if (this.#has(id, "reads") && random.once(2)) void traffic.list();
      void this.#injector.supervise(endpoint.machine, () => void traffic.checkRevision());
    }
    await sleep(this.#sim.clock, random.between(10, 300));
  }

  #has(id: number, kind: LastingFault["kind"]): boolean {
    return this.#faults.some(
      (fault) => fault.kind === kind && (fault.member === id || fault.member === "leader"),
    );
  }

  /** This client moves on to the next member after a failure, so it also shows that not all members refuse. */
  async #takeLock({ clusterMillis }: Expectation): Promise<void> {
    const endpoints = this.#endpoints.map(({ machine }) => new Endpoint(machine, clusterMillis, false));
    const millis = endpoints.length * clusterMillis;
    await sleep(this.#sim.clock, LOCK_HELD_MILLIS);
    const released = this.#referee.expect("a write on any member", millis);
    await this.#lock.release(endpoints);
    released();
    const granted = this.#referee.expect("getting a free lock", millis);
    await this.#lock.acquire(endpoints);
    granted();
  }

  /** Ends when the faults have had their time, and all that was awaited until then has happened or is overdue. */
  async #judge(): Promise<void> {
    const { clock, history } = this.#sim;
    const [referee, expected] = [this.#referee, this.#expected];
    const began = clock.now();
    const end = began + 1000 * this.#seconds;
    // As in etcd, each election restarts the TTLs, so periodic elections can keep a lease alive forever. Beside etcd, so
    // does each transfer.
    const isMixed = this.#sim.members.some(isLikeEtcd);
    const restartsTtls = expected?.change === "election" || (isMixed && expected?.change === "transfer");
    const mustExpire = Number.isFinite(expected?.clusterMillis) && !(this.#isPeriodic && restartsTtls);
    const isOpen = (): boolean =>
      referee.waitsSince(end) || (mustExpire && this.#abandoned.some(({ isAlive }) => isAlive));
    while (clock.now() < end || (isOpen() && history.violations.length === 0)) {
      await sleep(clock, LOOK_MILLIS);
      referee.look(this.#injector.returns);
      if (expected === undefined) continue;
      const { change, clusterMillis, recoveryMillis } = expected;
      // The leader confirms its leadership, and then commits the revocation.
      const slack = EXPIRY_MILLIS + 2 * clusterMillis + EXPIRY_MILLIS_PER_LEADER * referee.leaders;
      for (const lease of this.#abandoned)
        if (restartsTtls) lease.checkNotLate(Math.max(began, referee.electedAt), slack + recoveryMillis);
        else lease.checkNotLate(began, slack + (change === "transfer" ? NOTICE_MILLIS : 0));
    }
  }
}
