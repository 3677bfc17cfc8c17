// Goal: a caller gets the result of its own proposal, or one error. Pending proposals are limited in number and in bytes,
// and completed ones free their share.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errors } from "../../base/errors.ts";
import { type Pending, Proposals } from "./proposals.ts";
import { etcdRequestId } from "./request.ts";

function pending(id: number, bytes: number): Pending {
  const waiter = { applied() {}, failed() {} };
  return { id: BigInt(id), waiter, type: "", bytes, started: 0, deadline: 1 };
}

test("proposals are admitted up to 256 MiB", () => {
  const proposals = new Proposals();
  for (let id = 0; id < 256; id++) {
    assert.equal(proposals.admits(1 << 20), true);
    proposals.add(pending(id, 1 << 20));
  }
  assert.equal(proposals.admits(1), false);
  proposals.take(7n);
  assert.equal(proposals.admits(1 << 20), true);
});

test("proposals are admitted up to 100,000", () => {
  const proposals = new Proposals();
  for (let id = 0; id < 100_000; id++) proposals.add(pending(id, 1));
  assert.equal(proposals.admits(1), false);
  proposals.take(7n);
  assert.equal(proposals.admits(1), true);
});

test("the entry of another member or of an earlier process is not taken for a caller's proposal", () => {
  const proposals = new Proposals();
  const own = { ...pending(0, 1), id: etcdRequestId(1n, 5000) };
  proposals.add(own);
  for (const id of [etcdRequestId(2n, 5000), etcdRequestId(1n, 4999), etcdRequestId(1n, 5000 - 2 ** 24)])
    assert.deepEqual([proposals.has(id), proposals.take(id)], [false, undefined]);
  assert.deepEqual(
    [proposals.has(own.id), proposals.take(own.id), proposals.take(own.id)],
    [true, own, undefined],
  );
});

test("a proposal fails once, at its deadline, and only its observer learns of a late result", () => {
  const proposals = new Proposals();
  const failed: string[] = [];
  const observer = { proposed() {}, applied() {} };
  for (const [id, deadline] of [30, 20, 20, 10].entries()) {
    const waiter = {
      applied() {},
      failed: (error: unknown) => failed.push(`${id} ${error === errors.timeout}`),
    };
    proposals.add({ ...pending(id, 5), waiter, observer, deadline });
  }
  proposals.expire(20, () => errors.timeout);
  assert.deepEqual([failed, proposals.bytes], [["1 true", "2 true", "3 true"], 5]);
  assert.deepEqual(
    [proposals.take(1n), proposals.takeOverdue(1n), proposals.takeOverdue(1n), proposals.takeOverdue(0n)],
    [undefined, observer, undefined, undefined],
  );
  proposals.failAll();
  assert.deepEqual([failed.slice(3), proposals.size], [["0 false"], 0]);
});

test("each proposal expires at the first heartbeat after its deadline, and earlier ones visit none", () => {
  const proposals = new Proposals();
  let visits = 0;
  for (const [id, at] of [20, 10, 30].entries())
    proposals.add({
      ...pending(id, 1),
      get deadline() {
        visits++;
        return at;
      },
    });
  const tick = (now: number) => {
    visits = 0;
    const expired = proposals.expire(now, () => errors.timeout).map(({ id }) => id);
    return visits === 0 ? "none visited" : expired.join();
  };
  assert.deepEqual([9, 10, 19, 20, 29, 30].map(tick), [
    "none visited",
    "1",
    "none visited",
    "0",
    "none visited",
    "2",
  ]);
});

test("the proposals of a lost leader are no backlog, although their callers still wait", () => {
  const proposals = new Proposals();
  for (const id of [1, 2, 3]) proposals.add(pending(id, 1));
  proposals.leaderLost();
  for (const id of [4, 5]) proposals.add(pending(id, 1));
  const counts = [2n, 4n, 1n, 3n, 5n].map(
    (id) => proposals.take(id) && `${proposals.backlog} of ${proposals.size}`,
  );
  assert.deepEqual(counts, ["2 of 4", "1 of 3", "1 of 2", "1 of 1", "0 of 0"]);
});

test("the backlog of locks counts only their proposals, and none that a lost leader had", () => {
  const proposals = new Proposals();
  const add = (id: number, isForLock: boolean) => proposals.add({ ...pending(id, 1), isForLock });
  add(1, true);
  proposals.leaderLost();
  add(2, false);
  add(3, true);
  const counts = [1n, 2n, 3n].map((id) => proposals.take(id) && proposals.lockBacklog);
  assert.deepEqual(counts, [1, 1, 0]);
});

test("the backlog is slow beyond what was applied recently, and large proposals count for more", () => {
  const proposals = new Proposals();
  let id = 0;
  /** Returns how many proposals it takes, and applies them. */
  const fill = (bytes: number): number => {
    const first = id + 1;
    while (proposals.fill("log") < 1) proposals.add(pending(++id, bytes));
    for (let each = first; each <= id; each++) proposals.take(BigInt(each));
    return id + 1 - first;
  };
  assert.deepEqual([100, 100, 100, 100].map(fill), [1000, 1000, 2000, 4000]);
  proposals.expire(10_000, () => errors.timeout);
  assert.equal(fill(20_000), 100);
  proposals.expire(20_000, () => errors.timeout);
  for (let left = 50; left > 0; left--) proposals.add(pending(++id, 100));
  assert.deepEqual([proposals.fill("log"), proposals.fill("thread")], [0.05, 1]);
});

test("proposals that went to a lost leader count against a small member's limit, but are no backlog", () => {
  const proposals = new Proposals();
  proposals.add(pending(1, 600));
  proposals.leaderLost();
  proposals.add(pending(2, 300));
  assert.deepEqual([proposals.admits(100, 1000), proposals.admits(101, 1000)], [true, false]);
  assert.equal(proposals.backlogBytes, 300);
  proposals.take(1n);
  assert.equal(proposals.backlogBytes, 300);
});
