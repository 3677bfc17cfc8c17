// Plays a history of a twin run on real members, with rejections and without, and judges the rule for overload by what a
// member can know (docs/design/simulations.md).
import { sleep } from "../../ports/clock.ts";
import type { Digest } from "../../ports/digest.ts";
import { LOG_LIMITS } from "../../storage/log/disk-budget.ts";
import { SimClock } from "../clock.ts";
import { SIM_MEMBER_OPTIONS } from "../machine.ts";
import { SimNetwork } from "../network.ts";
import { SeededRandom } from "../random.ts";
import { clusterOptions } from "../settings.ts";
import { Stepper } from "../stepper.ts";
import { type Outcomes, TwinClient } from "./client.ts";
import { Host } from "./host.ts";
import { CALL_MILLIS, type FaultPlan, type Plan } from "./plan.ts";

const STEP_MILLIS = 50;
/** How long the calls that are open at the end may still take. */
const DRAIN_MILLIS = 120_000;
const IN_TIME_SHARE = 0.99;
/** Large enough that few segments are prepared, and small enough that this is cheap. */
const LIMITS = {
  ...LOG_LIMITS,
  segmentBytesFirst: 256 << 10,
  segmentBytesMax: 1 << 20,
  reserveBytes: 16 << 10,
};

/** `turn` resolves when all microtasks are done. */
export type Platform = { readonly digest: Digest; readonly turn: () => Promise<void> };

export type Verdict = {
  readonly violations: readonly string[];
  /** The clients that were rejected, but would have been served. Only hindsight shows that. */
  readonly regrets: readonly string[];
  /** The calls that are answered in time thanks to the rejections; negative if they did harm. */
  readonly gain: number;
};

export async function playTwins(plan: Plan, platform: Platform): Promise<Verdict> {
  const rejecting = await play(plan, platform, true);
  // Until the first rejection, both twins are the same.
  if (rejecting.every(({ rejected }) => rejected === 0)) return { violations: [], regrets: [], gain: 0 };
  const patient = await play(plan, platform, false);
  const violations = rejecting.flatMap(({ needless, whileSmall }, n) => [
    ...(needless > 0 ? [`client ${n} has ${needless} calls rejected without a saturated resource`] : []),
    ...(whileSmall > 0 ? [`client ${n} has ${whileSmall} calls of a small load rejected`] : []),
  ]);
  const regrets = patient.flatMap(({ sent, inTime }, n) => {
    const { rejected } = rejecting[n]!;
    const text = `client ${n} has ${rejected} calls rejected, but gets ${inTime} of ${sent} in time without rejections`;
    return rejected > 0 && inTime >= IN_TIME_SHARE * sent ? [text] : [];
  });
  const total = (run: readonly Outcomes[]): number => run.reduce((sum, { inTime }) => sum + inTime, 0);
  return { violations, regrets, gain: total(rejecting) - total(patient) };
}

export async function play(plan: Plan, { digest, turn }: Platform, rejects: boolean): Promise<Outcomes[]> {
  const [clock, random] = [new SimClock(), new SeededRandom(plan.seed)];
  const network = plan.members > 1 ? { network: new SimNetwork(clock, random.fork()) } : {};
  const shared = {
    clock,
    digest,
    logLimits: LIMITS,
    ...network,
    stages: rejects ? {} : { overload: undefined },
  };
  const hosts = clusterOptions(SIM_MEMBER_OPTIONS, plan.members, digest).map(
    (member) => new Host({ ...shared, member, random: random.fork() }),
  );
  const stepper = new Stepper(clock, turn);
  await stepper.finish(
    "the start",
    Promise.all(hosts.map((host) => host.start(plan.coldness))),
    DRAIN_MILLIS,
  );
  await stepper.until(() => hosts.some(({ machine }) => machine.leadsTerm > 0), DRAIN_MILLIS);
  const began = clock.now();
  for (const host of hosts) host.began = began;
  for (const fault of plan.faults) clock.after(fault.from, () => void inject(fault, hosts, clock));
  const clients = plan.clients.map((client) => new TwinClient(client, hosts));
  const step = (): void => {
    for (const host of hosts) host.sample(clock.now() - began);
    for (const client of clients) client.step(clock.now() - began, clock.now() - began < plan.millis);
    clock.after(STEP_MILLIS, step);
  };
  step();
  await stepper.pass(plan.millis);
  await stepper.until(() => !clients.some(({ isWaiting }) => isWaiting), DRAIN_MILLIS);
  for (const { machine } of hosts) if (machine.fatal !== undefined) throw machine.fatal;
  return clients.map(({ outcomes }) => outcomes);
}

async function inject(
  { kind, from, to, size }: FaultPlan,
  hosts: readonly Host[],
  clock: SimClock,
): Promise<void> {
  const leader = hosts.find(({ machine }) => machine.leadsTerm > 0) ?? hosts[0]!;
  const { machine } = kind === "cold start" ? hosts.at(-1)! : leader;
  /** Calls `apply` with the share of the fault's time that has passed, and at last with undefined. */
  const during = async (millis: number, apply: (share: number | undefined) => void): Promise<void> => {
    for (let passed = 0; passed < millis; passed += 4 * STEP_MILLIS) {
      apply(passed / millis);
      await sleep(clock, 4 * STEP_MILLIS);
    }
    apply(undefined);
  };
  if (kind === "slowing disk")
    return during(to - from, (share = 0) => {
      for (const host of hosts) host.machine.diskMillis.flush = share * (300 + 1500 * size);
    });
  if (kind === "narrow disk")
    return during(to - from, (share) => {
      // A large put takes from half to three times as long on the disk as on the thread.
      const perByte = share === undefined ? 0 : ((0.5 + 2.5 * size) * CALL_MILLIS) / 8192;
      for (const host of hosts) host.machine.diskMillis.perByte = perByte;
    });
  if (kind === "cpu quota")
    return during(to - from, (share) => {
      leader.slowdown = share === undefined ? 1 : 1.5 + 2 * size;
    });
  if (!machine.up) return;
  if (kind === "pause") machine.pause();
  else machine.kill();
  await sleep(clock, to - from);
  if (kind === "pause") return machine.resume();
  await hosts.find((each) => each.machine === machine)!.start(size);
}
