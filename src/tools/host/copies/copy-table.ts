// Shows the copies of the data as a table, with what a person can recognize. A copy that may be the newest is never left out.
import { dirname } from "node:path";
import {
  type Candidate,
  type Data,
  isRestorable,
  isUnreadable,
  mayHaveData,
  newestFirst,
  precedes,
  relationOf,
  rivalsOf,
} from "./choice.ts";
import type { Skipped } from "./search.ts";

type Listed = Candidate & { readonly on?: string };

/** Beyond this many copies, those that cannot be the answer are only counted. */
const ROWS_USUAL = 5;
const NODES_SHOWN = 3;

/** A column is left out if no copy has a value for it. */
const COLUMNS: Readonly<Record<string, (one: Listed) => string | number | undefined>> = {
  "LAST ACTIVE": ({ active, modified }) => (active ? minuteOf(active) : `${minuteOf(modified)} (file)`),
  CREATED: ({ kubernetes }) => kubernetes?.created?.slice(0, 10),
  NODES: ({ kubernetes }) => kubernetes && nodesText(kubernetes.nodeNames, kubernetes.nodes),
  NAMESPACES: ({ kubernetes }) => kubernetes?.namespaces,
  PODS: ({ kubernetes }) => kubernetes?.pods,
  KEYS: ({ keys }) => keys,
  REVISION: ({ revision }) => revision,
};

/** The heading, one line for each copy with the newest first, and one for each place that was not searched. */
export function copyTable(
  candidates: readonly Listed[],
  chosen?: Data,
  skipped: readonly Skipped[] = [],
): string[] {
  const all = candidates.toSorted(newestFirst);
  const isChosen = (one: Listed): boolean => one.path === chosen?.path && one.on === (chosen as Listed).on;
  const isCovered = (one: Listed, at: number): boolean =>
    all.some((other, i) => isRestorable(other) && precedes(one, other) && (i < at || !precedes(other, one)));
  // A stranger must not be able to bury the member's copies.
  const needed = all.filter(
    (one, at) => isChosen(one) || (mayHaveData(one) && !one.distrust && !isCovered(one, at)),
  );
  const others = all.filter((one) => !needed.includes(one));
  const rest = others.slice(
    all.length > ROWS_USUAL ? Math.max(0, ROWS_USUAL - 1 - needed.length) : others.length,
  );
  const shown = all.filter((one) => !rest.includes(one));
  const hasPlaces = new Set(all.map(({ on }) => on)).size > 1;
  const columns = Object.entries(COLUMNS)
    .filter(([, cellOf]) => shown.some((one) => cellOf(one) !== undefined))
    .map(([title, cellOf]) => aligned([title, ...shown.map((one) => `${cellOf(one) ?? "?"}`)]));
  const rivals = chosen === undefined ? [] : rivalsOf(all, chosen);
  const copies = shown.map((one) => {
    const notes = [isChosen(one) ? "used here" : historyText(one, chosen, rivals), ...reasonsOf(one)].flat();
    return `${one.path}${hasPlaces ? ` on ${one.on}` : ""}${notes.length > 0 ? `: ${notes.join(", ")}` : ""}`;
  });
  const lines =
    shown.length === 0
      ? []
      : ["COPY", ...copies].map((last, at) => [...columns.map((cells) => cells[at]), last].join("  "));
  const places = new Set(rest.map(({ path }) => dirname(path)));
  if (rest.length > 0) lines.push(`${rest.length} more, earlier or not usable, in ${[...places].join(", ")}`);
  for (const { path, reason } of skipped) lines.push(`${path} was not searched: ${reason}`);
  // A stranger chooses the name of their file, which must not begin a line of its own.
  return lines.map((line) => line.replace(/\p{C}/gu, "?"));
}

function aligned(cells: readonly string[]): string[] {
  const width = Math.max(...cells.map(({ length }) => length));
  return cells.map((cell) => cell.padEnd(width));
}

function minuteOf(time: string): string {
  return `${time.slice(0, 16).replace("T", " ")}Z`;
}

function nodesText(names: readonly string[], count: number): string {
  const more = count > NODES_SHOWN ? ` and ${count - NODES_SHOWN} more` : "";
  return `${names.slice(0, NODES_SHOWN).join(",") || "none"}${more}`;
}

function historyText(one: Listed, chosen: Data | undefined, rivals: readonly Listed[]): string[] {
  if (chosen === undefined || one.revision === undefined || !mayHaveData(one)) return [];
  if (!rivals.includes(one))
    return [one.revision === chosen.revision ? "the same state" : "an earlier state"];
  const texts = {
    same: "same history, may have later writes",
    other: "another history",
    unknown: "history unknown",
  };
  const relation = relationOf(one, chosen);
  // The row that differs may be the damaged one.
  return [texts[relation === "other" && one.intact === false ? "unknown" : relation]];
}

function reasonsOf(one: Listed): string[] {
  const { intact, revision, isDirectory, isPacked, isStore, isInUse, isSetAside, distrust, owner = 0 } = one;
  const howToUse = isStore ? "restore it with --store" : "unpack it to use it";
  const remedy = isDirectory ? "cairn export salvages it" : "it needs --skip-hash-check";
  const isReadable = mayHaveData(one) && !isUnreadable(one);
  return [
    isInUse && "another member runs on it",
    revision === 1 && "empty",
    intact === false && (isReadable ? `not intact (${remedy})` : "not intact"),
    isPacked ? howToUse : revision === undefined && isReadable && "not read",
    isSetAside && "set aside by a repair",
    distrust === undefined ? owner !== 0 && `owned by user ${owner}` : `not trusted, ${distrust}`,
  ].filter((reason) => typeof reason === "string");
}
