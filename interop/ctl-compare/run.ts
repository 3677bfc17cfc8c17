// Compares our etcdctl with the real one: runs the same command lines with each of them against a new etcd,
// and compares stdout, stderr and exit code byte by byte, after removing times, ports, leases and pointers.
//   node dist/interop/ctl-compare/run.js [WORD...]
// `offline`, `online`, `secure` and `clustered` select the lists to run; other words select the commands to
// report. `served` runs the online list with the real etcdctl against a real etcd and against Cairn.
import { spawn } from "node:child_process";
import { rmSync } from "node:fs";
import { setTimeout as wait } from "node:timers/promises";
import { makeCertificates } from "../../test/framework/certificates.ts";
import type { Cluster, ClusterOptions } from "../../test/framework/cluster.ts";
import { times, withCluster } from "../../test/framework/cluster-case.ts";
import { makeRunDir } from "../../test/framework/paths.ts";
import { peer } from "../../test/framework/peers/go-programs.ts";
import { ownProgram } from "../../test/framework/process/own-programs.ts";
import { runProgram } from "../../test/framework/process/run-program.ts";
import { realEtcd, type ServerCommand, subject } from "../../test/framework/server.ts";
import { until } from "../../test/framework/until.ts";
import type { Step } from "./step.ts";
import { clustered, offline, online, secure } from "./steps.ts";

const PARTS = ["offline", "online", "secure", "clustered", "served"];
// Fixed ports, because member ids are computed from the URLs.
const SINGLE_PORT = 24210;
const CLUSTER_PORT = 24220;
const CLIENT = `127.0.0.1:${SINGLE_PORT}`;

const STEP_LIMIT_MS = 30_000;
/** How long a command keeps running after its expected output, so that any extra output is captured. */
const SURPLUS_MS = 200;

type Result = { readonly code: number; readonly hung: boolean; readonly out: string; readonly err: string };

/**
 * Waits until the members report their versions, which some commands print. A member determines them shortly after it
 * starts serving.
 */
async function knowsVersions({ members }: Cluster): Promise<void> {
  for (const { server } of members)
    await until(
      async () => /"etcdcluster":"3\.[1-9].*"storage":"3\./.test(await server.httpText("/version")),
      "the versions",
    );
}

function withMember<T>(
  server: ServerCommand,
  body: () => Promise<T>,
  options: ClusterOptions = {},
): Promise<T> {
  const all = { firstPort: SINGLE_PORT, extra: ["--bcrypt-cost=4"], ...options };
  return withCluster([server], (cluster) => knowsVersions(cluster).then(body), all);
}

async function runOnline(ctl: readonly string[], server: ServerCommand): Promise<Result[]> {
  try {
    return await withMember(server, () => runAll(ctl, online));
  } finally {
    rmSync("/tmp/wire-compare.db", { force: true });
  }
}

function runClustered(ctl: readonly string[], server: ServerCommand): Promise<Result[]> {
  const body = async (cluster: Cluster) => {
    // A cluster accepts new members only after its members have been connected for five seconds.
    await wait(7000);
    await knowsVersions(cluster);
    return runAll(ctl, clustered, { members: cluster.endpoints });
  };
  return withCluster(times(3, server), body, { firstPort: CLUSTER_PORT });
}

function runStep(ctl: readonly string[], step: Step, captured: Map<string, string>): Promise<Result> {
  const words = step.args.map((arg) =>
    arg
      .replace(/\{(\w+)\}/g, (_, name: string) => captured.get(name) ?? `no-${name}`)
      .replace("|grep^", " | grep ^")
      .replace("|sort", " | sort"),
  );
  const argv = [
    ...ctl.slice(1),
    ...(step.bare === true ? [] : ["--endpoints", CLIENT]),
    ...words.filter((arg, i) => arg !== "" || i > 0),
  ];
  return new Promise((resolve, reject) => {
    const child = spawn(ctl[0]!, argv, {
      env: { PATH: process.env["PATH"] ?? "", HOME: "/tmp", ...step.env },
    });
    const out: Buffer[] = [];
    const err: Buffer[] = [];
    let hung = false;
    const limit = setTimeout(() => {
      hung = child.kill("SIGKILL");
    }, STEP_LIMIT_MS);
    const replies = [...(step.replies ?? [])];
    let kill: NodeJS.Timeout | undefined;
    child.stdout.on("data", (chunk: Buffer) => {
      out.push(chunk);
      const text = Buffer.concat(out).toString("latin1");
      if (replies[0]?.[0].test(text)) child.stdin.write(replies.shift()![1]);
      if (step.stopAt?.test(text))
        kill ??= setTimeout(() => child.kill(step.signal ?? "SIGKILL"), SURPLUS_MS);
    });
    child.stderr.on("data", (chunk: Buffer) => err.push(chunk));
    child.on("error", reject);
    child.on("close", (code) => {
      clearTimeout(limit);
      clearTimeout(kill);
      resolve({
        code: code ?? -1,
        hung,
        out: Buffer.concat(out).toString("latin1"),
        err: Buffer.concat(err).toString("latin1"),
      });
    });
    child.stdin.on("error", () => {});
    if (step.replies === undefined) child.stdin.end(step.input ?? "");
    else child.stdin.write(step.input ?? "");
  });
}

async function runAll(
  ctl: readonly string[],
  steps: readonly Step[],
  names: Readonly<Record<string, string>> = {},
): Promise<Result[]> {
  const captured = new Map<string, string>(Object.entries(names));
  const results: Result[] = [];
  for (const step of steps) {
    if (step.pauseMs !== undefined) await wait(step.pauseMs);
    const result = await runStep(ctl, step, captured);
    if (step.capture !== undefined) {
      captured.set(step.capture.name, step.capture.pattern.exec(result.out)?.[1] ?? "");
    }
    results.push(result);
  }
  return results;
}

/** Removes everything that differs between two runs. */
function normalised(text: string): string {
  return (
    text
      .replace(/"ts":"[^"]*"/g, '"ts":TIME')
      .replace(/0x[0-9a-f]{6,}/g, "POINTER")
      .replace(/LocalAddr: '[^']*'/g, "LocalAddr: PORT")
      // Closing a connection causes a TCP reset only if the server has unread bytes, so the error depends on timing.
      .replace(/(server preface: )(read tcp \S+ read: )?connection reset by peer/g, "$1EOF")
      // The balancer chooses one of the endpoints at random.
      .replace(/Peer\{Addr: '127.0.0.1:2422\d'/g, "Peer{Addr: ENDPOINT")
      .replace(/(etcd-endpoints:\/\/\w+\/)127.0.0.1:2422\d/g, "$1ENDPOINT")
      .replace(/\b\d+(\.\d+)?(ms|µs|Âµs|ns|s)\b/g, "DURATION")
      .replace(/,"stacktrace":"[^"]*"/g, "")
      .replace(/│ +(DURATION|TOOK) │/g, "│ DURATION │")
      .replace(/ *\b[0-9a-f]{14,16}\b/g, "ID")
      .replace(/ETCD_LOCK_KEY=\S+/g, "KEY")
      .replace(/name\/[0-9a-f]+/g, "name/LEASE")
      .replace(/"(ID|id|Lease|lease)" ?: ?\d{15,}/g, '"$1":LEASE')
      .replace(/\d{15,}/g, "NUMBER")
      .replace(/"(raftIndex|raftAppliedIndex|dbSize|dbSizeInUse|hash|authRevision|TTL|ttl)":\d+/g, '"$1":N')
      .replace(/"(RaftIndex|RaftAppliedIndex|DBSize|DBSizeInUse|Hash|TTL)" : \d+/g, '"$1" : N')
      .replace(/remaining\(DURATION\)/g, "REMAINING")
      .replace(/"size":"[^"]*"/g, '"size":SIZE')
      .replace(/\d+(\.\d)? [kMG]B/g, "SIZE")
      .replace(/\d+%/g, "PERCENT")
      .replace(
        /^\d{4}\/\d\d\/\d\d .*\[(core|transport|balancer|roundrobin|pick-first-leaf-lb|endpointsharding).*\n/gm,
        "",
      )
  );
}

/** Removes table borders and padding, whose width depends on the times and sizes in the table. */
function comparable(step: Step, text: string): string {
  const plain = normalised(text);
  if (!step.args.includes("table")) return plain;
  return plain.replace(/[\u00e2][\u0094][\u0080]/g, "").replace(/ +/g, " ");
}

/**
 * Compares two outputs and tolerates random parts: raft indexes, hashes over lease ids, and the order of
 * members and of a lease's keys.
 */
function sameEnough(step: Step, a: string, b: string): boolean {
  if (a === b) return true;
  const { args } = step;
  if (args.includes("--debug")) return settings(a) === settings(b);
  if (args.includes("protobuf")) return Math.abs(a.length - b.length) <= 2;
  if (args.includes("status") || args.includes("hashkv"))
    return a.replace(/\d+/g, "N") === b.replace(/\d+/g, "N");
  if (["member", "health", "--keys", "--cluster"].some((arg) => args.includes(arg)))
    return [...a].sort().join("") === [...b].sort().join("");
  return false;
}

/** The flags that --debug prints. The log lines of Go's gRPC library after them are not compared. */
function settings(text: string): string {
  return text
    .split("\n")
    .filter((each) => each.startsWith("ETCDCTL_"))
    .join("\n");
}

function differences(step: Step, real: Result, ours: Result): string[] {
  const found: string[] = [];
  if (real.hung) found.push(`the real etcdctl did not exit, after:\n${real.out}${real.err}`);
  if (ours.hung) found.push("our etcdctl did not exit");
  if (real.code !== ours.code) found.push(`exit code: ${real.code}, ours ${ours.code}`);
  for (const stream of ["out", "err"] as const) {
    const [a, b] = [comparable(step, real[stream]), comparable(step, ours[stream])];
    if (!sameEnough(step, a, b)) found.push(`std${stream}:\n--- real\n${a}\n--- ours\n${b}`);
  }
  return found;
}

async function main(words: readonly string[]): Promise<void> {
  const real = [await peer("etcdctl")];
  const ours = [ownProgram("etcdctl")];
  const parts = words.filter((arg) => PARTS.includes(arg));
  const wanted = (part: string): boolean => parts.length === 0 || parts.includes(part);
  const shown = words.filter((arg) => !parts.includes(arg));
  let passed = 0;
  let failed = 0;
  const report = (steps: readonly Step[], a: readonly Result[], b: readonly Result[]): void => {
    steps.forEach((step, i) => {
      const command = step.args.join(" ");
      if (shown.length > 0 && !shown.some((arg) => command.includes(arg))) return;
      const found = differences(step, a[i]!, b[i]!);
      if (found.length === 0) passed++;
      else {
        failed++;
        console.log(
          `FAILED: etcdctl ${command} ${step.input === undefined ? "" : JSON.stringify(step.input)}`,
        );
        console.log(found.join("\n"));
      }
    });
  };
  if (wanted("offline")) report(offline, await runAll(real, offline), await runAll(ours, offline));
  const etcd = await realEtcd();
  if (wanted("online")) report(online, await runOnline(real, etcd), await runOnline(ours, etcd));
  if (parts.includes("served"))
    report(online, await runOnline(real, etcd), await runOnline(real, await subject()));
  if (wanted("secure")) {
    const tls = await makeCertificates(makeRunDir("ctl-compare-tls"));
    const names = { ca: tls.ca, cert: tls.clientCert, key: tls.clientKey, client: CLIENT };
    const compare = async () =>
      report(secure, await runAll(real, secure, names), await runAll(ours, secure, names));
    await withMember(etcd, compare, { tls });
  }
  if (wanted("clustered")) report(clustered, await runClustered(real, etcd), await runClustered(ours, etcd));
  console.log(`${passed} passed, ${failed} failed`);
  process.exitCode = failed > 0 || passed === 0 ? 1 : 0;
}

await runProgram(() => main(process.argv.slice(2)));
