// Unique values in all sizes that the log treats differently: a few bytes, several pages, and more than a
// block.
import type { SeededRandom } from "../random.ts";

export function uniqueValue(random: SeededRandom, label: string): string {
  // No value may be part of another, because check/damage.ts searches files for them.
  const name = `${label};`;
  const roll = random.below(100);
  if (roll < 60) return name;
  if (roll < 90) return name.padEnd(random.between(100, 2000), "-");
  if (roll < 99) return name.padEnd(random.between(4000, 9000), "=");
  return name.padEnd(random.between(60_000, 80_000), "#");
}
