// A throwable EtcdError, used to reject the promise of a request to another member. Core and services return errors as
// values instead.
import { AssertionError } from "../../base/assert.ts";
import { errorText } from "../../base/error-text.ts";
import { Code, type EtcdError, etcdError } from "../../base/errors.ts";

export class EtcdFault extends Error {
  override readonly name = "EtcdFault";
  readonly etcdError: EtcdError;

  constructor(error: EtcdError) {
    super(error.message);
    this.etcdError = error;
  }
}

/**
 * Converts an exception into the error for a client. An EtcdFault yields its EtcdError. Any other error becomes Unknown
 * with the same message, as in grpc-go. A failed assertion is thrown again, because it must stop the member.
 */
export function etcdErrorOf(error: unknown): EtcdError {
  if (error instanceof AssertionError) throw error;
  if (error instanceof EtcdFault) return error.etcdError;
  return etcdError(Code.Unknown, errorText(error));
}
