// Explains failed calls to the operator, with advice on how to fix them.

import { errorText } from "../../../../base/error-text.ts";
import { errors } from "../../../../base/errors.ts";
import { RpcError } from "../../../../client/errors.ts";
import { type Failure, failureOf } from "../../../host/cluster/failure.ts";
import type { Gap } from "../../model/observation.ts";

/** The cause behind a deadline error, whose own message only says "context deadline exceeded". */
export function causeOf(error: unknown): Failure {
  if (!(error instanceof RpcError)) return failureOf(errorText(error));
  // The certificate names no user, so a password may still be accepted.
  if (error.description === errors.userNotFound.message) return { kind: "login", text: error.message };
  const transport = /desc = "((?:[^"\\]|\\.)*)"/.exec(error.description)?.[1];
  if (transport !== undefined) return failureOf(transport.replaceAll('\\"', '"').replace(/^transport: /, ""));
  return failureOf(
    error.message === "context deadline exceeded" ? "it did not answer in time" : error.message,
  );
}

export function gapOf(what: string, error: unknown): Gap {
  const failure = causeOf(error);
  return { what, why: failure.text, advice: adviceFor(failure) };
}

const MACHINE_IS_OFF =
  "the machine is off or unreachable: run the doctor on a member's machine, or open the port";
const ADVICE: Partial<Record<Failure["kind"], string>> = {
  login: "use a user with the root role: etcd refuses this call to all others",
  silent:
    "the server is overloaded or hangs, or the network loses packets: run the doctor on its machine, or with a longer --timeout",
  tls: "check --cacert, --cert and --key",
  reset: "the port closed the connection: check the scheme (http:// or https://), --cert and --key",
  refused: "nothing listens there: name the members with --endpoints, or start the member",
  name: "the name cannot be resolved here: use an address",
  route: MACHINE_IS_OFF,
};
/** The reasons for which a login is not accepted, apart from a missing role. The first match wins. */
const LOGIN_ADVICE = [
  ["the login failed", "a login needs a quorum: check that the other members run"],
  ["authentication failed", "check the name and the password of --user"],
  ["user name not found", "name a user with --user NAME:PASSWORD"],
  ["user name is empty", "name a user with --user NAME:PASSWORD"],
] as const;

export function adviceFor({ kind, text, stalledAt }: Failure): string {
  if (stalledAt === "tcp") return MACHINE_IS_OFF;
  const login = kind === "login" ? LOGIN_ADVICE.find(([reason]) => text.includes(reason)) : undefined;
  return login?.[1] ?? ADVICE[kind] ?? "run the doctor again when the member answers";
}
