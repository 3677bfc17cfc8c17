// The Election service: etcd's v3election, which is clientv3's election inside the server. The leader is the
// candidate whose key was created first; the key's value is what the leader proclaims.
import { equalBytes } from "../../base/bytes.ts";
import { type EtcdError, errors, isEtcdError } from "../../base/errors.ts";
import type { MethodTable, ServerCall } from "../../ports/call.ts";
import type { ResponseHeader } from "../../wire/generated/etcdserverpb.ts";
import {
  type CampaignRequest,
  decodeCampaignRequest,
  decodeLeaderRequest,
  decodeProclaimRequest,
  decodeResignRequest,
  encodeCampaignResponse,
  encodeLeaderResponse,
  encodeProclaimResponse,
  encodeResignResponse,
  type LeaderKey,
  type LeaderRequest,
  type ProclaimRequest,
  type ResignRequest,
} from "../../wire/generated/v3electionpb.ts";
import { type Handler, serverStream } from "../handler.ts";
import { asyncUnary } from "./async-unary.ts";
import { InnerCalls } from "./inner-calls.ts";
import { observe } from "./observe.ts";
import {
  enter,
  errorAfterDeletion,
  get,
  keyOf,
  prefixOf,
  put,
  range,
  rangeOf,
  readKey,
  readOwner,
  remove,
  sessionLease,
  txn,
  waitForOlder,
} from "./ownership.ts";

/** `methods` must contain KV, Lease and Watch when the first call arrives. */
export function electionMethods(methods: MethodTable): [string, Handler][] {
  const path = (name: string): string => `/v3electionpb.Election/${name}`;
  const inner = (call: ServerCall): InnerCalls => new InnerCalls(methods, call);
  const observing = serverStream((request) => {
    const { call } = request;
    void observe(inner(call), call, prefixOf(request.retain().decode(decodeLeaderRequest).name));
  });
  return [
    [path("Campaign"), asyncUnary(decodeCampaignRequest, (call, message) => campaign(inner(call), message))],
    [path("Proclaim"), asyncUnary(decodeProclaimRequest, (call, message) => proclaim(inner(call), message))],
    [path("Leader"), asyncUnary(decodeLeaderRequest, (call, message) => leader(inner(call), message))],
    [path("Resign"), asyncUnary(decodeResignRequest, (call, message) => resign(inner(call), message))],
    [path("Observe"), observing],
  ];
}

async function campaign(calls: InnerCalls, request: CampaignRequest): Promise<Uint8Array | EtcdError> {
  const { name, value } = request;
  const lease = await sessionLease(calls, request.lease);
  if (isEtcdError(lease)) return lease;
  const prefix = prefixOf(name);
  const key = keyOf(prefix, lease);
  const condition = {
    key,
    createRevision: 0,
    success: [put(key, value, lease)],
    failure: [get(readKey(key))],
  };
  const entered = await enter(calls, condition, request.lease === 0n);
  if (isEtcdError(entered)) return entered;
  const known = entered.succeeded ? undefined : rangeOf(entered.responses[0])?.kvs[0];
  const own: LeaderKey = { name, key, rev: known?.createRevision ?? entered.header!.revision, lease };
  if (known !== undefined && !equalBytes(known.value, value)) {
    const changed = await setValue(calls, own, value);
    if (isEtcdError(changed)) return errorAfterDeletion(changed, await withdraw(calls, own));
  }
  const lost = await waitForOlder(calls, prefix, own.rev);
  if (lost !== undefined && entered.succeeded) return errorAfterDeletion(lost, await withdraw(calls, own));
  if (calls.canceled !== undefined) await withdraw(calls, own);
  return lost ?? encodeCampaignResponse({ header: entered.header, leader: own });
}

async function proclaim(calls: InnerCalls, request: ProclaimRequest): Promise<Uint8Array | EtcdError> {
  if (request.leader === undefined) return errors.leaderKeyMissing;
  const lease = await sessionLease(calls, request.leader.lease);
  if (isEtcdError(lease)) return lease;
  const header = await setValue(calls, { ...request.leader, lease }, request.value);
  return isEtcdError(header) ? header : encodeProclaimResponse({ header });
}

/** Fails if the candidate's key is gone. */
async function setValue(
  calls: InnerCalls,
  { key, rev, lease }: LeaderKey,
  value: Uint8Array,
): Promise<ResponseHeader | EtcdError> {
  const response = await txn(calls, { key, createRevision: rev, success: [put(key, value, lease)] });
  if (isEtcdError(response)) return response;
  return response.succeeded ? response.header! : errors.notElected;
}

async function resign(calls: InnerCalls, request: ResignRequest): Promise<Uint8Array | EtcdError> {
  if (request.leader === undefined) return errors.leaderKeyMissing;
  const lease = await sessionLease(calls, request.leader.lease);
  if (isEtcdError(lease)) return lease;
  const header = await withdraw(calls, request.leader);
  return isEtcdError(header) ? header : encodeResignResponse({ header });
}

/** Deletes the candidate's key, unless a later campaign has recreated it. Runs even if the client has disconnected. */
async function withdraw(calls: InnerCalls, { key, rev }: LeaderKey): Promise<ResponseHeader | EtcdError> {
  const response = await txn(calls, { key, createRevision: rev, success: [remove(key)], always: true });
  return isEtcdError(response) ? response : response.header!;
}

async function leader(calls: InnerCalls, { name }: LeaderRequest): Promise<Uint8Array | EtcdError> {
  const response = await range(calls, readOwner(prefixOf(name)));
  if (isEtcdError(response)) return response;
  const kv = response.kvs[0];
  return kv === undefined ? errors.nobodyElected : encodeLeaderResponse({ header: response.header, kv });
}
