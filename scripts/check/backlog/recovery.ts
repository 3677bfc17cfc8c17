// Plays one outage with a crowd of a given size, and measures the recovery. It judges nothing.

import { errorText } from "../../../src/base/error-text.ts";
import { isLikeEtcd } from "../../../src/sim/etcd-member.ts";
import { Client, Left } from "./client.ts";
import { type ClusterSettings, CountedCluster } from "./cluster.ts";
import { meter } from "./meter.ts";
import { OUTAGES, type Plan } from "./plan.ts";
import { enableAuthentication, fill, get, LATE_TTL_SECONDS, put, type Site, WAITERS } from "./waiters.ts";

const PATIENCE_MILLIS = 60_000;
/** The part of an early crowd that is served before the outage. It is no fixed number, so 4 N leaves four times as many. */
const SERVED_EARLY = 0.05;
/** Work that goes on after the last response counts too. */
const AFTERMATH_MILLIS = 2000;

export type Recovery = {
  readonly clients: number;
  readonly steps: number;
  readonly stepsByPlace: ReadonlyMap<string, number>;
  readonly longestTurnSteps: number;
  readonly longestTurnPlaces: ReadonlyMap<string, number>;
  readonly connectionsMax: number;
  /** The time that another client's write and read took, from the moment when its member had a leader again. */
  readonly bystanderMillis: number;
  /** The steps since the end of the outage, if all clients had left well before it. */
  readonly stepsForNobody: number | undefined;
  /** How many clients have failed, by reason. */
  readonly failures: ReadonlyMap<string, number>;
};

export async function recover(plan: Plan, clients: number, log: ClusterSettings["log"]): Promise<Recovery> {
  const cluster = new CountedCluster({ ...plan, log });
  try {
    const site = await start(cluster, plan);
    const crowd = new Crowd(site, plan, clients);
    await cluster.stepper.finish("the preparation", crowd.prepare(), PATIENCE_MILLIS);
    return await measure(site, plan, crowd);
  } finally {
    await cluster.close();
  }
}

async function start(cluster: CountedCluster, plan: Plan): Promise<Site> {
  const { machines, stepper } = cluster;
  for (const machine of machines) await stepper.finish("a start", machine.start(), PATIENCE_MILLIS);
  await stepper.until(() => machines.every((machine) => cluster.leaderOf(machine)), PATIENCE_MILLIS);
  const cairn = machines.filter((machine) => !isLikeEtcd(machine));
  const findHome = () => cairn.find((machine) => machine.leadsTerm > 0 === plan.isAtLeader);
  if (findHome() === undefined) {
    const leader = cluster.leaderOf(machines[0]!)!;
    const next = (plan.isAtLeader ? cairn : machines).find((machine) => machine !== leader)!;
    leader.member.replica.engine.transferLeader(next.id);
  }
  await stepper.pass(1000);
  return { cluster, home: findHome()! };
}

class Crowd {
  readonly size: number;
  readonly failures = new Map<string, number>();
  waiting: number;
  lastEndedAt = 0;
  token: string | undefined;
  readonly #site: Site;
  readonly #plan: Plan;

  constructor(site: Site, plan: Plan, clients: number) {
    this.#site = site;
    this.#plan = plan;
    this.size = this.waiting = clients * plan.kinds.length;
  }

  async prepare(): Promise<void> {
    const client = new Client({ ...this.#site, source: "crowd", habit: "wait" });
    await fill(client);
    await Promise.all(Array.from({ length: this.size }, (_, n) => this.#waiter(n).prepare?.(client, n)));
    if (this.#plan.kinds.some((kind) => WAITERS[kind].prepare)) await client.sleep(LATE_TTL_SECONDS * 3000);
    if (this.#plan.kinds.includes("logins")) await enableAuthentication(client);
    this.token = client.token;
  }

  arrive(): void {
    for (let n = 0; n < this.size; n++) {
      const client = new Client({
        ...this.#site,
        source: "crowd",
        habit: this.#plan.habit,
        token: this.token,
      });
      void this.#waiter(n)
        .run(client, n, this.#site)
        .catch((error) => this.fail(error))
        .finally(() => {
          this.waiting--;
          this.lastEndedAt = this.#site.cluster.clock.now();
        });
    }
  }

  fail(error: unknown): void {
    if (error instanceof Left) return;
    this.failures.set(errorText(error), (this.failures.get(errorText(error)) ?? 0) + 1);
  }

  /** The kinds alternate in groups of four, so that each has its late clients. */
  #waiter(n: number): (typeof WAITERS)[keyof typeof WAITERS] {
    const { kinds } = this.#plan;
    return WAITERS[kinds[Math.floor(n / 4) % kinds.length]!];
  }
}

async function measure({ cluster, home }: Site, plan: Plan, crowd: Crowd): Promise<Recovery> {
  const { clock, stepper, work, machines } = cluster;
  work.steps = work.longestTurnSteps = cluster.connectionsMax = 0;
  const mark = meter.mark();
  if (plan.arrival === "just before it") {
    crowd.arrive();
    await stepper.until(() => crowd.waiting <= (1 - SERVED_EARLY) * crowd.size, PATIENCE_MILLIS);
  } else clock.after(plan.arrival === "at its start" ? 0 : plan.outageMillis - 500, () => crowd.arrive());

  const end = OUTAGES[plan.outage](
    { all: machines, leader: cluster.leaderOf(home)!, home },
    plan.outageMillis,
  );
  let isOver = false;
  let stepsWhenAllHadLeft: number | undefined;
  clock.after(plan.outageMillis, () => {
    // A member that does not run cannot know that its clients have left.
    const hasNoticed = home.up && plan.outage !== "stalled disks" && clock.now() - crowd.lastEndedAt > 500;
    if (crowd.waiting === 0 && hasNoticed) stepsWhenAllHadLeft = work.steps;
    isOver = true;
    end();
  });

  const canServe = (): boolean =>
    (isOver || plan.outage.endsWith("leader")) && cluster.leaderOf(home) !== undefined;
  await stepper.until(canServe, PATIENCE_MILLIS);
  // An fsync that began just before the end of a stall still takes its whole time.
  if (plan.outage === "stalled disks") await stepper.pass(plan.outageMillis);
  const began = clock.now();
  let bystanderMillis = Number.POSITIVE_INFINITY;
  const bystander = new Client({ cluster, home, source: "bystander", habit: "wait", token: crowd.token });
  void put(bystander, "/registry/leases/bystander")
    .then(() => get(bystander, "/registry/leases/bystander"))
    .catch((error) => crowd.fail(error))
    .finally(() => {
      bystanderMillis = clock.now() - began;
    });

  await stepper.until(
    () => isOver && crowd.waiting === 0 && Number.isFinite(bystanderMillis),
    PATIENCE_MILLIS,
  );
  await stepper.pass(AFTERMATH_MILLIS);
  if (crowd.waiting > 0) crowd.failures.set("still waiting after a minute", crowd.waiting);
  for (const { fatal } of machines) if (fatal !== undefined) throw fatal;
  return {
    clients: crowd.size,
    steps: work.steps,
    stepsByPlace: meter.since(mark),
    longestTurnSteps: work.longestTurnSteps,
    longestTurnPlaces: work.longestTurnPlaces,
    connectionsMax: cluster.connectionsMax,
    bystanderMillis,
    stepsForNobody: stepsWhenAllHadLeft === undefined ? undefined : work.steps - stepsWhenAllHadLeft,
    failures: new Map(crowd.failures),
  };
}
