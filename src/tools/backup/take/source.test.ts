// Goal: the backup does not leave a member whose response is behind its own snapshot. Method: scripted traffic, on a
// clock whose timers fire at once. It also refuses a proxy that hides its connections, and spares the leader.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Code } from "../../../base/errors.ts";
import { systemClock } from "../../../client/clock.ts";
import { RpcError } from "../../../client/errors.ts";
import { useVirtualTime } from "../../host/testing/virtual-time.ts";
import { ScratchFile } from "../scratch-file.ts";
import { MemoryCluster } from "../testing/memory-cluster.ts";
import { WORK } from "../testing/memory-store.ts";
import { snapshotOf } from "../testing/model.ts";
import { downloadSnapshot } from "./snapshot.ts";
import { Source } from "./source.ts";

function twoMembers(): Source {
  const cluster = new MemoryCluster();
  return new Source({ endpoints: [] }, [cluster.client(), cluster.client()]);
}

test("a member counts as silent only after the data ahead of the call has stopped", async (t) => {
  useVirtualTime(t);
  const source = twoMembers();
  t.mock.method(source.member, "trafficAhead", () => () => Math.min(systemClock.now(), 20_000));
  await assert.rejects(source.watchSilence(WORK.signal), /is not responding/);
  assert.equal(Math.round(systemClock.now()), 20_800);
});

test("a proxy that cannot show the loss of its member is refused, and a server without elections is not", async (t) => {
  const source = twoMembers();
  let error = new RpcError(Code.Unimplemented, "unknown service");
  t.mock.method(source.member, "observeElection", async function* () {
    yield await Promise.reject(error);
  });
  await source.requireVisibleConnection(WORK.signal);
  error = new RpcError(Code.Unknown, "EOF");
  await assert.rejects(source.requireVisibleConnection(WORK.signal), /members' own addresses/);
});

test("a follower is preferred to the leader, and its snapshot is read at the given rate", async (t) => {
  useVirtualTime(t);
  const [leader, follower] = [new MemoryCluster(), new MemoryCluster()];
  const members = [leader.client(), follower.client()];
  t.mock.method(members[1]!.maintenance, "status", async () => ({ header: { memberId: 2n }, leader: 1n }));
  const source = new Source({ endpoints: [] }, members);
  for (const chosen of [1, 0]) {
    await source.choose(WORK.signal);
    assert.equal(members.indexOf(source.member), chosen);
    follower.isDown = true;
  }
  const snapshot = t.mock.method(source.member.maintenance, "snapshot");
  const [began, rate] = [systemClock.now(), snapshotOf(leader.history).length / 8];
  await ScratchFile.with((file) => downloadSnapshot(source.member, file, rate, WORK));
  assert.equal(Math.round((systemClock.now() - began) / 1000), 8);
  assert.deepEqual(snapshot.mock.calls[0]!.arguments, [{ requireLeader: true, signal: WORK.signal }]);
});
