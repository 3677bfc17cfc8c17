// Tests that data which goes from the server under test to etcd fits into etcd's quota, or is refused with a quota that works.
import { join } from "node:path";
import { Client } from "../../../src/client/index.ts";
import { etcdFileBytes } from "../../../src/storage/etcdfile/file-size.ts";
import { copyBuckets } from "../../../src/tools/datafile/copy-buckets.ts";
import { openDatabase, withDatabase } from "../../../src/tools/datafile/database.ts";
import { type Case, check, equal, type Settings, type Suite } from "../../../test/framework/case.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { withMemberCommands } from "../../../test/framework/member-commands.ts";
import { etcdctl, realEtcd, type Server, type ServerCommand } from "../../../test/framework/server.ts";

const MIB = 2 ** 20;
const SIZE = "etcd_mvcc_db_total_size_in_bytes";

const sizeOf = async (server: Server): Promise<number> => (await server.metrics())[SIZE]!;

/** Returns the last revision. */
async function fill(server: Server, valueBytes: number, totalBytes: number): Promise<number> {
  const client = new Client([server.endpoint]);
  const count = Math.min(200, Math.ceil(200_000 / valueBytes));
  let [key, revision] = [0, 0];
  try {
    while ((await sizeOf(server)) < totalBytes) {
      const put = () => client.put(`/registry/pods/shop/web-${key++}`, "v".repeat(valueBytes));
      revision = Math.max(
        ...(await Promise.all(times(count, put).map((one) => one()))).map((one) => one.revision),
      );
    }
    return revision;
  } finally {
    await client.close();
  }
}

/** The first etcd catches up from the log, and the second one from a snapshot. */
async function measured(subject: ServerCommand, valueBytes: number, totalBytes: number): Promise<void> {
  const etcd = await realEtcd();
  await withCluster(
    [subject],
    async (cluster) => {
      const { server } = cluster.members[0]!;
      const revision = await fill(server, valueBytes, totalBytes);
      const path = join(server.options.dataDir, "..", "saved.db");
      await etcdctl(server, "snapshot", "save", path);
      const computed = await withDatabase(await openDatabase(path, "shared", 0), ({ file }) =>
        etcdFileBytes(copyBuckets(file)),
      );
      const live = await sizeOf(server);
      const sizes: number[] = [];
      for (const way of ["log", "snapshot"]) {
        if (way === "snapshot") {
          await etcdctl(server, "del", "first", "--prefix");
          await etcdctl(server, "compact", "--physical", `${revision + 6}`);
          await etcdctl(server, "defrag");
        }
        const added = await cluster.add(etcd);
        for (let write = 0; write < 5; write++) await etcdctl(server, "put", `first${write}`, "v");
        await cluster.equalHashes();
        equal(added.server.log().includes("applying snapshot"), way === "snapshot", "etcd got a snapshot");
        sizes.push(await sizeOf(added.server));
        await cluster.remove(added.name);
      }
      const text = `values of ${valueBytes}: ${live} on Cairn, ${computed} computed, ${sizes.join(" and ")} on etcd`;
      console.log(text);
      check(Math.abs(Math.max(...sizes) / computed - 1) < 0.05, text);
    },
    { logLevel: "info" },
  );
}

/** Cairn's quota is 70 % used, and etcd would exceed it. */
async function refusedUntilRaised(subject: ServerCommand, count: number): Promise<void> {
  const etcd = await realEtcd();
  const small = [`--quota-backend-bytes=${4 * MIB}`];
  await withCluster(
    times(count, subject),
    (cluster) =>
      withMemberCommands(cluster, async ({ apply, refuses, run }) => {
        const member = cluster.members[0]!;
        await fill(member.server, 2500, 0.7 * 4 * MIB);
        const refusal = await refuses(member, "member switch etcd", /% of the quota of m1/);
        check(member.server.running, "the member still runs");
        member.server.more = /--quota-backend-bytes=\d+/.exec(refusal)!.slice(0, 1);
        await member.server.stop();
        await member.server.restart();
        member.server.command = etcd;
        await apply(member, "member switch etcd");
        if (count === 1) await apply(member, "restore --from-member");
        for (const { server } of cluster.members) await etcdctl(server, "put", "after", "v");
        equal((await cluster.etcdctl(["alarm", "list"])).trim(), "", "the alarms");
        const path = join(member.server.options.dataDir, "..", "saved.db");
        await etcdctl(member.server, "snapshot", "save", path);
        await member.server.stop();
        // The flags of a stopped member are unknown, so the variable names its quota.
        const env = { ETCD_QUOTA_BACKEND_BYTES: `${4 * MIB}` };
        const rejoin = `member join --endpoints=${cluster.members.at(-1)!.server.clientUrl}`;
        for (const repair of count > 1 ? [rejoin, `restore ${path}`] : ["restore --from-member --again"]) {
          const { code, text } = await run(member, `${repair} --apply`, { env });
          check(code === 1 && text.includes("% of the quota of m1"), text);
        }
      }),
    { extra: small },
  );
}

export const suite: Suite = {
  schedule: "nightly/upgrades",
  covers: ["src/storage/bbolt/", "src/storage/etcdfile/", "src/tools/member/", "src/tools/restore/"],
};
export const cases: readonly Case[] = [
  ...[10, 300, 1200, 2100, 4100, 100_000].map((valueBytes) => ({
    name: `etcd's quota: the size of its file is computed for values of ${valueBytes} bytes`,
    longOnly: true,
    run: ({ subject }: Settings) =>
      measured(subject, valueBytes, Math.min(8 * MIB, 2 ** 19 + 4000 * valueBytes)),
  })),
  ...[3, 1].map((count) => ({
    name: `etcd's quota: a cluster of ${count} goes back to etcd only with the quota that the refusal names`,
    longOnly: count === 1,
    limitMs: 400_000,
    run: ({ subject }: Settings) => refusedUntilRaised(subject, count),
  })),
];
