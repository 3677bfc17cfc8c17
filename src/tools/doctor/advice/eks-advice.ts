// Advice for faults of a managed control plane, which only AWS can repair: wait and retry, open a support
// case with the evidence, or save data before the cluster is created again. The doctor writes the support
// case and its command, but never submits it.
import { type Shell, sh } from "../../../base/shell.ts";
import { kubectl } from "../facts/api-view.ts";
import { globalRegion } from "../facts/aws-services.ts";
import {
  aws,
  awsEks,
  eksAnswers,
  failedShare,
  isIncomplete,
  isUnreachable,
  tierLimits,
} from "../facts/eks-facts.ts";
import { percentText } from "../model/evidence.ts";
import type { Occurrence, Step } from "../model/finding.ts";
import type { Observation } from "../model/observation.ts";

const SEVERITY_CODES = ["low", "normal", "high", "urgent", "critical"] as const;
const CONSOLE = "https://console.aws.amazon.com/support/home#/case/create";

export function waitStep(what: string): Step {
  return { text: `wait 15 minutes and retry with back-off: ${what}` };
}

export const OWN_NETWORK: Step = {
  text: "check this machine's network, VPN and firewall, for example by trying from another network.",
};

/** What a client that gets no connection to EKS can check itself. */
export function eksPathSteps(observation: Observation): Step[] {
  const text =
    "if the cluster was created again, it has a new address: run `aws eks update-kubeconfig` again.";
  const command = observation.eks && awsEks(observation, sh`update-kubeconfig`);
  return [OWN_NETWORK, { text, ...(command && { command }) }];
}

/**
 * On EKS, only AWS can reach the control plane's machines. Replaces the steps that need such a machine with a wait and
 * a support case.
 */
export function withoutControlPlane(observation: Observation, occurrence: Occurrence): Occurrence {
  const own = occurrence.fix.filter(({ onControlPlane }) => onControlPlane !== true);
  if (observation.target.kind !== "eks" || own.length === occurrence.fix.length)
    return withLogin(observation, occurrence);
  const wait = waitStep("AWS replaces broken parts of the control plane by itself");
  return withLogin(observation, withSupportCase(observation, { ...occurrence, fix: [...own, wait] }));
}

/** The user's own login may lead to another account, which may have a cluster of the same name. */
function withLogin({ eks }: Observation, occurrence: Occurrence): Occurrence {
  if (eks?.login === undefined) return occurrence;
  const noted = (step: Step): Step =>
    step.command?.startsWith("aws ")
      ? {
          ...step,
          text: `${step.text.replace(/\.$/, "")}. Log in to AWS with ${eks.login} first, as the kubeconfig does.`,
        }
      : step;
  return { ...occurrence, fix: occurrence.fix.map(noted) };
}

/** Adds a support case with the occurrence's evidence to its steps. */
export function withSupportCase(observation: Observation, occurrence: Occurrence): Occurrence {
  return { ...occurrence, fix: [...occurrence.fix, ...supportSteps(observation, occurrence)] };
}

function supportSteps(observation: Observation, problem: Occurrence): Step[] {
  const text = caseText(observation, problem);
  const command = caseCommand(observation, problem, text);
  return [
    command === undefined
      ? { text: `open a support case at ${CONSOLE} with this text`, command: sh`echo ${text}` }
      : { text: "open a support case with this evidence", command },
    {
      text: "add the Audit-Id of a request that failed to the case",
      command: kubectl(observation, sh`get --raw /readyz -v=8 2>&1 | grep -i audit-id`),
    },
  ];
}

export function eventTtlStep(observation: Observation): Step {
  return {
    text: "let events expire sooner; the minimum is 10 minutes",
    command: awsEks(observation, sh`update-cluster-config --kube-api-server-config eventTtl=10m`),
  };
}

/** Steps for a lost cluster. Its API may stop at any time, so the data is saved before the steps of `meanwhile`. */
export function recreateSteps(observation: Observation, meanwhile: readonly Step[]): Step[] {
  const { name = "cluster" } = observation.eks ?? {};
  return [
    {
      text: "save all manifests now, while the API still answers; the files hold Secrets, so keep them safe",
      command: sh`for r in $(${[kubectl(observation, sh`api-resources --verbs=list -o name`)]} | grep -v ^events); do ${[kubectl(observation, sh`get "$r" -A -o yaml`)]} > "${name}-$r.yaml"; done`,
    },
    {
      text: "list the volumes, and take a snapshot of each with `aws ec2 create-snapshot --volume-id ID`",
      command: kubectl(
        observation,
        sh`get pv -o custom-columns=NAME:.metadata.name,CLAIM:.spec.claimRef.name,VOLUME:.spec.csi.volumeHandle`,
      ),
    },
    ...meanwhile,
    {
      text: "create a new cluster, apply the manifests and restore the volumes; keep the old one until all runs",
    },
  ];
}

function caseText(observation: Observation, { summary, evidence }: Occurrence): string {
  const { DescribeCluster: cluster = {} } = eksAnswers(observation);
  const { name = "", region = "" } = observation.eks ?? {};
  const facts = evidence.map(({ what, value, threshold, span }) => {
    const expected = threshold === undefined ? "" : `, expected ${threshold}`;
    return `- ${what}: ${value}${expected} (${span})`;
  });
  return [
    `Cluster: ${cluster.arn ?? (name || (observation.kubernetes?.server ?? "?"))}`,
    `Region: ${region}`,
    `Kubernetes ${cluster.version ?? "?"}, platform version ${cluster.platformVersion ?? "?"}, status ${cluster.status ?? "?"}, tier ${tierLimits(observation).tier}`,
    `Seen at: ${observation.takenAt} (UTC)`,
    "",
    `Problem: ${summary}`,
    ...facts,
    "",
    "Ruled out:",
    ...ruledOut(observation).map((fact) => `- ${fact}`),
  ].join("\n");
}

/** The healthy parts, which a support engineer would ask for first. */
function ruledOut(observation: Observation): string[] {
  const {
    DescribeCluster: cluster,
    DescribeUpdate: updates,
    DescribeEvents: events,
  } = eksAnswers(observation);
  const failed = failedShare(observation, 15);
  const facts = [
    cluster !== undefined && (cluster.health?.issues ?? []).length === 0 && "EKS lists no health issue",
    updates?.every(({ status }) => status !== "InProgress") === true &&
      !isIncomplete(observation, "DescribeUpdate") &&
      "no update is running",
    events?.length === 0 &&
      !isIncomplete(observation, "DescribeEvents") &&
      "AWS Health has no open event that concerns this cluster",
    failed !== undefined && failed < 0.001 && `${percentText(failed)} of the API requests failed with 5xx`,
    observation.kubernetes !== undefined &&
      !isUnreachable(observation) &&
      "the API endpoint accepts connections",
  ].filter((fact) => typeof fact === "string");
  return facts.length === 0 ? ["nothing yet: other data was not available"] : facts;
}

/** Undefined if the account's support plan has no API, or the permission is missing. */
function caseCommand(
  observation: Observation,
  { summary, severity }: Occurrence,
  text: string,
): Shell | undefined {
  const { DescribeSeverityLevels: levels = [], DescribeServices: services = [] } = eksAnswers(observation);
  const allowed = SEVERITY_CODES.filter((code) => levels.some((level) => level.code === code));
  const service = services[0];
  const category =
    service?.categories?.find(({ code = "" }) => /other|general/.test(code)) ?? service?.categories?.[0];
  if (allowed.length === 0 || service?.code === undefined || category?.code === undefined) return undefined;
  const wanted = SEVERITY_CODES.indexOf(severity === "critical" ? "urgent" : "normal");
  const code = allowed.filter((one) => SEVERITY_CODES.indexOf(one) <= wanted).at(-1) ?? allowed[0]!;
  const subject = `EKS ${observation.eks?.name ?? ""}: ${summary}`.slice(0, 200);
  const flags = {
    subject,
    "service-code": service.code,
    "category-code": category.code,
    "severity-code": code,
    "issue-type": "technical",
    language: "en",
    "communication-body": text,
  };
  const words = Object.entries(flags).map(([name, value]) => sh`--${name} ${value}`);
  return sh`${[aws(observation)]} support create-case --region ${globalRegion(observation.eks?.region ?? "")} ${words}`;
}
