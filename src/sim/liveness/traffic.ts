// The clients of one member in a liveness history: a writer, a reader, and a watcher that asks for previous values and
// for progress. Each tells the referee what it waits for.
import { latin1FromBytes, latin1ToBytes } from "../../base/bytes.ts";
import type { EtcdError } from "../../base/errors.ts";
import type { RequestStream } from "../../ports/call.ts";
import { sleep } from "../../ports/clock.ts";
import {
  CompareResult,
  CompareTarget,
  createWatchCreateRequest,
  decodeRangeResponse,
  decodeTxnResponse,
  decodeWatchResponse,
  encodeRangeRequest,
  encodeTxnRequest,
  encodeWatchRequest,
  type WatchResponse,
} from "../../wire/generated/etcdserverpb.ts";
import { compare, op, putRequest, rangeRequest } from "../client.ts";
import type { SimContext } from "../context.ts";
import { callAny, type Endpoint, RETRY_MILLIS } from "./endpoint.ts";
import type { Referee } from "./referee.ts";

const TXN = "/etcdserverpb.KV/Txn";
const RANGE = "/etcdserverpb.KV/Range";
const GROUPS = 8;
const KEYS_PER_GROUP = 12;
const COMPARED = { key: "live/compared", values: 10, everyWrites: 8 };
const READ_MILLIS = 2000;
const PROGRESS_REQUEST = encodeWatchRequest({ requestUnion: { case: "progressRequest", value: {} } });

/** The keys that all writers update in turn, so that each previous value is the oldest one in the store. */
export class DataSet {
  /** The revision at which all keys existed. */
  revision = 0;
  readonly #value: Uint8Array;
  #writes = 0;

  constructor(valueBytes: number) {
    this.#value = new Uint8Array(valueBytes).fill(1);
  }

  async fill(endpoints: readonly Endpoint[]): Promise<void> {
    const large = op.put(putRequest(COMPARED.key, "c".repeat(COMPARED.values * this.#value.length)));
    const batches = Array.from({ length: GROUPS }, () =>
      Array.from({ length: KEYS_PER_GROUP }, () => this.#nextPut()),
    );
    for (const success of [[large], ...batches]) {
      const response = await callAny(endpoints, TXN, encodeTxnRequest({ compare: [], success, failure: [] }));
      this.revision = decodeTxnResponse(response).header!.revision;
    }
  }

  /** Some writes compare a large value, which every member must read before it can apply them. */
  nextWrite(): Uint8Array {
    const operand = { case: "value", value: latin1ToBytes("a") } as const;
    const compares =
      this.#writes % COMPARED.everyWrites === 0
        ? [compare(COMPARED.key, CompareTarget.VALUE, CompareResult.GREATER, operand)]
        : [];
    return encodeTxnRequest({ compare: compares, success: [this.#nextPut()], failure: [] });
  }

  #nextPut(): ReturnType<typeof op.put> {
    const n = this.#writes++ % (GROUPS * KEYS_PER_GROUP);
    return op.put({ ...putRequest(`live/${n % GROUPS}/${n}`, ""), value: this.#value });
  }
}

export class Traffic {
  readonly #sim: SimContext;
  readonly #endpoint: Endpoint;
  readonly #referee: Referee;
  readonly #data: DataSet;
  /** The newest revision in any response of this member, and that up to which the watcher has all events. */
  #served = 0;
  #watched: number;
  readonly #awaitedEvents: { readonly revision: number; readonly arrived: () => void }[] = [];
  #progressArrived: (() => void) | undefined;
  #stream: RequestStream | undefined;

  constructor(sim: SimContext, endpoint: Endpoint, referee: Referee, data: DataSet) {
    this.#sim = sim;
    this.#endpoint = endpoint;
    this.#referee = referee;
    this.#data = data;
    this.#watched = data.revision;
  }

  async write(pauseMillis: number): Promise<void> {
    for (;;) {
      const response = await this.#insist("a write", TXN, this.#data.nextWrite());
      const revision = response === undefined ? 0 : decodeTxnResponse(response).header!.revision;
      this.#served = Math.max(this.#served, revision);
      if (revision > this.#watched) this.#awaitedEvents.push({ revision, arrived: this.#expect("an event") });
      await sleep(this.#sim.clock, pauseMillis);
    }
  }

  async read(): Promise<void> {
    for (;;) {
      await sleep(this.#sim.clock, READ_MILLIS);
      this.#askProgress();
      await this.#insist("a linearizable read", RANGE, encodeRangeRequest(rangeRequest("live/0/0")));
      await this.checkRevision();
    }
  }

  /** Lists all groups at once, again and again. The lists have no bound, but must not hold up the other requests. */
  async list(): Promise<void> {
    const requests = Array.from({ length: GROUPS }, (_, n) =>
      encodeRangeRequest(rangeRequest(`live/${n}/`, `live/${n}0`)),
    );
    for (;;) {
      await Promise.all(requests.map((request) => this.#endpoint.call(RANGE, request, 60_000)));
      await sleep(this.#sim.clock, READ_MILLIS);
    }
  }

  /** A member must never serve an older revision than it has served, even across a restart. */
  async checkRevision(): Promise<void> {
    const before = this.#served;
    const request = encodeRangeRequest(rangeRequest("live/", "", { serializable: true }));
    const { response } = await this.#endpoint.call(RANGE, request);
    if (response === undefined) return;
    const { revision } = decodeRangeResponse(response).header!;
    this.#served = Math.max(this.#served, revision);
    if (revision < before)
      this.#sim.history.violation(`${this.#endpoint.name} went back from revision ${before} to ${revision}`);
  }

  /** Watches all keys of the history, and resumes whenever the stream ends. */
  async watch(deleted: (key: string) => void): Promise<void> {
    const { machine } = this.#endpoint;
    for (;;) {
      // A stream is opened only while the process runs.
      while (!machine.up) await sleep(machine.clock, machine.on ? 10 : RETRY_MILLIS);
      const error = await this.#watchOnce(deleted);
      this.#stream = undefined;
      this.#endProgressWait();
      if (this.#endpoint.isExcusedBy(error))
        for (const { arrived } of this.#awaitedEvents.splice(0)) arrived();
      await sleep(machine.clock, RETRY_MILLIS);
    }
  }

  #watchOnce(deleted: (key: string) => void): Promise<EtcdError | undefined> {
    return new Promise((resolve) => {
      const { call, requests } = this.#endpoint.machine.open("/etcdserverpb.Watch/Watch", {}, () =>
        resolve(undefined),
      )!;
      void call.ended.then(() => resolve(call.error));
      call.onMessage = (message) => {
        call.messages.length = 0;
        const response = decodeWatchResponse(message);
        if (!response.created) this.#receive(response, deleted);
      };
      this.#stream = requests;
      const value = {
        ...createWatchCreateRequest(),
        key: latin1ToBytes("live/"),
        rangeEnd: latin1ToBytes("live0"),
        // As in etcd, a watcher that starts in the future gets no progress response.
        startRevision: this.#watched,
        prevKv: true,
      };
      requests.message(encodeWatchRequest({ requestUnion: { case: "createRequest", value } }));
    });
  }

  #receive({ events, canceled, cancelReason }: WatchResponse, deleted: (key: string) => void): void {
    const { history } = this.#sim;
    if (canceled) history.violation(`${this.#endpoint.name} canceled a watch: ${cancelReason}`);
    if (events.length === 0) this.#endProgressWait();
    for (const { kv, prevKv } of events) {
      const { key, version, modRevision } = kv!;
      this.#watched = modRevision;
      if (version === 0) deleted(latin1FromBytes(key));
      if (version !== 1 && prevKv === undefined)
        history.violation(`the event of revision ${modRevision} has no previous value`);
    }
    this.#served = Math.max(this.#served, this.#watched);
    while (this.#awaitedEvents.length > 0 && this.#awaitedEvents[0]!.revision <= this.#watched)
      this.#awaitedEvents.shift()!.arrived();
  }

  #askProgress(): void {
    const stream = this.#stream;
    if (stream === undefined || this.#progressArrived !== undefined) return;
    this.#progressArrived = this.#expect("a progress response");
    this.#endpoint.machine.arrive(() => {
      if (stream === this.#stream) stream.message(PROGRESS_REQUEST);
    });
  }

  #endProgressWait(): void {
    this.#progressArrived?.();
    this.#progressArrived = undefined;
  }

  /** Repeats a request until it succeeds. Returns undefined if the member sends the client away, and may do so. */
  async #insist(what: string, path: string, request: Uint8Array): Promise<Uint8Array | undefined> {
    const done = this.#expect(what);
    for (;;) {
      const { response, error } = await this.#endpoint.call(path, request);
      if (response !== undefined || this.#endpoint.isExcusedBy(error)) {
        done();
        return response;
      }
      await sleep(this.#sim.clock, RETRY_MILLIS);
    }
  }

  #expect(what: string): () => void {
    return this.#referee.expect(`${what} on ${this.#endpoint.name}`, this.#endpoint.requestMillis);
  }
}
