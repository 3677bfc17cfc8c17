// `cairn restore` on the directories of real members: under a kube-apiserver and a client-go informer that both
// keep running, and with kill -9 while it writes.
import { once } from "node:events";
import { watch, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { alsoOnEtcd, type BackupProcess, memberFlags, PROMPT, withBackup } from "../lib/backup.ts";
import { withBackupLoad } from "../lib/backup-load.ts";
import { type Case, check, equal, match, type Settings } from "../lib/case.ts";
import type { Cluster } from "../lib/cluster.ts";
import { times, withCluster } from "../lib/cluster-case.ts";
import { runCommand } from "../lib/command.ts";
import { Kubernetes } from "../lib/kubernetes.ts";
import { random } from "../lib/random.ts";
import { until } from "../lib/until.ts";
import { peer } from "../peers.ts";

type Values = Record<string, string>;
type Informer = { readonly revisions: number[]; holds(values: Values): Promise<unknown> };

const MAPS = "/api/v1/namespaces/default/configmaps";

/** It runs until the case ends. */
async function startInformer(kubernetes: Kubernetes, dir: string): Promise<Informer> {
  const kubeconfig = join(dir, "kubeconfig");
  writeFileSync(kubeconfig, kubernetes.kubeconfig());
  const revisions: number[] = [];
  let cached: Values = {};
  const onLine = (line: string): void => {
    const { revision, values } = JSON.parse(line) as { revision: string; values: Values };
    if (Number(revision) !== revisions.at(-1)) revisions.push(Number(revision));
    cached = values;
  };
  void runCommand([await peer("informer"), kubeconfig], { onLine, timeoutMs: 600_000 });
  const holds = (values: Values): Promise<unknown> =>
    until(async () => isDeepStrictEqual(cached, values), "", 120_000).catch(() =>
      equal(cached, values, "the informer's cache"),
    );
  return { revisions, holds };
}

/** Returns the revision of the write. */
async function write(
  kubernetes: Kubernetes,
  method: "POST" | "PUT",
  name: string,
  v: string,
): Promise<number> {
  const { status, text } = await kubernetes.call(method, method === "PUT" ? `${MAPS}/${name}` : MAPS, {
    metadata: { name },
    data: { v },
  });
  check(status === 200 || status === 201, `${method} ${name}: ${status} ${text}`);
  return Number(JSON.parse(text).metadata.resourceVersion);
}

async function restoreAll(cluster: Cluster, backup: BackupProcess, point: string): Promise<void> {
  const servers = cluster.members.map(({ server }) => server);
  const commands = servers.map((server) => ["restore", point, ...memberFlags(cluster, server)]);
  const apply = match(await backup.must(commands[0]!), /--apply --plan \S+/, "the dry run")[0].split(" ");
  match(
    (await backup.run([...commands[0]!, ...apply])).stderr,
    /is in use/,
    "a restore under a running member",
  );
  await cluster.stop();
  await Promise.all(commands.map((command) => backup.must([...command, ...apply])));
  await Promise.all(servers.map((server) => server.restart()));
}

async function underKubernetes(
  cluster: Cluster,
  backup: BackupProcess,
  kubernetes: Kubernetes,
): Promise<void> {
  const informer = await startInformer(kubernetes, backup.dir);
  await until(
    async () => (await kubernetes.call("GET", "/api/v1/namespaces/default")).status === 200,
    "the namespace",
  );
  await backup.prints(/test restore passed/);
  const before = { changed: "old", deleted: "old", kept: "old" };
  let point = 0;
  for (const name of Object.keys(before)) point = await write(kubernetes, "POST", name, "old");
  await backup.reaches(point);
  const time = new Date().toISOString();
  await write(kubernetes, "PUT", "changed", "new");
  await kubernetes.call("DELETE", `${MAPS}/deleted`);
  await write(kubernetes, "POST", "added", "new");
  await informer.holds({ added: "new", changed: "new", kept: "old" });

  await restoreAll(cluster, backup, `--time=${time}`);
  const started = Date.now();
  await informer.holds(before);
  console.log(
    `        the informer had the restored objects ${Date.now() - started} ms after the members' start`,
  );
  await backup.prints(/timeline 2 begins[\s\S]*test restore passed/);
  await backup.reaches(await write(kubernetes, "PUT", "deleted", "later"));
  await informer.holds({ ...before, deleted: "later" });
  equal(
    informer.revisions,
    informer.revisions.toSorted((a, b) => a - b),
    "the informer's revisions",
  );
  console.log(`        its revisions: ${informer.revisions.join(" ")}`);
  await cluster.equalHashes();
  await backup.must(["backup", "verify"]);
}

/** Kills the restore `millis` after its first change in the directory. Returns for how long it wrote. */
async function killRestore(cluster: Cluster, backup: BackupProcess, millis: number): Promise<number> {
  const { server } = cluster.members[0]!;
  const watcher = watch(server.options.dataDir);
  const restore = backup.spawn(["restore", ...memberFlags(cluster, server), "--apply"]);
  const ended = once(restore, "exit");
  await Promise.race([once(watcher, "change"), ended]);
  watcher.close();
  const began = Date.now();
  await Promise.race([delay(millis, undefined, { ref: false }), ended]);
  restore.kill("SIGKILL");
  await ended;
  equal(restore.exitCode ?? 0, 0, "the exit code of the restore");
  return Date.now() - began;
}

async function killedRestores(
  cluster: Cluster,
  backup: BackupProcess,
  { seed, rounds }: Settings,
): Promise<void> {
  const { server } = cluster.members[0]!;
  const next = random(seed);
  await withBackupLoad(cluster.endpoints, seed, async (load) => void (await load.advance(20)));
  await cluster.etcdctl(["put", "state", "restored"]);
  await backup.must(["backup", "run", "--once", ...cluster.clientFlags, ...PROMPT]);
  await server.kill();
  const wholeMillis = await killRestore(cluster, backup, 60_000);
  await server.restart();
  let old = 0;
  let round = 0;
  // The old data proves that a kill came before the end. Extra rounds kill at once.
  for (; round < rounds || old === 0; round++) {
    check(round < rounds + 20, "no kill interrupted a restore");
    await cluster.etcdctl(["put", "state", `round ${round}`]);
    const before = await cluster.status(cluster.members[0]!);
    await server.kill();
    await killRestore(cluster, backup, round < rounds ? next() * wholeMillis : 0);
    await server.restart();
    const state = await cluster.etcdctl(["get", "state", "--print-value-only"]);
    if (state === `round ${round}\n`) old++;
    else equal(state, "restored\n", "the data after a killed restore");
    const after = await cluster.status(cluster.members[0]!);
    check(
      after!.revision >= before!.revision,
      `the revision fell from ${before!.revision} to ${after!.revision}`,
    );
  }
  console.log(`        ${old} kills left the old data, ${round - old} the restored`);
}

export const backupRestoreCases: readonly Case[] = [
  ...alsoOnEtcd({
    name: "backup: after a restore under kube-apiserver, an informer has no stale object and no falling revision",
    limitMs: 900_000,
    run: ({ subject }) =>
      withCluster(times(3, subject), (cluster) =>
        withBackup([], async (backup) => {
          backup.start([...cluster.clientFlags, ...PROMPT]);
          const kubernetes = await Kubernetes.start(
            cluster.members.map(({ server }) => server),
            backup.dir,
          );
          await underKubernetes(cluster, backup, kubernetes).finally(() => kubernetes.stop());
        }),
      ),
  }),
  ...alsoOnEtcd({
    name: "backup: a killed restore leaves the old data or the new",
    limitMs: 600_000,
    repeats: true,
    run: (settings) =>
      withCluster([settings.subject], (cluster) =>
        withBackup([], (backup) => killedRestores(cluster, backup, settings)),
      ),
  }),
];
