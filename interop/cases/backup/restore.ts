// Tests `cairn restore` on one node, followed by the `cairn member join` commands that it prints, with real processes.
import { mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import {
  alsoOnEtcd,
  cairn,
  joinOthers,
  mustRunOn,
  PROMPT,
  restoreFlags,
  runOn,
  withBackup,
} from "../../../test/framework/backup.ts";
import { type Case, check, equal, match, type Suite, withServer } from "../../../test/framework/case.ts";
import type { Cluster } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { ROOT } from "../../../test/framework/needs.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { freePort } from "../../../test/framework/ports.ts";
import { runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { etcdctl, Server } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

async function keysOn(server: Server): Promise<string[]> {
  return (await etcdctl(server, "get", "", "--prefix", "--keys-only")).split("\n").filter(Boolean);
}

async function put(server: Server, key: string): Promise<number> {
  return JSON.parse(await etcdctl(server, "put", key, "v", "-w", "json")).header.revision;
}

function serversOf({ members }: Cluster): [Server, Server, Server] {
  return members.map(({ server }) => server) as [Server, Server, Server];
}

async function twiceFromOneFile(cluster: Cluster): Promise<void> {
  const [a, b, c] = serversOf(cluster);
  // kubeadm gives each node the members that existed when it joined.
  for (const [at, server] of [a, b, c].entries())
    server.cluster = {
      state: at === 0 ? "new" : "existing",
      initial: cluster
        .initialCluster()
        .split(",", at + 1)
        .join(","),
    };
  await put(a, "saved");
  const file = `${a.options.dataDir}.db`;
  await etcdctl(a, "snapshot", "save", file);
  const refused = await runOn(a, ["restore", file, "--apply"]);
  match(refused.stderr, /still has a quorum/, "a restore beside running members");
  match(
    refused.stdout,
    /on m2: cairn member stop --accept-outage --apply.*\n.*on m3: cairn member stop/,
    "its advice",
  );

  await cluster.stop();
  const first = await mustRunOn(a, ["restore", file, "--apply"]);
  check(!first.includes("--accept-loss"), `the others may join with a loss that nobody accepted:\n${first}`);
  await joinOthers(cluster, first);
  const seen = await put(a, "later");
  equal((await cluster.list()).filter(({ learner }) => !learner).length, 3, "the voters");
  for (const server of [b, c]) equal(await keysOn(server), ["later", "saved"], "the keys after the restore");
  const repeated = await runOn(a, ["restore", file, "--apply"]);
  match(repeated.stderr, /already restored/, "the same command again");

  // Nothing on this node shows that there was a restore before.
  await cluster.stop();
  rmSync(a.options.dataDir, { recursive: true });
  const second = await mustRunOn(a, ["restore", file, "--apply"]);
  check((await put(a, "second")) > seen, "the second restore lowered the revision");
  const unasked = await runOn(b, ["member", "join", `--endpoints=${a.clientUrl}`, "--apply"]);
  match(unasked.stderr, /needs --accept-loss/, "the join of a member with later writes");
  await joinOthers(cluster, second, ["--accept-loss"]);
  for (const server of [b, c]) equal(await keysOn(server), ["saved", "second"], "the keys after the second");
  await cluster.equalHashes();
}

async function fromBestSurvivor(cluster: Cluster): Promise<void> {
  const [a, b, c] = serversOf(cluster);
  await put(a, "early");
  await a.kill();
  await until(async () => (await cluster.tryEtcdctl(["get", "early"], "m1")).code === 0, "a new leader");
  const early = await put(b, "late");
  await c.kill();
  const advice = await runOn(a, ["restore", "--from-member", "--apply"]);
  match(advice.stderr, /m2 has newer data than m1/, "a restore on a member that is behind");
  match(advice.stdout, /Next, on m2: cairn restore --from-member.*\n$/, "its advice");
  // After a restart without a quorum, etcd does not respond at all, and Cairn serves no reads.
  if (b.command.label === "cairn") {
    await b.stop();
    b.spawn();
    await until(() => cluster.status(cluster.member("m2")), "the status of the restarted m2");
    const { stdout, stderr } = await runOn(a, ["restore", "--from-member", "--apply"]);
    match(stdout, /m2 cannot be read \(it has restarted at revision 3/, "the comparison");
    match(stderr, /m2 has newer data than m1/, "a restore beside a restarted member that is ahead");
  }
  await b.kill();
  await joinOthers(cluster, await mustRunOn(b, ["restore", "--from-member", "--apply"]));
  for (const server of [a, b, c]) equal(await keysOn(server), ["early", "late"], "the keys");
  check((await put(a, "after")) > early + 1, "the revision was not raised");
  await cluster.equalHashes();
}

/** etcd commits its database only now and then, so after kill -9 acknowledged writes can be in the log alone. */
async function afterCrash(cluster: Cluster): Promise<void> {
  const [server] = serversOf(cluster);
  const keys = ["a", "b", "c"];
  for (const key of keys) await put(server, key);
  await server.kill();
  await mustRunOn(server, ["restore", "--from-member", "--apply"]);
  equal(await keysOn(server), keys, "the keys");
  equal(await etcdctl(server, "get", "c", "--print-value-only"), "v\n", "the last value");
  // This time the command stops the member, and the data has the row that raised the revision.
  const revision = await put(server, "d");
  for (const args of ["user add root:secret", "user grant-role root root", "auth enable"])
    await etcdctl(server, ...args.split(" "));
  // The command has no password, and must still see that the member serves.
  await mustRunOn(server, ["restore", "--from-member", "--again", "--apply"]);
  await etcdctl(server, "--user=root:secret", "--dial-timeout=30s", "auth", "disable");
  equal(await keysOn(server), [...keys, "d"], "the keys after the second restore");
  check((await put(server, "e")) > revision + 1, "the revision was not raised");
}

async function drill(cluster: Cluster): Promise<void> {
  const [real] = serversOf(cluster);
  await withBackup([], async (backup) => {
    await put(real, "a");
    await backup.must(["backup", "run", "--once", ...cluster.clientFlags, ...PROMPT]);
    const members = await cluster.list();
    const options = { name: "m1", dataDir: join(backup.dir, "drill") };
    const copy = Server.plan(real.command, options, await freePort(), await freePort());
    const { code, stdout, stderr } = await cairn([
      "restore",
      ...backup.storeFlags,
      ...restoreFlags(copy),
      "--apply",
    ]);
    equal(code, 0, `the drill: ${stderr}`);
    match(stdout, /separate cluster[\s\S]*\nNext, on m1: start the member[^\n]*\n$/, "its output");
    try {
      await copy.restart();
      await put(copy, "test-junk");
      await put(real, "after-the-drill");
      equal(await keysOn(copy), ["a", "test-junk"], "the keys of the copy");
      equal(await keysOn(real), ["a", "after-the-drill"], "the keys of the original");
      equal(await cluster.list(), members, "the members of the original");
    } finally {
      await copy.kill();
    }
    await cluster.stop();
    const refused = await runOn(real, ["restore", ...backup.storeFlags, "--apply"]);
    match(refused.stdout, /^Lost: .*"after-the-drill"/m, "a restore over the original's later write");
    equal(refused.code, 1, "its exit code");
  });
}

async function oldMembersReturn(cluster: Cluster): Promise<void> {
  const [a, ...old] = serversOf(cluster);
  await put(a, "saved");
  await cluster.equalHashes();
  await Promise.all([a, ...old].map((server) => server.kill()));
  const output = await mustRunOn(a, ["restore", "--from-member", "--apply"]);
  const expectExits = async (count: number): Promise<void> => {
    for (const server of old) {
      check((await server.ended(90_000)) > 0, "an old member exits with an error");
      equal(
        server.log().match(/^.*replaced by a restore.*cairn member join/gm)?.length,
        count,
        "its refusals",
      );
    }
  };
  for (const server of old) server.spawn();
  await expectExits(1);
  // After a reboot of all nodes, the restored member may be the last to start.
  await a.stop();
  await Promise.all(old.map((server) => server.restart()));
  await a.restart();
  await expectExits(2);
  await joinOthers(cluster, output);
  for (const server of old) equal(await keysOn(server), ["saved"], "the keys after the join");
}

/** etcd.yaml names another directory than the member uses, because the kubelet runs a copy of the earlier manifest. */
async function manifestTwice(server: Server, dir: string): Promise<void> {
  const folder = join(dir, "etc/kubernetes/manifests");
  mkdirSync(folder, { recursive: true });
  const { dataDir } = server.options;
  for (const [file, path] of Object.entries({ "etcd.yaml": join(dir, "other"), "etcd.yaml.bak": dataDir })) {
    const container = {
      command: ["etcd", ...server.flags()],
      volumeMounts: [{ name: "data", mountPath: dataDir }],
    };
    const spec = { containers: [container], volumes: [{ name: "data", hostPath: { path } }] };
    writeFileSync(join(folder, file), JSON.stringify({ metadata: { name: "etcd" }, spec }));
  }
  const onNode = ["unshare", "--mount", "sh", "-ec", 'mount --bind "$0/etc" /etc; exec "$@"', dir];
  for (const command of ["restore --from-member", "member stop --apply"]) {
    const { code, stderr } = await runCommand([...onNode, ownProgram("cairn"), ...command.split(" ")]);
    match(stderr, /etcd.yaml.bak defines the same pod/, command);
    equal([code, readdirSync(folder).length], [1, 2], "the exit code, and the manifests that are left");
  }
}

export const suite: Suite = {
  schedule: "weekly/backup",
  covers: [
    "src/tools/host/",
    "src/tools/restore/",
    "src/tools/datafile/",
    "src/tools/member/",
    "src/node/guarded/",
  ],
};
export const cases: readonly Case[] = [
  {
    name: "restore: old members do not serve beside the restored one, whichever starts first",
    longOnly: true,
    limitMs: 600_000,
    run: ({ subject }) => withCluster(times(3, subject), oldMembersReturn),
  },
  {
    name: "restore: a manifest that exists twice fails a restore and a stop",
    needs: [ROOT],
    run: ({ subject }) => withServer(subject, {}, manifestTwice),
  },
  ...alsoOnEtcd({
    name: "restore: with kubeadm's flags, two restores of one file each give one cluster, and the revision never decreases",
    longOnly: true,
    limitMs: 600_000,
    run: ({ subject }) => withCluster(times(3, subject), twiceFromOneFile),
  }),
  ...alsoOnEtcd({
    name: "restore: the best survivor is named, and the others join it without a loss",
    limitMs: 600_000,
    run: ({ subject }) => withCluster(times(3, subject), fromBestSurvivor),
  }),
  ...alsoOnEtcd({
    name: "restore: a member's own data includes the writes that a crash left only in its log",
    limitMs: 300_000,
    run: ({ subject }) => {
      const dir = makeRunDir("restore");
      // A relative directory is found through the member's process, which the restore then stops.
      const dataDir = (name: string): string => relative(process.cwd(), join(dir, name));
      const options = { dataDir, extra: ["--backend-batch-interval=1h"] };
      return withCluster([subject], afterCrash, options).finally(() => removeRunDir(dir));
    },
  }),
  ...alsoOnEtcd({
    name: "restore: a drill beside the running cluster leaves it alone",
    limitMs: 300_000,
    run: ({ subject }) => withCluster(times(2, subject), drill),
  }),
];
