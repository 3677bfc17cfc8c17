// Goal: an idle member wakes only for its heartbeat and for housekeeping, and a write leaves no needless work behind.
// Method: counts the timers that fire on the simulated clock of each member.
import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageType } from "../../core/raft/message.ts";
import type { Machine } from "../machine.ts";
import { Cluster, others } from "../testing/cluster.ts";
import { replicas } from "../testing/replicas.ts";

const SECONDS = 20;

function countTimers({ member }: Machine): { fired: number } {
  const { clock } = member.replica;
  const after = clock.after.bind(clock);
  const count = { fired: 0 };
  clock.after = (delay, callback) =>
    after(delay, () => {
      count.fired++;
      callback();
    });
  return count;
}

async function assertIdle(cluster: Cluster, perSecondMax: number): Promise<void> {
  const counts = cluster.machines.map(countTimers);
  await cluster.pass(10_000);
  for (const count of counts) count.fired = 0;
  await cluster.pass(SECONDS * 1000);
  for (const { fired } of counts)
    assert.ok(fired >= 10 * SECONDS && fired <= perSecondMax * SECONDS, `${fired} timers`);
}

for (const members of [1, 3]) {
  test(`each of ${members} idle members fires eleven timers per second`, async () => {
    const cluster = new Cluster(members);
    await cluster.start();
    await cluster.put(await cluster.leader(), "k", "v");
    // Ten ticks and one round of housekeeping. The margin is for rare jobs, such as the scrubber.
    await assertIdle(cluster, 11.5);
  });
}

test("an idle replica of a journal fires at most thirteen timers per second", async () => {
  await assertIdle((await replicas(2)).cluster, 13);
});

test("a follower acknowledges an occasional write only once", async (t) => {
  const cluster = new Cluster(3);
  await cluster.start();
  await cluster.pass(1000);
  const leader = await cluster.leader();
  const send = t.mock.method(others(cluster, leader)[0]!.member.replica.network.transport, "send");
  for (let i = 0; i < 5; i++) {
    await cluster.put(leader, "k", "v");
    await cluster.pass(300);
  }
  const sent = send.mock.calls.flatMap((call) => call.arguments[0]);
  assert.equal(sent.filter(({ type }) => type === MessageType.MsgAppResp).length, 5);
});
