// Sends the request of kubectl get nodes where kubectl is not installed. Its errors are worded like kubectl's, so that
// one table explains both.
import { STATUS_CODES } from "node:http";
import type { Attempt } from "../../model/attempt.ts";
import { Deadline } from "../collect/deadline.ts";
import { ApiConnection } from "../collect/kubernetes/api-connection.ts";
import type { KubeAccess } from "../collect/kubernetes/kubeconfig.ts";
import { logIn } from "../collect/kubernetes/kubernetes.ts";
import { messageOf } from "../collect/kubernetes/refusal.ts";
import { errorIn } from "./error-output.ts";

/** Returns undefined if the credential plugin fails, which the examination of the kubeconfig reports. */
export async function listNodes(
  access: KubeAccess,
  timeoutMillis: number,
): Promise<Pick<Attempt, "outcome" | "error"> | undefined> {
  const login = await logIn(access, new Deadline(timeoutMillis));
  if ("problem" in login) return undefined;
  const connection = new ApiConnection(login, new Deadline(timeoutMillis));
  const answer = await connection.listMetadata("/api/v1/nodes?limit=500", timeoutMillis);
  connection.close();
  if (answer.ok && answer.code === 200) return { outcome: "works" };
  if (!answer.ok && answer.error.startsWith("no response")) return { outcome: "timeout" };
  const error = answer.ok
    ? statusError(answer.code, answer.body)
    : connectionError(answer.error, new URL(access.server));
  return { outcome: "fails", error: errorIn(error) };
}

function statusError(code: number, body: string): string {
  if (code === 401) return "error: You must be logged in to the server (Unauthorized)";
  const reason = /"reason": ?"(\w+)"/.exec(body)?.[1];
  const message = messageOf(body);
  if (message !== "") return `Error from server${reason ? ` (${reason})` : ""}: ${message}`;
  const status = STATUS_CODES[code] ?? "Unknown";
  return code < 500
    ? `Error from server (${status.replaceAll(" ", "")}): the server responded with the status code ${code} but did not return more information`
    : `Error from server (InternalError): an error on the server ("${code} ${status}") has prevented the request from succeeding`;
}

/** The errors of certificates already have the wording of Go. */
function connectionError(error: string, { host, hostname }: URL): string {
  if (/\bproxy\b/.test(error.replaceAll(hostname, "")))
    return `Unable to connect to the server: proxyconnect tcp: ${error}`;
  if (/ECONNREFUSED|connection refused/.test(error))
    return `The connection to the server ${host} was refused - did you specify the right host or port?`;
  const wordings = [
    [/ENOTFOUND/, `dial tcp: lookup ${hostname}: no such host`],
    [/EAI_/, `dial tcp: lookup ${hostname}: server misbehaving`],
    [/EHOSTUNREACH/, `dial tcp ${host}: connect: no route to host`],
    [/ENETUNREACH/, `dial tcp ${host}: connect: network is unreachable`],
    [/ETIMEDOUT/, `dial tcp ${host}: i/o timeout`],
    [/ECONNRESET/, "read: connection reset by peer"],
    [/socket hang up|socket disconnected/, "EOF"],
    [/wrong version number|packet length too long/, "http: server gave HTTP response to HTTPS client"],
  ] as const;
  return `Unable to connect to the server: ${wordings.find(([pattern]) => pattern.test(error))?.[1] ?? error}`;
}
