// Refuses the leader's peer connections for a moment, again and again, in a cluster that has no other fault. That may cost
// an election, but the members must never sit out an election timeout: etcd would not have lost its leader at all.
import { sleep } from "../../ports/clock.ts";
import { countFault, leading, type SimContext } from "../context.ts";
import { drawRoundTrip } from "../fault/refusal.ts";
import type { SeededRandom } from "../random.ts";

const REFUSALS = 8;
const REFUSED_MILLIS_MAX = 300;
const LOOK_MILLIS = 20;
/** A split vote is repeated within half an election timeout. Its rejection and the next pre-vote take a round trip each. */
const LEADERLESS_SHARE_MAX = 0.8;

export async function refuseBriefly(sim: SimContext, random: SeededRandom): Promise<void> {
  const restore = drawRoundTrip(sim, random);
  for (let n = 0; n < REFUSALS && sim.history.violations.length === 0; n++) {
    const millis = random.between(0, REFUSED_MILLIS_MAX);
    const leader = leading(sim);
    if (leader === undefined) break;
    await sim.network!.reset(leader.id, millis);
    countFault(sim, "short refusal");
    await awaitLeader(sim, `${leader.memberOptions.name} was refused for ${millis} ms`);
    await sleep(sim.clock, random.below(leader.memberOptions.heartbeatMillis));
  }
  restore();
}

/** Ends when one term has had a leader for half an election timeout, or none for too long. */
async function awaitLeader({ clock, members, history }: SimContext, cause: string): Promise<void> {
  const { electionMillis } = members[0]!.memberOptions;
  for (let last = { term: 0, isLed: false, since: 0 }; ; await sleep(clock, LOOK_MILLIS)) {
    const term = Math.max(...members.map(({ memberIfAny }) => memberIfAny?.replica.engine.term ?? 0));
    const isLed = members.some(({ leadsTerm }) => leadsTerm > 0);
    if (term !== last.term || isLed !== last.isLed) last = { term, isLed, since: clock.now() };
    const millis = clock.now() - last.since;
    if (isLed && millis > electionMillis / 2) return;
    if (!isLed && millis > LEADERLESS_SHARE_MAX * electionMillis)
      return history.violation(`after ${cause}, term ${term} has had no leader for ${millis.toFixed(0)} ms`);
  }
}
