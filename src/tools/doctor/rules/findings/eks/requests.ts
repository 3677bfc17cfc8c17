// Findings about the requests to an EKS cluster's API server, from CloudWatch's metrics and the audit log.

import { countOf } from "../../../../../base/count-of.ts";
import { type Shell, sh } from "../../../../../base/shell.ts";
import { parseTargetVersion } from "../../../../../core/cluster/versions.ts";
import { showRequestsInFlight } from "../../../advice/client-steps.ts";
import { waitStep, withSupportCase } from "../../../advice/eks-advice.ts";
import { kubectl, showApiMetric, showReadiness, sum, timeWrite } from "../../../facts/api-view.ts";
import {
  aws,
  awsEks,
  CLOUDWATCH_LAG_MINUTES,
  daysUntil,
  type EksMetrics,
  type EksSeries,
  eksAnswers,
  failedShare,
  judgeEks,
  ofEks,
  recent,
  tierLimits,
} from "../../../facts/eks-facts.ts";
import type { Judgement } from "../../../facts/judge.ts";
import { exceeds } from "../../../facts/observed.ts";
import { evidence, percentText, secondsText } from "../../../model/evidence.ts";
import type { Finding } from "../../../model/finding.ts";
import type { Observation } from "../../../model/observation.ts";
import { WEBHOOK_TIME } from "../../symptoms/api-time.ts";
import { threshold } from "../../thresholds.ts";

const MINUTES = 5;
const SPAN = `over ${MINUTES} minutes`;
const LONG_MINUTES = 15;
const LONG_SPAN = `over ${LONG_MINUTES} minutes`;
const NO_REQUESTS = "the metric of requests is missing from CloudWatch";
/** Kubernetes' objectives for the 99th percentile, in seconds. */
const OBJECTIVES = { GET: 1, LIST: 30, POST: 1, PUT: 1, PATCH: 1, DELETE: 1 };
const SEATS = sh`apiserver_flowcontrol_current_executing_seats`;
const THROTTLED = "apiserver_flowcontrol_rejected_requests_total";
/** Kubernetes 1.28 is the first version that sends these metrics. */
const METRICS_MINOR_MIN = 28;
const STEADY_METRICS = [
  "apiserver_request_total",
  "apiserver_storage_size_bytes",
  "etcd_mvcc_db_total_size_in_bytes",
];
const CLIENTS_SHOWN = 3;

export const eksRequestFindings: readonly Finding[] = [
  {
    id: "eks.errors",
    title: "The API server fails requests (5xx)",
    symptom:
      "`Internal error occurred`, `etcdserver: request timed out`, or `the server is currently unable`.",
    cause: "The control plane has a problem with its storage, a webhook, or too much load.",
    check: judgeEks("GetMetricData", serverErrors),
  },
  {
    id: "eks.latency",
    title: "The API server is slow",
    symptom: "kubectl takes seconds; controllers lag behind.",
    cause: "Large lists, slow webhooks, or slow storage behind the API server.",
    check: judgeEks("GetMetricData", latency),
  },
  threshold({
    id: "eks.seats",
    title: "The API server is near the limit of its tier",
    symptom: "Requests wait; some are rejected with 429.",
    cause: "Clients send more concurrent requests than the control plane's tier allows.",
    what: "seats in use",
    measure: ofEks("GetMetricData", (metrics, observation) => {
      const { tier, seats } = tierLimits(observation);
      const [used] = recentMean(observation, metrics[SEATS]);
      if (used === undefined) return "the metric of executing requests is missing from CloudWatch";
      if (seats === undefined) return `AWS names no number of seats for tier ${tier}`;
      return { value: used / seats, seats, tier, span: SPAN };
    }),
    limits: { warning: 0.6, critical: 0.8 },
    unit: percentText,
    summary: ({ seats, tier }, share) => `${share} of the ${seats} seats of tier ${tier} are in use`,
    fix: (_, observation) => [
      {
        text: "find the client that sends the most, and slow it down",
        command: showRequestsInFlight(observation),
      },
      {
        text: `if all requests are needed, pay for a larger tier: \`${awsEks(observation, sh`update-cluster-config --control-plane-scaling-config tier=TIER`)}\``,
      },
    ],
    verify: (_, observation) => showApiMetric(observation, SEATS),
  }),
  threshold({
    id: "eks.throttled",
    title: "The API server rejects requests (429)",
    symptom: "`Too Many Requests`; controllers are slow although the API responds.",
    cause: "A client floods the API server, and its priority level is full.",
    what: "responses with 429",
    measure: ofEks("GetMetricData", (metrics, observation) => {
      if (recent(observation, metrics["apiserver_request_total"], MINUTES).length === 0) return NO_REQUESTS;
      const rejected = recent(observation, metrics["apiserver_request_total_429"], MINUTES).slice(-MINUTES);
      return rejected.length < MINUTES || rejected.includes(0)
        ? undefined
        : { value: sum(rejected), span: SPAN };
    }),
    limits: { warning: 1 },
    summary: (_, count) => `the API server rejected ${count} requests within ${MINUTES} minutes`,
    fix: (_, observation) => [
      {
        text: "find the flow schema that is rejected, and slow down its client",
        command: showLargest(observation, THROTTLED),
      },
    ],
    verify: (_, observation) => showLargest(observation, THROTTLED),
  }),
  threshold({
    id: "eks.webhook-slow",
    title: "Webhooks slow down every change",
    symptom: "Creating and changing objects takes seconds; reading is fast.",
    cause: "The pods behind an admission webhook are overloaded, gone, or hard to reach.",
    what: "time in webhooks",
    measure: ofEks("GetMetricData", (metrics, observation) => {
      const times = Object.entries(metrics).flatMap(([name, series]) =>
        name.startsWith(WEBHOOK_TIME) ? recentMean(observation, series) : [],
      );
      return times.length === 0
        ? "the metric of webhook latency is missing from CloudWatch"
        : { value: Math.max(...times), span: SPAN };
    }),
    limits: { warning: 1, critical: 5 },
    unit: secondsText,
    summary: (_, time) => `webhooks take ${time} for a request`,
    fix: (_, observation) => [
      { text: "find the name of the slow webhook", command: showLargest(observation, `${WEBHOOK_TIME}_sum`) },
      {
        text: "repair the pods behind it; see which service each webhook calls",
        command: kubectl(
          observation,
          sh`get validatingwebhookconfigurations,mutatingwebhookconfigurations -o 'custom-columns=NAME:.metadata.name,SERVICE:.webhooks[*].clientConfig.service.name,POLICY:.webhooks[*].failurePolicy'`,
        ),
      },
    ],
    verify: (_, observation) => timeWrite(observation),
  }),
  {
    id: "eks.metric-gap",
    title: "The control plane sends no metrics",
    symptom: "Graphs in CloudWatch end; alarms stay silent.",
    cause: "The stream of metrics inside AWS is broken, or the control plane is.",
    check: judgeEks("GetMetricData", metricGap),
  },
  {
    id: "eks.log-clients",
    title: "These clients take most of the API server's time",
    symptom: "The API server is busy, and nobody knows with what.",
    cause: "Often one controller, node agent or script lists everything again and again.",
    check: judgeEks("GetQueryResults", ({ clients, refused, minutes }) => {
      if (clients.length === 0) return undefined;
      const span = `over ${minutes} minutes`;
      const busiest = clients.map(({ client, requests, seconds }) =>
        evidence(client, `${secondsText(seconds)} in ${countOf(requests, "request")}`, undefined, span),
      );
      const rejected = refused.map(({ client, code, requests }) =>
        evidence(`${client}, with HTTP ${code}`, countOf(requests, "request"), "0", span),
      );
      return {
        severity: "info",
        summary: `${clients[0]!.client} takes most of the API server's time`,
        evidence: [...busiest.slice(0, CLIENTS_SHOWN), ...rejected.slice(0, CLIENTS_SHOWN)],
        fix: [
          { text: "make this client watch instead of list, send fewer requests, or select fewer objects" },
        ],
        verify: sh`cairn doctor --logs --all`,
      };
    }),
  },
];

/** Empty if CloudWatch has no recent value. */
function recentMean(observation: Observation, series: EksSeries | undefined): number[] {
  const values = recent(observation, series, MINUTES);
  return values.length === 0 ? [] : [sum(values) / values.length];
}

function showLargest(observation: Observation, metric: string): Shell {
  return showApiMetric(observation, sh`^${metric} | sort -k2 -gr | head`);
}

function serverErrors(metrics: EksMetrics, observation: Observation): Judgement {
  const share = failedShare(observation, LONG_MINUTES);
  if (share === undefined) return NO_REQUESTS;
  if (share <= 0.001) return undefined;
  const failed = recent(observation, metrics["apiserver_request_total_5XX"], LONG_MINUTES);
  const half = Math.floor(failed.length / 2);
  const isFalling = sum(failed.slice(half)) < sum(failed.slice(0, half)) / 2;
  const isUpdating = eksAnswers(observation).DescribeUpdate?.some(({ status }) => status === "InProgress");
  const found = {
    severity: share > 0.01 ? "critical" : "warning",
    summary: `${percentText(share)} of the requests to the API server failed`,
    evidence: [evidence("requests with 5xx", percentText(share), "below 0.1 %", LONG_SPAN)],
    fix: [{ text: "see which check fails", command: showReadiness(observation) }],
    verify: showReadiness(observation),
  } as const;
  if (!isFalling && !isUpdating) return withSupportCase(observation, found);
  return { ...found, fix: [waitStep(isUpdating ? "an update is running" : "the failures are decreasing")] };
}

function latency(metrics: EksMetrics, observation: Observation): Judgement {
  const times = Object.entries(OBJECTIVES).flatMap(([verb, limit]) =>
    recentMean(observation, metrics[`apiserver_request_duration_seconds_${verb}_P99`]).map((seconds) => ({
      verb,
      limit,
      seconds,
    })),
  );
  if (times.length === 0) return "the metric of request latency is missing from CloudWatch";
  const slow = times.filter(({ seconds, limit }) => seconds > limit);
  if (slow.length === 0) return undefined;
  const parts = sh`-E '^(apiserver_admission_webhook_admission|etcd_request)_duration_seconds_(sum|count)'`;
  return withSupportCase(observation, {
    severity: "warning",
    summary: `slow requests: ${slow.map(({ verb, seconds }) => `${verb} ${secondsText(seconds)}`).join(", ")}`,
    evidence: slow.map(({ verb, seconds, limit }) =>
      evidence(`p99 of ${verb}`, secondsText(seconds), `below ${limit} s`, SPAN),
    ),
    fix: [
      {
        text: "see whether webhooks or the storage take the time",
        command: showApiMetric(observation, parts),
      },
    ],
    verify: sh`time ${[kubectl(observation, sh`get nodes`)]}`,
  });
}

/** Neither EKS's health issues nor an alarm report this. */
function metricGap(metrics: EksMetrics, observation: Observation): Judgement {
  const { version = "", createdAt, status } = eksAnswers(observation).DescribeCluster ?? {};
  // A new cluster has no metrics yet.
  const isYoung = (daysUntil(observation, createdAt) ?? -1) > -1 / 24;
  if (status !== "ACTIVE" || isYoung || !exceeds(parseTargetVersion(version)?.minor, METRICS_MINOR_MIN - 1))
    return undefined;
  const times = STEADY_METRICS.flatMap((name) => (metrics[name] ?? []).map(([time]) => time));
  const minutes = (Date.parse(observation.takenAt) / 1000 - Math.max(...times)) / 60;
  if (minutes <= MINUTES + CLOUDWATCH_LAG_MINUTES) return undefined;
  const since = times.length === 0 ? "for more than 3 hours" : `for ${Math.round(minutes)} minutes`;
  const { name, region } = observation.eks!;
  return withSupportCase(observation, {
    severity: "warning",
    summary: `CloudWatch got no metrics of the control plane ${since}`,
    evidence: [evidence("metrics in CloudWatch", "none", "every minute", since)],
    fix: [],
    verify: sh`${[aws(observation)]} cloudwatch list-metrics --region ${region} --namespace AWS/EKS --recently-active PT3H --dimensions Name=ClusterName,Value=${name}`,
  });
}
