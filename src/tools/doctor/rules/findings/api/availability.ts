// Findings about an API server that is down, is not ready, or fails requests.

import { sh } from "../../../../../base/shell.ts";
import {
  componentLogStep,
  datastoreStep,
  EXAMINE_NODE,
  serverFlagSteps,
} from "../../../advice/control-plane-steps.ts";
import { eksPathSteps } from "../../../advice/eks-advice.ts";
import { doctorStep } from "../../../advice/member-commands.ts";
import {
  apiSpan,
  growth,
  kubectl,
  ofApi,
  ofRates,
  showApiMetric,
  showReadiness,
} from "../../../facts/api-view.ts";
import { type Judgement, judged } from "../../../facts/judge.ts";
import { faultOf } from "../../../facts/process-facts.ts";
import {
  brokenOwnPath,
  connectionError,
  failedConnections,
  failingOnlyKubeconfig,
  isApiReached,
  localApiServer,
  namedServer,
} from "../../../facts/route-facts.ts";
import { evidence, loggedError, percentText } from "../../../model/evidence.ts";
import type { Finding, Occurrence, Step } from "../../../model/finding.ts";
import type { KubernetesView, Observation } from "../../../model/observation.ts";
import { showCertificate } from "../../errors/network-errors.ts";
import { adviceFor, lookUpError } from "../../errors/table.ts";
import { failedEtcdChecks } from "../../symptoms/api-time.ts";
import { type Measured, threshold } from "../../thresholds.ts";
import { directEvidence } from "./route.ts";

const READY = "/readyz?verbose";
const NO_READY = "no /readyz of the Kubernetes API server";
/** Fewer failed requests are too few to compute an error rate. */
const FAILURES_MIN = 5;
const TERMINATIONS = "apiserver_request_terminations_total";
const PRIVATE_ACCESS = {
  text: "if the cluster's endpoint is private or admits only some addresses, connect through its VPN or VPC.",
};
const SERVER_ERRORS = sh`-e '^apiserver_request_total.*code="5' -e ^${TERMINATIONS}`;

export const apiAvailabilityFindings: readonly Finding[] = [
  {
    id: "api.down",
    title: "The Kubernetes API server cannot be reached",
    symptom: "kubectl says `connection refused`, `i/o timeout` or `x509: …`.",
    cause:
      "The process is down, the load balancer has no healthy target, or its name or certificate is wrong.",
    check: judged(ofApi((api, observation) => [down(api, observation), ...downElsewhere(observation)])),
  },
  {
    id: "api.etcd-unready",
    title: "The API server does not reach its etcd",
    symptom: "kubectl hangs or says `etcdserver: request timed out`; /readyz says `[-]etcd failed`.",
    cause: "etcd is down or cannot commit, or the network from the API server to etcd is cut.",
    check: judged(ofApi(etcdUnready)),
  },
  {
    id: "api.unready",
    title: "The API server is not ready",
    symptom: "Load balancers remove the API server; kubectl works intermittently.",
    cause: "It is starting or shutting down, or one of its post-start hooks cannot finish.",
    check: judged(ofApi(unready)),
  },
  threshold({
    id: "api.errors",
    title: "The API server fails requests",
    symptom: "kubectl and controllers report HTTP 500, 503 or 504, or their requests time out.",
    cause: "etcd, a webhook or an aggregated API behind it fails, or the API server is overloaded.",
    what: "requests that fail or are terminated",
    measure: ofRates<Measured>((replicas) => {
      const shares = replicas.map((one) => {
        const terminated = growth([one], TERMINATIONS);
        const failed = Math.max(terminated, growth([one], "apiserver_request_total", { code: /^50[0234]/ }));
        return failed < FAILURES_MIN
          ? 0
          : failed / Math.max(failed, growth([one], "apiserver_request_total"));
      });
      return { value: Math.max(...shares), span: apiSpan(replicas) };
    }),
    // At 14.4 %, one hour uses up the errors that an objective of 99 % allows in a month.
    limits: { warning: 0.05, critical: 0.144 },
    unit: percentText,
    summary: (_, share) => `${share} of the requests fail with a server error or time out`,
    fix: (_, observation) => [
      { text: "see which requests fail.", command: showApiMetric(observation, SERVER_ERRORS) },
      { text: "see whether a health check of the API server fails.", command: showReadiness(observation) },
    ],
    verify: (_, observation) => showApiMetric(observation, SERVER_ERRORS),
  }),
];

function down({ server }: KubernetesView, observation: Observation): Occurrence | undefined {
  const [failed] = failedConnections(observation);
  if (failed === undefined || observation.route?.lookup?.error || brokenOwnPath(observation))
    return undefined;
  if (failingOnlyKubeconfig(observation)?.failedAt === "file") return undefined;
  const named = namedServer(observation);
  if (isApiReached(observation) && named === undefined) return undefined;
  const error = connectionError(failed)!;
  const { servers = [] } = observation.route ?? {};
  const local = localApiServer(observation);
  const isExplained = local !== undefined && faultOf(observation, local) !== undefined;
  const found = (summary: string, fix: Step[]): Occurrence => ({
    severity: "critical",
    summary,
    evidence: [evidence(server, error), ...servers.map(directEvidence)],
    fix: [...(isExplained ? [] : serverFlagSteps(observation)), ...fix],
    verify: kubectl(observation, sh`get --raw /livez`),
  });
  if (failed.failedAt === "tls")
    return found(`TLS with the API server ${server} fails: ${error}`, certificateSteps(observation, error));
  if (named?.name !== undefined && named.name !== observation.hostname)
    return found(
      `the API server on ${named.name}, the only one that the kubeconfig names, does not respond: ${error}`,
      [doctorStep(named.name)],
    );
  const unready = servers.find(({ state }) => state === "responds")?.unready;
  if (unready !== undefined)
    return found(`${server} has no ready API server behind it: ${unready}`, [
      componentLogStep(observation, "kube-apiserver"),
    ]);
  // Only eks.unreachable knows from AWS whether the endpoint should be reachable from here.
  if (observation.target.kind === "eks" && !failed.reached)
    return found(`no connection to ${server} succeeds: ${error}`, [
      PRIVATE_ACCESS,
      ...eksPathSteps(observation),
    ]);
  return found(`the API server ${server} cannot be reached: ${error}`, [
    EXAMINE_NODE,
    {
      text: `check the load balancer, and that no firewall blocks the connection from here to ${new URL(server).host}.`,
    },
  ]);
}

/** A firewall may block traffic between control-plane nodes, so a timeout counts only if another node responds. */
function downElsewhere(observation: Observation): Occurrence[] {
  const others =
    observation.route?.servers?.filter(({ by, name }) => by === "node" && name !== observation.hostname) ??
    [];
  const isOpen = others.some(({ state }) => state === "responds");
  return others
    .filter(({ state }) => state !== "responds" && (state !== "silent" || isOpen))
    .map((one) => ({
      severity: "warning",
      subject: one.name!,
      summary: `the API server on ${one.name} does not respond: ${one.error}`,
      evidence: [directEvidence(one)],
      fix: [doctorStep(one.name!)],
      verify: sh`curl -k ${one.url}/livez`,
    }));
}

function certificateSteps(observation: Observation, error: string): Step[] {
  const known = lookUpError(error);
  const cause = known && adviceFor(known, observation).cause;
  return [...(cause?.fix ?? [showCertificate({ dialed: new URL(observation.kubernetes!.server).host })])];
}

function etcdUnready(api: KubernetesView, observation: Observation): Judgement {
  const asked = api.replicas.filter(
    ({ http }) => http[READY]?.code === 200 || http[READY]?.code === 500,
  ).length;
  if (asked === 0) return NO_READY;
  const failed = failedEtcdChecks(api);
  if (failed.length === 0) return undefined;
  const count = `${failed.length} of ${asked}`;
  const { datastore } = localApiServer(observation) ?? {};
  const store = datastore === undefined ? "" : ` (${datastore})`;
  // Concurrent checks are rate-limited and get the previous result, so even a single replica can both pass and fail them.
  const isTotal =
    failed.length === asked ||
    api.requests?.some(({ verb, failure }) => verb === "GET" && failure !== undefined);
  return {
    severity: "critical",
    summary: isTotal
      ? `the API server runs, but its datastore${store} does not respond to it`
      : `${count} connections reached an API server to which etcd does not respond`,
    evidence: [
      evidence("/readyz", failed[0]!, "[+]etcd ok"),
      evidence("connections with this response", count, "0"),
      ...loggedError(localApiServer(observation)),
    ],
    fix: [
      ...(observation.members.length > 0 ? [] : [EXAMINE_NODE]),
      datastoreStep(observation),
      componentLogStep(observation, "kube-apiserver"),
    ],
    verify: sh`${[showReadiness(observation)]} | grep etcd`,
  };
}

/** The checks of etcd are reported by api.etcd-unready. */
function unready({ replicas }: KubernetesView, observation: Observation): Judgement {
  const pages = replicas.flatMap(({ http }) => http[READY] ?? []);
  if (pages.length === 0) return NO_READY;
  const failed = pages.flatMap(({ code, body }) => {
    const names = [...(code === 500 ? body : "").matchAll(/^\[-\](\S+)/gm)].map(([, name]) => name!);
    if (code === 500 && names.length === 0) return "HTTP 500 without a failed check";
    return names.filter((name) => !name.startsWith("etcd")).join(", ") || [];
  });
  if (failed.length === 0) return undefined;
  const [reason] = replicas.flatMap(({ reasons = {} }) => Object.entries(reasons));
  return {
    severity: "warning",
    summary: `the API server says that it is not ready: ${reason?.join(": ") ?? failed[0]}`,
    evidence: [evidence("failed checks", failed[0]!, "none"), ...loggedError(localApiServer(observation))],
    fix: [
      { text: "if it has just started, wait a minute and check again.", command: showReadiness(observation) },
      componentLogStep(observation, "kube-apiserver"),
    ],
    verify: kubectl(observation, sh`get --raw /readyz`),
  };
}
