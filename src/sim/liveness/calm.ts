// Waits for the state from which the oracle reasons: a healthy cluster, in which no earlier fault still has an effect.
import { sleep } from "../../ports/clock.ts";
import { leading, type SimContext } from "../context.ts";
import type { Machine } from "../machine.ts";

const CALM_MILLIS = 1000;
const LOOK_MILLIS = 50;

/** Resolves to false unless all members have been healthy for a while under one leader, within `millis`. */
export async function awaitCalm(sim: SimContext, millis: number): Promise<boolean> {
  const { clock } = sim;
  const end = clock.now() + millis;
  let calm = { term: 0, since: 0 };
  for (; clock.now() < end; await sleep(clock, LOOK_MILLIS)) {
    const term = sim.members.every((each) => isHealthy(each, sim.observed))
      ? (leading(sim)?.leadsTerm ?? 0)
      : 0;
    if (term !== calm.term) calm = { term, since: clock.now() };
    if (term > 0 && clock.now() - calm.since >= CALM_MILLIS) return true;
  }
  return false;
}

function isHealthy(machine: Machine, revision: number): boolean {
  if (!machine.up) return false;
  const { store, conditions, engine } = machine.member.replica;
  // A slow fsync can outlast its fault.
  return (
    store.currentRevision >= revision &&
    conditions.refusal === undefined &&
    engine.flushingSince === undefined
  );
}
