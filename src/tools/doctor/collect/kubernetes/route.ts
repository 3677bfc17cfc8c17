// Examines the hops before the API server, by comparing two ways to it: the user's kubeconfig with the administrator's,
// and the shared address with this machine's API server. It starts no credential plugin, and sends no credentials to an
// address that their kubeconfig does not name.

import { getServers, lookup } from "node:dns/promises";
import { isIP } from "node:net";
import { setTimeout as pause } from "node:timers/promises";
import { proxyFor } from "../../../../client/transport/proxy.ts";
import { failureOf } from "../../../host/cluster/failure.ts";
import { quoteOf, redacted, unwrapped } from "../../logs/lines.ts";
import type { Observation, RouteView } from "../../observation.ts";
import { certificateView } from "../certificate.ts";
import type { Deadline } from "../deadline.ts";
import { apiServerLogLines } from "../member-log.ts";
import { type ApiAnswer, ApiConnection, type ApiLogin } from "./api-connection.ts";
import { findKubeconfig, type KubeAccess, type KubeSource, readKubeconfig } from "./kubeconfig.ts";
import { messageOf } from "./refusal.ts";

const REQUEST_MILLIS = 4000;
/** A process that has exited has its reason among its last lines, possibly before the first ones of its next start. */
const EXIT_LINES = 30;
const EXIT = /^Error: |"command failed"|^F\d{4} |^panic: /;

/** Resolves the API server's name once, so that a slow lookup delays no other request. Undefined if that fails. */
export async function lookUpServer(source: KubeSource, timeoutMillis: number): Promise<RouteView["lookup"]> {
  const access = accessOf(source);
  if (access === undefined) return undefined;
  const { hostname, port } = new URL(access.server);
  const name = hostname.replace(/^\[|\]$/g, "");
  // A proxy resolves the name itself.
  if (isIP(name) !== 0 || access.proxy || proxyFor({ host: name, port: Number(port || 443) }))
    return undefined;
  const began = performance.now();
  const addresses = await Promise.race([
    lookup(name, { all: true }).catch(() => undefined),
    pause(timeoutMillis, undefined, { ref: false }),
  ]);
  return addresses && { name, millis: performance.now() - began, addresses, nameServers: getServers() };
}

/** Tries the kubeconfig that kubectl would use. One that is for another cluster says nothing about this one. */
export async function tryOwnKubeconfig(
  admin: KubeSource,
  deadline: Deadline,
  resolved: RouteView["lookup"],
  environment: NodeJS.ProcessEnv = process.env,
): Promise<RouteView["kubeconfig"]> {
  const source = findKubeconfig({ kubeconfig: "", context: "" }, environment);
  if (source === undefined || source.paths.includes(admin.paths[0]!)) return undefined;
  const [own, good] = [accessOf(source), accessOf(admin)];
  if (own === undefined || good === undefined || own.exec !== undefined) return undefined;
  if (own.server !== good.server && !(good.tls.ca && own.tls.ca?.equals(good.tls.ca))) return undefined;
  const ask = (access: KubeAccess) => get({ ...access, resolved }, "/api", deadline);
  const [answer, adminAnswer] = await Promise.all([ask(own), ask(good)]);
  if (!adminAnswer.ok || adminAnswer.code !== 200) return undefined;
  const error = errorOf(answer);
  return { path: source.paths.join(", "), adminPath: admin.paths[0]!, error, notAfter: expiryOf(own) };
}

/** Asks this machine's API server, if no connection to the kubeconfig's address has got a response. */
export async function tryLocalServer(
  { kubernetes, node }: Observation,
  deadline: Deadline,
  root = "",
): Promise<RouteView["local"]> {
  const flags = node?.apiServerFlags;
  if (flags === undefined || kubernetes?.replicas.some(({ reached }) => reached) !== false) return undefined;
  const bound = flags["bind-address"] ?? "0.0.0.0";
  const host = ["0.0.0.0", "::"].includes(bound) ? (flags["advertise-address"] ?? "127.0.0.1") : bound;
  const url = `https://${isIP(host) === 6 ? `[${host}]` : host}:${flags["secure-port"] ?? 6443}`;
  if (!URL.canParse(url)) return undefined;
  const answer = await get({ server: url, tls: { insecureSkipVerify: true } }, "/livez", deadline);
  if (answer.ok) return { url, state: "responds" };
  return failureOf(answer.error).kind === "refused"
    ? { url, state: "refuses", exit: lastExit(root) }
    : { url, state: "silent" };
}

function lastExit(root: string): string | undefined {
  try {
    const line = apiServerLogLines(root)
      .slice(-EXIT_LINES)
      .findLast((each) => EXIT.test(unwrapped(each)));
    return line && quoteOf(redacted(line));
  } catch {
    // The collector of the node reports an unreadable log.
    return undefined;
  }
}

function accessOf(source: KubeSource): KubeAccess | undefined {
  const read = readKubeconfig(source);
  return "access" in read ? read.access : undefined;
}

function get(login: ApiLogin, path: string, deadline: Deadline): Promise<ApiAnswer> {
  const connection = new ApiConnection(login, deadline);
  return connection.get(path, REQUEST_MILLIS).finally(() => connection.close());
}

/** An overloaded API server delays or rejects users before administrators, which is no fault of their kubeconfig. */
function errorOf(answer: ApiAnswer): string | undefined {
  if (!answer.ok) return answer.failedAt === "http" ? undefined : answer.error;
  return [401, 403].includes(answer.code) ? messageOf(answer.body) || `HTTP ${answer.code}` : undefined;
}

function expiryOf({ tls }: KubeAccess): string | undefined {
  try {
    return tls.cert && certificateView(tls.cert, "").notAfter;
  } catch {
    // The request has failed with this error too.
    return undefined;
  }
}
