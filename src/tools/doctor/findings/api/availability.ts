// Findings about an API server that is down, is not ready, or fails requests.

import {
  API_SERVER_MANIFEST,
  containerLogStep,
  EXAMINE_ETCD,
  onControlPlane,
} from "../../advice/control-plane-steps.ts";
import { serviceStep } from "../../advice/webhook-steps.ts";
import { evidence, percentText, secondsText } from "../../evidence.ts";
import {
  apiSpan,
  CONSEQUENCE,
  growth,
  highestBy,
  judged,
  kubectl,
  ofApi,
  ofMetrics,
  ofRates,
  type Replicas,
  showApiMetric,
  showReadiness,
} from "../../facts/api-view.ts";
import { cluster } from "../../facts/cluster-facts.ts";
import type { Finding, Occurrence, Step } from "../../finding.ts";
import type { Judgement } from "../../judge.ts";
import type { KubernetesView, Observation } from "../../observation.ts";
import { failedEtcdChecks } from "../../symptoms/api-time.ts";
import { type Measured, threshold } from "../../thresholds.ts";
import { failingHop } from "./route.ts";

const READY = "/readyz?verbose";
const NO_READY = "no /readyz of the Kubernetes API server";
const FAILED_STEPS: Readonly<Record<string, string>> = {
  dns: "its name cannot be resolved",
  tcp: "no connection to it can be made",
  tls: "its certificate is not trusted, or TLS fails",
  http: "it accepts the connection but does not answer",
};
const YOUNG_SECONDS = 600;
const OLD_SECONDS = 3600;
/** Fewer failed requests say nothing about a rate. */
const FAILURES_MIN = 5;
const SERVER_ERRORS = `'^apiserver_request_total.*code="5'`;
const TERMINATIONS = "apiserver_request_terminations_total";

export const apiAvailabilityFindings: readonly Finding[] = [
  {
    id: "api.down",
    title: "The Kubernetes API server cannot be reached",
    symptom: "kubectl says `connection refused`, `i/o timeout` or `x509: …`.",
    cause:
      "The process is down, the load balancer has no healthy target, or its name or certificate is wrong.",
    effect: "Nothing can be changed in the cluster. Running pods keep running.",
    layer: "service",
    explains: ["api-outage"],
    check: judged(ofApi(down)),
  },
  {
    id: "api.etcd-unready",
    title: "The API server does not reach its etcd",
    symptom: "kubectl hangs or says `etcdserver: request timed out`; /readyz says `[-]etcd failed`.",
    cause: "etcd is down or cannot commit, or the network from the API server to etcd is cut.",
    effect: "Nothing can be written, controllers stall, and nodes soon count as lost.",
    layer: "storage",
    explains: ["api-outage", "etcd"],
    check: judged(ofApi(etcdUnready)),
  },
  {
    id: "api.unready",
    title: "The API server is not ready",
    symptom: "Load balancers remove the API server; kubectl works intermittently.",
    cause: "It is starting or shutting down, or one of its post-start hooks cannot finish.",
    effect: "The control plane has less capacity, and none if this is its only API server.",
    layer: "apiserver",
    explains: ["api-outage", "etcd"],
    check: judged(ofApi(unready)),
  },
  {
    id: "api.aggregated",
    title: "An aggregated API is not available",
    symptom: "kubectl prints errors about an API group, and deleted namespaces stay `Terminating`.",
    cause: "The pods behind an APIService are down, metrics-server for example, or were removed without it.",
    effect: "No namespace can be deleted, autoscaling may stop, and discovery is slow.",
    layer: "service",
    explains: ["api-outage"],
    check: judged(ofApi(unavailableServices)),
  },
  {
    id: "api.restarts",
    title: "An API server was restarted",
    symptom: "Connections break at times, and one API server is slow at first.",
    cause: "It ran out of memory, its liveness probe failed, or somebody restarted it.",
    effect: "Its clients connect to the others and list everything again.",
    layer: "service",
    explains: ["api-outage"],
    check: judged(
      ofMetrics<Occurrence>((replicas, observation) => {
        const starts = replicas.flatMap((one) => [
          ...highestBy([one], "process_start_time_seconds", undefined).values(),
        ]);
        if (starts.length === 0) return "the start time of the API server";
        const ages = starts.map((start) => Math.max(0, Date.parse(observation.takenAt) / 1000 - start));
        const [youngest, oldest] = [Math.min(...ages), Math.max(...ages)];
        // If all processes are young, the cluster has just started.
        if (youngest >= YOUNG_SECONDS || oldest < OLD_SECONDS) return undefined;
        const exited = "$(crictl ps -a --state Exited --name kube-apiserver -q | head -1)";
        return {
          severity: "warning",
          summary: `one API server has run for only ${secondsText(youngest)}, and another for ${secondsText(oldest)}`,
          evidence: [
            evidence("youngest process", secondsText(youngest), `over ${secondsText(YOUNG_SECONDS)}`),
          ],
          against: ["an upgrade or a change of flags restarts it as well"],
          fix: [
            onControlPlane(
              "on each control-plane node, see why the last container exited.",
              `crictl inspect ${exited} | grep -E 'exitCode|reason'`,
            ),
          ],
          verify: showApiMetric(observation, "^process_start_time_seconds"),
        };
      }),
    ),
  },
  threshold({
    id: "api.errors",
    title: "The API server responds with errors",
    symptom: "kubectl and controllers report HTTP 500, 503 or 504.",
    cause: "etcd, a webhook or an aggregated API behind it fails, or the API server is overloaded.",
    effect: "Controllers retry, which adds load.",
    ...CONSEQUENCE,
    what: "requests with 5xx",
    measure: worstShare((one) => [
      growth(one, "apiserver_request_total", { code: /^50[0234]/ }),
      growth(one, "apiserver_request_total"),
    ]),
    // At 14.4 %, one hour uses up the errors that an objective of 99 % allows in a month.
    limits: { warning: 0.05, critical: 0.144 },
    unit: percentText,
    summary: (_, share) => `${share} of the requests fail with a server error`,
    fix: (_, observation) => [
      { text: "see which requests fail.", command: showApiMetric(observation, SERVER_ERRORS) },
      { text: "see whether a health check of the API server fails.", command: showReadiness(observation) },
    ],
    verify: (_, observation) => showApiMetric(observation, SERVER_ERRORS),
  }),
  threshold({
    id: "api.terminated",
    title: "The API server terminates requests",
    symptom: "Clients get HTTP 429 or 504, or their connection is closed.",
    cause: "It is overloaded, or etcd or a webhook is too slow.",
    effect: "Clients retry, which adds load.",
    ...CONSEQUENCE,
    what: "terminated requests",
    measure: worstShare((one) => [
      growth(one, TERMINATIONS),
      growth(one, TERMINATIONS) + growth(one, "apiserver_request_total"),
    ]),
    limits: { warning: 0.2 },
    unit: percentText,
    summary: (_, share) => `the API server terminates ${share} of the requests`,
    fix: (_, observation) => [
      { text: "see which requests these are.", command: showApiMetric(observation, TERMINATIONS) },
      { text: "slow their client down, or give the API servers more CPU." },
    ],
    verify: (_, observation) => showApiMetric(observation, TERMINATIONS),
  }),
];

/** The share of failed requests on the replica where it is highest. */
function worstShare(count: (replica: Replicas) => readonly [failed: number, all: number]) {
  return ofRates<Measured>((replicas) => {
    const shares = replicas
      .map((one) => count([one]))
      .map(([failed, all]) => (failed < FAILURES_MIN ? 0 : failed / all));
    return { value: Math.max(...shares), span: apiSpan(replicas) };
  });
}

function down({ server, replicas }: KubernetesView, observation: Observation): Occurrence | undefined {
  const failed = replicas.filter(({ reached }) => !reached);
  if (failed.length === 0) return undefined;
  const { failedAt = "tcp", error = "no reason was given" } = failed[0]!;
  const isTotal = failed.length === replicas.length;
  const count = `${failed.length} of ${replicas.length}`;
  const what = isTotal
    ? `the API server ${server} cannot be reached`
    : `${count} connections to ${server} failed`;
  const etcd = observation.members.some(({ reachable }) => reachable) ? ["etcd responds"] : [];
  const hop = ["tcp", "http"].includes(failedAt) ? failingHop(server, observation.route?.local) : undefined;
  const verify = kubectl(observation, "get --raw /livez");
  if (hop !== undefined)
    return { severity: "critical", ...hop, evidence: [evidence(server, error), ...hop.evidence], verify };
  return {
    severity: "critical",
    summary: `${what}: ${FAILED_STEPS[failedAt] ?? failedAt}`,
    evidence: [evidence("failed connections", count, "0"), evidence(`step that failed: ${failedAt}`, error)],
    against: isTotal ? etcd : ["other connections reached it: one replica behind the load balancer is bad"],
    fix: connectionSteps(failedAt, new URL(server)),
    verify,
  };
}

function connectionSteps(failedAt: string, { hostname, port }: URL): Step[] {
  const address = `${hostname}:${port || 443}`;
  if (failedAt === "dns")
    return [
      {
        text: "resolve the name, and fix DNS or the server in the kubeconfig.",
        command: `getent hosts ${hostname}`,
      },
    ];
  if (failedAt === "tls")
    return [
      {
        text: "check the dates, names and issuer of the certificate that it serves.",
        command: `openssl s_client -connect ${address} </dev/null 2>/dev/null | openssl x509 -noout -dates -issuer -ext subjectAltName`,
      },
      onControlPlane(
        "if it has expired, renew it on each control-plane node, then restart the API server there.",
        "kubeadm certs renew apiserver",
      ),
      {
        text: "if the issuer is another CA, the kubeconfig belongs to another or a rebuilt cluster: get a new one.",
      },
    ];
  return [
    containerLogStep("kube-apiserver"),
    onControlPlane(
      "if it runs, bypass the load balancer; if that works, check the load balancer's targets.",
      "curl -k https://127.0.0.1:6443/livez",
    ),
    { text: `check that no firewall blocks the connection from here to ${address}.` },
  ];
}

function etcdUnready(api: KubernetesView, observation: Observation): Judgement {
  const asked = api.replicas.filter(({ http }) => [200, 500].includes(http[READY]?.code ?? 0)).length;
  if (asked === 0) return NO_READY;
  const failed = failedEtcdChecks(api);
  if (failed.length === 0) return undefined;
  const { up, quorum, leaderless } = cluster(observation);
  const isQuorate = up.length >= quorum && up.length > 0 && !leaderless;
  const count = `${failed.length} of ${asked}`;
  // Concurrent checks are rate-limited and get the previous result, so even one replica can give both.
  const isTotal =
    failed.length === asked ||
    api.requests?.some(({ verb, failure }) => verb === "GET" && failure !== undefined);
  return {
    severity: "critical",
    summary: isTotal
      ? "the API server runs, but says that etcd does not answer it"
      : `${count} connections reached an API server that etcd does not answer`,
    evidence: [
      evidence("/readyz", failed[0]!, "[+]etcd ok"),
      evidence("connections with this response", count, "0"),
    ],
    against: isQuorate
      ? ["etcd has a leader and responds to the doctor: check the network between them"]
      : [],
    fix: [
      containerLogStep("etcd"),
      ...(observation.members.length > 0 ? [] : [EXAMINE_ETCD]),
      onControlPlane(
        "compare the API server's --etcd-servers and certificates with etcd's.",
        `grep -e --etcd- ${API_SERVER_MANIFEST}`,
      ),
    ],
    verify: `${showReadiness(observation)} | grep etcd`,
  };
}

/** The checks of etcd are reported by api.etcd-unready. */
function unready({ replicas }: KubernetesView, observation: Observation): Judgement {
  const pages = replicas.flatMap(({ http }) => http[READY] ?? []);
  if (pages.length === 0) return NO_READY;
  const failed = pages.flatMap(({ code, body }) => {
    if (code < 500) return [];
    const names = [...body.matchAll(/^\[-\](\S+)/gm)].map(([, name]) => name!);
    if (names.length === 0) return `HTTP ${code} without a failed check`;
    return names.filter((name) => !name.startsWith("etcd")).join(", ") || [];
  });
  if (failed.length === 0) return undefined;
  const isProxy = failed[0]!.startsWith("HTTP");
  const proxy = { text: "a load balancer or proxy may have responded: check that it has a healthy target." };
  return {
    severity: isProxy && failed.length === pages.length ? "critical" : "warning",
    summary: `the API server says that it is not ready: ${failed[0]}`,
    evidence: [evidence("failed checks", failed[0]!, "none")],
    against: ["a server that has just started needs up to a minute"],
    fix: [
      ...(isProxy ? [proxy] : []),
      { text: "wait a minute and check again.", command: showReadiness(observation) },
      containerLogStep("kube-apiserver"),
    ],
    verify: kubectl(observation, "get --raw /readyz"),
  };
}

function unavailableServices(
  { apiServices }: KubernetesView,
  observation: Observation,
): Occurrence[] | string {
  if (apiServices === undefined) return "no list of the APIServices";
  return apiServices
    .filter(({ available }) => !available)
    .map(({ name, reason, service }) => ({
      severity: "warning",
      subject: name,
      summary: `the APIService ${name} is not available: ${reason || "no reason is given"}`,
      evidence: [evidence("condition Available", `False, ${reason || "no reason"}`, "True")],
      fix: [
        serviceStep(observation, service),
        {
          text: "only if nobody needs this API any more, remove it.",
          command: kubectl(observation, `delete apiservice ${name}`),
          destructive: true,
          losesData: true,
        },
      ],
      verify: kubectl(observation, `get apiservice ${name}`),
    }));
}
