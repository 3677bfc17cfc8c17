// Goal: a stopping leader waits for a successor only while a successor can be elected. Method: real members on a
// simulated clock. The other members exit just before the leader, so they still appear connected.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Machine } from "../machine.ts";
import { type Cluster, others, started } from "../testing/cluster.ts";

/** Well below the seven-second limit of a leadership transfer, and above the time needed to detect a dead peer. */
const PROMPT_MILLIS = 4000;

async function stopsPromptly(cluster: Cluster, leader: Machine): Promise<void> {
  const began = cluster.clock.now();
  assert.notEqual(leader.member.health.succession.best(), undefined, "a peer looks connected");
  assert.equal(await cluster.finish("it stops", leader.stop()), true);
  assert.ok(cluster.clock.now() - began < PROMPT_MILLIS, `${cluster.clock.now() - began} ms`);
}

test("the last member of a cluster stops promptly", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  for (const other of others(cluster, leader)) other.kill();
  await stopsPromptly(cluster, leader);
});

test("a leader whose successor has just exited stops promptly, and the others continue", async () => {
  const cluster = await started(5);
  const leader = await cluster.leader();
  await cluster.put(leader, "k", "v");
  cluster.machines.find(({ id }) => id === leader.member.health.succession.best())!.kill();
  await stopsPromptly(cluster, leader);
  assert.ok(cluster.lines.some((line) => line.includes("leadership transfer finished")));
  await cluster.put(await cluster.leader(), "k", "v");
});

test("a leader does not wait for a successor that no majority can elect", async () => {
  const cluster = await started(5);
  const leader = await cluster.leader();
  await cluster.put(leader, "k", "v");
  const successor = leader.member.health.succession.best();
  for (const other of others(cluster, leader)) if (other.id !== successor) other.kill();
  await stopsPromptly(cluster, leader);
});
