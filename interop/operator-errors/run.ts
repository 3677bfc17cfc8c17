// `npm run campaign -- operator-errors`: runs the procedures of docs/recovery.md on seeded installations, half of them with one
// mistake.
import { readCampaignLine, runCampaign } from "../../test/framework/campaign.ts";
import { generatedTrialOf, runTrial, trialOf } from "./trial.ts";

const ABOUT = `[options]   follows the recovery page on one generated installation for each seed

  --loopback  uses one plain installation on loopback, and always a mistake
  --verbose   prints the output of every command

It needs root, iproute2, openssl and the package lists of Debian 12. With --loopback, mount namespaces are enough.`;

const { values, settings } = readCampaignLine("operator-errors", ABOUT, {
  seeds: 300,
  // Most of a trial is spent waiting.
  jobs: 12,
  options: { loopback: { type: "boolean", default: false }, verbose: { type: "boolean", default: false } },
});

function printCounts(title: string, items: readonly string[]): void {
  const counts = [...new Set(items)].map(
    (item) => [items.filter((each) => each === item).length, item] as const,
  );
  console.log(`${title}:`);
  for (const [count, item] of counts.sort(([a], [b]) => b - a))
    console.log(`${String(count).padStart(5)} ${item}`);
}

await runCampaign(settings, {
  trialOf: (seed) => ({ seed, ...(values.loopback ? trialOf : generatedTrialOf)(seed) }),
  trialMinutesMax: 45,
  needsPrivateNetwork: !values.loopback,
  async prepare(trials) {
    for (const { fetch } of trials) await fetch?.();
  },
  async run(trial) {
    const { ending, refusals } = await runTrial(trial, values.verbose ? console.log : undefined);
    return { ending, refusals, note: [ending, ...refusals.map((reason) => `[${reason}]`)].join(" ") };
  },
  summarize(outcomes) {
    printCounts(
      "Endings",
      outcomes.map(({ ending }) => ending),
    );
    const refused = outcomes.filter(({ refusals }) => refusals.length > 0);
    printCounts(
      `${refused.length} runs met a refusal`,
      refused.flatMap(({ refusals }) => [...new Set(refusals)]),
    );
  },
});
