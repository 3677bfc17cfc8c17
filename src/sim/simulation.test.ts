// Goal: a small mistake anywhere between a request and the disk fails the quick tests. Method: a few short histories with
// all checks. Each runs a fixed list of faults with settings that cause frequent checkpoints and snapshots, and asserts
// that these have happened, so that it keeps its reach when a change of the code alters what its seed does.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { MemberOptions } from "../member/options.ts";
import { nodeDigest } from "../node/digest.ts";
import { sleep } from "../ports/clock.ts";
import { encodeMoveLeaderRequest } from "../wire/generated/etcdserverpb.ts";
import { DAMAGE_WORKLOADS, WORKLOADS } from "./catalog.ts";
import { putRequest, rangeRequest, SimClient } from "./client.ts";
import { countFault, type FaultKind, leading, type Workload } from "./context.ts";
import { damageValues, damageVoter } from "./fault/damage.ts";
import { failover } from "./fault/database.ts";
import { deathAhead } from "./fault/degradation.ts";
import { coldCache, diskFull, failedFlush } from "./fault/disk.ts";
import { leaveBehind } from "./fault/leave-behind.ts";
import { wipe } from "./fault/lost-disk.ts";
import { onSomeMember, restartAll } from "./fault/network.ts";
import { crash, crashInRecovery, kill } from "./fault/power.ts";
import { restart } from "./fault/restart.ts";
import { type SimulationOptions, simulate } from "./simulation.ts";
import { LeaseOwner } from "./workload/lease-churn.ts";
import { Operator } from "./workload/membership-churn.ts";

const SETTINGS: Partial<MemberOptions> = {
  electionMillis: 500,
  quotaBytes: Number.POSITIVE_INFINITY,
  strictReconfigCheck: false,
  checkpointEntries: 25,
  catchUpEntries: 5,
  compactionBatchLimit: 10,
};
const PAUSE_MILLIS = 300;

const replaceMember: FaultKind = {
  name: "replace-member",
  inject: async (sim, random) => {
    const operator = new Operator(sim, random, () => leading(sim));
    const added = await operator.add("new", "http://10.0.1.1:2380", true);
    if (added !== undefined) await operator.promote(added);
    await operator.remove();
  },
};

/** Reads each write at once on all members, while messages overtake each other. */
const readBehind: FaultKind = {
  name: "read-behind",
  inject: async (sim) => {
    const client = new SimClient(sim, 200);
    Object.assign(sim.network!.conditions, { reorders: true, delayMax: 15 });
    for (let n = 0; n < 20; n++) {
      await client.put(putRequest("behind", `behind.${n}`));
      await Promise.all(sim.members.map((at) => client.range(rangeRequest("behind"), at)));
    }
    sim.network!.heal();
  },
};

/** The new leader inherits a fresh lease, which nobody renews. */
const moveLeader: FaultKind = {
  name: "move-leader",
  inject: async (sim, random) => {
    for (let id = 900_000; !(await new LeaseOwner(sim, random, id).grant(4)); id++)
      await sleep(sim.clock, 50);
    const leader = leading(sim);
    const request = encodeMoveLeaderRequest({ targetId: sim.members.find((each) => each !== leader)!.id });
    await new SimClient(sim).call("Maintenance/MoveLeader", request, () => {}, leader);
  },
};

const reclaim: FaultKind = {
  name: "reclaim",
  inject: async (sim) => {
    await sim.machine.member.housekeeping.reclaimNow();
    if ([...sim.machine.disk.inodes.keys()].some((path) => path.endsWith(".run"))) countFault(sim, "run");
  },
};

/** Injects each fault once, when the cluster has recovered from the previous one. */
function inOrder(faults: readonly FaultKind[]): Workload {
  return {
    name: "faults",
    run: async (sim, random) => {
      for (const fault of faults) {
        do await sleep(sim.clock, PAUSE_MILLIS);
        while (leading(sim) === undefined || !sim.members.every(({ up }) => up));
        await fault.inject(sim, random);
      }
      await sleep(sim.clock, PAUSE_MILLIS);
    },
  };
}

async function run(
  options: Pick<SimulationOptions, "seed" | "members" | "journal" | "damage" | "seconds">,
  faults: readonly FaultKind[],
  expected: readonly string[],
): Promise<void> {
  const result = await simulate({
    ...options,
    workloads: options.damage ? DAMAGE_WORKLOADS : WORKLOADS,
    script: inOrder(faults),
    faults: [],
    settings: SETTINGS,
    digest: nodeDigest(),
    // This also runs after all microtasks, and costs much less than setImmediate.
    turn: () => new Promise((resolve) => process.nextTick(resolve)),
  });
  assert.deepEqual(result.violations, []);
  const missing = expected.filter((name) => !result.faults.get(name));
  assert.deepEqual(missing, [], "these did not happen");
}

test("a single member keeps its promises through crashes, reclaims and failing disks", () =>
  run(
    { seed: 1, seconds: 6 },
    [crash, restart, kill, coldCache, reclaim, failedFlush, crashInRecovery, diskFull, crash],
    ["restart", "failed-flush", "run"],
  ));

test("a cluster keeps its promises through snapshots, elections and the replacement of a member", () =>
  run(
    { seed: 1, members: 3, seconds: 8 },
    [readBehind, replaceMember, leaveBehind, onSomeMember(deathAhead), restartAll, moveLeader],
    ["snapshots sent", "learner promoted", "member removed"],
  ));

test("a cluster repairs damaged values and a damaged log", () =>
  run(
    { seed: 1, members: 3, damage: true, seconds: 5 },
    [damageVoter, damageValues],
    ["damage-voter", "repairs: files", "repairs: copies from the leader"],
  ));

test("replicas on a journal keep their promises through a failover and the loss of a disk", () =>
  run(
    { seed: 1, members: 2, journal: {}, seconds: 5 },
    [onSomeMember(crash), failover, onSomeMember(wipe), restartAll],
    ["wipe"],
  ));
