// Decides whether a call that no member has processed is sent again. Every client and the gRPC proxy ask here, because
// only such a call may be repeated even if it is a write.
import { MEMBER_REFUSALS } from "../../base/errors.ts";
import { type RpcError, UnprocessedError } from "../errors.ts";

/** True if the member has refused the call without executing it, and another member may serve it. */
export function isMemberRefusal(error: RpcError): boolean {
  return MEMBER_REFUSALS.some((each) => error.is(each));
}

/**
 * `endpoints` is the number of endpoints that the call may use. Returns undefined if the call may have been processed:
 * then it depends on the kind of call.
 */
export function repeatsUnprocessed(error: RpcError, endpoints: number): boolean | undefined {
  if (error instanceof UnprocessedError) return error.temporary;
  return isMemberRefusal(error) ? endpoints > 1 : undefined;
}
