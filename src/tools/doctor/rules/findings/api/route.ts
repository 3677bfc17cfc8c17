// Findings about the hops before the API server's own work: the kubeconfig, the name lookup, the shared address and
// authentication. Each quotes the error of its hop and, if possible, compares it with another path that works.

import { sh } from "../../../../../base/shell.ts";
import {
  apiServerSettings,
  certificateNameStep,
  EXAMINE_NODE,
  isK3s,
  onControlPlane,
  renewalSteps,
  serverFlagSteps,
} from "../../../advice/control-plane-steps.ts";
import { eksPathSteps, OWN_NETWORK } from "../../../advice/eks-advice.ts";
import { doctorStep } from "../../../advice/member-commands.ts";
import { firewallStep } from "../../../advice/network-steps.ts";
import { apiMetrics, kubectl } from "../../../facts/api-view.ts";
import { judged } from "../../../facts/judge.ts";
import { faultOf } from "../../../facts/process-facts.ts";
import {
  brokenOwnPath,
  connectionError,
  deniedUser,
  failedConnections,
  failingOnlyKubeconfig,
  failingOwnKubeconfig,
  hopOfOwn,
  isApiReached,
  localApiServer,
  namedServer,
  readyServers,
  SLOW_LOOKUP_MILLIS,
  slowConnectionMillis,
  slowOwnKubeconfig,
} from "../../../facts/route-facts.ts";
import { hostOf } from "../../../model/addresses.ts";
import { evidence, loggedError, secondsText } from "../../../model/evidence.ts";
import type { Evidence, Finding, Occurrence, Step } from "../../../model/finding.ts";
import type { DirectView, KubeconfigView, Observation, ProcessView } from "../../../model/observation.ts";
import { lostBinding } from "../../errors/denials.ts";
import type { Cause } from "../../errors/row.ts";
import { slowFilters } from "../../symptoms/api-time.ts";
import { faultText, repairSteps } from "../process.ts";

const NO_BALANCER = "its load balancer or virtual IP is down, or the address is outdated or blocked";
/** These errors occur on an established connection, so they rule out a firewall. */
const ACCEPTED = /reset|closed|disconnected|hang up|EOF|HTTP 5/i;
const WRONG_NAME = /valid for|SANs|any names/;
const OWN_CHECK = sh`kubectl get --raw /api`;

export const routeFindings: readonly Finding[] = [
  {
    id: "api.kubeconfig",
    title: "A kubeconfig does not work",
    symptom:
      "kubectl says `Unauthorized`, `x509: …` or `localhost:8080 was refused`, although the cluster is healthy.",
    cause: "The file is missing or broken, or is a copy from before the certificates or the address changed.",
    check: judged((observation) => brokenKubeconfig(observation) ?? otherKubeconfig(observation)),
  },
  {
    id: "api.name-lookup",
    title: "The DNS lookup of the API server fails or is slow",
    symptom: "kubectl says `no such host`, or every command waits the same few seconds and then works.",
    cause: "The name is not in DNS or /etc/hosts, or a name server does not respond.",
    check: judged(nameLookup),
  },
  {
    id: "api.address",
    title: "The address of the API server does not work",
    symptom:
      "kubectl fails or hangs, always or now and then, although an API server responds at its own address.",
    cause: "A load balancer, a virtual IP, a proxy or a firewall on the way is down or misconfigured.",
    check: judged(
      (observation) =>
        ownPath(observation) ??
        deadAddress(observation) ??
        ownAddress(observation) ??
        unreliableAddress(observation),
    ),
  },
  {
    id: "api.authentication",
    title: "Authentication at the API server fails or is slow",
    symptom: "kubectl says `You must be logged in to the server (Unauthorized)`, or every request waits.",
    cause:
      "The certificate or token has expired, the API server trusts another CA, or a webhook for authentication, authorization or auditing does not respond.",
    check: judged((observation) => rejection(observation) ?? slowFilter(observation)),
  },
  {
    id: "api.authorization",
    title: "RBAC denies a user the role that it must have",
    symptom: "kubectl says `Forbidden` for every request, even with admin.conf.",
    cause: "The ClusterRoleBinding of the user's group was deleted or never created.",
    check: judged((observation) => {
      const used = failingOnlyKubeconfig(observation);
      if (used === undefined || deniedUser(used.error) === undefined) return undefined;
      return {
        severity: "critical",
        ...lostBinding(observation, used),
        evidence: [evidence("response", used.error!)],
        verify: kubectl(observation, sh`get nodes`),
      };
    }),
  },
];

function brokenKubeconfig(observation: Observation): Occurrence | undefined {
  const only = failingOnlyKubeconfig(observation);
  if (only?.failedAt === "file" || only?.failedAt === "login") {
    const text =
      only.failedAt === "login"
        ? "run that command by hand, and log in again if it asks."
        : only.error?.includes("EACCES")
          ? "use sudo, or ask for a copy of the file that you may read."
          : `correct ${only.path}, or name another file in KUBECONFIG.`;
    const summary = `${only.path} cannot be used: ${only.error}`;
    return {
      severity: "critical",
      summary,
      evidence: [evidence("kubeconfig", only.path)],
      fix: [{ text }],
      verify: OWN_CHECK,
    };
  }
  const { used } = observation.route ?? {};
  const own = failingOwnKubeconfig(observation);
  if (own !== undefined && hopOfOwn(observation) === "kubeconfig")
    return {
      severity: "critical",
      summary: `a request with ${own.path} fails (${own.error}), and the same request with ${used!.path} works`,
      evidence: [...addresses(own, used!), ...validity(own, observation)],
      fix: WRONG_NAME.test(own.error!)
        ? [certificateNameStep(observation, new URL(own.server!).hostname)]
        : deniedUser(own.error)
          ? lostBinding(observation, own).fix
          : copySteps(own.path, used!),
      verify: OWN_CHECK,
    };
  const slow = slowOwnKubeconfig(observation);
  if (slow === undefined) return undefined;
  return {
    severity: "warning",
    role: { stage: "slowness", delays: ["kubeconfig"] },
    summary: `a request with ${slow.path} takes ${secondsText(slow.millis! / 1000)}, and with ${used!.path} only ${secondsText(used!.millis! / 1000)}`,
    evidence: addresses(slow, used!),
    fix: [
      {
        text: "time its credential plugin, and compare its address and proxy with those of the other file.",
      },
    ],
    verify: sh`time ${[OWN_CHECK]}`,
  };
}

/**
 * Faults of a kubeconfig that the doctor did not use. They are never critical, because the user's request may not use
 * it.
 */
function otherKubeconfig(observation: Observation): Occurrence | undefined {
  const { own, used } = observation.route ?? {};
  if (own === undefined || used === undefined) return undefined;
  const note = (summary: string, fix: Step[], severity: Occurrence["severity"] = "warning"): Occurrence => ({
    severity,
    summary,
    evidence: [evidence("your kubeconfig", own.path || "none"), ...validity(used, observation)],
    fix,
    verify: OWN_CHECK,
  });
  const useAdmin = {
    text: "use this machine's kubeconfig.",
    command: sh`export KUBECONFIG=${used.path}`,
  };
  if (own.path === "")
    return note(
      "your kubectl has no kubeconfig, because neither KUBECONFIG nor ~/.kube/config is set up; it tries localhost:8080",
      [useAdmin],
    );
  if (own.isOtherCluster) {
    const fails = own.error === undefined ? "" : `, and fails: ${own.error}`;
    const examine = {
      text: "or examine that cluster.",
      command: sh`cairn doctor --kubeconfig=${own.path}`,
    };
    return note(
      `${own.path} leads to another cluster, at ${own.server}${fails}`,
      [useAdmin, examine],
      fails ? "warning" : "info",
    );
  }
  if (own.failedAt === "file" && used.failedAt !== undefined)
    return note(`${own.path} cannot be used: ${own.error}`, copySteps(own.path, used));
  // Only root may read the administrator's kubeconfig, so EACCES is not a fault.
  if (used.failedAt === undefined || failingOnlyKubeconfig(observation) || used.error?.includes("EACCES"))
    return undefined;
  return note(
    `a request with ${used.path} fails (${used.error}), although ${own.path} works`,
    deniedUser(used.error) ? [...lostBinding(observation, used).fix] : renewalSteps(observation),
  );
}

function addresses(...files: readonly KubeconfigView[]): Evidence[] {
  return files.map(({ path, server }) => evidence(`server in ${path}`, server ?? "none"));
}

function validity(
  { path, notBefore = "", notAfter, tokenExpiry }: KubeconfigView,
  { takenAt }: Observation,
): Evidence[] {
  if (tokenExpiry !== undefined && tokenExpiry < takenAt)
    return [evidence(`the token in ${path} has expired`, tokenExpiry)];
  if (notAfter !== undefined && notAfter < takenAt)
    return [evidence(`the client certificate in ${path} has expired`, notAfter)];
  return notBefore > takenAt
    ? [evidence(`the client certificate in ${path} is not yet valid; check the clock`, notBefore)]
    : [];
}

function copySteps(path: string, admin: KubeconfigView): Step[] {
  return [
    {
      text: `replace it with a copy of ${admin.path}. The old file is kept, because it may have other clusters or your own login.`,
      command: sh`cp --backup=numbered ${admin.path} ${path} && chown --reference="$(dirname ${path})" ${path}`,
    },
  ];
}

function nameLookup(observation: Observation): Occurrence | undefined {
  const { lookup } = observation.route ?? {};
  if (lookup === undefined || (lookup.error === undefined && lookup.millis < SLOW_LOOKUP_MILLIS))
    return undefined;
  const { name, millis, nameServers, error } = lookup;
  const took = secondsText(millis / 1000);
  const isLate = millis >= SLOW_LOOKUP_MILLIS;
  const first = nameServers[0] ? ` (${nameServers[0]} is asked first)` : "";
  const silent = { text: `repair the silent name server${first}, or remove it from /etc/resolv.conf.` };
  const text = `add ${name} to DNS or to /etc/hosts, or correct the server in the kubeconfig.`;
  const isEks = observation.target.kind === "eks";
  const unknown = isEks ? eksPathSteps(observation) : [...serverFlagSteps(observation), { text }];
  return {
    severity: error === undefined ? "warning" : "critical",
    summary:
      error === undefined
        ? `the DNS lookup of ${name} takes ${took}, before a request is even sent`
        : `the DNS lookup of ${name} fails${isLate ? ` after ${took}` : ""}: ${error}`,
    evidence: [
      evidence("name servers, in order", nameServers.join(", ") || "none"),
      ...(observation.route!.servers?.map(directEvidence) ?? []),
    ],
    fix: [...(isLate || error?.includes("EAI_AGAIN") ? [silent] : []), ...(error ? unknown : [])],
    verify: sh`time getent hosts ${name}`,
  };
}

export function directEvidence({ url, name, by, error, unready }: DirectView): Evidence {
  const where =
    by === "address" ? url : `the API server on ${by === "local" ? "this machine" : name} (${url})`;
  return evidence(where, error ?? (unready === undefined ? "responds" : `is not ready: ${unready}`));
}

/** No connection leaves this machine, or passes its proxy. */
function ownPath(observation: Observation): Occurrence | undefined {
  const hop = brokenOwnPath(observation);
  const { kubernetes, route } = observation;
  const isDirectOpen =
    namedServer(observation)?.state === "responds" ||
    readyServers(observation).some(({ by }) => by === "address");
  const isProxy =
    hop === "proxy" || (route?.proxy !== undefined && isDirectOpen && !isApiReached(observation));
  // If an API server responds at another address, deadAddress says more.
  if (!isProxy && (hop !== "route" || readyServers(observation).length > 0)) return undefined;
  const { hostname } = new URL(kubernetes!.server);
  const error = connectionError(failedConnections(observation)[0]!);
  if (!isProxy)
    return noConnection(observation, `this machine has no route to ${hostname} (${error})`, [
      { text: "connect this machine to the network, or to the cluster's VPN.", command: sh`ip route` },
    ]);
  const bypass = {
    text: "if the cluster needs no proxy, bypass it for this address, or remove proxy-url from the kubeconfig.",
    command: sh`export NO_PROXY="$NO_PROXY,${hostname}"`,
  };
  const repair = {
    text: "check that the proxy or tunnel runs, accepts your login, and reaches the API server.",
  };
  const direct = isDirectOpen ? ", and the API server responds without it" : "";
  const summary = `requests through the proxy ${route!.proxy} fail (${error})${direct}`;
  return noConnection(observation, summary, isDirectOpen ? [bypass] : [repair, bypass]);
}

function noConnection(observation: Observation, summary: string, fix: Step[]): Occurrence {
  return {
    severity: "critical",
    summary,
    evidence: addressEvidence(observation),
    fix: [...serverFlagSteps(observation), ...fix],
    verify: kubectl(observation, sh`get --raw /readyz`),
  };
}

/** Every API server's certificate has the name `kubernetes`, but not always its machine's address. */
function otherServerStep(url: string, observation?: Observation): Step {
  const words = sh`--server=${url} --tls-server-name=kubernetes get nodes`;
  const command = observation ? kubectl(observation, words) : sh`kubectl ${[words]}`;
  return { text: "send the requests to an API server that responds.", command };
}

/** No connection works, although an API server is ready. */
function deadAddress(observation: Observation): Occurrence | undefined {
  const { kubernetes } = observation;
  const [failed] = failedConnections(observation);
  const [ready] = readyServers(observation);
  const named = namedServer(observation);
  if (failed === undefined || ready === undefined || isApiReached(observation)) return undefined;
  if (failed.failedAt === "dns" || failed.failedAt === "tls") return undefined;
  // A server that responds now has started since the connections failed.
  if (named?.state === "responds") return undefined;
  const { host, hostname } = new URL(kubernetes!.server);
  const error = connectionError(failed)!;
  const meanwhile = otherServerStep(ready.url, observation);
  if (named?.by === "local" && ready.by === "local")
    return noConnection(
      observation,
      `connections to ${host} fail (${error}), although the same API server responds at ${ready.url}`,
      [firewallStep(host), { text: `give this machine the address ${hostname} again, if it has lost it.` }],
    );
  if (named !== undefined) {
    const machine = named.name ?? "this machine";
    const others = [...new Set(readyServers(observation).map(({ name = "this machine" }) => name))];
    const responds =
      others.length === 1 ? `the one on ${others[0]} responds` : `those on ${others.join(" and ")} respond`;
    const summary = `the kubeconfig names only the API server on ${machine}, which does not respond, but ${responds}`;
    const fix = [meanwhile, ...(named.name === undefined ? [] : [doctorStep(named.name)])];
    // A report that begins with the node's own fault shows only this title.
    const title = `Another API server responds: use --server=${ready.url}`;
    return { ...noConnection(observation, summary, fix), title };
  }
  const direct = new URL(ready.url);
  const samePort = { text: `use the same port in ${apiServerSettings(observation)} and in the kubeconfigs.` };
  const { summary, fix } =
    direct.hostname === hostname && balancers(observation).length === 0
      ? { summary: `it listens on port ${direct.port} (--secure-port)`, fix: [samePort] }
      : balancerCause(observation, host, error);
  return noConnection(
    observation,
    `the address ${host} leads to no API server (${error}), although the one at ${ready.url} responds: ${summary}`,
    [...fix, meanwhile],
  );
}

/** The administrator's kubeconfig of k3s bypasses the load balancer that the user's kubeconfig names. */
function ownAddress(observation: Observation): Occurrence | undefined {
  if (hopOfOwn(observation) !== "address") return undefined;
  const { own, used } = observation.route!;
  const { host } = new URL(own!.server!);
  const machines = Object.entries(observation.kubernetes?.controlPlane ?? {});
  const node = machines.find(([, address]) => address === hostOf(host))?.[0];
  const { summary, fix } =
    node === undefined
      ? balancerCause(observation, host, own!.error!)
      : {
          summary: `it is the address of ${node} alone`,
          fix: [otherServerStep(used!.server!), doctorStep(node)],
        };
  return {
    severity: "critical",
    summary: `the address ${host} in ${own!.path} leads to no API server (${own!.error}), although ${used!.server} responds: ${summary}`,
    evidence: [...addresses(own!, used!), ...balancers(observation).flatMap(loggedError)],
    fix,
    verify: OWN_CHECK,
  };
}

function balancers({ processes = [] }: Observation): ProcessView[] {
  return processes.filter(({ role }) => role === "balancer");
}

function balancerCause(observation: Observation, host: string, error: string): Cause {
  for (const one of balancers(observation)) {
    const fault = faultOf(observation, one);
    if (fault) return { summary: faultText(one, fault), fix: repairSteps(observation, one, fault) };
  }
  const proxy = balancers(observation).find(({ name }) => name === "haproxy" || name === "nginx");
  if (!ACCEPTED.test(error)) {
    const text = `make the load balancer or virtual IP listen at ${host}${proxy ? ` (${proxy.settings})` : ""}, or correct that address in the kubeconfig.`;
    return { summary: NO_BALANCER, fix: [firewallStep(host), { text }] };
  }
  const text = `correct the API servers' addresses, ports and health check in ${proxy?.settings ?? `the load balancer at ${host}`}.`;
  const reload = { text: "let it read that file.", command: sh`systemctl reload ${proxy?.name}` };
  const fix = proxy?.unit ? [{ text }, reload] : [{ text }];
  return { summary: "its load balancer accepts connections, but does not pass them on", fix };
}

/** Some connections fail or are slow. */
function unreliableAddress(observation: Observation): Occurrence | undefined {
  const { kubernetes, route } = observation;
  if (kubernetes === undefined || !isApiReached(observation)) return undefined;
  const host = kubernetes.server.replace(/^https?:\/\//, "");
  const failed = failedConnections(observation);
  const slow = slowConnectionMillis(observation);
  const dead = route?.servers?.filter(({ state, by }) => state !== "responds" && by !== "member") ?? [];
  const silent = dead.find(({ by, state }) => by === "address" && state === "silent");
  const what =
    failed.length > 0 && namedServer(observation) === undefined
      ? `${failed.length} of ${kubernetes.replicas.length} connections to ${host} fail (${connectionError(failed[0]!)})`
      : slow !== undefined
        ? `a connection to ${host} takes up to ${secondsText(slow / 1000)}`
        : silent && `one of the addresses of ${host} does not respond`;
  if (what === undefined) return undefined;
  const names = dead.map(({ url, name }) => name ?? url).join(" and ");
  const text = `remove ${names || "the dead target"} from the load balancer or from DNS, and let the load balancer check /readyz.`;
  return {
    severity: failed.length > 0 ? "critical" : "warning",
    summary: `${what}: ${names ? `requests are still sent to ${names}` : "a target of its load balancer is down, or packets are lost"}`,
    evidence: addressEvidence(observation),
    // AWS runs the load balancer of EKS.
    fix: [observation.target.kind === "eks" ? OWN_NETWORK : { text }, EXAMINE_NODE],
    verify: sh`for i in 1 2 3 4 5 6; do ${[kubectl(observation, sh`get --raw /readyz`)]}; done`,
  };
}

function addressEvidence(observation: Observation): Evidence[] {
  const { kubernetes, route } = observation;
  const { lookup, servers = [] } = route ?? {};
  const resolved = lookup?.addresses.map(({ address }) => address).join(", ");
  const times = kubernetes!.replicas.map((one) =>
    connectionError(one) === undefined ? "connected" : "failed",
  );
  return [
    evidence(`connections to ${kubernetes!.server}`, times.join(", ")),
    ...(lookup ? [evidence(`${lookup.name} resolves to`, resolved || "nothing")] : []),
    ...servers
      .filter((one) => one.by !== "local" || one === servers[0] || one.state !== servers[0]!.state)
      .map(directEvidence),
    ...balancers(observation).flatMap(loggedError),
  ];
}

function rejection(observation: Observation): Occurrence | undefined {
  const used = failingOnlyKubeconfig(observation);
  if (used?.failedAt !== "auth" || deniedUser(used.error) !== undefined) return undefined;
  const logged = localApiServer(observation)?.lastError?.text;
  const reason = logged?.includes("authenticat") ? logged : undefined;
  const dates = validity(used, observation);
  const why = reason ?? dates[0]?.what;
  const text = used.isAdmin
    ? `set --client-ca-file in ${apiServerSettings(observation)} to the cluster's CA, usually /etc/kubernetes/pki/ca.crt. If it names that CA, replace ${used.path}: \`kubeadm certs renew admin.conf\`.`
    : observation.target.kind === "eks"
      ? "log in to AWS again. If `aws sts get-caller-identity` works, ask the cluster's administrator for an access entry for that identity."
      : "log in again, or get a new kubeconfig from the cluster's administrator.";
  const fix =
    used.isAdmin && (dates.length > 0 || isK3s(observation)) ? renewalSteps(observation) : [{ text }];
  return {
    severity: "critical",
    summary: `the API server rejects the credentials in ${used.path} (${used.error})${why === undefined ? "" : `: ${why}`}`,
    evidence: [evidence("response", used.error!), ...dates],
    fix,
    verify: kubectl(observation, sh`get --raw /api`),
  };
}

function slowFilter(observation: Observation): Occurrence | undefined {
  const [filter] = slowFilters(apiMetrics(observation));
  if (filter === undefined) return undefined;
  return {
    severity: "warning",
    summary: `each request waits ${secondsText(filter.seconds)} for ${filter.subject}, which usually means a webhook for it that is slow or down`,
    evidence: [
      evidence(`mean time in the request filter ${filter.subject}`, secondsText(filter.seconds), "a few ms"),
    ],
    fix: [
      onControlPlane(
        "repair the server that its configuration names.",
        sh`grep -E '(${filter.subject}|oidc)-' ${apiServerSettings(observation)}`,
      ),
      {
        text: "only if it cannot be repaired, remove that setting.",
        caution: "The logins, access rules or audit records that this server provides then end.",
      },
    ],
    verify: sh`time ${[kubectl(observation, sh`get --raw /api`)]}`,
  };
}
