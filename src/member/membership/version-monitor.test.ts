// Goal: the cluster version is never raised above a member's version, and is decided only by the current leader. Method: a
// fake replica, whose peers report their versions when the test lets them.
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, memberId } from "../../base/brand.ts";
import { Membership } from "../../core/cluster/membership.ts";
import { decodeClusterVersionSetRequest } from "../../wire/generated/membershippb.ts";
import { type FakeParts, fakeReplica, LOCAL_ID, pass } from "../testing/fake-replica.ts";
import { VersionMonitor } from "./version-monitor.ts";

for (const [servers, staysLeader, proposed] of [
  [["3.7.0", "3.7.1"], true, ["3.7.0"]],
  [["3.7.0", "3.6.4"], true, ["3.6.0"]],
  [["3.7.0", undefined], true, []],
  [[undefined, "3.7.0"], true, []],
  [["3.7.0", "3.7.0"], false, []],
] as const)
  test(`with peers of [${servers}], a leader that ${staysLeader ? "stays" : "steps down"} proposes [${proposed}]`, async () => {
    const membership = new Membership(clusterId(1n), LOCAL_ID, 1);
    const members = [1n, 2n, 3n].map((id) => ({
      id: memberId(id),
      isLearner: id === 3n,
      name: "",
      peerUrls: [],
      clientUrls: [],
    }));
    membership.restore(members, [], "3.5.0");
    const engine = { isLeader: true };
    const replica = fakeReplica({ engine, membership } as FakeParts);
    const refresh = async () =>
      servers.flatMap((server, at) => (server ? [{ id: BigInt(at + 2), server }] : []));
    new VersionMonitor(replica, { refresh } as never).firstCommit();
    engine.isLeader = staysLeader;
    await pass(replica.clock, 1);
    assert.deepEqual(
      replica.proposed.map(({ body }) => decodeClusterVersionSetRequest(body).ver),
      proposed,
    );
  });
