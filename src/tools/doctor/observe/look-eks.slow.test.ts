// Goal: on a laptop whose kubeconfig leads to EKS, plain `cairn doctor` asks AWS and the API server. Method:
// a kubeconfig as `aws eks update-kubeconfig` writes it, an `aws` program that prints a token, AWS's own
// clients on a local endpoint, and an HTTPS server as the API server.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { after, before } from "node:test";
import { packageRoot } from "../../../node/process/package-root.ts";
import { posixOnly, testWith } from "../../../node/testing/other-systems.ts";
import { diagnose } from "../causes/diagnose.ts";
import type { Observation } from "../model/observation.ts";
import { allFindings } from "../rules/findings/all.ts";
import { asking, lookOptions } from "../testing/defaults.ts";
import { healthyAnswers, series } from "../testing/observe-eks.ts";
import { type AwsServer, serveAws } from "./collect/eks/testing/aws-server.ts";
import { eksNamed } from "./collect/kubernetes/eks-cluster.ts";
import { type ApiServer, serveApi } from "./collect/kubernetes/testing/api-server.ts";
import { look } from "./look.ts";
import { findTarget } from "./target.ts";

const test = testWith(posixOnly("/bin/sh"));

const LIMIT_MILLIS = 300_000;
const PAGES: Readonly<Record<string, string>> = {
  "/livez": "ok",
  "/readyz": "[+]etcd ok\nok",
  "/metrics": "process_start_time_seconds 1.7e+09\n",
};

let api: ApiServer;
let aws: AwsServer;
before(async () => {
  for (const name of Object.keys(process.env)) if (name.startsWith("AWS_")) delete process.env[name];
  aws = await serveAws(healthyAnswers(Date.now()));
  api = await serveApi(({ url = "", headers }, response) => {
    const path = url.split("?")[0]!;
    response.statusCode = headers.authorization === "Bearer planted-token" || path.endsWith("z") ? 200 : 401;
    response.end(PAGES[path] ?? "{}");
  });
  Object.assign(process.env, {
    AWS_ENDPOINT_URL: aws.endpoint,
    AWS_ACCESS_KEY_ID: "planted-id",
    AWS_SECRET_ACCESS_KEY: "planted-secret",
    AWS_EC2_METADATA_DISABLED: "true",
    AWS_CONFIG_FILE: "/nonexistent",
    AWS_SHARED_CREDENTIALS_FILE: "/nonexistent",
    PATH: `${join(api.directory, "bin")}${delimiter}${process.env["PATH"]}`,
  });
});
after(() => {
  api.close();
  aws.close();
});

function writeKubeconfig(plugin: string): string {
  const { directory, port } = api;
  mkdirSync(join(directory, "bin"), { recursive: true });
  writeFileSync(join(directory, "bin", "aws"), `#!/bin/sh\n${plugin}\n`, { mode: 0o755 });
  const name = "arn:aws:eks:eu-central-1:111122223333:cluster/shop";
  const args = ["--region", "eu-central-1", "eks", "get-token", "--cluster-name", "shop", "--output", "json"];
  const cluster = { server: `https://127.0.0.1:${port}`, "certificate-authority": "cert.pem" };
  const config = {
    "current-context": name,
    contexts: [{ name, context: { cluster: name, user: name } }],
    clusters: [{ name, cluster }],
    users: [
      { name, user: { exec: { apiVersion: "client.authentication.k8s.io/v1beta1", command: "aws", args } } },
    ],
  };
  const kubeconfig = join(directory, "config");
  writeFileSync(kubeconfig, JSON.stringify(config));
  return kubeconfig;
}

async function lookFromLaptop(plugin: string): Promise<Observation> {
  const kubeconfig = writeKubeconfig(plugin);
  const found = findTarget(asking(["127.0.0.1:1"]));
  return await look({ ...found, by: "guess" }, lookOptions(LIMIT_MILLIS, "", kubeconfig));
}

test("AWS and the API server are asked, and commands name the cluster's context", async () => {
  const observation = await lookFromLaptop(`echo '{"status":{"token":"planted-token"}}'`);
  assert.deepEqual(observation.gaps, []);
  assert.deepEqual(
    [observation.target.kind, observation.eks?.name, observation.eks?.region],
    ["eks", "shop", "eu-central-1"],
  );
  assert.ok(aws.calls.includes("DescribeCluster") && !aws.calls.includes("readyz"));
  assert.doesNotMatch(JSON.stringify(observation), /planted/);
  assert.match(observation.kubernetes!.kubectl!, /^kubectl --kubeconfig=\S+ --context=arn:aws:eks:\S+shop$/);
});

test("an expired login is the fault, and AWS's answers and the health pages remain", async () => {
  const observation = await lookFromLaptop("echo 'Token has expired and refresh failed' >&2; exit 255");
  assert.match(observation.gaps.map(({ why }) => why).join(), /^aws ended with code 255: Token has expired/);
  assert.equal(observation.gaps.length, 1);
  assert.equal(observation.kubernetes?.replicas[0]?.http["/readyz?verbose"]?.code, 200);
  const { problems, verdict } = diagnose(observation, allFindings());
  assert.deepEqual(
    problems.filter(({ occurrence }) => occurrence.severity !== "info").map(({ finding }) => finding.id),
    ["api.kubeconfig"],
    verdict,
  );
});

test("the command of docs/kubernetes-api-is-down.md finds a full database", async (context) => {
  const answers = healthyAnswers(Date.now());
  const full = { etcd_mvcc_db_total_size_in_use_in_bytes: series(Date.now(), 16 * 1024 ** 3) };
  const { endpoint, close } = await serveAws({
    ...answers,
    GetMetricData: { ...answers.GetMetricData, ...full },
  });
  context.after(close);
  const page = readFileSync(join(packageRoot(), "docs/kubernetes-api-is-down.md"), "utf8");
  const [program, ...args] = /^cairn doctor --eks .*/m.exec(page)![0].split(" ");
  const env = {
    ...process.env,
    // An installed kubectl would fail, because this API server has no discovery.
    PATH: join(api.directory, "bin"),
    AWS_ENDPOINT_URL: endpoint,
    KUBECONFIG: writeKubeconfig(`echo '{"status":{"token":"planted-token"}}'`),
  };
  const report = await new Promise<string>((resolve) =>
    execFile(process.execPath, [join(packageRoot(), "bin", program!), ...args], { env }, (_, out, err) =>
      resolve(out + err),
    ),
  );
  assert.match(/^✖ .*/m.exec(report)?.[0] ?? report, /eks\.db-read-only$/);
  assert.match(report, /aws support create-case/);
});

test("--eks takes a name, or the name and the region from an ARN", () => {
  assert.deepEqual(["shop", "arn:aws-cn:eks:cn-north-1:111122223333:cluster/shop"].map(eksNamed), [
    { name: "shop", region: "" },
    { name: "shop", region: "cn-north-1", account: "111122223333" },
  ]);
});
