// Findings about the hops before the API server: the user's kubeconfig, the name lookup, and the shared address. Each
// rests on a second way to the same API server that works, or quotes the failing process.
import { shellQuote } from "../../../../base/shell-quote.ts";
import { API_SERVER_MANIFEST } from "../../advice/control-plane-steps.ts";
import { evidence, secondsText } from "../../evidence.ts";
import type { Finding, Occurrence } from "../../finding.ts";
import { judged } from "../../judge.ts";
import type { Observation, RouteView } from "../../observation.ts";

/** The resolver waits at least this long for a name server before it asks the next. */
const LOOKUP_MILLIS_MAX = 1000;

export const routeFindings: readonly Finding[] = [
  {
    id: "api.kubeconfig",
    title: "Your kubeconfig does not work",
    symptom:
      "kubectl says `You must be logged in to the server (Unauthorized)`, although the cluster is well.",
    cause: "It is a copy from before the certificates were renewed, or before the address changed.",
    effect: "Your kubectl fails. The cluster is not affected.",
    check: judged(ownKubeconfig),
  },
  {
    id: "api.name-lookup",
    title: "The DNS lookup of the API server is slow",
    symptom: "Every kubectl command waits the same few seconds, and then works.",
    cause: "A name server does not respond, so the resolver times out before it asks the next one.",
    effect: "Every new connection from this machine is delayed.",
    check: judged(({ route }) => {
      if (route?.lookup === undefined || route.lookup.millis < LOOKUP_MILLIS_MAX) return undefined;
      const { name, millis, nameServers } = route.lookup;
      return {
        severity: "warning",
        summary: `the DNS lookup of ${name} takes ${secondsText(millis / 1000)}, before a request is even sent`,
        evidence: [evidence("name servers, in order", nameServers.join(", ") || "none")],
        fix: [{ text: "repair the name server that does not respond, or remove it from /etc/resolv.conf." }],
        verify: `getent hosts ${shellQuote(name)}   # responds at once`,
      };
    }),
  },
];

function ownKubeconfig({ route, takenAt }: Observation): Occurrence | undefined {
  if (route?.kubeconfig?.error === undefined) return undefined;
  const { path, adminPath, error, notAfter } = route.kubeconfig;
  const expiry =
    notAfter !== undefined && notAfter < takenAt
      ? [evidence("its client certificate expired", notAfter)]
      : [];
  return {
    severity: "critical",
    summary: `a request with ${path} fails (${error}), and the same request with ${adminPath} works`,
    evidence: [evidence(path, error), ...expiry],
    fix: [
      { text: `give kubectl --kubeconfig=${shellQuote(adminPath)}.` },
      {
        text: `copy its address and certificates into ${path}, or the whole file if you use no other cluster.`,
      },
    ],
    verify: "kubectl get --raw /api",
  };
}

/** Says which hop fails, for an API server that cannot be reached at `server`. Undefined if that is not known. */
export function failingHop(
  server: string,
  local: RouteView["local"],
): Pick<Occurrence, "summary" | "evidence" | "fix"> | undefined {
  if (local === undefined) return undefined;
  const { url, state, exit } = local;
  if (state === "responds" && url !== server) {
    const { host } = new URL(server);
    return {
      summary: `the address ${host} leads to no API server, although the one on this machine responds: its load balancer or virtual IP is down`,
      evidence: [evidence(url, "responds")],
      fix: [
        { text: `repair what provides ${host}: the load balancer and its targets, kube-vip or keepalived.` },
        { text: `until then, give kubectl --server=${url}.` },
      ],
    };
  }
  if (exit === undefined) return undefined;
  return {
    summary: `the API server on this machine has exited: ${exit}`,
    evidence: [evidence(url, "connection refused")],
    fix: [
      {
        text: `correct what that error names. Its flags and volumes are in ${API_SERVER_MANIFEST}, and the kubelet restarts it.`,
      },
    ],
  };
}
