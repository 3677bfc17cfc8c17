// The KV service: get, put, delete, transactions and compaction. Responses are the decoded protobuf messages.
import { errors } from "../../base/errors.ts";
import {
  type CompactionResponse,
  type Compare,
  CompareResult,
  CompareTarget,
  type CompareTargetUnion,
  createCompactionRequest,
  createCompare,
  createDeleteRangeRequest,
  createPutRequest,
  createRangeRequest,
  createRangeResponse,
  type DeleteRangeRequest,
  type DeleteRangeResponse,
  decodeCompactionResponse,
  decodeDeleteRangeResponse,
  decodePutResponse,
  decodeRangeResponse,
  decodeRangeStreamResponse,
  decodeTxnResponse,
  encodeCompactionRequest,
  encodeDeleteRangeRequest,
  encodePutRequest,
  encodeRangeRequest,
  encodeTxnRequest,
  type PutRequest,
  type PutResponse,
  type RangeRequest,
  type RangeResponse,
  type RequestOp,
  SortOrder,
  SortTarget,
  type TxnRequest,
  type TxnResponse,
} from "../../wire/generated/etcdserverpb.ts";
import { RpcError } from "../errors.ts";
import { type Bytes, type RangeOptions, rangeOf, toBytes } from "../keys.ts";
import type { CallOptions, Rpc } from "../transport/rpc.ts";

export type GetOptions = RangeOptions & {
  readonly limit?: number;
  /** Revision to read at; 0 or absent for the current one. */
  readonly revision?: number;
  readonly sortOrder?: SortOrder;
  readonly sortTarget?: SortTarget;
  /** Reads this member's data without asking the cluster. Faster, but possibly outdated. */
  readonly serializable?: boolean;
  readonly keysOnly?: boolean;
  readonly countOnly?: boolean;
  readonly minModRevision?: number;
  readonly maxModRevision?: number;
  readonly minCreateRevision?: number;
  readonly maxCreateRevision?: number;
};

export type PutOptions = {
  readonly lease?: bigint;
  readonly prevKv?: boolean;
  readonly ignoreValue?: boolean;
  readonly ignoreLease?: boolean;
};

export type DeleteOptions = RangeOptions & { readonly prevKv?: boolean };

export function rangeRequest(key: Bytes, options: GetOptions = {}): RangeRequest {
  const request = createRangeRequest();
  Object.assign(request, rangeOf(key, options));
  request.limit = options.limit ?? 0;
  request.revision = options.revision ?? 0;
  const target = options.sortTarget ?? SortTarget.KEY;
  const order = options.sortOrder ?? SortOrder.NONE;
  // Ascending by key is the default order. If it is requested explicitly, older servers read the whole range
  // first.
  request.sortOrder = target === SortTarget.KEY && order === SortOrder.ASCEND ? SortOrder.NONE : order;
  request.sortTarget = target;
  request.serializable = options.serializable ?? false;
  request.keysOnly = options.keysOnly ?? false;
  request.countOnly = options.countOnly ?? false;
  request.minModRevision = options.minModRevision ?? 0;
  request.maxModRevision = options.maxModRevision ?? 0;
  request.minCreateRevision = options.minCreateRevision ?? 0;
  request.maxCreateRevision = options.maxCreateRevision ?? 0;
  return request;
}

export function putRequest(key: Bytes, value: Bytes, options: PutOptions = {}): PutRequest {
  const request = createPutRequest();
  request.key = toBytes(key);
  request.value = toBytes(value);
  request.lease = options.lease ?? 0n;
  request.prevKv = options.prevKv ?? false;
  request.ignoreValue = options.ignoreValue ?? false;
  request.ignoreLease = options.ignoreLease ?? false;
  return request;
}

export function deleteRequest(key: Bytes, options: DeleteOptions = {}): DeleteRangeRequest {
  const request = createDeleteRangeRequest();
  Object.assign(request, rangeOf(key, options));
  request.prevKv = options.prevKv ?? false;
  return request;
}

/** Builds the operations of a transaction. */
export const op = {
  get: (key: Bytes, options?: GetOptions): RequestOp => ({
    request: { case: "requestRange", value: rangeRequest(key, options) },
  }),
  put: (key: Bytes, value: Bytes, options?: PutOptions): RequestOp => ({
    request: { case: "requestPut", value: putRequest(key, value, options) },
  }),
  delete: (key: Bytes, options?: DeleteOptions): RequestOp => ({
    request: { case: "requestDeleteRange", value: deleteRequest(key, options) },
  }),
  txn: (txn: TxnRequest): RequestOp => ({ request: { case: "requestTxn", value: txn } }),
} as const;

export type CompareSign = "=" | "!=" | "<" | ">";
const SIGNS: Record<CompareSign, CompareResult> = {
  "=": CompareResult.EQUAL,
  "!=": CompareResult.NOT_EQUAL,
  "<": CompareResult.LESS,
  ">": CompareResult.GREATER,
};

function compareOf(
  key: Bytes,
  range: RangeOptions | undefined,
  target: CompareTarget,
  sign: CompareSign,
  union: CompareTargetUnion,
): Compare {
  const compare = createCompare();
  Object.assign(compare, rangeOf(key, range));
  compare.target = target;
  compare.result = SIGNS[sign];
  compare.targetUnion = union;
  return compare;
}

/**
 * Builds the conditions of a transaction. With `range`, the condition must hold for all keys in the range.
 */
export const compare = {
  version: (key: Bytes, sign: CompareSign, value: number, range?: RangeOptions): Compare =>
    compareOf(key, range, CompareTarget.VERSION, sign, { case: "version", value }),
  createRevision: (key: Bytes, sign: CompareSign, value: number, range?: RangeOptions): Compare =>
    compareOf(key, range, CompareTarget.CREATE, sign, { case: "createRevision", value }),
  modRevision: (key: Bytes, sign: CompareSign, value: number, range?: RangeOptions): Compare =>
    compareOf(key, range, CompareTarget.MOD, sign, { case: "modRevision", value }),
  value: (key: Bytes, sign: CompareSign, value: Bytes, range?: RangeOptions): Compare =>
    compareOf(key, range, CompareTarget.VALUE, sign, { case: "value", value: toBytes(value) }),
  lease: (key: Bytes, sign: CompareSign, value: bigint, range?: RangeOptions): Compare =>
    compareOf(key, range, CompareTarget.LEASE, sign, { case: "lease", value }),
} as const;

const PATH = "/etcdserverpb.KV/";

/** True if the transaction and its nested transactions only read. */
function isReadOnly(txn: TxnRequest): boolean {
  const pure = (each: RequestOp): boolean => {
    const request = each.request;
    if (request === undefined || request.case === "requestRange") return true;
    return request.case === "requestTxn" && isReadOnly(request.value);
  };
  return txn.success.every(pure) && txn.failure.every(pure);
}

/** All methods reject with an RpcError if the call fails. */
export class Kv {
  readonly #rpc: Rpc;

  constructor(rpc: Rpc) {
    this.#rpc = rpc;
  }

  /** Reads one key, or a range of keys with `options`. */
  async get(key: Bytes, options?: GetOptions & CallOptions): Promise<RangeResponse> {
    return await this.range(rangeRequest(key, options), options);
  }

  /** Sends a RangeRequest as it is; `get` is the shorter form. */
  async range(request: RangeRequest, options?: CallOptions): Promise<RangeResponse> {
    if (request.sortOrder < 0 || request.sortOrder > 2 || request.sortTarget < 0 || request.sortTarget > 4) {
      throw new RpcError(errors.invalidSortOption.code, errors.invalidSortOption.message);
    }
    const bytes = encodeRangeRequest(request);
    return await this.#rpc.unary(`${PATH}Range`, bytes, decodeRangeResponse, "repeatable", options);
  }

  /**
   * Reads a range in several responses (RangeStream, etcd 3.7). Only the last one has header, `more` and
   * `count`.
   */
  async *stream(
    request: RangeRequest,
    options?: CallOptions,
  ): AsyncGenerator<RangeResponse, void, undefined> {
    const bytes = encodeRangeRequest(request);
    for await (const part of this.#rpc.serverStream(
      `${PATH}RangeStream`,
      bytes,
      decodeRangeStreamResponse,
      options,
    )) {
      yield part.rangeResponse ?? createRangeResponse();
    }
  }

  /** Writes a key. Not retried after a lost connection, because the write could happen twice. */
  async put(key: Bytes, value: Bytes, options?: PutOptions & CallOptions): Promise<PutResponse> {
    const bytes = encodePutRequest(putRequest(key, value, options));
    return await this.#rpc.unary(`${PATH}Put`, bytes, decodePutResponse, "once", options);
  }

  /** Deletes one key, or a range of keys with `options`. `deleted` in the response is their number. */
  async delete(key: Bytes, options?: DeleteOptions & CallOptions): Promise<DeleteRangeResponse> {
    const bytes = encodeDeleteRangeRequest(deleteRequest(key, options));
    return await this.#rpc.unary(`${PATH}DeleteRange`, bytes, decodeDeleteRangeResponse, "once", options);
  }

  /** Runs a transaction. `op` and `compare` build its parts. */
  async txn(request: TxnRequest, options?: CallOptions): Promise<TxnResponse> {
    const policy = isReadOnly(request) ? "repeatable" : "once";
    return await this.#rpc.unary(`${PATH}Txn`, encodeTxnRequest(request), decodeTxnResponse, policy, options);
  }

  /** Deletes the history before `revision`. With `physical`, waits until the space is free. */
  async compact(
    revision: number,
    options?: { physical?: boolean } & CallOptions,
  ): Promise<CompactionResponse> {
    const request = createCompactionRequest();
    request.revision = revision;
    request.physical = options?.physical ?? false;
    const bytes = encodeCompactionRequest(request);
    return await this.#rpc.unary(`${PATH}Compact`, bytes, decodeCompactionResponse, "once", options);
  }
}
