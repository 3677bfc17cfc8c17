// Flips bits in the files of real members, which must repair them without a failed request, an alarm or a command. Each
// flip must be found in the file that it hit, so that no case passes on a cached value or on bytes that nothing needs.
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { ServiceClient } from "../../../src/client/services/service-client.ts";
import { LOG_LIMITS } from "../../../src/storage/log/disk-budget.ts";
import { PAGE_BYTES } from "../../../src/storage/log/files/format.ts";
import { BLOCK_BYTES } from "../../../src/storage/log/files/log-file.ts";
import { MANIFEST_NAME } from "../../../src/storage/log/files/manifest.ts";
import { flipValue } from "../../../src/tools/lab/engine/data-faults.ts";
import {
  type Case,
  check,
  equal,
  match,
  type Settings,
  type Suite,
  withServer,
} from "../../../test/framework/case.ts";
import { makeCertificates } from "../../../test/framework/certificates.ts";
import type { Cluster, ClusterOptions } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { POSTGRES } from "../../../test/framework/needs.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";
import { onJournal, withPostgres } from "../../../test/framework/peers/postgres.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { random } from "../../../test/framework/random.ts";
import { etcdctl, realEtcd, type Server, type ServerCommand } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

const FILES = 'cairn_repairs_total{kind="file"}';
const COPIES = 'cairn_repairs_total{kind="copy"}';
const KEYS = ["a", "b", "c"];
const BALLAST_VALUE_BYTES = 1 << 20;

/** Keeps the marker off the pages of other values, and out of the log's last block, which is always in memory. */
function contentOf(name: string): string {
  return `${"x".repeat(PAGE_BYTES)}${markerOf(name)}${"x".repeat(BLOCK_BYTES)}`;
}

function markerOf(name: string): string {
  return `(the value of ${name})`;
}

function flip(server: Server, name: string): string {
  return flipValue(server.options.dataDir, markerOf(name));
}

async function fill(server: Server): Promise<void> {
  for (const key of KEYS) await etcdctl(server, "put", key, contentOf(key));
}

/** Writes more than the member's cache holds. Returns a function that reads it, which evicts all other values. */
async function addBallast(server: Server): Promise<() => Promise<void>> {
  const forEachKey = async (
    call: (client: ServiceClient, key: string) => Promise<unknown>,
  ): Promise<void> => {
    const client = new ServiceClient({ endpoints: [server.endpoint], timeoutMillis: 60_000 });
    try {
      for (let at = 0; at < 1.25 * LOG_LIMITS.cacheBytesMax; at += BALLAST_VALUE_BYTES)
        await call(client, `ballast${at}`);
    } finally {
      client.close();
    }
  };
  await forEachKey(({ kv }, key) => kv.put(key, Buffer.alloc(BALLAST_VALUE_BYTES)));
  // A block that was used recently survives one pass.
  return async () => {
    for (let pass = 0; pass < 2; pass++) await forEachKey(({ kv }, key) => kv.get(key));
  };
}

async function checkValues(server: Server, keys = KEYS): Promise<void> {
  for (const key of keys)
    check((await etcdctl(server, "get", key)) === `${key}\n${contentOf(key)}\n`, `${key} has a wrong value`);
}

function logged(server: Server, message: string, path = ""): string | undefined {
  return server
    .log()
    .split("\n")
    .findLast((line) => line.includes(message) && line.includes(path));
}

async function repairOf(server: Server, path: string): Promise<void> {
  await until(() => logged(server, "repaired a damaged file", path), `the repair of ${path}`, 60_000);
}

async function checkRepaired(cluster: Cluster, server: Server, files: number): Promise<void> {
  await cluster.equalHashes();
  const metrics = await server.metrics();
  equal(
    [metrics[FILES], metrics[COPIES], metrics["cairn_damaged_files"]],
    [files, 0, 0],
    "files repaired, whole copies, and damaged files",
  );
  equal(await cluster.etcdctl(["alarm", "list"]), "", "alarms");
}

/** The first flip hits a segment, and the second the run that has replaced it. A restart empties the cache. */
function repairsFromPeers(commands: readonly ServerCommand[], options: ClusterOptions = {}): Promise<void> {
  const body = async (cluster: Cluster): Promise<void> => {
    const { server } = cluster.member("m1");
    await fill(server);
    for (const key of ["a", "b"]) {
      await server.stop();
      const path = flip(server, key);
      await server.restart();
      await checkValues(server);
      await repairOf(server, path);
      // From now on, the values are older than the peers' history.
      await etcdctl(server, "put", "later", key);
      await etcdctl(server, "compact", "--physical", `${(await cluster.equalHashes()).revision}`);
    }
    await etcdctl(server, "put", "later", "");
    await checkRepaired(cluster, server, 2);
  };
  return withCluster(commands, body, options);
}

/** As under kubeadm, one CA signs all certificates, and both ports require a client certificate. */
async function repairsOverTls({ subject }: Settings): Promise<void> {
  const dir = makeRunDir("repair-tls");
  try {
    const tls = await makeCertificates(dir);
    await repairsFromPeers([subject, ...times(2, await realEtcd("etcd-3.6"))], { tls, peerTls: () => tls });
  } finally {
    removeRunDir(dir);
  }
}

function scrubs({ subject }: Settings): Promise<void> {
  const body = async (cluster: Cluster): Promise<void> => {
    const { server } = await cluster.leader();
    await fill(server);
    for (const key of ["a", "b"]) await repairOf(server, flip(server, key));
    const directory = join(server.options.dataDir, "member", "cairn");
    for (const ending of [".image", MANIFEST_NAME]) {
      const path = join(directory, readdirSync(directory).findLast((name) => name.endsWith(ending))!);
      const bytes = readFileSync(path);
      bytes[bytes.length >> 1]! ^= 1;
      writeFileSync(path, bytes, { flag: "r+" });
      await repairOf(server, path);
    }
    await server.kill();
    await server.restart();
    await checkValues(server);
    await checkRepaired(cluster, server, 4);
  };
  return withCluster(times(3, subject), body, { extra: ["--scrub-interval=200ms"] });
}

/** The replica keeps running. Returns the path of the damaged file. */
async function readsThroughFlip(server: Server): Promise<string> {
  await fill(server);
  const evict = await addBallast(server);
  await evict();
  const path = flip(server, "a");
  await checkValues(server);
  return path;
}

function threeReplicas({ subject }: Settings): Promise<void> {
  return withPostgres((postgres) =>
    withCluster(times(3, onJournal(subject, postgres)), async (cluster) => {
      const { server } = await cluster.leader();
      await repairOf(server, await readsThroughFlip(server));
      await checkRepaired(cluster, server, 1);
    }),
  );
}

function loneReplica({ subject }: Settings): Promise<void> {
  return withPostgres((postgres) =>
    withServer(onJournal(subject, postgres), {}, async (server) => {
      await readsThroughFlip(server);
      equal((await server.metrics())[COPIES], 1, "whole copies");
      equal(await etcdctl(server, "alarm", "list"), "", "alarms");
    }),
  );
}

/** Without a scrubber, and with the value evicted from the cache, it is the API server's read that meets each flip. */
function underKubernetes({ subject, quick, seed }: Settings): Promise<void> {
  const flips = quick ? 3 : 100;
  const body = async (cluster: Cluster): Promise<void> => {
    const { server } = await cluster.leader();
    const evict = await addBallast(server);
    // Otherwise the API server would answer each get from its watch cache, and never read the damaged value.
    const flags = ["--feature-gates=ConsistentGetFromCache=false"];
    const kubernetes = await Kubernetes.start([server], dirname(server.options.dataDir), flags);
    try {
      await flipObjects(kubernetes, server, { flips, next: random(seed), evict });
    } finally {
      await kubernetes.stop();
    }
    await checkRepaired(cluster, server, flips);
  };
  return withCluster(times(3, subject), body, { extra: ["--scrub-interval=0"] });
}

async function flipObjects(
  kubernetes: Kubernetes,
  server: Server,
  { flips, next, evict }: { flips: number; next: () => number; evict: () => Promise<void> },
): Promise<void> {
  let [calls, inRuns, slowest] = [0, 0, 0];
  const kubectl = async (...args: string[]): Promise<string> => {
    const began = performance.now();
    const text = await kubernetes.kubectl(["--namespace=kube-system", ...args]);
    slowest = Math.max(slowest, performance.now() - began);
    calls++;
    return text;
  };
  const create = (name: string) =>
    kubectl("create", "configmap", name, `--from-literal=v=${contentOf(name)}`);
  await create("map0");
  for (let round = 0; round < flips; round++) {
    const name = `map${round % 2 === 0 ? round : Math.floor(next() * round)}`;
    await evict();
    const path = flip(server, name);
    if (path.endsWith(".run")) inRuns++;
    const [value] = await Promise.all([
      kubectl("get", "configmap", name, "--output=jsonpath={.data.v}"),
      create(`map${round + 1}`),
    ]);
    check(value === contentOf(name), `${name} has a wrong value`);
    await Promise.all([
      repairOf(server, path),
      kubectl("label", "namespace", "kube-system", `round=${round}`, "--overwrite"),
      kubectl("get", "configmaps"),
    ]);
  }
  console.log(
    `        ${flips} flips found and repaired (${flips - inRuns} in segments, ${inRuns} in runs); none of ${calls} kubectl calls failed, the slowest took ${Math.round(slowest)} ms`,
  );
}

/** Runs the commands that the member and the restore print, with only the backup filled in. */
function restoresLostValue({ subject }: Settings): Promise<void> {
  return withServer(subject, { tls: true }, async (server, dir) => {
    const [cairn, real] = [ownProgram("cairn"), await peer("etcdctl")];
    const programs = `PATH="${dirname(real)}:${dirname(cairn)}:$PATH"`;
    const shell = (line: string) => mustRun(["sh", "-c", `${programs}; ${line}`], { cwd: dir });
    const { ca, clientCert, clientKey } = server.options.tls!;
    await fill(server);
    await etcdctl(server, "snapshot", "save", join(dir, "snapshot.db"));
    await shell(`cairn backup run --once --store store ${server.clientFlags.join(" ")}`);
    for (const [key, backup] of [
      ["a", "snapshot.db"],
      ["b", "--store store"],
    ] as const) {
      await server.stop();
      const path = flip(server, key);
      await server.restart();
      match(
        (await runCommand([real, ...server.clientFlags, "get", key])).stderr,
        /corrupt cluster/,
        "the read",
      );
      await checkValues(
        server,
        KEYS.filter((other) => other !== key),
      );
      const line = await until(() => logged(server, "have no sound copy", path), "the log line");
      equal(JSON.parse(line).keys, [`"${key}"`], "the keys in the log");
      const doctor = await runCommand([cairn, "doctor", ...server.clientFlags, "--output=json"]);
      equal(JSON.parse(doctor.stdout).findings[0].id, "data.values-lost", "the doctor's first finding");
      const restore = match(
        line,
        /ETCDCTL_ENDPOINTS=\S+ cairn restore-keys BACKUP[^"]*/,
        "the log line",
      )[0].replace("BACKUP", backup);
      const output = await shell(`${restore} --cacert ${ca} --cert ${clientCert} --key ${clientKey}`);
      await shell(match(output, /Restored 1 key\.\n.*\nNext: (.*)/, "the restore")[1]!);
      await checkValues(server);
      await etcdctl(server, "endpoint", "hashkv");
      await etcdctl(server, "snapshot", "save", join(dir, "after.db"));
      await repairOf(server, path);
      equal((await server.metrics())["cairn_lost_values"], 0, "lost values");
    }
  });
}

/** Two members report the value as lost, because they cannot ask the third. */
function keepsLastCopy({ subject }: Settings): Promise<void> {
  return withCluster(times(3, subject), async (cluster) => {
    const damaged = ["m1", "m2"].map((name) => cluster.member(name).server);
    const [server, sound] = [damaged[0]!, cluster.member("m3").server];
    const file = `${server.options.dataDir}.db`;
    await etcdctl(server, "snapshot", "save", file);
    await fill(server);
    await cluster.equalHashes();
    for (const each of [sound, ...damaged]) await each.stop();
    const paths = damaged.map((each) => flip(each, "a"));
    await Promise.all(damaged.map((each) => each.restart()));
    for (const each of damaged) await until(() => logged(each, "have no sound copy"), "the loss", 120_000);
    const flags = ["--lost-values", "--accept-loss", "--apply", ...server.clientFlags];
    const { stderr } = await runCommand([ownProgram("cairn"), "restore-keys", file, ...flags]);
    match(stderr, /nothing was written, because m3 may have a sound copy/, "the restore");
    await sound.restart();
    for (const [at, each] of damaged.entries()) await repairOf(each, paths[at]!);
    await checkValues(server);
    await checkRepaired(cluster, server, 1);
  });
}

export const suite: Suite = {
  schedule: "weekly/storage",
  covers: ["src/storage/log/", "src/member/damage/"],
};
export const cases: readonly Case[] = [
  {
    name: "self-repair: kubectl works through flipped bits on the only member that kube-apiserver knows",
    longOnly: true,
    limitMs: 1_800_000,
    run: underKubernetes,
  },
  {
    name: "self-repair: the scrubber finds flips in a segment, a run, the image and the manifest",
    longOnly: true,
    run: scrubs,
  },
  {
    name: "self-repair: values are fetched from members of etcd",
    longOnly: true,
    run: async ({ subject }) => repairsFromPeers([subject, ...times(2, await realEtcd())]),
  },
  {
    name: "self-repair: values are fetched from members of etcd 3.6, with TLS as under kubeadm",
    longOnly: true,
    run: repairsOverTls,
  },
  {
    name: "self-repair: a replica on PostgreSQL fetches values from the other replicas",
    longOnly: true,
    needs: [POSTGRES],
    run: threeReplicas,
  },
  {
    name: "self-repair: the only replica on PostgreSQL loads the journal again",
    longOnly: true,
    needs: [POSTGRES],
    run: loneReplica,
  },
  {
    name: "self-repair: a single member names a lost key, and the printed commands restore it",
    longOnly: true,
    run: restoresLostValue,
  },
  {
    name: "self-repair: a restore does not give up a value whose last sound copy is on a stopped member",
    longOnly: true,
    run: keepsLastCopy,
  },
];
