// Goal: a call is rejected only when that helps. Method: each drawn history is played on real members with rejections and
// without. A client that gets 99 % of its calls in time without them must have none rejected.
import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeDigest } from "../../node/digest.ts";
import { forEachSeed } from "../testing/seeds.ts";
import { drawPlan } from "../twin/plan.ts";
import { playTwins } from "../twin/play.ts";

/** This costs much less than a turn of the event loop. */
const turn = (): Promise<void> => new Promise((resolve) => process.nextTick(resolve));

test("a client that is answered in time without rejections gets none", async (t) => {
  const gains: number[] = [];
  await forEachSeed({ short: 40, long: 2000 }, async (random) => {
    const plan = drawPlan(random);
    const { violations, gain } = await playTwins(plan, { digest: nodeDigest(), turn });
    assert.deepEqual(violations, [], `${violations.join("\n")}\n${JSON.stringify(plan)}`);
    if (gain !== 0) gains.push(gain);
  });
  const total = gains.reduce((sum, gain) => sum + gain, 0);
  t.diagnostic(`rejections changed ${gains.length} histories, and ${total} more calls were answered in time`);
});
