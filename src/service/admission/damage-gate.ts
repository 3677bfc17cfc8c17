// Repeats a call that has met damaged data, once the data is repaired. A handler must therefore read before it proposes
// or sends anything.
import { copyBytes } from "../../base/bytes.ts";
import type { OwnDamage } from "../../member/repair/own-damage.ts";
import type { Method, ServerCall } from "../../ports/call.ts";

export function awaitingRepair(waits: OwnDamage, [path, method]: [string, Method]): [string, Method] {
  if (method.kind === "bidi") return [path, method];
  const wait = (call: ServerCall, message: Uint8Array, error: unknown): void => {
    const refusal = waits.retryLater(error, () => {
      if (!call.done) handle(call, message);
    });
    if (refusal !== undefined) call.fail(refusal);
  };
  const handle = (call: ServerCall, message: Uint8Array): void => {
    try {
      method.handle(call, message);
    } catch (error) {
      wait(call, copyBytes(message), error);
    }
  };
  return [path, { kind: method.kind, handle }];
}
