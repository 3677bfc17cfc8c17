// Goal: the observations for tests are correct: the healthy one is healthy, and every change has its effect.
// Method: read them through the functions that findings use.
import assert from "node:assert/strict";
import { test } from "node:test";
import { cluster } from "../facts/cluster-facts.ts";
import { gauge, quantile, rate } from "../facts/metrics-view.ts";
import { healthy, withDown, withMember, withMetrics, withTimes } from "./observe.ts";

for (const kind of ["etcd", "cairn"] as const)
  test(`three healthy members of ${kind}`, () => {
    const observation = healthy(kind);
    const { up, leader, quorum } = cluster(observation);
    assert.deepEqual([up.length, leader?.name, quorum], [3, "b", 2]);
    for (const { name, metrics } of observation.members) {
      assert.equal(gauge(metrics, "etcd_server_is_leader"), name === "b" ? 1 : 0);
      assert.ok(rate(metrics, "etcd_server_proposals_applied_total")! > 1);
      for (const histogram of ["etcd_disk_wal_fsync", "etcd_disk_backend_commit"] as const) {
        const slow = quantile(metrics, `${histogram}_duration_seconds`, 0.99);
        assert.ok(
          slow !== undefined && slow.value < 0.01 && slow.since === "readings",
          `${name} ${histogram}`,
        );
      }
    }
  });

test("each function that changes an observation has its effect", () => {
  const observation = healthy();
  const fsync = "etcd_disk_wal_fsync_duration_seconds";
  const slow = withTimes(observation, "b", fsync, 0.3).members.map(
    ({ metrics }) => quantile(metrics, fsync, 0.99)!.value > 0.25,
  );
  assert.deepEqual(slow, [false, true, false]);
  const counted = withMetrics(observation, "a", {
    etcd_server_proposals_applied_total: [10, 20],
    etcd_server_is_leader: undefined,
  }).members[0]!;
  assert.equal(rate(counted.metrics, "etcd_server_proposals_applied_total"), 2);
  assert.equal(gauge(counted.metrics, "etcd_server_is_leader"), undefined);
  assert.throws(() => withMetrics(observation, "a", { x_total: 1 }), /no collector gathers x_total/);
  assert.deepEqual(
    cluster(withDown(observation, "a")).up.map(({ name }) => name),
    ["b", "c"],
  );
  assert.equal("metrics" in withMember(observation, "c", { metrics: undefined }).members[2]!, false);
});
