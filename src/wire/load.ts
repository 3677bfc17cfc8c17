// The only RPC that Cairn adds to etcd's: it reports which clients send requests to a member. The request is empty, and
// the response is JSON. etcd returns UNIMPLEMENTED.

export const LOAD_PATH = "/cairn.Load/Busiest";

/** Estimated rates per second. `bytes` counts the requests that write. */
export type LoadRow = { name: string; reads: number; lists: number; writes: number; bytes: number };

/**
 * Rows are sorted by load, highest first. The name of a prefix row is the key prefix in latin1, or "" for keys without
 * a prefix.
 */
export type LoadReport = {
  prefixes: LoadRow[];
  callers: LoadRow[];
  sizes?: SizeRow[] | undefined;
  growth?: Growth | undefined;
  /** The callers with the most watches. */
  watches?: { name: string; count: number }[] | undefined;
};

/** The largest prefixes, with their history. They are absent until the member has counted them after a start. */
export type SizeRow = { prefix: string; bytes: number; keys: number; revisions: number };

/**
 * The prefixes that have grown within `seconds`, up to now or up to the quota alarm. The list is empty if none stands
 * out, or if the member has not seen the growth.
 */
export type Growth = { seconds: number; prefixes: GrownRow[] };

/** `share` is the growth as a share of the quota, from 0 to 1. `key` is in latin1, and is set if one key has caused it. */
export type GrownRow = { prefix: string; share: number; key?: string | undefined };

/** Growth below this share of the quota is not reported. */
export const GROWN_SHARE_MIN = 0.02;

/** The rows that have a fifth of all growth, the fastest first. The others are the usual traffic beside them. */
export function standingOut<Row extends { readonly share: number }>(rows: readonly Row[]): Row[] {
  const total = rows.reduce((sum, { share }) => sum + Math.max(0, share), 0);
  return rows
    .filter(({ share }) => share >= Math.max(GROWN_SHARE_MIN, total / 5))
    .sort((a, b) => b.share - a.share);
}

export const requestsOf = ({ reads, lists, writes }: LoadRow): number => reads + lists + writes;

/** Sums the rows that have the same name, and returns the rows with the highest load. */
export function busiestRows(rows: Iterable<LoadRow>, rowsMax: number): LoadRow[] {
  const sums = new Map<string, LoadRow>();
  for (const { name, reads, lists, writes, bytes } of rows) {
    const sum = sums.get(name) ?? { name, reads: 0, lists: 0, writes: 0, bytes: 0 };
    sums.set(name, sum);
    sum.reads += reads;
    sum.lists += lists;
    sum.writes += writes;
    sum.bytes += bytes;
  }
  return [...sums.values()].sort((a, b) => requestsOf(b) - requestsOf(a)).slice(0, rowsMax);
}
