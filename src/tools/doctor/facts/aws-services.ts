// The AWS services that are called for an EKS cluster, with their packages and clients. The packages are not installed
// with Cairn, so their names must stay strings that neither compiler nor bundler resolves.

export type ServiceName = "eks" | "cloudwatch" | "health" | "support" | "logs";

type Service = {
  readonly package: string;
  readonly client: string;
  /** The service has one endpoint for all regions. */
  readonly isGlobal: boolean;
};

export const SERVICES: Readonly<Record<ServiceName, Service>> = {
  eks: { package: "@aws-sdk/client-eks", client: "EKSClient", isGlobal: false },
  cloudwatch: { package: "@aws-sdk/client-cloudwatch", client: "CloudWatchClient", isGlobal: false },
  health: { package: "@aws-sdk/client-health", client: "HealthClient", isGlobal: true },
  support: { package: "@aws-sdk/client-support", client: "SupportClient", isGlobal: true },
  logs: { package: "@aws-sdk/client-cloudwatch-logs", client: "CloudWatchLogsClient", isGlobal: false },
};

/** The region that hosts a global service, by the partition of the given region. */
export function globalRegion(region: string): string {
  if (region.startsWith("cn-")) return "cn-northwest-1";
  return region.startsWith("us-gov-") ? "us-gov-west-1" : "us-east-1";
}
