// Examines the API server of a kubeconfig, and the hops before it. The user's kubeconfig is compared with the
// administrator's, and each name is resolved once. Credentials go only to the address that their kubeconfig names.

import { getServers } from "node:dns/promises";
import { existsSync } from "node:fs";
import { isIP } from "node:net";
import { errorText } from "../../../../../base/error-text.ts";
import { proxyFor } from "../../../../../client/transport/proxy.ts";
import { nameResolver } from "../../../../../node/dns/resolver.ts";
import { unlessRefused } from "../../../../../node/host/unless-refused.ts";
import { failureOf } from "../../../../host/cluster/failure.ts";
import { keyPairProblem } from "../../../../host/settings/client-access.ts";
import { ADMIN_GROUP, deniedUser } from "../../../facts/route-facts.ts";
import { hostOf } from "../../../model/addresses.ts";
import type { Gap, KubeconfigView, LookupView, RouteView } from "../../../model/observation.ts";
import { certificateView } from "../certificate.ts";
import { Deadline } from "../deadline.ts";
import { known } from "../known.ts";
import { ownClock } from "../own-delay.ts";
import { type ApiAnswer, ApiConnection } from "./api-connection.ts";
import { expiryOf } from "./auth-provider.ts";
import { asList, fieldsIn } from "./fields.ts";
import { isOtherCluster, type KubeAccess, type KubeSource, readKubeconfig } from "./kubeconfig.ts";
import { type CollectedKubernetes, collectKubernetes, type Keep, type Login, logIn } from "./kubernetes.ts";
import type { OwnKubeconfig } from "./own-kubeconfig.ts";
import { messageOf } from "./refusal.ts";
import { lookAnonymously } from "./replicas.ts";

const REQUEST_MILLIS = 6000;
/**
 * Every user may read DISCOVERY. NAMESPACES tests an administrator's permissions, and is cheap because it is served
 * from the cache.
 */
const DISCOVERY = "/api";
const NAMESPACES = "/api/v1/namespaces?limit=1&resourceVersion=0";
const WHO_AM_I = "/apis/authentication.k8s.io/v1/selfsubjectreviews";

export type CollectedRoute = CollectedKubernetes & {
  readonly route?: RouteView;
  readonly access?: KubeAccess;
};

/** A kubeconfig whose server's name has been resolved. */
export type Prepared = {
  readonly source: KubeSource;
  readonly access?: KubeAccess;
  readonly problem?: Gap;
  readonly resolved?: LookupView | undefined;
};

/** Resolves each name once, so that a slow lookup delays no request. */
export function prepare(sources: readonly KubeSource[], timeoutMillis: number): Promise<Prepared[]> {
  const lookups = new Map<string, Promise<LookupView>>();
  return Promise.all(
    sources.map(async (source) => {
      const read = await readKubeconfig(source);
      if ("problem" in read) return { source, problem: read.problem };
      const { access } = read;
      const name = hostOf(access.server);
      // A proxy resolves the name itself.
      if (isIP(name) !== 0 || proxyOf(access) !== "") return { source, access };
      if (!lookups.has(name)) lookups.set(name, lookUp(name, timeoutMillis));
      return { source, access, resolved: await lookups.get(name) };
    }),
  );
}

async function lookUp(name: string, timeoutMillis: number): Promise<LookupView> {
  const elapsed = ownClock.stopwatch();
  const found = await ownClock
    .within(timeoutMillis, `no response within ${timeoutMillis} ms`, nameResolver.addresses(name))
    .then((all) => ({ addresses: all.map((address) => ({ address, family: isIP(address) })) }))
    .catch((error: unknown) => ({ addresses: [], error: errorText(error) }));
  return { name, millis: Math.round(elapsed()), nameServers: getServers(), ...found };
}

type Comparison = {
  readonly keep?: Keep;
  readonly isAdmin: boolean;
  readonly own: OwnKubeconfig;
  readonly prepared: Prepared | undefined;
};

/** If only the user's own kubeconfig works, the cluster is examined with that. */
export async function followRoute(
  first: Prepared,
  comparison: Comparison,
  deadline: Deadline,
): Promise<CollectedRoute> {
  const { isAdmin, own, prepared, keep } = comparison;
  const login = first.access && logIn(first.access, deadline);
  const [collected, tried, ownTried] = await Promise.all([
    examine(first, login, deadline, keep),
    tryKubeconfig(first, login, isAdmin),
    prepared && tryOwn(prepared, first.access, own),
  ]);
  const gaps = [...collected.gaps, ...(own.gap ? [own.gap] : [])];
  const isBetter = ownTried?.millis !== undefined && !ownTried.failedAt && !ownTried.isOtherCluster;
  const used = isBetter && tried.failedAt !== undefined ? prepared! : first;
  const lookups = [first, prepared].flatMap((one) => one?.resolved ?? []);
  const route = known<RouteView>({
    used: tried,
    own: ownTried ?? (own.isMissing ? { path: "" } : undefined),
    lookup: ownTried?.isOtherCluster
      ? first.resolved
      : lookups
          .sort((a, b) => Number(!a.error) - Number(!b.error) || b.millis - a.millis)
          .find((one) => !one.error || used === first),
    proxy: (used.access && proxyOf(used.access)) || undefined,
  });
  const found = used === first ? { ...collected, gaps } : await examine(used, undefined, deadline.renewed());
  return { ...found, route, ...(used.access && { access: used.access }) };
}

/** Examines an API server for which there is no kubeconfig. `ca` is the certificate of its CA. */
export async function followAnonymously(server: string, ca: Buffer, millis: number): Promise<CollectedRoute> {
  const proxy = proxyOf({ server, proxy: "" }) || undefined;
  const resolved = proxy || isIP(hostOf(server)) ? undefined : await lookUp(hostOf(server), millis);
  const tls = { ...(ca.length > 0 && { ca }), insecureSkipVerify: false };
  const replicas = await lookAnonymously({ server, tls, resolved }, new Deadline(millis));
  return { kubernetes: { server, replicas }, route: known<RouteView>({ lookup: resolved, proxy }), gaps: [] };
}

async function examine(
  { source, resolved }: Prepared,
  login: Promise<Login> | undefined,
  deadline: Deadline,
  keep?: Keep,
): Promise<CollectedKubernetes> {
  const asked = { ...source, resolved, keep, ...(login && { login }) };
  const first = await collectKubernetes(asked, deadline);
  keep?.(first);
  const { server, replicas = [] } = first.kubernetes ?? {};
  const isLate = replicas.every(
    ({ failedAt, error = "" }) =>
      failedAt !== "tcp" && failedAt !== "dns" && failureOf(error).kind === "silent",
  );
  const why = `${server} accepts connections, but responds late`;
  return replicas.length > 0 && isLate && deadline.extend(why) ? collectKubernetes(asked, deadline) : first;
}

async function tryOwn(
  own: Prepared,
  examined: KubeAccess | undefined,
  { isAnotherUsers }: OwnKubeconfig,
): Promise<KubeconfigView> {
  const { access } = own;
  const isOther = access && examined && isOtherCluster(access, examined);
  // Under sudo, another user's credential plugin would run as root.
  const login =
    access && !(isAnotherUsers && (access.exec || access.provider))
      ? logIn(access, new Deadline(2 * REQUEST_MILLIS))
      : undefined;
  return { ...(await tryKubeconfig(own, login, false)), ...(isOther && { isOtherCluster: true }) };
}

async function tryKubeconfig(
  { source, access, problem, resolved }: Prepared,
  loggingIn: Promise<Login> | undefined,
  isAdmin: boolean,
): Promise<KubeconfigView> {
  const elapsed = ownClock.stopwatch();
  const path = source.paths.find((each) => existsSync(each)) ?? source.paths[0]!;
  const view = {
    path,
    ...(isAdmin && { isAdmin }),
    ...(access && { server: access.server, ...validityOf(access) }),
  };
  // A mistake in the doctor's own flags is not a fault of the cluster.
  const isNamed = source.foundBy === "--kubeconfig" || source.context !== "";
  if (problem !== undefined) return isNamed ? view : { ...view, failedAt: "file", error: problem.why };
  const { cert, key } = access!.tls;
  const unusable = cert && key && keyPairProblem(String(cert), String(key));
  if (unusable) return { ...view, failedAt: "file", error: `its client certificate: ${unusable}` };
  const login = await loggingIn;
  if (login === undefined) return view;
  if ("problem" in login) return { ...view, failedAt: "login", error: login.problem.why };
  const connection = new ApiConnection({ ...login, resolved }, new Deadline(REQUEST_MILLIS));
  const answer = await connection.get(DISCOVERY, REQUEST_MILLIS);
  // `ownClock` may not advance while the plugin waits, so the plugin is timed separately.
  const millis = Math.round(Math.max(elapsed(), login.pluginMillis ?? 0));
  const listed = answer.ok && answer.code === 200 ? await connection.get(NAMESPACES, REQUEST_MILLIS) : answer;
  const user = deniedUser(failureIn(listed).error);
  const groups = user === undefined ? undefined : await groupsOf(connection);
  connection.close();
  // A copy of admin.conf must pass the same test as the original. Other users need not list namespaces.
  const failure = failureIn(isAdmin || groups?.includes(ADMIN_GROUP) ? listed : answer);
  return known<KubeconfigView>({
    ...view,
    millis,
    ...failure,
    user,
    groups,
    tokenExpiry: expiryOf(login.token),
  });
}

async function groupsOf(connection: ApiConnection): Promise<string[] | undefined> {
  const answer = await connection.dryRun(WHO_AM_I, "timeout=5s", {}, REQUEST_MILLIS);
  if (!answer.ok || answer.code >= 300) return undefined;
  const groups = asList(fieldsIn(answer.body), "status", "userInfo", "groups").map(String);
  return groups.filter((group) => group !== "system:authenticated");
}

/** A server error or a timeout is not a fault of the kubeconfig. */
function failureIn(answer: ApiAnswer): Pick<KubeconfigView, "failedAt" | "error"> {
  if (!answer.ok)
    return answer.failedAt === "http" && failureOf(answer.error).kind === "silent"
      ? {}
      : { failedAt: answer.failedAt === "http" ? "tcp" : answer.failedAt, error: answer.error };
  const error = messageOf(answer.body) || `HTTP ${answer.code}, ${answer.body.trim().slice(0, 100)}`;
  if (answer.code === 429) return /initializing/.test(error) ? {} : { failedAt: "queue", error };
  if (answer.code === 401 || answer.code === 403) return { failedAt: "auth", error };
  // Another kind of server has responded, or the API server has got a request without TLS.
  return answer.code >= 300 && answer.code < 500 ? { failedAt: "tcp", error } : {};
}

function validityOf({ tls }: KubeAccess): Pick<KubeconfigView, "notBefore" | "notAfter"> {
  // The kubeconfig may have no certificate, or the request will report what is wrong with it.
  const certificate = unlessRefused(() => certificateView(tls.cert ?? "", ""));
  return certificate ? { notBefore: certificate.notBefore, notAfter: certificate.notAfter } : {};
}

function proxyOf({ server, proxy }: Pick<KubeAccess, "server" | "proxy">): string {
  return proxy || proxyFor({ host: hostOf(server), port: Number(new URL(server).port || 443) });
}
