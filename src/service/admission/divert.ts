// Sends clients to other members while a condition of this one refuses requests (member/health/conditions.ts). Its state may
// be arbitrarily old, so it serves almost nothing. This stage comes before the user is identified, because that may wait
// for a token's entry.
import { equalBytes, utf8ToBytes } from "../../base/bytes.ts";
import { CANNOT_KEEP_UP, type EtcdError, errors, isSentAway, NO_CONNECTION } from "../../base/errors.ts";
import { unhealthy } from "../../member/health/problems.ts";
import type { Replica } from "../../member/replica.ts";
import { cancelCall, type ServerCall } from "../../ports/call.ts";
import { decodeRangeRequest } from "../../wire/generated/etcdserverpb.ts";
import { traitsOf } from "../../wire/rpcs.ts";
import type { Check, Stage } from "../pipeline.ts";
import type { Request, Rpc } from "../request.ts";

const STATUS = "/etcdserverpb.Maintenance/Status";
const RANGE = "/etcdserverpb.KV/Range";
/** clientv3 retries this read only as it retries a write. */
const AUTH_STATUS = "/etcdserverpb.Auth/AuthStatus";
const HEALTH_KEY = utf8ToBytes("health");
const KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive";

type Served = Pick<Replica, "conditions">;

export class Divert implements Stage {
  readonly #replica: Served;
  /** The running streams, with their paths. */
  readonly #streams = new Map<ServerCall, string>();

  constructor(replica: Served) {
    this.#replica = replica;
    replica.conditions.changed.add(() => {
      for (const [call, path] of this.#streams) {
        const refusal = this.#streamRefusal(path);
        if (refusal !== undefined) cancelCall(call, refusal);
      }
    });
  }

  checkFor({ path, kind }: Rpc): Check | undefined {
    const { conditions } = this.#replica;
    // A member that is rebuilding does not know its users yet, and has no state to describe.
    if (path === STATUS) return () => (conditions.has("rebuilding") ? errors.noLeader : undefined);
    if (kind !== "unary") return ({ call }) => this.#streamRefusal(path) ?? this.#track(call, path);
    const isWrite = traitsOf(path).retry === undefined || path === AUTH_STATUS;
    return (request) => {
      const { call } = request;
      const { refusal, failure } = conditions;
      if (failure === undefined || call.inner === "cleanup") return undefined;
      if (refusal === undefined)
        return path === RANGE && isHealthCheck(request) ? unhealthy(failure) : undefined;
      return isWrite && isClientV3(call) ? NO_CONNECTION : refusal;
    };
  }

  /** A degraded member still forwards renewals to the leader, or clients without another endpoint would lose their leases. */
  #streamRefusal(path: string): EtcdError | undefined {
    const { refusal } = this.#replica.conditions;
    return path === KEEP_ALIVE && refusal === CANNOT_KEEP_UP ? undefined : refusal;
  }

  #track(call: ServerCall, path: string): undefined {
    this.#streams.set(call, path);
    call.cancellation.listen(() => this.#streams.delete(call));
    return undefined;
  }
}

/**
 * Returns the error for a running call that clientv3 treats as a write. A refusal gets the text that clientv3 retries, so
 * the call must have left nothing behind that a repetition could conflict with.
 */
export function retryableIfSentAway(call: ServerCall, error: EtcdError): EtcdError {
  return isSentAway(error) && isClientV3(call) ? NO_CONNECTION : error;
}

function isClientV3(call: ServerCall): boolean {
  return (call.metadata("client-api-version") ?? "") !== "";
}

/** Every version of `etcdctl endpoint health` reads this key, and so do the tools that imitate it. */
function isHealthCheck(request: Request): boolean {
  const { key, rangeEnd, serializable } = request.decode(decodeRangeRequest);
  return !serializable && rangeEnd.length === 0 && equalBytes(key, HEALTH_KEY);
}
