// Explains failed AWS calls to the operator and says how to fix them: a missing permission (by name), an
// expired login, the network, or throttling.

import { errorText } from "../../../../../base/error-text.ts";
import { sh } from "../../../../../base/shell.ts";
import type { ServiceName } from "../../../facts/aws-services.ts";
import type { Gap } from "../../../model/observation.ts";
import { CutList, MissingSdk, type ReadOperation } from "./aws-reader.ts";

export type AwsCause = (typeof SIGNS)[number][0] | "sdk" | "cut" | "other";

/** Causes that make all further calls fail as well. */
export const PERMANENT_CAUSES: ReadonlySet<AwsCause> = new Set([
  "sdk",
  "credentials",
  "expired",
  "region",
  "network",
  "late",
  "clock",
  "absent",
]);

/** Matches the error's name and message. The first match counts. */
const SIGNS = [
  ["plan", /SubscriptionRequired/],
  ["throttled", /Throttl|TooManyRequests|RequestLimitExceeded|SlowDown|Rate exceeded/i],
  ["clock", /RequestTimeTooSkewed|RequestExpired|Signature (expired|not yet current)/],
  ["expired", /Expired|sso login/i],
  ["region", /Region is missing/],
  [
    "credentials",
    /CredentialsProvider|Could not load credentials|Could not resolve credentials|UnrecognizedClient|InvalidClientTokenId|InvalidSignature|SignatureDoesNotMatch|MissingAuthenticationToken|profile .{0,1000} (could not|not) /i,
  ],
  ["denied", /AccessDenied|Unauthorized|not authorized|Forbidden|OptInRequired/i],
  ["absent", /ResourceNotFound/],
  ["late", /TimeoutError|AbortError|no answer in time/],
  [
    "network",
    /ENOTFOUND|EAI_AGAIN|ECONNREFUSED|ECONNRESET|ETIMEDOUT|EHOSTUNREACH|ENETUNREACH|EPIPE|Could not connect to|socket hang up|certificate/i,
  ],
  ["service", /InternalServer|InternalFailure|ServerException|ServiceUnavailable|ServiceException/],
] as const;

export function awsCause(error: unknown): AwsCause {
  if (error instanceof MissingSdk) return "sdk";
  if (error instanceof CutList) return "cut";
  const { name = "", code = "" } = error as { readonly name?: string; readonly code?: string };
  const text = `${name} ${code} ${errorText(error)}`;
  return SIGNS.find(([, sign]) => sign.test(text))?.[0] ?? "other";
}

export type AwsCall = {
  readonly service: ServiceName;
  readonly operation: ReadOperation;
  readonly cluster: string;
  readonly region: string;
  readonly profile: string;
};

export function awsGap(what: string, error: unknown, call: AwsCall): Gap {
  const { name = "" } = error as { readonly name?: string };
  const text = errorText(error) || name || "no reason given";
  const why = /^(Error|TimeoutError|)$/.test(name) || text.includes(name) ? text : `${name}: ${text}`;
  return { what, why: why.split("\n")[0]!, advice: adviceFor(awsCause(error), error, call) };
}

function adviceFor(cause: AwsCause, error: unknown, call: AwsCall): string {
  const { service, operation, cluster, region, profile } = call;
  const asProfile = profile === "" ? [] : [sh` --profile ${profile}`];
  const inRegion = region === "" ? [] : [sh` --region ${region}`];
  const advice: Readonly<Record<AwsCause, string>> = {
    sdk: `install AWS's clients: ${error instanceof MissingSdk ? error.command : ""}`,
    credentials: `log in, or name a profile with --profile; this must work: ${sh`aws sts get-caller-identity${asProfile}`}`,
    expired: `log in again: ${sh`aws sso login${asProfile}`}, or renew the keys`,
    cut: "look at the rest in the AWS console",
    region: "name the region with --region, or set AWS_REGION",
    denied: `allow the action ${service}:${operation} in the IAM policy of this user or role; docs/eks.md has the whole policy`,
    plan: PLAN_ADVICE[service] ?? "the account has not subscribed to this service",
    throttled: "AWS limits how often this account may ask: run the doctor again in a minute",
    network:
      "check DNS, the way to the internet or the VPC endpoint, and whether a proxy is needed (HTTPS_PROXY)",
    late: "check the network and the login, or give it more time with --timeout 60s",
    clock: "set this machine's clock: AWS refuses requests that are more than 5 minutes off",
    absent: `check name, region and account: ${sh`aws eks list-clusters${inRegion}${asProfile}`}`,
    service:
      "AWS's own service failed: run the doctor again, and see https://health.aws.amazon.com/health/status",
    other: `see what the aws command says: ${sh`aws eks describe-cluster --name ${cluster}${inRegion}${asProfile}`}`,
  };
  return advice[cause];
}

const PLAN_ADVICE: Partial<Readonly<Record<ServiceName, string>>> = {
  health: "the account's support plan does not include this: see https://health.aws.amazon.com/health/status",
  support:
    "the account's support plan does not include this: open cases at https://console.aws.amazon.com/support/home",
};
