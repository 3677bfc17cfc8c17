// Grants a token to a user whose credentials were checked. The grant goes through the log, so that all members know the
// token, and the token is signed if signed tokens are configured.
import type { Cancellation } from "../../base/cancellation.ts";
import { type EtcdError, errors, isEtcdError } from "../../base/errors.ts";
import type { Applied } from "../../core/apply/applier.ts";
import { NOBODY } from "../../ports/call.ts";
import type { SignedTokens } from "../../ports/credentials.ts";
import { encodeInternalAuthenticateRequest } from "../../wire/generated/raft-internal.ts";
import type { Replica } from "../replica.ts";
import { RequestField } from "./request.ts";

export type TokenGranter = {
  readonly replica: Pick<Replica, "applyContext" | "options" | "proposer">;
  readonly random: (bound: number) => number;
  /** Undefined if the member uses simple tokens. */
  readonly signedTokens: SignedTokens | undefined;
};

export type Granted = { readonly token: string; readonly result: Applied };

const LETTERS = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
const PREFIX_LENGTH = 16;

/** A grant that waits for a leader is dropped if its `call` ends first. */
export async function grantToken(
  granter: TokenGranter,
  user: string,
  call?: { readonly done: boolean; readonly cancellation: Cancellation },
): Promise<Granted | EtcdError> {
  const { replica, random, signedTokens } = granter;
  const { tokens: kind } = replica.options.authentication;
  let simpleToken = "";
  if (kind === "simple")
    for (let i = 0; i < PREFIX_LENGTH; i++) simpleToken += LETTERS[random(LETTERS.length)]!;
  const body = encodeInternalAuthenticateRequest({ name: user, password: "", simpleToken });
  const result = await new Promise<Applied | EtcdError>((resolve) => {
    const waiter = { applied: resolve, failed: resolve };
    replica.proposer.propose(RequestField.Authenticate, body, waiter, NOBODY, call);
  });
  if (isEtcdError(result)) return result;
  if (result.error !== undefined) return result.error;
  if (kind === "none") return errors.authFailed;
  const { response } = result;
  if (signedTokens === undefined)
    return { token: response !== undefined && "token" in response ? (response.token ?? "") : "", result };
  const { revision } = replica.applyContext.access.store;
  const token = await new Promise<string | EtcdError>((resolve) => {
    signedTokens.sign(user, revision, resolve);
  });
  return isEtcdError(token) ? token : { token, result };
}

/**
 * A token for requests to other members that need the root role. Undefined while authentication is disabled, or if this
 * member cannot sign tokens.
 */
export async function rootToken(granter: TokenGranter): Promise<string | undefined> {
  const { access } = granter.replica.applyContext;
  if (!access.enabled) return undefined;
  const granted = await grantToken(granter, access.root.name);
  return isEtcdError(granted) ? undefined : granted.token;
}
