// The storage quota: computes the database size and the cost of requests, using etcd's estimates. The quota is checked
// before a request is proposed and again when it is applied. The size is that of the live data, not of a file, so
// deleting and compacting free space immediately.
import type { RequestOp, TxnRequest } from "../../wire/generated/etcdserverpb.ts";
import { ROW_BYTES } from "../mvcc/prefix-sizes.ts";
import type { Store } from "../mvcc/store.ts";
import { allTxns, hasNested, isTxn } from "./txn-tree.ts";

/**
 * Size of an empty etcd database, used as the size of all tables except keys and values. Clients divide by
 * the database size, so it must not be zero.
 */
const TABLES_BYTES = 20_480;
/**
 * What a lease adds to the database size. Like ROW_BYTES, it must not exceed what it takes in etcd's
 * file, or data that fits etcd's quota would not fit ours. memory-quota.ts covers the rest of their memory.
 */
export const LEASE_BYTES = 32;
const KEY_OVERHEAD_BYTES = 256;
const LEASE_OVERHEAD_BYTES = 64;

/** The reserve above the storage quota and the memory quota, as a share of each. */
export const RESERVE_SHARES = { bytes: 0.15, memoryBytes: 0.1 } as const;
/** This share of the quota may be under way even at a full quota: 430 kB by default. */
const PENDING_SHARE = 1 / 5000;

type Proposer = {
  readonly proposals: { readonly bytes: number; readonly backlog: number };
  readonly options: { readonly quotaBytes: number };
  readonly membership: { readonly voters: readonly unknown[] };
};
type Database = {
  readonly store: Pick<Store, "liveBytes" | "rows" | "keptTombstones">;
  readonly lessor: { readonly size: number };
};

/** The database size that the quota uses and that clients see. */
export function databaseBytes({ store, lessor }: Database): number {
  return (
    TABLES_BYTES +
    store.liveBytes +
    Math.max(0, store.rows - store.keptTombstones.count) * ROW_BYTES +
    lessor.size * LEASE_BYTES
  );
}

/** Whether a request exceeds the quota. Requests without cost never do. */
export function exceedsQuota(database: Database, cost: number, quotaBytes: number): boolean {
  return cost > 0 && databaseBytes(database) + cost >= quotaBytes;
}

/**
 * Whether a member's next write should wait for those that it has under way. No member knows what the others have under
 * way, so each takes only a third of its part of the space below the quota.
 */
export function mayOvershoot(member: Database & Proposer): boolean {
  const { proposals, options } = member;
  return (
    proposals.bytes > PENDING_SHARE * options.quotaBytes &&
    proposals.backlog > 0 &&
    3 * proposals.bytes * member.membership.voters.length > options.quotaBytes - databaseBytes(member)
  );
}

export function costOfPut(keyBytes: number, valueBytes: number): number {
  return KEY_OVERHEAD_BYTES + keyBytes + valueBytes;
}

export const COST_OF_LEASE: number = LEASE_OVERHEAD_BYTES;

/**
 * Returns the cost of the txn's more expensive branch. Deletes and ranges cost nothing, so a txn without puts is
 * accepted even when the database is full.
 */
export function costOfTxn(request: TxnRequest): number {
  if (!hasNested(request)) return Math.max(costOfPuts(request.success), costOfPuts(request.failure));
  const txns = allTxns(request);
  // Iterating in reverse visits nested txns in the order in which their costs were pushed.
  const costs: number[] = [];
  let used = 0;
  const costOfBranch = (ops: readonly RequestOp[]): number => {
    let cost = costOfPuts(ops);
    for (const op of ops) if (isTxn(op)) cost += costs[used++]!;
    return cost;
  };
  for (let i = txns.length - 1; i >= 0; i--)
    costs.push(Math.max(costOfBranch(txns[i]!.failure), costOfBranch(txns[i]!.success)));
  return costs[used]!;
}

function costOfPuts(ops: readonly RequestOp[]): number {
  let cost = 0;
  for (let i = 0; i < ops.length; i++) {
    const op = ops[i]!.request;
    if (op?.case === "requestPut") cost += costOfPut(op.value.key.length, op.value.value.length);
  }
  return cost;
}
