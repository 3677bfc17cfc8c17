// Goal: the replacement of a member is never forgotten half way, and disarms an alarm only once its data is verified.
// Method: the marker on a simulated disk with a power loss at each step, and the last phase on a fake replica.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { clusterId, memberId } from "../../base/brand.ts";
import { errors } from "../../base/errors.ts";
import { Alarms, AlarmType } from "../../core/cluster/alarms.ts";
import { Stepper } from "../../sim/stepper.ts";
import { AlarmAction, decodeAlarmRequest } from "../../wire/generated/etcdserverpb.ts";
import type { ReadWaiter } from "../requests/applied-waits.ts";
import { type FakeParts, fakeReplica, LOCAL_ID } from "../testing/fake-replica.ts";
import { losePowerAtEachStep } from "../testing/power-loss.ts";
import { newDisk } from "../testing/snapshots.ts";
import { type JoinMarker, readJoinMarker, writeJoinMarker } from "./join-marker.ts";
import { finishJoining, type JoiningParts } from "./joining.ts";

const READY: JoinMarker = {
  step: "ready",
  clusterId: clusterId(2n ** 64n - 1n),
  oldId: memberId(7n),
  newId: LOCAL_ID,
  peerUrls: ["http://own:2380"],
  others: ["http://other:2380"],
  walDirectory: "/wal",
};

test("a power loss leaves the marker of the old step or of the new one", () => {
  const begun: JoinMarker = { ...READY, step: "begun", newId: READY.oldId };
  return losePowerAtEachStep({
    rounds: 4,
    async prepare(disk) {
      await disk.makeDirectory("/data");
      await writeJoinMarker(disk, "/data", begun);
    },
    work: (disk) => writeJoinMarker(disk, "/data", READY),
    async check(disk, hasEnded) {
      const found = await readJoinMarker(disk, "/data");
      assert.deepEqual(found, hasEnded || found?.step === "ready" ? READY : begun);
    },
  });
});

for (const problem of [undefined, "the hashes differ"])
  test(`a joining member catches up, is promoted and compares its data: ${problem ?? "it matches"}`, async () => {
    const [disk, alarms, steps] = [newDisk(), new Alarms(), [] as string[]];
    await writeJoinMarker(disk, "/data", READY);
    for (const id of [READY.oldId, memberId(8n), LOCAL_ID]) alarms.activate(id, AlarmType.Corrupt);
    alarms.activate(READY.oldId, AlarmType.NoSpace);
    const replica = fakeReplica({
      applyContext: { alarms },
      membership: { local: { isLearner: true } },
      read: (waiter: ReadWaiter) =>
        steps.push("read") === 1 ? waiter.failed(errors.timeout) : waiter.ready(),
    } as unknown as FakeParts);
    const parts = {
      replica,
      reconfiguration: {
        promote(id: bigint, waiter: { changed(): void }) {
          steps.push(`promote ${id}`);
          waiter.changed();
        },
      },
      corruptionCheck: {
        async initial() {
          steps.push("compare");
          return problem;
        },
      },
    } as unknown as JoiningParts;
    await new Stepper(replica.clock, turn).finish("the join", finishJoining(parts, READY, disk), 10_000);
    assert.deepEqual(steps, ["read", "read", "promote 1", "compare"]);
    assert.deepEqual(
      replica.proposed.map(({ body }) => decodeAlarmRequest(body)),
      (problem ? [] : [7n, 1n]).map((id) => ({
        action: AlarmAction.DEACTIVATE,
        memberId: id,
        alarm: AlarmType.Corrupt,
      })),
    );
    assert.deepEqual(await readJoinMarker(disk, "/data"), problem && READY);
  });
