// Classifies why a connection or a call to a member failed. Other code must decide by the kind, never by the text.
import { errorText } from "../../../base/error-text.ts";
import { RpcError } from "../../../client/errors.ts";

export type Failure = {
  /**
   * - refused: nothing listens at the port.
   * - reset: the connection was closed.
   * - silent: the time ran out.
   * - tls: one side did not accept the other's certificate.
   * - login: the member has authentication enabled, and did not accept the user.
   * - learner: the member is a learner, which rejects this call.
   * - election: the leader changed during the call.
   * - error: anything else, such as a missing route or a lost quorum.
   */
  readonly kind: "refused" | "reset" | "silent" | "tls" | "login" | "learner" | "election" | "error";
  readonly text: string;
};

/** The first match wins. Timeouts precede TLS, because a handshake that stalls is not a certificate problem. */
const KINDS: readonly (readonly [Failure["kind"], RegExp])[] = [
  ["login", /user name is empty|permission denied|invalid auth token|authentication failed/],
  ["learner", /rpc not supported for learner/],
  ["election", /leader changed/],
  ["refused", /ECONNREFUSED|connection refused/],
  ["silent", /ETIMEDOUT|no response within|deadline exceeded|timeout/],
  ["tls", /certificate|x509|tls:|SSL routines/],
  ["reset", /ECONNRESET|connection reset|socket hang up|was closed/],
];

export function failureOf(error: unknown): Failure {
  const text = error instanceof RpcError ? (error.attempts.at(-1)?.error ?? error.message) : errorText(error);
  return { kind: KINDS.find(([, pattern]) => pattern.test(text))?.[0] ?? "error", text };
}
