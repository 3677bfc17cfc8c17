// The difference between two texts, by line. Where finding the shortest one would take long, it is a longer one that
// is still correct.

export type Line = { readonly mark: " " | "-" | "+"; readonly text: string };

const CELLS_MAX = 4_000_000;

export function diffLines(before: string, after: string): Line[] {
  const [a, b] = [before, after].map((text) => (text === "" ? [] : text.split("\n"))) as [string[], string[]];
  const shorter = Math.min(a.length, b.length);
  let head = 0;
  let tail = 0;
  while (head < shorter && a[head] === b[head]) head++;
  while (head + tail < shorter && a.at(-1 - tail) === b.at(-1 - tail)) tail++;
  const middle = shortest(a.slice(head, a.length - tail), b.slice(head, b.length - tail));
  return [...marked(" ", a.slice(0, head)), ...middle, ...marked(" ", a.slice(a.length - tail))];
}

function marked(mark: Line["mark"], texts: readonly string[]): Line[] {
  return texts.map((text) => ({ mark, text }));
}

/** By the table of longest common subsequences. */
function shortest(a: readonly string[], b: readonly string[]): Line[] {
  if (a.length * b.length > CELLS_MAX) return [...marked("-", a), ...marked("+", b)];
  const width = b.length + 1;
  const table = new Uint16Array((a.length + 1) * width);
  const common = (i: number, j: number): number => table[i * width + j]!;
  for (let i = a.length - 1; i >= 0; i--)
    for (let j = b.length - 1; j >= 0; j--)
      table[i * width + j] =
        a[i] === b[j] ? common(i + 1, j + 1) + 1 : Math.max(common(i + 1, j), common(i, j + 1));
  const lines: Line[] = [];
  let [i, j] = [0, 0];
  while (i < a.length && j < b.length) {
    const mark = a[i] === b[j] ? " " : common(i + 1, j) >= common(i, j + 1) ? "-" : "+";
    lines.push({ mark, text: mark === "+" ? b[j]! : a[i]! });
    if (mark !== "+") i++;
    if (mark !== "-") j++;
  }
  return [...lines, ...marked("-", a.slice(i)), ...marked("+", b.slice(j))];
}
