// Findings about the state of an EKS cluster, as AWS reports it: status, health issues, updates and events.

import { countOf } from "../../../../../base/count-of.ts";
import { type Shell, sh } from "../../../../../base/shell.ts";
import { eksPathSteps, recreateSteps, waitStep, withSupportCase } from "../../../advice/eks-advice.ts";
import { showReadiness } from "../../../facts/api-view.ts";
import { globalRegion } from "../../../facts/aws-services.ts";
import {
  type AwsEvent,
  aws,
  awsEks,
  type EksCluster,
  type EksSeries,
  type EksUpdate,
  eksAnswers,
  failedShare,
  type HealthIssue,
  isUnreachable,
  judgeEks,
  showCluster,
} from "../../../facts/eks-facts.ts";
import { HEALTH_CODES } from "../../../facts/eks-health-codes.ts";
import type { Judgement } from "../../../facts/judge.ts";
import { countIn, exceeds } from "../../../facts/observed.ts";
import { brokenOwnPath } from "../../../facts/route-facts.ts";
import { evidence } from "../../../model/evidence.ts";
import type { Finding, Occurrence, Step } from "../../../model/finding.ts";
import type { Observation } from "../../../model/observation.ts";

const STATES: Readonly<Record<string, string>> = {
  FAILED: "AWS could not create or repair the cluster (status FAILED)",
  PENDING: "the cluster waits for AWS (status PENDING)",
  DELETING: "the cluster is being deleted (status DELETING)",
};
const HOUR = 3600;
const MINUTES_LASTING = 5;

export const eksClusterFindings: readonly Finding[] = [
  {
    id: "eks.status",
    title: "The EKS cluster is not active",
    symptom: "kubectl cannot connect; the console shows Failed, Pending or Deleting.",
    cause: "The creation, repair or deletion of the cluster has not finished.",
    check: judgeEks("DescribeCluster", ({ status = "" }, observation) => {
      const summary = STATES[status];
      if (summary === undefined) return undefined;
      const found: Occurrence = {
        severity: "critical",
        summary,
        evidence: [evidence("status of the cluster", status, "ACTIVE")],
        fix: [],
        verify: showCluster(observation, "status"),
      };
      if (status !== "DELETING") return withSupportCase(observation, found);
      const command = sh`${[aws(observation)]} cloudtrail lookup-events --region ${observation.eks?.region} --lookup-attributes AttributeKey=EventName,AttributeValue=DeleteCluster`;
      return { ...found, fix: [{ text: "find out who deletes it; a deletion cannot be stopped", command }] };
    }),
  },
  {
    id: "eks.health",
    title: "EKS reports a health issue",
    symptom:
      "The console shows a health issue; updates, kubectl exec or logs fail, or the cluster stops working.",
    cause: "Something that the control plane needs was deleted, disabled or used up.",
    check: judgeEks("DescribeCluster", ({ health }, observation) =>
      health?.issues?.map((issue) => healthIssue(observation, issue)),
    ),
  },
  {
    id: "eks.aws-event",
    title: "AWS reports an event for EKS",
    symptom: "Several clusters of the region have the same problem at the same time.",
    cause: "A fault or planned work inside AWS.",
    check: judgeEks("DescribeEvents", (events, observation) =>
      events.map((event) => awsEvent(observation, event)),
    ),
  },
  {
    id: "eks.update-running",
    title: "An update of the control plane is running",
    symptom: "Some requests time out, or their connections are closed.",
    cause: "AWS replaces the API servers one by one.",
    check: judgeEks("DescribeUpdate", (updates, observation) => {
      const running = updates.filter(({ status }) => status === "InProgress");
      if (running.length === 0) return undefined;
      return {
        severity:
          isUnreachable(observation) || exceeds(failedShare(observation, 5), 0.001) ? "warning" : "info",
        summary: `AWS is working on an update of the cluster: ${running.map(({ type }) => type).join(", ")}`,
        evidence: running.map(({ type = "update", createdAt = "?" }) =>
          evidence(type, "InProgress", undefined, `since ${createdAt}`),
        ),
        fix: [waitStep("API servers are being replaced")],
        verify: showUpdate(observation, running[0]!),
      };
    }),
  },
  {
    id: "eks.after-update",
    title: "The failures began with an update",
    symptom: "Requests have been failing since a change in the console's update history.",
    cause: "The update changed what clients, webhooks or add-ons rely on.",
    check: judgeEks("DescribeUpdate", afterUpdate),
  },
  {
    id: "eks.unreachable",
    title: "The API server cannot be reached from here",
    symptom: "kubectl hangs or times out, while the console shows Active.",
    cause: "Your network, DNS, or the list of addresses that may connect.",
    check: judgeEks("DescribeCluster", unreachable),
  },
];

function showUpdate(observation: Observation, { id }: EksUpdate): Shell {
  return awsEks(observation, sh`describe-update --update-id ${id}`);
}

function healthIssue(observation: Observation, issue: HealthIssue): Occurrence {
  const { code = "without a code", message = "", resourceIds = [] } = issue;
  const known = Object.hasOwn(HEALTH_CODES, code) ? HEALTH_CODES[code] : undefined;
  const said = message.trim() || "no message";
  const text = known?.fix ?? "do what the message of EKS says; if it names nothing, ask AWS";
  const command = known?.command?.({ ...observation.eks!, resource: resourceIds[0] ?? "KEY" });
  const found: Occurrence = {
    severity: known === undefined || code === "Other" ? "warning" : "critical",
    subject: code,
    summary: known === undefined ? `EKS reports ${code}: ${said}` : `${known.meaning} (${code})`,
    evidence: [
      evidence("message of EKS", said),
      ...(resourceIds.length > 0 ? [evidence("resources", resourceIds.join(", "))] : []),
    ],
    fix: [command === undefined ? { text } : { text, command: sh`${[aws(observation)]} ${[command]}` }],
    verify: showCluster(observation, "health"),
  };
  const remedy = known === undefined ? "aws" : known.remedy;
  if (remedy === undefined) return found;
  const { fix } = withSupportCase(observation, found);
  return { ...found, fix: remedy === "lost" ? recreateSteps(observation, fix) : fix };
}

function awsEvent(observation: Observation, event: AwsEvent): Occurrence {
  const { region } = observation.eks!;
  const { arn = "ARN", eventTypeCode = "event", eventTypeCategory = "event", statusCode = "open" } = event;
  const mustAct = event.actionability === "ACTION_REQUIRED";
  const isIncident = ["issue", "investigation"].includes(eventTypeCategory) && statusCode !== "upcoming";
  const command = sh`${[aws(observation)]} health describe-event-details --region ${globalRegion(region)} --event-arns ${arn}`;
  return {
    severity: mustAct || isIncident ? "warning" : "info",
    subject: eventTypeCode,
    summary: `AWS reports ${eventTypeCode} (${eventTypeCategory}, ${statusCode})`,
    evidence: [evidence(eventTypeCode, statusCode, undefined, `since ${event.startTime ?? "?"}`)],
    fix: [{ text: mustAct ? "do what the event asks for" : waitStep("AWS is working on it").text, command }],
    verify: command,
  };
}

function afterUpdate(updates: readonly EksUpdate[], observation: Observation): Judgement {
  const metrics = eksAnswers(observation).GetMetricData;
  if (metrics === undefined) return "no metrics in CloudWatch that show when failures began";
  const began = failingSince(metrics["apiserver_request_total"], metrics["apiserver_request_total_5XX"]);
  if (began === undefined) return undefined;
  const secondsAfter = ({ createdAt = "" }: EksUpdate): number => began - Date.parse(createdAt) / 1000;
  const update = updates.find((one) => secondsAfter(one) >= 0 && secondsAfter(one) <= HOUR);
  if (update === undefined) return undefined;
  const { type = "update", createdAt } = update;
  return {
    severity: "warning",
    summary: `requests began to fail ${countOf(Math.round(secondsAfter(update) / 60), "minute")} after the update ${type}`,
    evidence: [
      evidence("update", type, undefined, createdAt),
      evidence("first failed requests", new Date(began * 1000).toISOString(), undefined, "until now"),
    ],
    fix: [{ text: "see what the update changed, and undo it", command: showUpdate(observation, update) }],
    verify: showReadiness(observation),
  };
}

/** The time at which the share of 5xx rose above 1 %, if it has not fallen since. */
function failingSince(total: EksSeries = [], failed: EksSeries = []): number | undefined {
  const failures = new Map(failed);
  const lastGood = total.findLastIndex(
    ([time, requests]) => !(requests > 0 && countIn(failures, time) / requests > 0.01),
  );
  const bad = total.slice(lastGood + 1);
  return lastGood < 0 || bad.length < MINUTES_LASTING ? undefined : bad[0]![0];
}

/** Faults of the client's own path and of TLS have their own findings. AWS is asked only if nothing else is left. */
function unreachable(
  { status, endpoint = "", resourcesVpcConfig = {} }: EksCluster,
  observation: Observation,
): Judgement {
  const { kubernetes } = observation;
  if (kubernetes === undefined) return "the API server was not examined";
  if (status !== "ACTIVE" || !isUnreachable(observation) || brokenOwnPath(observation)) return undefined;
  const { failedAt = "connection", error = "no response" } = kubernetes.replicas[0]!;
  if (failedAt === "tls") return undefined;
  const { publicAccessCidrs: cidrs = [], endpointPublicAccess: isPublic = true } = resourcesVpcConfig;
  const found = (summary: string, ...fix: Step[]): Occurrence => ({
    severity: "critical",
    summary: `AWS reports the cluster as active, but ${summary}`,
    evidence: [
      evidence("connections", error, "a response"),
      evidence("public access", isPublic ? cidrs.join(", ") || "on" : "off"),
    ],
    fix,
    verify: sh`curl -km 5 ${endpoint}/livez && ${[showCluster(observation, "status")]}`,
  });
  if (!isPublic)
    return found("it has only a private endpoint, which this machine does not reach", {
      text: "connect through the VPN or from inside the VPC, and let the cluster's security group admit port 443 from there",
    });
  if (cidrs.length > 0 && !cidrs.includes("0.0.0.0/0"))
    return found("it admits only some addresses, and no connection from here succeeds", {
      text: `add your public address, which this prints, to the cluster's publicAccessCidrs, unless it is in ${cidrs.join(", ")}`,
      command: sh`curl -s https://checkip.amazonaws.com`,
    });
  const steps = eksPathSteps(observation);
  return withSupportCase(
    observation,
    found(`no connection to its API server succeeds (${failedAt})`, ...steps),
  );
}
