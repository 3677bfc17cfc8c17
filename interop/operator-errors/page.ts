// Reads the commands of the recovery procedures, and the `Next` lines that a command prints. The tests must have no copy
// of either.

import { nextLines } from "../../src/tools/lab/follower.ts";
import { documentedProcedures } from "../../test/framework/documented.ts";
import type { Step } from "../../test/framework/machines/machine.ts";

/** The steps under each heading that has commands, for a cluster of this size. */
export function procedures(size: number): Map<string, Step[]> {
  return new Map(
    [...documentedProcedures()].map(([title, lines]) => [
      title,
      lines
        .map(({ on, command }) => ({ command, on: Number(on.slice(2)) - 1 }))
        .filter(({ on }) => on < size),
    ]),
  );
}

export function saysWhatIsLeft(output: string): boolean {
  return nextLines(output.trimEnd().split("\n").at(-1)!).length > 0;
}

/** The commands that can be typed as they stand, on these `machines`. `cairn doctor` has its own tests. */
export function nextSteps(output: string, machines?: readonly { name: string; peerUrl: string }[]): Step[] {
  const indexOf = (name: string): number =>
    machines?.findIndex((each) => [each.name, ...each.peerUrl.split(",")].includes(name)) ??
    Number(/^cp(\d)$/.exec(name)?.[1] ?? 0) - 1;
  return nextLines(output)
    .filter(({ command }) => /^cairn (member|restore) /.test(command))
    .map(({ on, command }) => ({ command, on: indexOf(on) }))
    .filter(({ command, on }) => on >= 0 && !/[= ][A-Z][A-Z-]+\b/.test(command));
}
