// Tests that a Cairn member refuses membership changes that would rely on a stalled or frozen member, also if all the
// others run etcd, which reports no conditions. Each fault begins in an idle cluster, just before the request.
import { testLearner } from "../../../src/tools/host/cluster/ask-health.ts";
import { probe } from "../../../src/tools/host/cluster/survey.ts";
import { type Case, match, type Suite } from "../../../test/framework/case.ts";
import type { Cluster, ClusterMember } from "../../../test/framework/cluster.ts";
import { underLoad, withCluster } from "../../../test/framework/cluster-case.ts";
import { delayFsyncs, serverPid, withDegradedDisk } from "../../../test/framework/degraded-disk.ts";
import { realEtcd, type Server, type ServerCommand } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

const FAULTS: Readonly<Record<string, (server: Server, isActive: boolean) => void>> = {
  stalled: (server, isActive) => delayFsyncs(server, isActive ? "stall" : 0),
  frozen: (server, isActive) => process.kill(serverPid(server), isActive ? "SIGSTOP" : "SIGCONT"),
};

async function refusesUnsafeChanges(cluster: Cluster, command: ServerCommand, leads: boolean): Promise<void> {
  const [via, healthy, failing] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
  const change = (...args: string[]) => cluster.etcdctlAt(via, ["member", ...args]);
  const accepted = (...args: string[]) =>
    until(async () => (await change(...args)).code === 0, `member ${args[0]}`);
  const refused = async ({ server }: ClusterMember, error: RegExp, ...args: string[]): Promise<void> => {
    for (const [state, setFault] of Object.entries(FAULTS)) {
      setFault(server, true);
      const { stderr } = await change(...args).finally(() => setFault(server, false));
      match(stderr, error, `member ${args[0]} while a member is ${state}`);
    }
  };
  await cluster.moveLeaderTo(leads ? via : healthy);
  const [healthyId, failingId] = [await cluster.idOf(healthy.name), await cluster.idOf(failing.name)];
  const voters = { exec: cluster.exec, endpoints: cluster.endpoints };
  const learner = await cluster.add(command, true);
  const learnerId = await cluster.idOf(learner.name);

  await refused(learner, /in sync with leader/, "promote", learnerId);
  await refused(failing, /unhealthy cluster/, "remove", healthyId);
  await refused(failing, /unhealthy cluster/, "add", "new", "--peer-urls=http://127.0.0.1:1");
  await underLoad(voters, ["--clients=4"], async () => void (await accepted("promote", learnerId)));

  await failing.server.stop();
  await accepted("remove", failingId);

  // An update is not probed, because even a wrong URL does not take a voter out of the quorum.
  await learner.server.stop();
  await accepted("update", healthyId, "--peer-urls=http://127.0.0.1:1");
  await until(
    async () => (await cluster.etcdctlAt(via, ["put", "k", "v"])).code === 0,
    "a write after the update",
  );
}

async function findsStalledLearner(cluster: Cluster): Promise<void> {
  const first = cluster.members[0]!;
  const learner = await cluster.add(await withDegradedDisk(first.server.command), true);
  const access = { options: {}, peerTls: undefined, timeoutMillis: 5000 };
  const ask = ({ name, server }: ClusterMember, isLearner: boolean) =>
    probe({ id: "", name, peerUrls: [server.peerUrl], clientUrls: [server.clientUrl], isLearner }, access);
  const [own, via] = [await ask(learner, true), await ask(first, false)];
  await until(async () => (await testLearner(own, via, access)) === undefined, "a healthy learner to pass");
  delayFsyncs(learner.server, "stall");
  const problem = await testLearner(own, via, access).finally(() => delayFsyncs(learner.server, 0));
  match(problem ?? "", /has not stored a test write/, "the test of a stalled learner");
}

const refusalCases = ["Cairn", "etcd"].flatMap((others) =>
  ["leader", "follower"].map(
    (role): Case => ({
      name: `membership: a ${role} among ${others} members relies on none that is stalled or frozen`,
      limitMs: 180_000,
      longOnly: true,
      run: async ({ subject }) => {
        const command = await withDegradedDisk(others === "etcd" ? await realEtcd() : subject);
        await withCluster([subject, command, command], (cluster) =>
          refusesUnsafeChanges(cluster, command, role === "leader"),
        );
      },
    }),
  ),
);

export const suite: Suite = {
  schedule: "weekly/procedures",
  covers: ["src/member/membership/", "src/member/health/", "src/tools/member/"],
};
export const cases: readonly Case[] = [
  ...refusalCases,
  {
    name: "membership: on etcd, the test before a join's promotion finds a disk that has just stalled",
    limitMs: 180_000,
    longOnly: true,
    run: async () => withCluster([await realEtcd()], findsStalledLearner),
  },
];
