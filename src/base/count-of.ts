// Counts in messages for people.

/** Returns "1 key" or "2 keys". The plural of `noun` must end in a plain s. */
export function countOf(number: number, noun: string): string {
  return `${number} ${noun}${number === 1 ? "" : "s"}`;
}

/** Returns "once" or "2 times". */
export function timesText(number: number): string {
  return number === 1 ? "once" : `${number} times`;
}
