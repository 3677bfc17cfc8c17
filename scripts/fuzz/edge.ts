// A long fuzz test of the network code. It runs one seeded connection after another (src/server/grpc/testing/fuzz) and
// checks that memory does not grow. The last line is `N passed, N failed`.

import { setImmediate as turn } from "node:timers/promises";
import { Life } from "../../src/server/grpc/testing/fuzz.ts";
import { readCommandLine } from "../../test/framework/command-line.ts";

const USAGE = `npm run campaign -- edge [--minutes N] [--seed S]   fuzzes the network code, by default for a minute`;

const { values } = readCommandLine(USAGE, {
  options: { minutes: { type: "string", default: "1" }, seed: { type: "string" } },
});

const RSS_GROWTH_MAX = 150 << 20;
/** Connections before memory is first measured, as a warm-up. */
const WARM_LIVES = 2000;

const until = Date.now() + Number(values.minutes) * 60_000;
const first = Number(values.seed ?? Date.now() % 1_000_000_000);
console.log(`first seed ${first}`);
let passed = 0;
let failed = 0;
let seed = first;
let warmRss = 0;
for (; Date.now() < until && failed < 10; seed++) {
  try {
    new Life(seed).run(50 + (seed % 400));
    passed++;
  } catch (error) {
    failed++;
    console.log(`FAILED: seed ${seed}`, error);
  }
  // Lets the event loop run, so that pending work of earlier connections does not pile up and look like a
  // leak.
  if (seed % 100 === 0) await turn();
  if (passed === WARM_LIVES) warmRss = process.memoryUsage.rss();
}
const grown = warmRss === 0 ? 0 : process.memoryUsage.rss() - warmRss;
console.log(`memory grew by ${(grown / 1048576).toFixed(1)} MB over ${passed} connections`);
if (grown > RSS_GROWTH_MAX) {
  console.log("FAILED: memory grows");
  failed++;
} else {
  passed++;
}
console.log(`${passed} passed, ${failed} failed`);
process.exitCode = failed > 0 ? 1 : 0;
