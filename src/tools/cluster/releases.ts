// Which releases can run in one cluster, and to which one a member can go back. It is pure.
import { CAIRN_VERSION } from "../../base/version.ts";

/** The formats that each release writes, and that no earlier one reads. A test compares the last row with the code. */
export const RELEASES = [
  { version: "0.1", checkpoint: 2, journal: 3, backup: 2 },
  { version: "0.2", checkpoint: 2, journal: 3, backup: 3 },
  { version: "0.3", checkpoint: 2, journal: 3, backup: 4 },
] as const;

type Stored = { readonly checkpoint: boolean; readonly journal: boolean; readonly backup: boolean };

const NAMES = { checkpoint: "data directory", journal: "journal", backup: "backup store" } as const;

/** Releases that differ only in their third number, or in their build, have the same place. */
function placeOf(release: string): number {
  const [major = 0, minor = 0] = release.split(".").map(Number);
  const known = RELEASES.findIndex(({ version }) => version === `${major}.${minor}`);
  if (known >= 0) return known;
  const [lastMajor = 0, lastMinor = 0] = RELEASES.at(-1)!.version.split(".").map(Number);
  return RELEASES.length - 1 + (major === lastMajor ? minor - lastMinor : major - lastMajor + minor);
}

export function mixProblem(one: string, other: string): string | undefined {
  const [low, high] = [one, other].map(placeOf).sort((a, b) => a - b) as [number, number];
  if (high - low <= 1) return undefined;
  const between = RELEASES[placeOf(one) < placeOf(other) ? low + 1 : high - 1]?.version;
  return `Cairn ${one} and ${other} cannot run in one cluster, because ${between ? `release ${between}` : "another release"} is between them`;
}

/** Returns why a member cannot go from one release to another. `stored` says which formats it has written. */
export function stepProblem(from: string, to: string, stored: Stored): string | undefined {
  const mix = mixProblem(from, to);
  if (mix !== undefined) return `${mix}. Go one release at a time`;
  if (placeOf(to) >= placeOf(from)) return undefined;
  const [written, read] = [RELEASES[placeOf(from)], RELEASES[placeOf(to)]];
  if (written === undefined || read === undefined)
    return `Cairn ${CAIRN_VERSION} does not know the formats of ${from}. Run this command with that release, and name the older one in --executable`;
  const kind = (["checkpoint", "journal", "backup"] as const).find(
    (one) => stored[one] && written[one] > read[one],
  );
  const way =
    kind === "backup"
      ? "First disable the backup, and later give it a new store"
      : "See docs/upgrading.md for the ways back";
  return kind && `Cairn ${to} cannot read the ${NAMES[kind]} that ${from} has written. ${way}`;
}
