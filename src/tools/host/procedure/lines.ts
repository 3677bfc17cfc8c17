// The kinds of line that a command prints. The driver of --ssh asks for each line to be marked with its kind, and chooses
// by that what it shows. It must never have to read a line's wording.

const LINE_KINDS = [
  /** What the command has found. It is also the kind of a line that no command has marked, such as one of ssh. */
  "note",
  /** The table of the copies of the data. */
  "copies",
  /** The steps, and all else of a plan that its result has too. */
  "plan",
  /** The sentence that says what a plan gives up. */
  "loss",
  /** A step that runs, what it reports, and what the operator should know afterwards. */
  "progress",
  "waiting",
  "warning",
  /** The error, and what the operator is to do next. */
  "next",
] as const;

export type LineKind = (typeof LINE_KINDS)[number];

export type Line = { readonly kind: LineKind; readonly text: string };

/** Prints one line, which is a note unless it has another kind. */
export type Print = (line: string, kind?: LineKind) => void;

/** If this variable is set, a command with --output=json marks its lines on stderr. */
export const MARK_VARIABLE = "CAIRN_MARK_LINES";

export function markOf(kind: LineKind): string {
  return `cairn/${kind}: `;
}

/** Marks every line of the text, so that no name in it can pass for a mark. */
export function marked(text: string, kind: LineKind): string {
  return text.replace(/[^\n]+/g, (line) => markOf(kind) + line);
}

export function parseLine(line: string): Line {
  const kind = LINE_KINDS.find((one) => line.startsWith(markOf(one)));
  return kind === undefined ? { kind: "note", text: line } : { kind, text: line.slice(markOf(kind).length) };
}
