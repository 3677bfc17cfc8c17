// Goal: each finding about the Kubernetes API server reports its fault, reports nothing for a busy healthy
// server, and names missing data.

import assert from "node:assert/strict";
import { test } from "node:test";
import { diagnose } from "../../../causes/diagnose.ts";
import { ApiMetrics } from "../../../facts/api-metrics.ts";
import type {
  ApiClient,
  ApiRequest,
  KubernetesView,
  MetricsView,
  Observation,
} from "../../../model/observation.ts";
import { type FindingCase, findingOf, occurrencesOf, testFinding } from "../../../testing/finding-cases.ts";
import { healthy, TAKEN_AT, withDown, withKubernetes } from "../../../testing/observe.ts";
import { healthyKubernetes } from "../../../testing/observe-around.ts";
import { healthyEks } from "../../../testing/observe-eks.ts";
import { apiSymptoms } from "../../symptoms/api-symptoms.ts";
import { allFindings } from "../all.ts";

type Series = Readonly<Record<string, number | readonly [first: number, last: number]>>;
type Replica = KubernetesView["replicas"][number];

const STARTED = Date.parse(TAKEN_AT) / 1000 - 5 * 86_400;
const REQUEST = "apiserver_request_duration_seconds";
const STORAGE = "etcd_request_duration_seconds";
const WEBHOOK = "apiserver_admission_webhook_admission_duration_seconds";

/** A histogram in which `count` events of the last 5 s took `seconds` each. */
function timed(name: string, seconds: number, labels = "", count = 100): Series {
  const series: Record<string, readonly [number, number]> = {
    [`${name}_sum${labels === "" ? "" : `{${labels}}`}`]: [0, seconds * count],
    [`${name}_count${labels === "" ? "" : `{${labels}}`}`]: [0, count],
  };
  for (const le of ["0.1", "0.5", "1", "5", "10", "30", "60", "+Inf"]) {
    const isIn = le === "+Inf" || Number(le) >= seconds;
    series[`${name}_bucket{${labels === "" ? "" : `${labels},`}le="${le}"}`] = [0, isIn ? count : 0];
  }
  return series;
}

const FAST: Series = {
  process_start_time_seconds: STARTED,
  'apiserver_request_total{code="200"}': [1000, 2000],
  ...timed(REQUEST, 0.05, 'verb="GET"'),
  ...timed(REQUEST, 3, 'verb="LIST"'),
  ...timed(STORAGE, 0.01),
  ...timed("apiserver_watch_cache_read_wait_seconds", 0.01),
};

function metrics(series: Series): MetricsView {
  // The collector's filter drops what it would not gather.
  const reading = (at: 0 | 1): Record<string, number> => {
    const page = new ApiMetrics();
    for (const [name, value] of Object.entries({ ...FAST, ...series }))
      page.addLine(`${name} ${typeof value === "number" ? value : value[at]}`);
    return page.series;
  };
  return { first: reading(0), last: reading(1), seconds: 5 };
}

/** One replica for each set of series. The series replace those of a healthy replica. */
function api(...replicas: readonly Series[]): Observation {
  const [replica] = healthyKubernetes().replicas;
  return withKubernetes(healthy(), {
    replicas: replicas.map((series) => ({ ...replica!, metrics: metrics(series) })),
    objects: { pods: 5000 },
  });
}

function readyz(body: string, code = 500): Replica {
  return { reached: true, http: { "/readyz?verbose": { code, body, millis: 5 } } };
}

const replicas = (...list: readonly Replica[]): Observation =>
  withKubernetes(healthy(), { replicas: list, kubectl: "kubectl --context=prod" });
const failed = (failedAt: string, error: string): Replica => ({ reached: false, failedAt, error, http: {} });
const fine = readyz("[+]etcd ok\nok", 200);
const noEtcd = readyz(
  "[+]ping ok\n[-]etcd failed: reason withheld\n[-]etcd-readiness failed: reason withheld\n",
);

const hook = {
  name: "policy.example.com",
  failurePolicy: "Fail",
  timeoutSeconds: 10,
  catchAll: true,
  configuration: "validatingwebhookconfiguration policy",
  index: 1,
  service: "policy/webhook",
};
const hooks = (changes: Partial<typeof hook & { hasEndpoints: boolean }>, series: Series = {}): Observation =>
  withKubernetes(api(series), { webhooks: [{ ...hook, ...changes }] });

const request = (verb: ApiRequest["verb"], millis: readonly number[], text?: string): ApiRequest => ({
  verb,
  resource: "configmaps",
  millis,
  ...(text === undefined ? {} : { failed: millis.length, failure: { kind: "error", text } }),
});
const sent = (observation: Observation, ...requests: ApiRequest[]): Observation =>
  withKubernetes(observation, { requests });
const seen = (observation: Observation, client: ApiClient): Observation =>
  withKubernetes(observation, { clients: [client] });

const FAILS_OPEN = { failurePolicy: "Ignore", hasEndpoints: true };
const undecoded = api({ 'apiserver_storage_decode_errors_total{resource="reports.example.com"}': 3 });
const unconverted = withKubernetes(undecoded, {
  testedLists: [
    { resource: "reports.example.com", version: "v2", error: "no response", webhook: "default/issuer" },
  ],
});
const listed = (result: { error?: string }): Observation =>
  withKubernetes(undecoded, {
    testedLists: [{ resource: "reports.example.com", ...result }],
  });
const heldByWebhook = sent(
  hooks(FAILS_OPEN, {
    ...timed(WEBHOOK, 10, `name="${hook.name}"`, 1),
    [`apiserver_admission_webhook_fail_open_count{name="${hook.name}"}`]: [0, 1],
  }),
  request("POST", [10_020]),
);
const withoutMetrics = sent(
  withKubernetes(healthy(), { webhooks: [{ ...hook, ...FAILS_OPEN }] }),
  request("GET", [20, 20, 20]),
  request("POST", [2020, 2020]),
);
const slowDisk = api({
  ...timed(REQUEST, 0.6, 'verb="PATCH"', 6),
  ...timed(STORAGE, 0.59, 'operation="update"', 6),
});
const slowEtcd = api({ ...timed(REQUEST, 4, 'verb="GET"'), ...timed(STORAGE, 4) });
const cacheChecks = (status: string, count: Series[string]): Observation =>
  api({ [`apiserver_storage_consistency_checks_total{status="${status}"}`]: count });
const SECRET_LISTS = 'verb="LIST",resource="secrets"';
const secretLists = (count: number, bytes: number): Observation =>
  api({
    ...timed(REQUEST, 5, SECRET_LISTS, count),
    ...timed("apiserver_response_sizes", bytes, SECRET_LISTS, count),
  });
const LISTER = "system:serviceaccount:ops:lister";
const lister = {
  source: "requests in flight",
  name: LISTER,
  action: "list",
  resource: "secrets",
  count: 9,
} as const;
const reporter = {
  source: "managedFields",
  name: "scanner",
  action: "write",
  resource: "reports",
  count: 40,
} as const;
const reports = (count: number, bytes: number): Observation =>
  seen(
    api({
      'apiserver_resource_objects{resource="reports.example.com"}': count,
      'apiserver_resource_size_estimate_bytes{resource="reports.example.com"}': count * bytes,
    }),
    reporter,
  );
const written = (resource: string, count: number): Observation =>
  seen(api(timed(REQUEST, 0.05, `verb="PUT",resource="${resource}"`, count)), reporter);

const CASES: Readonly<Record<string, readonly FindingCase[]>> = {
  "api.webhook-dead": [
    ["when it fails open and holds writes", heldByWebhook, "critical", '"expression":"false"'],
    ["without pods", hooks({ hasEndpoints: false }), "critical", "/webhooks/1/failurePolicy"],
    ["for few kinds", hooks({ hasEndpoints: false, catchAll: false }), "warning"],
    ["when it may fail", hooks({ hasEndpoints: false, failurePolicy: "Ignore" }), "info"],
    [
      "when calls fail",
      hooks(
        { hasEndpoints: true, catchAll: false },
        {
          [`apiserver_admission_webhook_rejection_count{name="${hook.name}",error_type="calling_webhook_error"}`]:
            [0, 50],
        },
      ),
      "critical",
      "calls of the webhook",
    ],
    ["with pods", hooks({ hasEndpoints: true }), "fine"],
    ["without a list", withKubernetes(healthy(), { webhooks: undefined }), "missing"],
  ],
  "api.webhook-slow": [
    ["when it is dead", heldByWebhook, "fine"],
    ["without metrics", withoutMetrics, "warning", hook.name],
    ["at 7 s", hooks({}, timed(WEBHOOK, 7, `name="${hook.name}"`, 6)), "warning", "matchConditions"],
    ["at its timeout", hooks({}, timed(WEBHOOK, 20, `name="${hook.name}"`)), "critical"],
    ["when fast", hooks({}, timed(WEBHOOK, 0.05, `name="${hook.name}"`)), "fine"],
  ],
  "api.storage-slow": [
    ["when etcd is down", sent(replicas(noEtcd), request("GET", [12_000], "HTTP 504")), "fine"],
    ["when only writes are slow", slowDisk, "warning", "etcd is 98 %"],
    ["when etcd is slow", slowEtcd, "warning", "etcd is"],
    ["when something else is", api(timed(REQUEST, 4, 'verb="GET"')), "fine"],
    ["when all is fast", api({}), "fine"],
  ],
  "api.slow": [
    ["when a webhook holds writes", heldByWebhook, "fine"],
    ["when etcd is fast", api(timed(REQUEST, 4, 'verb="POST"')), "warning", "own work"],
    ["when etcd is slow", slowEtcd, "fine"],
  ],
  "api.list-flood": [
    ["with its client", seen(secretLists(10, 2e7), lister), "warning", `${LISTER} lists secrets`],
    ["without its client", secretLists(10, 2e7), "warning", "could not identify"],
    ["when small lists are slow", secretLists(10, 2000), "fine"],
    ["when an informer starts", secretLists(1, 2e8), "fine"],
  ],
  "api.write-flood": [
    ["at 600/s", written("reports.example.com", 3000), "warning", "scanner writes reports"],
    ["for token reviews", written("tokenreviews.authentication.k8s.io", 3000), "fine"],
  ],
  "api.large-objects": [
    ["of 500 kB", reports(400, 500_000), "info", "written by the client scanner"],
    ["of 5 kB", reports(10_000, 5000), "fine"],
  ],
  "api.down": [
    ["when refused", replicas(failed("tcp", "connect ECONNREFUSED")), "critical", "ECONNREFUSED"],
    [
      "with a bad certificate",
      replicas(failed("tls", "certificate has expired")),
      "critical",
      "check-expiration",
    ],
    ["when all answer", replicas(fine), "fine"],
    ["when a load balancer answers", replicas(readyz("<html>", 503)), "critical", "HTTP 503"],
  ],
  "api.address": [
    ["when one replica is bad", replicas(fine, failed("http", "no answer")), "critical", "1 of 2"],
  ],
  "api.etcd-unready": [
    ["without etcd", replicas(noEtcd), "critical", "crictl ps -a --name kube-apiserver"],
    ["with etcd", replicas(fine), "fine"],
    ["when /readyz is forbidden", replicas(readyz("", 403)), "missing"],
  ],
  "api.unready": [
    ["while it starts", replicas(readyz("[-]poststarthook/rbac failed\n")), "warning", "rbac"],
    ["when only etcd fails", replicas(noEtcd), "fine"],
  ],
  "api.rejecting": [
    ["one client", api(rejected("workload-low")), "warning", "flowschema noisy"],
    ["nodes", api(rejected("node-high")), "critical"],
    ["nobody", api({}), "fine"],
  ],
  "api.list-heavy": [
    ["at 100 to 1", api(lists(50)), "warning", "jobs"],
    ["at 1 to 1", api(lists(50_000)), "fine"],
  ],
  "api.cache-wrong": [
    ["after a failed check", cacheChecks("failure", [1, 2]), "critical"],
    ["long after a failed check", cacheChecks("failure", 2), "info"],
    ["when equal", cacheChecks("success", 9), "fine"],
  ],
  "api.decode": [
    [
      "when the key is lost",
      api({ 'apiserver_storage_decode_errors_total{resource="secrets"}': [3, 9] }),
      "critical",
      "secrets",
    ],
    ["when a conversion fails", unconverted, "fine"],
    ["when its list fails", listed({ error: "failed to decrypt data" }), "critical", "failed to decrypt"],
    ["when its list works again", listed({}), "fine"],
    ["for an old count that could not be tested", undecoded, "info"],
    ["without errors", api({}), "fine"],
  ],
  "api.conversion": [["when a list fails", unconverted, "critical", "describe service issuer"]],
  "api.errors": [
    ["at 9 %", api({ 'apiserver_request_total{code="503"}': [0, 100] }), "warning"],
    ["at 50 %", api({ 'apiserver_request_total{code="500"}': [0, 1000] }), "critical"],
    ["after a few", api({ 'apiserver_request_total{code="504"}': [0, 3] }), "fine"],
    ["when many are terminated", api({ apiserver_request_terminations_total: [0, 100] }), "warning"],
    ["when none", api({}), "fine"],
  ],
};

function rejected(level: string): Series {
  return {
    [`apiserver_flowcontrol_rejected_requests_total{priority_level="${level}",flow_schema="noisy"}`]: [0, 50],
  };
}

function lists(returned: number): Series {
  return {
    'apiserver_storage_list_fetched_objects_total{resource="jobs"}': [0, 50_000],
    'apiserver_storage_list_returned_objects_total{resource="jobs"}': [0, returned],
  };
}

for (const [id, cases] of Object.entries(CASES)) testFinding(id, cases);

test("without an API server, each finding about it says so", () => {
  for (const finding of Object.keys(CASES).filter((one) => one !== "api.address"))
    assert.match(findingOf(finding).check(healthy()).missing!.join(), /--kubeconfig/, finding);
});

test("without metrics, no finding that needs them calls the API server healthy", () => {
  const observation = withKubernetes(healthy());
  for (const finding of [
    "api.storage-slow",
    "api.slow",
    "api.rejecting",
    "api.errors",
    "api.cache-wrong",
    "api.decode",
    "api.conversion",
  ])
    assert.match(findingOf(finding).check(observation).missing!.join(), /no metrics/, finding);
});

test("on EKS nobody is sent to a control-plane node", async () => {
  const observation = withKubernetes(healthyEks(), {
    replicas: [noEtcd, failed("tcp", "connect ECONNREFUSED")],
    server: "https://shop.example",
  });
  const found = diagnose(observation, allFindings()).problems;
  assert.deepEqual(
    found
      .map(({ finding }) => finding.id)
      .filter((id) => /^api/.test(id))
      .sort(),
    ["api.address", "api.etcd-unready"],
  );
  for (const { finding, occurrence } of found) {
    const text = JSON.stringify([occurrence.fix, occurrence.verify]);
    assert.doesNotMatch(text, /crictl|\/etc\/kubernetes|kubeadm/, finding.id);
    if (finding.id === "api.etcd-unready") assert.match(text, /wait 15 minutes.*aws support create-case/);
  }
});

test("a dead etcd comes first", async () => {
  const observation = withKubernetes({ ...healthy(), members: [] }, { replicas: [noEtcd] });
  const { problems } = diagnose(observation, allFindings());
  assert.deepEqual(
    problems.map(({ finding }) => finding.id),
    ["api.etcd-unready"],
  );
  const both = withDown(withDown({ ...observation, members: healthy().members }, "a"), "b");
  assert.equal(diagnose(both, allFindings()).problems[0]!.finding.id, "quorum.lost");
});

const SYMPTOMS: readonly (readonly [when: string, Observation, expected: readonly string[]])[] = [
  ["a healthy server with one pause", sent(api({}), request("POST", [5, 4000, 6, 5, 7])), []],
  ["one slow write of a client", api(timed(REQUEST, 4, 'verb="PUT"', 1)), []],
  ["a webhook", heldByWebhook, [`slow: admission ${hook.name} 10.0`]],
  ["a webhook without metrics", withoutMetrics, [`slow: admission ${hook.name} 2.0`]],
  ["a slow disk", slowDisk, ["slow: etcd 0.6"]],
  [
    "a full queue",
    api(timed("apiserver_flowcontrol_request_wait_duration_seconds", 2, 'priority_level="workload-low"')),
    ["slow: queue workload-low 2.0"],
  ],
  ["rejected clients", api(rejected("workload-low")), ["failed: queue"]],
  [
    "a failed webhook",
    sent(api({}), request("POST", [9], "HTTP 500, failed calling webhook")),
    ["failed: admission"],
  ],
  ["a failed etcd", sent(replicas(noEtcd), request("GET", [9], "HTTP 500")), ["failed: etcd outage"]],
  ["a failed proxy", sent(api({}), request("GET", [9, 9], "HTTP 502")), ["failed: api-outage"]],
  [
    "writes that etcd rejects",
    api({ 'apiserver_request_total{code="500",verb="PUT"}': [0, 9], etcd_request_errors_total: [0, 9] }),
    ["failed: etcd outage space"],
  ],
];

for (const [when, observation, expected] of SYMPTOMS)
  test(`the API server's symptoms: ${when}`, () => {
    const found = apiSymptoms(observation).map(({ kind, aspects, portions }) => {
      const long = portions.filter(({ seconds }) => seconds > 0.1);
      const parts = long.flatMap(({ part, subject = [], seconds }) =>
        [part, subject, seconds.toFixed(1)].flat(),
      );
      return `${kind}: ${[...aspects, ...parts].join(" ")}`;
    });
    assert.deepEqual(found, expected);
  });

test("on EKS, the symptom says whether the user or AWS has to act", () => {
  const onEks = ({ kubernetes }: Observation): string =>
    apiSymptoms({ ...healthyEks(), kubernetes: kubernetes! })[0]!.summary;
  assert.match(onEks(heldByWebhook), /yours, not AWS's: an admission webhook/);
  assert.match(onEks(sent(secretLists(10, 2e7), request("GET", [3000]))), /yours, not AWS's: .*secrets/);
  assert.match(onEks(slowDisk), /the cause is AWS's: etcd/);
});

test("a saved page of the API server shows a database near its quota", () => {
  const page = {
    ...metrics({ 'apiserver_storage_size_bytes{storage_cluster_id="etcd-0"}': 8.4e9 }),
    isSaved: true,
  };
  const observation = withKubernetes(
    { ...healthy(), members: [] },
    { replicas: [{ reached: true, http: {}, metrics: page }] },
  );
  assert.match(occurrencesOf("api.storage", observation)[0]!.summary, /7\.8 GiB/);
});

test("api.down points at the command's --server first", () => {
  const [found] = occurrencesOf("api.down", {
    ...replicas(failed("tcp", "connect ECONNREFUSED")),
    attempt: { source: "given", outcome: "fails", command: "kubectl get po --server=https://a:1" },
  });
  assert.match(found!.fix[0]!.text, /--server/);
});
