// Goal: each change of the leader is logged once, in etcd's words.
import assert from "node:assert/strict";
import { test } from "node:test";
import { id } from "../../core/raft/testing/lone-node.ts";
import { LeaderLog } from "./leader-log.ts";
import { RecordingLogger } from "./testing/fixtures.ts";

test("an elected, a changed and a lost leader are logged, and an unchanged one is not", () => {
  const logger = new RecordingLogger();
  const log = new LeaderLog(id(10), logger);
  for (const [term, leader] of [0, 11, 11, 12, 0, 0].entries()) log.log(id(leader), term);
  assert.deepEqual(logger.lines, [
    "info: raft.node: a elected leader b at term 1",
    "info: raft.node: a changed leader from b to c at term 3",
    "info: raft.node: a lost leader c at term 4",
  ]);
});
