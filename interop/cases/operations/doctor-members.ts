// Runs `cairn doctor` on healthy clusters of Cairn and of real etcd. It must report nothing more severe than a note,
// even on a busy host, must change nothing, and must give the same findings for an archive as for the live cluster.
import { join } from "node:path";
import { type Case, check, equal, match, type Settings, type Suite } from "../../../test/framework/case.ts";
import { makeCertificates } from "../../../test/framework/certificates.ts";
import type { Cluster, ClusterOptions } from "../../../test/framework/cluster.ts";
import { times, underLoad, withCluster } from "../../../test/framework/cluster-case.ts";
import { doctor, type Finding } from "../../../test/framework/doctor.ts";
import { checkMemberMetrics } from "../../../test/framework/doctor-metrics.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { realEtcd, type ServerCommand } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

const LIMIT_MILLIS = 300_000;
/** A few calls per second and client, as from a small Kubernetes cluster. */
const NORMAL_LOAD = ["--clients", "4", "--think", "20ms"];
/** etcd's default log level. Some findings depend on the log. */
const USUAL_LOG = { logLevel: "info" };
/** Findings that the test environment causes: the data directory may be in a container's writable layer. */
const OF_THE_TEST = new Set(["disk.kind"]);

interface Report {
  readonly target: { readonly endpoints: readonly string[] };
  readonly findings: readonly Finding[];
  readonly couldNotLook: readonly unknown[];
  readonly healthyChecks: number;
}

async function reportOf(args: readonly string[]): Promise<Report> {
  const { code, stdout, stderr } = await doctor(["--output=json", ...args]);
  check(code !== 2 && stderr === "", `the doctor failed (${code}): ${stderr}${stdout}`);
  return JSON.parse(stdout) as Report;
}

/** Uses one endpoint, because the doctor finds the other members through it. */
function oneMember(cluster: Cluster): readonly string[] {
  return cluster.members[0]!.server.clientFlags;
}

/** If the test's host was too busy to serve the requests in time, the doctor is right to say so. */
function isSlowHost(finding: Finding): boolean {
  if (finding.id === "cpu.starved" && finding.summary.includes("the host takes")) return true;
  return ["cpu.starved", "disk.fsync-slow"].includes(finding.id) && "share" in finding;
}

function aboveNotes(findings: readonly Finding[]): Finding[] {
  const faults = findings.filter(({ id, severity }) => severity !== "info" && !OF_THE_TEST.has(id));
  // On such a host, the signs of slowness are true as well.
  return faults.some(isSlowHost) ? faults.filter(({ stage }) => stage !== "slowness") : faults;
}

async function nothingWrong(cluster: Cluster, when: string): Promise<void> {
  const { findings, couldNotLook, healthyChecks, target } = await reportOf(oneMember(cluster));
  const found = aboveNotes(findings).map(({ id, severity, summary, evidence }) => ({
    id,
    severity,
    summary,
    evidence,
  }));
  equal(found, [], `findings above a note ${when}`);
  equal(couldNotLook, [], `sources that the doctor could not read ${when}`);
  equal(target.endpoints.length, cluster.members.length, "members that the doctor found");
  check(healthyChecks > 50, `only ${healthyChecks} checks had all their inputs ${when}`);
  const notes = findings.map(({ id }) => id).join(", ");
  console.log(`        ${when}: nothing wrong; ${healthyChecks} checks; notes: ${notes}`);
}

/** Three runs: directly after the start, idle, and under load. */
async function healthyRuns(commands: readonly ServerCommand[]): Promise<void> {
  await withCluster(
    commands,
    async (cluster) => {
      await nothingWrong(cluster, "after the start");
      await nothingWrong(cluster, "idle");
      await underLoad(cluster, NORMAL_LOAD, () => nothingWrong(cluster, "under load"));
      // A single member has no metrics about peers.
      if (commands.length === 1) return;
      const pages = await Promise.all(cluster.members.map(({ server }) => server.httpText("/metrics")));
      checkMemberMetrics(pages, "raft");
    },
    USUAL_LOG,
  );
}

async function stateOf(cluster: Cluster): Promise<unknown> {
  const { hash, revision } = await cluster.equalHashes();
  return [hash, revision];
}

/** `--watch` runs until it is stopped. Each of its passes ends with one HashKV call to each member. */
async function watchTwice(cluster: Cluster): Promise<void> {
  const { server } = cluster.members[0]!;
  const series =
    'grpc_server_handled_total{grpc_code="OK",grpc_method="HashKV",grpc_service="etcdserverpb.Maintenance",grpc_type="unary"}';
  const hashCalls = async (): Promise<number> => (await server.metrics())[series] ?? 0;
  const before = await hashCalls();
  const end = new AbortController();
  const watching = doctor(["--watch", "--interval=10ms", ...oneMember(cluster)], {
    signal: end.signal,
  });
  await until(async () => (await hashCalls()) >= before + 2, "two passes of --watch", 60_000);
  end.abort();
  // The verdict depends on the test's host, and other cases judge it.
  match(
    (await watching).stdout,
    /No problem was found|cpu\.starved|disk\.fsync-slow/,
    "the report of --watch",
  );
}

async function readsOnly(commands: readonly ServerCommand[], options: ClusterOptions): Promise<void> {
  const dir = makeRunDir("doctor");
  const archive = join(dir, "seen.json.gz");
  const body = async (cluster: Cluster): Promise<void> => {
    await cluster.etcdctl(["put", "planted-key", "planted-value"]);
    const before = await stateOf(cluster);
    const own = oneMember(cluster);
    const live = await reportOf(["--count-keys", ...own]);
    const { code, stderr } = await doctor(["collect", archive, "--count-keys", ...own]);
    equal([code, stderr], [0, ""], "collect");
    await watchTwice(cluster);
    equal(await stateOf(cluster), before, "revision and hash after the doctor's runs");
    const stored = await reportOf(["--from", archive]);
    // The two looks are seconds apart, and other cases may load the host during only one of them.
    const ids = ({ findings }: Report): string[] =>
      aboveNotes(findings).flatMap(({ id }) => (id === "cpu.starved" || id === "disk.fsync-slow" ? [] : id));
    equal(ids(stored), ids(live), "findings from the archive and from the cluster");
  };
  try {
    await withCluster(commands, body, { ...USUAL_LOG, ...options });
  } finally {
    removeRunDir(dir);
  }
}

async function withClientCertificate(commands: readonly ServerCommand[]): Promise<void> {
  const dir = makeRunDir("doctor-tls");
  try {
    await readsOnly(commands, { tls: await makeCertificates(dir) });
  } finally {
    removeRunDir(dir);
  }
}

const KINDS: readonly (readonly [name: string, command: (settings: Settings) => Promise<ServerCommand>])[] = [
  ["Cairn", async ({ subject }) => subject],
  ["etcd 3.7", () => realEtcd()],
  ["etcd 3.6", () => realEtcd("etcd-3.6")],
  ["etcd 3.5", () => realEtcd("etcd-3.5")],
  ["etcd 3.5.16", () => realEtcd("etcd-3.5.16")],
];

export const suite: Suite = { schedule: "weekly/doctor", covers: ["src/tools/doctor/"] };
export const cases: readonly Case[] = [
  ...KINDS.map(
    ([name, command]): Case => ({
      name: `doctor: nothing is wrong with healthy members of ${name}`,
      longOnly: name !== "Cairn",
      limitMs: LIMIT_MILLIS,
      alone: true,
      run: async (settings) => {
        const one = await command(settings);
        if (!settings.quick) await healthyRuns([one]);
        await healthyRuns(times(3, one));
      },
    }),
  ),
  ...KINDS.slice(0, 2).flatMap(([name, command]): Case[] => [
    {
      name: `doctor: it changes nothing in a cluster of ${name}`,
      longOnly: true,
      limitMs: LIMIT_MILLIS,
      alone: true,
      run: async (settings) => readsOnly(times(3, await command(settings)), {}),
    },
    {
      name: `doctor: it changes nothing in a cluster of ${name} that requires client certificates`,
      longOnly: name !== "Cairn",
      limitMs: LIMIT_MILLIS,
      alone: true,
      run: async (settings) => withClientCertificate(times(3, await command(settings))),
    },
  ]),
];
