// What the comparisons of a request's first hops show: the user's kubeconfig against the administrator's, the shared
// address against each API server, and several connections against each other.
import type {
  ApiServerView,
  DirectView,
  KubeconfigView,
  Observation,
  ProcessView,
} from "../model/observation.ts";

/** The resolver waits at least this long for a name server before it asks the next. */
export const SLOW_LOOKUP_MILLIS = 1000;
/** One lost SYN takes a second. */
const SLOW_CONNECTION_MILLIS = 1500;
/** Credential plugins take a second or two. */
const SLOW_KUBECONFIG_MILLIS = 3000;
/** A path is blamed only if another path is this many times faster. */
const FASTER = 4;

export function localApiServer({ processes }: Observation): ProcessView | undefined {
  return processes?.find(({ role }) => role === "apiserver");
}

/** The file of SQLite, or the address of an SQL database, if this machine's k3s uses that instead of etcd. */
export function sqlDatastore(observation: Observation): string | undefined {
  const datastore = localApiServer(observation)?.datastore;
  return datastore?.startsWith("http") ? undefined : datastore;
}

/** The best result of asking this machine's API server directly. */
export function localResponse({ route }: Observation): DirectView | undefined {
  const own = route?.servers?.filter(({ by }) => by === "local") ?? [];
  return (
    own.find(({ state }) => state === "responds") ?? own.find(({ state }) => state === "fails") ?? own[0]
  );
}

export function readyServers({ route }: Observation): DirectView[] {
  return route?.servers?.filter(({ state, unready }) => state === "responds" && unready === undefined) ?? [];
}

/** The error of a connection that has reached no API server. An HTTP proxy, or k3s, may have responded instead. */
export function connectionError({ reached, error, http }: ApiServerView): string | undefined {
  if (!reached) return error ?? "no reason was given";
  const page = http["/readyz?verbose"];
  if (page === undefined || page.code <= 500) return undefined;
  const message =
    /"message": ?"([^"]*)/.exec(page.body)?.[1] ?? page.body.replace(/<[^<>]*>/g, " ").replace(/\s+/g, " ");
  return `HTTP ${page.code}, ${message.trim().slice(0, 100)}`;
}

export function failedConnections({ kubernetes }: Observation): ApiServerView[] {
  return kubernetes?.replicas.filter((replica) => connectionError(replica) !== undefined) ?? [];
}

export function isApiReached(observation: Observation): boolean {
  return failedConnections(observation).length < (observation.kubernetes?.replicas.length ?? 0);
}

/** The part of this machine's own path at which every connection ends, before it could reach any server. */
export function brokenOwnPath(observation: Observation): "lookup" | "proxy" | "route" | undefined {
  const [{ failedAt, error = "" } = {}] = failedConnections(observation);
  if (failedAt === undefined || isApiReached(observation)) return undefined;
  const { lookup, proxy } = observation.route ?? {};
  if (lookup?.error !== undefined) return "lookup";
  if (proxy !== undefined) return failedAt === "tcp" || failedAt === "dns" ? "proxy" : undefined;
  // "No route to host" comes from the far end of the path, and also if the server's machine is off.
  return /ENETUNREACH|network is unreachable/.test(error) ? "route" : undefined;
}

/** The API server whose own address the kubeconfig names. Undefined if the address is shared, or was not compared. */
export function namedServer({ kubernetes, route }: Observation): DirectView | undefined {
  if (kubernetes === undefined || route === undefined) return undefined;
  const { hostname, port } = new URL(kubernetes.server);
  const resolved =
    route.lookup?.name === hostname ? route.lookup.addresses.map(({ address }) => address) : [];
  return route.servers?.find(({ url, by }) => {
    const direct = new URL(url);
    return by !== "address" && direct.port === port && [hostname, ...resolved].includes(direct.hostname);
  });
}

/**
 * Returns the duration of the slowest connection, if the network path caused the delay rather than the API server's TLS
 * handshake.
 */
export function slowConnectionMillis(observation: Observation): number | undefined {
  const fastest = Math.min(...readyServers(observation).map(({ millis }) => millis));
  const isShared = namedServer(observation) === undefined;
  const times = (observation.kubernetes?.replicas ?? []).map(({ tcpMillis = 0, tlsMillis = 0 }) =>
    isShared && tlsMillis > FASTER * fastest ? tcpMillis + tlsMillis : tcpMillis,
  );
  const slowest = Math.max(0, ...times);
  return slowest >= SLOW_CONNECTION_MILLIS ? slowest : undefined;
}

/** The user's kubeconfig, if it fails for this cluster while the administrator's works. */
export function failingOwnKubeconfig(observation: Observation): KubeconfigView | undefined {
  const { own, used } = observation.route ?? {};
  const isCompared = used?.failedAt === undefined && isApiReached(observation);
  return own?.failedAt !== undefined && !own.isOtherCluster && isCompared ? own : undefined;
}

export function slowOwnKubeconfig({ route }: Observation): KubeconfigView | undefined {
  const { own, used } = route ?? {};
  if (own?.millis === undefined || used?.millis === undefined || own.failedAt || own.isOtherCluster)
    return undefined;
  return own.millis >= SLOW_KUBECONFIG_MILLIS && own.millis > FASTER * used.millis ? own : undefined;
}

/** The kubeconfig with which the doctor has examined the cluster, if it fails and the user has none that works. */
export function failingOnlyKubeconfig({ route }: Observation): KubeconfigView | undefined {
  const { own, used } = route ?? {};
  const hasOther = own?.millis !== undefined && own.failedAt === undefined && !own.isOtherCluster;
  // If both kubeconfigs are denied the same request, the user's does not count as one that works.
  const areBothDenied = own?.user !== undefined && used?.user !== undefined;
  return used?.failedAt === undefined || (hasOther && !areBothDenied) ? undefined : used;
}

/** The hop at which the user's kubeconfig fails. One with another host than the administrator's has a path of its own. */
export function hopOfOwn(
  observation: Observation,
): "kubeconfig" | "lookup" | "address" | "queue" | undefined {
  const own = failingOwnKubeconfig(observation);
  if (own === undefined || own.failedAt === "queue") return own && "queue";
  if (own.failedAt === "dns") return "lookup";
  const [host, adminHost] = [own, observation.route!.used!].map(
    ({ server }) => server && new URL(server).hostname,
  );
  return own.failedAt === "tcp" && host !== adminHost ? "address" : "kubeconfig";
}

export const ADMIN_GROUP = "kubeadm:cluster-admins";

/** The authenticated user that an error of authorization names. */
export function deniedUser(error = ""): string | undefined {
  const user = /User \\?"([^"\\]{1,300})\\?" cannot/.exec(error)?.[1];
  return user === "system:anonymous" ? undefined : user;
}
