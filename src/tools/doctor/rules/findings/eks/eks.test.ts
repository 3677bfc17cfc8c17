// Goal: each finding about an EKS cluster reports its fault from its threshold on, and names missing data.
// Method: small changes to a healthy cluster, as AWS describes it.

import assert from "node:assert/strict";
import { test } from "node:test";
import { diagnose } from "../../../causes/diagnose.ts";
import type { EksAnswers, EksCluster, EksLogs, EksUpdate } from "../../../facts/eks-facts.ts";
import { HEALTH_CODES } from "../../../facts/eks-health-codes.ts";
import type { Observation } from "../../../model/observation.ts";
import { type FindingCase, findingOf, repairOf, testFinding } from "../../../testing/finding-cases.ts";
import {
  type EksChanges,
  healthyEks,
  replica,
  withCloudWatch,
  withEks,
} from "../../../testing/observe-eks.ts";
import { WEBHOOK_TIME } from "../../symptoms/api-time.ts";
import { allFindings } from "../all.ts";

const SEEN = healthyEks();
const ANSWERS = SEEN.eks!.answers as EksAnswers;
const CASE = "aws support create-case";
const GIB = 1024 ** 3;
const IN_USE = "etcd_mvcc_db_total_size_in_use_in_bytes";

const answer = (changes: EksChanges): Observation => withEks(SEEN, changes);
const cluster = (changes: EksCluster): Observation =>
  answer({ DescribeCluster: { ...ANSWERS.DescribeCluster, ...changes } });
const ago = (minutes: number): string => new Date(Date.parse(SEEN.takenAt) - minutes * 60_000).toISOString();
const update = (changes: EksUpdate): Observation =>
  answer({ DescribeUpdate: [{ id: "u9", type: "ConfigUpdate", status: "Successful", ...changes }] });
const watch = (values: Parameters<typeof withCloudWatch>[1]): Observation => withCloudWatch(SEEN, values);
const failing = Array.from({ length: 180 }, (_, at) => (at < 150 ? 0 : 600));
const unreached = { reached: false, failedAt: "tcp", error: "ETIMEDOUT", http: {} };
const offline = (observation: Observation): Observation => ({
  ...observation,
  kubernetes: { server: "https://shop.example", replicas: [unreached, unreached] },
});

function searched(logs: Partial<EksLogs>): Observation {
  const clients = [{ client: "scanner/v1 (list)", verb: "list", requests: 9, seconds: 90 }];
  return answer({ GetQueryResults: { minutes: 15, clients, refused: [], storage: [], ...logs } });
}

const CASES: Readonly<Record<string, readonly FindingCase[]>> = {
  "eks.status": [
    ["when creating it failed", cluster({ status: "FAILED" }), "critical", CASE],
    ["when it is pending", cluster({ status: "PENDING" }), "critical"],
  ],
  "eks.update-running": [
    ["during an update", update({ status: "InProgress", createdAt: ago(3) }), "info", "ConfigUpdate"],
    ["during an update that is felt", offline(update({ status: "InProgress" })), "warning"],
  ],
  "eks.after-update": [
    [
      "when failures followed an update",
      withCloudWatch(update({ createdAt: ago(45) }), { apiserver_request_total_5XX: failing }),
      "warning",
      "ConfigUpdate",
    ],
    [
      "when failures came before it",
      withCloudWatch(update({ createdAt: ago(10) }), { apiserver_request_total_5XX: failing }),
      "fine",
    ],
    ["without metrics", answer({ GetMetricData: undefined }), "missing"],
  ],
  "eks.db-size": [
    ["at 60 %", watch({ [IN_USE]: 9.6 * GIB }), "fine"],
    ["at 70 %", watch({ [IN_USE]: 11.2 * GIB }), "warning", "11 GiB of at most 16 GiB"],
    ["at 85 %", watch({ [IN_USE]: 13.6 * GIB }), "critical"],
    [
      "when it is full within a day",
      watch({ [IN_USE]: Array.from({ length: 180 }, (_, at) => (2 + at / 100) * GIB) }),
      "warning",
      "full in",
    ],
    ["without the tier's limit", answer({ DescribeClusterVersions: undefined }), "missing"],
  ],
  "eks.db-read-only": [
    ["when it is full", watch({ [IN_USE]: 16 * GIB }), "critical", "eventTtl=10m"],
    [
      "when the API server says so",
      {
        ...SEEN,
        kubernetes: { server: "s", replicas: [replica(500, "etcdserver: mvcc: database space exceeded")] },
      },
      "critical",
    ],
    ["without a size", answer({ GetMetricData: {} }), "missing"],
  ],
  "eks.db-objects": [
    [
      "when events fill it",
      {
        ...watch({ [IN_USE]: 12 * GIB }),
        kubernetes: { server: "s", replicas: [], objects: { events: 900_000, pods: 9 } },
      },
      "warning",
      "events has the most objects",
    ],
    ["without numbers of objects", watch({ [IN_USE]: 12 * GIB }), "missing"],
  ],
  "eks.seats": [
    [
      "at 70 % of its seats",
      watch({ apiserver_flowcontrol_current_executing_seats: 1400 }),
      "warning",
      "2000",
    ],
    ["at 90 % of its seats", watch({ apiserver_flowcontrol_current_executing_seats: 1800 }), "critical"],
    [
      "on a tier without guaranteed seats",
      cluster({ controlPlaneScalingConfig: { tier: "standard" } }),
      "missing",
    ],
  ],
  "eks.throttled": [
    ["when it refuses every minute", watch({ apiserver_request_total_429: 3 }), "warning"],
    ["when it refused once", watch({ apiserver_request_total_429: [0, 0, 0, 9, 0, 0, 0] }), "fine"],
  ],
  "eks.errors": [
    ["when 0.5 % fail", watch({ apiserver_request_total_5XX: 30 }), "warning", CASE],
    ["when 5 % fail", watch({ apiserver_request_total_5XX: 300 }), "critical"],
  ],
  "eks.latency": [
    [
      "when writes are slow",
      watch({ apiserver_request_duration_seconds_PUT_P99: 3 }),
      "warning",
      "PUT 3.0 s",
    ],
    ["when lists take 20 s", watch({ apiserver_request_duration_seconds_LIST_P99: 20 }), "fine"],
  ],
  "eks.webhook-slow": [
    ["at 2 s", watch({ [WEBHOOK_TIME]: 2 }), "warning"],
    ["at 9 s", watch({ [WEBHOOK_TIME]: 9 }), "critical"],
  ],
  "eks.metric-gap": [
    ["when nothing arrives", answer({ GetMetricData: {} }), "warning"],
    ["on a cluster of an hour ago", withEks(cluster({ createdAt: ago(30) }), { GetMetricData: {} }), "fine"],
  ],
  "eks.aws-event": [
    [
      "with an open issue",
      answer({
        DescribeEvents: [
          { arn: "a", eventTypeCode: "AWS_EKS_ISSUE", eventTypeCategory: "issue", statusCode: "open" },
        ],
      }),
      "warning",
    ],
    [
      "with planned work",
      answer({ DescribeEvents: [{ eventTypeCategory: "scheduledChange", statusCode: "upcoming" }] }),
      "info",
    ],
  ],
  "eks.unreachable": [
    ["when no connection comes about", offline(SEEN), "critical", CASE],
    [
      "when only some addresses may connect",
      offline(cluster({ resourcesVpcConfig: { publicAccessCidrs: ["192.0.2.0/24"] } })),
      "critical",
      "checkip",
    ],
    [
      "when only the VPC may connect",
      offline(cluster({ resourcesVpcConfig: { endpointPublicAccess: false } })),
      "critical",
      "private endpoint",
    ],
  ],
  "eks.log-clients": [
    ["with the heaviest", searched({}), "info", "scanner/v1 (list)"],
    ["without a search of the logs", SEEN, "missing"],
  ],
  "eks.log-storage": [
    [
      "when requests time out",
      searched({ storage: [{ text: "request timed out", times: 30 }] }),
      "warning",
      CASE,
    ],
    [
      "when the database is full",
      searched({ storage: [{ text: "mvcc: database space exceeded", times: 1 }] }),
      "critical",
      "eventTtl=10m",
    ],
    [
      "when clients resume old watches",
      searched({ storage: [{ text: "mvcc: required revision has been compacted", times: 500 }] }),
      "fine",
    ],
  ],
  "eks.health": [
    ...Object.keys(HEALTH_CODES).map((code): FindingCase => {
      const issues = [{ code, message: "why", resourceIds: ["r-1"] }];
      return [
        `for ${code}`,
        cluster({ health: { issues } }),
        code === "Other" ? "warning" : "critical",
        code,
      ];
    }),
    [
      "for a code of the future",
      cluster({ health: { issues: [{ code: "constructor" }] } }),
      "warning",
      "constructor",
    ],
  ],
};

for (const [id, cases] of Object.entries(CASES)) testFinding(id, cases);

test("nothing is judged without AWS's answers", () => {
  const silent = withEks(SEEN, Object.fromEntries(Object.keys(ANSWERS).map((name) => [name, undefined])));
  for (const finding of Object.keys(CASES).map(findingOf)) {
    const { occurrences, missing = [] } = finding.check(silent);
    assert.deepEqual([occurrences.length, missing.length > 0], [0, true], finding.id);
    assert.equal(
      finding.check(SEEN).occurrences.filter(({ severity }) => severity !== "info").length,
      0,
      finding.id,
    );
  }
});

test("the support case can be pasted, holds the evidence, and asks for no severity that the account lacks", () => {
  const observation = withEks(
    cluster({ health: { issues: [{ code: "InternalFailure", message: "it's broken\nbadly" }] } }),
    {
      DescribeSeverityLevels: [{ code: "low" }, { code: "normal" }],
    },
  );
  const diagnosis = diagnose(observation, [findingOf("eks.health")]);
  assert.match(diagnosis.verdict, /Now: open a support case\.$/);
  const command = diagnosis.problems[0]!.occurrence.fix.flatMap(({ command: one = [] }) => one)[0]!;
  assert.match(command, /^aws support create-case .*--severity-code normal .*--communication-body \$'/);
  assert.match(command, /arn:aws:eks:eu-central-1:111122223333:cluster\/shop/);
  assert.match(command, /it\\047s broken\\nbadly/);
  assert.doesNotMatch(command, /\n/);
});

test("the data of a lost cluster is saved first", () => {
  const steps = repairOf("eks.health", cluster({ health: { issues: [{ code: "VpcNotFound" }] } }));
  assert.match(steps, /^-: for r in \$\(kubectl api-resources.*kubectl get pv.*create-case.*a new cluster/s);
});

const lookup = { name: "a.eks.amazonaws.com", millis: 5, addresses: [], nameServers: [], error: "EAI_AGAIN" };
const OWN_FAULTS = [
  ["DNS", "api.name-lookup", { lookup }, "dns", "EAI_AGAIN"],
  ["route", "api.address", {}, "tcp", "connect ENETUNREACH"],
  ["proxy", "api.address", { proxy: "http://proxy:3128" }, "tcp", "proxyconnect tcp: ECONNREFUSED"],
  ["CA", "api.down", {}, "tls", "x509: certificate signed by unknown authority"],
] as const;
for (const [part, id, route, failedAt, error] of OWN_FAULTS)
  test(`AWS is not blamed for the client's ${part}, whether or not AWS responds`, () => {
    const kubernetes = {
      server: "https://a.eks.amazonaws.com",
      replicas: [{ reached: false, failedAt, error, http: {} }],
    };
    const { eks: _, ...withoutAws } = SEEN;
    for (const seen of [SEEN, withoutAws]) {
      const { problems } = diagnose({ ...seen, kubernetes, route }, allFindings());
      assert.equal(problems[0]?.finding.id, id);
      assert.doesNotMatch(
        JSON.stringify(problems.map(({ occurrence }) => occurrence.fix)),
        /support|load balancer/,
      );
    }
  });
