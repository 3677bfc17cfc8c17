// Goal: the doctor's printed steps bring back the newest true data that exists, or stop at a question that lists it, and
// the usual incident needs no question. Method: drawn lives of one or three machines are written as real files, and a
// literal operator follows the steps. The generator alone knows the truth (docs/design/simulations.md#generated-lives).
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { linuxOnly, testWith } from "../../../../node/testing/other-systems.ts";
import { temporaryDirectory } from "../../../../node/testing/temporary-directory.ts";
import { forEachSeed } from "../../../../sim/testing/seeds.ts";
import { writeLife } from "./testing/files.ts";
import { drawLife, type Life } from "./testing/life.ts";
import { follow, type Outcome } from "./testing/operator.ts";
import { hideHost } from "./testing/product.ts";

const test = testWith(linuxOnly("cairn restore"));

/** This only guards against a regression. The planner reaches about 87 %, and its goal is 90 %. */
const PROPOSED_SHARE_MIN = 0.8;
/** Among fewer lives, the share says more about the seeds than about the doctor. */
const SHARE_LIVES_MIN = 400;
/** The commands are run in one of this many lives, even if the model knows their result. */
const SAMPLE = 10;

type Result = Outcome & { readonly seed: number; readonly isKubernetes: boolean; readonly isUsual: boolean };

const isUsual = (life: Life, { end }: Outcome): boolean =>
  life.hasOneCluster && life.hasHonestTimes && end !== "no data";
const proposals = (results: readonly Result[]): number =>
  results.filter(({ end }) => end === "proposal").length;

function summaryOf(results: readonly Result[]): string[] {
  const share = (name: string, some: readonly Result[]): string =>
    `${name} ${proposals(some)} of ${some.length} (${((100 * proposals(some)) / (some.length || 1)).toFixed(1)} %)`;
  const usual = results.filter((one) => one.isUsual);
  const kindOf = ({ end, why }: Result): string => (why ? `FAILED, ${why}` : end);
  return [
    `${results.length} lives, of which ${results.filter((one) => one.hasRunCommands).length} ran the commands`,
    ...[...new Set(results.map(kindOf))].sort().map((kind) => {
      const seeds = results.filter((one) => kindOf(one) === kind).map(({ seed }) => seed);
      return `${kind}: ${seeds.length}${kind.startsWith("FAILED") ? ` (seeds ${seeds.slice(0, 12).join(", ")})` : ""}`;
    }),
    `proposals with one cluster and honest file times: ${[
      share("all", usual),
      share(
        "plain",
        usual.filter((one) => !one.isKubernetes),
      ),
      share(
        "Kubernetes",
        usual.filter((one) => one.isKubernetes),
      ),
    ].join(", ")}`,
  ];
}

test("the printed steps restore the newest true data, or ask a question that lists it", async (context) => {
  // This needs its own process.
  hideHost();
  const results: Result[] = [];
  await forEachSeed({ short: 20, long: 100 }, async (random, seed) => {
    const [life, directory] = [drawLife(random), temporaryDirectory()];
    await writeLife(life, directory);
    const outcome = await follow(life, directory, seed % SAMPLE === 0);
    const transcript = [...life.story, ...outcome.transcript].map((line) =>
      line.replaceAll(`${directory}/`, ""),
    );
    results.push({
      ...outcome,
      transcript,
      seed,
      isKubernetes: life.isKubernetes,
      isUsual: isUsual(life, outcome),
    });
    rmSync(directory, { recursive: true });
  });
  for (const line of summaryOf(results)) context.diagnostic(line);
  const failed = results.find(({ end }) => end === "failure");
  if (failed !== undefined)
    assert.fail(
      [
        `${failed.why}; repeat it with FUZZ_SEED=${failed.seed} FUZZ_RUNS=1`,
        ...failed.transcript,
        ...summaryOf(results),
      ].join("\n"),
    );
  const usual = results.filter((one) => one.isUsual);
  if (usual.length >= SHARE_LIVES_MIN)
    assert.ok(proposals(usual) >= PROPOSED_SHARE_MIN * usual.length, summaryOf(results).at(-1));
});
