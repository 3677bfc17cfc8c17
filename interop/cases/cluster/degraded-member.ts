// One degraded member: leadership transfers under load, and a member whose fsyncs stall, among Cairn members and beside etcd.
import { type Case, check, equal, match, type Settings, type Suite } from "../../../test/framework/case.ts";
import type { Cluster } from "../../../test/framework/cluster.ts";
import { compareHashes, times, underLoad, withCluster } from "../../../test/framework/cluster-case.ts";
import { delayFsyncs, withDegradedDisk } from "../../../test/framework/degraded-disk.ts";
import { request } from "../../../test/framework/http.ts";
import { realEtcd } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

const CLIENTS = ["--clients", "6", "--think", "2ms", "--attempt", "5s"];

/** Calls each member through the JSON gateway, because clientv3 would hide a failed read by its retry. */
function callAll({ members }: Cluster): () => Promise<string[]> {
  const calls = { "kv/put": '{"key":"aw==","value":"dg=="}', "kv/range": '{"key":"aw=="}' };
  const headers = { "grpc-metadata-hasleader": "true" };
  const failures: string[] = [];
  let isRunning = true;
  const callers = members.flatMap(({ server }) =>
    Object.entries(calls).map(async ([path, body]) => {
      while (isRunning) {
        const { status, text } = await request(`${server.clientUrl}/v3/${path}`, {
          method: "POST",
          headers,
          body,
        });
        if (status !== 200) failures.push(`${path}: ${text}`);
      }
    }),
  );
  return async () => {
    isRunning = false;
    await Promise.all(callers);
    return failures;
  };
}

function handOvers({ subject, rounds }: Settings): Promise<void> {
  return withCluster(times(3, subject), (cluster) =>
    underLoad(cluster, CLIENTS, async (load) => {
      const [{ retries }, stop] = [await load.report(), callAll(cluster)];
      const first = cluster.members.indexOf(await cluster.leader());
      const count = Math.max(5, rounds);
      try {
        for (let round = 1; round <= count; round++)
          await cluster.moveLeaderTo(cluster.members[(first + round) % 3]!);
      } finally {
        equal(await stop(), [], "failed requests");
      }
      const report = await load.report();
      equal(report.retries, retries, "retries of the load");
      console.log(`        ${count} hand-overs, no writes for at most ${report.longestGapMillis} ms`);
    }),
  );
}

/** m1 is Cairn, and leads when its fsyncs stall. */
async function stalled({ subject }: Settings, others: "cairn" | "etcd"): Promise<void> {
  const commands = [
    await withDegradedDisk(subject),
    ...times(2, others === "etcd" ? await realEtcd() : subject),
  ];
  await withCluster(commands, async (cluster) => {
    const degraded = cluster.member("m1");
    const { server } = degraded;
    const healthy = cluster.members.slice(1).map((member) => member.server);
    const put = () => cluster.etcdctlAt(degraded, ["--command-timeout=2s", "put", "k", "v"]);
    const endpoints = healthy.map(({ endpoint }) => endpoint).join(",");
    await underLoad({ exec: [], endpoints }, CLIENTS, async (load) => {
      await cluster.moveLeaderTo(degraded);
      delayFsyncs(server, "stall");
      equal((await put()).code, 0, "a put through the member");
      await until(
        async () => (await server.httpText("/metrics")).includes('degraded{resource="disk"} 1'),
        "the metric",
      );
      const body = JSON.stringify({ key: "bGFyZ2U=", value: Buffer.alloc(1 << 20).toString("base64") });
      for (let n = 0; n < 33; n++)
        await request(`${healthy[0]!.clientUrl}/v3/kv/put`, { method: "POST", body });
      await until(async () => /cannot keep up/.test(await server.httpText("/readyz")), "/readyz");
      await until(async () => (await cluster.leader()) !== degraded, "another leader");
      equal(await server.httpStatus("/livez"), 200, "/livez");
      const refused = await request(`${server.clientUrl}/v3/kv/range`, {
        method: "POST",
        body: '{"key":"aw=="}',
      });
      match(refused.text, /cannot keep up.*"code":14|"code":14.*cannot keep up/, "a read through the member");
      for (let n = 0; n < 6; n++) await cluster.etcdctl(["put", "k", "through any member"]);
      delayFsyncs(server, 0);
      await until(async () => (await server.httpStatus("/readyz")) === 200, "the member to return", 60_000);
      check((await put()).code === 0, "a put through the member succeeds again");
      await compareHashes(cluster, load);
    });
  });
}

export const suite: Suite = {
  schedule: "weekly/failover",
  covers: ["src/member/health/", "src/member/consensus/", "src/member/network/"],
};
export const cases: readonly Case[] = [
  { name: "degraded member: hand-overs under load fail no request", limitMs: 900_000, run: handOvers },
  ...(["cairn", "etcd"] as const).map((others) => ({
    name: `degraded member: among ${others} members, a stalled leader hands over, sends its clients away, and returns`,
    longOnly: true,
    run: (settings: Settings) => stalled(settings, others),
  })),
];
