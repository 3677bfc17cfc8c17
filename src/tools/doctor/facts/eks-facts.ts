// Types of AWS's responses about an EKS cluster, as far as findings use them, and shared functions: limits of
// the tier, recent metrics, and `aws` commands.
import { type Shell, sh } from "../../../base/shell.ts";
import type { Finding, Occurrence } from "../model/finding.ts";
import type { Observation } from "../model/observation.ts";
import { type Measure, type Results, sum } from "./api-view.ts";
import { judged } from "./judge.ts";

/** Times are ISO 8601. Every field may be missing: AWS adds and removes some. */
export type EksCluster = {
  readonly name?: string;
  readonly arn?: string;
  readonly createdAt?: string;
  readonly version?: string;
  readonly endpoint?: string;
  readonly status?: string;
  readonly platformVersion?: string;
  readonly certificateAuthority?: { readonly data?: string };
  readonly health?: { readonly issues?: readonly HealthIssue[] } | null;
  readonly controlPlaneScalingConfig?: { readonly tier?: string };
  readonly logging?: {
    readonly clusterLogging?: readonly { readonly types?: readonly string[]; readonly enabled?: boolean }[];
  };
  readonly resourcesVpcConfig?: {
    readonly endpointPublicAccess?: boolean;
    readonly publicAccessCidrs?: readonly string[];
  };
};

export type HealthIssue = {
  readonly code?: string;
  readonly message?: string;
  readonly resourceIds?: readonly string[];
};

export type EksUpdate = {
  readonly id?: string;
  readonly status?: string;
  readonly type?: string;
  readonly createdAt?: string;
  readonly errors?: readonly { readonly errorMessage?: string; readonly resourceIds?: readonly string[] }[];
};

export type EksVersion = {
  readonly clusterVersion?: string;
  readonly controlPlaneScalingTiers?: readonly {
    readonly tierName?: string;
    readonly apiRequestConcurrency?: number;
    readonly clusterDatabaseSizeGb?: number;
  }[];
};

export type AwsEvent = {
  readonly arn?: string;
  readonly eventTypeCode?: string;
  readonly eventTypeCategory?: string;
  readonly eventScopeCode?: string;
  readonly startTime?: string;
  readonly statusCode?: string;
  readonly actionability?: string;
};

/** Points of one minute each, oldest first. */
export type EksSeries = readonly (readonly [unixSeconds: number, value: number])[];
export type EksMetrics = Readonly<Record<string, EksSeries>>;

/** Counts from the control plane's logs, the highest first. */
export type EksLogs = {
  readonly minutes: number;
  readonly clients: readonly {
    readonly verb?: string;
    readonly client: string;
    readonly requests: number;
    /** The sum over all its requests. */
    readonly seconds: number;
  }[];
  readonly refused: readonly { readonly client: string; readonly code: number; readonly requests: number }[];
  /** Errors of etcd in the API server's log. */
  readonly storage: readonly { readonly text: string; readonly times: number }[];
};

type Coded = { readonly code?: string; readonly name?: string };

/** Responses by operation. A refused operation is missing here and listed among the gaps. */
export type EksAnswers = {
  readonly DescribeCluster?: EksCluster;
  /** Newest first. */
  readonly DescribeUpdate?: readonly EksUpdate[];
  readonly DescribeClusterVersions?: readonly EksVersion[];
  readonly GetMetricData?: EksMetrics;
  /** Only with --logs. */
  readonly GetQueryResults?: EksLogs;
  /** Only those that concern the region, the whole account or this cluster. */
  readonly DescribeEvents?: readonly AwsEvent[];
  readonly DescribeSeverityLevels?: readonly Coded[];
  readonly DescribeServices?: readonly (Coded & { readonly categories?: readonly Coded[] })[];
  /** The responses above that lack some entries. What they do not contain may still exist. */
  readonly Incomplete?: readonly string[];
};

const MINUTE = 60;
const GIBIBYTE = 1024 ** 3;
/** EKS's own limit for clusters without a provisioned tier. */
const STANDARD_DATABASE_BYTES = 8 * GIBIBYTE;

export function eksAnswers({ eks }: Observation): EksAnswers {
  return (eks?.answers ?? {}) as EksAnswers;
}

export function isIncomplete(observation: Observation, operation: keyof EksAnswers): boolean {
  return eksAnswers(observation).Incomplete?.includes(operation) ?? false;
}

/** Like `ofApi` (api-view.ts), for one response of AWS. */
export function ofEks<Operation extends keyof EksAnswers, T>(
  operation: Operation,
  read: (answer: NonNullable<EksAnswers[Operation]>, observation: Observation) => Results<T>,
): Measure<T> {
  const absent =
    operation === "GetQueryResults"
      ? "the control plane's logs were not searched: --logs does it"
      : `no response of AWS to ${operation}`;
  return (observation) => {
    if (observation.eks === undefined) return ["no EKS cluster was examined"];
    const answer = eksAnswers(observation)[operation];
    if (answer === undefined || answer === null) return [absent];
    const cut = isIncomplete(observation, operation) ? [`AWS's response to ${operation} is incomplete`] : [];
    return [read(answer, observation), cut].flat() as (T | string)[];
  };
}

/** The `check` of a finding about one response of AWS. */
export function judgeEks<Operation extends keyof EksAnswers>(
  operation: Operation,
  judge: (answer: NonNullable<EksAnswers[Operation]>, observation: Observation) => Results<Occurrence>,
): Finding["check"] {
  return judged(ofEks(operation, judge));
}

export function showCluster(observation: Observation, field: string): Shell {
  return sh`${[awsEks(observation, sh`describe-cluster`)]} --query cluster.${field}`;
}

/** `aws eks COMMAND --name NAME --region REGION`, the form of most commands. */
export function awsEks(observation: Observation, command: Shell): Shell {
  const { name = "NAME", region = "REGION" } = observation.eks ?? {};
  return sh`${[aws(observation)]} eks ${[command]} --name ${name} --region ${region}`;
}

/** The start of an `aws` command. With another profile, it could change a cluster of the same name in another account. */
export function aws({ eks }: Observation): Shell {
  return eks?.profile === undefined ? sh`aws` : sh`aws --profile ${eks.profile}`;
}

export function daysUntil({ takenAt }: Observation, time: string | undefined): number | undefined {
  const millis = Date.parse(time ?? "") - Date.parse(takenAt);
  return Number.isNaN(millis) ? undefined : millis / 86_400_000;
}

/** The limits of the cluster's tier. Undefined if AWS did not return them. */
export function tierLimits(observation: Observation): {
  readonly tier: string;
  readonly seats: number | undefined;
  readonly databaseBytes: number | undefined;
} {
  const { DescribeCluster: cluster, DescribeClusterVersions: versions = [] } = eksAnswers(observation);
  const tier = cluster?.controlPlaneScalingConfig?.tier ?? "standard";
  const tiers = versions.find(({ clusterVersion }) => clusterVersion === cluster?.version);
  const limits = tiers?.controlPlaneScalingTiers?.find(({ tierName }) => tierName === tier);
  const gigabytes = limits?.clusterDatabaseSizeGb;
  const standard = tier === "standard" && cluster !== undefined ? STANDARD_DATABASE_BYTES : undefined;
  return {
    tier,
    seats: limits?.apiRequestConcurrency,
    databaseBytes: gigabytes === undefined ? standard : gigabytes * GIBIBYTE,
  };
}

/** The values of the last minutes. CloudWatch itself lags behind by some minutes. */
export function recent(observation: Observation, series: EksSeries | undefined, minutes: number): number[] {
  const from = Date.parse(observation.takenAt) / 1000 - (minutes + CLOUDWATCH_LAG_MINUTES) * MINUTE;
  return (series ?? []).filter(([time]) => time >= from).map(([, value]) => value);
}

export const CLOUDWATCH_LAG_MINUTES = 3;

export type DatabaseUse = {
  readonly bytes: number;
  readonly limit: number;
  readonly share: number;
  /** Only the file's size is known, whereas the limit applies to the space in use. */
  readonly isUpperBound: boolean;
  readonly series: EksSeries;
};

export const IN_USE = "etcd_mvcc_db_total_size_in_use_in_bytes";
const FILE_SIZES = [
  "etcd_mvcc_db_total_size_in_bytes",
  "apiserver_storage_size_bytes",
  "APIServerStorageSize",
] as const;

/** The fill level of the cluster's database, or a text that names what is missing. */
export function databaseUse(observation: Observation): DatabaseUse | string {
  const metrics = eksAnswers(observation).GetMetricData ?? {};
  const name = [IN_USE, ...FILE_SIZES].find((metric) => (metrics[metric]?.length ?? 0) > 0);
  if (name === undefined) return "the metric of the database's size is missing from CloudWatch";
  const { databaseBytes: limit, tier } = tierLimits(observation);
  if (limit === undefined) return `no size limit of tier ${tier}`;
  const series = metrics[name]!;
  const bytes = series.at(-1)![1];
  return { bytes, limit, share: bytes / limit, isUpperBound: name !== IN_USE, series };
}

/** Share of requests of the last minutes to which the API server responded with 5xx. */
export function failedShare(observation: Observation, minutes: number): number | undefined {
  const metrics = eksAnswers(observation).GetMetricData;
  const total = sum(recent(observation, metrics?.["apiserver_request_total"], minutes));
  if (total === 0) return undefined;
  return sum(recent(observation, metrics?.["apiserver_request_total_5XX"], minutes)) / total;
}

/** AWS reports ACTIVE, but no connection to the API server succeeded. */
export function isUnreachable({ kubernetes }: Observation): boolean {
  const replicas = kubernetes?.replicas ?? [];
  return replicas.length > 0 && replicas.every(({ reached }) => !reached);
}
