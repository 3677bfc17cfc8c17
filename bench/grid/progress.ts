// Measures how far a client falls behind. A client that receives nothing must never appear to be up to date.

/** At the time `at`, a client has learned what happened up to the time `upTo`. Both are in milliseconds. */
export type Progress = { readonly at: number; readonly upTo: number };

/** The longest lag between `from` and `to`, in seconds. The steps are in the order of their arrival. */
export function longestLag(steps: readonly Progress[], from: number, to: number): number {
  let [newest, longest] = [from, 0];
  for (const { at, upTo } of steps) {
    if (at > to) break;
    longest = Math.max(longest, at - newest);
    newest = Math.max(newest, upTo);
  }
  return Math.round(Math.max(longest, to - newest)) / 1000;
}
