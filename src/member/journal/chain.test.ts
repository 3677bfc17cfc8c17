// Goal: a replica hears what others report, however many have come and gone, and downloads each row once. Method: a
// chain reads a journal that is an array of rows.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { MemberId } from "../../base/brand.ts";
import { NONE } from "../../core/raft/message.ts";
import { nodeDigest } from "../../node/digest.ts";
import type { JournalIdentity } from "../../ports/journal.ts";
import { Chain, type ChainOptions, MissingRowsError } from "./chain.ts";
import { type LocalLog, positionOf } from "./local-log.ts";
import { RecentRows } from "./recent-rows.ts";
import { firstRow, nextRow } from "./row.ts";

const hasher = nodeDigest();
const content = { epoch: 1, writer: NONE, mark: 1n, acknowledged: 0, successor: NONE, entries: [] };
const first = firstRow(1, 0, 0, hasher);

function setUp(last: number, local: Partial<LocalLog> = {}) {
  const rows = [first];
  for (let seq = 0; seq < last; seq++)
    rows.push(nextRow(rows[seq]!, { ...content, acknowledged: seq }, hasher));
  const identity = { clusterId: 1n, generation: 1 } as JournalIdentity;
  const read = async (seq: number) => ({
    identity,
    first: 0,
    last,
    rows: rows.slice(seq),
    alarms: [],
    marks: [],
  });
  const chain = new Chain({
    journal: { read } as unknown as ChainOptions["journal"],
    identity,
    hasher,
    local: { hasRoom: true, ...local } as LocalLog,
    recent: new RecentRows({ now: () => 0 }),
    snapshots: { install: () => assert.fail("no snapshot is needed") },
    onFollowed: () => undefined,
  });
  return { chain, rows };
}

test("a page is used to its end, although turns end and the leader sends some of its rows", async () => {
  const applied: number[] = [];
  let left = 3;
  const { chain, rows } = setUp(20, {
    hasTime: () => left > 0,
    append: ({ seq }) => {
      applied.push(seq);
      left--;
    },
    nextTurn: async () => {
      left = 3;
      if (chain.head!.seq === 6) for (const row of rows.slice(7, 9)) chain.received(row);
      return true;
    },
  });
  chain.head = first;
  await chain.read();
  // Nothing proves that the last row was acknowledged.
  assert.deepEqual(
    applied,
    rows.slice(1, -1).map(({ seq }) => seq),
  );
});

test("a report of lost rows is heard after a thousand other replicas have reported", async () => {
  const { chain, rows } = setUp(1);
  chain.head = rows[1];
  for (let id = 1n; id <= 1000n; id++) {
    chain.reported(id as MemberId, positionOf(first));
    await chain.read();
  }
  chain.reported(1001n as MemberId, positionOf(nextRow(rows[1]!, content, hasher)));
  assert.ok(chain.needsRead);
  await assert.rejects(chain.read(), MissingRowsError);
});
