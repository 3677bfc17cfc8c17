// The storage quota: computes the database size and the cost of requests, using etcd's estimates. The quota is checked
// before a request is proposed and again when it is applied. The size is that of the live data, not of a file
// (docs/decisions/004), so deleting and compacting free space immediately.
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
const LEASE_BYTES = 32;
const KEY_OVERHEAD_BYTES = 256;
const LEASE_OVERHEAD_BYTES = 64;

/** Updates and leases may exceed the quota by this fraction, because they are needed to free space. */
export const RESERVE_SHARE = 0.1;
/** The share of the reserve that new keys may take. */
export const CREATED_SHARE_MAX = 0.6;
/**
 * A write above the quota is accepted only if the reserve could hold this many writes of its size. Otherwise large
 * updates could exhaust the reserve, which small writes need: kube-apiserver writes a 20-byte key before it compacts.
 */
const RESERVE_WRITES_MIN = 16;

type Database = {
  readonly store: Pick<Store, "liveBytes" | "rows" | "keptTombstones">;
  readonly lessor: { readonly size: number };
};

/** The database size that the quota uses and that clients see. */
export function databaseBytes({ store, lessor }: Database): number {
  return (
    TABLES_BYTES +
    store.liveBytes +
    (store.rows - store.keptTombstones) * ROW_BYTES +
    lessor.size * LEASE_BYTES
  );
}

/** Whether a request exceeds the quota. Requests without cost never do. */
export function exceedsQuota(database: Database, cost: number, quotaBytes: number): boolean {
  return cost > 0 && databaseBytes(database) + cost >= quotaBytes;
}

/**
 * Whether the reserve above the quota has space for a request (docs/decisions/105). If new keys have taken a share of
 * it for good, the rest must still admit an update of the same size, or large objects could never be cleaned up.
 */
export function fitsReserve(database: Database, cost: number, quotaBytes: number, createdShare = 0): boolean {
  return !exceedsQuota(
    database,
    (1 - createdShare) * RESERVE_WRITES_MIN * cost,
    (1 + RESERVE_SHARE) * quotaBytes,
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
