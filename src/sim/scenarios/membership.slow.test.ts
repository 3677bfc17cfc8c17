// Goal: cluster features work: membership changes, elections, versions, leases and data comparison. Method:
// real members on a simulated clock and network (testing/cluster.ts), called through their services.
import assert from "node:assert/strict";
import { test } from "node:test";
import { leaseId, memberId } from "../../base/brand.ts";
import type { EtcdError } from "../../base/errors.ts";
import { AlarmType } from "../../core/cluster/alarms.ts";
import { KnownHash } from "../../core/mvcc/hash-job.ts";
import type { InitialCluster } from "../../member/membership/initial-cluster.ts";
import { MemberPeerService } from "../../member/open/peer-service.ts";
import { RequestField } from "../../member/requests/request.ts";
import {
  DowngradeAction,
  decodeLeaseGrantResponse,
  decodeLeaseKeepAliveResponse,
  decodeLeaseTimeToLiveResponse,
  decodeMemberAddResponse,
  decodeMemberListResponse,
  decodeMemberPromoteResponse,
  decodeMemberRemoveResponse,
  decodeMoveLeaderResponse,
  decodeRangeResponse,
  decodeStatusResponse,
  encodeDowngradeRequest,
  encodeLeaseGrantRequest,
  encodeLeaseKeepAliveRequest,
  encodeLeaseRevokeRequest,
  encodeLeaseTimeToLiveRequest,
  encodeMemberAddRequest,
  encodeMemberListRequest,
  encodeMemberPromoteRequest,
  encodeMemberRemoveRequest,
  encodeMoveLeaderRequest,
  encodeRangeRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { rangeRequest } from "../client.ts";
import type { Machine } from "../machine.ts";
import { type Cluster, others, started } from "../testing/cluster.ts";

const EMPTY: Uint8Array = new Uint8Array(0);
const URL = "http://10.0.0.9:2380";

/**
 * Waits until member changes are allowed: voters connected for less than five seconds do not count towards the quorum
 * for such changes.
 */
async function settled(cluster: Cluster): Promise<Machine> {
  await cluster.pass(7000);
  return cluster.leader();
}

/** With `unheard`, the learner receives no messages from the other members. */
async function addLearner(cluster: Cluster, leader: Machine, unheard = false): Promise<Machine> {
  const request = encodeMemberAddRequest({ peerUrls: [URL], isLearner: true });
  const { member, members } = await cluster.call(
    leader,
    "Cluster/MemberAdd",
    request,
    decodeMemberAddResponse,
  );
  const initial: InitialCluster = {
    kind: "join",
    clusterId: leader.member.replica.membership.clusterId,
    localId: memberId(member!.id),
    members: members.map(({ id, peerUrls, name, isLearner }) => ({
      id: memberId(id),
      peerUrls,
      name,
      isLearner,
      clientUrls: [],
    })),
  };
  if (unheard) for (const { id } of cluster.machines) cluster.network.cut(id, initial.localId);
  return cluster.join("m9", URL, initial);
}

const isCaughtUp = (one: Machine, leader: Machine): boolean =>
  one.member.replica.engine.appliedIndex === leader.member.replica.engine.appliedIndex;

test("a learner joins, rejects linearizable reads, is promoted through a follower, votes, and is removed", async () => {
  const cluster = await started();
  const leader = await settled(cluster);
  for (let n = 0; n < 50; n++) await cluster.put(leader, `k${n}`, `${n}`);
  const learner = await addLearner(cluster, leader);
  await cluster.until("the learner has everything", () => isCaughtUp(learner, leader));
  assert.equal(learner.member.replica.membership.members().length, 4);

  const status = await cluster.call(learner, "Maintenance/Status", EMPTY, decodeStatusResponse);
  assert.deepEqual([status.isLearner, status.leader, status.errors], [true, leader.id, []]);
  const linearizable = await cluster.fails(learner, "KV/Range", encodeRangeRequest(rangeRequest("k1")));
  assert.equal(linearizable.message, "etcdserver: rpc not supported for learner");
  const serializable = encodeRangeRequest(rangeRequest("k1", "", { serializable: true }));
  const { kvs } = await cluster.call(learner, "KV/Range", serializable, decodeRangeResponse);
  assert.equal(Buffer.from(kvs[0]!.value).toString(), "1");

  // A learner applies entries before it has synced and acknowledged them.
  const { engine } = leader.member.replica;
  await cluster.until(
    "the leader knows",
    () => engine.progress().get(learner.id)!.match >= engine.appliedIndex,
  );
  const follower = others(cluster, leader)[0]!;
  const promotion = encodeMemberPromoteRequest({ id: learner.id });
  const promoted = await cluster.call(
    follower,
    "Cluster/MemberPromote",
    promotion,
    decodeMemberPromoteResponse,
  );
  assert.ok(promoted.members.every(({ isLearner }) => !isLearner));
  assert.equal(
    (await cluster.fails(leader, "Cluster/MemberPromote", promotion)).message,
    "etcdserver: can only promote a learner member",
  );
  await cluster.until(
    "the learner knows",
    () => learner.member.replica.membership.local?.isLearner === false,
  );
  assert.equal(await cluster.get(learner, "k1"), "1");

  // With the new voter, three of four are a quorum.
  follower.kill();
  await cluster.put(leader, "with three of four", "1");
  await cluster.finish("a start", follower.start());

  let ended = false;
  learner.member.departure.announced.add(() => {
    ended = true;
  });
  const removal = encodeMemberRemoveRequest({ id: learner.id });
  await cluster.pass(6000);
  await cluster.call(leader, "Cluster/MemberRemove", removal, decodeMemberRemoveResponse);
  await cluster.until("the removed member ends", () => ended);
  assert.ok(cluster.lines.includes("m9 data-dir used by this member must be removed"));
  learner.kill();
  const list = encodeMemberListRequest({ linearizable: true });
  for (const machine of cluster.machines.slice(0, 3)) {
    const { members } = await cluster.call(machine, "Cluster/MemberList", list, decodeMemberListResponse);
    assert.deepEqual(members.map(({ name }) => name).sort(), ["m1", "m2", "m3"]);
  }
});

test("a learner that restarts before its first message still receives the member list", async () => {
  const cluster = await started();
  const leader = await settled(cluster);
  const learner = await addLearner(cluster, leader, true);
  await cluster.pass(1000);
  await cluster.finish("a checkpoint", learner.member.housekeeping.reclaimNow());
  learner.kill();
  cluster.network.heal();
  await cluster.finish("a start", learner.start());
  await cluster.until("the learner has everything", () => isCaughtUp(learner, leader));
  assert.equal(learner.member.replica.membership.members().length, 4);
});

test("a member disarms its own NOSPACE alarm even if the first proposal is lost", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const follower = others(cluster, leader)[0]!;
  const isAlarmed = ({ member }: Machine): boolean =>
    member.replica.applyContext.alarms.has(AlarmType.NoSpace);
  follower.member.alarms.raise(AlarmType.NoSpace);
  await cluster.until("the alarm is raised", () => isAlarmed(follower));
  cluster.network.partition([[follower.id], others(cluster, follower).map(({ id }) => id)]);
  await cluster.pass(2000);
  cluster.network.heal();
  assert.ok(isAlarmed(leader));
  await cluster.until("the alarm is gone", () => !cluster.machines.some(isAlarmed));
});

test("a second learner is rejected, and so is a new voter while a member is down", async () => {
  const cluster = await started();
  const leader = await settled(cluster);
  await addLearner(cluster, leader);
  const second = encodeMemberAddRequest({ peerUrls: ["http://10.0.0.10:2380"], isLearner: true });
  assert.equal(
    (await cluster.fails(leader, "Cluster/MemberAdd", second)).message,
    "etcdserver: too many learner members in cluster",
  );
  others(cluster, leader)[0]!.kill();
  await cluster.pass(2000);
  const voter = encodeMemberAddRequest({ peerUrls: ["http://10.0.0.10:2380"], isLearner: false });
  assert.equal(
    (await cluster.fails(leader, "Cluster/MemberAdd", voter)).message,
    "etcdserver: unhealthy cluster",
  );
});

test("a membership change requested without a leader is applied after the election", async () => {
  const cluster = await started();
  const leader = await settled(cluster);
  const follower = others(cluster, leader)[0]!;
  leader.kill();
  await cluster.until("the follower has lost its leader", () => follower.member.replica.engine.leader === 0n);
  const removal = encodeMemberRemoveRequest({ id: leader.id });
  const { members } = await cluster.call(
    follower,
    "Cluster/MemberRemove",
    removal,
    decodeMemberRemoveResponse,
  );
  assert.equal(members.length, 2);
  assert.ok(members.every(({ id }) => id !== leader.id));
});

test("only the leader accepts MoveLeader", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const [follower, target] = others(cluster, leader) as [Machine, Machine];
  const request = encodeMoveLeaderRequest({ targetId: target.id });
  assert.equal(
    (await cluster.fails(follower, "Maintenance/MoveLeader", request)).message,
    "etcdserver: not leader",
  );
  const { header } = await cluster.call(leader, "Maintenance/MoveLeader", request, decodeMoveLeaderResponse);
  assert.equal(header, undefined);
  assert.equal(await cluster.leader(), target);
});

test("the cluster version is the lowest server version, and rises after the last upgrade", async () => {
  const cluster = await started();
  const versions = (): Set<string | undefined> =>
    new Set(cluster.machines.map(({ member }) => member.replica.membership.version));
  const is = (version: string): boolean => versions().size === 1 && versions().has(version);
  await cluster.until("all agree upon a version", () => is("3.7.0"));
  const old = others(cluster, await cluster.leader())[0]!;

  const { ENABLE } = DowngradeAction;
  const leader = await cluster.leader();
  const downgrade = encodeDowngradeRequest({ action: ENABLE, version: "3.6" });
  await cluster.call(old, "Maintenance/Downgrade", downgrade, () => undefined);
  await cluster.until("the version falls", () => is("3.6.0"));
  for (const { member } of cluster.machines) assert.equal(member.replica.membership.storageVersion, "3.6.0");
  for (const machine of cluster.machines) {
    await cluster.finish("a stop", machine.stop());
    machine.memberOptions = { ...machine.memberOptions, serverVersion: "3.6.14" };
    await cluster.finish("a start", machine.start());
    await cluster.leader();
  }
  await cluster.until("the downgrade ends", () => !leader.member.replica.membership.downgrade.enabled);
  assert.ok(is("3.6.0"));

  for (const machine of cluster.machines) {
    assert.ok(is("3.6.0"), "as long as one is old");
    await cluster.finish("a stop", machine.stop());
    machine.memberOptions = { ...machine.memberOptions, serverVersion: "3.7.4" };
    await cluster.finish("a start", machine.start());
    await cluster.leader();
  }
  await cluster.until("the version rises", () => is("3.7.0"));
});

async function grant(cluster: Cluster, machine: Machine, id: bigint, ttl: number): Promise<void> {
  await cluster.call(
    machine,
    "Lease/LeaseGrant",
    encodeLeaseGrantRequest({ id, ttl }),
    decodeLeaseGrantResponse,
  );
}

async function timeToLive(cluster: Cluster, machine: Machine, id: bigint): Promise<number> {
  const request = encodeLeaseTimeToLiveRequest({ id, keys: false });
  return (await cluster.call(machine, "Lease/LeaseTimeToLive", request, decodeLeaseTimeToLiveResponse)).ttl;
}

/** Sends one keepalive through this member and returns the TTL in the response, in seconds. */
async function keepAlive(cluster: Cluster, machine: Machine, id: bigint): Promise<number> {
  const { call, requests } = machine.open("/etcdserverpb.Lease/LeaseKeepAlive", {}, () => {})!;
  requests.message(encodeLeaseKeepAliveRequest({ id }));
  await cluster.until("a keepalive is answered", () => call.messages.length > 0 || call.done);
  assert.equal(call.error, undefined);
  requests.requestsEnded();
  return decodeLeaseKeepAliveResponse(call.messages[0]!).ttl;
}

test("a lease can be renewed and queried through any member, and expires on all of them", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  await grant(cluster, others(cluster, leader)[0]!, 7n, 5);
  for (const machine of [...cluster.machines, ...cluster.machines]) {
    await cluster.pass(3000);
    assert.equal(await keepAlive(cluster, machine, 7n), 5);
    assert.ok((await timeToLive(cluster, machine, 7n)) >= 4);
  }
  for (const machine of cluster.machines) {
    assert.equal(await keepAlive(cluster, machine, 99n), 0, "there is no such lease");
    assert.equal(await timeToLive(cluster, machine, 99n), -1);
  }
  await cluster.pass(7000);
  for (const machine of cluster.machines) assert.equal(await timeToLive(cluster, machine, 7n), -1);
});

test("an isolated leader neither expires nor renews a lease", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  await grant(cluster, leader, 7n, 2);
  await grant(cluster, leader, 8n, 60);
  const rest = others(cluster, leader);
  cluster.network.partition([[leader.id], rest.map(({ id }) => id)]);
  // A new leader extends each lease by twice the election timeout, because the old leader may not know yet
  // that it was replaced.
  await cluster.pass(2100);
  const { call, requests } = leader.open("/etcdserverpb.Lease/LeaseKeepAlive", {}, () => {})!;
  requests.message(encodeLeaseKeepAliveRequest({ id: 8n }));
  await cluster.until("the keepalive fails", () => call.done, 30_000);
  assert.deepEqual(call.messages, []);
  assert.ok(leader.member.replica.lessor.lookup(leaseId(7n)) !== undefined);
  await cluster.until(
    "the others end it",
    () => rest[0]!.member.replica.lessor.lookup(leaseId(7n)) === undefined,
  );
  cluster.network.heal();
  await cluster.until(
    "so does the old leader",
    () => leader.member.replica.lessor.lookup(leaseId(7n)) === undefined,
  );
});

test("an isolated leader does not report a lease as missing, because a new leader may have granted it", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  await cluster.put(leader, "k", "v");
  await cluster.until("a quorum has confirmed the leader", () => leader.member.replica.engine.isActive);
  cluster.network.partition([[leader.id], others(cluster, leader).map(({ id }) => id)]);
  const asked = cluster.fails(
    leader,
    "Lease/LeaseTimeToLive",
    encodeLeaseTimeToLiveRequest({ id: 9n, keys: false }),
  );
  const { call, requests } = leader.open("/etcdserverpb.Lease/LeaseKeepAlive", {}, () => {})!;
  requests.message(encodeLeaseKeepAliveRequest({ id: 9n }));
  await cluster.until("the keepalive fails", () => call.done, 30_000);
  assert.deepEqual(call.messages, []);
  assert.ok((await asked).message.length > 0);
});

test("a lease revocation is not forwarded to the next leader, which may have renewed the lease", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  await grant(cluster, leader, 7n, 1000);
  // Makes a non-leader revoke an expired lease, as a leader could just after losing its leadership.
  const deposed = others(cluster, leader)[0]!.member;
  const said: string[] = [];
  const waiter = {
    applied: () => said.push("applied"),
    failed: ({ message }: EtcdError) => said.push(message),
  };
  deposed.replica.proposer.propose(
    RequestField.LeaseRevoke,
    encodeLeaseRevokeRequest({ id: 7n }),
    waiter,
    "leader",
  );
  assert.deepEqual(said, ["raft proposal dropped"]);
  await cluster.pass(2000);
  assert.ok((await timeToLive(cluster, leader, 7n)) > 990);
});

test("with lease checkpoints a new leader knows the remaining TTL of a long lease", async () => {
  const cluster = await started(3, { leaseCheckpoint: true });
  const leader = await cluster.leader();
  await grant(cluster, leader, 7n, 1000);
  await cluster.pass(301_000);
  leader.kill();
  const next = await cluster.leader(others(cluster, leader));
  await cluster.until("the new leader counts", () => next.member.replica.lessor.isPrimary);
  const left = await timeToLive(cluster, next, 7n);
  assert.ok(left > 690 && left <= 701, `${left} s of the 700 that were written down`);
});

test("an isolated member disconnects its clients once, within three seconds; the others keep theirs", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const disconnects = new Map<Machine, number>();
  for (const machine of cluster.machines)
    machine.member.leaderWatch.onLeaderless = () =>
      disconnects.set(machine, (disconnects.get(machine) ?? 0) + 1);
  const rest = others(cluster, leader);
  const isolated = rest[0]!;
  cluster.network.partition([
    [isolated.id],
    cluster.machines.filter((one) => one !== isolated).map(({ id }) => id),
  ]);
  await cluster.until("the isolated member notices", () => disconnects.size > 0, 3000);
  await cluster.pass(5000);
  assert.deepEqual([...disconnects], [[isolated, 1]]);
  cluster.network.heal();
  await cluster.leader();
  // If the leader dies, the election must complete before any member disconnects its clients for lack of a leader.
  leader.kill();
  await cluster.leader(rest);
  await cluster.pass(3000);
  assert.deepEqual([...disconnects], [[isolated, 1]]);
});

test("Cairn members compare their data by default, but not in a cluster with etcd members", async () => {
  const implied = { corrupt: 2000, compactHash: 0 };
  const cluster = await started(3, { impliedCheckMillis: implied });
  const isChecked = (): boolean =>
    cluster.lines.some((line) => line.endsWith("finished peer corruption check"));
  const leader = await cluster.leader();
  const { peers } = leader.member.replica.network;
  const { versions } = peers;
  // An etcd member does not report any Cairn features.
  Object.assign(peers, {
    versions: async (...asked: Parameters<typeof versions>) => {
      const { server, cluster: decided } = await versions(...asked);
      return { server, cluster: decided };
    },
  });
  await cluster.pass(9000);
  assert.ok(!isChecked());
  Object.assign(peers, { versions });
  await cluster.until("the check", isChecked);
});

test("a member with different data is named in a CORRUPT alarm on all members, and reads continue", async () => {
  const cluster = await started(3, { corruptCheckMillis: 2000 });
  const leader = await cluster.leader();
  await cluster.put(leader, "k", "v");
  await cluster.pass(5000);
  assert.ok(cluster.lines.some((line) => line.endsWith("finished peer corruption check")));
  const bad = others(cluster, leader)[0]!;
  const { store } = bad.member.replica;
  const wrong = { hash: 4711, compactRevision: store.compactedRevision, revision: store.currentRevision };
  Object.defineProperty(store, "hashKv", { value: () => new KnownHash(wrong) });
  for (const { member } of cluster.machines) {
    await cluster.until("the alarm is raised", () =>
      member.replica.applyContext.alarms.has(AlarmType.Corrupt),
    );
    assert.deepEqual(
      member.replica.applyContext.alarms.get(AlarmType.Corrupt).map(({ memberId: id }) => id),
      [bad.id],
    );
  }
  const refused = leader.call("/etcdserverpb.KV/Range", encodeRangeRequest(rangeRequest("k")), () => {})!;
  await cluster.until("a read is answered", () => refused.done);
  assert.equal(refused.error, undefined, "reads continue");
});

test("members of the lower version can join a downgraded cluster", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const version = (): string | undefined => leader.member.replica.membership.version;
  await cluster.until("there is a version", () => version() === "3.7.0");
  const service = new MemberPeerService(leader.member);
  const downgrade = encodeDowngradeRequest({ action: DowngradeAction.ENABLE, version: "3.6" });
  await cluster.call(leader, "Maintenance/Downgrade", downgrade, () => undefined);
  await cluster.until("the version falls", () => version() === "3.6.0");
  const fallen = leader.member.replica.engine.appliedIndex;
  assert.equal(leader.member.replica.membership.downgrade.enabled, true);
  assert.equal(await cluster.finish("an answer", service.downgradeEnabled()), false);
  // Log entries that set the higher version would crash a member of the lower version.
  for (const { member } of cluster.machines)
    await cluster.until("the old entries go", () => member.replica.log.raft.firstIndex() >= fallen);

  const old = others(cluster, leader)[0]!;
  await cluster.finish("a stop", old.stop());
  old.memberOptions = { ...old.memberOptions, serverVersion: "3.6.17" };
  await cluster.finish("a start", old.start());
  await cluster.until("one member suffices", () => !leader.member.replica.membership.downgrade.enabled);
  await cluster.pass(10_000);
  assert.equal(version(), "3.6.0");
});
