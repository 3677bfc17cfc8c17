// Goal: under a flood of writes, a rejected write is never applied and an acknowledged one always is, most of the capacity
// is answered in time, and the leader stays. An outage is no overload. Method: every write costs each member simulated CPU
// time, and has its own key.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errors } from "../../base/errors.ts";
import type { LocalCall } from "../../service/local-call.ts";
import {
  decodeRangeResponse,
  encodePutRequest,
  encodeRangeRequest,
  encodeTxnRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { op, putRequest, rangeRequest } from "../client.ts";
import type { ProcessClock } from "../clock.ts";
import { type Cluster, started } from "../testing/cluster.ts";

const WRITE_MILLIS = 2;
const STEP_MILLIS = 20;
const TIMEOUT_MILLIS = 5000;
const PREFIX = "/registry/events/";

type Write = { readonly key: string; readonly call: LocalCall };

/** A transaction of this size waits in a lane of the costly writes. */
function encode(key: string, isCostly: boolean): [path: string, request: Uint8Array] {
  if (!isCostly) return ["/etcdserverpb.KV/Put", encodePutRequest(putRequest(key, "v"))];
  const keys = [key, ...Array.from({ length: 19 }, (_, n) => `/other/${n}`)];
  const success = keys.map((each) => op.put(putRequest(each, "v")));
  return ["/etcdserverpb.KV/Txn", encodeTxnRequest({ compare: [], success, failure: [] })];
}

/** Appends to `writes`, and returns the new ones. */
async function flood(cluster: Cluster, writes: Write[], seconds: number, load: number, isCostly: boolean) {
  const { clock, machines } = cluster;
  const [first, began] = [writes.length, clock.now()];
  while (clock.now() < began + 1000 * seconds) {
    const up = machines.filter((machine) => machine.up);
    while (writes.length - first < (load * (clock.now() - began)) / WRITE_MILLIS) {
      const key = `${PREFIX}${writes.length}`;
      const machine = up[writes.length % up.length]!;
      const deadline = machine.member.replica.clock.now() + TIMEOUT_MILLIS;
      const call = machine.call(...encode(key, isCostly), () => {}, { deadline })!;
      clock.after(TIMEOUT_MILLIS, () => call.cancel());
      writes.push({ key, call });
    }
    await cluster.pass(STEP_MILLIS);
  }
  return writes.slice(first);
}

const isAcknowledged = ({ call }: Write): boolean => call.messages.length > 0;

for (const [members, load, isCostly, killsLeader] of [
  [3, 2, false, false],
  [5, 3, true, false],
  [3, 3, false, true],
] as const) {
  const kind = isCostly ? "costly writes" : "puts";
  test(`${members} members get ${load} times the ${kind} that they can serve${killsLeader ? ", and lose their leader" : ""}`, async () => {
    const cluster = await started(members);
    const leader = await cluster.leader();
    const { term } = leader.member.replica.engine;
    for (const { member } of cluster.machines) {
      const { clock, hub } = member.replica;
      const notify = hub.notify.bind(hub);
      hub.notify = (slots) => {
        (clock as ProcessClock).spend(WRITE_MILLIS);
        notify(slots);
      };
    }
    const writes: Write[] = [];
    await flood(cluster, writes, 11, load, isCostly);
    if (killsLeader) leader.kill();
    const last = await flood(cluster, writes, 4, load, isCostly);
    await cluster.pass(2 * TIMEOUT_MILLIS);

    const all = { ...rangeRequest(PREFIX), rangeEnd: Buffer.from("/registry/events0"), keysOnly: true };
    const { kvs } = await cluster.call(
      await cluster.leader(),
      "KV/Range",
      encodeRangeRequest(all),
      decodeRangeResponse,
    );
    const stored = new Set(kvs.map(({ key }) => Buffer.from(key).toString()));
    const rejected = writes.filter(({ call }) => call.error === errors.tooManyRequests);
    assert.ok(rejected.length > 1000, `${rejected.length} writes were rejected`);
    assert.deepEqual(
      rejected.filter(({ key }) => stored.has(key)).map(({ key }) => key),
      [],
    );
    assert.deepEqual(
      writes.filter((write) => isAcknowledged(write) && !stored.has(write.key)).map(({ key }) => key),
      [],
    );
    if (killsLeader) return;
    const share = (last.filter(isAcknowledged).length * WRITE_MILLIS) / 4000;
    assert.ok(share > 0.7, `${share} of the capacity was answered in time`);
    assert.equal(leader.member.replica.engine.term, term);
  });
}

test("a member without a leader rejects no call, although it still serves serializable reads", async () => {
  const cluster = await started(3);
  const alone = await cluster.leader();
  // A member that is still starting would hold serializable reads too.
  await cluster.pass(2000);
  const others = cluster.machines.filter((machine) => machine !== alone);
  cluster.network.partition([[alone.id], others.map(({ id }) => id)]);
  await cluster.until("the leader steps down", () => alone.member.replica.engine.leader === 0n);
  const read = (key: string, serializable: boolean): LocalCall => {
    const request = encodeRangeRequest({ ...rangeRequest(key), serializable });
    const deadline = alone.member.replica.clock.now() + TIMEOUT_MILLIS;
    const call = alone.call("/etcdserverpb.KV/Range", request, () => {}, { deadline })!;
    cluster.clock.after(TIMEOUT_MILLIS, () => call.cancel());
    return call;
  };
  const calls: LocalCall[] = [];
  for (let millis = 0; millis < 6 * TIMEOUT_MILLIS; millis += STEP_MILLIS) {
    calls.push(read(`${PREFIX}a`, false), read("/other/a", true));
    await cluster.pass(STEP_MILLIS);
  }
  assert.equal(calls.filter(({ messages }) => messages.length > 0).length, calls.length / 2);
  assert.equal(calls.filter(({ error }) => error === errors.tooManyRequests).length, 0);
});
