// Goal: a call is rejected only when that helps. Method: each drawn history is played on real members with rejections and
// without. A client that gets 99 % of its calls in time without them must have none rejected.
import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeDigest } from "../../node/digest.ts";
import { forEachSeed } from "../testing/seeds.ts";
import { drawPlan, type Plan } from "../twin/plan.ts";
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

test("a light client is not rejected beside workers whose rejected calls fill the thread", async () => {
  const both = { prefix: "/registry/events/", linkMillis: 0, member: 0 };
  const light = { kind: "steady", load: 0.1, peak: { from: 9000, to: 22_000, load: 0.5 } } as const;
  const workers = { kind: "workers", workers: 150, pauseMillis: 50 } as const;
  const clients: Plan["clients"] = [
    { ...both, host: "10.1.0.1", calls: "list", pattern: light, timeoutMillis: 5000 },
    { ...both, host: "10.1.0.2", calls: "get", pattern: workers, timeoutMillis: 2000 },
  ];
  const plan = { seed: 1, members: 1, millis: 22_000, clients, faults: [] };
  assert.deepEqual((await playTwins(plan, { digest: nodeDigest(), turn })).violations, []);
});
