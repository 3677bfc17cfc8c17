// Connects to each known API server directly, bypassing DNS, the proxy and the load balancer, to tell their faults from
// the server's. These addresses are not verified, so no token is ever sent to them.

import { joinHostPort } from "../../../../../base/host-port.ts";
import { failureOf } from "../../../../host/cluster/failure.ts";
import type { Program } from "../../../../host/settings/programs.ts";
import { nameOf } from "../../../facts/cluster-facts.ts";
import { hostOf } from "../../../model/addresses.ts";
import type { DirectView, Observation } from "../../../model/observation.ts";
import { Deadline } from "../deadline.ts";
import { ownClock } from "../own-delay.ts";
import { ApiConnection } from "./api-connection.ts";
import type { KubeTls } from "./kubeconfig-access.ts";
import { messageOf } from "./refusal.ts";

const REQUEST_MILLIS = 3000;
const SERVERS_MAX = 16;
/** This check depends on nothing but the process. */
const PING = "/livez/ping";

type Wanted = Pick<DirectView, "url" | "by" | "name">;

/**
 * `local` is this machine's API server. The client certificate is presented, because that reveals no secret and k3s
 * requires it.
 */
export async function withDirectRequests(
  observation: Observation,
  local: Program | undefined,
  tls: KubeTls | undefined,
): Promise<Observation> {
  const wanted = [...ofMachines(observation, local), ...ofName(observation)];
  const distinct = wanted.filter(
    ({ url }, at) => URL.canParse(url) && wanted.findIndex((one) => one.url === url) === at,
  );
  const certificate = tls?.cert && tls.key ? { cert: tls.cert, key: tls.key } : {};
  const servers = await Promise.all(
    distinct.slice(0, SERVERS_MAX).map((one) => ask(one, { ...certificate, insecureSkipVerify: true })),
  );
  return { ...observation, route: { ...observation.route, servers } };
}

function ofMachines({ kubernetes, members, processes }: Observation, local: Program | undefined): Wanted[] {
  const flags = local?.flags ?? {};
  // Without a local API server, only a kubeconfig that names a member's machine tells the port.
  const isNode = members.some(({ endpoint }) => hostOf(endpoint) === hostOf(kubernetes?.server ?? ""));
  if (processes === undefined && !isNode) return [];
  const usual = local === undefined && isNode ? new URL(kubernetes!.server).port || 443 : 6443;
  const port = Number(flags["secure-port"] ?? flags["https-listen-port"] ?? usual);
  const at = (host: string): string => `https://${joinHostPort(host, port)}`;
  const bound = flags["bind-address"] ?? "0.0.0.0";
  const own = ["0.0.0.0", "::"].includes(bound)
    ? [flags["advertise-address"] ?? [], "127.0.0.1"].flat()
    : [bound];
  const hasFailed = kubernetes?.replicas.some(({ reached }) => !reached) === true;
  return [
    ...(local === undefined ? [] : own).map((host): Wanted => ({ url: at(host), by: "local" })),
    ...Object.entries((processes && kubernetes?.controlPlane) ?? {}).map(
      ([name, host]): Wanted => ({ url: at(host), by: "node", name }),
    ),
    ...(hasFailed ? members : [])
      .filter(({ endpoint }) => /^https?:/.test(endpoint) && URL.canParse(endpoint))
      .map((member): Wanted => ({ url: at(hostOf(member.endpoint)), by: "member", name: nameOf(member) })),
  ];
}

/** A client falls back to the next address of a name after a delay, which hides an address that is down. */
function ofName({ kubernetes, route }: Observation): Wanted[] {
  if (kubernetes === undefined) return [];
  const { server, replicas } = kubernetes;
  if (route?.proxy !== undefined)
    return replicas.some(({ reached }) => reached) ? [] : [{ url: server, by: "address" }];
  const all = route?.lookup?.name === hostOf(server) ? route.lookup.addresses : [];
  // An IPv6 address beside an IPv4 one is often unreachable, and harmless.
  const addresses = all.filter(({ family }) => family === all[0]!.family);
  const port = Number(new URL(server).port || 443);
  return addresses.length < 2
    ? []
    : addresses.map(({ address }) => ({ url: `https://${joinHostPort(address, port)}`, by: "address" }));
}

async function ask(wanted: Wanted, tls: KubeTls): Promise<DirectView> {
  const elapsed = ownClock.stopwatch();
  const connection = new ApiConnection(
    { server: wanted.url, tls, proxy: false },
    new Deadline(2 * REQUEST_MILLIS),
  );
  const answer = await connection.get(PING, REQUEST_MILLIS);
  const millis = Math.round(elapsed());
  const page = answer.ok ? await connection.get("/readyz", REQUEST_MILLIS) : undefined;
  connection.close();
  const unready = page?.ok ? /^\[-\]\S+ failed/m.exec(page.body)?.[0] : page?.error;
  const view = { ...wanted, millis, ...(unready && { unready }) };
  if (!answer.ok) {
    const { kind } = failureOf(answer.error);
    return {
      ...view,
      state: kind === "refused" ? "refuses" : ["silent", "route"].includes(kind) ? "silent" : "fails",
      error: answer.error,
    };
  }
  if ([200, 401, 403, 429].includes(answer.code)) return { ...view, state: "responds" };
  return {
    ...view,
    state: "fails",
    error: `HTTP ${answer.code}, ${messageOf(answer.body) || answer.body.trim().slice(0, 100)}`,
  };
}
