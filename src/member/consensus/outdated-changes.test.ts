// Goal: a membership change is dropped if another one was applied after its check, and nothing else is.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ConfChangeType } from "../../core/raft/conf-change.ts";
import { type Entry, EntryType } from "../../core/raft/message.ts";
import { OutdatedChanges } from "./outdated-changes.ts";
import { change, entry, RecordingLogger } from "./testing/fixtures.ts";

const removal = (index: number): Entry => change(ConfChangeType.RemoveNode, 3, index);

for (const [name, proposal, isKept] of [
  ["a change that was checked before the last applied change is dropped", removal(6), false],
  ["so is one in the form of ConfChangeV2", { ...removal(1), type: EntryType.ConfChangeV2 }, false],
  ["a change that was checked at the last applied change is kept", removal(7), true],
  ["a change without a check, as etcd forwards it, is kept", removal(0), true],
  ["the index of an ordinary proposal means nothing", entry(0, 6), true],
] as const)
  test(name, () => {
    const logger = new RecordingLogger();
    const changes = new OutdatedChanges(logger);
    changes.applied([removal(5), entry(2, 6), removal(7), entry(2, 8)]);
    changes.applied([entry(2, 9)]);
    const put = entry(0, 0, "put");
    assert.deepEqual(changes.filter([proposal, put]), isKept ? [proposal, put] : [put]);
    assert.deepEqual(
      logger.lines,
      isKept ? [] : ["warn: dropping a membership change, because another one was applied after its check"],
    );
  });
