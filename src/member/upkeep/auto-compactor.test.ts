// Goal: the leader compacts at the times and up to the revisions that its mode requires. Method: a fake
// replica whose revision is the number of minutes that have passed.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Revision } from "../../base/brand.ts";
import { errors } from "../../base/errors.ts";
import { decodeCompactionRequest } from "../../wire/generated/etcdserverpb.ts";
import type { AutoCompaction } from "../options.ts";
import { fakeReplica, pass } from "../testing/fake-replica.ts";
import { AutoCompactor } from "./auto-compactor.ts";

const MINUTE_MILLIS = 60_000;

function start(mode: AutoCompaction, isLeader = true) {
  const replica: ReturnType<typeof fakeReplica> = fakeReplica({
    engine: { isLeader },
    store: {
      get currentRevision() {
        return Math.max(1, Math.floor(replica.clock.now() / MINUTE_MILLIS)) as Revision;
      },
    },
  });
  const job = new AutoCompactor(replica, mode);
  job.start();
  const revisions = (): number[] =>
    replica.proposed.map(({ body }) => decodeCompactionRequest(body).revision);
  return { replica, job, revisions };
}

test("the periodic mode compacts once an hour, up to the revision of an hour ago", async () => {
  const { replica, job, revisions } = start({ mode: "periodic", periodMillis: 60 * MINUTE_MILLIS });
  await pass(replica.clock, 59 * MINUTE_MILLIS);
  assert.deepEqual(revisions(), []);
  await pass(replica.clock, 122 * MINUTE_MILLIS);
  assert.deepEqual(revisions(), [1, 60, 120]);
  job.stop();
  await pass(replica.clock, 120 * MINUTE_MILLIS);
  assert.equal(revisions().length, 3);
});

test("the revision mode keeps the given number of revisions, and checks every five minutes", async () => {
  const { replica, revisions } = start({ mode: "revision", retention: 8 });
  await pass(replica.clock, 21 * MINUTE_MILLIS);
  assert.deepEqual(revisions(), [2, 7, 12]);
});

test("a compaction that fails is proposed again at the next check", async () => {
  const { replica, revisions } = start({ mode: "periodic", periodMillis: 60 * MINUTE_MILLIS });
  const { propose } = replica.proposer;
  replica.proposer.propose = (field, body, waiter) => {
    replica.proposed.push({ field, body });
    waiter.failed(errors.timeout);
  };
  await pass(replica.clock, 61 * MINUTE_MILLIS);
  replica.proposer.propose = propose;
  await pass(replica.clock, 30 * MINUTE_MILLIS);
  assert.equal(revisions().length, 2);
});

test("a follower compacts nothing", async () => {
  const { replica, revisions } = start({ mode: "revision", retention: 8 }, false);
  await pass(replica.clock, 60 * MINUTE_MILLIS);
  assert.deepEqual(revisions(), []);
});
