// Goal: AWS's responses lead to the expected findings, and refused calls are reported with advice. Method:
// AWS's own clients call a test server that uses their wire format.
import assert from "node:assert/strict";
import { test } from "node:test";
import { diagnose } from "../../../causes/diagnose.ts";
import type { EksAnswers, EksLogs } from "../../../facts/eks-facts.ts";
import { HEALTH_CODES } from "../../../facts/eks-health-codes.ts";
import type { Observation } from "../../../model/observation.ts";
import { terminalReport } from "../../../report/terminal.ts";
import { allFindings } from "../../../rules/findings/all.ts";
import { healthyAnswers, series } from "../../../testing/observe-eks.ts";
import { lookAtEks } from "../../look-eks.ts";
import { type Fault, serveAws } from "./testing/aws-server.ts";

/** Loading AWS's clients alone takes many seconds on a busy machine. */
const DEADLINE_MILLIS = 300_000;
const KEYS = { AWS_ACCESS_KEY_ID: "planted-id", AWS_SECRET_ACCESS_KEY: "planted-secret" };
// The settings of the machine that runs the tests must not matter. Without a PATH, this file needs its own process.
for (const name of Object.keys(process.env)) if (name.startsWith("AWS_")) delete process.env[name];
Object.assign(process.env, KEYS, {
  PATH: "/nonexistent",
  AWS_EC2_METADATA_DISABLED: "true",
  AWS_CONFIG_FILE: "/nonexistent",
  AWS_SHARED_CREDENTIALS_FILE: "/nonexistent",
});

type Look = { readonly observation: Observation; readonly calls: readonly string[] };

async function look(
  changes: EksAnswers = {},
  faults: Readonly<Record<string, Fault>> = {},
  timeoutMillis = DEADLINE_MILLIS,
  logs = false,
): Promise<Look> {
  const { endpoint, calls, close } = await serveAws({ ...healthyAnswers(Date.now()), ...changes }, faults);
  try {
    const asked = { name: "shop", region: "eu-central-1", profile: "", endpoint, logs };
    return { observation: await lookAtEks(asked, timeoutMillis), calls };
  } finally {
    close();
  }
}

async function found(observation: Observation): Promise<string[]> {
  const { problems } = diagnose(observation, allFindings());
  return problems
    .filter(({ occurrence }) => occurrence.severity !== "info")
    .map(({ finding, occurrence }) => `${finding.id} ${occurrence.subject ?? ""}`.trim());
}

test("a healthy cluster: every answer arrives, nothing is found, nothing is written", async () => {
  const now = Date.now();
  const answers = healthyAnswers(now);
  const { observation, calls } = await look(answers);
  assert.deepEqual(observation.gaps, []);
  const got = observation.eks!.answers as EksAnswers;
  assert.deepEqual(got.DescribeUpdate, answers.DescribeUpdate);
  assert.deepEqual(got.GetMetricData, answers.GetMetricData);
  assert.deepEqual(Object.keys(got).sort(), Object.keys(answers).sort());
  assert.deepEqual(await found(observation), []);
  for (const call of calls) assert.match(call, /^(Describe|List|Get)[A-Z]|^readyz$/);
  assert.doesNotMatch(JSON.stringify(observation), /planted/);
});

test("every health code, an unknown one, and none at all", async () => {
  const codes = [...Object.keys(HEALTH_CODES), "BrandNewCode"];
  assert.equal(codes.length, 20);
  const cluster = healthyAnswers(Date.now()).DescribeCluster!;
  const issues = codes.map((code) => ({ code, message: `about ${code}`, resourceIds: ["r-1"] }));
  const { observation } = await look({ DescribeCluster: { ...cluster, health: { issues } } });
  assert.deepEqual((await found(observation)).sort(), codes.map((code) => `eks.health ${code}`).sort());
  const { observation: other } = await look({ DescribeCluster: { ...cluster, health: null } });
  assert.deepEqual(await found(other), []);
});

test("a gap in CloudWatch is reported", async () => {
  const now = Date.now();
  const { observation } = await look({
    GetMetricData: { apiserver_request_total: [[Math.floor(now / 60_000) * 60 - 3600, 5]] },
  });
  assert.deepEqual((await found(observation)).sort(), ["eks.metric-gap"]);
});

test("limits, metrics and events lead to their findings", async () => {
  const now = Date.now();
  const { GetMetricData } = healthyAnswers(now);
  const { observation } = await look({
    DescribeEvents: [{ arn: "a", eventTypeCode: "AWS_EKS_DOWN", eventTypeCategory: "issue" }],
    GetMetricData: {
      ...GetMetricData,
      etcd_mvcc_db_total_size_in_use_in_bytes: series(now, 14 * 1024 ** 3),
      apiserver_flowcontrol_current_executing_seats: series(now, 1900),
      apiserver_request_total_429: series(now, 9),
      apiserver_request_total_5XX: series(now, 600),
      apiserver_request_duration_seconds_PUT_P99: series(now, 5),
      apiserver_admission_webhook_admission_duration_seconds: series(now, 7),
    },
  });
  assert.deepEqual((await found(observation)).sort(), [
    "eks.aws-event AWS_EKS_DOWN",
    "eks.db-size",
    "eks.errors",
    "eks.latency",
    "eks.seats",
    "eks.throttled",
    "eks.webhook-slow",
  ]);
});

const LOGS: EksLogs = {
  minutes: 15,
  clients: [{ client: "scanner/v1 (list)", verb: "list", requests: 900, seconds: 4000.5 }],
  refused: [{ client: "scanner/v1 (pods)", code: 429, requests: 80 }],
  storage: [{ text: "etcdserver request timed out", times: 40 }],
};
const WRITTEN = { clusterLogging: [{ types: ["api", "audit"], enabled: true }] };

test("--logs finds heavy clients and errors of etcd, and costs nothing where no logs are written", async () => {
  const { DescribeCluster } = healthyAnswers(Date.now());
  const on = { DescribeCluster: { ...DescribeCluster, logging: WRITTEN }, GetQueryResults: LOGS };
  const { observation } = await look(on, {}, DEADLINE_MILLIS, true);
  assert.deepEqual(observation.gaps, []);
  assert.deepEqual((observation.eks!.answers as EksAnswers).GetQueryResults, LOGS);
  assert.deepEqual(await found(observation), ["eks.log-storage"]);
  const { problems } = diagnose(observation, allFindings());
  assert.match(JSON.stringify(problems), /scanner\/v1 \(list\) takes most of the API server's time/);

  const off = await look(
    { ...on, DescribeCluster: { ...DescribeCluster, logging: {} } },
    {},
    DEADLINE_MILLIS,
    true,
  );
  assert.match(off.observation.gaps[0]!.advice, /update-cluster-config .*"audit"/);
  assert.equal(off.calls.includes("StartQuery"), false);
  const { calls } = await look(on);
  assert.equal(calls.includes("StartQuery"), false);
});

/** The answers are made when their test runs, because old metrics are a finding of their own. */
const ENDINGS: readonly (readonly [string, () => EksAnswers, readonly RegExp[]])[] = [
  [
    "an update runs and is felt: wait and retry",
    () => ({
      DescribeUpdate: [{ id: "u9", type: "VersionUpdate", status: "InProgress" }],
      GetMetricData: failing(),
    }),
    [/^AWS is working on an update .*Now: wait 15 minutes and retry with back-off/],
  ],
  [
    "a fault inside AWS: the case with its evidence and the ready command",
    () => withIssue("InternalFailure"),
    [/Now: open a support case/, /aws support create-case --region us-east-1 .*about InternalFailure/],
  ],
  [
    "the owner's fault: the command that fixes it",
    () => withIssue("KmsKeyDisabled"),
    [/Now: enable the key now/, /aws kms enable-key --region eu-central-1 --key-id r-1/],
  ],
  [
    "a lost cluster: what to save before it is created again",
    () => withIssue("VpcNotFound"),
    [/Save all manifests now/, /get "\$r" -A -o yaml/, /take a snapshot of each/, /Create a new cluster/],
  ],
];

function failing(): NonNullable<EksAnswers["GetMetricData"]> {
  const now = Date.now();
  return { ...healthyAnswers(now).GetMetricData, apiserver_request_total_5XX: series(now, 600) };
}

function withIssue(code: string): EksAnswers {
  const { DescribeCluster } = healthyAnswers(Date.now());
  const issues = [{ code, message: `about ${code}`, resourceIds: ["r-1"] }];
  return { DescribeCluster: { ...DescribeCluster, health: { issues } } };
}

for (const [ending, answers, expected] of ENDINGS)
  test(`the report ends with advice; ${ending}`, async () => {
    const { observation } = await look(answers());
    const report = terminalReport(diagnose(observation, allFindings()), {
      ...{ width: 10_000, colours: false, all: false },
    });
    for (const text of expected) assert.match(report, text);
  });

const DENIED = { code: 403, type: "AccessDeniedException", message: "User is not authorized" };

for (const [operation, action] of Object.entries({
  DescribeCluster: "eks:DescribeCluster",
  ListUpdates: "eks:ListUpdates",
  DescribeUpdate: "eks:DescribeUpdate",
  DescribeClusterVersions: "eks:DescribeClusterVersions",
  ListMetrics: "cloudwatch:ListMetrics",
  GetMetricData: "cloudwatch:GetMetricData",
  DescribeEvents: "health:DescribeEvents",
  DescribeSeverityLevels: "support:DescribeSeverityLevels",
  DescribeServices: "support:DescribeServices",
  StartQuery: "logs:StartQuery",
  GetQueryResults: "logs:GetQueryResults",
}))
  test(`without the permission for ${action} the rest is seen`, async () => {
    const { DescribeCluster } = healthyAnswers(Date.now());
    const answers = { DescribeCluster: { ...DescribeCluster, logging: WRITTEN } };
    const { observation } = await look(
      answers,
      { [operation]: DENIED },
      DEADLINE_MILLIS,
      action.startsWith("logs"),
    );
    assert.equal(observation.gaps.length, 1, JSON.stringify(observation.gaps));
    assert.match(observation.gaps[0]!.advice, new RegExp(`allow the action ${action} `));
    assert.ok(Object.keys(observation.eks!.answers).length >= 5);
    assert.deepEqual(await found(observation), []);
  });

test("a support plan without an API: the case is opened in the console", async () => {
  const plan = { code: 400, type: "SubscriptionRequiredException" };
  const cluster = healthyAnswers(Date.now()).DescribeCluster!;
  const { observation } = await look(
    { DescribeCluster: { ...cluster, status: "FAILED" } },
    { DescribeSeverityLevels: plan, DescribeEvents: plan },
  );
  assert.match(observation.gaps.map(({ advice }) => advice).join("\n"), /health\/status[\s\S]*support\/home/);
  const { verdict } = diagnose(observation, allFindings());
  assert.match(verdict, /open a support case at https:/);
});

test("a throttled call to any service is retried, and then reported", async () => {
  const { observation, calls } = await look(
    {},
    {
      ListUpdates: { code: 429, type: "ThrottlingException" },
      GetMetricData: { code: 400, type: "Throttling", message: "Rate exceeded" },
      DescribeEvents: { code: 400, type: "ThrottlingException" },
      DescribeSeverityLevels: { code: 400, type: "ThrottlingException" },
    },
  );
  assert.equal(calls.filter((call) => call === "ListUpdates").length, 3);
  assert.equal(observation.gaps.length, 4);
  for (const { advice } of observation.gaps) assert.match(advice, /again in a minute/);
});

test("a call that hangs ends with the deadline", async () => {
  const { observation } = await look({}, { ListUpdates: "hang" }, 3000);
  assert.ok(observation.gaps.length > 0);
  for (const { why, advice } of observation.gaps) {
    assert.match(why, /no answer in time/);
    assert.match(advice, /--timeout/);
  }
});

test("API servers that differ", async () => {
  let calls = 0;
  const faults = {
    get readyz(): Fault {
      const isBad = calls++ % 2 === 1;
      return { code: isBad ? 500 : 200, type: isBad ? "[-]etcd failed" : "ok" };
    },
  };
  const { observation } = await look({}, faults);
  assert.ok((await found(observation)).includes("api.unready"), (await found(observation)).join());
});

test("no cluster of this name, no network, no credentials: one gap each", async () => {
  const absent = await look({}, { DescribeCluster: { code: 404, type: "ResourceNotFoundException" } });
  const asked = { name: "shop", region: "eu-central-1", profile: "" };
  const offline = await lookAtEks({ ...asked, endpoint: "http://127.0.0.1:1" }, DEADLINE_MILLIS);
  for (const name of Object.keys(KEYS)) delete process.env[name];
  const stranger = await look();
  Object.assign(process.env, KEYS);
  const advice = [absent.observation, offline, stranger.observation].map(({ eks, gaps }) => {
    assert.equal(eks, undefined);
    assert.equal(gaps.length, 1);
    return gaps[0]!.advice;
  });
  assert.match(advice[0]!, /aws eks list-clusters --region eu-central-1/);
  assert.match(advice[1]!, /check DNS/);
  assert.match(advice[2]!, /aws sts get-caller-identity/);
});

test("a running update is found anywhere in the list, and a list that was cut proves nothing", async () => {
  const updates = (count: number, running: number) =>
    Array.from({ length: count }, (_, at) => ({
      id: `u${at}`,
      status: at === running ? "InProgress" : "Successful",
    }));
  const stateOf = async (list: ReturnType<typeof updates>) => {
    const { observation } = await look({ DescribeUpdate: list });
    const { occurrences, missing } = allFindings()
      .find(({ id }) => id === "eks.update-running")!
      .check(observation);
    return [occurrences.length, missing, observation.gaps.map(({ why }) => why)];
  };
  assert.deepEqual(await stateOf(updates(36, 18)), [1, undefined, []]);
  assert.deepEqual(await stateOf(updates(44, 43)), [
    0,
    ["AWS's response to DescribeUpdate is incomplete"],
    ["only the first 20 pages of ListUpdates were read"],
  ]);
});

test("an event of AWS Health counts only if it concerns the region, the account or this cluster", async () => {
  const cluster = "arn:aws:eks:eu-central-1:111122223333:cluster";
  const event = (eventTypeCode: string, entity?: string) => ({
    arn: `event ${entity}`,
    eventTypeCode,
    eventTypeCategory: "issue",
    eventScopeCode: entity ? "ACCOUNT_SPECIFIC" : "PUBLIC",
  });
  const DescribeEvents = [
    event("REGION"),
    event("ACCOUNT", "111122223333"),
    event("OURS", `${cluster}/shop`),
    event("OTHER", `${cluster}/shop-2`),
  ];
  const codes = async ({ observation }: Look) =>
    (await found(observation)).map((text) => text.split(" ")[1]).sort();
  assert.deepEqual(await codes(await look({ DescribeEvents })), ["ACCOUNT", "OURS", "REGION"]);
  const denied = await look({ DescribeEvents }, { DescribeAffectedEntities: DENIED });
  assert.deepEqual(await codes(denied), ["REGION"]);
  assert.match(denied.observation.gaps[0]!.advice, /allow the action health:DescribeAffectedEntities /);
});

test("a printed aws command goes to the account that the doctor has examined", async () => {
  const { observation } = await look(withIssue("KmsKeyDisabled"));
  const eks = { ...observation.eks!, profile: "ops", login: "the role admin" };
  const [step] = diagnose({ ...observation, eks }, allFindings()).problems[0]!.occurrence.fix;
  assert.match(step!.command!, /^aws --profile ops kms enable-key /);
  assert.match(step!.text, /Log in to AWS with the role admin first/);
});
