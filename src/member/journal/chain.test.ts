// Goal: a replica hears what others report, however many have come and gone, and downloads each row once. It gives up no
// row that the database lacks. Method: a chain reads a journal that is an array of rows.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { MemberId } from "../../base/brand.ts";
import { NONE } from "../../core/raft/message.ts";
import { nodeDigest } from "../../node/digest.ts";
import type { JournalIdentity, JournalPage } from "../../ports/journal.ts";
import { Chain, type ChainOptions, MissingRowsError } from "./chain.ts";
import { type LocalLog, positionOf } from "./local-log.ts";
import { RecentRows } from "./recent-rows.ts";
import { firstRow, nextRow, type Row, shortHash, shortHashBytes } from "./row.ts";
import { proposal, rowAfter } from "./testing/rows.ts";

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

/** Rows 0 to 4, whose number is also their index, except that those from `emptyFrom` on have no entry. */
function history(mark: bigint, emptyFrom = 5): Row[] {
  const rows = [first];
  for (let seq = 1; seq < 5; seq++)
    rows.push(rowAfter(rows.at(-1)!, { mark, entries: seq < emptyFrom ? [proposal(seq)] : [] }));
  return rows;
}

const [OWN, OTHER] = [history(1n), history(2n)];

type Database = Partial<Pick<JournalPage, "identity" | "first" | "trimmedHash">> & {
  readonly rows?: readonly Row[];
  readonly snapshotAt?: number;
  readonly isEmpty?: boolean;
};

/** What the first read does to a replica that has applied the rows of `OWN` up to row 2. */
async function firstRead({ rows = OWN, snapshotAt, isEmpty, ...more }: Database, appliedIndex = 2) {
  const identity = { clusterId: 1n, generation: 1 };
  const page = { identity, first: 0, last: rows.length - 1, alarms: [], marks: [], ...more };
  const journal = {
    read: async (seq: number) =>
      isEmpty ? undefined : { ...page, rows: rows.slice(Math.max(seq, page.first)) },
    snapshots: { list: async () => (snapshotAt === undefined ? [] : [rows[snapshotAt]]) },
  };
  let outcome = "continues";
  const chain = new Chain({
    ...{ identity, hasher, recent: new RecentRows({ now: () => 0 }), onFollowed: () => {} },
    journal: journal as unknown as ChainOptions["journal"],
    local: { position: positionOf(OWN[2]!), appliedIndex, replay: async () => {} } as LocalLog,
    snapshots: {
      install: async () => {
        outcome = "overwritten";
      },
    },
  });
  return await chain.read().then(
    () => outcome,
    (error: unknown) => {
      assert.notEqual(outcome, "overwritten");
      return String(error);
    },
  );
}

test("a replica continues only in its own journal, and only from the row that it has applied", async () => {
  for (const [database, expected] of [
    [{}, /^continues$/],
    [{ rows: OTHER }, /has a different row with that number/],
    [{ isEmpty: true }, /no longer contains a journal/],
    [{ identity: { clusterId: 2n, generation: 1 } }, /journal of another cluster/],
    [{ identity: { clusterId: 1n, generation: 2 } }, /journal was replaced/],
  ] as const)
    assert.match(await firstRead(database), expected);
  assert.match(await firstRead({}, 1), /hash chain is broken/);
});

test("a snapshot overwrites a replica's data only if the journal is proven to contain that data", async () => {
  const trimmed = { first: 3, snapshotAt: 3 };
  const hashIn = (rows: readonly Row[]) => ({ trimmedHash: shortHashBytes(shortHash(rows[2]!)) });
  for (const [database, expected] of [
    [{ ...trimmed, ...hashIn(OWN) }, /^overwritten$/],
    [{ ...trimmed, ...hashIn(OTHER), rows: OTHER }, /acknowledged rows are missing/],
    [{ ...trimmed, rows: history(1n, 3) }, /too far behind to compare/],
    [{ ...trimmed, rows: history(2n, 2) }, /acknowledged rows are missing/],
    [{ ...trimmed, ...hashIn(OWN), rows: history(1n, 3) }, /^overwritten$/],
    [{ ...trimmed, ...hashIn(OWN), rows: history(2n, 2) }, /acknowledged rows are missing/],
    [{ ...trimmed, ...hashIn(OWN), snapshotAt: 2 }, /no snapshot that covers its oldest row/],
  ] as const)
    assert.match(await firstRead(database), expected);
});
