// A client of simulated members. It records each key-value call with its response. While no machine is up it waits; it
// never retries a call.

import { latin1ToBytes } from "../base/bytes.ts";
import { Code } from "../base/errors.ts";
import { sleep } from "../ports/clock.ts";
import {
  type Compare,
  type CompareTargetUnion,
  createDeleteRangeRequest,
  createPutRequest,
  createRangeRequest,
  type DeleteRangeRequest,
  decodeCompactionResponse,
  decodeDeleteRangeResponse,
  decodeHashKVResponse,
  decodePutResponse,
  decodeRangeResponse,
  decodeTxnResponse,
  encodeCompactionRequest,
  encodeDefragmentRequest,
  encodeDeleteRangeRequest,
  encodeHashKVRequest,
  encodePutRequest,
  encodeRangeRequest,
  encodeTxnRequest,
  type PutRequest,
  type PutResponse,
  type RangeRequest,
  type RangeResponse,
  type RequestOp,
  type TxnRequest,
  type TxnResponse,
} from "../wire/generated/etcdserverpb.ts";
import type { SimContext } from "./context.ts";
import type { Call, Outcome, Record } from "./history.ts";
import type { Machine } from "./machine.ts";

/** How often a client checks whether a machine is up again. */
const DOWN_MILLIS = 50;
type Begun = { began: number; ended: number; beganAt: number; servedBy: string };
type BegunCall<Type> = Extract<Call, { type: Type }> & Begun;

const LOST = { kind: "lost" } as const;

export type PutOptions = Partial<Omit<PutRequest, "key" | "value">>;

export function putRequest(key: string, value: string, options: PutOptions = {}): PutRequest {
  return { ...createPutRequest(), ...options, key: latin1ToBytes(key), value: latin1ToBytes(value) };
}

export function deleteRequest(key: string, end = "", prevKv = false): DeleteRangeRequest {
  return { ...createDeleteRangeRequest(), key: latin1ToBytes(key), rangeEnd: latin1ToBytes(end), prevKv };
}

export function rangeRequest(key: string, end = "", options: Partial<RangeRequest> = {}): RangeRequest {
  return { ...createRangeRequest(), ...options, key: latin1ToBytes(key), rangeEnd: latin1ToBytes(end) };
}

export function compare(
  key: string,
  target: number,
  result: number,
  targetUnion: CompareTargetUnion,
  end = "",
): Compare {
  return { key: latin1ToBytes(key), rangeEnd: latin1ToBytes(end), target, result, targetUnion };
}

export const op = {
  put: (request: PutRequest): RequestOp => ({ request: { case: "requestPut", value: request } }),
  delete: (request: DeleteRangeRequest): RequestOp => ({
    request: { case: "requestDeleteRange", value: request },
  }),
  range: (request: RangeRequest): RequestOp => ({ request: { case: "requestRange", value: request } }),
  txn: (request: TxnRequest): RequestOp => ({ request: { case: "requestTxn", value: request } }),
} as const;

/** Gives all records the same V8 object shape, for speed. */
function begin<C extends Call>({ type, request, outcome }: C): BegunCall<C["type"]> {
  return { type, request, outcome, began: 0, ended: 0, beganAt: 0, servedBy: "" } as BegunCall<C["type"]>;
}

export class SimClient {
  readonly #sim: SimContext;
  readonly #timeoutMillis: number;

  constructor(sim: SimContext, timeoutMillis: number = sim.clientTimeout()) {
    this.#sim = sim;
    this.#timeoutMillis = timeoutMillis;
  }

  async put(request: PutRequest, at?: Machine): Promise<Outcome<PutResponse>> {
    const record = begin({ type: "put", request, outcome: LOST });
    return this.#record(record, "KV/Put", encodePutRequest(request), decodePutResponse, at);
  }

  async delete(request: DeleteRangeRequest): Promise<void> {
    const record = begin({ type: "delete", request, outcome: LOST });
    await this.#record(
      record,
      "KV/DeleteRange",
      encodeDeleteRangeRequest(request),
      decodeDeleteRangeResponse,
    );
  }

  async txn(request: TxnRequest): Promise<Outcome<TxnResponse>> {
    const record = begin({ type: "txn", request, outcome: LOST });
    return this.#record(record, "KV/Txn", encodeTxnRequest(request), decodeTxnResponse);
  }

  async range(request: RangeRequest, at?: Machine): Promise<Outcome<RangeResponse>> {
    const record = begin({ type: "range", request, outcome: LOST });
    return this.#record(record, "KV/Range", encodeRangeRequest(request), decodeRangeResponse, at);
  }

  async compact(revision: number, physical: boolean): Promise<void> {
    const request = { revision, physical };
    const { history } = this.#sim;
    history.compacted = Math.max(history.compacted, revision);
    const record = begin({ type: "compact", request, outcome: LOST });
    await this.#record(record, "KV/Compact", encodeCompactionRequest(request), (bytes) => {
      decodeCompactionResponse(bytes);
      return { revision };
    });
  }

  /**
   * Checks the hash of a revision against all earlier responses, including those of other members. Returns false if
   * there was no response.
   */
  async hashKv(revision: number, machine?: Machine): Promise<boolean> {
    const outcome = await this.call(
      "Maintenance/HashKV",
      encodeHashKVRequest({ revision }),
      decodeHashKVResponse,
      machine,
    );
    if (outcome.kind !== "ok") return false;
    const { compactRevision, hashRevision, hash } = outcome.response;
    this.#sim.history.hashed(compactRevision, hashRevision, hash);
    return true;
  }

  async defragment(): Promise<void> {
    await this.call("Maintenance/Defragment", encodeDefragmentRequest({}), () => undefined);
  }

  /**
   * Sends a unary call to `at` if that machine is up. Otherwise waits until any machine is up and sends the call there.
   */
  async call<T>(
    method: string,
    message: Uint8Array,
    decode: (bytes: Uint8Array) => T,
    at?: Machine,
  ): Promise<Outcome<T>> {
    const machine = at?.up ? at : await this.#reach();
    return this.#inTime(this.#ask(machine, method, message, decode));
  }

  #ask<T>(
    machine: Machine,
    method: string,
    message: Uint8Array,
    decode: (bytes: Uint8Array) => T,
  ): Promise<Outcome<T>> {
    const sim = this.#sim;
    sim.callsWaiting++;
    return new Promise((resolve) => {
      const end = (outcome: Outcome<T>): void => {
        sim.callsWaiting--;
        resolve(outcome);
      };
      const call = machine.call(`/etcdserverpb.${method}`, message, () => end(LOST));
      // The machine died before the call reached it.
      if (call === undefined) {
        end(LOST);
        return;
      }
      void call.ended.then(() => {
        if (sim.damage !== undefined && call.error?.code === Code.DataLoss)
          sim.history.outage(`${method} on ${machine.memberOptions.name} returned DataLoss`);
        if (call.error !== undefined) end({ kind: "error", error: call.error });
        else end({ kind: "ok", response: decode(call.messages[0]!) });
      });
    });
  }

  /** After its timeout the client continues as if the response were lost. A later response is still recorded. */
  #inTime<T>(result: Promise<Outcome<T>>): Promise<Outcome<T>> {
    if (this.#timeoutMillis === Number.POSITIVE_INFINITY) return result;
    return new Promise((resolve) => {
      const timer = this.#sim.clock.after(this.#timeoutMillis, () => resolve(LOST));
      void result.then((outcome) => {
        timer.cancel();
        resolve(outcome);
      });
    });
  }

  async #reach(): Promise<Machine> {
    for (;;) {
      const machine = this.#sim.serving();
      if (machine !== undefined) return machine;
      await sleep(this.#sim.clock, DOWN_MILLIS);
    }
  }

  async #record<T>(
    record: Begun & { outcome: Outcome<T> },
    method: string,
    message: Uint8Array,
    decode: (bytes: Uint8Array) => T,
    at?: Machine,
  ): Promise<Outcome<T>> {
    const { history, clock } = this.#sim;
    const machine = at?.up ? at : await this.#reach();
    record.servedBy = machine.process;
    record.began = history.tick();
    record.beganAt = clock.now();
    history.records.push(record as Record);
    const result = this.#ask(machine, method, message, decode).then((outcome) => {
      // A lost call has no end time: it may still take effect.
      if (outcome.kind !== "lost") record.ended = history.tick();
      record.outcome = outcome;
      return outcome;
    });
    return this.#inTime(result);
  }
}
