// Tests `cairn inspect` and `cairn member join` on the data directories of real processes. Their output is compared
// with the server's own responses.
import { readdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { inspectDirectory } from "../../../src/tools/host/data-directory/inspect.ts";
import { type Case, check, match, type Suite } from "../../../test/framework/case.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { realEtcd, type ServerCommand } from "../../../test/framework/server.ts";

/** With these flags a new member receives a snapshot, and the membership is stored in a .snap file. */
const SHORT_LOG = ["--snapshot-count=5", "--snapshot-catchup-entries=1"];

function inspectsAndJoins(command: ServerCommand, extra: readonly string[]): Promise<void> {
  return withCluster(
    times(3, command),
    async (cluster) => {
      const { server } = cluster.member("m2");
      const { dataDir } = server.options;
      const database = join(dataDir, "member/snap/db");
      const inspect = () => inspectDirectory({ dataDirectory: dataDir, walDirectory: "" });
      for (const key of "abcdefab") await cluster.etcdctl(["put", key, `value of ${key}`]);
      await cluster.etcdctl(["del", "c"]);
      const { revision } = await cluster.equalHashes();
      const id = await cluster.idOf("m2");
      const text = await mustRun([ownProgram("cairn"), "inspect", dataDir, "--output=json"]);
      const live = JSON.parse(text);
      check(
        live.revision === revision &&
          live.keys === 5 &&
          live.memberId === id &&
          live.use.pids.includes(server.pid),
        text,
      );
      const rejoin = [ownProgram("cairn"), "member", "join", "--apply", "--data-dir", dataDir];
      match(await mustRun(rejoin), /m2 is a voter of this cluster/, "a healthy member is left alone");

      await server.stop();
      const expect = async (condition: string): Promise<void> => {
        const { condition: found, memberId, members, problem } = await inspect();
        const seen = `${found} ${memberId?.toString(16)} ${members?.map(({ name }) => name).sort()}`;
        check(seen === `${condition} ${id} m1,m2,m3`, `${seen}: ${problem}`);
      };
      await expect("whole");
      renameSync(database, `${database}.away`);
      await expect("incomplete");
      writeFileSync(database, Buffer.alloc(32768, 7));
      await expect("damaged");
      renameSync(`${database}.away`, database);
      const wal = join(dataDir, "member/wal");
      const segment = join(wal, readdirSync(wal).find((name) => name.endsWith(".wal"))!);
      const bytes = readFileSync(segment);
      bytes[bytes.indexOf("value of d")]! ^= 1;
      writeFileSync(segment, bytes.subarray(0, 1 << 20));
      await expect("damaged");
      check((await inspect()).revision === revision, "the database is read without its log");

      match(
        await mustRun(rejoin).catch(String),
        /needs --accept-loss/,
        "the damaged part cannot be compared",
      );
      await mustRun([...rejoin, "--accept-loss"]);
      // The member lists only itself as the initial cluster, as on kubeadm's first node.
      server.cluster = { state: "new", initial: `m2=${server.peerUrl}` };
      server.spawn();
      await mustRun(rejoin);
      check((await cluster.equalHashes()).revision === revision, "the joined member has the data");
      check(
        (await cluster.list()).every((each) => !each.learner && each.id !== id),
        "the joined member is a voter with a new ID",
      );
      await server.stop();
      const joined = await inspect();
      check(joined.condition === "whole" && joined.keys === 5, `afterwards: ${joined.problem}`);
      await server.restart();
    },
    { extra },
  );
}

export const suite: Suite = {
  schedule: "weekly/storage",
  covers: ["src/storage/", "src/tools/inspect/", "src/tools/host/data-directory/"],
};
export const cases: readonly Case[] = (["etcd", "etcd-3.6", "etcd-3.5"] as const).flatMap((name) =>
  [false, true].map((isShort) => ({
    name: `inspect: a damaged member of ${name} is read and replaced, with a ${isShort ? "short" : "whole"} log`,
    limitMs: 300_000,
    longOnly: true,
    run: async () =>
      inspectsAndJoins(await realEtcd(name), isShort ? SHORT_LOG.slice(0, name === "etcd-3.5" ? 1 : 2) : []),
  })),
);
