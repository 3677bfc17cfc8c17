// Goal: under drawn faults, watches and informers see each event once and in order, a lock has one holder, no write is
// repeated, and calls succeed again afterwards. Method: short faults in a simulated cluster (testing/chaos.ts).
import { test } from "node:test";
import { forEachSeed } from "../sim/testing/seeds.ts";
import { runChaos } from "./testing/chaos.ts";

test("all guarantees hold through short faults of every kind", async () => {
  await forEachSeed({ short: 2, long: 24 }, async (_, seed) => {
    await runChaos(seed, { lingerMillisMax: 1000, isHalved: true });
  });
});
