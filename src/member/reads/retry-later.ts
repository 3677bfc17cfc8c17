// Retries work that could not read a value, once a cold value has been loaded or a damaged one has been repaired. The
// work must not have changed anything before the read.
import { asCold, type ColdCall, ColdDataError } from "../../base/cold-data.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import type { OwnDamage } from "./own-damage.ts";

/**
 * Takes a caught error. Returns undefined if `retry` will be called, in a later turn; otherwise the error for the client.
 * Rethrows an error that is about neither cold nor damaged data.
 */
export function retryLater(
  ownDamage: Pick<OwnDamage, "retryLater">,
  error: unknown,
  retry: () => void,
  call?: ColdCall,
): EtcdError | undefined {
  if (!(error instanceof ColdDataError)) return ownDamage.retryLater(error, retry);
  return error.whenRead(retry, call) ? undefined : errors.stopped;
}

/** Repeats `read` until it meets no cold value. Rejects with the ColdDataError if the member stops meanwhile. */
export async function repeatWhileCold<T>(read: () => T | Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await read();
    } catch (error) {
      await new Promise<void>((resolve, reject) => {
        if (!asCold(error).whenRead(resolve)) reject(error);
      });
    }
  }
}
