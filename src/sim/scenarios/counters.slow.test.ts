// Goal: the counters that alerts read rise when etcd's do. Method: faults on three real members in simulated time. The
// interop case "counters:" runs such faults on etcd too.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Counters } from "../../member/observe/counters.ts";
import { encodePutRequest } from "../../wire/generated/etcdserverpb.ts";
import { putRequest } from "../client.ts";
import type { Machine } from "../machine.ts";
import { others, started } from "../testing/cluster.ts";

const PUT = encodePutRequest(putRequest("key", ""));

const countersOf = ({ member }: Machine): Counters => member.replica.counters;
const beginPut = (machine: Machine) => machine.call("/etcdserverpb.KV/Put", PUT, () => {})!;

test("a start counts one leader and no failure, and so does a restart of a follower", async () => {
  const cluster = await started();
  for (const follower of others(cluster, await cluster.leader())) {
    await cluster.finish("a stop", follower.stop());
    await cluster.start();
    await cluster.pass(3000);
  }
  for (const machine of cluster.machines) {
    const { leaderChanges, proposalsFailed, readIndexesFailed, slowReadIndexes, heartbeatsLate } =
      countersOf(machine);
    assert.deepEqual(
      [leaderChanges, proposalsFailed, readIndexesFailed, slowReadIndexes, heartbeatsLate],
      [1, 0, 0, 0, 0],
    );
  }
});

test("a leader that returns after an outage is counted, and so is each write whose client has left", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const [follower, third] = others(cluster, leader) as [Machine, Machine];
  third.kill();
  for (let outages = 1; outages <= 3; outages++) {
    follower.kill();
    // This entry gives the leader the only log that can win, and is committed after the outage.
    const appended = beginPut(leader);
    await cluster.until("no leader", () => leader.member.replica.engine.leader === 0n);
    const held = beginPut(leader);
    await cluster.pass(100);
    for (const call of [appended, held]) call.cancel();
    await cluster.finish("a start", follower.start());
    assert.equal(await cluster.leader(), leader);
    await cluster.put(leader, "key", "");
    const { leaderChanges, proposalsFailed } = countersOf(leader);
    assert.deepEqual([leaderChanges, proposalsFailed], [1 + outages, 2 * outages]);
  }
});
