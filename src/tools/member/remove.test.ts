// Goal: `remove` takes out only the named member, and never one that runs. `clean` deletes only old copies, and only in
// a healthy cluster. Method: the commands against a cluster in memory, in random situations.
// FUZZ_SEED selects other situations.
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { hexId } from "../../core/cluster/ids.ts";
import { writeFiles } from "../../node/testing/temporary-directory.ts";
import { useVirtualTime } from "../host/testing/virtual-time.ts";
import { clean } from "./clean.ts";
import { remove } from "./remove.ts";
import { LocalNode } from "./testing/local-node.ts";
import { peerUrlOf, runs } from "./testing/memory-cluster.ts";
import { inSituations } from "./testing/situations.ts";

test("a member is removed exactly if it does not run, and the cluster serves", (t) => {
  useVirtualTime(t);
  return inSituations(
    { short: 25, kinds: ["refused", "removed"] },
    async ({ local, random, own, healthy }) => {
      const { nodes, leader } = local.cluster;
      const target = nodes.slice(1).find(({ state }) => state !== "up") ?? random.pick(nodes);
      const name = random.pick([target.name, hexId(target.id), peerUrlOf(target.host)]);
      const { refusal, actions } = await local.run(remove, { args: [name], gone: [target.name] });
      const isSafe = !runs(target) && leader !== undefined && (healthy > 0 || own === "up");
      assert.deepEqual(
        [refusal === undefined, actions],
        [isSafe, isSafe ? `remove ${hexId(target.id)}` : ""],
      );
      return isSafe ? "removed" : "refused";
    },
  );
});

test("a name that is unknown or ambiguous removes nothing, and a serving member is never removed", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "up", others: ["up", "up", "stopped", "stopped"] });
  local.cluster.edit(0xa5n, { name: "d" });
  assert.match((await local.run(remove, { args: ["x"] })).text, /has no member x/);
  assert.match((await local.run(remove, { args: ["d"] })).refusal!, /several members are named d/);
  assert.match((await local.run(remove, { args: ["b"] })).refusal!, /^b is serving/);
  local.cluster.hasJournal = true;
  assert.match((await local.run(remove, { args: ["a4"] })).refusal!, /data is in PostgreSQL/);
  assert.deepEqual(local.cluster.actions, []);
});

test("a removal fails if another voter has disappeared with it", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "up", others: ["up", "up", "up", "stopped"] });
  local.cluster.onAction = () => local.cluster.members.splice(1, 1);
  assert.match((await local.run(remove, { args: ["e"] })).refusal!, /no longer lists the voters b/);
});

const OLD = { "member.healed-9/data": "old", "member.before-start-1/data": "old", "notes/db": "other" };

test("old copies are deleted only with --accept-loss, while all members serve the same data", (t) => {
  useVirtualTime(t);
  return inSituations(
    { short: 16, kinds: ["refused", "deleted"], own: ["up", "up", "up", "stopped"] },
    async ({ local, own, data, others, healthy, random }) => {
      writeFiles(local.dataDirectory, OLD);
      const before = readdirSync(local.dataDirectory).sort();
      const acceptsLoss = !random.once(4);
      const isSafe = acceptsLoss && own === "up" && data === "same" && healthy === others.length;
      const { refusal } = await local.run(clean, { acceptsLoss });
      assert.deepEqual(
        [refusal === undefined, readdirSync(local.dataDirectory).sort()],
        [isSafe, isSafe ? ["member", "notes"] : before],
      );
      return isSafe ? "deleted" : "refused";
    },
  );
});

test("old copies are kept unless the serving member runs on this directory, and it is intact", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "up", others: ["up", "up"] });
  writeFiles(local.dataDirectory, OLD);
  assert.match((await local.run(clean)).refusal!, /needs --accept-loss/);
  for (const facts of [
    { use: { state: "free", pids: [] } },
    { condition: "damaged" },
    { condition: "empty" },
  ] as const) {
    local.facts = facts;
    assert.match((await local.run(clean, { acceptsLoss: true })).refusal!, /may still be needed/);
  }
});
