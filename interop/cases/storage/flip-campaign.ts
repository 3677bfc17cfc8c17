// Flips one bit at a time in the files of a directory, and opens each damaged copy with a simulated member. Simulation
// is fast enough for hundreds of copies.
import { expectationOf, type Files, tryFlip, usedBytes } from "../../../src/sim/flips.ts";
import { random } from "../../../test/framework/random.ts";
import { Campaign, simulation } from "./campaign.ts";

export interface FlipCampaign {
  readonly title: string;
  readonly files: Files;
  /** Returns the table row for a file, or undefined if the file is not to be corrupted. */
  readonly kindOf: (path: string) => string | undefined;
  /** The number of flips for each kind of file. */
  readonly rounds: number;
  readonly seed: number;
}

export async function flipEachKind({ title, files, kindOf, rounds, seed }: FlipCampaign): Promise<void> {
  const next = random(seed);
  const options = simulation(seed);
  const expected = await expectationOf(files, options);
  const campaign = new Campaign();
  for (const kind of new Set([...files.keys()].map(kindOf))) {
    if (kind === undefined) continue;
    const paths = [...files.keys()].filter((path) => kindOf(path) === kind);
    for (let round = 0; round < rounds; round++) {
      const path = paths[Math.floor(next() * paths.length)]!;
      const used = usedBytes(files.get(path)!);
      const flip = { path, offset: Math.floor(next() * used), bit: Math.floor(next() * 8) };
      const { reaction, violations } = await tryFlip(files, flip, expected, options);
      campaign.add(kind, reaction, violations, `seed ${seed}, ${JSON.stringify(flip)}`);
    }
  }
  campaign.close(`${title}, seed ${seed}`);
}
