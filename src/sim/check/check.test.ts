// Goal: each checker reports the violation that it exists for. Method: short correct histories, and the same with one
// wrong response.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createResponseHeader, type PutResponse } from "../../wire/generated/etcdserverpb.ts";
import { deleteRequest, putRequest, rangeRequest } from "../client.ts";
import type { LeaseRecord } from "../context.ts";
import { type Call, type Change, History, type Row } from "../history.ts";
import type { Delivered, WatchRecord } from "../watch-record.ts";
import { checkCompactions, checkKeyValues } from "./key-value.ts";
import { checkLeases } from "./lease.ts";
import { checkWatches } from "./watch.ts";

const row = (key: string, value: string, create: number, mod: number, version: number, lease = 0n): Row => ({
  key,
  value,
  create,
  mod,
  version,
  lease,
});
const put = (of: Row): Change => ({ key: of.key, row: of });
const removal = (key: string): Change => ({ key, row: undefined });
const header = (revision: number) => ({ ...createResponseHeader(), revision });
const putAnswer = (revision: number): { kind: "ok"; response: PutResponse } => ({
  kind: "ok",
  response: { header: header(revision), prevKv: undefined },
});

function historyOf(...revisions: Change[][]): History {
  const history = new History();
  for (const [at, changes] of revisions.entries()) history.observe(at + 2, changes, at * 100);
  return history;
}

function called(history: History, call: Call): void {
  const ended = call.outcome.kind === "lost";
  history.records.push({
    ...call,
    began: history.tick(),
    beganAt: 0,
    ended: ended ? 0 : history.tick(),
    servedBy: "m1/0",
  });
}

function problemsOf(history: History, rows: readonly string[]): string {
  checkKeyValues(history, rows);
  return history.violations.join("\n");
}

test("every revision must be explained by a completed call, a lost call or a lease expiry", () => {
  const right = (): History => {
    const history = historyOf(
      [put(row("a", "1", 2, 2, 1))],
      [put(row("l", "x", 3, 3, 1, 7n))],
      [removal("l")],
      [put(row("a", "2", 2, 5, 2))],
    );
    called(history, { type: "put", request: putRequest("a", "1"), outcome: putAnswer(2) });
    called(history, { type: "put", request: putRequest("l", "x", { lease: 7n }), outcome: putAnswer(3) });
    return history;
  };
  const lost: Call = { type: "put", request: putRequest("a", "2"), outcome: { kind: "lost" } };
  const history = right();
  called(history, lost);
  assert.equal(problemsOf(history, ["a=2@2/5/2"]), "");
  assert.match(problemsOf(right(), ["a=2@2/5/2"]), /no call explains revision 5/);
  const forgotten = right();
  called(forgotten, lost);
  assert.match(problemsOf(forgotten, ["a=1@2/2/1"]), /the final keys/);
});

test("two lost calls are matched to the revisions that each can explain", () => {
  const a = (revision: number): Change => put(row("a", "1", revision, revision, 1));
  const history = (): History =>
    historyOf([a(2)], [removal("a")], [a(4)], [put(row("b", "1", 5, 5, 1))], [removal("a")]);
  const answered = (one: History): History => {
    for (const [key, revision] of [
      ["a", 2],
      ["a", 4],
      ["b", 5],
    ] as const)
      called(one, { type: "put", request: putRequest(key, "1"), outcome: putAnswer(revision) });
    return one;
  };
  const lost = (end: string): Call => ({
    type: "delete",
    request: deleteRequest("a", end),
    outcome: { kind: "lost" },
  });
  const both = history();
  called(both, lost(""));
  called(both, lost("z"));
  assert.equal(problemsOf(answered(both), ["b=1@5/5/1"]), "");
  const one = history();
  called(one, lost("z"));
  assert.match(problemsOf(answered(one), ["b=1@5/5/1"]), /no call explains revision 6: -a/);
  // Both calls start after the two deletions have been observed, so neither can explain them.
  const late = answered(history());
  called(late, lost(""));
  called(late, lost("z"));
  assert.match(problemsOf(late, ["b=1@5/5/1"]), /no call explains revision 3: -a/);
});

test("a missing write, a duplicated write and a stale read are reported", () => {
  const lostWrite = historyOf([put(row("a", "1", 2, 2, 1))]);
  called(lostWrite, { type: "put", request: putRequest("a", "1"), outcome: putAnswer(2) });
  called(lostWrite, { type: "put", request: putRequest("a", "2"), outcome: putAnswer(3) });
  assert.match(problemsOf(lostWrite, ["a=1@2/2/1"]), /revision 3 was returned but does not exist/);

  const doubled = historyOf([put(row("a", "1", 2, 2, 1))], [put(row("a", "1", 2, 3, 2))]);
  called(doubled, { type: "put", request: putRequest("a", "1"), outcome: { kind: "lost" } });
  assert.match(problemsOf(doubled, ["a=1@2/3/2"]), /no call explains revision 3/);

  const stale = historyOf([put(row("a", "1", 2, 2, 1))]);
  called(stale, { type: "put", request: putRequest("a", "1"), outcome: putAnswer(2) });
  const response = { header: header(1), kvs: [], more: false, count: 0 };
  called(stale, { type: "range", request: rangeRequest("a"), outcome: { kind: "ok", response } });
  assert.match(
    problemsOf(stale, ["a=1@2/2/1"]),
    /range a .* has revision 1, but put a .* had completed earlier with 2/,
  );

  const wrong = historyOf([put(row("a", "1", 2, 2, 1))]);
  called(wrong, {
    type: "delete",
    request: deleteRequest("a"),
    outcome: { kind: "ok", response: { header: header(2), deleted: 1, prevKvs: [] } },
  });
  assert.match(problemsOf(wrong, ["a=1@2/2/1"]), /should have changed/);
});

test("a revision and its hash must be the same each time they are read", () => {
  const history = historyOf([put(row("a", "1", 2, 2, 1))]);
  history.observe(2, [put(row("a", "other", 2, 2, 1))], 0);
  history.hashed(0, 2, 5);
  history.hashed(0, 2, 6);
  assert.match(history.violations.join("\n"), /revision 2 was used twice[\s\S]*HashKV of revision 2/);
});

test("reads fail below an acknowledged compaction and succeed above every requested one", () => {
  const history = new History();
  const compact = { type: "compact", request: { revision: 5, physical: false } } as const;
  called(history, { ...compact, outcome: { kind: "ok", response: { revision: 5 } } });
  const response = { header: header(9), kvs: [], more: false, count: 0 };
  called(history, {
    type: "range",
    request: rangeRequest("a", "", { revision: 4 }),
    outcome: { kind: "ok", response },
  });
  const error = { code: 11, message: "etcdserver: mvcc: required revision has been compacted" } as const;
  called(history, {
    type: "range",
    request: rangeRequest("a", "", { revision: 6 }),
    outcome: { kind: "error", error },
  });
  checkCompactions(history);
  assert.match(history.violations.join("\n"), /at 4 succeeded[\s\S]*at 6 failed as compacted/);
});

test("missing, duplicate, reordered and split watch events are reported, and so is a false progress notification", () => {
  const history = historyOf(
    [put(row("a", "1", 2, 2, 1)), put(row("b", "1", 2, 2, 1))],
    [put(row("a", "2", 2, 3, 2))],
  );
  const all = (history.revisions.get(2) ?? []).map(
    (change): Delivered => ({ revision: 2, change, previous: undefined, compacted: 2 }),
  );
  const last: Delivered = {
    revision: 3,
    change: history.revisions.get(3)![0]!,
    previous: undefined,
    compacted: 2,
  };
  const seen = (
    deliveries: Delivered[][],
    progress: WatchRecord["progress"][number][] = [],
    prevKv = false,
  ): string => {
    history.violations.length = 0;
    const options = {
      key: "\0",
      end: "\0",
      startRevision: 1,
      prevKv,
      fragment: false,
      progressNotify: false,
      noPut: false,
      noDelete: false,
      weight: 1,
    };
    checkWatches(history, [{ options, deliveries, from: 1, skippedTo: 0, progress, closed: false }]);
    return history.violations.join("\n");
  };
  assert.equal(seen([all, [last]]), "");
  assert.equal(seen([[...all, last]], [{ revision: 3, after: 1 }]), "");
  assert.match(seen([all]), /missed a=2/);
  assert.match(seen([all, [last], [last]]), /saw revision 3 after 3/);
  assert.match(seen([[last], all]), /missed/);
  assert.match(seen([[all[0]!], [all[1]!], [last]]), /at revision 2 instead of/);
  assert.match(seen([all, [last]], [{ revision: 3, after: 1 }]), /progress notification/);
  assert.match(seen([all, [last]], [], true), /received none as the value of a before 3/);
  assert.equal(seen([all, [{ ...last, compacted: 3 }]], [], true), "");
});

test("a lease that expires too early is reported, a revoked one is not", () => {
  const history = historyOf([put(row("l", "x", 2, 2, 1, 7n))], [removal("l")]);
  const lease: LeaseRecord = { id: 7n, notBefore: 101, revoked: false };
  checkLeases(history, new Map([[7n, { ...lease, revoked: true }]]), new Map([[7n, 3]]));
  assert.deepEqual(history.violations, []);
  checkLeases(history, new Map([[7n, lease]]), new Map([[7n, 3]]));
  assert.match(history.violations.join(), /expired at 100 ms, 1 ms too early/);
});
