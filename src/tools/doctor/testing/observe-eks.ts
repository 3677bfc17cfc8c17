// A healthy EKS cluster as AWS describes it, for tests. Changes replace whole answers:
//
//   withEks(healthyEks(), { DescribeCluster: { ...cluster, status: "FAILED" } })
import type { EksAnswers, EksSeries } from "../facts/eks-facts.ts";
import { OBSERVATION_FORMAT, type Observation } from "../model/observation.ts";

const MINUTE = 60_000;
const DAY = 1440 * MINUTE;
const GIGABYTE = 1024 ** 3;
const POINTS = 180;

/** Changes to answers; `undefined` = AWS refused it. */
export type EksChanges = { readonly [Operation in keyof EksAnswers]?: EksAnswers[Operation] | undefined };

export function healthyEks(takenAt = "2026-12-20T12:00:00.000Z"): Observation {
  return {
    format: OBSERVATION_FORMAT,
    takenAt,
    target: {
      kind: "eks",
      foundBy: "--eks",
      endpoints: [],
      etcdctlFlags: [],
      supervisor: { kind: "unknown", logs: "" },
    },
    members: [],
    eks: { name: "shop", region: "eu-central-1", answers: healthyAnswers(Date.parse(takenAt)) },
    kubernetes: { server: "https://shop.example", replicas: Array.from({ length: 5 }, () => replica(200)) },
    gaps: [],
  };
}

export function replica(
  code: number,
  body = "ok",
): NonNullable<Observation["kubernetes"]>["replicas"][number] {
  return { reached: true, http: { "/readyz?verbose": { code, body, millis: 4 } } };
}

export function withEks(observation: Observation, changes: EksChanges): Observation {
  const answers = Object.fromEntries(
    Object.entries({ ...observation.eks!.answers, ...changes }).filter(([, answer]) => answer !== undefined),
  );
  return { ...observation, eks: { ...observation.eks!, answers } };
}

/** Sets metrics: a value for every minute, or one for each of the last minutes. */
export function withCloudWatch(
  observation: Observation,
  values: Readonly<Record<string, number | readonly number[]>>,
): Observation {
  const metrics = { ...(observation.eks!.answers as EksAnswers).GetMetricData };
  const now = Date.parse(observation.takenAt);
  for (const [name, value] of Object.entries(values)) metrics[name] = series(now, value);
  return withEks(observation, { GetMetricData: metrics });
}

export function series(now: number, value: number | readonly number[]): EksSeries {
  const list = typeof value === "number" ? Array.from({ length: POINTS }, () => value) : value;
  const last = Math.floor(now / MINUTE) - 1;
  return list.map((one, at) => [(last - list.length + 1 + at) * 60, one]);
}

export function healthyAnswers(now: number): EksAnswers {
  const at = (days: number): string => new Date(Math.floor(now / 1000) * 1000 + days * DAY).toISOString();
  return {
    DescribeCluster: {
      name: "shop",
      arn: "arn:aws:eks:eu-central-1:111122223333:cluster/shop",
      createdAt: at(-400),
      version: "1.36",
      endpoint: "https://shop.example",
      status: "ACTIVE",
      platformVersion: "eks.7",
      health: { issues: [] },
      controlPlaneScalingConfig: { tier: "tier-xl" },
      logging: { clusterLogging: [{ types: ["audit"], enabled: true }] },
      resourcesVpcConfig: { endpointPublicAccess: true, publicAccessCidrs: ["0.0.0.0/0"] },
    },
    DescribeUpdate: [
      { id: "u3", status: "Successful", type: "ConfigUpdate", createdAt: at(-20), errors: [] },
      { id: "u2", status: "Successful", type: "VersionUpdate", createdAt: at(-30), errors: [] },
      { id: "u1", status: "Failed", type: "LoggingUpdate", createdAt: at(-90), errors: [] },
    ],
    DescribeClusterVersions: [
      {
        clusterVersion: "1.36",
        controlPlaneScalingTiers: [
          { tierName: "tier-xl", apiRequestConcurrency: 2000, clusterDatabaseSizeGb: 16 },
        ],
      },
    ],
    GetMetricData: {
      etcd_mvcc_db_total_size_in_use_in_bytes: series(now, GIGABYTE),
      apiserver_request_total: series(now, 6000),
      apiserver_request_total_429: series(now, 0),
      apiserver_request_total_5XX: series(now, 0),
      apiserver_flowcontrol_current_executing_seats: series(now, 40),
      apiserver_request_duration_seconds_GET_P99: series(now, 0.02),
      apiserver_request_duration_seconds_LIST_P99: series(now, 2),
      apiserver_admission_webhook_admission_duration_seconds_VALIDATING_P99: series(now, 0.05),
      apiserver_admission_webhook_rejection_count: series(now, 0),
      scheduler_schedule_attempts_total: series(now, 10),
      scheduler_schedule_attempts_ERROR: series(now, 0),
      scheduler_pending_pods_ACTIVEQ: series(now, 0),
    },
    DescribeEvents: [],
    DescribeSeverityLevels: ["low", "normal", "high", "urgent"].map((code) => ({ code, name: code })),
    DescribeServices: [
      {
        code: "service-eks",
        name: "Elastic Kubernetes Service (EKS)",
        categories: [
          { code: "cluster-issue", name: "Cluster issue" },
          { code: "other", name: "Other" },
        ],
      },
    ],
  };
}
