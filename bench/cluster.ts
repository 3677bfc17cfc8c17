// Cluster workloads: how fast a member with an empty disk gets a million keys back, and how long the cluster accepts no
// writes after its leader is killed. Cairn and etcd run the same steps with the real etcdctl.
import { setTimeout as delay } from "node:timers/promises";
import type { Cluster, ClusterMember } from "../test/framework/cluster.ts";
import { callOn } from "../test/framework/load/closed-loop.ts";
import { ClusterLoad } from "../test/framework/load/cluster-load.ts";
import { Connection } from "../test/framework/load/connection.ts";
import { keyOf, paths, put } from "../test/framework/load/requests.ts";
import { freePort } from "../test/framework/ports.ts";
import { tail } from "../test/framework/process/command.ts";
import { until } from "../test/framework/until.ts";
import { fill, type Measures, memoryOf, type Session } from "./session.ts";

const CATCH_UP_LIMIT_MS = 180_000;
/** A scrape costs either server several milliseconds, so more frequent polling would distort the result. */
const CATCH_UP_POLL_MS = 100;

/**
 * Wipes a follower and restarts it empty. Measures the time from process start until the follower has all data, and
 * until it serves clients. A few writes continue meanwhile, because an etcd member whose snapshot ends at the last log
 * entry does not serve clients until another entry arrives.
 */
export async function catchUp(session: Session): Promise<Measures> {
  const { cluster, log } = session;
  await fill(session, session.quick ? 100_000 : 1_000_000, 256);
  const leader = await cluster.leader();
  const { name, server } = cluster.members.find((member) => member.name !== leader.name)!;
  const { revision } = (await cluster.status(leader))!;
  const found: Measures = {};
  const writes = await Connection.open({ host: "127.0.0.1", port: leader.server.clientPort });
  await cluster
    .wipe(name, async () => {
      // A new member exits if it queries a peer that has not yet applied the MemberAdd. Wait for all peers, so that
      // this race does not affect the measurement.
      for (const member of cluster.members) if (member.name !== name) await knowsMembers(cluster, member);
      // Uses the metrics port, which is open from the start. etcd opens its client port only at the end of startup.
      const metricsUrl = `http://127.0.0.1:${await freePort()}`;
      server.more = ["--listen-metrics-urls", metricsUrl];
      const began = performance.now();
      server.spawn();
      const wait = (what: string, there: () => Promise<boolean>): Promise<boolean> =>
        until(
          async () => {
            if (!server.running) throw new Error(`the wiped member exited:\n${tail(server.log())}`);
            await callOn(writes, paths.put, put(keyOf(0), Buffer.from("still here")));
            return there();
          },
          what,
          CATCH_UP_LIMIT_MS,
          CATCH_UP_POLL_MS,
        );
      const seconds = (): number => (performance.now() - began) / 1000;
      await wait(
        "the wiped member to catch up",
        async () =>
          ((await server.metrics(metricsUrl))["etcd_debugging_mvcc_current_revision"] ?? 0) >= revision,
      );
      found["catchUp"] = seconds();
      await wait(
        "the wiped member to serve clients",
        async () => (await server.httpStatus("/health")) === 200,
      );
      found["serving"] = seconds();
    })
    .finally(() => writes.close());
  log(`caught up after ${found["catchUp"]!.toFixed(2)} s, serves after ${found["serving"]!.toFixed(2)} s`);
  await cluster.equalHashes();
  return { ...found, ...memoryOf(server) };
}

/** Waits until the member has applied the last membership change, by listing the members with a linearizable read. */
async function knowsMembers(cluster: Cluster, member: ClusterMember): Promise<void> {
  await until(
    async () => (await cluster.etcdctlAt(member, ["member", "list"])).code === 0,
    "a list of members",
  );
}

/** Kills the leader several times. The result is the median time without an acknowledged write. */
export async function failover({ cluster, quick, log }: Session): Promise<Measures> {
  const load = await ClusterLoad.start(cluster, ["--clients", "12", "--think", "2ms", "--attempt", "300ms"]);
  const gaps: number[] = [];
  try {
    for (let round = 0; round < (quick ? 3 : 11); round++) {
      const leader = await cluster.leader();
      await load.mark();
      const { puts } = await load.report();
      await leader.server.kill();
      await until(async () => (await load.report()).puts > puts + 20, "writes after the leader was killed");
      gaps.push((await load.report()).longestGapMillis);
      await leader.server.restart();
      await settled(cluster);
    }
    await load.finish();
  } finally {
    load.kill();
  }
  log(`no writes for ${gaps.join(", ")} ms`);
  return { failover: [...gaps].sort((a, b) => a - b)[Math.floor(gaps.length / 2)]! };
}

/** Waits until all members report a leader, and then briefly longer. */
async function settled(cluster: Cluster): Promise<void> {
  for (const member of cluster.members)
    await until(
      async () => ((await cluster.status(member))?.leader ?? "0") !== "0",
      "all members to report a leader",
    );
  await delay(500);
}
