// Goal: the collector reads everything that findings need, changes nothing, and reports each failure
// within its deadline. Method: a small HTTPS server on loopback that responds like an API server.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { ApiMetrics } from "../../../facts/api-metrics.ts";
import type { KubernetesView } from "../../../model/observation.ts";
import { healthy, TAKEN_AT, withKubernetes } from "../../../testing/observe.ts";
import { healthyNode } from "../../../testing/observe-around.ts";
import { Deadline } from "../deadline.ts";
import { withAuditLog } from "./audit-log.ts";
import { findKubeconfig } from "./kubeconfig.ts";
import { type CollectedKubernetes, collectKubernetes } from "./kubernetes.ts";
import { type ApiServer, serveApi } from "./testing/api-server.ts";

const TOKEN = "planted-secret-token";
const READINGS_APART_MILLIS = 20;
const items = (...list: readonly unknown[]): unknown => ({ items: list });

const ANSWERS: Readonly<Record<string, unknown>> = {
  "/livez": "ok",
  "/readyz": "[+]ping ok\n[+]etcd ok\nreadyz check passed\n",
  "/api/v1/namespaces/default": {},
  "/api/v1/namespaces/default/serviceaccounts": items(),
  "/api/v1/namespaces/default/configmaps": {},
  "/debug/api_priority_and_fairness/dump_requests": `PriorityLevelName, UserName, Verb, APIPath, Resource
exempt,       admin,  get,  /debug/api_priority_and_fairness/dump_requests,
workload-low, lister, list, /api/v1/secrets, secrets
`,
  "/version": { gitVersion: "v1.37.2" },
  "/apis/apiregistration.k8s.io/v1/apiservices": items(
    { metadata: { name: "v1." }, spec: {} },
    {
      metadata: { name: "v1beta1.metrics.k8s.io" },
      spec: { service: { namespace: "kube-system", name: "metrics-server" } },
      status: { conditions: [{ type: "Available", status: "False", reason: "MissingEndpoints" }] },
    },
  ),
  "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations": items({
    metadata: { name: "policy" },
    webhooks: [
      {
        name: "policy.example.com",
        clientConfig: { service: { namespace: "policy", name: "webhook" } },
        rules: [{ apiGroups: ["*"], resources: ["*/*"] }],
      },
    ],
  }),
  "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations": items(),
  "/apis/discovery.k8s.io/v1/namespaces/policy/endpointslices": items({
    endpoints: [{ conditions: { ready: false } }],
  }),
};

type Play = {
  /** Replaces the status code of matching paths. */
  readonly code?: readonly [path: RegExp, code: number];
  readonly hangs?: RegExp;
  readonly hangsUp?: boolean;
};

let play: Play = {};
let scrapes = 0;
const methods = new Set<string>();
const connections = new Set<unknown>();
let server: ApiServer;
let port = 0;

before(async () => {
  server = await serveApi((request, response) => {
    const path = request.url!.split("?")[0]!;
    methods.add(`${request.method}${request.url!.includes("?dryRun=All&") ? " as a dry run" : ""}`);
    connections.add(request.socket);
    if (play.hangs?.test(path) === true) return;
    if (play.hangsUp === true) {
      request.socket.destroy();
      return;
    }
    const isKnown = request.headers.authorization === `Bearer ${TOKEN}`;
    const code = play.code?.[0].test(path) === true ? play.code[1] : isKnown ? 200 : 401;
    const body = path === "/metrics" ? metricsPage() : ANSWERS[path];
    response.statusCode = body === undefined ? 404 : code;
    response.end(typeof body === "string" ? body : JSON.stringify(body ?? {}));
  });
  port = server.port;
});

after(() => server.close());

function metricsPage(): string {
  scrapes++;
  return `# HELP x y
process_start_time_seconds 1.7e+09
apiserver_request_total{code="200",resource="pods",verb="GET"} ${10 * scrapes}
apiserver_request_total{code="200",resource="secrets",verb="GET"} 1
apiserver_resource_objects{group="batch",resource="jobs"} 7
rest_client_requests_total{host="10.0.0.1"} 5
`;
}

async function look(
  change: Play & { readonly token?: string; readonly cluster?: string; readonly millis?: number } = {},
): Promise<CollectedKubernetes> {
  play = change;
  const { token = TOKEN, cluster = "certificate-authority: cert.pem", millis = 60_000 } = change;
  const path = join(server.directory, "config");
  writeFileSync(
    path,
    `{contexts: [{name: a, context: {cluster: a, user: a}}], clusters: [{name: a, cluster: {server: "https://127.0.0.1:${port}", ${cluster}}}], users: [{name: a, user: {token: "${token}"}}]}`,
  );
  return collectKubernetes(
    findKubeconfig({ kubeconfig: path, context: "" })!,
    new Deadline(millis),
    READINGS_APART_MILLIS,
  );
}

function viewOf(observation: CollectedKubernetes): KubernetesView {
  assert.ok(observation.kubernetes !== undefined, JSON.stringify(observation.gaps));
  return observation.kubernetes;
}

test("a healthy API server is seen over new connections, and only read", async () => {
  connections.clear();
  const observation = await look();
  const view = viewOf(observation);
  assert.deepEqual(observation.gaps, []);
  assert.deepEqual([...methods].sort(), ["GET", "POST as a dry run"]);
  assert.ok(connections.size >= 6, "one for each look, and those of the resources");
  assert.equal(view.replicas.filter(({ reached }) => reached).length, 5);
  assert.deepEqual(
    view.requests!.map(({ verb, failed }) => [verb, failed]),
    ["GET", "LIST", "POST"].map((verb) => [verb, undefined]),
  );
  assert.deepEqual([view.priorityLevel, view.clients!.map(({ name }) => name)], ["exempt", ["lister"]]);
  assert.equal(view.version, "v1.37.2");
  assert.deepEqual(
    view.apiServices!.map(({ name, available }) => [name, available]),
    [["v1beta1.metrics.k8s.io", false]],
  );
  const [webhook] = view.webhooks!;
  assert.deepEqual([webhook!.hasEndpoints, webhook!.catchAll, webhook!.failurePolicy], [false, true, "Fail"]);
  assert.deepEqual(view.objects, { "jobs.batch": 7 });
  assert.ok(!JSON.stringify(observation).includes(TOKEN));
});

test("connections that lead to one process count once, with two readings", async () => {
  const measured = viewOf(await look()).replicas.flatMap(({ metrics }) => metrics ?? []);
  assert.equal(measured.length, 1);
  const [{ first, last, seconds }] = measured as [NonNullable<(typeof measured)[0]>];
  assert.ok(seconds > 0);
  const series = 'apiserver_request_total{code="200",verb="GET"}';
  assert.ok(last[series]! > first[series]!);
  assert.equal(
    Object.keys(last).some((name) => name.startsWith("rest_client")),
    false,
  );
});

test("each refusal is a gap with its own advice", async () => {
  const expired = await look({ token: "expired" });
  assert.equal(viewOf(expired).replicas[0]!.failedAt, "auth");
  assert.equal(expired.gaps.length, 1);
  assert.match(expired.gaps[0]!.advice, /log in again/);
  const forbidden = await look({ code: [/metrics|webhook/, 403] });
  const whats = forbidden.gaps.map(({ what }) => what).join("; ");
  for (const word of [/metrics of/, /validatingwebhook/]) assert.match(whats, word);
  assert.match(forbidden.gaps[0]!.advice, /cluster roles/);
  assert.equal(viewOf(forbidden).webhooks, undefined);
});

test("a dry run that is denied is a gap, and one that fails is recorded", async () => {
  const denied = await look({ code: [/configmaps/, 403] });
  assert.deepEqual(
    viewOf(denied).requests!.map(({ verb }) => verb),
    ["GET", "LIST"],
  );
  assert.match(denied.gaps[0]!.advice, /may create configmaps/);
  const write = viewOf(await look({ code: [/configmaps/, 500] })).requests!.at(-1)!;
  assert.deepEqual([write.failed, write.failure], [write.millis.length, { kind: "error", text: "HTTP 500" }]);
});

test("the audit log names the recent clients", async () => {
  const event = (userAgent: string, stageTimestamp: string): string =>
    JSON.stringify({
      stage: "ResponseComplete",
      verb: "list",
      user: { username: "ops" },
      objectRef: { resource: "secrets" },
      userAgent,
      stageTimestamp,
    });
  const lines = ["cut off}", event("old/v1", "2020-01-01T00:00:00Z"), event("sync/v2 (linux)", TAKEN_AT)];
  writeFileSync(join(server.directory, "audit.log"), lines.join("\n"));
  const node = { ...healthyNode(), apiServerFlags: { "audit-log-path": "/audit.log" } };
  const { kubernetes } = await withAuditLog({ ...withKubernetes(healthy()), node }, server.directory);
  assert.deepEqual(kubernetes!.clients, [
    { source: "audit log", name: "ops (sync/v2)", action: "list", resource: "secrets", count: 1 },
  ]);
});

test("the step that fails is named", async () => {
  const step = async (change: Parameters<typeof look>[0]): Promise<unknown[]> => {
    const { reached, failedAt } = viewOf(await look(change)).replicas[0]!;
    return [reached, failedAt];
  };
  // The certificate is not trusted without this CA.
  assert.deepEqual(await step({ cluster: "x: y" }), [false, "tls"]);
  assert.deepEqual(await step({ cluster: "insecure-skip-tls-verify: true" }), [true, undefined]);
  assert.deepEqual(await step({ hangsUp: true }), [false, "http"]);
  const open = port;
  port = 1;
  assert.deepEqual(await step({}), [false, "tcp"]);
  port = open;
});

test("an API server that hangs half-way does not hold up the doctor", async () => {
  const observation = await look({ hangs: /metrics|apiservices/, millis: 5000 });
  assert.equal(viewOf(observation).replicas[0]!.reached, true);
  assert.match(
    observation.gaps.map(({ what, why }) => `${what}: ${why}`).join("\n"),
    /metrics of .*no response within/,
  );
});

test("conflicts between writers are not errors of etcd", () => {
  const metrics = new ApiMetrics();
  metrics.addLine('etcd_request_errors_total{operation="update",reason="Conflict",resource="pods"} 90');
  metrics.addLine('etcd_request_errors_total{operation="update",reason="Unavailable",resource="pods"} 2');
  assert.deepEqual(metrics.series, { etcd_request_errors_total: 2 });
});

test("series that differ only in unused labels are added up", () => {
  const metrics = new ApiMetrics();
  for (const line of [
    'apiserver_request_duration_seconds_bucket{verb="GET",resource="pods",le="1"} 3',
    'apiserver_request_duration_seconds_bucket{verb="GET",resource="nodes",le="1"} 4',
    'apiserver_request_duration_seconds_bucket{verb="WATCH",resource="nodes",le="1"} 9',
    'apiserver_request_duration_seconds_bucket{verb="GET",subresource="log",le="1"} 9',
    'apiserver_admission_webhook_rejection_count{error_type="no_error",name="a } 1\\"b"} 2 1700000000',
    "etcd_request_errors_total 1e+03",
    "# a comment",
    "",
    "etcd_request_errors_total broken",
  ])
    metrics.addLine(line);
  assert.deepEqual(metrics.series, {
    'apiserver_request_duration_seconds_bucket{verb="GET",le="1"}': 7,
    'apiserver_admission_webhook_rejection_count{name="a } 1\\"b",error_type="no_error"}': 2,
    etcd_request_errors_total: 1000,
  });
});
