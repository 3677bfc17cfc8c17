// Collects data from the Kubernetes API server of a kubeconfig. Changes nothing, ends within the deadline, and
// never throws: each failure becomes a gap with advice, or an unreachable replica.

import type { Environment } from "../../../../../node/programs.ts";
import { objectCounts } from "../../../facts/api-load.ts";
import type { Gap, KubernetesView } from "../../../model/observation.ts";
import type { Deadline } from "../deadline.ts";
import { READINGS_APART_MILLIS } from "../member-pages.ts";
import type { ApiLogin } from "./api-connection.ts";
import { providerToken } from "./auth-provider.ts";
import { sampleFieldManagers, sampleRequestsInFlight } from "./clients.ts";
import { isEks } from "./eks-cluster.ts";
import { runExecPlugin } from "./exec-plugin.ts";
import { type KubeAccess, type KubeSource, readKubeconfig } from "./kubeconfig.ts";
import { lookAnonymously, lookAtReplicas } from "./replicas.ts";
import { readResources } from "./resources.ts";
import { testLists } from "./tested-lists.ts";
import { timeRequests } from "./timed-requests.ts";
import { withCertificates } from "./webhooks.ts";

const HANDSHAKE_MILLIS = 1500;
const PLUGIN_MILLIS = 6000;

/** `pluginMillis` is how long the credential plugin has waited. */
export type Login = (ApiLogin & { readonly pluginMillis?: number }) | { readonly problem: Gap };
export type CollectedKubernetes = { readonly kubernetes?: KubernetesView; readonly gaps: readonly Gap[] };
/** Receives partial results, which are used if the time runs out. */
export type Keep = ((part: CollectedKubernetes) => void) | undefined;

/** Pass `source.login` if it is already known, so that the credential plugin does not run twice. */
export async function collectKubernetes(
  source: KubeSource & Pick<ApiLogin, "resolved"> & { readonly login?: Promise<Login>; readonly keep?: Keep },
  deadline: Deadline,
  readingsApartMillis = READINGS_APART_MILLIS,
): Promise<CollectedKubernetes> {
  const config = await readKubeconfig(source);
  if ("problem" in config) return { gaps: [config.problem] };
  const { access, notes } = config;
  const login = { ...(await (source.login ?? logIn(access, deadline))), resolved: source.resolved };
  const { server, context, kubectl, tls, proxy } = access;
  if ("problem" in login) {
    const views = await lookAnonymously({ server, tls, proxy, resolved: source.resolved }, deadline);
    const replicas = views.map((one) =>
      one.reached ? { ...one, failedAt: "auth", error: login.problem.why } : one,
    );
    return { kubernetes: { server, context, kubectl, replicas }, gaps: [...notes, login.problem] };
  }
  const gaps: Gap[] = [...notes];
  const resourceGaps: Gap[] = [];
  const reading = readResources(login, deadline, resourceGaps, isEks(access));
  const webhooks = reading.then((found) => found.webhooks ?? []);
  const timed = timeRequests(login, deadline, resourceGaps, { spanMillis: readingsApartMillis, webhooks });
  const [replicas, resources, requests, inFlight] = await Promise.all([
    lookAtReplicas(login, deadline, gaps, { apartMillis: readingsApartMillis, timed }),
    reading,
    timed,
    sampleRequestsInFlight(login, deadline, readingsApartMillis),
  ]);
  source.keep?.({ kubernetes: { server, context, kubectl, replicas, ...resources, requests }, gaps });
  // If the API server cannot reach etcd, the lists of this sample would only time out.
  const canList = requests.some(({ verb, failed }) => verb === "LIST" && failed === undefined);
  const clients = [
    ...inFlight.clients,
    ...(canList ? await sampleFieldManagers(login, deadline, replicas) : []),
  ];
  // If the API server is down or refuses the login, further gaps would say nothing new.
  const isOpen = replicas.some(({ reached, failedAt }) => reached && failedAt !== "auth");
  const testedLists = canList ? await testLists(login, replicas) : [];
  const failures = requests.flatMap(({ failure }) => (failure?.text.includes("x509") ? failure.text : []));
  const counted = replicas.flatMap(({ metrics }) => Object.keys(metrics?.last ?? {}));
  failures.push(...counted.filter((series) => /calling_webhook_error|webhook_fail_open/.test(series)));
  const examined = resources.webhooks && {
    webhooks: await withCertificates(resources.webhooks, failures, deadline.left(HANDSHAKE_MILLIS)),
  };
  const objects = objectCounts(replicas.flatMap(({ metrics }) => metrics ?? []));
  return {
    kubernetes: {
      server,
      context,
      kubectl,
      replicas,
      ...(isOpen ? { ...resources, ...examined, ...inFlight, clients, requests } : {}),
      ...(testedLists.length === 0 ? {} : { testedLists }),
      ...(objects.size === 0 ? {} : { objects: Object.fromEntries(objects) }),
    },
    gaps: isOpen ? [...gaps, ...resourceGaps] : gaps,
  };
}

export async function logIn(
  access: KubeAccess,
  deadline: Deadline,
  environment?: Environment,
): Promise<Login> {
  const { server, tls, proxy, token, headers, exec } = access;
  const own = { server, tls, proxy, ...(headers && { headers }), ...(token && { token }) };
  if (access.provider !== undefined) {
    const provided = await providerToken(access, environment);
    return typeof provided === "string" ? { ...own, token: provided } : provided;
  }
  if (exec === undefined) return own;
  // Some time is reserved for the API server, which would otherwise seem to be down.
  const ran = await runExecPlugin(exec, Math.min(deadline.left(PLUGIN_MILLIS), deadline.left() / 2));
  if ("problem" in ran) return ran;
  const { credentials } = ran;
  return {
    ...own,
    pluginMillis: ran.waitedMillis,
    tls: { ...tls, ...credentials.tls },
    ...(credentials.token === undefined ? {} : { token: credentials.token }),
  };
}
