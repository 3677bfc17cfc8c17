// Identifies the caller before a method runs, once per call. With authentication disabled this only tests one flag. A
// call waits if this member does not know its token yet; invalid credentials are rejected by the permission checks, not
// here.
import type { Callers } from "../../member/requests/callers.ts";
import type { Check, Stage, Wait } from "../pipeline.ts";

export function identifying(callers: Pick<Callers, "needed" | "identify" | "whenKnown">): Stage {
  // The time in earlier queues does not count: a valid token must not be rejected because its request is old.
  const wait: Wait = (request, resume) =>
    callers.whenKnown(request.call, request.rpc.timeoutMillis, () => resume(request));
  const check: Check = ({ call }) => (!callers.needed || callers.identify(call) ? undefined : wait);
  return { checkFor: () => check };
}
