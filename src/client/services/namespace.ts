// A namespace, for clients and for the gRPC proxy: its users see only the keys below a prefix, without that prefix. The
// prefix is added to requests and removed from responses in every field that holds a key.
import { concatBytes, copyBytes } from "../../base/bytes.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { prefixEnd } from "../../base/key-range.ts";
import * as pb from "../../wire/generated/etcdserverpb.ts";
import type { KeyValue } from "../../wire/generated/mvccpb.ts";

/** Rewrites the requests and responses of one RPC method for a namespace. */
export type Rewrite = {
  /** Returns the request for the cluster, or the error for the client. Throws a DecodeError. */
  request(message: Uint8Array): Uint8Array | EtcdError;
  response(message: Uint8Array): Uint8Array;
};

export function isRefused(request: Uint8Array | EtcdError): request is EtcdError {
  return !(request instanceof Uint8Array);
}

type Codec<T> = {
  readonly decode: (bytes: Uint8Array) => T;
  readonly encode: (message: T) => Uint8Array;
  /** Changes the message in place. Returns an error if a key is missing. */
  readonly change: (message: T) => EtcdError | undefined;
};

const asIs = (message: Uint8Array): Uint8Array => copyBytes(message);

function changed<T>({ decode, encode, change }: Codec<T>): (bytes: Uint8Array) => Uint8Array | EtcdError {
  return (bytes) => {
    const message = decode(bytes);
    return change(message) ?? encode(message);
  };
}

function both<Q, A>(request: Codec<Q>, response: Codec<A>): Rewrite {
  return { request: changed(request), response: changed(response) as Rewrite["response"] };
}

type Ranged = { key: Uint8Array; rangeEnd: Uint8Array };

export class Namespace {
  readonly #prefix: Uint8Array;

  constructor(prefix: Uint8Array) {
    this.#prefix = prefix;
  }

  /**
   * The methods whose messages hold keys, by path. As in etcd's proxy, the Lock and Election services stay outside the
   * namespace. Otherwise clients of the two proxies could hold one lock at the same time.
   */
  rewrites(): ReadonlyMap<string, Rewrite> {
    return new Map(this.#keyValues());
  }

  /** Adds the prefix to the range of a watch. A watch without a key starts at the first key, as in etcd. */
  watched(request: pb.WatchCreateRequest): void {
    if (request.key.length === 0) request.key = Uint8Array.of(0);
    this.#ranged(request);
  }

  /** Removes the prefix from the keys of events. */
  unwatched(response: pb.WatchResponse): void {
    for (const { kv, prevKv } of response.events) {
      this.#strip(kv);
      this.#strip(prevKv);
    }
  }

  key(key: Uint8Array): Uint8Array {
    return concatBytes([this.#prefix, key]);
  }

  #bare(key: Uint8Array): Uint8Array {
    return key.subarray(this.#prefix.length);
  }

  #strip(kv: KeyValue | undefined): void {
    if (kv !== undefined) kv.key = this.#bare(kv.key);
  }

  #ranged(request: Ranged): EtcdError | undefined {
    if (request.key.length === 0) return errors.emptyKey;
    const { rangeEnd } = request;
    request.key = this.key(request.key);
    if (rangeEnd.length === 1 && rangeEnd[0] === 0) request.rangeEnd = prefixEnd(this.#prefix);
    else if (rangeEnd.length > 0) request.rangeEnd = this.key(rangeEnd);
    return undefined;
  }

  #put(request: pb.PutRequest): EtcdError | undefined {
    if (request.key.length === 0) return errors.emptyKey;
    request.key = this.key(request.key);
    return undefined;
  }

  #operation({ request }: pb.RequestOp): EtcdError | undefined {
    if (request?.case === "requestTxn") return this.#txn(request.value);
    if (request?.case === "requestPut") return this.#put(request.value);
    return request === undefined ? undefined : this.#ranged(request.value);
  }

  #txn({ compare, success, failure }: pb.TxnRequest): EtcdError | undefined {
    for (const one of compare) {
      const problem = this.#ranged(one);
      if (problem !== undefined) return problem;
    }
    for (const one of [...success, ...failure]) {
      const problem = this.#operation(one);
      if (problem !== undefined) return problem;
    }
    return undefined;
  }

  readonly #found = ({ kvs }: pb.RangeResponse): undefined => {
    for (const kv of kvs) this.#strip(kv);
  };
  readonly #replaced = ({ prevKv }: pb.PutResponse): undefined => {
    this.#strip(prevKv);
  };
  readonly #deleted = ({ prevKvs }: pb.DeleteRangeResponse): undefined => {
    for (const kv of prevKvs) this.#strip(kv);
  };
  readonly #committed = ({ responses }: pb.TxnResponse): undefined => {
    for (const { response } of responses) {
      if (response?.case === "responseRange") this.#found(response.value);
      else if (response?.case === "responsePut") this.#replaced(response.value);
      else if (response?.case === "responseDeleteRange") this.#deleted(response.value);
      else if (response?.case === "responseTxn") this.#committed(response.value);
    }
  };

  #keyValues(): [string, Rewrite][] {
    const range = {
      decode: pb.decodeRangeRequest,
      encode: pb.encodeRangeRequest,
      change: (request: pb.RangeRequest) => this.#ranged(request),
    };
    const put = {
      decode: pb.decodePutRequest,
      encode: pb.encodePutRequest,
      change: (request: pb.PutRequest) => this.#put(request),
    };
    const deletion = {
      decode: pb.decodeDeleteRangeRequest,
      encode: pb.encodeDeleteRangeRequest,
      change: (request: pb.DeleteRangeRequest) => this.#ranged(request),
    };
    const txn = {
      decode: pb.decodeTxnRequest,
      encode: pb.encodeTxnRequest,
      change: (request: pb.TxnRequest) => this.#txn(request),
    };
    const found = { decode: pb.decodeRangeResponse, encode: pb.encodeRangeResponse, change: this.#found };
    const part = {
      decode: pb.decodeRangeStreamResponse,
      encode: pb.encodeRangeStreamResponse,
      change: ({ rangeResponse }: pb.RangeStreamResponse) =>
        rangeResponse === undefined ? undefined : this.#found(rangeResponse),
    };
    const replaced = { decode: pb.decodePutResponse, encode: pb.encodePutResponse, change: this.#replaced };
    const deleted = {
      decode: pb.decodeDeleteRangeResponse,
      encode: pb.encodeDeleteRangeResponse,
      change: this.#deleted,
    };
    const committed = { decode: pb.decodeTxnResponse, encode: pb.encodeTxnResponse, change: this.#committed };
    return [
      ["/etcdserverpb.KV/Range", both(range, found)],
      ["/etcdserverpb.KV/RangeStream", both(range, part)],
      ["/etcdserverpb.KV/Put", both(put, replaced)],
      ["/etcdserverpb.KV/DeleteRange", both(deletion, deleted)],
      ["/etcdserverpb.KV/Txn", both(txn, committed)],
      ["/etcdserverpb.Lease/LeaseTimeToLive", { request: asIs, response: (bytes) => this.#leaseKeys(bytes) }],
    ];
  }

  /** A lease can also have keys outside of the namespace, which are not shown. */
  #leaseKeys(bytes: Uint8Array): Uint8Array {
    const response = pb.decodeLeaseTimeToLiveResponse(bytes);
    const prefix = this.#prefix;
    const isInside = (key: Uint8Array): boolean => prefix.every((byte, at) => key[at] === byte);
    response.keys = response.keys.filter(isInside).map((key) => this.#bare(key));
    return pb.encodeLeaseTimeToLiveResponse(response);
  }
}
