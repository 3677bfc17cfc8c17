// `npm run campaign -- edge`: a long fuzz test of the network code. It runs one seeded connection after another
// (src/server/grpc/testing/fuzz) and checks that memory does not grow.

import { setImmediate as turn } from "node:timers/promises";
import { inspect } from "node:util";
import { Life } from "../../src/server/grpc/testing/fuzz.ts";
import { readCampaignLine, runCampaign, seedsOf } from "../../test/framework/campaign.ts";
import { check } from "../../test/framework/case.ts";

const { settings } = readCampaignLine(
  "edge",
  "[options]   fuzzes the network code with one connection for each seed",
  {
    options: {},
    seeds: 2_000_000,
    minutes: 1,
  },
);

const RSS_GROWTH_MAX = 150 << 20;
/** Connections before memory is first measured, as a warm-up. */
const WARM_LIVES = 2000;
let warmRss: number | undefined;

await runCampaign(settings, {
  trialOf: (seed) => ({ seed, name: "connections" }),
  batch: 200,
  trialMinutesMax: 30,
  async run(trial) {
    for (const seed of seedsOf(trial)) {
      try {
        new Life(seed).run(50 + (seed % 400));
      } catch (error) {
        return { problem: inspect(error), replay: `--seed ${seed} --seeds 1` };
      }
      // Lets the event loop run, so that pending work of earlier connections does not pile up and look like a leak.
      if (seed % 100 === 0) await turn();
    }
    if (trial.seed - settings.seed >= WARM_LIVES) warmRss ??= process.memoryUsage.rss();
    return {};
  },
  summarize() {
    const grown = warmRss === undefined ? 0 : process.memoryUsage.rss() - warmRss;
    console.log(`memory grew by ${(grown / 1048576).toFixed(1)} MB`);
    check(grown <= RSS_GROWTH_MAX, "memory grows");
  },
});
