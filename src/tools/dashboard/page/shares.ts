// Sums the steps of a usage scan in bounded memory. The largest groups stay exact, because keys arrive in order: only a
// step's last folder and the group of top-level keys can still grow.
import { LARGEST_MAX, type Share, type Usage } from "./api.ts";

export const GROUPS_SHOWN = 50;
/** `bytes` includes the history. */
export type Tally = Usage & { bytes: number };

export const totalOf = ({ bytes, history }: Pick<Share, "bytes" | "history">): number => bytes + history;
export const bySize = (a: Share, b: Share): number => totalOf(b) - totalOf(a);

export function addUsage(prefix: string, tally: Tally, step: Usage): Tally {
  const groups = new Map(tally.groups.map((group) => [group.key, group]));
  for (const { key, keys, bytes, history } of step.groups) {
    const before = groups.get(key) ?? { keys: 0, bytes: 0, history: 0 };
    groups.set(key, {
      key,
      keys: before.keys + keys,
      bytes: before.bytes + bytes,
      history: before.history + history,
    });
  }
  const open = [prefix, step.groups.findLast(({ key }) => key !== prefix)?.key];
  return {
    bytes: step.groups.reduce((sum, group) => sum + totalOf(group), tally.bytes),
    groups: [...groups.values()]
      .sort(bySize)
      .filter(({ key }, at) => at < GROUPS_SHOWN || open.includes(key)),
    largest: [...tally.largest, ...step.largest].sort(bySize).slice(0, LARGEST_MAX),
  };
}
