// Holds watches, lease lists and snapshots of a restarted member until it has applied all that it may have served before.
// Otherwise they could go back in time (decision 381). Serializable reads wait in their handlers. On a leader, it also holds the
// requests that take no read index until the entries that it has announced are applied (decision 384).
import { errors } from "../../base/errors.ts";
import { isSerializableTxn } from "../../core/apply/txn.ts";
import type { Replica } from "../../member/replica.ts";
import { afterAnnounced, trailsAnnounced } from "../../member/requests/announced.ts";
import { decodeRangeRequest, decodeTxnRequest } from "../../wire/generated/etcdserverpb.ts";
import type { Check, Stage, Wait } from "../pipeline.ts";
import type { Request } from "../request.ts";
import { SHORT_TXN_BYTES } from "../txn/txn-admission.ts";
import { wantsLeader } from "./gate.ts";

const HELD = ["/etcdserverpb.Watch/Watch", "/etcdserverpb.Lease/LeaseLeases"];
const SNAPSHOT = "/etcdserverpb.Maintenance/Snapshot";
const SUMMARIES = ["Status", "Hash", "HashKV", "Snapshot"].map((name) => `/etcdserverpb.Maintenance/${name}`);

export function settling(
  replica: Pick<Replica, "conditions" | "engine" | "appliedWaits" | "clock" | "options" | "store">,
): Stage {
  const wait: Wait = (request, resume) => {
    replica.engine.barrier(
      () => resume(request),
      (error) => resume(request, error),
    );
    return undefined;
  };
  const check: Check = ({ call, rpc }) => {
    if (!replica.conditions.has("starting")) return undefined;
    if (replica.engine.leader !== 0n) return wait;
    // Without a quorum, this may be the last copy of the data.
    if (rpc.path === SNAPSHOT) return undefined;
    return wantsLeader(call) ? errors.noLeader : wait;
  };
  const catchUp: Wait = (request, resume) => void afterAnnounced(replica, () => resume(request));
  const checkAnnounced: Check = (request) =>
    trailsAnnounced(replica) && usesLocalState(request, replica.store.currentRevision) ? catchUp : undefined;
  const both: Check = (request) => check(request) ?? checkAnnounced(request);
  return { checkFor: ({ path }) => (path === SNAPSHOT || HELD.includes(path) ? both : checkAnnounced) };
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
