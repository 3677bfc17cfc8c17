// Judges one cell of the grid. A cell without a valid measurement of both servers must never pass, and a known failure
// excuses only that Cairn is slower: never a lost write, or a cluster that does not recover.
import { type Comparison, cellsOf, isMuchWorse, nameOf, TIMES } from "./cells.ts";

/**
 * The cells in which Cairn may be much slower than etcd (docs/differences.md). A test keeps this list from growing. Some
 * cells are near the threshold and pass in some runs, so remove one only after it has passed repeatedly.
 */
export const KNOWN_FAILURES: ReadonlySet<string> = new Set([
  // A young member needs about 50m for the grid's load.
  ...[30, 10, 3].flatMap((millicores) => cellsOf("cpu", millicores).map(nameOf)),
  // A read that hangs blocks the member's thread, and the quorum needs that member.
  "reads-hung-two-alive",
  "reads-hung-leader-kill",
  "reads-hung-two-kill",
]);

export type Verdict = {
  /** "slow" and "broken" fail the run. Only "slow" can be bad luck in an election. */
  readonly kind: "passed" | "known" | "slow" | "broken";
  readonly problems: readonly string[];
};

export function judge({ cell, cairn, etcd }: Comparison): Verdict {
  if ("error" in cairn) return { kind: "broken", problems: [`Cairn has no result: ${cairn.error}`] };
  const { recovery } = cairn;
  if ("error" in recovery)
    return { kind: "broken", problems: [`Cairn has not recovered: ${recovery.error}`] };
  if (recovery.lostWrites.length > 0) return { kind: "broken", problems: recovery.lostWrites };
  if ("error" in etcd) return { kind: "broken", problems: [`etcd has no result: ${etcd.error}`] };

  const slower = TIMES.filter(([time]) => isMuchWorse(cairn[time], etcd[time]));
  const problems = slower.map(
    ([time, label]) =>
      `The ${label} is ${cairn[time].toFixed(1)} s, and etcd's is ${etcd[time].toFixed(1)} s.`,
  );
  if (slower.length === 0) return { kind: "passed", problems };
  // While two members are healthy, even a known failure must not slow them down.
  const hasHealthyQuorum = !cell.kills && (cell.place === "leader" || cell.place === "follower");
  const isExcused = !hasHealthyQuorum || slower.every(([time]) => time === "degradedEventDelay");
  return { kind: KNOWN_FAILURES.has(nameOf(cell)) && isExcused ? "known" : "slow", problems };
}
