// Members that find each other through etcd's discovery service: they get only a token and the address of the etcd that
// holds the registry. The cases run with and without a real etcd member.
import {
  type Case,
  equal,
  match,
  type Settings,
  type Suite,
  withServer,
} from "../../../test/framework/case.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { freePort } from "../../../test/framework/ports.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import { realEtcd, Server, type ServerCommand } from "../../../test/framework/server.ts";

async function discovering(
  registryCommand: ServerCommand,
  commands: readonly ServerCommand[],
  { subject }: Settings,
): Promise<void> {
  await withServer(registryCommand, {}, async (registry) => {
    const etcdctl = [await peer("etcdctl"), ...registry.clientFlags];
    const token = "interop";
    await mustRun([...etcdctl, "put", `/_etcd/registry/${token}/_config/size`, `${commands.length}`]);
    const discovery = { discovery: { token, endpoints: registry.clientUrl } };
    await withCluster(
      commands,
      async (cluster) => {
        await cluster.etcdctl(["put", "key", "value"]);
        equal((await cluster.list()).length, commands.length, "members");
        await cluster.equalHashes();
        // A restarted member has data and does not use discovery again.
        const first = cluster.members[0]!;
        await first.server.kill();
        await first.server.restart();
        await cluster.equalHashes();
        await rejectsOneMore(subject, discovery);
      },
      { discovery },
    );
    const listed = await mustRun([
      ...etcdctl,
      "get",
      "--prefix",
      `/_etcd/registry/${token}/members/`,
      "--keys-only",
    ]);
    equal(listed.trim().split(/\n+/).length, commands.length, "members in the registry");
  });
}

/** The cluster is full, so an additional member must exit with etcd's error. */
async function rejectsOneMore(
  command: ServerCommand,
  discovery: { readonly discovery: { readonly token: string; readonly endpoints: string } },
): Promise<void> {
  const dir = makeRunDir("discovery");
  try {
    const late = Server.plan(
      command,
      { dataDir: `${dir}/late`, name: "late" },
      await freePort(),
      await freePort(),
    );
    late.cluster = discovery;
    const { code, stderr, stdout } = await runCommand([...command.argv, ...late.flags()], {
      timeoutMs: 20_000,
    });
    match(
      `exit ${code}\n${stderr}${stdout}`,
      /discovery: cluster is full/,
      "the error of the additional member",
    );
    equal(code, 1, "the exit code of the additional member");
  } finally {
    removeRunDir(dir);
  }
}

export const suite: Suite = {
  schedule: "weekly/cluster",
  covers: ["src/server/bootstrap/", "src/member/open/", "src/node/dns/"],
};
export const cases: readonly Case[] = [
  {
    name: "discovery: three members under test find each other through a registry on etcd",
    longOnly: true,
    run: async (settings) => discovering(await realEtcd(), times(3, settings.subject), settings),
  },
  {
    name: "discovery: members under test and one etcd member find each other through a registry on the server under test",
    run: async (settings) =>
      discovering(settings.subject, [settings.subject, settings.subject, await realEtcd()], settings),
  },
];
