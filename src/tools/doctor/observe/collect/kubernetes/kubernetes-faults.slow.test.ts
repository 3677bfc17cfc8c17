// Goal: every fault of a kubeconfig, its plugin or the API server becomes a finding or a gap with advice, and a server
// that returned no data is never reported as healthy. Method: an HTTPS server that answers every request in one faulty
// way.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import type { RequestListener } from "node:http";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { type Diagnosis, diagnose } from "../../../causes/diagnose.ts";
import { OBSERVATION_FORMAT, type Observation } from "../../../model/observation.ts";
import { allFindings } from "../../../rules/findings/all.ts";
import { asking } from "../../../testing/defaults.ts";
import { findTarget } from "../../target.ts";
import { Deadline } from "../deadline.ts";
import { findKubeconfig } from "./kubeconfig.ts";
import { collectKubernetes } from "./kubernetes.ts";
import { type ApiServer, serveApi } from "./testing/api-server.ts";

const LIMIT_MILLIS = 300_000;
const NOTHING = /Nothing could be checked/;

let answer: RequestListener = () => {};
let server: ApiServer;
before(async () => {
  server = await serveApi((request, response) => answer(request, response));
});
after(() => server.close());

const code =
  (status: number, body = ""): RequestListener =>
  (_, response) =>
    void response.writeHead(status).end(body);
const ready = code(200, "[+]etcd ok\nok");

type Config = { readonly user?: object; readonly cluster?: object; readonly millis?: number };

async function diagnosis({ user, cluster, millis = LIMIT_MILLIS }: Config = {}): Promise<Diagnosis> {
  const path = join(server.directory, "config");
  const address = { server: `https://127.0.0.1:${server.port}` };
  const config = {
    contexts: [{ name: "prod", context: { cluster: "c", user: "u" } }],
    clusters: [{ name: "c", cluster: { ...address, "certificate-authority": "cert.pem", ...cluster } }],
    users: [{ name: "u", user: user ?? { token: "secret" } }],
  };
  writeFileSync(path, JSON.stringify(config));
  const source = findKubeconfig({ kubeconfig: path, context: "" })!;
  const { kubernetes, gaps } = await collectKubernetes(source, new Deadline(millis), 10);
  const { target } = findTarget(asking(["127.0.0.1:1"]));
  const observation: Observation = {
    format: OBSERVATION_FORMAT,
    takenAt: new Date().toISOString(),
    target: { ...target, kind: "kubernetes" },
    members: [],
    ...(kubernetes === undefined ? {} : { kubernetes }),
    gaps,
  };
  assert.ok(!JSON.stringify(observation).includes("secret"));
  return diagnose(observation, allFindings());
}

const advice = ({ gaps }: Diagnosis): string => gaps.map((gap) => `${gap.why}: ${gap.advice}`).join("\n");
const first = ({ problems }: Diagnosis): string => {
  const [problem] = problems;
  return problem === undefined ? "" : `${problem.finding.id}: ${problem.occurrence.summary}`;
};

for (const [status, expected] of [
  [401, /log in again/],
  [403, /use a user that may read it/],
] as const)
  test(`an API server that answers everything with ${status} is reported as not examined`, async () => {
    answer = code(status);
    const result = await diagnosis();
    assert.match(result.verdict, NOTHING);
    assert.match(advice(result), expected);
  });

test("an API server that rejects everything with 429 is overloaded", async () => {
  answer = code(429);
  const result = await diagnosis();
  assert.match(result.verdict, /through the API server fails: HTTP 429/);
  assert.match(advice(result), /too many/);
});

test("an API server that answers everything with 500, or a load balancer with 503, is a finding", async () => {
  answer = code(500, "internal error");
  assert.match(first(await diagnosis()), /^api\.unready: .*HTTP 500/);
  answer = code(503, "<html>no healthy upstream</html>");
  const { problems } = await diagnosis();
  assert.equal(problems[0]!.occurrence.severity, "critical");
  assert.match(JSON.stringify(problems[0]!.occurrence), /HTTP 503, no healthy upstream.*load balancer/);
});

test("an API server whose cache is still empty is not called overloaded", async () => {
  const status = JSON.stringify({ message: "storage is (re)initializing" });
  answer = (request, response) =>
    request.url!.startsWith("/apis") ? code(429, status)(request, response) : ready(request, response);
  const said = advice(await diagnosis());
  assert.match(said, /HTTP 429, storage is \(re\)initializing: .* read its objects from etcd/);
  assert.doesNotMatch(said, /too many/);
});

test("half an answer, and none, are findings", async () => {
  answer = (_, response) => {
    response.writeHead(200, { "content-length": 1000 });
    response.write("[+]etcd", () => response.destroy());
  };
  assert.match(first(await diagnosis()), /^api\.down: .*closed before the response was complete/);
  answer = () => {};
  assert.match(first(await diagnosis({ millis: 500 })), /^api\.down/);
});

test("responses that are not JSON are named", async () => {
  answer = code(200, "<html>please log in</html>");
  assert.match(advice(await diagnosis()), /not JSON: check the server of the kubeconfig/);
});

test("a CA that does not fit, or is none, is a finding", async () => {
  answer = ready;
  const other = { "certificate-authority": undefined };
  for (const cluster of [other, { ...other, "certificate-authority-data": btoa("garbage") }]) {
    const result = await diagnosis({ cluster });
    assert.match(first(result), /^api\.down: TLS with .*(unknown authority|CA|certificate)/);
  }
  const broken = { "client-certificate-data": btoa("garbage"), "client-key-data": btoa("garbage") };
  assert.match(first(await diagnosis({ user: broken })), /^api\.down: TLS with .* fails/);
});

test("missing files are named", async () => {
  answer = ready;
  for (const config of [
    { cluster: { "certificate-authority": "missing.crt" } },
    { user: { tokenFile: "missing-token" } },
    { user: { "client-certificate": "missing.crt", "client-key": "missing.key" } },
  ]) {
    const result = await diagnosis(config);
    assert.match(result.verdict, NOTHING);
    assert.match(advice(result), /config:1: .*missing.*: correct /);
  }
});

const plugin = (script: string): object => ({
  exec: {
    apiVersion: "client.authentication.k8s.io/v1beta1",
    command: process.execPath,
    args: ["-e", script],
  },
});

for (const [fault, script, expected] of [
  ["fails", "console.error('SSO session expired'); process.exit(255)", /code 255: SSO session expired/],
  ["prints garbage", "console.log('{\"status\":')", /gave no credentials/],
  ["prints null", "console.log('null')", /gave no credentials/],
  ["prints an unusable token", `console.log('{"status":{"token":"a\\\\nb"}}')`, /gave no credentials/],
] as const)
  test(`a plugin that ${fault}: the login is to blame, not the API server`, async () => {
    answer = ready;
    const result = await diagnosis({ user: plugin(script) });
    assert.equal(first(result), "");
    assert.match(result.verdict, NOTHING);
    assert.match(advice(result), expected);
    assert.match(advice(result), /run it by hand/);
  });

test("without a login, a dead etcd behind the API server is seen all the same", async () => {
  answer = code(500, "[+]ping ok\n[-]etcd failed: reason withheld\n");
  assert.match(first(await diagnosis({ user: plugin("process.exit(1)") })), /^api\.etcd-unready/);
});

test("a plugin that hangs is ended, and leaves time for the API server", async () => {
  answer = ready;
  const result = await diagnosis({ user: plugin("setInterval(() => {}, 1000)"), millis: 2000 });
  assert.match(advice(result), /gave no credentials within \d+ ms: run it by hand/);
});
