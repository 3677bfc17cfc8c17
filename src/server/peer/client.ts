// Sends requests to other members over their peer URLs. A response is converted to a value or to one of etcd's errors;
// any other failure keeps its own message. The URLs are tried in order until one gives a definitive response.

import type { IncomingHttpHeaders, IncomingMessage, OutgoingHttpHeaders } from "node:http";
import { type ClusterId, clusterId, type LeaseId, type MemberId, memberId } from "../../base/brand.ts";
import type { Cancellation } from "../../base/cancellation.ts";
import { errorText } from "../../base/error-text.ts";
import { Code, type EtcdError, errors, etcdError } from "../../base/errors.ts";
import { jsonObject, jsonText, jsonUint64, parseBigJson } from "../../base/go/json.ts";
import { parseBool, strconvError } from "../../base/go/values.ts";
import { PEER_HEADERS } from "../../base/peer-headers.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { LEASE_TTL_SECONDS_MAX } from "../../core/lease/lessor.ts";
import type { EntryRange } from "../../core/raft/log-matching.ts";
import type {
  Copy,
  CopyRequest,
  Holdings,
  LeaseTimeToLive,
  PeerClient,
  PeerHash,
  PeerMembers,
  PeerVersions,
  Slowness,
  ValueQuery,
} from "../../member/network/transport.ts";
import { RENEW_ALONE } from "../../member/network/transport.ts";
import { EtcdFault } from "../../member/requests/fault.ts";
import type { Logger } from "../../ports/logger.ts";
import { memberFromJson } from "../../storage/etcdfile/member-json.ts";
import {
  createLeaseKeepAliveRequest,
  createLeaseTimeToLiveRequest,
  decodeLeaseKeepAliveResponse,
  encodeLeaseKeepAliveRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { decodeLeaseInternalResponse, encodeLeaseInternalRequest } from "../../wire/generated/leasepb.ts";
import { CLUSTER_ID_MISMATCH, HEALTH_FIGURES, headerText, idFromHex } from "./compatibility.ts";
import {
  COPIES_PATH,
  decodeBytesInUse,
  decodeCopies,
  decodeHoldings,
  decodeRange,
  encodeRange,
  encodeRequest,
  HOLDINGS_PATH,
} from "./copies.ts";
import { type Dialer, readBody } from "./dialer.ts";
import { decodeLeaseBatch, encodeLeaseBatch, LEASE_BATCH_PATH } from "./lease-batch.ts";
import { BODIES_BYTES_MAX, LEASE_RESPONSE_BYTES_MAX, SMALL_BODY_BYTES_MAX } from "./limits.ts";
import { PeerTexts } from "./service-handlers.ts";

type PeerRequest = {
  readonly method: "GET" | "POST";
  readonly path: string;
  readonly headers: OutgoingHttpHeaders;
  readonly body: Uint8Array | undefined;
  readonly bytesMax: number;
  /**
   * True if the request must not be repeated. Such a request uses a new connection, because if a reused connection
   * closes, the sender cannot tell whether the request arrived.
   */
  readonly once: boolean;
  readonly cancellation?: Cancellation | undefined;
};

type PeerResponse = {
  readonly status: number;
  readonly headers: IncomingMessage["headers"];
  readonly body: Buffer;
};

/** Result of one request: a value, an error that is final, or a failure after which the next URL is tried. */
type Outcome<T> =
  | { readonly kind: "value"; readonly value: T }
  | { readonly kind: "final"; readonly error: EtcdError }
  | { readonly kind: "failed"; readonly text: string };

const CANCELED = new EtcdFault(errors.requestCanceled);
const JSON_TYPE = { "Content-Type": "application/json" };
const PROTOBUF = { "Content-Type": "application/protobuf" };

export class HttpPeerClient implements PeerClient {
  readonly #dialer: Dialer;
  readonly #logger: Logger;
  /** Set once the member runs. From then on, hash requests are valid only for members with this cluster id. */
  clusterId: ClusterId | undefined = undefined;

  constructor(dialer: Dialer, logger: Logger) {
    this.#dialer = dialer;
    this.#logger = logger;
  }

  members(peerUrls: readonly string[], timeoutMillis: number): Promise<PeerMembers> {
    return this.#request(peerUrls, timeoutMillis, get("/members"), ({ status, headers, body }) => {
      const id = idFromHex(headerText(headers, "x-etcd-cluster-id"));
      if (status !== 200 || id === undefined)
        return failed(`failed to parse cluster ID (http status ${status})`);
      const members = parseMembers(body);
      if (members.length === 0) return failed("failed to get raft cluster member(s) from the given URLs");
      return value({ clusterId: clusterId(id), members });
    });
  }

  versions(peerUrls: readonly string[], timeoutMillis: number): Promise<PeerVersions> {
    return this.#request(peerUrls, timeoutMillis, get("/version"), ({ status, headers, body }) => {
      if (status !== 200) return failed(`unexpected http status ${status}`);
      const fields = jsonObject(parseBigJson(body.toString()), "the versions");
      return value({
        server: jsonText(fields["etcdserver"], "etcdserver"),
        cluster: jsonText(fields["etcdcluster"], "etcdcluster"),
        ...cairnTraits(headers),
      });
    });
  }

  promote(
    peerUrls: readonly string[],
    id: MemberId,
    timeoutMillis: number,
    token?: string,
  ): Promise<readonly ClusterMember[]> {
    const headers = token === undefined ? {} : { authorization: token };
    const peerRequest = post(`/members/promote/${id}`, undefined, headers, SMALL_BODY_BYTES_MAX);
    return this.#request(peerUrls, timeoutMillis, peerRequest, ({ status, body }) => {
      const text = body.toString();
      switch (status) {
        case 200:
          return value<readonly ClusterMember[]>(parseMembers(body));
        case 404:
          return final(errors.memberNotFound);
        case 408:
          return failed(errors.timeout.message);
        case 412:
          if (text.includes(errors.learnerNotReady.message)) return final(errors.learnerNotReady);
          if (text.includes(PeerTexts.memberNotLearner)) return final(errors.memberNotLearner);
          break;
      }
      return failed(`member promote: unknown error(${text})`);
    });
  }

  renewLease(
    peerUrls: readonly string[],
    id: LeaseId,
    timeoutMillis: number,
    cancellation?: Cancellation,
  ): Promise<number> {
    const request = createLeaseKeepAliveRequest();
    request.id = id;
    const peerRequest = post(
      "/leases",
      encodeLeaseKeepAliveRequest(request),
      PROTOBUF,
      LEASE_RESPONSE_BYTES_MAX,
    );
    return this.#request(peerUrls, timeoutMillis, { ...peerRequest, cancellation }, ({ status, body }) => {
      const refused = leaseRefusal(status, body);
      if (refused === "notFound") return value(0);
      if (refused !== undefined) return failed(refused);
      const reply = decodeLeaseKeepAliveResponse(body);
      return reply.id === id ? value(reply.ttl) : failed("lease: renew id mismatch");
    });
  }

  renewLeases(
    peerUrls: readonly string[],
    ids: readonly LeaseId[],
    timeoutMillis: number,
    cancellation?: Cancellation,
  ): Promise<number[] | undefined> {
    const peerRequest = {
      ...post(LEASE_BATCH_PATH, encodeLeaseBatch(ids), {}, SMALL_BODY_BYTES_MAX),
      cancellation,
    };
    return this.#request<number[] | undefined>(peerUrls, timeoutMillis, peerRequest, ({ status, body }) => {
      if (status === 404) return value(undefined);
      const refused = leaseRefusal(status, body);
      if (refused !== undefined) return failed(refused);
      const ttls = decodeLeaseBatch(body)?.map(Number);
      const isValid =
        ttls?.length === ids.length &&
        ttls.every((ttl) => ttl >= RENEW_ALONE && ttl <= LEASE_TTL_SECONDS_MAX);
      return isValid ? value(ttls) : failed("lease: malformed response to a batch of renewals");
    });
  }

  leaseTimeToLive(
    peerUrls: readonly string[],
    id: LeaseId,
    withKeys: boolean,
    timeoutMillis: number,
    cancellation?: Cancellation,
  ): Promise<LeaseTimeToLive> {
    const request = createLeaseTimeToLiveRequest();
    request.id = id;
    request.keys = withKeys;
    const bytes = encodeLeaseInternalRequest({ leaseTimeToLiveRequest: request });
    const peerRequest = post("/leases/internal", bytes, PROTOBUF, LEASE_RESPONSE_BYTES_MAX);
    return this.#request<LeaseTimeToLive>(
      peerUrls,
      timeoutMillis,
      { ...peerRequest, cancellation },
      ({ status, body }) => {
        const refused = leaseRefusal(status, body);
        if (refused === "notFound") return value({ ttl: -1, grantedTtl: 0, keys: [] });
        if (refused !== undefined) return failed(refused);
        const reply = decodeLeaseInternalResponse(body).leaseTimeToLiveResponse;
        if (reply === undefined || reply.id !== id) return failed("lease: TTL id mismatch");
        return value({ ttl: reply.ttl, grantedTtl: reply.grantedTtl, keys: reply.keys });
      },
    );
  }

  hashKv(peerUrls: readonly string[], revision: number, timeoutMillis: number): Promise<PeerHash> {
    const own = this.clusterId;
    const peerRequest: PeerRequest = {
      method: "GET",
      path: "/members/hashkv",
      headers: {
        "Content-Type": "application/json",
        ...(own === undefined ? {} : { "X-Etcd-Cluster-ID": hexId(own) }),
      },
      body: Buffer.from(revision === 0 ? "{}" : `{"revision":${revision}}`),
      bytesMax: SMALL_BODY_BYTES_MAX,
      once: false,
    };
    return this.#request(peerUrls, timeoutMillis, peerRequest, ({ status, headers, body }) => {
      const text = body.toString();
      if (status === 400 && text.includes("mvcc: required revision has been compacted"))
        return final(errors.compacted);
      if (status === 400 && text.includes("mvcc: required revision is a future revision"))
        return final(errors.futureRevision);
      if (status === 412 && text.includes(CLUSTER_ID_MISMATCH)) return final(errors.clusterIdMismatch);
      if (status !== 200) return failed(`unknown error: ${text}`);
      return value(parseHash(text, idFromHex(headerText(headers, "x-etcd-cluster-id")) ?? 0n));
    });
  }

  downgradeEnabled(peerUrls: readonly string[], timeoutMillis: number): Promise<boolean> {
    return this.#request(peerUrls, timeoutMillis, get("/downgrade/enabled"), ({ body }) => {
      const text = body.toString();
      const isEnabled = parseBool(text);
      return isEnabled === undefined ? failed(strconvError("ParseBool", text)) : value(isEnabled);
    });
  }

  copies(
    peerUrls: readonly string[],
    request: CopyRequest,
    timeoutMillis: number,
  ): Promise<Copy[] | undefined> {
    const headers = { ...JSON_TYPE, "X-Etcd-Cluster-ID": hexId(this.clusterId ?? 0n) };
    const peerRequest = post(COPIES_PATH, encodeRequest(request), headers, BODIES_BYTES_MAX);
    return this.#request<Copy[] | undefined>(peerUrls, timeoutMillis, peerRequest, ({ status, body }) => {
      if (status === 404) return value(undefined);
      return status === 200
        ? value(decodeCopies(body, request.wanted.length))
        : failed(body.toString().trim());
    });
  }

  holdings(peerUrls: readonly string[], range: EntryRange, timeoutMillis: number): Promise<Holdings> {
    const headers = { ...JSON_TYPE, "X-Etcd-Cluster-ID": hexId(this.clusterId ?? 0n) };
    const peerRequest = post(HOLDINGS_PATH, Buffer.from(JSON.stringify(range)), headers, BODIES_BYTES_MAX);
    return this.#request(peerUrls, timeoutMillis, peerRequest, ({ status, body }) =>
      status === 200 ? value(decodeHoldings(body)) : failed(body.toString().trim()),
    );
  }

  value(clientUrls: readonly string[], query: ValueQuery, timeoutMillis: number): Promise<Copy> {
    const peerRequest = post("/v3/kv/range", encodeRange(query), JSON_TYPE, BODIES_BYTES_MAX);
    return this.#request(clientUrls, timeoutMillis, peerRequest, ({ body }) =>
      value(decodeRange(body, query, this.clusterId)),
    );
  }

  databaseBytes(clientUrls: readonly string[], timeoutMillis: number): Promise<number> {
    const peerRequest = post("/v3/maintenance/status", Buffer.from("{}"), JSON_TYPE, SMALL_BODY_BYTES_MAX);
    return this.#request(clientUrls, timeoutMillis, peerRequest, ({ body }) =>
      value(decodeBytesInUse(body, this.clusterId)),
    );
  }

  async #request<T>(
    peerUrls: readonly string[],
    timeoutMillis: number,
    peerRequest: PeerRequest,
    judge: (reply: PeerResponse) => Outcome<T>,
  ): Promise<T> {
    const until = performance.now() + timeoutMillis;
    let text = "the member has no peer URL";
    for (const url of peerUrls) {
      const left = until - performance.now();
      if (left <= 0) throw new EtcdFault(errors.timeout);
      const outcome = await this.#requestOne(url, left, peerRequest, judge);
      if (outcome.kind === "value") return outcome.value;
      if (outcome.kind === "final") throw new EtcdFault(outcome.error);
      text = outcome.text;
      this.#logger.warn("failed to reach the peer URL", { address: url + peerRequest.path, error: text });
    }
    if (performance.now() >= until) throw new EtcdFault(errors.timeout);
    throw new EtcdFault(etcdError(Code.Unknown, text));
  }

  async #requestOne<T>(
    url: string,
    timeoutMillis: number,
    peerRequest: PeerRequest,
    judge: (reply: PeerResponse) => Outcome<T>,
  ): Promise<Outcome<T>> {
    try {
      return judge(await this.#roundTrip(url, timeoutMillis, peerRequest));
    } catch (error) {
      return error === CANCELED ? final(CANCELED.etcdError) : failed(errorText(error));
    }
  }

  #roundTrip(
    url: string,
    timeoutMillis: number,
    peerRequest: PeerRequest,
    again = false,
  ): Promise<PeerResponse> {
    return new Promise((resolve, reject) => {
      const { method, path, body, bytesMax, once } = peerRequest;
      const length = body === undefined ? {} : { "Content-Length": body.length };
      const headers = { ...peerRequest.headers, ...length };
      let answered = false;
      let late = false;
      const call = this.#dialer.call(
        { method, url, path, headers, once, isLimited: true },
        (response) => {
          answered = true;
          timer.refresh();
          response.on("data", () => timer.refresh());
          readBody(response, bytesMax).then(
            (bytes) => resolve({ status: response.statusCode ?? 0, headers: response.headers, body: bytes }),
            reject,
          );
        },
        (error) => {
          // The other side closed the idle connection while we were reusing it.
          if (call.reusedSocket && !again && !late)
            resolve(this.#roundTrip(url, timeoutMillis, peerRequest, true));
          else reject(error);
        },
      );
      const giveUp = (error: Error): void => {
        late = true;
        // A request that still waits for a connection reports no error until it gets one.
        reject(error);
        call.destroy(error);
      };
      const timer = setTimeout(() => giveUp(new Error("context deadline exceeded")), timeoutMillis).unref();
      const cancel = (): void => giveUp(CANCELED);
      call.once("close", () => {
        clearTimeout(timer);
        peerRequest.cancellation?.unlisten(cancel);
        if (!answered) reject(new Error("connection closed"));
      });
      call.end(body);
      peerRequest.cancellation?.listen(cancel);
    });
  }
}

function get(path: string): PeerRequest {
  return { method: "GET", path, headers: {}, body: undefined, bytesMax: SMALL_BODY_BYTES_MAX, once: false };
}

function post(
  path: string,
  body: Uint8Array | undefined,
  headers: OutgoingHttpHeaders,
  bytesMax: number,
): PeerRequest {
  return {
    method: "POST",
    path,
    headers,
    body: body ?? new Uint8Array(0),
    bytesMax,
    once: body === undefined,
  };
}

function value<T>(given: T): Outcome<T> {
  return { kind: "value", value: given };
}

function final(error: EtcdError): Outcome<never> {
  return { kind: "final", error };
}

function failed(text: string): Outcome<never> {
  return { kind: "failed", text };
}

/** The reason why a lease request was rejected; undefined for a response to decode. */
function leaseRefusal(status: number, body: Buffer): string | "notFound" | undefined {
  if (status === 404) return "notFound";
  if (status === 408) return PeerTexts.leaseTimeout;
  return status === 200 ? undefined : `lease: unknown error(${body})`;
}

function parseMembers(body: Buffer): ClusterMember[] {
  const json = parseBigJson(body.toString());
  if (json === null) return [];
  if (!Array.isArray(json)) throw new Error("the members field is not a list");
  return json.map(memberFromJson);
}

function parseHash(text: string, cluster: bigint): PeerHash {
  const fields = jsonObject(parseBigJson(text), "the hash");
  const header = jsonObject(fields["header"] ?? {}, "the header");
  const count = (from: typeof fields, name: string): number => {
    const found = from[name] ?? 0n;
    if (typeof found !== "bigint") throw new Error(`${name} is not a number`);
    return Number(BigInt.asIntN(64, found));
  };
  return {
    hash: count(fields, "hash"),
    revision: count(header, "revision"),
    hashRevision: count(fields, "hash_revision"),
    compactRevision: count(fields, "compact_revision"),
    memberId: memberId(jsonUint64(header["member_id"], "member_id")),
    clusterId: clusterId(jsonUint64(header["cluster_id"], "cluster_id") || cluster),
    term: count(header, "raft_term"),
  };
}

function cairnTraits(headers: IncomingHttpHeaders): Pick<PeerVersions, "cairn"> {
  const version = headerText(headers, PEER_HEADERS.version.name);
  if (version === "") return {};
  const conditions = headerText(headers, PEER_HEADERS.conditions.name).split(" ").filter(Boolean);
  const followers = Number.parseInt(headerText(headers, PEER_HEADERS.followers.name), 10);
  const storedIndex = Number.parseInt(headerText(headers, PEER_HEADERS.stored.name), 10);
  const copyFormat = Number.parseInt(headerText(headers, PEER_HEADERS.copyFormat.name), 10) || 0;
  const numbers = headerText(headers, PEER_HEADERS.memory.name).split(" ").map(Number);
  const [limitBytes = 0, heapLimitBytes = 0, indexBytes = 0, heapBytes = 0] = numbers;
  const isValid = numbers.length >= 4 && heapLimitBytes > 0 && numbers.every((each) => each >= 0);
  const memory = { limitBytes, heapLimitBytes, indexBytes, heapBytes };
  return {
    cairn: {
      version,
      conditions,
      copyFormat,
      ...(isValid && { memory }),
      ...(followers > 0 && { followers }),
      ...(storedIndex >= 0 && { storedIndex }),
      ...slownessOf(headers),
    },
  };
}

function slownessOf(headers: IncomingHttpHeaders): { slowness?: Slowness } {
  const numbers = headerText(headers, PEER_HEADERS.health.name).split(" ").map(Number);
  if (numbers.length < HEALTH_FIGURES.length || !numbers.every((each) => each >= 0)) return {};
  const figures = Object.fromEntries(HEALTH_FIGURES.map((name, at) => [name, numbers[at]]));
  return { slowness: figures as Slowness };
}
