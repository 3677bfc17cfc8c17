// Goal: a damaged value never decides a compare, and comes only from members whose data is not disputed. Method: flip a bit
// of a value that one of three simulated members has only on disk.
import assert from "node:assert/strict";
import { test } from "node:test";
import { flip, repaired } from "../../../sim/testing/damaged-values.ts";
import { COMPARING, filled, NOTHING } from "../../../sim/testing/reads.ts";
import { AlarmAction, AlarmType, encodeAlarmRequest } from "../../../wire/generated/etcdserverpb.ts";

test("a leader that cannot apply a compare hands over, and applies it once the value has arrived", async (t) => {
  const { cluster, leader, follower } = await filled();
  flip(leader, "k2");
  const behind = t.mock.method(leader.member.replica.network.peers, "copies", async () =>
    Array.from({ length: 10 }, () => ({ state: "behind" as const, bytes: NOTHING })),
  );
  assert.equal(await cluster.errorOf(follower, "KV/Txn", COMPARING), undefined);
  await cluster.until("another leader", () => leader.leadsTerm === 0);
  assert.notEqual(await cluster.leader(), leader);
  behind.mock.restore();
  assert.equal(await cluster.get(leader, "equal"), "yes");
});

test("nothing is fetched while the CORRUPT alarm is raised", async () => {
  const { cluster, leader, follower } = await filled(3, { scrubMillis: 1000 });
  const alarm = (action: AlarmAction) =>
    cluster.errorOf(
      leader,
      "Maintenance/Alarm",
      encodeAlarmRequest({ action, memberId: leader.id, alarm: AlarmType.CORRUPT }),
    );
  await alarm(AlarmAction.ACTIVATE);
  await cluster.pass(200);
  flip(follower, "k2");
  await cluster.pass(5000);
  assert.equal(follower.member.repairer.damagedFiles, 1);
  await alarm(AlarmAction.DEACTIVATE);
  await repaired(cluster, follower);
});
