// Findings that explain the parts of a slow request to the API server: its queue, admission webhooks, its own work and
// etcd.

import { type Shell, sh } from "../../../../../base/shell.ts";
import { showRequestsInFlight } from "../../../advice/client-steps.ts";
import { EXAMINE_NODE, onControlPlane } from "../../../advice/control-plane-steps.ts";
import { ignoreSteps, pauseSteps, serviceStep } from "../../../advice/webhook-steps.ts";
import {
  apiMetrics,
  apiSpan,
  growth,
  growthBy,
  highestBy,
  kubectl,
  ofApi,
  ofRates,
  perSecondText,
  type Replicas,
  secondsOf,
  showApiMetric,
  timeWrite,
  worstQuantile,
} from "../../../facts/api-view.ts";
import { grade, judged } from "../../../facts/judge.ts";
import { countIn, highestOf } from "../../../facts/observed.ts";
import { hopOfOwn } from "../../../facts/route-facts.ts";
import { evidence, percentText, secondsText } from "../../../model/evidence.ts";
import type { Finding, Occurrence, Step } from "../../../model/finding.ts";
import type { Observation, WebhookView } from "../../../model/observation.ts";
import { totalSeconds } from "../../../model/symptom.ts";
import { webhookCause } from "../../errors/failed-calls.ts";
import {
  apiTroubles,
  failedEtcdChecks,
  REQUEST_TIME,
  SLOW_SECONDS,
  STORAGE_TIME,
  webhookCalls,
} from "../../symptoms/api-time.ts";
import { threshold } from "../../thresholds.ts";

/** Kubernetes' objectives for the 99th percentile, in seconds. */
const OBJECTIVES = { GET: 1, POST: 1, PUT: 1, PATCH: 1, APPLY: 1, DELETE: 1, LIST: 30 };
/** A part counts as the cause of a slow request if it takes at least this share of the time. */
const CAUSE_SHARE = 0.5;
/** The share is lower for a webhook, because several webhooks can each take a part of the time. */
const WEBHOOK_SHARE = 0.2;
/** A webhook's first call includes a TLS handshake, and may be slow by chance. */
const CALLS_MIN = 3;
/** The default timeout of a webhook is 10 s. */
const WEBHOOK_LIMITS = { warning: 0.001, critical: 9.9 };
const REJECTED = "apiserver_flowcontrol_rejected_requests_total";
/** If these requests are rejected, nodes and controllers lose their Leases. */
const VITAL_LEVELS = /^(leader-election|node-high|system)$/;

export const apiLatencyFindings: readonly Finding[] = [
  {
    id: "api.webhook-dead",
    title: "Calls of an admission webhook fail",
    symptom: "Creates and updates fail with `failed calling webhook`, or take as long as its timeout.",
    cause: "No pod runs behind its service, the network to it is cut, or its certificate is not valid.",
    check: judged(
      ofApi(
        ({ webhooks }, observation) =>
          webhooks?.map((one) => deadWebhook(observation, one)) ?? "no list of the admission webhooks",
      ),
    ),
  },
  {
    id: "api.webhook-slow",
    title: "An admission webhook is slow",
    symptom: "Creates and updates are slow, and reads are fast.",
    cause: "The webhook's pods are overloaded, are far away, or wait for another service.",
    check: judged((observation) => {
      const slow = [...webhookDelays(observation)].map(([name, seconds]) =>
        slowWebhook(observation, name, seconds),
      );
      return slow.length > 0 ? slow : ofRates(() => undefined)(observation);
    }),
  },
  {
    id: "api.storage-slow",
    title: "The API server is slow because etcd is slow",
    symptom: "kubectl and controllers are slow.",
    cause: "etcd takes most of the time of a request, because of its disk, its load, or the network to it.",
    check: slowPart("etcd", "etcd", ({ members }) => [
      members.some(({ reachable }) => reachable)
        ? { text: "fix what the doctor reports about etcd's disk, load and network." }
        : EXAMINE_NODE,
    ]),
  },
  {
    id: "api.slow",
    title: "The API server is slow, but etcd is not",
    symptom: "kubectl and controllers are slow, while etcd responds quickly.",
    cause: "Too many requests, large lists, too little CPU for the API server, or a slow network to it.",
    check: slowPart("apiserver", "its own work or the network to it", (observation) => [
      inFlightStep(observation),
      onControlPlane(
        "if no client stands out, check the API server's CPU and memory, and give it more.",
        sh`top -b -n 1 | head -15`,
      ),
    ]),
  },
  withOwnRejection(
    threshold({
      id: "api.rejecting",
      title: "The API server rejects requests",
      symptom: "Clients get HTTP 429, `Too many requests`.",
      cause: "Usually one client sends too much: a controller in a loop, or one that lists without a cache.",
      what: "rejected requests",
      measure: ofRates((replicas) =>
        [...growthBy(replicas, REJECTED, "priority_level")].map(([level, count]) => {
          const [schema = "unknown"] = growthBy(replicas, REJECTED, "flow_schema", {
            priority_level: level,
          }).keys();
          return {
            value: count / secondsOf(replicas),
            subject: `priority level ${level}`,
            schema,
            span: apiSpan(replicas),
            evidence: [evidence("flow schema of most of them", schema)],
            ...(VITAL_LEVELS.test(level) ? { limits: { critical: 0.01 } } : {}),
          };
        }),
      ),
      limits: { warning: 0.01 },
      unit: perSecondText,
      summary: ({ subject }, rate) => `requests of the ${subject} are rejected, ${rate}`,
      fix: ({ schema }, observation) => [
        inFlightStep(observation),
        {
          text: "fix or stop that client; if it must go on, give it a separate flow schema and priority level.",
          command: kubectl(observation, sh`get flowschema ${schema} -o yaml`),
        },
      ],
      verify: (_, observation) => showApiMetric(observation, sh`${REJECTED}`),
    }),
  ),
];

function inFlightStep(observation: Observation): Step {
  const text = "see which users have the most requests in flight.";
  return { text, command: showRequestsInFlight(observation) };
}

/** The user's own request may have been rejected before the first reading of the metrics. */
function withOwnRejection(finding: Finding): Finding {
  const check: Finding["check"] = (observation) => {
    const verdict = finding.check(observation);
    if (hopOfOwn(observation) !== "queue") return verdict;
    const { path, error } = observation.route!.own!;
    const [[level] = []] = highestBy(apiMetrics(observation), REJECTED, "priority_level");
    const own: Occurrence = {
      severity: "critical",
      summary: `the API server's queue rejects a request with ${path} (${error}), but not the administrator's`,
      evidence: [evidence("priority level with the most rejections", level ?? "unknown")],
      fix: [
        {
          text: `raise nominalConcurrencyShares of ${level ? `the priority level ${level}` : "your user's priority level"} with \`kubectl edit prioritylevelconfiguration\`, or stop the client that fills it. This shows the clients.`,
          command: showRequestsInFlight(observation),
        },
      ],
      verify: sh`kubectl get --raw /api`,
    };
    return { occurrences: [own] };
  };
  return { ...finding, check };
}

/** The seconds for which each slow webhook holds a write. */
function webhookDelays(observation: Observation): Map<string, number> {
  const calls = webhookCalls(apiMetrics(observation))
    .filter(({ count, mean }) => mean >= (count >= CALLS_MIN ? SLOW_SECONDS : CALLS_MIN * SLOW_SECONDS))
    .map(({ name, mean }) => [name, mean] as const);
  const felt = apiTroubles(observation).flatMap(({ portions }) =>
    portions.flatMap(({ part, subject, seconds }) =>
      part === "admission" && subject !== undefined && seconds >= WEBHOOK_SHARE * totalSeconds(portions)
        ? [[subject, seconds] as const]
        : [],
    ),
  );
  return new Map([...calls, ...felt].sort(([, a], [, b]) => a - b));
}

function deadWebhook(observation: Observation, webhook: WebhookView): Occurrence | undefined {
  const { name, failurePolicy, catchAll, hasEndpoints, service, certificate } = webhook;
  const replicas = apiMetrics(observation);
  const failed =
    growth(replicas, "apiserver_admission_webhook_rejection_count", {
      name,
      error_type: "calling_webhook_error",
    }) + growth(replicas, "apiserver_admission_webhook_fail_open_count", { name });
  const errors = observation.kubernetes?.requests?.flatMap(({ failure }) => failure?.text ?? []);
  const error = errors?.find((text) => text.includes(`failed calling webhook "${name}"`));
  if (hasEndpoints !== false && failed === 0 && error === undefined) return undefined;
  const delay = countIn(webhookDelays(observation), name);
  const isStrict = failurePolicy !== "Ignore";
  const isWide = catchAll || error !== undefined || failed / secondsOf(replicas) > 1;
  const passes = delay === 0 ? "pass without it" : `wait ${secondsText(delay)} for it before they pass`;
  const cause = webhookCause({ name, error }, observation);
  const what = cause?.summary ?? `calls of the webhook ${name} fail`;
  return {
    severity: isStrict ? (isWide ? "critical" : "warning") : (grade(delay, WEBHOOK_LIMITS) ?? "info"),
    subject: name,
    summary: `${what}, and writes ${isStrict ? "are rejected" : passes}`,
    evidence: [
      ...(hasEndpoints === false ? [evidence(`ready endpoints of ${service}`, "0", "at least 1")] : []),
      ...(failed > 0 ? [evidence("failed calls", String(failed), "0", apiSpan(replicas))] : []),
      ...(error === undefined ? [] : [evidence("error of a dry-run write", error)]),
      ...(certificate?.isTrusted === false
        ? [
            evidence("issuer of its certificate", certificate.issuer),
            evidence("its caBundle", certificate.bundle),
          ]
        : []),
      evidence("failurePolicy", `${failurePolicy}${catchAll ? ", for all resources" : ""}`),
    ],
    against:
      isStrict && failed === 0 && error === undefined ? ["no write was rejected while the doctor ran"] : [],
    fix: [
      ...(cause?.fix ?? [serviceStep(observation, service), ...ignoreSteps(observation, webhook)]),
      ...(delay > 0 ? pauseSteps(observation, webhook, true) : []),
    ],
    verify: webhookCheck(observation, webhook),
  };
}

/** A write of a ConfigMap proves nothing about a webhook that does not match it. */
function webhookCheck(observation: Observation, webhook: WebhookView | undefined): Shell {
  if (webhook?.catchAll || webhook?.matches?.includes("configmaps")) return timeWrite(observation);
  return sh`cairn doctor   # and repeat the write that has failed or was slow`;
}

function slowWebhook(observation: Observation, name: string, seconds: number): Occurrence | undefined {
  const webhook = observation.kubernetes?.webhooks?.find((one) => one.name === name);
  if (webhook !== undefined && deadWebhook(observation, webhook) !== undefined) return undefined;
  return {
    severity: grade(seconds, WEBHOOK_LIMITS)!,
    subject: name,
    summary: `the webhook ${name} takes ${secondsText(seconds)} for each write`,
    evidence: [evidence("mean duration of its calls", secondsText(seconds), "well below 1 s")],
    fix: [serviceStep(observation, webhook?.service), ...pauseSteps(observation, webhook, false)],
    verify: webhookCheck(observation, webhook),
  };
}

type Slow = {
  readonly what: string;
  readonly seconds: number;
  readonly etcd: number;
  readonly apiserver: number;
};

function slowPart(
  part: "etcd" | "apiserver",
  name: string,
  fix: (observation: Observation) => Step[],
): Finding["check"] {
  return judged((observation) => {
    const troubles = apiTroubles(observation);
    // An etcd that does not respond at all is not slow, and api.etcd-unready reports it.
    const hasFailed = troubles.some(({ kind }) => kind === "failed");
    if (hasFailed && failedEtcdChecks(observation.kubernetes!).length > 0) return [];
    const felt = troubles.flatMap(({ summary, portions, isRefusal }): Slow[] => {
      const seconds = totalSeconds(portions);
      const etcd = totalSeconds(portions, "etcd") / seconds;
      const apiserver = totalSeconds(portions, "apiserver") / seconds;
      // If the request has failed, the API server's error says more than the time that it took.
      if (seconds === 0 || (part === "apiserver" && isRefusal)) return [];
      return [{ what: summary, seconds, etcd, apiserver }];
    });
    const slow = (felt.length > 0 ? felt : missedObjectives(apiMetrics(observation))).find(
      (one) => one[part] > CAUSE_SHARE,
    );
    // A list can wait for a slow etcd in ways that the metrics count as the API server's own time.
    const isEtcdSlow = part === "apiserver" && felt.some(({ etcd }) => etcd > CAUSE_SHARE);
    if (slow === undefined || isEtcdSlow) return ofRates(() => undefined)(observation);
    const share = percentText(slow[part]);
    return {
      severity: part === "etcd" && slow.seconds > 10 * SLOW_SECONDS ? "critical" : "warning",
      summary: `${slow.what}, and ${name} is ${share} of it`,
      evidence: [
        evidence("duration", secondsText(slow.seconds)),
        evidence(`share of ${name}`, share, `below ${percentText(CAUSE_SHARE)}`),
      ],
      fix: fix(observation),
      verify: timeWrite(observation),
    };
  });
}

/** Finds the verbs whose 99th percentile misses its objective, which the medians do not show. The worst verb is first. */
function missedObjectives(replicas: Replicas): Slow[] {
  const storage = worstQuantile(replicas, STORAGE_TIME, 0.99);
  // If few requests are slow, quantiles hide that these waited for etcd, but the sums of the times show it.
  const bySums = growth(replicas, `${STORAGE_TIME}_sum`) / (growth(replicas, `${REQUEST_TIME}_sum`) || 1);
  return Object.entries(OBJECTIVES)
    .flatMap(([verb, limit]) => {
      const seconds = worstQuantile(replicas, REQUEST_TIME, 0.99, { verb });
      return seconds !== undefined && seconds > limit ? [{ verb, limit, seconds }] : [];
    })
    .sort((a, b) => b.seconds / b.limit - a.seconds / a.limit)
    .slice(0, 1)
    .map(({ verb, seconds }) => {
      const etcd = Math.min(1, highestOf(storage && storage / seconds, bySums));
      return {
        what: `${verb} requests take up to ${secondsText(seconds)}`,
        seconds,
        etcd,
        apiserver: 1 - etcd,
      };
    });
}
