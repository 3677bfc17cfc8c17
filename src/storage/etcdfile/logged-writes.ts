// Finds the rows of etcd's database that no entry of its WAL can have written (decision 334). The WAL has every request,
// but not its outcome, so a row is judged only if it is certain that the WAL covers its revision. Every other row is
// unverified: a false alarm would block the import of sound data.
import { EMPTY, equalBytes, latin1FromBytes } from "../../base/bytes.ts";
import { crc32c } from "../../base/crc32c.ts";
import { DecodeError } from "../../wire/decode-error.ts";
import { decodeEntryRequest } from "../../wire/entry-request.ts";
import {
  AlarmAction,
  CompareResult,
  CompareTarget,
  type PutRequest,
  type RequestOp,
} from "../../wire/generated/etcdserverpb.ts";
import type { InternalRaftRequest } from "../../wire/generated/raft-internal.ts";
import { type Entry, EntryType } from "../../wire/generated/raftpb.ts";
import type { BackendTables } from "./backend.ts";
import { importedData } from "./v2-request.ts";
import type { WalStart } from "./wal-reader.ts";

/** The size of the set of sums, as a power of two. A wrong row passes if its bit is set: 1 in 64 after a million puts. */
const SUM_BITS = 26;
/** These bound the memory. Forgetting an entry only leaves more rows unverified. */
const CREATED_MAX = 16_384;
const LATEST_BYTES_MAX = 1 << 20;
const KEY_REQUEST_TAGS: readonly number[] = [0x22, 0x2a, 0x32];

export type Request = Partial<InternalRaftRequest>;
type Put = { readonly key: Uint8Array; readonly value: Uint8Array; readonly lease: bigint };
/** `sum` identifies the row of a put that has its own value and lease. */
export type Write = {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
  readonly isPut: boolean;
  readonly sum?: number;
  /** Undefined unless a put has its own. */
  readonly value?: Uint8Array | undefined;
  readonly lease?: bigint;
};
type Row = {
  readonly main: number;
  readonly tombstone: boolean;
  readonly key: Uint8Array;
  readonly sum: number;
  readonly offset: number;
};

/**
 * Returns a checksum of the put. Collisions are rare, and impossible for puts that differ in one bit. `checksum` is the
 * CRC-32C of the value.
 */
export function sumOf({ key, value, lease }: Put, checksum: number = crc32c(value)): number {
  const folded = lease === 0n ? 0 : Number(BigInt.asUintN(32, lease ^ (lease >> 32n)));
  const sum = crc32c(key, checksum ^ folded);
  return sum * 2 ** 20 + ((key.length * 31 + value.length) & 0xfffff);
}

export function requestOf({ type, data }: Entry): Request {
  try {
    return type === EntryType.EntryNormal ? decodeEntryRequest(importedData(data)) : {};
  } catch (error) {
    if (error instanceof DecodeError) return {};
    throw error;
  }
}

/** Recognizes most puts, deletions and transactions without decoding them, by the tag of the request's first field. */
export function isKeyRequest({ type, data }: Entry): boolean {
  return type === EntryType.EntryNormal && KEY_REQUEST_TAGS.includes(data[0]!);
}

/** The writes that a request may make, in both branches of a transaction. */
export function writesOf({ put, deleteRange, txn }: Request): Write[] {
  if (deleteRange !== undefined)
    return [{ key: deleteRange.key, rangeEnd: deleteRange.rangeEnd, isPut: false }];
  if (put === undefined) return txn === undefined ? [] : [...txn.success, ...txn.failure].flatMap(writesOfOp);
  const value = put.ignoreValue ? undefined : put.value;
  const write = { key: put.key, rangeEnd: EMPTY, isPut: true, value, lease: put.lease };
  return [put.ignoreValue || put.ignoreLease ? write : { ...write, sum: sumOf(put) }];
}

function writesOfOp({ request }: RequestOp): Write[] {
  if (request?.case === "requestPut") return writesOf({ put: request.value });
  if (request?.case === "requestDeleteRange") return writesOf({ deleteRange: request.value });
  return request?.case === "requestTxn" ? writesOf({ txn: request.value }) : [];
}

/** Whether the request may change which later requests are accepted. */
export function changesRules(request: Request): boolean {
  if ((request.put ?? request.txn) !== undefined) return false;
  if (request.alarm !== undefined) return request.alarm.action !== AlarmAction.GET;
  return Object.entries(request).some(
    ([name, value]) => value !== undefined && /^auth(?!enticate|Status|.*(Get|List)$)/.test(name),
  );
}

/** The puts of a request that does nothing else, whatever the keys are, or else only if its one key is absent. */
export function plainPuts({
  put,
  txn,
}: Request): { puts: readonly PutRequest[]; ifAbsent: boolean } | undefined {
  const ops = txn?.success.map(({ request }) => (request?.case === "requestPut" ? request.value : undefined));
  const puts = ops ?? [put];
  if (!puts.every((each): each is PutRequest => each?.ignoreValue === false && !each.ignoreLease)) return;
  const [compare, ...others] = txn?.compare ?? [];
  if (compare === undefined) return puts.length > 0 ? { puts, ifAbsent: false } : undefined;
  const { key, rangeEnd, result, target, targetUnion } = compare;
  const isAbsent = result === CompareResult.EQUAL && target <= CompareTarget.MOD && !targetUnion?.value;
  const isOwnKey = puts.length === 1 && rangeEnd.length === 0 && equalBytes(key, puts[0]!.key);
  const isAll = others.length === 0 && txn!.failure.flatMap(writesOfOp).length === 0;
  return isAbsent && isOwnKey && isAll ? { puts, ifAbsent: true } : undefined;
}

/** Takes all entries of the WAL in the order of the files, and then all rows of the database. */
export class RowCheck {
  /** The number of stored values that the WAL does not have. */
  unverified = 0;
  readonly #applied: number;
  readonly #mayBeRefused: (request: Request) => boolean;
  readonly #leases: ReadonlySet<bigint>;
  readonly #snapshotTerms: ReadonlyMap<number, number>;
  /** Undefined while there is no put, as in the WAL of a restored directory. */
  #sums: Uint8Array | undefined;
  #hasKeySums = false;
  #lastIndex = 0;
  /** How many entries have each made a revision, whatever the state was. */
  #certain = 0;
  /** Keys that existed after a logged "put if absent", with the revision that finally deleted them. */
  readonly #created = new Map<string, number>();
  readonly #createdLeases = new Set<bigint>();
  /** The last entries, which all met the leases, users and alarms that the database has. */
  #latest: Entry[] = [];
  #latestBytes = 0;
  #lastRow: Row | undefined;
  #lastUnverified: Row | undefined;

  /** `isRefused` applies the users and alarms of `tables`. Without it, they may have refused any request. */
  constructor(
    tables: BackendTables,
    snapshots: readonly WalStart[],
    isRefused?: (request: Request) => boolean,
  ) {
    this.#applied = tables.consistentIndex;
    const acceptsAll = tables.authEnabled !== true && tables.alarms.length === 0;
    this.#mayBeRefused = (request) => !acceptsAll && (isRefused?.(request) ?? true);
    this.#leases = new Set(tables.leases.map(({ id }) => id));
    this.#snapshotTerms = new Map(snapshots.map(({ index, term }) => [index, term]));
  }

  /** A caller that has decoded the entry passes its request and its writes. */
  addEntry(entry: Entry, decoded?: Request, writes?: readonly Write[]): void {
    const { index, term } = entry;
    if (index > this.#applied) return;
    const request = decoded ?? requestOf(entry);
    // A leader's snapshot leaves a gap, or replaces entries of another term.
    const isReplaced = (this.#snapshotTerms.get(index) ?? term) !== term;
    if (index !== this.#lastIndex + 1 || changesRules(request)) this.#forgetOutcomes();
    this.#lastIndex = index;
    // The sums of overwritten entries stay, because --force-new-cluster may overwrite entries that were applied.
    for (const { key, isPut, sum } of writes ?? writesOf(request)) {
      if (isPut) this.#addSum(sum ?? keySum(key));
      this.#hasKeySums ||= isPut && sum === undefined;
    }
    this.#noteOutcome(request);
    if (request.leaseGrant !== undefined) [this.#latest, this.#latestBytes] = [[], 0];
    this.#latest.push(entry);
    this.#latestBytes += entry.data.length + 1024;
    while (this.#latestBytes > LATEST_BYTES_MAX && this.#latest.length > 1)
      this.#latestBytes -= this.#latest.shift()!.data.length + 1024;
    if (isReplaced) this.#forgetOutcomes();
  }

  #noteOutcome(request: Request): void {
    // A lease that the database has may not have existed before this grant.
    if (this.#createdLeases.delete(request.leaseGrant?.id ?? 0n)) this.#created.clear();
    const plain = plainPuts(request);
    if (plain === undefined || this.#mayBeRefused(request)) return;
    if (plain.ifAbsent) this.#noteCreated(plain.puts[0]!);
    else if (plain.puts.every(({ lease }) => lease === 0n)) this.#certain++;
  }

  #noteCreated({ key, lease }: PutRequest): void {
    if (lease !== 0n && !this.#leases.has(lease)) return;
    if (lease !== 0n) this.#createdLeases.add(lease);
    // Each search for the first key of a Map passes over all that were deleted, so many are deleted at once.
    if (this.#created.size === CREATED_MAX)
      for (const old of [...this.#created.keys()].slice(0, CREATED_MAX / 4)) this.#created.delete(old);
    this.#created.set(latin1FromBytes(key), Infinity);
  }

  #forgetOutcomes(): void {
    [this.#certain, this.#latest, this.#latestBytes] = [0, [], 0];
    this.#created.clear();
  }

  /** Without a put in the WAL, as in a restored directory, nothing depends on the sum of a row. */
  get hasPuts(): boolean {
    return this.#sums !== undefined;
  }

  addRow(row: Row): void {
    this.#lastRow = row;
    const key = this.#created.size === 0 ? "" : latin1FromBytes(row.key);
    if (this.#created.has(key)) this.#created.set(key, row.tombstone ? row.main : Infinity);
    if (!this.isUnverified(row)) return;
    this.unverified++;
    this.#lastUnverified = row;
  }

  /** Whether no applied entry has this value. `--bump-revision` leaves a row without a key. */
  isUnverified({ tombstone, key, sum }: Pick<Row, "tombstone" | "key" | "sum">): boolean {
    if (tombstone || key.length === 0) return false;
    return !this.#hasSum(sum) && !(this.#hasKeySums && this.#hasSum(keySum(key)));
  }

  /** The first revision that an entry of the WAL has certainly made, if the applied entries end at `current`. */
  firstLogged(current: number): number {
    if (this.#lastIndex !== this.#applied) return Infinity;
    return Math.min(current + 1 - this.#certain, ...this.#created.values());
  }

  /** Call it after the last row. Returns the newest row that is wrong. */
  wrongRow(current: number): Row | undefined {
    const row = this.#lastUnverified;
    return row !== undefined && row.main >= this.firstLogged(current) ? row : undefined;
  }

  /** The applied writes after the last one that can have made the revision `current`. They all met the stored state. */
  writesAfter(current: number): Entry[] {
    const row = this.#lastRow?.main === current ? this.#lastRow : undefined;
    const mayHaveMade = (request: Request): boolean => {
      // A compaction removes the rows of its own revision if they are deletions.
      if (row === undefined) return request.compaction?.revision === current;
      if (row.tombstone) return request.leaseRevoke !== undefined || writesOf(request).some((w) => !w.isPut);
      return writesOf(request).some(
        (w) => w.isPut && equalBytes(w.key, row.key) && (w.sum ?? row.sum) === row.sum,
      );
    };
    if (this.#lastIndex !== this.#applied) return [];
    const requests = this.#latest.map(requestOf);
    const last = requests.findLastIndex(mayHaveMade);
    return this.#latest.filter((_, at) => at > last && writesOf(requests[at]!).length > 0);
  }

  #addSum(sum: number): void {
    const bit = bitOf(sum);
    this.#sums ??= new Uint8Array(2 ** SUM_BITS / 8);
    this.#sums[bit >>> 3]! |= 1 << (bit & 7);
  }

  #hasSum(sum: number): boolean {
    const bit = bitOf(sum);
    return this.#sums !== undefined && (this.#sums[bit >>> 3]! & (1 << (bit & 7))) !== 0;
  }
}

/** Stands for any row of a key whose put takes its value or lease from the previous row. */
export function keySum(key: Uint8Array): number {
  return sumOf({ key, value: EMPTY, lease: -1n << 31n });
}

function bitOf(sum: number): number {
  return Math.floor(sum / 2 ** 20) >>> (32 - SUM_BITS);
}
