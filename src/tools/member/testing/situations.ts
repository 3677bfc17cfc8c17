// Runs a check in random situations, and provides what the checks need to predict a command's result.
import assert from "node:assert/strict";
import { fuzzRuns } from "../../../node/testing/fuzz-runs.ts";
import { SeededRandom } from "../../../sim/random.ts";
import { LocalNode, randomSituation, type Situation } from "./local-node.ts";
import type { State } from "./memory-cluster.ts";

type Case = Required<Situation> & {
  readonly local: LocalNode;
  readonly random: SeededRandom;
  readonly quorum: number;
  /** The number of other members that the command can see working. */
  readonly healthy: number;
  /** True if the cluster has a leader, and a member other than the local one shows that to the command. */
  readonly othersServe: boolean;
  /** The names of the members that the command cannot reach. */
  readonly unreachable: readonly string[];
};

type Plan = {
  /** The number of situations in `npm test`. */
  readonly short: number;
  /** Each of these results must occur. */
  readonly kinds: readonly string[];
  /** The states of the local member. */
  readonly own?: readonly State[];
};

/** `check` returns the kind of its result, or "other" for a situation that does not concern it. */
export async function inSituations(
  { short, kinds, own = ["up", "stopped"] }: Plan,
  check: (found: Case) => Promise<string>,
): Promise<void> {
  const first = Number(process.env["FUZZ_SEED"] ?? 1);
  const runs = fuzzRuns({ short, long: 300 });
  const seen = new Set<string>();
  for (let seed = first; seed < first + runs; seed++) {
    const random = new SeededRandom(seed);
    const situation = randomSituation(random, own);
    const { others } = situation;
    const local = new LocalNode(situation);
    const { nodes, leader } = local.cluster;
    const healthy = others.filter((state) => state === "up").length;
    const found = {
      ...{ ...situation, local, random, healthy, quorum: others.length / 2 + 1 },
      othersServe: leader !== undefined && (healthy > 0 || others.includes("stalled")),
      unreachable: nodes.filter(({ state }) => state === "off" || state === "hidden").map(({ name }) => name),
    };
    try {
      seen.add(await check(found));
    } catch (cause) {
      throw new Error(`seed ${seed} fails: ${JSON.stringify(situation)}`, { cause });
    }
  }
  if (runs >= short) assert.deepEqual([...seen].filter((kind) => kind !== "other").sort(), kinds.toSorted());
}
