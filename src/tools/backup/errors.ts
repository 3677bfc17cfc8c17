// Expected errors of backup and restore, as opposed to bugs. Each message ends with the next step.
import { errors } from "../../base/errors.ts";
import { RpcError } from "../../client/errors.ts";
import { DirectoryRefusal } from "../host/data-directory/guards.ts";
import { StoreError } from "./store/store.ts";

export class BackupError extends Error {
  override readonly name: string = "BackupError";
}

/** An object in the store is modified, missing or misplaced. */
export class DamageError extends BackupError {}

/** A wrong key or a damaged header; the age library cannot tell them apart. */
export class KeyError extends DamageError {}

/** The cluster's history is not a continuation of the backup's timeline. */
export class TimelineEnded extends BackupError {}

/** The cluster has lost revisions that the backup has. */
export class HistoryRewound extends TimelineEnded {}

/** The store no longer has what the timeline needs for a restore. */
export class StoreLostData extends TimelineEnded {
  constructor(damage: Error) {
    super(`the store lost data: ${damage.message}; check its volume or lifecycle rules`);
  }
}

export function isExpected(error: unknown): error is Error {
  return (
    error instanceof BackupError ||
    error instanceof DirectoryRefusal ||
    error instanceof StoreError ||
    error instanceof RpcError
  );
}

export function isStoreError(error: unknown, kind: StoreError["kind"]): boolean {
  return error instanceof StoreError && error.kind === kind;
}

/** For `catch`, where damage only means that something is not known. */
export function unlessDamaged(error: unknown): undefined {
  if (!(error instanceof DamageError)) throw error;
}

/** Whether the cluster refuses the backup's credentials, or their absence. */
export function isDenial(error: unknown): boolean {
  return error instanceof RpcError && (error.is(errors.permissionDenied) || error.is(errors.userEmpty));
}

export function withAdvice(error: Error): string {
  return isDenial(error)
    ? `${error.message}: a backup requires a --user or a client certificate with the root role`
    : error.message;
}
