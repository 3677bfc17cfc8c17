// Holds the calls of a restarted member until it has applied all that it may have served before. Otherwise they could go
// back in time, or be authorized by users and roles that have changed since (decision 381). A call is held unless it is listed
// here. On a leader, it also holds the requests that take no read index until the entries that it has announced are
// applied (decision 009).
import { errors } from "../../base/errors.ts";
import { isSerializableTxn } from "../../core/apply/txn.ts";
import { listsAlarmsLocally } from "../../member/health/problems.ts";
import type { Replica } from "../../member/replica.ts";
import { afterAnnounced, trailsAnnounced } from "../../member/requests/announced.ts";
import {
  AlarmAction,
  decodeAlarmRequest,
  decodeRangeRequest,
  decodeTxnRequest,
} from "../../wire/generated/etcdserverpb.ts";
import type { Check, Stage, Wait } from "../pipeline.ts";
import type { Request } from "../request.ts";
import { SHORT_TXN_BYTES } from "../txn/txn-admission.ts";
import { wantsLeader } from "./gate.ts";

/** These are authorized when their entry is applied, or after a read index that their handlers wait for. */
const AUTHORIZED_LATER = [
  ...["Range", "RangeStream", "Put", "DeleteRange", "Txn"].map((name) => `/etcdserverpb.KV/${name}`),
  "/etcdserverpb.Auth/Authenticate",
];
/** A recovery without a quorum needs these to find the newest copy and to detect a fork. They change nothing, and show no keys. */
const DESCRIPTIONS = [
  "/etcdserverpb.Maintenance/Status",
  "/etcdserverpb.Maintenance/HashKV",
  "/etcdserverpb.Cluster/MemberList",
];
const ALARM = "/etcdserverpb.Maintenance/Alarm";
const SNAPSHOT = "/etcdserverpb.Maintenance/Snapshot";
const SUMMARIES = ["Status", "Hash", "HashKV", "Snapshot"].map((name) => `/etcdserverpb.Maintenance/${name}`);

/** `explain` gives a held request the reason for its timeout, as it does for one that waits in its handler. */
export function settling(
  replica: Pick<Replica, "conditions" | "engine" | "appliedWaits" | "clock" | "options" | "store">,
  explain: Stage,
): Stage {
  const wait: Wait = (request, resume) => {
    explain.checkFor(request.rpc)?.(request);
    replica.engine.barrier(
      () => resume(request),
      (error) => resume(request, error),
    );
  };
  const check: Check = (request) => {
    if (!replica.conditions.has("starting")) return undefined;
    const { call, rpc } = request;
    // Status shows the same alarms.
    if (
      rpc.path === ALARM &&
      listsAlarmsLocally(replica) &&
      request.decode(decodeAlarmRequest).action === AlarmAction.GET
    )
      return undefined;
    if (replica.engine.leader !== 0n) return wait;
    // Without a quorum, this may be the last copy of the data. The handler checks the caller against the whole log.
    if (rpc.path === SNAPSHOT) return undefined;
    return wantsLeader(call) ? errors.noLeader : wait;
  };
  const catchUp: Wait = (request, resume) => afterAnnounced(replica, () => resume(request));
  const checkAnnounced: Check = (request) =>
    trailsAnnounced(replica) && usesLocalState(request, replica.store.currentRevision) ? catchUp : undefined;
  const both: Check = (request) => check(request) ?? checkAnnounced(request);
  return {
    checkFor: ({ path }) =>
      AUTHORIZED_LATER.includes(path) || DESCRIPTIONS.includes(path) ? checkAnnounced : both,
  };
}

function usesLocalState(request: Request, currentRevision: number): boolean {
  const { path } = request.rpc;
  if (path.startsWith("/etcdserverpb.KV/Range")) {
    const { serializable, revision } = request.decode(decodeRangeRequest);
    return serializable && (revision <= 0 || revision > currentRevision);
  }
  // Decoding a large transaction here would hold the thread.
  if (path === "/etcdserverpb.KV/Txn")
    return request.bytes.length <= SHORT_TXN_BYTES && isSerializableTxn(request.decode(decodeTxnRequest));
  // Watches and the keys of a lease wait in their handlers.
  return SUMMARIES.includes(path);
}
