// Goal: any sequence of requests gives the responses, events, keys and lease attachments that etcd's rules prescribe, and
// a request that fails changes nothing. Method: generated requests, with nested txns, leases, compactions and alarms,
// compared with a model that keeps one map of keys for each revision.
import assert from "node:assert/strict";
import { test } from "node:test";
import { leaseId } from "../../base/brand.ts";
import { latin1ToBytes, latin1FromBytes as text } from "../../base/bytes.ts";
import { crc32c } from "../../base/crc32c.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { RequestField as Field } from "../../member/requests/request.ts";
import type { SeededRandom } from "../../sim/random.ts";
import { forEachSeed } from "../../sim/testing/seeds.ts";
import * as pb from "../../wire/generated/etcdserverpb.ts";
import type { KeyValue } from "../../wire/generated/mvccpb.ts";
import { AlarmType, STOP_GROWTH_ACTION } from "../cluster/alarms.ts";
import type { Slot } from "../mvcc/contract.ts";
import { ApplyEnv } from "./testing/apply-env.ts";
import * as draw from "./testing/random-requests.ts";
import { readTxn } from "./txn.ts";

type Row = { key: string; value: string; create: number; mod: number; version: number; lease: bigint };
type Keys = Map<string, Row>;
type Result = NonNullable<pb.ResponseOp["response"]>;

const { NoSpace, Corrupt } = AlarmType;

function describeRow({ key, value, create, mod, version, lease }: Row): string {
  return `${key}=${value} ${create} ${mod} ${version} ${lease}`;
}

function describeKeyValue(kv: KeyValue): string {
  const { createRevision: create, modRevision: mod } = kv;
  return describeRow({ ...kv, key: text(kv.key), value: text(kv.value), create, mod });
}

function describeResult({ case: kind, value }: Result): string {
  if (kind === "responseTxn")
    return `${value.succeeded} {${value.responses.map(({ response }) => describeResult(response!))}}`;
  const at = `@${value.header?.revision}`;
  if (kind === "responsePut") return `${at} put ${value.prevKv && describeKeyValue(value.prevKv)}`;
  if (kind === "responseDeleteRange")
    return `${at} deleted ${value.deleted} ${value.prevKvs.map(describeKeyValue)}`;
  return `${at} found ${value.count} ${value.more} ${value.kvs.map(describeKeyValue)}`;
}

function rowsIn(keys: Keys, { key, rangeEnd }: draw.Span): Row[] {
  const [from, end] = [text(key), text(rangeEnd)];
  const rows = [...keys.values()].filter((row) => draw.isWithin(row.key, from, end));
  return rows.sort((a, b) => (a.key < b.key ? -1 : 1));
}

function holds(keys: Keys, compare: pb.Compare): boolean {
  const union = compare.targetUnion!;
  const wanted = union.case === "value" ? text(union.value) : Number(union.value);
  const found = rowsIn(keys, compare).map(
    (row) => [row.version, row.create, row.mod, row.value, Number(row.lease)][compare.target]!,
  );
  if (found.length === 0 && union.case === "value") return false;
  return (found.length === 0 ? [0] : found).every(
    (each) => [each === wanted, each > wanted, each < wanted, each !== wanted][compare.result],
  );
}

function hasPut(operation: draw.Operation): boolean {
  if (operation.case !== "requestTxn") return operation.case === "requestPut";
  return [...operation.value.success, ...operation.value.failure].some(({ request }) => hasPut(request!));
}

class Model {
  /** By revision. An empty store is at revision 1. */
  readonly revisions: Keys[] = [new Map(), new Map()];
  readonly leases = new Set<bigint>();
  /** For each type and member of an alarm, whether it only stops growth. */
  readonly alarms = new Map<string, boolean>();
  compacted = -1;

  get current(): number {
    return this.revisions.length - 1;
  }

  refusal(needsSpace: boolean): EtcdError | undefined {
    const has = (type: number): boolean =>
      [...this.alarms].some(([name, isMild]) => name.startsWith(`${type}/`) && !isMild);
    if (has(Corrupt)) return errors.corrupt;
    return needsSpace && has(NoSpace) ? errors.noSpace : undefined;
  }
}

/** The effect of one request, on a copy of the keys. */
class Draft {
  readonly events: string[] = [];
  /** The first check that has failed on the state before the request. */
  error: EtcdError | undefined;
  /** Set by a put that keeps the value or the lease of a key that the same txn has deleted. */
  keepsDeleted = false;
  readonly #model: Model;
  readonly #before: Keys;
  readonly #keys: Keys;
  readonly #deleted: draw.Span[] = [];

  constructor(model: Model) {
    this.#model = model;
    this.#before = model.revisions.at(-1)!;
    this.#keys = new Map(this.#before);
  }

  get #revision(): number {
    return this.#model.current + Math.sign(this.events.length);
  }

  commit(): void {
    if (this.events.length > 0) this.#model.revisions.push(this.#keys);
  }

  run(operation: draw.Operation): string {
    if (operation.case === "requestPut") return this.#put(operation.value);
    if (operation.case === "requestRange") return this.#range(operation.value);
    if (operation.case === "requestTxn") {
      const { compare, success, failure } = operation.value;
      const succeeded = compare.every((each) => holds(this.#before, each));
      return `${succeeded} {${(succeeded ? success : failure).map(({ request }) => this.run(request!))}}`;
    }
    const rows = rowsIn(this.#keys, operation.value);
    this.#deleted.push(operation.value);
    this.delete(rows);
    return `@${this.#revision} deleted ${rows.length} ${operation.value.prevKv ? rows.map(describeRow) : ""}`;
  }

  delete(rows: readonly Row[]): void {
    for (const { key } of rows) {
      this.#keys.delete(key);
      this.#emit(`delete ${key}`);
    }
  }

  #emit(event: string): void {
    this.events.push(`event ${this.#model.current + 1}.${this.events.length} ${event}`);
  }

  #put(request: pb.PutRequest): string {
    const key = text(request.key);
    const old = this.#keys.get(key);
    if (request.lease !== 0n && !this.#model.leases.has(request.lease)) this.error ??= errors.leaseNotFound;
    if (request.ignoreValue || request.ignoreLease) {
      if (!this.#before.has(key)) this.error ??= errors.keyNotFound;
      this.keepsDeleted ||= this.#deleted.some((span) =>
        draw.isWithin(key, text(span.key), text(span.rangeEnd)),
      );
    }
    const mod = this.#model.current + 1;
    const value = request.ignoreValue ? (old?.value ?? "") : text(request.value);
    const lease = request.ignoreLease ? (old?.lease ?? 0n) : request.lease;
    const [create, version] = [old?.create ?? mod, (old?.version ?? 0) + 1];
    this.#keys.set(key, { key, value, create, mod, version, lease });
    this.#emit(
      `put ${key}=${value} create ${create} version ${version}${lease === 0n ? "" : ` lease ${lease}`}`,
    );
    return `@${mod} put ${request.prevKv ? old && describeRow(old) : undefined}`;
  }

  #range(request: pb.RangeRequest): string {
    const { revision, limit, sortTarget, sortOrder } = request;
    if (revision > this.#model.current) this.error ??= errors.futureRevision;
    else if (revision > 0 && revision < this.#model.compacted) this.error ??= errors.compacted;
    const all = rowsIn((revision > 0 && this.#model.revisions[revision]) || this.#keys, request);
    const isIn = (value: number, min: number, max: number): boolean =>
      value >= min && (max === 0 || value <= max);
    const rank = (row: Row): number => [all.indexOf(row), row.version, row.create, row.mod][sortTarget]!;
    const rows = all
      .filter(({ mod }) => !request.countOnly && isIn(mod, request.minModRevision, request.maxModRevision))
      .filter(({ create }) => isIn(create, request.minCreateRevision, request.maxCreateRevision))
      .sort((a, b) => (sortOrder === pb.SortOrder.DESCEND ? rank(b) - rank(a) : rank(a) - rank(b)));
    const shown = rows
      .slice(0, limit || undefined)
      .map((row) => (request.keysOnly ? { ...row, value: "", lease: 0n } : row));
    return `@${this.#revision} found ${all.length} ${shown.length < rows.length} ${shown.map(describeRow)}`;
  }
}

class History {
  readonly #random: SeededRandom;
  readonly #env = new ApplyEnv();
  readonly #model = new Model();

  constructor(random: SeededRandom) {
    this.#random = random;
    this.#env.isCold = () => random.once(3);
  }

  step(): void {
    const random = this.#random;
    const roll = random.below(100);
    if (roll < 25) this.#request({ case: "requestPut", value: draw.randomPut(random) });
    else if (roll < 30) this.#request({ case: "requestDeleteRange", value: draw.randomDelete(random) });
    else if (roll < 37) this.#request({ case: "requestTxn", value: this.#comparingValues() });
    else if (roll < 65) this.#request({ case: "requestTxn", value: this.#txn(2) });
    else if (roll < 73) this.#read();
    else if (roll < 74) this.#request({ case: "requestTxn", value: this.#manyPuts() });
    else if (roll < 76) this.#checkpoint();
    else if (roll < 86) this.#grant(random.pick(draw.LEASES));
    else if (roll < 90) this.#revoke(random.pick(draw.LEASES));
    else if (roll < 94)
      this.#compact(this.#model.current + 1 - random.below(Math.min(6, this.#model.current)));
    else this.#alarm();
    if (this.#model.alarms.size > 0 && random.once(2)) this.#alarm();
    this.#checkState();
  }

  #range(): draw.Operation {
    const value = draw.randomRange(this.#random, this.#model.current);
    // Go's sort is stable for the few keys of a range that has an end.
    if (value.rangeEnd[0] !== 0 && this.#random.once(2))
      Object.assign(value, { sortTarget: this.#random.below(4), sortOrder: this.#random.between(1, 2) });
    return { case: "requestRange", value };
  }

  #txn(depth: number): pb.TxnRequest {
    const random = this.#random;
    const operation = (): draw.Operation => {
      if (depth > 0 && random.once(4)) return { case: "requestTxn", value: this.#txn(depth - 1) };
      return random.once(4) ? this.#range() : draw.randomOperation(random);
    };
    const branch = (): pb.RequestOp[] =>
      Array.from({ length: random.below(4) }, () => ({ request: operation() }));
    const compare = Array.from({ length: random.below(3) }, () =>
      draw.randomCompare(random, this.#model.current),
    );
    return { compare, success: branch(), failure: branch() };
  }

  /** The first compare holds for all keys, so that the others follow after waits for cold values. */
  #comparingValues(): pb.TxnRequest {
    const txn = this.#txn(1);
    const first: pb.Compare = {
      ...draw.spanOf("a", "e"),
      result: pb.CompareResult.LESS,
      target: pb.CompareTarget.VALUE,
      targetUnion: { case: "value", value: latin1ToBytes("z") },
    };
    return { ...txn, compare: [first, ...txn.compare] };
  }

  /** From 64 keys on, deletes and revocations take other paths. */
  #manyPuts(): pb.TxnRequest {
    const leases = [0n, ...this.#model.leases];
    const common = leases.at(-1)!;
    const success = Array.from({ length: 80 }, (_, i): pb.RequestOp => {
      const lease = this.#random.once(10) ? this.#random.pick(leases) : common;
      const value = { ...pb.createPutRequest(), key: latin1ToBytes(`z${(i * 37) % 80}`), lease };
      return { request: { case: "requestPut", value } };
    });
    return { compare: [], success, failure: [] };
  }

  #request(operation: Exclude<draw.Operation, { case: "requestRange" }>): void {
    const draft = new Draft(this.#model);
    const expected = draft.run(operation);
    const error =
      this.#model.refusal(hasPut(operation)) ??
      draft.error ??
      (draft.keepsDeleted ? errors.keyNotFound : undefined);
    let value: unknown;
    if (operation.case === "requestPut")
      value = this.#commit(Field.Put, pb.encodePutRequest(operation.value), error);
    else if (operation.case === "requestTxn")
      value = this.#commit(Field.Txn, pb.encodeTxnRequest(operation.value), error);
    else value = this.#commit(Field.DeleteRange, pb.encodeDeleteRangeRequest(operation.value), error);
    if (error !== undefined) return;
    draft.commit();
    assert.deepEqual(this.#env.events(), draft.events);
    assert.equal(
      describeResult({ case: operation.case.replace("request", "response"), value } as Result),
      expected,
    );
    assert.equal((value as pb.TxnResponse).header?.revision, this.#model.current);
  }

  #read(): void {
    const branch = (): pb.RequestOp[] => [{ request: this.#range() }, { request: this.#range() }];
    const request = { ...this.#txn(0), success: branch(), failure: branch() };
    const draft = new Draft(this.#model);
    const expected = draft.run({ case: "requestTxn", value: request });
    const value = readTxn(this.#env.context, request);
    assert.equal(
      "responses" in value ? describeResult({ case: "responseTxn", value }) : value,
      draft.error ?? expected,
    );
  }

  #commit(field: Field, body: Uint8Array, expected: EtcdError | undefined): unknown {
    const { error, response } = this.#env.commit(field, body);
    assert.equal(error, expected);
    if (error !== undefined) assert.deepEqual(this.#env.events(), []);
    return response;
  }

  #grant(id: bigint): void {
    const error = this.#model.refusal(true) ?? (this.#model.leases.has(id) ? errors.leaseExist : undefined);
    this.#commit(Field.LeaseGrant, pb.encodeLeaseGrantRequest({ id, ttl: 60 }), error);
    if (error === undefined) this.#model.leases.add(id);
  }

  /** Some of the leases may have been revoked. */
  #checkpoint(): void {
    const checkpoints = draw.LEASES.map((id) => ({ id, remainingTtl: this.#random.below(60) }));
    this.#commit(Field.LeaseCheckpoint, pb.encodeLeaseCheckpointRequest({ checkpoints }), undefined);
    for (const { id, remainingTtl } of checkpoints.filter((each) => this.#model.leases.has(each.id)))
      assert.equal(this.#env.context.lessor.lookup(leaseId(id))?.remainingTtl, remainingTtl);
  }

  #revoke(id: bigint): void {
    const error =
      this.#model.refusal(false) ?? (this.#model.leases.has(id) ? undefined : errors.leaseNotFound);
    this.#commit(Field.LeaseRevoke, pb.encodeLeaseRevokeRequest({ id }), error);
    if (error !== undefined) return;
    const draft = new Draft(this.#model);
    draft.delete(this.#rowsOf(id));
    draft.commit();
    this.#model.leases.delete(id);
    assert.deepEqual(this.#env.events(), draft.events);
  }

  #rowsOf(id: bigint): Row[] {
    return rowsIn(this.#model.revisions.at(-1)!, draw.spanOf("", "\0")).filter(({ lease }) => lease === id);
  }

  #compact(revision: number): void {
    const model = this.#model;
    let error = model.refusal(false);
    if (revision <= model.compacted) error ??= errors.compacted;
    if (revision > model.current) error ??= errors.futureRevision;
    this.#commit(Field.Compaction, pb.encodeCompactionRequest({ revision, physical: false }), error);
    if (error === undefined) model.compacted = revision;
    const { store, reader } = this.#env.context;
    store.compactSlice(this.#random.between(1, 200), reader);
  }

  #alarm(): void {
    const { alarms } = this.#model;
    const random = this.#random;
    const isDisarm = alarms.size > 0 && !random.once(3);
    const drawn = `${random.pick([NoSpace, Corrupt])}/${random.between(1, 2)}`;
    const name = isDisarm && !random.once(4) ? random.pick([...alarms.keys()]) : drawn;
    const [alarm = 0, member = 0] = name.split("/").map(Number);
    const isMild = alarm === NoSpace && random.once(2);
    const raise = isMild ? STOP_GROWTH_ACTION : pb.AlarmAction.ACTIVATE;
    const action = isDisarm ? pb.AlarmAction.DEACTIVATE : raise;
    this.#commit(Field.Alarm, pb.encodeAlarmRequest({ action, memberId: BigInt(member), alarm }), undefined);
    if (isDisarm) alarms.delete(name);
    else alarms.set(name, isMild && (alarms.get(name) ?? true));
    const actual = this.#env.context.alarms;
    const found = actual
      .get(AlarmType.None)
      .map((each) => [`${each.alarm}/${each.memberId}`, !!each.stopsGrowthOnly]);
    assert.deepEqual(found.sort(), [...alarms].sort());
    assert.equal(actual.stopsGrowth, [...alarms.values()].includes(true));
  }

  #checkState(): void {
    const { store, lessor, changed, reader } = this.#env.context;
    const model = this.#model;
    for (let i = 0; i < changed.length; i++) {
      const slot = changed.slots[i] as Slot;
      const value = reader.readValue(store.fileOf(slot), store.offsetOf(slot), store.valueLengthOf(slot));
      if (!store.isTombstone(slot)) assert.equal(store.checksumOf(slot) >>> 0, crc32c(value));
    }
    assert.deepEqual([store.currentRevision, store.keysAlive], [model.current, model.revisions.at(-1)!.size]);
    assert.equal(
      lessor
        .unsortedLeases()
        .map(({ id, keys }) => `${id}: ${[...keys].sort()}`)
        .join("\n"),
      [...model.leases].map((id) => `${id}: ${this.#rowsOf(id).map(({ key }) => key)}`).join("\n"),
    );
  }
}

test("every request has the response and the effect that the model gives it", async () => {
  await forEachSeed({ short: 5, long: 500 }, (random) => {
    const history = new History(random);
    for (let step = 0; step < 250; step++) history.step();
  });
});
