// Goal: only a flow that saturates a member is rejected, and that helps. Method: each drawn history is played on real
// members with rejections and without.
import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeDigest } from "../../node/digest.ts";
import { forEachSeed } from "../testing/seeds.ts";
import { CALL_MILLIS, drawImport, drawPlan, type Plan } from "../twin/plan.ts";
import { play, playTwins } from "../twin/play.ts";

/** This costs much less than a turn of the event loop. */
const turn = (): Promise<void> => new Promise((resolve) => process.nextTick(resolve));

test("rejections need a saturated resource, spare small flows, are seldom regretted, and gain answers", async (t) => {
  const regretted: number[] = [];
  let [seeds, changed, gained] = [0, 0, 0];
  await forEachSeed({ short: 100, long: 2000 }, async (random, seed) => {
    const plan = drawPlan(random);
    const { violations, regrets, gain } = await playTwins(plan, { digest: nodeDigest(), turn });
    assert.deepEqual(violations, [], `${violations.join("\n")}\n${JSON.stringify(plan)}`);
    if (regrets.length > 0) regretted.push(seed);
    [seeds, changed, gained] = [seeds + 1, changed + Number(gain !== 0), gained + gain];
  });
  t.diagnostic(
    `rejections changed ${changed} of ${seeds} histories, and ${gained} more calls were answered in time`,
  );
  t.diagnostic(`in ${regretted.length} histories, a rejected client would have been served`);
  assert.ok(
    regretted.length <= Math.ceil(seeds / 100),
    `served without rejections in the seeds ${regretted}`,
  );
  // A few histories may have no flood.
  if (seeds >= 100) assert.ok(gained > 0);
});

test("workers that wait for their answers lose only what cannot be served, on cold members too", async () => {
  await forEachSeed({ short: 40, long: 600 }, async (random) => {
    const plan = drawImport(random);
    const { pattern, timeoutMillis } = plan.clients[0]!;
    assert.ok(pattern.kind === "workers");
    const shareInTime = async (rejects: boolean): Promise<number> => {
      const { inTime, sent } = (await play(plan, { digest: nodeDigest(), turn }, rejects))[0]!;
      return inTime / sent;
    };
    const [share, patientShare] = [await shareInTime(true), await shareInTime(false)];
    const servedWithin = (millis: number): number => Math.min(1, millis / CALL_MILLIS / pattern.workers);
    const seen = `${share} of the calls are answered, and ${patientShare} without rejections\n${JSON.stringify(plan)}`;
    // Once a flow has lost calls, the last second of its timeout is kept for serving them.
    assert.ok(share >= 0.9 * patientShare * servedWithin(timeoutMillis - 1000), seen);
    // A rejection may come after half of the timeout, and reading the rejected calls takes up to a fifth of the thread.
    assert.ok(share >= servedWithin(timeoutMillis) / 3 / (1 + plan.coldness), seen);
  });
});

test("a flood is answered in time, and its excess is rejected at once", async () => {
  for (const [coldness, millis] of [
    [0, 20_000],
    [0.5, 60_000],
  ] as const)
    for (const calls of ["put", "txn", "list"] as const)
      for (const load of [1.5, 3]) {
        const pattern = { kind: "steady", load, peak: { from: 0, to: 0, load } } as const;
        const client = { host: "10.1.0.1", prefix: "/registry/events/", linkMillis: 0, member: 0 };
        const clients = [{ ...client, calls, pattern, timeoutMillis: 5000 }];
        const plan = { seed: 1, members: 1, millis, coldness, clients, faults: [] };
        const outcomes = (await play(plan, { digest: nodeDigest(), turn }, true))[0]!;
        const seen = JSON.stringify({ calls, load, coldness, outcomes });
        assert.ok(outcomes.inTime * CALL_MILLIS > 0.7 * millis, seen);
        // A mild flood stops growing before a cold member may recognize it, and is then held like workers.
        if (coldness === 0 || load === 3) assert.ok(outcomes.atOnce > 0.7 * outcomes.rejected, seen);
      }
});

test("a light client is not rejected beside workers whose rejected calls fill the thread", async () => {
  const both = { prefix: "/registry/events/", linkMillis: 0, member: 0 };
  const light = { kind: "steady", load: 0.1, peak: { from: 9000, to: 22_000, load: 0.5 } } as const;
  const workers = { kind: "workers", workers: 150, pauseMillis: 50 } as const;
  const clients: Plan["clients"] = [
    { ...both, host: "10.1.0.1", calls: "list", pattern: light, timeoutMillis: 5000 },
    { ...both, host: "10.1.0.2", calls: "get", pattern: workers, timeoutMillis: 2000 },
  ];
  const plan = { seed: 1, members: 1, millis: 22_000, coldness: 0, clients, faults: [] };
  const [lightClient] = await play(plan, { digest: nodeDigest(), turn }, true);
  assert.equal(lightClient!.rejected, 0);
});

test("workers that come back after each rejection are admitted again a minute after a flood", async () => {
  const both = {
    prefix: "/registry/events/",
    host: "10.1.0.1",
    calls: "get",
    linkMillis: 0,
    member: 0,
  } as const;
  const flood = { kind: "steady", load: 0, peak: { from: 0, to: 8000, load: 2 } } as const;
  const clients: Plan["clients"] = [flood, { kind: "workers", workers: 120, pauseMillis: 1000 } as const].map(
    (pattern) => ({ ...both, pattern, timeoutMillis: 5000 }),
  );
  const rejectedUntil = async (millis: number): Promise<number> =>
    (
      await play(
        { seed: 1, members: 1, millis, coldness: 0, clients, faults: [] },
        { digest: nodeDigest(), turn },
        true,
      )
    )[1]!.rejected;
  const rejected = await rejectedUntil(70_000);
  assert.ok(rejected > 0);
  assert.equal(await rejectedUntil(90_000), rejected);
});
