// The base class of errors about damaged or missing stored data. `core` catches it without depending on the file
// layout; the subclass in storage/log/errors.ts adds the file and offset.
import { ColdDataError } from "./cold-data.ts";

export class DamagedDataError extends Error {
  override readonly name: string = "DamagedDataError";
}

/** Rethrows a caught error unless it is a DamagedDataError. */
export function rethrowUnlessDamage(error: unknown): void {
  if (!(error instanceof DamagedDataError)) throw error;
}

/** Rethrows a caught error unless it says that a value cannot be read now, because it is damaged or cold. */
export function rethrowUnlessUnreadable(error: unknown): void {
  if (!(error instanceof ColdDataError)) rethrowUnlessDamage(error);
}
