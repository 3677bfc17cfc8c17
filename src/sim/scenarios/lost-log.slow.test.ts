// Goal: a member that has lost log entries that it acknowledged exits without writing anything, and logs etcd's message
// and the repair commands. Method: restore one member's simulated disk from an old copy.
import assert from "node:assert/strict";
import { test } from "node:test";
import { CannotContinueError } from "../../member/membership/advice.ts";
import { copyVolume, rollBack } from "../fault/rollback.ts";
import { others, started } from "../testing/cluster.ts";

test("a member restored from an old disk copy exits before it writes and names the repair commands", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const victim = others(cluster, leader)[0]!;
  await cluster.put(leader, "k", "1");
  await cluster.finish("a stop", victim.stop());
  const copy = await copyVolume(victim);
  await cluster.finish("a start", victim.start());
  for (let n = 0; n < 5; n++) await cluster.put(leader, "k", `${n}`);
  await cluster.until(
    "it follows",
    () => victim.member.replica.engine.appliedIndex === leader.member.replica.engine.appliedIndex,
  );
  rollBack(victim, copy);
  await cluster.finish("a start", victim.start());
  const last = victim.member.replica.log.raft.lastIndex();
  await cluster.until("it ends", () => victim.fatal !== undefined);
  assert(victim.fatal instanceof CannotContinueError);
  assert.match(
    victim.fatal.message,
    new RegExp(
      `^tocommit\\(\\d+\\) is out of range \\[lastIndex\\(${last}\\)\\]. Was the raft log corrupted, truncated, or lost\\?$`,
    ),
  );
  const steps = victim.fatal.fields["next-steps"] as string[];
  assert.match(steps[0]!, /run: cairn member join/);
  assert.match(String(victim.fatal.fields["why"]), /entries that this member acknowledged/);
  await cluster.put(leader, "k", "the others go on");
});
