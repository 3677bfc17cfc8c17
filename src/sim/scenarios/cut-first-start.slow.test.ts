// Goal: a member whose first start was interrupted never starts a different cluster. Method: cut the power at
// each disk operation of the first start, then start again with options that forbid founding a cluster.
import assert from "node:assert/strict";
import { test } from "node:test";
import { NoDataError } from "../../member/open/open.ts";
import { raftOf } from "../raft-of.ts";
import { Cluster } from "../testing/cluster.ts";

test("an interrupted first start either kept its cluster or reports that there is no data", async () => {
  let asked = 0;
  for (let at = 0; at < 30; at++) {
    const cluster = new Cluster(3);
    const [machine] = cluster.machines;
    let count = 0;
    machine!.fault = () => (count++ === at ? "crash" : undefined);
    await cluster.finish("a start", machine!.start()).catch(() => false);
    machine!.fault = undefined;
    if (machine!.on) machine!.kill();
    const { initialCluster, ...rest } = machine!.memberOptions;
    assert.equal(initialCluster?.kind, "new");
    machine!.memberOptions = { ...rest, mayBeginAlone: false };
    try {
      await cluster.finish("a start", machine!.start());
      assert.equal(machine!.member.replica.membership.clusterId, initialCluster?.clusterId);
      assert.equal(raftOf(machine!.member.replica.engine).confState.voters.length, 3);
    } catch (error) {
      assert(error instanceof NoDataError, String(error));
      asked++;
    }
  }
  assert.ok(asked > 0, "some first starts ended before they saved anything");
});
