// Tests the Kubernetes side of `cairn doctor` with a real kube-apiserver on a Cairn cluster, in four states: healthy,
// slow API server, slow etcd, and etcd down. A doctor that is short of CPU must still tell a healthy cluster from a slow one.
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { type LinkRule, linkState } from "../../../src/tools/lab/engine/link-rules.ts";
import { PortProxy } from "../../../src/tools/lab/engine/port-proxy.ts";
import { type Case, check, equal, match, type Settings, type Suite } from "../../../test/framework/case.ts";
import { makeCertificates } from "../../../test/framework/certificates.ts";
import { withCgroup } from "../../../test/framework/cgroup.ts";
import type { Cluster } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { doctor, type Finding } from "../../../test/framework/doctor.ts";
import { checkApiMetrics } from "../../../test/framework/doctor-metrics.ts";
import { CGROUPS } from "../../../test/framework/needs.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";
import { freePort } from "../../../test/framework/ports.ts";

const LIMIT_MILLIS = 600_000;
const CONFIG_MAPS = "/api/v1/namespaces/default/configmaps";
const HOOKS = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
/** Above the latency objective of one second, and below the timeout of the API server's etcd health check. */
const SLOW_MILLIS = 1400;
/** Enough clients to complete the 20 requests that the finding needs within 5 s at that latency. */
const CLIENTS = 12;
/** On a busy host, too few requests may complete during one run of the doctor. */
const LOOKS_MAX = 5;
const STARVED = { runs: 20, atOnce: 5 };

/** The doctor's findings above "info", the most likely cause first. */
async function diagnosed(kubeconfig: string): Promise<readonly Finding[]> {
  const args = ["--output=json", `--kubeconfig=${kubeconfig}`, "--timeout=60s"];
  const { stdout, stderr } = await doctor(args, { timeoutMs: 120_000 });
  check(stdout.startsWith("{"), `the doctor gave no report: ${stderr}`);
  const { findings } = JSON.parse(stdout) as { findings: readonly Finding[] };
  return findings.filter(({ severity }) => severity !== "info");
}

/** Runs the doctor until its first finding is `expected`. No finding may match `others`. */
async function expectFirst(kubeconfig: string, expected: RegExp, others: RegExp): Promise<void> {
  let found = "";
  for (let look = 0; look < LOOKS_MAX && !expected.test(found); look++) {
    found = (await diagnosed(kubeconfig)).map(({ id }) => id).join();
    check(!others.test(found), `expected ${expected}, and the doctor found ${found}`);
  }
  match(found, expected, "findings, the most likely cause first");
}

/** Runs `body` while clients create objects without pause. */
async function whileWriting<T>(kubernetes: Kubernetes, body: () => Promise<T>): Promise<T> {
  let isOver = false;
  const write = async (client: number): Promise<void> => {
    for (let count = 0; !isOver; count++) {
      const metadata = { generateName: `c${client}-` };
      const made = await kubernetes.call("POST", CONFIG_MAPS, { metadata, data: { count: `${count}` } });
      if (made.status !== 201) await delay(100);
    }
  };
  const clients = Array.from({ length: CLIENTS }, (_, client) => write(client));
  try {
    return await body();
  } finally {
    isOver = true;
    await Promise.all(clients);
  }
}

/** Runs `body` with a slow admission webhook, which gives a slow API server on a fast etcd. */
async function withSlowWebhook<T>(kubernetes: Kubernetes, dir: string, body: () => Promise<T>): Promise<T> {
  const { serverCert, serverKey, ca } = await makeCertificates(join(dir, "webhook"));
  const tls = { cert: readFileSync(serverCert), key: readFileSync(serverKey) };
  const server = createServer(tls, (request, response) => {
    const chunks: Buffer[] = [];
    request.on("data", (chunk: Buffer) => chunks.push(chunk));
    request.on("end", () => {
      const { apiVersion, kind, request: asked } = JSON.parse(Buffer.concat(chunks).toString());
      const reply = JSON.stringify({ apiVersion, kind, response: { uid: asked.uid, allowed: true } });
      setTimeout(() => response.setHeader("content-type", "application/json").end(reply), SLOW_MILLIS);
    });
  });
  const port = await freePort();
  await new Promise<void>((resolve) => server.listen(port, "127.0.0.1", resolve));
  const webhook = {
    name: "slow.cairn.example",
    clientConfig: { url: `https://127.0.0.1:${port}/`, caBundle: readFileSync(ca).toString("base64") },
    rules: [{ apiGroups: [""], apiVersions: ["v1"], operations: ["CREATE"], resources: ["configmaps"] }],
    ...{ sideEffects: "None", admissionReviewVersions: ["v1"], failurePolicy: "Ignore" },
  };
  try {
    const made = await kubernetes.call("POST", HOOKS, { metadata: { name: "slow" }, webhooks: [webhook] });
    equal(made.status, 201, made.text);
    return await body();
  } finally {
    await kubernetes.call("DELETE", `${HOOKS}/slow`);
    server.closeAllConnections();
    server.close();
  }
}

/** The webhook fails open and no client writes, so only the doctor's dry run can find it. Its command must cure it. */
async function curesWebhook(kubernetes: Kubernetes, config: string): Promise<void> {
  await expectFirst(config, /^api\.webhook-slow/, /api\.storage-slow/);
  const [first] = await diagnosed(config);
  const patch = first?.fix.find(({ command }) => command?.includes(" patch "))?.command ?? "";
  const [, kind, name, body] = / patch (\S+) (\S+) -p '(.+)'$/.exec(patch) ?? [];
  check(body !== undefined, `no command that patches the webhook: ${JSON.stringify(first)}`);
  await kubernetes.kubectl(["patch", kind!, name!, "-p", body!]);
  equal(await diagnosed(config), [], "findings after the webhook was paused");
}

async function distinguishesCauses(cluster: Cluster, dir: string): Promise<void> {
  const rules: LinkRule[] = [];
  const proxies: PortProxy[] = [];
  const servers = [];
  for (const { name, server } of cluster.members) {
    const listen = { host: "127.0.0.1", port: await freePort() };
    const target = { ...listen, port: server.clientPort };
    proxies.push(
      new PortProxy({
        listen,
        target,
        member: name,
        whoIs: () => "client",
        link: (from, to) => linkState(rules, from, to),
      }),
    );
    servers.push({ clientUrl: `http://127.0.0.1:${listen.port}`, options: { dataDir: "" } });
  }
  await Promise.all(proxies.map((proxy) => proxy.open()));
  const kubernetes = await Kubernetes.start(servers, dir);
  const config = join(dir, "kubeconfig");
  writeFileSync(config, kubernetes.kubeconfig(), { mode: 0o600 });
  try {
    equal(await diagnosed(config), [], "findings on a healthy cluster");

    // On a busy host the webhook can be slow enough to get its own finding.
    const slowApi = /^api\.(slow|webhook-slow)/;
    await withSlowWebhook(kubernetes, dir, () =>
      whileWriting(kubernetes, () => expectFirst(config, slowApi, /api\.storage-slow/)),
    );

    await withSlowWebhook(kubernetes, dir, () => curesWebhook(kubernetes, config));
    checkApiMetrics((await kubernetes.call("GET", "/metrics")).text, [
      "apiserver_admission_webhook_fail_open_count",
    ]);

    rules.push({ from: "*", to: "client", effect: { kind: "delay", millis: SLOW_MILLIS } });
    await whileWriting(kubernetes, () => expectFirst(config, /^api\.storage-slow/, /api\.slow/));
    rules.pop();

    await Promise.all(cluster.members.map(({ server }) => server.kill()));
    await expectFirst(config, /^api\.etcd-unready/, /api\.(storage-)?slow/);
  } finally {
    await kubernetes.stop();
    for (const proxy of proxies) proxy.close();
  }
}

/** Runs the doctor in a cgroup of its own, like a pod with a CPU limit of 100m. Needs root. */
function withTenthOfCore(args: readonly string[]): ReturnType<typeof doctor> {
  return withCgroup(["cpu"], (cgroup) => {
    cgroup.limitCpu(100);
    return doctor(args, { launcher: cgroup.launcher, timeoutMs: 240_000 });
  });
}

async function excludesOwnDelay(cluster: Cluster, dir: string): Promise<void> {
  const kubernetes = await Kubernetes.start(
    cluster.members.map(({ server }) => server),
    dir,
  );
  const config = join(dir, "kubeconfig");
  writeFileSync(config, kubernetes.kubeconfig(), { mode: 0o600 });
  const look = () => withTenthOfCore([`--endpoints=${cluster.endpoints}`, `--kubeconfig=${config}`]);
  try {
    for (let runs = 0; runs < STARVED.runs; runs += STARVED.atOnce)
      for (const { code, stdout, stderr } of await Promise.all(
        Array.from({ length: STARVED.atOnce }, look),
      )) {
        const report = stdout.replace(/\s+/g, " ");
        check(
          code === 0 && !report.includes("longer than usual"),
          `exit code ${code} after ${runs} good runs:\n${stdout}${stderr}`,
        );
        match(report, /The doctor itself was short of CPU/, "the report");
      }
    const { stdout } = await withSlowWebhook(kubernetes, dir, look);
    match(stdout, /api\.webhook-slow/, "the report about a slow webhook");
  } finally {
    await kubernetes.stop();
  }
}

async function run(
  { subject }: Settings,
  body: (cluster: Cluster, dir: string) => Promise<void>,
): Promise<void> {
  const dir = makeRunDir("doctor");
  try {
    await withCluster(times(3, subject), (cluster) => body(cluster, dir));
  } finally {
    removeRunDir(dir);
  }
}

export const suite: Suite = { schedule: "weekly/doctor", covers: ["src/tools/doctor/"] };
export const cases: readonly Case[] = [
  {
    name: "doctor: a dead etcd, a slow etcd and a slow API server are told apart through kube-apiserver",
    limitMs: LIMIT_MILLIS,
    alone: true,
    longOnly: true,
    run: (settings) => run(settings, distinguishesCauses),
  },
  {
    name: "doctor: with a tenth of a core, it finds a healthy cluster healthy in 20 of 20 runs, and a slow webhook slow",
    needs: [CGROUPS],
    limitMs: LIMIT_MILLIS,
    alone: true,
    longOnly: true,
    run: (settings) => run(settings, excludesOwnDelay),
  },
];
