// Tests `cairn restore FILE` on a real etcd whose database is zeroed, and whose WAL has the writes since the snapshot.
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { joinOthers, mustRunOn, runOn } from "../../../test/framework/backup.ts";
import { type Case, check, equal, match, type Suite, withServer } from "../../../test/framework/case.ts";
import type { Cluster } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { etcdctl, realEtcd, type Server } from "../../../test/framework/server.ts";

const OBJECTS = 1000;

async function run(server: Server, ...commands: string[]): Promise<void> {
  for (const command of commands) await etcdctl(server, ...command.split(" "));
}

function contentOf(server: Server): Promise<string> {
  return etcdctl(server, "get", "", "--prefix");
}

async function saveSnapshot(server: Server): Promise<string> {
  const file = `${server.options.dataDir}.db`;
  await etcdctl(server, "snapshot", "save", file);
  return file;
}

async function zeroDatabase(server: Server): Promise<void> {
  await server.kill();
  const path = join(server.options.dataDir, "member/snap/db");
  writeFileSync(path, Buffer.alloc(statSync(path).size));
}

async function ownHistory(server: Server, walDirectory: string): Promise<void> {
  const lease = match(await etcdctl(server, "lease", "grant", "3600"), /lease (\w+)/, "the grant")[1];
  await run(server, "put a 1", "put b 1", "compact 3", `put leased 1 --lease=${lease}`, "put a 2");
  const [file, saved] = [await saveSnapshot(server), await contentOf(server)];
  await run(server, "put c 1", "del b", `lease revoke ${lease}`, "user add alice:secret", "compact 7");
  const latest = await contentOf(server);
  await zeroDatabase(server);
  const restore = ["restore", file, `--wal-dir=${walDirectory}`];

  const older = await mustRunOn(server, [...restore, "--no-replay"]);
  match(older, /^Lost: .*last writes to 3 keys: "b", "c", "leased"/m, "the plan without a replay");
  const output = await mustRunOn(server, [...restore, "--apply"]);
  match(output, /writes 1 key and deletes 2.*Nothing will be lost.*--no-replay/s, "the plan");
  equal(await contentOf(server), latest, "the keys after the replay");
  equal(await etcdctl(server, "user", "list"), "alice\n", "the users");
  await mustRunOn(server, [...restore, "--no-replay", "--accept-loss", "--apply"]);
  equal(await contentOf(server), saved, "the keys of the snapshot itself");
}

async function createdAgain(server: Server, dir: string): Promise<void> {
  await run(server, "put a old", "put ready yes");
  const [file, saved] = [await saveSnapshot(server), await contentOf(server)];
  await server.stop();
  rmSync(server.options.dataDir, { recursive: true });
  await server.restart();
  await run(server, "put a new", "put ready yes", "put later new");
  await zeroDatabase(server);

  const path = join(dir, "later.jsonl");
  const restore = ["restore", file, `--save-later-keys=${path}`, "--apply"];
  const { stdout, stderr } = await runOn(server, restore);
  match(stdout, /is not replayed: the snapshot and the WAL .*2 keys: "a", "later"/s, "the plan");
  match(stderr, /needs --accept-loss/, "the refusal");
  const lines = readFileSync(path, "utf8").trim().split("\n");
  const pairs = lines.map((line) => JSON.parse(line)).map(({ key, value }) => `${atob(key)}=${atob(value)}`);
  equal(
    [pairs, statSync(path).mode & 0o777],
    [["a=new", "later=new"], 0o600],
    "the saved keys, and their mode",
  );
  await mustRunOn(server, [...restore, "--accept-loss"]);
  equal(await contentOf(server), saved, "the restored keys");
}

async function oneOfThree(cluster: Cluster): Promise<void> {
  const servers = cluster.members.map(({ server }) => server);
  const [a, b] = servers as [Server, Server];
  await run(a, "put saved 1");
  await cluster.equalHashes();
  const file = await saveSnapshot(b);
  await run(a, "put later 1");
  const latest = await contentOf(a);
  await Promise.all(servers.map((server) => server.kill()));
  await zeroDatabase(a);
  const output = await mustRunOn(a, ["restore", file, "--apply"]);
  check(!output.includes("Nothing will be lost"), `the stopped members were not compared yet:\n${output}`);
  await joinOthers(cluster, output);
  for (const server of servers) equal(await contentOf(server), latest, "the keys");
}

async function underKubernetes(server: Server, dir: string): Promise<void> {
  const kubernetes = await Kubernetes.start([server], dir);
  try {
    // This fills the first segment. Without it, the WAL alone cannot rebuild the store.
    const fill = ["put", `--endpoints=${server.endpoint}`, "--total=70", "--val-size=1000000"];
    await mustRun([await peer("benchmark"), ...fill], { timeoutMs: 120_000 });
    await kubernetes.kubectl(["create", "namespace", "shop"]);
    const file = await saveSnapshot(server);
    const names = Array.from({ length: OBJECTS }, (_, at) => `later-${String(at).padStart(4, "0")}`);
    for (const name of names) {
      const created = await kubernetes.call("POST", "/api/v1/namespaces/shop/configmaps", {
        metadata: { name },
      });
      equal(created.status, 201, `the creation of ${name}`);
    }
    await zeroDatabase(server);
    const wal = join(server.options.dataDir, "member/wal");
    rmSync(join(wal, readdirSync(wal).sort()[0]!));

    match(await mustRunOn(server, ["restore", file, "--apply"]), /Nothing will be lost/, "the plan");
    await kubernetes.restart([]);
    const listed = await kubernetes.kubectl(["get", "configmaps", "--namespace=shop", "--output=name"]);
    equal(
      listed.trim().split("\n"),
      names.map((name) => `configmap/${name}`),
      "the objects",
    );
  } finally {
    await kubernetes.stop();
  }
}

function withWalDirectory(name: "etcd" | "etcd-3.6" | "etcd-3.5"): Case {
  return {
    name: `replay: the WAL of ${name} in its --wal-dir continues a snapshot, unless --no-replay is given`,
    longOnly: name !== "etcd",
    limitMs: 300_000,
    async run() {
      const dir = makeRunDir("replay");
      const wal = join(dir, "wal");
      await withServer(await realEtcd(name), { extra: [`--wal-dir=${wal}`] }, (server) =>
        ownHistory(server, wal),
      ).finally(() => removeRunDir(dir));
    },
  };
}

export const suite: Suite = {
  schedule: "weekly/backup",
  covers: ["src/tools/restore/", "src/tools/host/data-directory/", "src/storage/etcdfile/"],
};
export const cases: readonly Case[] = [
  withWalDirectory("etcd"),
  withWalDirectory("etcd-3.6"),
  withWalDirectory("etcd-3.5"),
  {
    name: "replay: the WAL of a cluster that was created again is not replayed, and its keys are saved",
    limitMs: 300_000,
    run: async () => withServer(await realEtcd(), {}, createdAgain),
  },
  {
    name: "replay: one member of three continues another's snapshot, and the others join without a loss",
    longOnly: true,
    limitMs: 600_000,
    run: async () => withCluster(times(3, await realEtcd()), oneOfThree),
  },
  {
    name: "replay: kubectl lists the 1,000 objects that were created after the snapshot",
    limitMs: 600_000,
    run: async () => withServer(await realEtcd(), {}, underKubernetes),
  },
];
