// Goal: only a member whose data differs gets an alarm, an incomplete check raises no alarm, and a member refuses to
// start only where etcd would. Method: a fake leader whose peers respond with given hashes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type ClusterId, type MemberId, memberId, type Revision } from "../../base/brand.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { silentLogger } from "../../ports/logger.ts";
import { LONE_NETWORK } from "../network/network.ts";
import type { PeerHash } from "../network/transport.ts";
import type { ReadWaiter } from "../requests/applied-waits.ts";
import { EtcdFault } from "../requests/fault.ts";
import { type CheckActions, type CheckedMember, CorruptionCheck } from "./corruption-check.ts";

const id = (n: number): MemberId => memberId(BigInt(n));

/** `hash` of everything up to `revision`, compacted at `compacted`. */
type Space = { readonly hash: number; readonly revision: number; readonly compacted: number };
type Peer = Space | EtcdError;

const space = (hash: number, revision = 50, compacted = 10): Space => ({ hash, revision, compacted });

function hashOf(n: number, { hash, revision, compacted }: Space): PeerHash {
  const ids = { memberId: id(n), clusterId: 1n as ClusterId, term: 2 };
  return { hash, revision, hashRevision: revision, compactRevision: compacted, ...ids };
}

/**
 * Member 1 is the leader, and `own` lists its successive hashes. `peers` gives the responses of members 2, 3, … for a
 * revision.
 */
function setup(own: readonly Space[], peers: (n: number, revision: number) => Peer, count = 3) {
  const alarms: number[] = [];
  const lines: string[] = [];
  const asked: number[] = [];
  const looks = [...own];
  const counters = { disputedEntries: 0 };
  const log = (message: string): void => void lines.push(message);
  const member: CheckedMember = {
    localId: id(1),
    options: { electionMillis: 1000, corruptCheckMillis: 0, compactHashCheckMillis: 0 },
    membership: {
      members: () =>
        Array.from({ length: count }, (_, i) => ({
          id: id(i + 1),
          peerUrls: [`http://10.0.0.${i + 1}:2380`],
          isLearner: false,
          name: `m${i + 1}`,
          clientUrls: [],
        })),
    },
    engine: { isLeader: true },
    counters,
    store: {
      liveBytes: 0,
      compactionHashes: own.map(({ hash, revision, compacted }) => ({
        hash,
        revision: revision as Revision,
        compactRevision: compacted as Revision,
      })),
    },
    network: {
      ...LONE_NETWORK,
      peers: {
        ...LONE_NETWORK.peers,
        hashKv: (peerUrls, revision) => {
          asked.push(revision);
          const n = Number(/(\d+):2380/.exec(peerUrls[0]!)![1]);
          const peer = peers(n, revision);
          return "code" in peer ? Promise.reject(new EtcdFault(peer)) : Promise.resolve(hashOf(n, peer));
        },
      },
    },
    clock: {
      now: () => 0,
      wall: () => 0,
      after: () => ({ cancel() {} }),
      endOfTurn: (callback) => callback(),
      lastOfTurn: (callback) => callback(),
      yield: async () => {},
    },
    logger: { ...silentLogger, info: log, warn: log, error: log },
    stopped: false,
    read: (waiter) => waiter.ready(),
    fatal: assert.ifError,
  };
  const actions: CheckActions = {
    hashByRevision: () => Promise.resolve(hashOf(1, looks.length > 1 ? looks.shift()! : looks[0]!)),
    raiseCorrupt: (who) => void alarms.push(Number(who)),
  };
  return { member, actions, check: new CorruptionCheck(member, actions), alarms, lines, asked, counters };
}

test("a mixed cluster is compared once after entries that an older etcd may have applied", async () => {
  const { check, alarms, asked, counters } = setup([space(7)], (n) => space(7, n === 3 ? 51 : 50));
  await check.afterDisputes();
  assert.deepEqual(asked, []);
  counters.disputedEntries = 2;
  await check.afterDisputes();
  await check.afterDisputes();
  assert.deepEqual([alarms, asked.length], [[3], 2]);
});

test("the periodic check raises an alarm for a member with another hash, or ahead of the leader", async () => {
  const alarmed = async (own: readonly Space[], third: Peer): Promise<number[]> => {
    const { check, alarms } = setup(own, (n) => (n === 3 ? third : space(7)));
    await check.periodic();
    return alarms;
  };
  assert.deepEqual(await alarmed([space(7)], space(7)), []);
  assert.deepEqual(await alarmed([space(7)], space(8)), [3]);
  assert.deepEqual(
    await alarmed([space(7)], space(8, 50, 9)),
    [],
    "compacted at another revision, so not comparable",
  );
  assert.deepEqual(await alarmed([space(7)], space(7, 51)), [3], "ahead of the leader");
  assert.deepEqual(await alarmed([space(7)], space(8, 50, 11)), [3], "compacted ahead of the leader");
  assert.deepEqual(
    await alarmed([space(7), space(9, 60)], space(7, 55)),
    [],
    "the leader has applied more entries meanwhile",
  );
  assert.deepEqual(await alarmed([space(7)], errors.futureRevision), []);
  assert.deepEqual(await alarmed([space(7), space(6)], space(7)), [1], "the leader itself has changed");
});

test("a leader whose hash differs from that of a quorum raises the alarm for itself", async () => {
  const { check, alarms } = setup([space(7)], () => space(8));
  await check.periodic();
  assert.deepEqual(alarms, [1]);
  const two = setup([space(7)], () => space(8), 2);
  await two.check.periodic();
  assert.deepEqual(
    two.alarms,
    [2],
    "with two members there is no majority, and as in etcd the leader counts as right",
  );
});

test("a minority of different compaction hashes gets the alarm; without a majority the alarm names no member", async () => {
  const alarmed = async (hashes: readonly number[]): Promise<number[]> => {
    const { check, alarms } = setup([space(hashes[0]!)], (n) => space(hashes[n - 1]!), hashes.length);
    await check.compactions();
    return alarms;
  };
  assert.deepEqual(await alarmed([7, 7, 7]), []);
  assert.deepEqual(await alarmed([7, 8, 7]), [2]);
  assert.deepEqual(await alarmed([8, 7, 7]), [1], "the leader too");
  assert.deepEqual(await alarmed([7, 8, 9]), [0]);
  assert.deepEqual(await alarmed([7, 8]), [0]);
  assert.deepEqual(await alarmed([7, 8, 7, 9, 7]), [2, 4]);
});

test("when a member has no hash of a compaction, an older one is compared; compactions that were equal are not compared again", async () => {
  const own = [space(5, 20, 10), space(6, 30, 20), space(7, 40, 30)];
  const { check, alarms, asked } = setup(own, (n, revision) => {
    if (revision === 40 && n === 3) return errors.futureRevision;
    return own.find((one) => one.revision === revision)!;
  });
  await check.compactions();
  assert.deepEqual(asked, [40, 40, 30, 30]);
  await check.compactions();
  assert.deepEqual(asked.slice(4), [40, 40], "30 and older ones are already checked");
  assert.deepEqual(alarms, []);
});

test("the start is refused only for another hash at the same compaction", async () => {
  const refused = async (second: Peer): Promise<string | undefined> => {
    const { check } = setup([space(7)], (n) => (n === 2 ? second : space(7)));
    return check.initial();
  };
  assert.equal(await refused(space(8)), "1 found data inconsistency with peers");
  assert.equal(await refused(space(8, 50, 20)), undefined);
  assert.equal(await refused(errors.compacted), undefined);
  assert.equal(await refused(errors.timeout), undefined);
});

test("a check that the leader cannot finish raises no alarm", async () => {
  const { member, actions, alarms, lines } = setup([space(7)], () => space(8));
  const leaderless = { ...member, read: (waiter: ReadWaiter) => waiter.failed(errors.leaderChanged) };
  await new CorruptionCheck(leaderless, actions).periodic();
  assert.deepEqual(alarms, []);
  assert.ok(lines.includes("failed to check hash KV"));
});

test("the other members get enough time for a hash that takes minutes", async () => {
  const { member, actions, alarms } = setup([space(7)], (n) => space(n === 3 ? 8 : 7));
  const hashMillis = 120_000;
  let now = 0;
  const { peers } = member.network;
  const hashKv: typeof peers.hashKv = (urls, revision, timeout) =>
    timeout > hashMillis
      ? peers.hashKv(urls, revision, timeout)
      : Promise.reject(new EtcdFault(errors.timeout));
  const hashByRevision = (revision: number): Promise<PeerHash> => {
    now += hashMillis;
    return actions.hashByRevision(revision);
  };
  const clock = { ...member.clock, now: () => now };
  const network = { ...member.network, peers: { ...peers, hashKv } };
  await new CorruptionCheck({ ...member, clock, network }, { ...actions, hashByRevision }).periodic();
  assert.deepEqual(alarms, [3]);
});

test("a store of any size is hashed before it serves", async () => {
  const { member, actions } = setup([space(7)], () => space(8));
  const versions = () => Promise.resolve({ cairn: {} } as never);
  const network = { ...member.network, peers: { ...member.network.peers, versions } };
  const checkOf = (liveBytes: number) =>
    new CorruptionCheck({ ...member, network, store: { ...member.store, liveBytes } }, actions);
  assert.match((await checkOf(2e9).impliedInitial())!, /inconsistency/);
  assert.match((await checkOf(20e9).impliedInitial())!, /inconsistency/);
});

test("the others get time to read every value, even if this member's hash took no time", async (t) => {
  const { member, actions } = setup([space(7)], () => space(7));
  t.mock.method(member.clock, "now", () => 0);
  const { mock } = t.mock.method(member.network.peers, "hashKv");
  await new CorruptionCheck({ ...member, store: { ...member.store, liveBytes: 20e9 } }, actions).periodic();
  assert.ok(mock.calls[0]!.arguments[2] >= 120_000);
});

test("the others hash a large store one at a time", async (t) => {
  const { member, check } = setup([space(7)], () => space(7));
  let [now, hashing, most] = [0, 0, 0];
  t.mock.method(member.clock, "now", () => (now += 5000));
  t.mock.method(member.network.peers, "hashKv", async () => {
    most = Math.max(most, ++hashing);
    await Promise.resolve();
    hashing--;
    return hashOf(2, space(7));
  });
  assert.deepEqual([await check.initial(), most], [undefined, 1]);
});
