// Goal: every option of a call reaches the server, and every field of the response reaches the caller, also in a
// namespace. Method: one member with a manual clock and a short history, and a table of calls with their exact results.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { started } from "../testkit/testing/started.ts";
import type { ListOptions } from "./client.ts";
import { type Client, compare, type Entry, op, SortOrder, SortTarget } from "./index.ts";
import { shown, take } from "./testing/behaviours.ts";

const LEASE = 7n;

/** Creates b, c and a at the revisions 2 to 4, and changes b at 5. Only c has a lease. */
async function filled(t: TestContext): Promise<Client> {
  const client = (await started(t)).client.namespace("n/");
  await client.lease.grant(60, { id: LEASE });
  await client.put("b", "old");
  await client.put("c", "1", { lease: LEASE });
  await client.put("a", "3");
  await client.put("b", "2");
  return client;
}

const described = (entry: Entry | undefined): string | undefined =>
  entry && `${entry.key}=${entry.text()} ${entry.createRevision} ${entry.modRevision} ${entry.lease}`;

test("each option of a read selects, orders or shortens its result", async (t) => {
  const client = await filled(t);
  const rows: readonly (readonly [key: string, ListOptions, expected: string])[] = [
    ["b", {}, "b=2"],
    ["b", { fromKey: true }, "b=2 c=1"],
    ["a", { rangeEnd: "c" }, "a=3 b=2"],
    ["", { limit: 2 }, "a=3 b=2"],
    ["", { revision: 3 }, "b=old c=1"],
    ["", { keysOnly: true }, "a= b= c="],
    ["", { sortOrder: SortOrder.DESCEND }, "c=1 b=2 a=3"],
    ["", { sortTarget: SortTarget.CREATE }, "b=2 c=1 a=3"],
    ["", { minCreateRevision: 4 }, "a=3"],
    ["", { maxCreateRevision: 3 }, "b=2 c=1"],
    ["", { minModRevision: 4 }, "a=3 b=2"],
    ["", { maxModRevision: 3 }, "c=1"],
  ];
  for (const [key, options, expected] of rows) {
    const listing = await client.list(key, options);
    assert.deepEqual([shown(listing).join(" "), listing.revision], [expected, options.revision ?? 5]);
  }
  assert.deepEqual(shown(await take(client.scan("", { revision: 3 }), 3)), ["b=old", "c=1"]);
  const counts = [client.count(), client.count("", { revision: 2 }), client.count("a", { rangeEnd: "c" })];
  assert.deepEqual(await Promise.all(counts), [3, 1, 2]);
});

test("each comparison reads its own field, with its sign, of every key in its range", async (t) => {
  const client = await filled(t);
  const all = { prefix: true };
  for (const [expected, comparisons] of [
    [
      true,
      [compare.version("b", "=", 2), compare.createRevision("c", "=", 3), compare.lease("c", "=", LEASE)],
    ],
    [true, [compare.modRevision("b", ">", 4), compare.value("b", "<", "3"), compare.value("b", "!=", "1")]],
    [true, [compare.value("b", "!=", "3"), compare.createRevision("", "<", 5, all)]],
    [false, [compare.modRevision("b", ">", 5)]],
    [false, [compare.value("b", "<", "2")]],
    [false, [compare.version("a", "=", 1, { fromKey: true })]],
    [false, [compare.createRevision("a", "=", 4, { fromKey: true })]],
    [false, [compare.modRevision("a", "=", 4, { fromKey: true })]],
    [false, [compare.value("a", "=", "3", { fromKey: true })]],
    [false, [compare.lease("a", "=", 0n, { fromKey: true })]],
  ] as const)
    assert.equal((await client.txn({ compare: comparisons })).succeeded, expected);
});

test("writes and their events have the previous entries, and a put can keep the value or the lease", async (t) => {
  const client = await filled(t);
  const events = await client.watch("c", { prevKv: true, revision: 6 });
  const kept = await client.put("c", "new", { ignoreLease: true, prevKv: true });
  assert.deepEqual([kept.revision, described(kept.previous)], [6, "c=1 3 3 7"]);
  assert.deepEqual(await client.put("c", "", { ignoreValue: true }), { revision: 7, previous: undefined });
  const { revision, deleted, previous } = await client.delete("b", { fromKey: true, prevKv: true });
  assert.deepEqual([revision, deleted, previous.map(described)], [8, 2, ["b=2 2 5 0", "c=new 3 7 0"]]);
  assert.deepEqual(
    (await take(events, 3)).map((event) => [
      event.revision,
      described(event.previous),
      described(event.entry),
    ]),
    [
      [6, "c=1 3 3 7", "c=new 3 6 7"],
      [7, "c=new 3 6 7", "c=new 3 7 0"],
      [8, "c=new 3 7 0", undefined],
    ],
  );
});

test("the operations of a transaction have the options and results of single calls", async (t) => {
  const client = await filled(t);
  const [a, b, c] = await client.list();
  const failure = [
    op.get("", { prefix: true, limit: 1 }),
    op.put("a", "", { lease: LEASE, prevKv: true }),
    op.delete("b", { fromKey: true, prevKv: true }),
  ];
  const results = [
    { type: "get", entries: [a], count: 3 },
    { type: "put", revision: 6, previous: a },
    { type: "delete", revision: 6, deleted: 2, previous: [b, c] },
  ];
  const inner = op.txn({ compare: [compare.version("a", "=", 0)], failure });
  assert.deepEqual(await client.txn({ success: [inner] }), {
    succeeded: true,
    revision: 6,
    results: [{ type: "txn", succeeded: false, revision: 6, results }],
  });
  assert.deepEqual((await client.list()).map(described), ["a= 4 6 7"]);
});

test("a watch begins at exactly its revision, and reports only its range and its type of events", async (t) => {
  const client = await filled(t);
  await client.delete("b");
  await client.put("b", "last");
  for (const [options, expected] of [
    [{ revision: 4, fromKey: true }, [4, 5, 6, 7]],
    [{ revision: 2, rangeEnd: "c" }, [2, 4, 5, 6]],
    [{ revision: 5, fromKey: true, only: "put" }, [5, 7]],
  ] as const) {
    const events = await take(client.watch("a", options), expected.length);
    assert.deepEqual(
      events.map(({ revision }) => revision),
      expected,
    );
  }
});
