// A chaos test of the client in simulated time: drawn faults strike a cluster, while clients write, watch and compete
// for a lock. A run must never pass unless each of its faults has had its effect (docs/design/simulations.md).
import assert from "node:assert/strict";
import { SeededRandom } from "../../sim/random.ts";
import type { Cairn } from "../../testkit/index.ts";
import { ChaosCluster, TOKEN_KINDS } from "./chaos-cluster.ts";
import { FAULTS, type Fault, type Scene, strike, TOKEN_FAULTS } from "./chaos-faults.ts";
import { Traffic } from "./chaos-traffic.ts";

export type ChaosPlan = {
  /** The longest time for which a fault lasts after it has struck. */
  readonly lingerMillisMax: number;
  /** If true, a round has only every second of the faults that need no token. The next seed has the others. */
  readonly isHalved?: boolean;
  /** Rounds of faults are added until this simulated time has passed. There is at least one. */
  readonly minutes?: number;
};

/** A fault that has missed its effect is repeated without other faults, and then rarely misses again. */
const ATTEMPTS_MAX = 10;
const STRIKES_MAX = 3;

/** Advances the simulated clock until the work is done. */
export async function finish<T>(cairn: Cairn, work: Promise<T>): Promise<T> {
  let isDone = false;
  const stop = (): void => {
    isDone = true;
  };
  work.then(stop, stop);
  for (let steps = 0; !isDone; steps++) {
    assert.ok(steps < 3000, "not done after five simulated minutes");
    await cairn.simulate(100);
  }
  return work;
}

/** Throws if a guarantee is broken. Returns how many faults were injected, and how many revisions were compared. */
export async function runChaos(
  seed: number,
  plan: ChaosPlan,
): Promise<{ faults: number; revisions: number }> {
  const random = new SeededRandom(seed);
  // The kinds alternate, so that a few consecutive seeds cover them.
  const world = new ChaosCluster(TOKEN_KINDS[seed % TOKEN_KINDS.length]!);
  const injected: string[] = [];
  try {
    await world.start();
    const traffic = new Traffic(world, random.fork());
    await traffic.start();
    await traffic.recover();
    do {
      const left = Object.entries(FAULTS).filter((_, at) => plan.isHalved !== true || (at + seed) % 2 === 0);
      if (world.tokens !== "none") left.push(...Object.entries(TOKEN_FAULTS));
      while (left.length > 0) {
        const [name, fault] = left.splice(random.below(left.length), 1)[0]!;
        injected.push(name);
        await inject(fault, { world, traffic, random: random.fork() }, plan);
      }
    } while (world.clock.now() < (plan.minutes ?? 0) * 60_000);
    return { faults: injected.length, revisions: await traffic.check() };
  } catch (cause) {
    throw new Error(`with the tokens "${world.tokens}", after the faults ${injected.join(", ")}`, { cause });
  } finally {
    await world.close();
  }
}

async function inject(
  fault: Fault,
  parts: Omit<Scene, "linger">,
  { lingerMillisMax }: ChaosPlan,
): Promise<void> {
  const { world, traffic, random } = parts;
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const linger = async (): Promise<void> => {
      const strikes = attempt === 0 ? random.between(0, STRIKES_MAX) : 0;
      for (let n = 0; n <= strikes; n++) {
        if (n > 0) strike(scene);
        await world.pass(random.between(1, Math.floor(lingerMillisMax / (strikes + 1))));
      }
    };
    const scene = { ...parts, linger };
    const hasHadEffect = await fault(scene);
    world.heal();
    await traffic.recover();
    if (hasHadEffect) return;
  }
  assert.fail(`the last fault has had no effect in ${ATTEMPTS_MAX} attempts`);
}
