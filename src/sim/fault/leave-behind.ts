// Isolates one member until the others have discarded the log entries it needs, so that it requires a snapshot.
// Meanwhile its clients keep watching (one of them without reading), and the member list often changes. After the
// snapshot, no watch event may be missing and the member list must be current.

import { sleep } from "../../ports/clock.ts";
import { putRequest, SimClient } from "../client.ts";
import { countFault, type FaultKind, leading, type SimContext } from "../context.ts";
import type { Machine } from "../machine.ts";
import type { SeededRandom } from "../random.ts";
import { WatchClient } from "../watch-client.ts";
import { Operator } from "../workload/membership-churn.ts";

/** More entries than most simulated logs retain for a lagging member. */
const PUTS_MIN = 30;
/** Extra time for the puts while there is no leader. */
const LEADERLESS_MILLIS = 3000;
const OUTRUN_MILLIS = 2000;
const KEYS = 5;
const TIMEOUT_MILLIS = 300;

export const leaveBehind: FaultKind = {
  name: "leave-behind",
  inject: async (sim, random) => {
    const { network, members } = sim;
    if (network === undefined) return;
    const one = random.pick(members);
    const rest = members.filter((machine) => machine !== one);
    watchAt(sim, one, false);
    watchAt(sim, one, true);
    await sleep(sim.clock, 50);
    network.partition([[one.id], rest.map(({ id }) => id)]);
    countFault(sim, "leave-behind");
    const end = sim.clock.now() + random.pick([1500, 3000, 5000]);
    if (random.once(2)) await changeMembers(sim, random, rest);
    await write(sim, rest, end);
    for (const machine of rest) {
      // Does not wait for the reclaim, which would never complete if the member died in the meantime.
      if (machine.up) void machine.member.housekeeping.reclaimNow().catch(() => undefined);
    }
    await sleep(sim.clock, random.pick([50, 500]));
    network.heal();
    await sleep(sim.clock, random.below(200));
    const death = random.below(4);
    if (!one.on) return;
    if (death === 0) one.kill();
    else if (death === 1) one.powerLoss();
    else if (death === 2) await outrun(sim, random, one);
  },
};

/**
 * The leader drops its entries faster than the member installs a snapshot, so that the next snapshot follows at once.
 * Meanwhile the member reclaims all the time, so that this job comes before, between and after the installations.
 */
async function outrun(sim: SimContext, random: SeededRandom, one: Machine): Promise<void> {
  const kv = new SimClient(sim, TIMEOUT_MILLIS);
  one.diskMillis.flush = random.pick([30, 100]);
  countFault(sim, "outrun");
  let reclaims = 0;
  for (const end = sim.clock.now() + OUTRUN_MILLIS; sim.clock.now() < end; await sleep(sim.clock, 100)) {
    if (one.up && reclaims < 2) {
      reclaims++;
      const reclaim = one.member.housekeeping.reclaimNow().catch(() => undefined);
      void reclaim.then(() => reclaims--);
    }
    const leader = leading(sim);
    if (leader === undefined || leader === one) continue;
    const { housekeeping, replica } = leader.member;
    replica.log.dropEntriesUpTo(housekeeping.source.appliedIndex);
    void housekeeping.reclaimNow().catch(() => undefined);
    await kv.put(putRequest("b/0", `${sim.history.records.length}.outrun`), leader);
  }
  one.diskMillis.flush = random.pick([0, 0.3, 1]);
}

function watchAt(sim: SimContext, machine: Machine, slow: boolean): void {
  const client = new WatchClient(
    sim,
    {
      key: "b/",
      end: "b0",
      startRevision: 0,
      prevKv: false,
      fragment: false,
      progressNotify: false,
      noPut: false,
      noDelete: false,
      weight: slow ? 100_000 : 1,
    },
    machine,
  );
  client.slow = slow;
  void client.run();
  if (!slow) return;
  void sleep(sim.clock, 8000).then(() => {
    client.slow = false;
  });
}

async function write(sim: SimContext, rest: readonly Machine[], end: number): Promise<void> {
  const kv = new SimClient(sim, TIMEOUT_MILLIS);
  for (let n = 0; (n < PUTS_MIN || sim.clock.now() < end) && sim.clock.now() < end + LEADERLESS_MILLIS; n++) {
    const leader = leading(sim);
    if (leader !== undefined && rest.includes(leader))
      await kv.put(putRequest(`b/${n % KEYS}`, `${sim.history.records.length}.${n}`), leader);
    await sleep(sim.clock, 20);
  }
}

async function changeMembers(sim: SimContext, random: SeededRandom, rest: readonly Machine[]): Promise<void> {
  const operator = new Operator(sim, random, () => leading(sim) ?? rest[0]);
  // A random name: two of these faults may overlap, and two members must not share an address.
  const name = `b${random.below(1_000_000_000)}`;
  const added = await operator.add(name, `http://${name}.example:2380`, !random.once(4));
  if (added === undefined) return;
  countFault(sim, "members changed unseen");
  if (random.once(2)) void operator.promote(added);
}
