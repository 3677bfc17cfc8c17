// Names the client behind a load on the API server or on etcd, and the steps that find and throttle it. The metrics
// never name a client, so when no other source did, the texts say so.
import { type Shell, sh } from "../../../base/shell.ts";
import { clientsOf } from "../facts/api-load.ts";
import { kubectl } from "../facts/api-view.ts";
import { nameOf } from "../facts/cluster-facts.ts";
import { eksAnswers } from "../facts/eks-facts.ts";
import { clientWrites } from "../facts/member-time.ts";
import { nodeOf } from "../facts/node-facts.ts";
import { portOf } from "../model/addresses.ts";
import { evidence } from "../model/evidence.ts";
import type { Evidence, Step } from "../model/finding.ts";
import type { ApiClient, MemberView, Observation } from "../model/observation.ts";
import { doctorStep } from "./member-commands.ts";

export type Culprit = {
  /** "the client X", or "a client that the doctor could not identify". */
  readonly who: string;
  readonly evidence: readonly Evidence[];
  readonly steps: readonly Step[];
};

const COUNTED = {
  "requests in flight": "at a time",
  "audit log": "requests",
  managedFields: "sampled objects",
};
/** Other characters could mean something to the shell. */
const PLAIN_NAME = /^[\w:.@/-]{1,253}$/;
/** The key prefix of a resource of Kubernetes. That of a custom resource begins with its API group. */
const REGISTRY = /^\/registry\/(?:([\w-]+\.[\w.-]+)\/)?([a-z]+)\//;

export function showRequestsInFlight(observation: Observation): Shell {
  const dump = sh`get --raw '/debug/api_priority_and_fairness/dump_requests?includeRequestDetails=1'`;
  return kubectl(observation, sh`${[dump]} | cut -d, -f1,11,12,17 | sort | uniq -c | sort -rn | head`);
}

export function culpritOf(observation: Observation, action: ApiClient["action"], resource: string): Culprit {
  const clients = clientsOf(observation.kubernetes?.clients ?? [], action, resource);
  const user = clients.find(({ source }) => source === "requests in flight")?.name;
  // EKS's audit log is counted by client and verb, but not by resource.
  const logged = eksAnswers(observation).GetQueryResults?.clients.find(
    ({ verb }) => (verb === "list") === (action === "list"),
  )?.client;
  const [name = logged, other] = clients
    .filter((one) => one.source !== "managedFields" || action === "write")
    .map((one) => one.name);
  const also = other === undefined || name!.startsWith(other) ? "" : ` (${other})`;
  return {
    who: name === undefined ? "a client that the doctor could not identify" : `the client ${name}${also}`,
    evidence: clients.map(({ source, name: client, count }) =>
      evidence(`busiest client in the ${source}`, `${client}: ${Math.ceil(count)} ${COUNTED[source]}`),
    ),
    steps: [findStep(observation, action, resource, user), ...throttleSteps(observation, resource, user)],
  };
}

/** Stops the client that writes most to etcd, or that reads most from `readFrom`. It never stops an API server. */
export function stopClientSteps(observation: Observation, readFrom?: MemberView): readonly Step[] {
  const { written, writers, listed, readers } = observation.load ?? {};
  const [action, prefix, client] = readFrom
    ? (["list", listed, readers] as const)
    : (["write", written, writers] as const);
  const [, group, resource] = REGISTRY.exec(prefix?.name ?? "") ?? [];
  if (resource !== undefined && observation.kubernetes !== undefined)
    return culpritOf(
      observation,
      action,
      group ? `${resource}.${group}` : resource.replace("minions", "nodes"),
    ).steps;
  const stop = `slow down or stop the client that ${action}s ${prefix?.name || "so much"}`;
  const behind = "If that is an API server, leave it running and stop its client.";
  if (client !== undefined) return [{ text: `${stop}: ${client.name}. ${behind}` }];
  // Only the machine that receives the requests sees their connection. Members are compared by the total time of their
  // writes, because large writes are few.
  const seconds = (one: MemberView): number => clientWrites(one).count * clientWrites(one).seconds;
  const member = readFrom ?? observation.members.toSorted((a, b) => seconds(b) - seconds(a))[0]!;
  const on = nameOf(member);
  if (prefix === undefined && nodeOf(observation, on) === undefined) return [doctorStep(on)];
  const counter = readFrom ? "bytes_sent" : "bytes_received";
  const text = `${stop}: its connection to ${on} has the most ${counter}. ${behind}`;
  return [{ text, command: sh`ss -tin sport = :${portOf(member.endpoint)}`, on }];
}

function findStep(observation: Observation, action: string, resource: string, user = ""): Step {
  const [, namespace, account] = /^system:serviceaccount:([\w.-]{1,63}):([\w.-]{1,253})$/.exec(user) ?? [];
  if (account !== undefined)
    return {
      text: `stop the client ${user}, which ${action}s ${resource}: scale down or roll back the workload of these pods.`,
      command: kubectl(
        observation,
        sh`-n ${namespace} get pods -o wide --field-selector spec.serviceAccountName=${account}`,
      ),
    };
  if (action === "write") {
    const columns = "custom-columns=NAMESPACE:.metadata.namespace,WRITERS:.metadata.managedFields[*].manager";
    return {
      text: `stop the client that writes most ${resource}. This counts them by namespace and program.`,
      command: kubectl(
        observation,
        sh`get ${resource} -A --no-headers -o ${columns} | sort | uniq -c | sort -rn | head`,
      ),
    };
  }
  const audit =
    observation.target.kind === "eks" ? "`cairn doctor --logs`" : "the audit log (--audit-log-path)";
  return {
    text: `stop the client that lists ${resource}. This counts the requests in flight by user; ${audit} also shows the user agent.`,
    command: showRequestsInFlight(observation),
  };
}

/** The priority level catch-all has few seats and no queue. Only service accounts are throttled, never people or nodes. */
function throttleSteps(observation: Observation, resource: string, user = ""): Step[] {
  if (!PLAIN_NAME.test(user) || !/^system:serviceaccount:(?!kube-system:)/.test(user)) return [];
  const [name, ...group] = resource.split(".");
  const rule = {
    verbs: ["*"],
    apiGroups: [group.join(".")],
    resources: [name],
    namespaces: ["*"],
    clusterScope: true,
  };
  const schema = {
    apiVersion: "flowcontrol.apiserver.k8s.io/v1",
    kind: "FlowSchema",
    metadata: { name: `throttle-${name}` },
    spec: {
      matchingPrecedence: 500,
      priorityLevelConfiguration: { name: "catch-all" },
      rules: [{ subjects: [{ kind: "User", user: { name: user } }], resourceRules: [rule] }],
    },
  };
  return [
    {
      text: `until then, reject its excess requests for ${resource}; \`${sh`kubectl delete flowschema throttle-${name}`}\` ends this.`,
      command: sh`echo '${JSON.stringify(schema)}' | ${[kubectl(observation, sh`apply -f -`)]}`,
      destructive: true,
    },
  ];
}
