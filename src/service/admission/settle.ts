// Holds watches, lease lists and snapshots of a restarted member until it has applied all that it may have served before.
// Otherwise they could go back in time (decision 381). Serializable reads wait in their handlers.
import { errors } from "../../base/errors.ts";
import type { Replica } from "../../member/replica.ts";
import type { Check, Stage, Wait } from "../pipeline.ts";
import { wantsLeader } from "./gate.ts";

const HELD = ["/etcdserverpb.Watch/Watch", "/etcdserverpb.Lease/LeaseLeases"];
const SNAPSHOT = "/etcdserverpb.Maintenance/Snapshot";

export function settling(replica: Pick<Replica, "conditions" | "engine">): Stage {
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
  return { checkFor: ({ path }) => (path === SNAPSHOT || HELD.includes(path) ? check : undefined) };
}
