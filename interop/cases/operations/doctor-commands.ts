// Runs the commands that the doctor prints in the tests of its findings, against real etcd with its etcdctl and a real
// kube-apiserver. Commands that change the machine or the membership are left to the cases `plans:` and `nodes:`.
import { copyFileSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { callsOf } from "../../../src/tools/doctor/testing/command-lines.ts";
import { recordExamples } from "../../../src/tools/doctor/testing/examples.ts";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import { makeCertificates } from "../../../test/framework/certificates.ts";
import type { Cluster } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { doctor } from "../../../test/framework/doctor.ts";
import { checkApiMetrics, FAULT_METRICS } from "../../../test/framework/doctor-metrics.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { kubectl, peer } from "../../../test/framework/peers/go-programs.ts";
import { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import { realEtcd } from "../../../test/framework/server.ts";

/** On a cluster that is thrown away. */
const HARMLESS =
  "etcdctl etcdutl kubectl curl openssl timeout ss df du find ls seq awk cut grep head sort tail tr uniq wc".split(
    " ",
  );
/** These reach beyond the test's servers and directory. */
const FOREIGN = /shop\.example|amazonaws\.com|\/etc\/|\/sys\/|ss -K|du .* \/ /;
/** The request is valid, but the example's object or state does not exist here. */
const OF_THE_EXAMPLE =
  /^No resources found|^Error from server \(NotFound\): \S+ "|doesn't have a resource type "reports"|no inflight downgrade job/;
/** Log lines of etcdctl and kubectl below the level "error", and the trace of `curl -v`. */
const PROGRESS =
  /^\{"level":"(info|warn)"|^\d{4}-\S+\s+info|^Warning: .* is deprecated|^[IW]\d{4} |^[*<>{}] |^[<>]\s*$|^$/;

/** The objects that commands patch. The API server validates a patch only if its object exists. */
const WEBHOOKS = {
  apiVersion: "admissionregistration.k8s.io/v1",
  kind: "ValidatingWebhookConfiguration",
  metadata: { name: "policy" },
  webhooks: ["first.example.com", "policy.example.com"].map((name) => ({
    name,
    clientConfig: { url: "https://127.0.0.1:1/" },
    rules: [{ apiGroups: [""], apiVersions: ["v1"], operations: ["CREATE"], resources: ["configmaps"] }],
    ...{ sideEffects: "None", admissionReviewVersions: ["v1"], failurePolicy: "Ignore" },
  })),
};

/** Replaces the addresses, ids and paths of the example with those of the cluster. */
async function localizer(
  cluster: Cluster,
  apiServer: string,
  dir: string,
): Promise<(command: string) => string> {
  const servers = cluster.members.map(({ server }) => server);
  const at = (host: string) => servers[(Number(host) - 1) % servers.length]!;
  const { tls, dataDir } = servers[0]!.options;
  const files: Record<string, string> = { cacert: tls!.ca, cert: tls!.clientCert, key: tls!.clientKey };
  const id = await cluster.idOf(cluster.members[0]!.name);
  const newRevision = `$(etcdctl ${cluster.clientFlags.join(" ")} put k v -w fields | awk '/Revision/ {print $3}')`;
  return (command) =>
    command
      .replace(/[\d.]{7,15}:6443|api\.example:8443/g, apiServer)
      // Unlike a real one, the certificate of this API server has only the name localhost.
      .replace("--tls-server-name=kubernetes", "--tls-server-name=localhost")
      // The doctor repeats the user's own command, which had its cluster from the environment.
      .replace(/^etcdctl get a$/, `etcdctl ${cluster.clientFlags.join(" ")} get a`)
      .replace(
        /10\.0\.0\.(\d)([:/])(2379|2380)/g,
        (_, host, mark, port) =>
          `127.0.0.1${mark}${port === "2379" ? at(host).clientPort : at(host).peerPort}`,
      )
      .replace(/--(cacert|cert|key)([= ])\S+/g, (_, flag, mark) => `--${flag}${mark}${files[flag]}`)
      .replace(/ --context=\S+/g, "")
      .replace(/^.* move-leader \w+/, `etcdctl ${cluster.clientFlags.join(" ")} move-leader ${id}`)
      .replace(/(?<=compact (?:--physical )?)(?:\d+|\$r|\$\(.*\))/, () => newRevision)
      .replaceAll("/var/lib/etcd", dataDir)
      .replace(/ \/(var\/backups|backup)\b/g, ` ${dir}`);
}

async function runCommands(cluster: Cluster, kubernetes: Kubernetes, dir: string): Promise<void> {
  const bin = join(dir, "bin");
  mkdirSync(bin);
  for (const [name, path] of Object.entries({
    etcdctl: await peer("etcdctl"),
    etcdutl: await peer("etcdutl"),
    kubectl: await kubectl(),
  }))
    symlinkSync(path, join(bin, name));
  const env = { PATH: `${bin}:${process.env["PATH"]}`, KUBECONFIG: join(dir, "kubeconfig"), TIMEFORMAT: "" };
  writeFileSync(env.KUBECONFIG, kubernetes.kubeconfig(), { mode: 0o600 });
  await kubernetes.kubectl(["create", "-f", "-"], JSON.stringify(WEBHOOKS));
  await mustRun([
    join(bin, "etcdctl"),
    ...cluster.members[0]!.server.clientFlags,
    "snapshot",
    "save",
    join(dir, "old.db"),
  ]);
  copyFileSync(join(dir, "old.db"), join(dir, "etcd-2026-12-20.db"));

  const localize = await localizer(cluster, /127\.0\.0\.1:\d+/.exec(kubernetes.kubeconfig())![0], dir);
  // Commands that differ only in the member run once.
  const printed = [
    ...new Map(
      recordExamples().commands.map(({ command }) => [command.replace(/10\.0\.0\.\d/g, ""), command]),
    ).values(),
  ];
  const calls = callsOf(printed);
  const chosen = printed.filter(
    (command, at) => !FOREIGN.test(command) && calls[at]!.every(([program]) => HARMLESS.includes(program!)),
  );
  const failures: string[] = [];
  for (const command of chosen) {
    // curl -s hides its errors. One that measures the time to connect needs no response.
    const line = localize(command).replace(
      /\bcurl /g,
      command.includes("time_connect") ? "curl " : "curl -sS ",
    );
    const { stderr } = await runCommand(["bash", "-c", line], { env, cwd: dir, timeoutMs: 120_000 });
    const errors = stderr.split("\n").filter((text) => !PROGRESS.test(text) && !OF_THE_EXAMPLE.test(text));
    if (errors.length > 0 !== command.endsWith("# is refused"))
      failures.push(`${command}\n${errors.slice(0, 3).join("\n")}`);
  }
  check(failures.length === 0, `commands that failed:\n${failures.join("\n\n")}`);
  check(chosen.length > 80, `only ${chosen.length} commands ran`);
  console.log(`        ${chosen.length} of ${printed.length} commands ran`);
}

async function checkMetrics(kubernetes: Kubernetes): Promise<void> {
  checkApiMetrics((await kubernetes.call("GET", "/metrics")).text);
  // The program has each name without its namespace and subsystem.
  const program = readFileSync(await peer("kube-apiserver"));
  const unknown = FAULT_METRICS.filter(
    (name) => !program.includes(name.replace(/^(apiserver_)(flowcontrol_|admission_)?/, "")),
  );
  equal(unknown, [], "metrics that the API server does not define");
}

/** The field manager is read from the API server's protobuf. */
async function checkLargeObjects(cluster: Cluster, kubernetes: Kubernetes): Promise<void> {
  for (const name of ["a", "b", "c", "d"]) {
    const object = { metadata: { name }, data: { report: "x".repeat(900_000) } };
    const made = await kubernetes.call(
      "POST",
      "/api/v1/namespaces/default/configmaps?fieldManager=reporter",
      object,
    );
    equal(made.status, 201, made.text.slice(0, 200));
  }
  const { stdout } = await doctor(
    ["--count-keys", "--output=json", "--timeout=120s", ...cluster.clientFlags],
    {
      timeoutMs: 300_000,
    },
  );
  match(
    stdout,
    /\/registry\/configmaps\/ takes about [2-4]\.\d MiB, with large objects .*, written by reporter/,
    "db.who",
  );
}

async function run(): Promise<void> {
  const dir = makeRunDir("doctor-commands");
  const body = async (cluster: Cluster): Promise<void> => {
    const kubernetes = await Kubernetes.start(
      cluster.members.map(({ server }) => server),
      dir,
    );
    try {
      await checkLargeObjects(cluster, kubernetes);
      await runCommands(cluster, kubernetes, dir);
      await checkMetrics(kubernetes);
    } finally {
      await kubernetes.stop();
    }
  };
  try {
    const tls = await makeCertificates(dir);
    await withCluster(times(3, await realEtcd()), body, { tls, peerTls: () => "auto" });
  } finally {
    removeRunDir(dir);
  }
}

export const suite: Suite = { schedule: "weekly/doctor", covers: ["src/tools/doctor/"] };
export const cases: readonly Case[] = [
  {
    name: "doctor: its printed commands run, and the API server has the metrics that it reads",
    limitMs: 900_000,
    longOnly: true,
    run,
  },
];
