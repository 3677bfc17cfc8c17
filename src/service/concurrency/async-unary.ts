// Adapts async functions as unary methods. Used for methods that wait for other calls and are rare enough that the cost
// of a promise does not matter.
import { type EtcdError, isEtcdError } from "../../base/errors.ts";
import type { ServerCall } from "../../ports/call.ts";
import { retryableIfSentAway } from "../admission/divert.ts";
import { type UnaryHandler, unary } from "../handler.ts";
import { passException } from "../pipeline.ts";

/** `run` gets the decoded request, which stays valid, and resolves to the encoded response. */
export function asyncUnary<Message>(
  decode: (bytes: Uint8Array) => Message,
  run: (call: ServerCall, message: Message) => Promise<Uint8Array | EtcdError>,
): UnaryHandler {
  return unary((request) => {
    const { call } = request;
    void run(call, request.retain().decode(decode))
      .then((reply) => {
        if (isEtcdError(reply)) {
          call.fail(retryableIfSentAway(call, reply));
          return;
        }
        call.send(reply);
        call.end();
      })
      .catch((error: unknown) => passException(call, error));
  });
}
