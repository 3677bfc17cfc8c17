// Resets the peer connections of a member that goes on running, and refuses new ones for a while, as when its proxy
// restarts. To the others this looks like the end of its process.

import { sleep } from "../../ports/clock.ts";
import { countFault, type FaultKind, leading, type SimContext } from "../context.ts";
import { isLikeEtcd } from "../etcd-member.ts";
import { GOOD_CONDITIONS } from "../network.ts";
import type { SeededRandom } from "../random.ts";
import { LeaseOwner } from "../workload/lease-churn.ts";

/** A range of lease ids that no workload and no other fault uses. */
const LEASE_ID_FIRST = 2_000_000;
const TTL_SECONDS = 3;
const RENEWAL_MILLIS = 100;
const ROUND_TRIP_MILLIS_MAX = 100;
/** With 0 the connections are only reset. */
const REFUSED_MILLIS = [0, 50, 150, 250, 600, 2500, 2500] as const;

/** Returns the function that brings the members close together again. */
export function drawRoundTrip({ network }: SimContext, random: SeededRandom): () => void {
  const { conditions } = network!;
  const delay = random.between(0, ROUND_TRIP_MILLIS_MAX) / 2;
  const { delayMin, delayMax } = GOOD_CONDITIONS;
  Object.assign(conditions, { delayMin: delayMin + delay, delayMax: delayMax + delay });
  return () => Object.assign(conditions, { delayMin, delayMax });
}

/** A client renews a lease on the refused member for as long as that leads, and then relies on its TTL. */
export const refusal: FaultKind = {
  name: "refusal",
  inject: async (sim, random) => {
    const machine = (random.once(4) ? undefined : leading(sim)) ?? random.pick(sim.members);
    const owner = new LeaseOwner(sim, random, LEASE_ID_FIRST + sim.leases.size);
    const restore = drawRoundTrip(sim, random);
    const hasLease = await owner.grant(TTL_SECONDS, machine);
    const [millis, term] = [random.pick(REFUSED_MILLIS), machine.leadsTerm];
    const end = sim.clock.now() + millis;
    const reopened = sim.network!.reset(machine.id, millis);
    countFault(sim, term === 0 ? "refusal" : `refusal (${isLikeEtcd(machine) ? "etcd " : ""}leader)`);
    while (hasLease && term > 0 && machine.leadsTerm === term && sim.clock.now() < end) {
      void owner.renew(machine);
      await sleep(sim.clock, RENEWAL_MILLIS);
    }
    await reopened;
    restore();
  },
};
