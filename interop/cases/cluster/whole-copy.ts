// Damages the checkpoint and the log of a real member process. It must come back under its id without a command, behind
// a leader of Cairn or etcd.
import { readdirSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { type Case, check, type Suite } from "../../../test/framework/case.ts";
import { withCluster } from "../../../test/framework/cluster-case.ts";
import { realEtcd, type ServerCommand } from "../../../test/framework/server.ts";

function takesCopy(subject: ServerCommand, peer: ServerCommand): Promise<void> {
  return withCluster(
    [peer],
    async (cluster) => {
      // As under kubeadm, the cluster grows from one member, so its log begins with a sole voter.
      await cluster.add(peer);
      const member = await cluster.add(subject);
      const { server } = member;
      const id = await cluster.idOf("m3");
      // The first copy comes from the leader's log, and the second from a snapshot.
      for (const [suffix, puts] of [
        ["manifest", 1],
        [".segment", 40],
      ] as const) {
        for (let n = 0; n < puts; n++) await cluster.etcdctl(["put", `key${n}`, suffix]);
        await cluster.equalHashes();
        await server.stop();
        const directory = join(server.options.dataDir, "member", "cairn");
        for (const name of readdirSync(directory))
          if (name.toLowerCase().endsWith(suffix)) truncateSync(join(directory, name), 100);
        await server.restart();
        const { stdout } = await cluster.etcdctlAt(member, ["get", "key0", "--consistency=s"]);
        check(stdout.includes(suffix), `it serves the newest value: ${stdout}`);
        await cluster.equalHashes();
      }
      check((await cluster.idOf("m3")) === id, "it has kept its id");
      check(server.log().includes("received and saved database snapshot"), "it has received a snapshot");
      check(
        server.log().includes("requesting a new term") === (peer !== subject),
        "only etcd needs a new term",
      );
    },
    { extra: ["--log-level", "info", "--snapshot-count", "30", "--snapshot-catchup-entries", "5"] },
  );
}

export const suite: Suite = {
  schedule: "weekly/storage",
  covers: ["src/member/damage/", "src/member/checkpoint/", "src/member/snapshot/"],
};
export const cases: readonly Case[] = [
  {
    name: "whole copy: a member replaces a damaged checkpoint or log by itself",
    longOnly: true,
    limitMs: 300_000,
    run: ({ subject }) => takesCopy(subject, subject),
  },
  {
    name: "whole copy: a member replaces a damaged checkpoint or log among etcd members",
    longOnly: true,
    limitMs: 300_000,
    run: async ({ subject }) => takesCopy(subject, await realEtcd()),
  },
];
