// Checks a cluster after its fault has ended: every member must serve again, and have every acknowledged write.
import { errorText } from "../../src/base/error-text.ts";
import { until } from "../../test/framework/until.ts";
import type { Recovery } from "./cells.ts";
import type { Member } from "./faults.ts";
import type { Load } from "./load.ts";

/** Only a cluster that stays down reaches this timeout. */
export const RECOVERY_SECONDS_MAX = 120;

/** Both map a revision and a key to the beginning of the value. Returns one sentence if writes are lost, or none. */
export function findLostWrites(
  member: string,
  acknowledged: ReadonlyMap<string, string>,
  history: ReadonlyMap<string, string>,
): string[] {
  const lost = [...acknowledged.keys()].filter((write) => history.get(write) !== acknowledged.get(write));
  if (lost.length === 0) return [];
  return [`${member} lacks ${lost.length} of ${acknowledged.size} acknowledged writes, first ${lost[0]}.`];
}

/** Starts `victim` again. The other members must recover without a restart. */
export async function recover(
  members: readonly Member[],
  victim: Member | undefined,
  load: Load,
): Promise<Recovery> {
  const began = performance.now();
  const waitFor = (what: string, condition: () => boolean): Promise<boolean> =>
    until(condition, what, Math.round(began + 1000 * RECOVERY_SECONDS_MAX - performance.now()));
  try {
    victim?.server.spawn();
    for (const { name, server } of members) {
      await waitFor(`a new write through ${name}`, () => (load.newestWrites.get(server) ?? 0) > began);
      await waitFor(`a new event for the watcher that began on ${name}`, () =>
        load.events.get(server)!.some(({ upTo }) => upTo > began),
      );
    }
    const seconds = Math.round(performance.now() - began) / 1000;
    const [acknowledged, { revision }] = [new Map(load.acknowledged), load];
    const lostWrites: string[] = [];
    for (const { name, server } of members) {
      const history = load.replay(server);
      await waitFor(`the history of ${name} up to revision ${revision}`, () => history.revision >= revision);
      lostWrites.push(...findLostWrites(name, acknowledged, history.writes));
    }
    return { seconds, checkedWrites: acknowledged.size, lostWrites };
  } catch (error) {
    return { error: errorText(error) };
  }
}
