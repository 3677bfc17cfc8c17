// Errors in the form that the page receives: a kind that it can act on, and a message with the next step.

import { errorText } from "../../../base/error-text.ts";
import { Code, errors } from "../../../base/errors.ts";
import { RpcError } from "../../../client/errors.ts";
import { failureOf as causeOf } from "../../host/cluster/failure.ts";
import type { FailureKind } from "../page/api.ts";

export class Failure extends Error {
  readonly kind: FailureKind;

  constructor(kind: FailureKind, message: string) {
    super(message);
    this.kind = kind;
  }
}

export function failureOf(error: unknown): Failure {
  if (error instanceof Failure) return error;
  if (!(error instanceof RpcError)) return new Failure("unavailable", errorText(error));
  const { code, description } = error;
  const { kind, text } = causeOf(error);
  if (kind === "tls")
    return new Failure(
      "unavailable",
      `TLS has failed: ${text}. Check --cacert, --cert and --key of cairn dashboard.`,
    );
  const message =
    code === Code.DeadlineExceeded
      ? "The cluster did not respond in time; it may have no leader"
      : error.message.replace(/\.$/, "");
  if (description === errors.authFailed.message)
    return new Failure("login", "Invalid user name or password.");
  if (
    code === Code.Unauthenticated ||
    description === errors.userEmpty.message ||
    description === errors.userNotFound.message
  )
    return new Failure("login", "This cluster requires you to sign in.");
  if (code === Code.PermissionDenied)
    return new Failure("denied", "Permission denied. The Access page shows your permissions.");
  if (description === errors.compacted.message)
    return new Failure("compacted", "The cluster has compacted this revision. Use a newer one.");
  if (code === Code.OutOfRange)
    return new Failure("compacted", "The cluster has not reached this revision. Use the current one.");
  if (error.maybeApplied)
    return new Failure(
      "unavailable",
      `${message}. The change may have been applied: check the key's history.`,
    );
  if (code === Code.InvalidArgument) return new Failure("invalid", message);
  return new Failure("unavailable", `${message}. If this persists, run cairn doctor.`);
}

/** For `catch`: turns one kind of failure into undefined. */
export function ignoring(kind: FailureKind): (error: unknown) => undefined {
  return (error) => {
    if (failureOf(error).kind !== kind) throw error;
  };
}
