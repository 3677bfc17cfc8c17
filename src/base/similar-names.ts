// Finds the commands or flags that a mistyped name may stand for. The result is only suggested, and never run.

const SUGGESTIONS_MAX = 3;
/** Two edits would turn a shorter name into an unrelated one. */
const TWO_EDITS_LENGTH_MIN = 6;

/** Returns the Levenshtein distance between two names. */
export function editDistance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, i) => i);
  for (let i = 1; i <= a.length; i++) {
    const next = [i];
    for (let j = 1; j <= b.length; j++) {
      const replaced = row[j - 1]! + (a[i - 1] === b[j - 1] ? 0 : 1);
      next.push(Math.min(replaced, row[j]! + 1, next[j - 1]! + 1));
    }
    row = next;
  }
  return row[b.length]!;
}

/** Returns up to three of the closest `names`, or none if nothing is close. Case, dashes and underscores are ignored. */
export function similarNames(typed: string, names: readonly string[]): string[] {
  const plain = (name: string): string => name.toLowerCase().replace(/[-_]/g, "");
  const letters = (name: string): string => [...name].sort().join("");
  const word = plain(typed);
  const closestFirst: ((name: string) => boolean)[] = [
    (name) => name === word,
    (name) => editDistance(word, name) === 1 || letters(word) === letters(name),
    (name) => word.length > 1 && (name.startsWith(word) || word.startsWith(name)),
    (name) => word.length >= TWO_EDITS_LENGTH_MIN && editDistance(word, name) === 2,
    (name) => letters(`${word}s`) === letters(name),
    (name) => word.length > 2 && name.includes(word),
  ];
  const matches = closestFirst.map((isClose) => names.filter((name) => isClose(plain(name))));
  return matches.find(({ length }) => length > 0)?.slice(0, SUGGESTIONS_MAX) ?? [];
}

/** Returns undefined if there is nothing to suggest. */
export function didYouMean(suggestions: readonly string[]): string | undefined {
  return suggestions.length === 0 ? undefined : `Did you mean ${suggestions.join(" or ")}?`;
}
