// Goal: a restored database has the current keys, leases and users unchanged, and neither history nor alarms. Method: a
// small snapshot that is restored twice, and compared row by row.
import assert from "node:assert/strict";
import { test } from "node:test";
import { BoltFile, bytesSource } from "../../storage/bbolt/reader.ts";
import { readTables } from "../../storage/etcdfile/backend.ts";
import { decodeRevision } from "../../storage/etcdfile/key-row.ts";
import { decodeKeyValue } from "../../wire/generated/mvccpb.ts";
import { keyRows } from "../backup/rebuild.ts";
import { WORK } from "../backup/testing/memory-store.ts";
import { snapshotOf } from "../backup/testing/model.ts";
import { History } from "../host/testing/history.ts";
import { measure, withRaisedRevision } from "./raise.ts";

/** The last revision, 6, only deletes a key. */
function original(): BoltFile {
  const history = new History();
  history.write(...["changed", "deleted", "recreated"].map((key) => ({ key, value: "old" })));
  history.write({ key: "recreated" }, { key: "leased", value: "1", lease: 7n });
  history.write({ key: "changed", value: "2" });
  history.write({ key: "recreated", value: "3" });
  history.write({ key: "deleted" });
  return new BoltFile(bytesSource(snapshotOf(history, ["root"])));
}

function raised(file: BoltFile, revision: number): Promise<BoltFile> {
  return withRaisedRevision(
    file,
    revision,
    WORK,
    async (snapshot) => new BoltFile(bytesSource(Buffer.from(snapshot.read(0, snapshot.size)))),
  );
}

test("a restore keeps the current keys, leases and users, and drops the history and the alarms", async () => {
  let file = original();
  const tables = readTables(file);
  assert.deepEqual([tables.alarms.length, tables.leases.length, tables.users.length], [1, 1, 1]);
  for (const [before, revision] of [
    [6, 100],
    [100, 200],
  ] as const) {
    const measured = await measure(file, WORK);
    assert.deepEqual([measured.revision, measured.keys], [before, 3]);
    file = await raised(file, revision);
    const rows = [...keyRows(file)].map((row) => {
      const { key, value, createRevision, version, lease } = decodeKeyValue(row.value);
      const pair = `${Buffer.from(key)}=${Buffer.from(value)}`;
      return [decodeRevision(row.key).main, pair, createRevision, version, lease];
    });
    assert.deepEqual(rows, [
      [3, "leased=1", 3, 1, 7n],
      [4, "changed=2", 2, 2, 0n],
      [5, "recreated=3", 5, 1, 0n],
      [revision, "=", 0, 0, 0n],
    ]);
    const compacted = { scheduledCompactRevision: revision, finishedCompactRevision: revision };
    assert.deepEqual(readTables(file), { ...tables, ...compacted, alarms: [] });
  }
});
