// Compares the directories of stopped members with running clusters, on Cairn and on etcd: after a compaction, after a
// restore with a new cluster id, and after a majority was wiped. Also searches for copies beside a dead mount.
import { cpSync, mkdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { ServiceClient } from "../../../src/client/services/service-client.ts";
import { newCluster } from "../../../src/member/membership/initial-cluster.ts";
import { nodeDigest } from "../../../src/node/digest.ts";
import { BoltFile, bytesSource } from "../../../src/storage/bbolt/reader.ts";
import { writeMember } from "../../../src/tools/datafile/write-member.ts";
import { clusterCopy } from "../../../src/tools/host/copies/cluster.ts";
import type { Comparison } from "../../../src/tools/host/copies/compare.ts";
import { directoryCopy } from "../../../src/tools/host/copies/directory.ts";
import { restoredIdentity } from "../../../src/tools/host/copies/origin.ts";
import { snapshotCopy } from "../../../src/tools/host/copies/snapshot.ts";
import { readAndCompare } from "../../../src/tools/host/copies/sources.ts";
import { type Case, equal, match, type Suite } from "../../../test/framework/case.ts";
import type { Cluster } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { FUSE } from "../../../test/framework/needs.ts";
import { runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { realEtcd, type Server } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

const directoryOf = (dataDirectory: string) => directoryCopy({ dataDirectory, walDirectory: "" });

async function compareMembers(cluster: Cluster, client: ServiceClient): Promise<void> {
  const [first, second, third] = cluster.members.map(({ server }) => server) as [Server, Server, Server];
  const { kv } = client;
  const reachable = () => until(() => kv.get("a").then(Boolean, () => false), "a quorum");
  const expect = async (directory: string, expected: Comparison["relation"]): Promise<void> => {
    await reachable();
    // Reads the cluster as a small database, and as a large one.
    for (const smallBytesMax of [2 ** 30, 0]) {
      const { relation, text } = await readAndCompare(
        directoryOf(directory),
        clusterCopy(client, { smallBytesMax }),
      );
      equal(relation, expected, text);
    }
  };
  const goOn = async (name: string): Promise<void> => {
    await reachable();
    for (let n = 0; n < 20; n++) await kv.put(`${name}${n}`, name);
    await kv.delete("pod");
    await kv.compact((await kv.put("heartbeat", name)).header!.revision);
  };

  await goOn("old");
  await kv.put("pod", "");
  await cluster.equalHashes();
  await third.stop();
  const [behind, ahead] = [third.options.dataDir, `${second.options.dataDir}.stopped`];
  await expect(behind, "equal");
  await goOn("later");
  await expect(behind, "behind");

  const file = `${first.options.dataDir}.db`;
  const { revision } = (await kv.get("a")).header!;
  await cluster.etcdctlAt(cluster.members[0]!, ["snapshot", "save", file]);
  equal((await readAndCompare(snapshotCopy(file), clusterCopy(client))).relation, "equal", "the snapshot");
  const { clusterId } = (await kv.put("not in the snapshot", "")).header!;
  await cluster.stop();
  cpSync(first.options.dataDir, ahead, { recursive: true });
  for (const { options } of [first, second]) rmSync(options.dataDir, { recursive: true });

  const identity = restoredIdentity({ clusterId, revision }, 0, Date.now());
  const { name } = cluster.members[0]!;
  const alone = newCluster(new Map([[name, [first.peerUrl]]]), name, "restored", nodeDigest().sha1);
  const member = join(first.options.dataDir, "member");
  const target = {
    snapDirectory: join(member, "snap"),
    walDirectory: join(member, "wal"),
    cluster: { ...alone, clusterId: identity.clusterId },
    bump: identity.revision - revision,
  };
  writeMember(new BoltFile(bytesSource(readFileSync(file))), target, () => {});
  await first.restart();
  await expect(behind, "behind");
  await goOn("restored");
  equal((await kv.get("a")).header!.revision, identity.revision + 21, "the revision after the restore");
  await expect(behind, "behind");
  await expect(ahead, "ahead");

  await first.stop();
  rmSync(first.options.dataDir, { recursive: true });
  await Promise.all([first, second].map((server) => server.restart()));
  for (const each of ["wiped", "and", "passed"]) await goOn(each);
  equal((await kv.get("a")).header!.clusterId, clusterId, "the id of the wiped cluster");
  await expect(behind, "forked");
}

const run: Case["run"] = ({ subject }) =>
  withCluster(times(3, subject), async (cluster) => {
    const client = new ServiceClient({ endpoints: [cluster.members[0]!.server.endpoint] });
    await compareMembers(cluster, client).finally(() => client.close());
  });

/** A FUSE mount without a server never responds, like an NFS mount whose server is gone. Arguments: the folder, and a command. */
const BESIDE_DEAD_MOUNT =
  'exec 9<>/dev/fuse && mount -i -t fuse -o fd=9,rootmode=40000,user_id=0,group_id=0 dead "$0" && "$@" 9<&-';

const deadMount: Case["run"] = ({ subject }) =>
  withCluster(times(1, subject), async (cluster) => {
    const [member] = cluster.members;
    const { dataDir } = member!.server.options;
    const [file, dead, alive] = [`${dataDir}-nightly`, join(dataDir, "../etcd-backup"), `${dataDir}-saved`];
    for (const folder of [dead, alive]) mkdirSync(folder);
    await cluster.etcdctl(["put", "key", "value"]);
    await cluster.etcdctlAt(member!, ["snapshot", "save", file]);
    cpSync(file, join(alive, "second"));
    await cluster.stop();
    rmSync(join(dataDir, "member"), { recursive: true });
    const cairn = (...words: string[]) =>
      runCommand(["unshare", "--mount", "sh", "-c", BESIDE_DEAD_MOUNT, dead, ownProgram("cairn"), ...words], {
        timeoutMs: 200_000,
      });
    const own = ["--name=m1", `--initial-advertise-peer-urls=${member!.server.peerUrl}`];
    const restore = await cairn("restore", file, `--data-dir=${dataDir}`, ...own);
    equal(restore.code, 0, restore.stdout + restore.stderr);
    match(restore.stdout, /etcd-backup was not searched: it does not respond/, "the restore's plan");
    match(restore.stdout, /-saved\/second: the same state/, "a place that is searched after the dead one");
    const doctor = await cairn("doctor", `--data-dir=${dataDir}`, `--backup-dir=${dead}`, "--all");
    match(doctor.stdout, /the backups in \S+etcd-backup/, "the doctor's report");
  });

export const suite: Suite = {
  schedule: "weekly/backup",
  covers: ["src/tools/host/", "src/tools/restore/", "src/tools/inspect/"],
};
export const cases: readonly Case[] = [
  {
    name: "copies: a dead mount holds neither a restore nor the doctor",
    needs: FUSE,
    limitMs: 300_000,
    run: deadMount,
  },
  {
    name: "copies: old members are recognised after a compaction, a restore and a wipe",
    limitMs: 300_000,
    run,
  },
  {
    name: "copies: the same holds for the directories and clusters of etcd",
    longOnly: true,
    limitMs: 300_000,
    run: async (settings) => run({ ...settings, subject: await realEtcd() }),
  },
];
