// The storage quota: computes the database size and the cost of requests, using etcd's estimates. The quota is checked
// before a request is proposed and again when it is applied. The size is that of the live data, not of a file
// (docs/decisions/004), so deleting and compacting free space immediately.
import { equalBytes, utf8ToBytes } from "../../base/bytes.ts";
import type { PutRequest, RequestOp, TxnRequest } from "../../wire/generated/etcdserverpb.ts";
import { NO_SLOT } from "../mvcc/contract.ts";
import type { Store } from "../mvcc/store.ts";
import { allTxns, hasNested, isTxn } from "./txn-tree.ts";

/**
 * Size of an empty etcd database, used as the size of all tables except keys and values. Clients divide by
 * the database size, so it must not be zero.
 */
const TABLES_BYTES = 20_480;
/**
 * What a revision and a lease add to the database size, besides key and value. Neither may exceed what it takes in etcd's
 * file, or data that fits etcd's quota would not fit ours. memory-quota.ts covers the rest of their memory.
 */
const ROW_BYTES = 44;
const LEASE_BYTES = 32;
const KEY_OVERHEAD_BYTES = 256;
const LEASE_OVERHEAD_BYTES = 64;

/** Updates and leases may exceed the quota by this fraction, because they are needed to free space. */
export const RESERVE_SHARE = 0.1;
/**
 * A write above the quota is accepted only if the reserve could hold this many writes of its size. Otherwise large
 * updates could exhaust the reserve, which small writes need: kube-apiserver writes a 20-byte key before it compacts.
 */
const RESERVE_WRITES_MIN = 16;
/**
 * An update above the quota may grow the value by this many bytes, because Kubernetes adds a timestamp to an object
 * before deleting it.
 */
const UPDATE_GROWTH_MAX = 4096;

/** kube-apiserver updates this key before each compaction. Before the first compaction it has to create the key. */
const COMPACTION_KEY = utf8ToBytes("compact_rev_key");

type StoredValues = Pick<
  Store,
  "liveBytes" | "rows" | "keptTombstones" | "currentRevision" | "find" | "valueLengthOf"
>;
type Database = { readonly store: StoredValues; readonly lessor: { readonly size: number } };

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
 * Whether a request that exceeds the quota may still be proposed (docs/decisions/105). `write` is undefined for a
 * lease.
 */
export function fitsReserve(
  database: Database,
  cost: number,
  quotaBytes: number,
  write: PutRequest | TxnRequest | undefined,
): boolean {
  if (exceedsQuota(database, RESERVE_WRITES_MIN * cost, (1 + RESERVE_SHARE) * quotaBytes)) return false;
  if (write === undefined) return true;
  const { store } = database;
  return "compare" in write ? onlyUpdates(store, write) : isUpdate(store, write);
}

function isUpdate(store: StoredValues, { key, value, ignoreValue }: PutRequest): boolean {
  const known = store.find(key, store.currentRevision);
  if (known === NO_SLOT) return equalBytes(key, COMPACTION_KEY) && value.length <= UPDATE_GROWTH_MAX;
  return ignoreValue || value.length <= store.valueLengthOf(known) + UPDATE_GROWTH_MAX;
}

/**
 * Whether the txn only updates existing keys. Both branches count, because the outcome of the compares may change
 * before the txn is applied.
 */
function onlyUpdates(store: StoredValues, request: TxnRequest): boolean {
  const onlyUpdate = ({ request: op }: RequestOp): boolean =>
    op?.case !== "requestPut" || isUpdate(store, op.value);
  return allTxns(request).every(
    ({ success, failure }) => success.every(onlyUpdate) && failure.every(onlyUpdate),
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
