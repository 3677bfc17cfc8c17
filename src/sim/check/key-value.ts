// Checks key-value calls for linearizability. Every response has a revision: the response must be correct at that
// revision, and a call must not see an older revision than a call that completed before it began. A call without a
// response took effect at most once.
import { latin1FromBytes } from "../../base/bytes.ts";
import type {
  DeleteRangeResponse,
  PutResponse,
  RangeResponse,
  TxnResponse,
} from "../../wire/generated/etcdserverpb.ts";
import { type History, type Record, rowOf, showChanges, showRow } from "../history.ts";
import {
  type Expected,
  expectDelete,
  expectPut,
  expectTxn,
  ModelState,
  rangeResponse,
  showRange,
} from "./model.ts";

type Write = Extract<Record, { readonly type: "put" | "delete" | "txn" }>;

/** Errors that guarantee that nothing was changed. */
const REFUSED: ReadonlySet<string> = new Set([
  "etcdserver: key not found",
  "etcdserver: requested lease not found",
  "etcdserver: too many requests",
  "etcdserver: duplicate key given in txn request",
  "etcdserver: mvcc: required revision has been compacted",
  "etcdserver: rpc not supported for learner",
]);

export type KeyValueResult = {
  /** For each lease, the revision at which its keys were deleted without a matching client call. */
  readonly revocations: ReadonlyMap<bigint, number>;
  readonly checked: number;
};

/** Walks the revisions once and checks every response against the model. */
export function checkKeyValues(history: History, finalRows: readonly string[]): KeyValueResult {
  const walk = new Walk(history);
  walk.run();
  const { placed, revocations } = walk.result();
  checkRealTime(history, placed);
  const rows = walk.state.range("\0", "\0").map(showRow);
  if (!history.isCutShort && rows.join() !== finalRows.join())
    history.violation(`the final keys are ${finalRows.join()}, expected ${rows.join()}`);
  return { revocations, checked: placed.length };
}

/**
 * If `acknowledged`, the caller received a success, so the write took effect before the response. Otherwise it may take
 * effect later.
 */
type Placed = {
  readonly record: Record;
  readonly revision: number;
  readonly writes: boolean;
  readonly acknowledged: boolean;
};

/**
 * A revision that no completed call accounts for, and its possible causes: calls without a response, or the expiry of
 * `lease` (0 if none).
 */
type Unclaimed = {
  readonly revision: number;
  readonly candidates: readonly Write[];
  readonly lease: bigint;
  record: Write | undefined;
};

class Walk {
  readonly state = new ModelState();
  readonly #placed: Placed[] = [];
  readonly #unclaimed: Unclaimed[] = [];
  readonly #madeBy = new Map<Write, Unclaimed>();
  readonly #history: History;
  readonly #writes = new Map<number, Write>();
  readonly #reads = new Map<number, Record[]>();
  /**
   * Writes with an unknown outcome. For each write, `#floors` has the newest revision returned before the write began.
   * The write can only have created a later revision.
   */
  readonly #uncertain: Write[] = [];
  readonly #floors: ReadonlyMap<Write, number>;

  constructor(history: History) {
    this.#history = history;
    for (const record of history.records) this.#sort(record);
    this.#floors = floorsOf(this.#uncertain, history.records);
  }

  run(): void {
    this.#check(1);
    for (let revision = 2; revision <= this.#history.newestRevision; revision++) {
      const changes = this.#history.revisions.get(revision);
      if (changes === undefined) {
        this.#history.violation(`revision ${revision} is missing`);
        return;
      }
      this.#explain(revision);
      this.state.apply(changes);
      this.#check(revision);
    }
    if (this.#history.isCutShort) return;
    for (const revision of [...this.#writes.keys(), ...this.#reads.keys()]) {
      if (revision > this.#history.newestRevision)
        this.#history.violation(`revision ${revision} was returned but does not exist`);
    }
  }

  #sort(record: Record): void {
    if (record.type === "compact") return;
    const { outcome } = record;
    if (outcome.kind === "ok") {
      const revision = outcome.response.header!.revision;
      if (record.type === "range") this.#readAt(record.request.revision || revision, record);
      else if (writes(record as Write)) this.#claim(revision, record as Write);
      else this.#readAt(revision, record);
      return;
    }
    if (record.type === "range") return;
    if (outcome.kind === "lost" || !REFUSED.has(outcome.error.message)) this.#uncertain.push(record as Write);
  }

  #readAt(revision: number, record: Record): void {
    const list = this.#reads.get(revision);
    if (list === undefined) this.#reads.set(revision, [record]);
    else list.push(record);
  }

  #claim(revision: number, record: Write): void {
    const other = this.#writes.get(revision);
    if (other !== undefined)
      this.#history.violation(`revision ${revision} was returned twice: ${name(other)} and ${name(record)}`);
    this.#writes.set(revision, record);
  }

  /** Finds the cause of a revision: the call that returned it, a call without a response, or a lease expiry. */
  #explain(revision: number): void {
    const changes = this.#history.revisions.get(revision)!;
    const shown = showChanges(changes);
    const claimed = this.#writes.get(revision);
    if (claimed !== undefined) {
      const expected = expect(this.state, claimed, revision);
      const actual = responseOf(claimed);
      if (showChanges(expected.changes) !== shown)
        this.#history.violation(
          `${name(claimed)} at ${revision} changed ${shown} and should have changed ${showChanges(expected.changes)}`,
        );
      else if (expected.response !== actual)
        this.#history.violation(
          `${name(claimed)} at ${revision} returned ${actual}, expected ${expected.response}`,
        );
      this.#placed.push({ record: claimed, revision, writes: true, acknowledged: true });
      return;
    }
    const candidates = this.#uncertain.filter((record) => {
      if (revision <= this.#floors.get(record)!) return false;
      const expected = expect(this.state, record, revision);
      return expected.changes.length > 0 && showChanges(expected.changes) === shown;
    });
    const unclaimed = { revision, candidates, lease: this.#revokedAt(revision), record: undefined };
    if (this.#assign(unclaimed, new Set())) this.#unclaimed.push(unclaimed);
    else this.#history.violation(`no call explains revision ${revision}: ${shown}`);
  }

  /**
   * Assigns a call without a response to the revision. A call that already explains another revision can be reassigned
   * if that revision has an alternative explanation (bipartite matching).
   */
  #assign(unclaimed: Unclaimed, visited: Set<Write>): boolean {
    for (const record of unclaimed.candidates) {
      if (visited.has(record)) continue;
      visited.add(record);
      const taken = this.#madeBy.get(record);
      if (taken !== undefined && !this.#assign(taken, visited)) continue;
      this.#madeBy.set(record, unclaimed);
      unclaimed.record = record;
      return true;
    }
    if (unclaimed.lease === 0n) return false;
    unclaimed.record = undefined;
    return true;
  }

  /** Returns the lease whose keys this revision deleted completely and in key order, or 0 if there is no such lease. */
  #revokedAt(revision: number): bigint {
    const changes = this.#history.revisions.get(revision)!;
    const lease = this.state.rows.get(changes[0]!.key)?.lease ?? 0n;
    if (lease === 0n || changes.some(({ row }) => row !== undefined)) return 0n;
    const keys = [...this.state.rows.values()].filter((row) => row.lease === lease).map(({ key }) => key);
    return keys.sort().join() === changes.map(({ key }) => key).join() ? lease : 0n;
  }

  result(): { readonly placed: readonly Placed[]; readonly revocations: ReadonlyMap<bigint, number> } {
    const placed = this.#placed.slice();
    const revocations = new Map<bigint, number>();
    for (const { record, revision, lease } of this.#unclaimed) {
      if (record !== undefined) placed.push({ record, revision, writes: true, acknowledged: false });
      else revocations.set(lease, revision);
    }
    return { placed, revocations };
  }

  #check(revision: number): void {
    for (const record of this.#reads.get(revision) ?? []) {
      const expected =
        record.type === "range"
          ? rangeResponse(this.state, record.request)
          : expect(this.state, record as Write, revision + 1).response;
      const actual = responseOf(record);
      if (actual !== expected)
        this.#history.violation(`${name(record)} at ${revision} returned ${actual}, expected ${expected}`);
      if (record.outcome.kind !== "ok" || record.type === "compact") continue;
      this.#placed.push({
        record,
        revision: record.outcome.response.header!.revision,
        writes: false,
        acknowledged: true,
      });
    }
  }
}

function floorsOf(uncertain: readonly Write[], records: readonly Record[]): ReadonlyMap<Write, number> {
  const completed = records
    .filter(({ type, outcome }) => type !== "compact" && outcome.kind === "ok")
    .sort((a, b) => a.ended - b.ended);
  const floors = new Map<Write, number>();
  let newest = 0;
  let next = 0;
  for (const record of [...uncertain].sort((a, b) => a.began - b.began)) {
    for (; next < completed.length && completed[next]!.ended < record.began; next++)
      newest = Math.max(newest, revisionOf(completed[next]!));
    floors.set(record, newest);
  }
  return floors;
}

function expect(before: ModelState, record: Write, revision: number): Expected {
  switch (record.type) {
    case "put":
      return expectPut(before, record.request, revision);
    case "delete":
      return expectDelete(before, record.request, revision);
    case "txn":
      return expectTxn(before, record.request, revision);
  }
}

/** Whether a completed call changed anything. Only then does its header name a revision that the call created. */
function writes(record: Write): boolean {
  if (record.outcome.kind !== "ok") return false;
  if (record.type === "put") return true;
  if (record.type === "delete") return (record.outcome.response as DeleteRangeResponse).deleted > 0;
  return txnWrites(record.outcome.response as TxnResponse);
}

function txnWrites(response: TxnResponse): boolean {
  return response.responses.some(({ response: op }) => {
    if (op?.case === "responsePut") return true;
    if (op?.case === "responseDeleteRange") return op.value.deleted > 0;
    return op?.case === "responseTxn" && txnWrites(op.value);
  });
}

function responseOf(record: Record): string {
  if (record.outcome.kind !== "ok") return "nothing";
  switch (record.type) {
    case "put":
      return responseOfPut(record.outcome.response);
    case "delete":
      return responseOfDelete(record.outcome.response);
    case "txn":
      return responseOfTxn(record.outcome.response);
    case "range":
      return responseOfRange(record.outcome.response);
    case "compact":
      return "nothing";
  }
}

function responseOfPut({ prevKv }: PutResponse): string {
  return `put ${showRow(prevKv === undefined ? undefined : rowOf(prevKv))}`;
}

function responseOfRange({ kvs, count, more }: RangeResponse): string {
  return showRange(kvs.map(rowOf), count, more);
}

function responseOfDelete(response: DeleteRangeResponse): string {
  return `deleted ${response.deleted} ${response.prevKvs.map((kv) => showRow(rowOf(kv))).join(" ")}`;
}

function responseOfTxn(response: TxnResponse): string {
  const responses = response.responses.map(({ response: op }) => {
    switch (op?.case) {
      case "responsePut":
        return responseOfPut(op.value);
      case "responseDeleteRange":
        return responseOfDelete(op.value);
      case "responseRange":
        return responseOfRange(op.value);
      case "responseTxn":
        return responseOfTxn(op.value);
      default:
        return "nothing";
    }
  });
  return `${response.succeeded ? "then" : "else"}(${responses.join("; ")})`;
}

/** A call must not see an older revision than a call that had completed before it began. */
function checkRealTime(history: History, placed: readonly Placed[]): void {
  const begins = [...placed].sort((a, b) => a.record.began - b.record.began);
  const ends = placed
    .filter(({ acknowledged }) => acknowledged)
    .sort((a, b) => a.record.ended - b.record.ended);
  let newest = 0;
  let newestBy: Placed | undefined;
  let next = 0;
  for (const each of begins) {
    for (; next < ends.length && ends[next]!.record.ended < each.record.began; next++) {
      if (ends[next]!.revision <= newest) continue;
      newest = ends[next]!.revision;
      newestBy = ends[next];
    }
    const isSerializable = each.record.type === "range" && each.record.request.serializable;
    const stale = each.writes ? each.revision <= newest : each.revision < newest && !isSerializable;
    if (stale)
      history.violation(
        `${name(each.record)} has revision ${each.revision}, but ${name(newestBy!.record)} had completed earlier with ${newest}`,
      );
  }
}

/**
 * Serializable reads may be stale, but must be monotonic per member process: a read shows at least the newest revision
 * that the same process has returned for any read or write.
 */
export function checkMonotone(history: History): void {
  const responses = history.records.filter(
    ({ outcome, type }) => outcome.kind === "ok" && type !== "compact",
  );
  const ends = responses.slice().sort((a, b) => a.ended - b.ended);
  const newest = new Map<string, { readonly revision: number; readonly record: Record }>();
  let next = 0;
  for (const record of responses.sort((a, b) => a.began - b.began)) {
    for (; next < ends.length && ends[next]!.ended < record.began; next++) {
      const ended = ends[next]!;
      const revision = revisionOf(ended);
      if (revision > (newest.get(ended.servedBy)?.revision ?? 0))
        newest.set(ended.servedBy, { revision, record: ended });
    }
    const before = newest.get(record.servedBy);
    if (before === undefined || revisionOf(record) >= before.revision) continue;
    history.violation(
      `${name(record)} has revision ${revisionOf(record)}, but the same process had responded to ${name(before.record)} with ${before.revision}`,
    );
  }
}

function revisionOf({ outcome }: Record): number {
  return (outcome as { response: RangeResponse }).response.header!.revision;
}

function name(record: Record): string {
  const key = "key" in record.request ? latin1FromBytes(record.request.key) : "";
  return `${record.type} ${key} (call ${record.began})`;
}

/**
 * Reads below an acknowledged compaction must fail. Reads above every requested compaction must not fail as compacted.
 */
export function checkCompactions(history: History): void {
  const compactions = history.records.filter(({ type }) => type === "compact");
  for (const record of history.records) {
    if (record.type !== "range" || record.request.revision === 0 || record.outcome.kind === "lost") continue;
    const { revision } = record.request;
    let certain = 0;
    let possible = 0;
    for (const compaction of compactions) {
      const { revision: to } = compaction.request as { revision: number };
      const ok = compaction.outcome.kind === "ok";
      if (ok && compaction.ended < record.began) certain = Math.max(certain, to);
      const refused = compaction.outcome.kind === "error" && REFUSED.has(compaction.outcome.error.message);
      if (!refused && compaction.began < record.ended) possible = Math.max(possible, to);
    }
    const compacted =
      record.outcome.kind === "error" && record.outcome.error.message.endsWith("has been compacted");
    if (compacted && revision >= possible)
      history.violation(
        `${name(record)} at ${revision} failed as compacted, but no compaction above ${possible} was requested`,
      );
    if (record.outcome.kind === "ok" && revision < certain)
      history.violation(`${name(record)} at ${revision} succeeded, although ${certain} is compacted`);
  }
}
