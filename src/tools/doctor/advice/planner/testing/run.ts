// The model of one run of a cluster, from its creation or restore to its end: every request in its log, and the rows
// that these leave. It knows which write follows which, so it must never ask the tools how two copies relate.
import type { ClusterMember } from "../../../../../core/cluster/membership.ts";

/** A deletion has no value. Keys and values are latin1 strings. */
export type Change = { readonly key: string; readonly value?: string };
export type Request = Change | { readonly compact: number };

/** `order` counts the writes of all clusters of a life in the order in which they happened. */
export type Write = { readonly order: number; readonly before: Write | undefined };

export type Row = Change & {
  readonly revision: number;
  readonly createRevision: number;
  readonly version: number;
};

export type Data = {
  readonly rows: readonly Row[];
  readonly revision: number;
  /** 0 if nothing was compacted. */
  readonly compacted: number;
  readonly lastWrite: Write | undefined;
};

export const NO_DATA: Data = { rows: [], revision: 1, compacted: 0, lastWrite: undefined };

export type Run = {
  /** An "accident" has started on empty directories by itself. A "stranger" is another cluster, elsewhere. */
  readonly role: "own" | "accident" | "stranger";
  readonly server: "etcd" | "cairn";
  readonly clusterId: bigint;
  /** In the order of the machines. */
  readonly members: readonly ClusterMember[];
  readonly requests: Request[];
  /** The data after each number of requests, beginning with none. */
  readonly states: Data[];
};

/** A run after `count` of its requests. */
export type Moment = { readonly run: Run; readonly count: number };

export const dataAt = ({ run, count }: Moment): Data => run.states[count]!;
export const endOf = (run: Run): Moment => ({ run, count: run.requests.length });

export function append(run: Run, request: Request, order: number): void {
  const data = dataAt(endOf(run));
  run.requests.push(request);
  run.states.push("compact" in request ? compacted(data, request.compact) : changed(data, request, order));
}

function changed(data: Data, change: Change, order: number): Data {
  const revision = data.revision + 1;
  const last = data.rows.findLast(({ key }) => key === change.key);
  const { createRevision = revision, version = 0 } = last?.value === undefined ? {} : last;
  const rows = [...data.rows, { ...change, revision, createRevision, version: version + 1 }];
  return { ...data, rows, revision, lastWrite: { order, before: data.lastWrite } };
}

/** As in etcd 3.6, a deletion at exactly that revision stays. */
function compacted(data: Data, revision: number): Data {
  const newest = new Map(data.rows.filter((row) => row.revision <= revision).map((row) => [row.key, row]));
  const rows = data.rows.filter(
    (row) => row.revision >= revision || (newest.get(row.key) === row && row.value !== undefined),
  );
  return { ...data, rows, compacted: revision };
}

/** What `cairn restore` makes of the data: its keys, and a row without a key at a higher, compacted revision. */
export function raised(data: Data, revision: number): Data {
  const rows = compacted(data, revision).rows.filter(({ key }) => key !== "");
  const marker = { key: "", value: "", revision, createRevision: 0, version: 0 };
  return { ...data, rows: [...rows, marker], revision, compacted: revision };
}

export function keysOf({ rows }: Data): Map<string, string> {
  const keys = new Map<string, string>();
  for (const { key, value } of rows)
    if (value === undefined) keys.delete(key);
    else if (key !== "") keys.set(key, value);
  return keys;
}

/** True if `write` is the last write of the data, or has led to it. */
export function descendsFrom({ lastWrite }: Data, write: Write | undefined): boolean {
  for (let each = lastWrite; each !== undefined; each = each.before) if (each === write) return true;
  return false;
}
