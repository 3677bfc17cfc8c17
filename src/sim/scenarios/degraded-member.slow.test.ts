// Goal: one degraded member does not hurt the cluster. Method: simulated members with slow or frozen disks, or with a
// tenth of the CPU time, under a steady load.
import assert from "node:assert/strict";
import { test } from "node:test";
import { CANNOT_KEEP_UP, errors, NO_CONNECTION, SENT_AWAY_WITH_KEY } from "../../base/errors.ts";
import { proposeMemberChange } from "../../member/membership/member-change.ts";
import { MemberPeerService } from "../../member/open/peer-service.ts";
import { IS_LONG_FORM } from "../../node/testing/fuzz-runs.ts";
import { sleep } from "../../ports/clock.ts";
import type { LocalCall } from "../../service/local-call.ts";
import {
  decodeLeaseGrantResponse,
  decodeLeaseKeepAliveResponse,
  decodeWatchResponse,
  encodeLeaseGrantRequest,
  encodeLeaseKeepAliveRequest,
  encodeTxnRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { decodeHealthCheckResponse, ServingStatus } from "../../wire/generated/health.ts";
import { encodeCampaignRequest } from "../../wire/generated/v3electionpb.ts";
import { encodeLockRequest } from "../../wire/generated/v3lockpb.ts";
import { op, rangeRequest } from "../client.ts";
import { starve } from "../fault/degradation.ts";
import type { Machine } from "../machine.ts";
import { type Cluster, others, started } from "../testing/cluster.ts";
import { beginGet, beginPut, watch } from "../testing/replicas.ts";

const FROZEN_MILLIS = 30_000;
const HIDING = "this member is degraded";

type Roles = { cluster: Cluster; leader: Machine; follower: Machine; third: Machine };

async function roles(): Promise<Roles> {
  const cluster = await started();
  const leader = await cluster.leader();
  await cluster.put(leader, "k", "first");
  const [follower, third] = others(cluster, leader) as [Machine, Machine];
  return { cluster, leader, follower, third };
}

/** Writes through `machine` until the returned function is called, which returns the errors. */
function load(cluster: Cluster, machine: Machine, pauseMillis = 100): () => string[] {
  const failures: string[] = [];
  let isRunning = true;
  void (async () => {
    for (; isRunning; await sleep(cluster.clock, pauseMillis))
      machine.arrive(() => {
        const call = beginPut(machine, "load", "");
        void call.ended.then(() => call.error && failures.push(call.error.message));
      });
  })();
  return () => {
    isRunning = false;
    return failures;
  };
}

const termOf = ({ member }: Machine): number => member.replica.engine.term;
const leads = ({ member }: Machine): boolean => member.replica.engine.isLeader;
const refusalOf = ({ member }: Machine): unknown => member.replica.conditions.refusal;
const logged = ({ lines }: Cluster, text: string): number =>
  lines.filter((line) => line.includes(text)).length;

/** Writes until the member has reached the bound of running ahead, and has noticed it. */
async function overrun(cluster: Cluster, degraded: Machine, through: Machine): Promise<LocalCall> {
  degraded.diskMillis.flush = FROZEN_MILLIS;
  for (let n = 0; n < 40; n++) await cluster.put(through, "large", "v".repeat(4096));
  const proposed = beginPut(degraded, "proposed", "");
  await cluster.until("it sends its clients away", () => refusalOf(degraded) === CANNOT_KEEP_UP, 4000);
  return proposed;
}

async function healthOf(cluster: Cluster, machine: Machine): Promise<number> {
  const call = machine.call("/grpc.health.v1.Health/Check", new Uint8Array(0), () => {})!;
  await cluster.until("a response", () => call.done);
  return decodeHealthCheckResponse(call.messages[0]!).status;
}

test("a member with a frozen disk serves writes, reads and watches, and acknowledges nothing", async () => {
  const { cluster, leader, follower } = await roles();
  await cluster.pass(100);
  const matchOf = (): number => leader.member.replica.engine.progress().get(follower.id)!.match;
  const [match, began] = [matchOf(), cluster.clock.now()];
  const events = watch(follower, "k");
  follower.diskMillis.flush = FROZEN_MILLIS;
  for (let n = 0; n < 20; n++) await cluster.put(follower, "k", `${n}`);
  assert.equal(await cluster.get(follower, "k"), "19");
  assert.ok(cluster.clock.now() - began < 500);
  assert.equal(events.messages.flatMap((each) => decodeWatchResponse(each).events).length, 20);
  await cluster.pass(500);
  assert.equal(matchOf(), match);
});

test("a write is not acknowledged while only one disk has it", async () => {
  const { cluster, leader, follower, third } = await roles();
  for (const machine of [follower, third]) machine.diskMillis.flush = 3000;
  const calls = [beginPut(follower, "k", "v"), beginPut(leader, "k", "v")];
  await cluster.pass(2900);
  assert.deepEqual(
    calls.map(({ done }) => done),
    [false, false],
  );
  await cluster.until("they are committed", () => calls.every(({ done }) => done));
});

test("a membership change waits for the member's own disk, and so do the entries after it", async () => {
  const { cluster, leader, follower, third } = await roles();
  follower.diskMillis.flush = 900;
  const peerUrls = [...third.memberOptions.peerUrls, "http://10.9.9.9:2380"];
  const waiter = { changed: () => {}, failed: () => assert.fail() };
  proposeMemberChange(leader.member.replica, { kind: "update", id: third.id, peerUrls }, waiter);
  await cluster.put(leader, "k", "after");
  const get = beginGet(follower, "k");
  const urls = (): number => follower.member.replica.membership.member(third.id)!.peerUrls.length;
  await cluster.pass(800);
  assert.deepEqual([urls(), get.done], [1, false]);
  await cluster.until("it has flushed the change", () => urls() === 2 && get.done);
});

test("after a power cut, a member that was ahead of its disk serves nothing older, also in a watch", async () => {
  const { cluster, leader, follower, third } = await roles();
  follower.diskMillis.flush = FROZEN_MILLIS;
  for (let n = 0; n < 10; n++) await cluster.put(follower, "k", `${n}`);
  const served = follower.member.replica.store.currentRevision;
  follower.powerLoss();
  follower.diskMillis.flush = 0;
  cluster.network.partition([[follower.id], [leader.id, third.id]]);
  await cluster.finish("a start", follower.start());
  assert.ok(follower.member.replica.store.currentRevision < served);
  const [events, get] = [watch(follower, "k"), beginGet(follower, "k", true)];
  const impatient = watch(follower, "k", { metadata: { hasleader: "true" } });
  const leases = follower.call("/etcdserverpb.Lease/LeaseLeases", new Uint8Array(0), () => {})!;
  await cluster.pass(500);
  assert.deepEqual(
    [events.messages.length, get.done, leases.done, impatient.error],
    [0, false, false, errors.noLeader],
  );
  cluster.network.heal();
  await cluster.until("responses", () => events.messages.length > 0 && get.done);
  assert.equal(decodeWatchResponse(events.messages[0]!).header?.revision, served);
  assert.equal(new Set(await cluster.hashes()).size, 1);
});

test("beyond the bound a member sends its clients away, renews their leases, and comes back by itself", async () => {
  const { cluster, leader, follower } = await roles();
  const grant = encodeLeaseGrantRequest({ id: 7n, ttl: 60 });
  await cluster.call(leader, "Lease/LeaseGrant", grant, decodeLeaseGrantResponse);
  const events = watch(follower, "k");
  const renewals = follower.open("/etcdserverpb.Lease/LeaseKeepAlive", {}, () => {})!;
  const proposed = await overrun(cluster, follower, leader);
  await cluster.until("the proposed write fails", () => proposed.done, 1100);
  assert.match(proposed.error!.message, /request timed out, a disk write of this member is stalled/);
  const refused = [beginPut(follower, "k", "refused"), beginGet(follower, "k", true), events];
  assert.deepEqual(
    refused.map(({ error }) => error),
    [CANNOT_KEEP_UP, CANNOT_KEEP_UP, CANNOT_KEEP_UP],
  );
  assert.equal(await healthOf(cluster, follower), ServingStatus.NOT_SERVING);
  renewals.requests.message(encodeLeaseKeepAliveRequest({ id: 7n }));
  await cluster.until("a renewal", () => renewals.call.messages.length > 0);
  assert.equal(decodeLeaseKeepAliveResponse(renewals.call.messages[0]!).ttl, 60);
  follower.diskMillis.flush = 0;
  await cluster.until("it serves again", () => refusalOf(follower) === undefined, 2 * FROZEN_MILLIS);
  assert.equal(await healthOf(cluster, follower), ServingStatus.SERVING);
  assert.equal(await cluster.get(follower, "k"), "first");
  assert.equal(new Set(await cluster.hashes()).size, 1);
});

test("a member takes its clients back when the others are no healthy quorum any more", async () => {
  const { cluster, leader, follower, third } = await roles();
  await overrun(cluster, follower, leader);
  third.kill();
  await cluster.until("it serves again", () => refusalOf(follower) === undefined, 5000);
});

const DEGRADATIONS: Readonly<Record<string, (cluster: Cluster, machine: Machine) => () => void>> = {
  "a slow disk": (_, { diskMillis }) => {
    diskMillis.flush = 200;
    return () => Object.assign(diskMillis, { flush: 0 });
  },
  "a stalled disk": (_, { diskMillis }) => {
    diskMillis.flush = 6000;
    return () => Object.assign(diskMillis, { flush: 0 });
  },
  "little CPU time": (cluster, machine) => {
    const state = { isDegraded: true };
    void starve(cluster, machine, () => state.isDegraded);
    return () => Object.assign(state, { isDegraded: false });
  },
};

for (const [name, inflict] of Object.entries(DEGRADATIONS)) {
  const stays = name === "a slow disk";
  test(`a leader with ${name} ${stays ? "stays" : "hands over within five seconds"}, fails no request, and says so once`, async () => {
    const { cluster, leader, follower } = await roles();
    const [term, stops] = [termOf(leader), [load(cluster, follower), load(cluster, leader)]];
    const heal = inflict(cluster, leader);
    if (stays) await cluster.pass(10_000);
    else await cluster.until("another member leads", () => others(cluster, leader).some(leads), 5000);
    await cluster.pass(3000);
    assert.deepEqual(leader.member.health.degradation!.resources, [name.includes("disk") ? "disk" : "cpu"]);
    heal();
    await cluster.until("it is well", () => leader.member.health.degradation!.resources.length === 0);
    assert.deepEqual(
      [stops.flatMap((stop) => stop()), termOf(follower), logged(cluster, HIDING)],
      [[], stays ? term : term + 1, 1],
    );
  });

  test(`nothing moves when all members have ${name}`, async () => {
    const { cluster, leader, follower } = await roles();
    const [term, stop] = [termOf(leader), load(cluster, follower, 300)];
    const heals = cluster.machines.map((machine) => inflict(cluster, machine));
    await cluster.pass(IS_LONG_FORM ? 600_000 : 20_000);
    for (const end of [stop, ...heals]) end();
    assert.deepEqual(
      [termOf(follower), logged(cluster, HIDING), logged(cluster, "cannot keep up")],
      [term, 0, 0],
    );
  });
}

test("a leader stays when the disks freeze one after another, although the last has no fsync to show it", async () => {
  const { cluster, leader, follower, third } = await roles();
  const term = termOf(leader);
  for (const { diskMillis } of [leader, follower]) diskMillis.flush = FROZEN_MILLIS;
  beginPut(leader, "k", "v");
  await cluster.pass(100);
  third.diskMillis.flush = FROZEN_MILLIS;
  await cluster.pass(10_000);
  assert.deepEqual([termOf(leader), await cluster.get(third, "k")], [term, "first"]);
});

test("a degraded member stays degraded when another one stops", async () => {
  const { cluster, leader, follower, third } = await roles();
  const stop = load(cluster, leader, 300);
  follower.diskMillis.flush = 200;
  await cluster.until("it is degraded", () => follower.member.health.degradation!.resources.length > 0);
  third.kill();
  await cluster.pass(8000);
  assert.deepEqual([stop(), follower.member.health.degradation!.resources], [[], ["disk"]]);
});

for (const [leaderMillis, thirdMillis] of [
  [700, 700],
  [700, undefined],
  [5000, undefined],
  [FROZEN_MILLIS, 1500],
] as const)
  test(`a leader with fsyncs of ${leaderMillis} ms stays if a follower ${thirdMillis ? "is slow" : "is down"}`, async () => {
    const { cluster, leader, follower, third } = await roles();
    const [term, stop] = [termOf(leader), load(cluster, follower, 300)];
    leader.diskMillis.flush = leaderMillis;
    if (thirdMillis === undefined) third.kill();
    else third.diskMillis.flush = thirdMillis;
    await cluster.pass(20_000);
    stop();
    assert.equal(termOf(follower), term);
  });

test("a leader that cannot apply entries hands over also to members with slow disks", async () => {
  const { cluster, leader, follower, third } = await roles();
  const [term, stop] = [termOf(leader), load(cluster, follower, 300)];
  leader.diskMillis.flush = 10 * FROZEN_MILLIS;
  for (const { diskMillis } of [follower, third]) diskMillis.flush = 1500;
  for (let n = 0; n < 40; n++) beginPut(follower, "large", "v".repeat(4096));
  await cluster.until("another member leads", () => [follower, third].some(leads));
  stop();
  assert.equal(termOf(follower), term + 1);
});

test("a leader with a frozen disk waits for the report of a distant voter if a near one is unfit", async () => {
  const cluster = await started(5);
  const leader = await cluster.leader();
  const [full, distant] = others(cluster, leader) as [Machine, Machine];
  full.member.health.disk.changed(true);
  cluster.network.distances.set(distant.id, 100);
  leader.diskMillis.flush = FROZEN_MILLIS;
  beginPut(leader, "k", "v");
  await cluster.until("it hands over", () => !leads(leader), 8000);
});

test("a starved leader stays if a follower is as starved, and has only a faster disk", async () => {
  const { cluster, leader, follower, third } = await roles();
  const [term, stop] = [termOf(leader), load(cluster, follower, 300)];
  const heals = [leader, third].map((machine) => DEGRADATIONS["little CPU time"]!(cluster, machine));
  leader.diskMillis.flush = 600;
  await cluster.pass(10_000);
  for (const end of [stop, ...heals]) end();
  assert.equal(termOf(follower), term);
});

test("the successor is the member that acknowledges soonest", async () => {
  for (const which of ["follower", "third"] as const) {
    const { cluster, leader, ...followers } = await roles();
    followers[which].diskMillis.flush = 30;
    leader.diskMillis.flush = FROZEN_MILLIS;
    beginPut(leader, "k", "v");
    await cluster.until("it hands over", () => !leads(leader));
    assert.equal((await cluster.leader()).diskMillis.flush, 0);
  }
});

for (const [path, encode] of [
  ["/v3lockpb.Lock/Lock", encodeLockRequest],
  ["/v3electionpb.Election/Campaign", encodeCampaignRequest],
] as const)
  test(`a caller of ${path} that is sent away leaves no key behind`, async () => {
    const { cluster, leader, follower } = await roles();
    await cluster.call(
      leader,
      "Lease/LeaseGrant",
      encodeLeaseGrantRequest({ id: 7n, ttl: 600 }),
      decodeLeaseGrantResponse,
    );
    await cluster.put(leader, "name/owner", "");
    const request = { name: Buffer.from("name"), lease: 7n, value: new Uint8Array(0) };
    const call = follower.call(path, encode(request), () => {})!;
    await cluster.pass(100);
    assert.equal(await cluster.get(leader, "name/7"), "");
    await overrun(cluster, follower, leader);
    await cluster.until("the call fails", () => call.error !== undefined);
    assert.equal(await cluster.get(leader, "name/7"), undefined);
    assert.equal(call.error, SENT_AWAY_WITH_KEY, "a member with a frozen disk cannot confirm the deletion");
  });

test("clientv3 can repeat a read-only transaction and a login that wait when it is sent away", async () => {
  const { cluster, follower } = await roles();
  const clientV3 = { metadata: { "client-api-version": "3.7" } };
  const txn = encodeTxnRequest({ compare: [], success: [op.range(rangeRequest("k"))], failure: [] });
  const calls = [
    follower.call("/etcdserverpb.KV/Txn", txn, () => {}, clientV3)!,
    follower.call("/etcdserverpb.Auth/Authenticate", new Uint8Array(0), () => {}, clientV3)!,
  ];
  assert.ok(!calls.some(({ done }) => done));
  follower.member.replica.conditions.set("lagging", true);
  calls.push(follower.call("/etcdserverpb.Auth/AuthStatus", new Uint8Array(0), () => {}, clientV3)!);
  await cluster.until("the calls fail", () => calls.every(({ done }) => done));
  for (const { error } of calls) assert.equal(error, NO_CONNECTION);
});

test("beside members that report no figures, a leader stays until it can no longer apply entries", async (t) => {
  t.mock.getter(MemberPeerService.prototype, "traits", () => undefined);
  const { cluster, leader, follower } = await roles();
  const stop = load(cluster, follower);
  leader.diskMillis.flush = 200;
  await cluster.pass(8000);
  assert.equal(leads(leader), true);
  leader.diskMillis.flush = FROZEN_MILLIS;
  await cluster.pass(6000);
  assert.equal(leads(leader), true);
  await overrun(cluster, leader, follower);
  await cluster.until("another member leads", () => others(cluster, leader).some(leads), 5000);
  await cluster.pass(1000);
  assert.deepEqual(stop(), []);
});

test("a leader that stops does not hand over to a member with a frozen disk", async () => {
  for (const which of ["follower", "third"] as const) {
    const { cluster, leader, ...followers } = await roles();
    followers[which].diskMillis.flush = FROZEN_MILLIS;
    await cluster.put(leader, "k", "v");
    assert.equal(
      others(cluster, leader).find(({ id }) => id === leader.member.health.succession.best())!.diskMillis
        .flush,
      0,
    );
  }
});

test("an isolated member with a frozen disk notices that it has no leader", async () => {
  const { cluster, leader, follower, third } = await roles();
  follower.diskMillis.flush = FROZEN_MILLIS;
  await cluster.put(leader, "k", "v");
  await cluster.pass(1500);
  cluster.network.partition([[follower.id], [leader.id, third.id]]);
  await cluster.until("it has no leader", () => follower.member.replica.engine.leader === 0n, 2000);
});
