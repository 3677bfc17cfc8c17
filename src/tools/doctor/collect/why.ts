// Explains failed calls to the operator, with advice on how to fix them.
import { errorText } from "../../../base/error-text.ts";
import { RpcError } from "../../../client/errors.ts";
import type { Gap } from "../observation.ts";

/** The cause behind a deadline error, whose own message only says "context deadline exceeded". */
export function whyText(error: unknown): string {
  if (!(error instanceof RpcError)) return errorText(error);
  const transport = /desc = "((?:[^"\\]|\\.)*)"/.exec(error.description)?.[1];
  if (transport !== undefined) return transport.replaceAll('\\"', '"').replace(/^transport: /, "");
  return error.message === "context deadline exceeded" ? "it did not answer in time" : error.message;
}

/** etcd has authentication enabled, and the doctor gave no credentials or lacks the permission. */
export function isRefusal(error: unknown): boolean {
  return /permission denied|user name is empty|invalid auth token|authentication failed/.test(
    errorText(error),
  );
}

export function gapOf(what: string, error: unknown): Gap {
  const why = whyText(error);
  return { what, why, advice: adviceFor(why) };
}

export function adviceFor(why: string): string {
  if (/user name is empty/.test(why)) return "name a user with --user NAME:PASSWORD";
  if (/permission denied|invalid auth token|authentication failed/.test(why))
    return "use a user with the root role: etcd refuses this call to all others";
  if (/certificate|x509|tls/i.test(why)) return "check --cacert, --cert and --key";
  if (/reading server preface/.test(why))
    return "the port closed the connection: check the scheme (http:// or https://), --cert and --key";
  if (/ECONNREFUSED/.test(why))
    return "nothing listens there: name the members with --endpoints, or start the member";
  if (/ENOTFOUND|EAI_AGAIN/.test(why)) return "the name is not known here: use an address";
  if (/EHOSTUNREACH|ENETUNREACH|no connection to/.test(why))
    return "no way leads there: run the doctor on a member's machine, or open the port";
  return "run the doctor again when the member answers";
}
