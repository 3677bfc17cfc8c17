// Runs a check in random situations, and provides what the checks need to predict a command's result.
import assert from "node:assert/strict";
import { fuzzRuns } from "../../../node/testing/fuzz-runs.ts";
import { SeededRandom } from "../../../sim/random.ts";
import { LocalNode, randomSituation, type Situation } from "./local-node.ts";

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

/** `check` returns the kind of its result. Each of `kinds` must occur. */
export async function inSituations(
  short: number,
  kinds: readonly string[],
  check: (found: Case) => Promise<string>,
): Promise<void> {
  const first = Number(process.env["FUZZ_SEED"] ?? 1);
  const runs = fuzzRuns({ short, long: 2000 });
  const seen = new Set<string>();
  for (let seed = first; seed < first + runs; seed++) {
    const random = new SeededRandom(seed);
    const situation = randomSituation(random);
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
  if (runs >= short) assert.deepEqual([...seen].sort(), kinds.toSorted());
}
