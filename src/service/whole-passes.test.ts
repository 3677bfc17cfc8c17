// Goal: no request blocks others, however many keys there are. Method: send every kind of request that reads
// a whole store to a member with many keys, and count the keys and rows that each turn uses. On the simulated
// clock the counts are the same in every run.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Pace } from "../base/pace.ts";
import { KeyArena } from "../core/mvcc/key-arena.ts";
import { RowTable } from "../core/mvcc/row-table.ts";
import { compare, op, putRequest, rangeRequest } from "../sim/client.ts";
import { Serving } from "../sim/testing/member.ts";
import {
  CompareResult,
  CompareTarget,
  encodeCompactionRequest,
  encodeDeleteRangeRequest,
  encodeHashKVRequest,
  encodeLeaseGrantRequest,
  encodeLeaseRevokeRequest,
  encodeLeaseTimeToLiveRequest,
  encodeRangeRequest,
  encodeTxnRequest,
  type RangeRequest,
  type RequestOp,
  SortOrder,
  SortTarget,
} from "../wire/generated/etcdserverpb.ts";

const KEYS = 20_000;
const KEYS_PER_TXN = 2000;
const LEASE = 7n;

/**
 * The work done in one turn. `used` is the number of distinct keys or rows accessed, or the number of pace steps if
 * that is higher. `calls` is the number of calls to the index.
 */
type Work = { readonly used: number; readonly calls: number };

class WorkMeter {
  readonly #used: Set<unknown>[] = [];
  #steps = 0;
  #calls = 0;

  constructor(pace: Pace) {
    for (const prototype of [KeyArena.prototype, RowTable.prototype]) this.#watchIndex(prototype as never);
    let { left } = pace;
    const set = (value: number): void => {
      this.#steps += Math.max(0, left - value);
      left = value;
    };
    Object.defineProperty(pace, "left", { get: () => left, set });
  }

  /** Returns the work since the last call. */
  take(): Work {
    const work = { used: Math.max(this.#steps, ...this.#used.map(({ size }) => size)), calls: this.#calls };
    this.#steps = 0;
    this.#calls = 0;
    for (const used of this.#used) used.clear();
    return work;
  }

  /** The first argument of these methods is a key's id or a row's slot. */
  #watchIndex(prototype: Record<string, unknown>): void {
    const used = new Set<unknown>();
    this.#used.push(used);
    let last: unknown;
    const count = (what: unknown): void => {
      this.#calls++;
      if (what !== last) used.add(what);
      last = what;
    };
    for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(prototype))) {
      if (name === "constructor" || typeof value !== "function") continue;
      prototype[name] = function (this: unknown, ...args: unknown[]): unknown {
        count(args[0]);
        return value.apply(this, args);
      };
    }
  }
}

/** Puts all keys, attached to a new lease. */
async function fill(serving: Serving): Promise<void> {
  await serving.call("Lease/LeaseGrant", encodeLeaseGrantRequest({ id: LEASE, ttl: 1e6 }), () => 0);
  for (let first = 0; first < KEYS; first += KEYS_PER_TXN) {
    const success = Array.from({ length: KEYS_PER_TXN }, (_, i): RequestOp => {
      const key = Buffer.from(`k${String(first + i).padStart(7, "0")}`);
      const value = Buffer.from(`value ${((first + i) * 7919) % KEYS}`);
      const put = { key, value, lease: LEASE, prevKv: false, ignoreValue: false, ignoreLease: false };
      return { request: { case: "requestPut", value: put } };
    });
    await serving.call("KV/Txn", encodeTxnRequest({ compare: [], success, failure: [] }), () => 0);
  }
}

/** Returns the work of the longest turn until the call has ended. Its client reads one chunk per turn. */
async function longestTurn(
  serving: Serving,
  meter: WorkMeter,
  method: string,
  message: Uint8Array,
): Promise<Work> {
  meter.take();
  let chunks = 0;
  const call = serving.begin(method, message, { reading: false, onChunk: () => chunks++ });
  let longest = meter.take();
  while (!call.done) {
    const [pieces, unread] = [chunks, call.unread];
    call.read(1);
    // Time only passes when there is nothing to read, so that periodic work of the member is not counted.
    if (chunks === pieces && call.unread === unread) {
      serving.clock.step();
      await new Promise((resolve) => setImmediate(resolve));
    }
    const work = meter.take();
    if (work.used > longest.used) longest = work;
  }
  assert.equal(call.error, undefined);
  return longest;
}

const all = (fields: Partial<RangeRequest> = {}): Uint8Array =>
  encodeRangeRequest({ ...rangeRequest("k", "l"), ...fields });
const sorted = (sortTarget: number, fields: Partial<RangeRequest> = {}): Uint8Array =>
  all({ sortTarget, sortOrder: SortOrder.DESCEND, ...fields });

const rangeOp = (sortOrder: number, limit = 0): RequestOp => {
  const value = { ...rangeRequest("k", "l"), sortOrder, sortTarget: SortTarget.MOD, limit };
  return { request: { case: "requestRange", value } };
};

const ALL_EXIST = compare(
  "k",
  CompareTarget.VERSION,
  CompareResult.GREATER,
  { case: "version", value: 0 },
  "l",
);
/** Each range has 1,000 keys, so it would count as short on its own. */
const SHORT_SORTS = Array.from({ length: KEYS / 1000 }, (_, i) => {
  const start = `k${String(i).padStart(4, "0")}`;
  return op.range(rangeRequest(start, `${start}:`, { sortTarget: SortTarget.MOD, sortOrder: 2, limit: 1 }));
});
const WRITE = op.put(putRequest("j", ""));
const txn = (success: RequestOp[], compares = [ALL_EXIST]): Uint8Array =>
  encodeTxnRequest({ compare: compares, success, failure: [] });

const REQUESTS: readonly (readonly [string, string, Uint8Array])[] = [
  ["plain", "KV/Range", all()],
  ["keys only", "KV/Range", all({ keysOnly: true })],
  ["by key, descending", "KV/Range", sorted(SortTarget.KEY)],
  ["by creation", "KV/Range", sorted(SortTarget.CREATE)],
  ["by modification, limited", "KV/Range", sorted(SortTarget.MOD, { limit: 10 })],
  ["by value", "KV/Range", sorted(SortTarget.VALUE)],
  ["by value, limited", "KV/Range", sorted(SortTarget.VALUE, { limit: 10 })],
  ["filtered", "KV/Range", all({ minModRevision: 4, maxCreateRevision: 7 })],
  ["counted", "KV/Range", all({ countOnly: true })],
  ["counted at an old revision", "KV/Range", all({ countOnly: true, revision: 7 })],
  ["limited at an old revision", "KV/Range", all({ limit: 10, revision: 7 })],
  ["streamed", "KV/RangeStream", all()],
  ["streamed, limited, at an old revision", "KV/RangeStream", all({ limit: 10, revision: 7 })],
  ["HashKV", "Maintenance/HashKV", encodeHashKVRequest({ revision: 0 })],
  ["Hash", "Maintenance/Hash", new Uint8Array(0)],
  ["status", "Maintenance/Status", new Uint8Array(0)],
  [
    "a txn's ranges",
    "KV/Txn",
    encodeTxnRequest({ compare: [], success: [rangeOp(0), rangeOp(2)], failure: [] }),
  ],
  [
    "a sorted range in a txn that writes",
    "KV/Txn",
    encodeTxnRequest({ compare: [], success: [op.put(putRequest("k", "")), rangeOp(2, 10)], failure: [] }),
  ],
  ["compares of a read-only txn", "KV/Txn", txn([], [ALL_EXIST, ALL_EXIST])],
  ["many short sorts in a txn that writes", "KV/Txn", txn([WRITE, ...SHORT_SORTS], [])],
  [
    "a filter in a txn that writes",
    "KV/Txn",
    txn([WRITE, op.range(rangeRequest("k", "l", { minModRevision: 1e6 }))], []),
  ],
  ["a sort between two writes", "KV/Txn", txn([WRITE, rangeOp(2, 10), op.put(putRequest("i", ""))], [])],
  ["a lease's keys", "Lease/LeaseTimeToLive", encodeLeaseTimeToLiveRequest({ id: LEASE, keys: true })],
  ["compaction", "KV/Compact", encodeCompactionRequest({ revision: 9, physical: true })],
];

/**
 * Requests that are a single log entry, which must be applied in one turn. The number is the limit on index calls per
 * key.
 */
const ATOMIC: readonly (readonly [string, string, Uint8Array, number])[] = [
  ["compare of a txn that writes", "KV/Txn", txn([WRITE]), 6],
  ["revocation", "Lease/LeaseRevoke", encodeLeaseRevokeRequest({ id: LEASE }), 6],
  [
    "deletion",
    "KV/DeleteRange",
    encodeDeleteRangeRequest({ key: Buffer.from("k"), rangeEnd: Buffer.from("l"), prevKv: false }),
    6,
  ],
];

test("no request uses every key in one turn, except those that change every key", async () => {
  const serving = await Serving.start({ txnOpsMax: KEYS_PER_TXN });
  await fill(serving);
  const meter = new WorkMeter(serving.machine.member.replica.pacedWork.pace);
  for (const [name, method, message] of REQUESTS) {
    const { used } = await longestTurn(serving, meter, method, message);
    assert.ok(used < KEYS, `${name}: ${used} keys, rows or steps in one turn`);
  }
  // One call alone needs about ten turns. Concurrent calls must share these turns instead of making them longer.
  for (const [method, message, turnsMin] of [
    ["Maintenance/HashKV", new Uint8Array(0), 50],
    ["KV/RangeStream", all({ keysOnly: true, limit: 3000 }), 15],
  ] as const) {
    const calls = Array.from({ length: 20 }, () => serving.begin(method, message));
    let turns = 0;
    const { clock } = serving.machine.member.replica;
    // The callback waits behind all work that is already scheduled, so it runs once per turn.
    const count = (): void => {
      turns++;
      if (calls.some(({ done }) => !done)) clock.endOfTurn(count);
    };
    count();
    await serving.until(Promise.all(calls.map(({ ended }) => ended)));
    for (const { error } of calls) assert.equal(error, undefined);
    assert.ok(turns > turnsMin, `20 calls of ${method} end in ${turns} turns`);
  }
  for (const [name, method, message, callsPerKey] of ATOMIC) {
    if (serving.machine.member.replica.store.keysAlive < KEYS) await fill(serving);
    const { used, calls } = await longestTurn(serving, meter, method, message);
    assert.ok(used >= KEYS, `${name}: the meter counts ${used} of ${KEYS} keys`);
    assert.ok(calls < callsPerKey * KEYS, `${name}: ${calls} calls for ${KEYS} keys`);
  }
});
