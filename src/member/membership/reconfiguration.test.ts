// Goal: a change that could break the quorum of started and connected members is rejected with etcd's error, and never
// proposed. Method: a fake member with given connections and progress, which records the proposed changes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type ClusterId, type MemberId, memberId } from "../../base/brand.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { type ClusterMember, type MemberChange, Membership } from "../../core/cluster/membership.ts";
import { silentLogger } from "../../ports/logger.ts";
import { LONE_NETWORK } from "../network/network.ts";
import type { PeerClient } from "../network/transport.ts";
import { Counters } from "../observe/counters.ts";
import { EtcdFault } from "../requests/fault.ts";
import type { ChangeWaiter } from "./member-change.ts";
import {
  type MemberTest,
  type ProbeResult,
  Reconfiguration,
  type ReconfigurationHost,
} from "./reconfiguration.ts";

const id = (n: number): MemberId => memberId(BigInt(n));

function member(n: number, change: Partial<ClusterMember> = {}): ClusterMember {
  const base = { id: id(n), peerUrls: [`http://10.0.0.${n}:2380`], isLearner: false, clientUrls: [] };
  return { ...base, name: `m${n}`, ...change };
}

type Setup = {
  readonly members: readonly ClusterMember[];
  /** Milliseconds since each member connected. */
  readonly connected?: Readonly<Record<number, number>>;
  /** raft's progress per member; undefined if this member is not the leader. */
  readonly matches?: Readonly<Record<number, number>>;
  /** The results of the write probe, if not "healthy". */
  readonly probed?: Readonly<Record<number, ProbeResult>>;
  readonly leader?: number;
  readonly strict?: boolean;
  readonly promote?: PeerClient["promote"];
};

const NOW = 100_000;

/** Member 1 of a cluster. Waiting advances the clock. */
function setup({ members, connected = {}, matches, probed = {}, leader = 1, strict = true, promote }: Setup) {
  const membership = new Membership(1n as ClusterId, id(1), 1);
  for (const each of members) membership.apply({ kind: "add", member: each });
  const proposed: string[] = [];
  let now = NOW;
  const host: ReconfigurationHost = {
    localId: id(1),
    options: { electionMillis: 1000, strictReconfigCheck: strict },
    membership,
    engine: {
      leader: id(leader),
      progress: () => new Map(Object.entries(matches ?? {}).map(([n, match]) => [id(Number(n)), { match }])),
    },
    network: {
      transport: {
        ...LONE_NETWORK.transport,
        activeSince: (peer) => {
          const since = connected[Number(peer)];
          return since === undefined ? undefined : NOW - since;
        },
      },
      peers: {
        ...LONE_NETWORK.peers,
        versions: async () => ({ server: "3.7.0", cluster: "3.7.0" }),
        promote: promote ?? LONE_NETWORK.peers.promote,
      },
    },
    counters: new Counters(),
    logger: silentLogger,
    clock: {
      now: () => now,
      wall: () => now,
      after: (delay, callback) => {
        now += delay;
        queueMicrotask(callback);
        return { cancel() {} };
      },
      endOfTurn: queueMicrotask,
      lastOfTurn: queueMicrotask,
      yield: async () => {},
    },
    stopped: false,
    whenCaughtUp: (waiter) => waiter.ready(),
  };
  const propose = (change: MemberChange, waiter: ChangeWaiter): void => {
    const refused = membership.validate(change);
    if (refused !== undefined) {
      waiter.failed(refused);
      return;
    }
    membership.apply(change);
    proposed.push(change.kind);
    waiter.changed();
  };
  const testMember: MemberTest = async (each) => probed[Number(each.id)] ?? "healthy";
  return { reconfiguration: new Reconfiguration(host, propose, { write: async () => testMember }), proposed };
}

type Outcome = EtcdError | number;

function ask(
  start: (waiter: {
    changed(members: readonly ClusterMember[]): void;
    failed(error: EtcdError): void;
  }) => void,
) {
  return new Promise<Outcome>((resolve) => {
    start({ changed: (members) => resolve(members.length), failed: resolve });
  });
}

const three = [member(1), member(2), member(3)];
const HEALTHY = { 2: 6000, 3: 6000 };

test("a voter is added only when enough members are started and connected", async () => {
  const add = (given: Setup, n = 9, isLearner = false): Promise<Outcome> =>
    ask((waiter) => setup(given).reconfiguration.add(member(n, { name: "", isLearner }), waiter));
  assert.equal(await add({ members: three, connected: HEALTHY }), 4);
  // Of four members, three must be connected, and the new one counts as not connected.
  assert.equal(await add({ members: three, connected: { 2: 6000, 3: 4999 } }), errors.unhealthy);
  assert.equal(await add({ members: three, connected: { 2: 6000 } }), errors.unhealthy);
  const unstarted = [member(1), member(2), member(3, { name: "" })];
  assert.equal(await add({ members: unstarted, connected: HEALTHY }), errors.memberNotEnoughStarted);
  assert.equal(await add({ members: unstarted, connected: HEALTHY }, 9, true), 4, "a learner has no vote");
  assert.equal(await add({ members: unstarted, connected: {}, strict: false }), 4);
  assert.equal(await add({ members: [member(1)] }), 2, "a single member may always grow");
  assert.equal(await add({ members: three, connected: HEALTHY }, 2), errors.memberExist);
});

test("a voter is added only if the voters that pass the probe are a quorum of the larger cluster", async () => {
  const add = (members: readonly ClusterMember[], probed: Record<number, ProbeResult>): Promise<Outcome> => {
    const { reconfiguration } = setup({ members, connected: { ...HEALTHY, 4: 6000, 5: 6000 }, probed });
    return ask((waiter) => reconfiguration.add(member(9, { name: "" }), waiter));
  };
  assert.equal(await add(three, { 3: "failed" }), errors.unhealthy);
  assert.equal(await add(three, { 3: "impaired" }), errors.unhealthy);
  const five = [...three, member(4), member(5)];
  assert.equal(await add(five, { 5: "failed" }), 6);
  assert.equal(await add(five, { 4: "failed", 5: "failed" }), errors.unhealthy);
});

test("a voter is removed while a quorum of started and connected members remains", async () => {
  const remove = (given: Setup, n: number): Promise<Outcome> =>
    ask((waiter) => setup(given).reconfiguration.remove(id(n), waiter));
  assert.equal(await remove({ members: three, connected: HEALTHY }, 3), 2);
  assert.equal(
    await remove({ members: three, connected: { 2: 6000 } }, 3),
    2,
    "a disconnected member may be removed",
  );
  assert.equal(await remove({ members: three, connected: { 2: 6000 } }, 2), errors.unhealthy);
  assert.equal(await remove({ members: three, connected: { 2: 6000, 3: 1000 } }, 2), errors.unhealthy);
  const unstarted = [member(1), member(2, { name: "" }), member(3, { name: "" })];
  assert.equal(await remove({ members: unstarted, connected: HEALTHY }, 1), errors.memberNotEnoughStarted);
  const learner = [member(1), member(2, { isLearner: true })];
  assert.equal(await remove({ members: learner }, 2), 1);
  assert.equal(await remove({ members: three, connected: HEALTHY }, 9), errors.memberNotFound);
});

test("only the removal of a broken member may rely on an impaired one", async () => {
  const remove = (probed: Record<number, ProbeResult>, strict = true): Promise<Outcome> =>
    ask((waiter) =>
      setup({ members: three, connected: HEALTHY, probed, strict }).reconfiguration.remove(id(3), waiter),
    );
  assert.equal(await remove({ 2: "impaired" }), errors.unhealthy);
  assert.equal(await remove({ 2: "impaired", 3: "failed" }), 2);
  assert.equal(await remove({ 2: "impaired", 3: "impaired" }), 2);
  assert.equal(await remove({ 2: "failed", 3: "impaired" }), errors.unhealthy);
  assert.equal(await remove({ 2: "failed" }, false), 2);
});

test("the last voter cannot be removed, even without strict checks", async () => {
  for (const strict of [true, false]) {
    const { reconfiguration } = setup({ members: [member(1)], strict });
    assert.equal(await ask((waiter) => reconfiguration.remove(id(1), waiter)), errors.memberNotEnoughStarted);
  }
});

test("a learner becomes a voter when it passes the probe, whatever it has acknowledged before", async () => {
  const members = [member(1), member(4, { isLearner: true })];
  const promote = (matches: Record<number, number>, n = 4): Promise<Outcome> =>
    ask((waiter) => setup({ members, matches }).reconfiguration.promote(id(n), waiter));
  assert.equal(await promote({ 1: 100, 4: 0 }), errors.learnerNotReady);
  assert.equal(await promote({ 1: 100, 4: 50 }), 2);
  for (const result of ["impaired", "failed"] as const) {
    const { reconfiguration } = setup({
      members,
      matches: { 1: 100, 4: 100 },
      probed: { 4: result },
      strict: false,
    });
    assert.equal(await ask((waiter) => reconfiguration.promote(id(4), waiter)), errors.learnerNotReady);
  }
  assert.equal(await promote({ 1: 100, 4: 90 }, 1), errors.memberNotLearner);
  assert.equal(await promote({ 1: 100, 4: 90 }, 7), errors.memberNotFound);
  const unstarted = [
    member(1),
    member(2, { name: "" }),
    member(3, { name: "" }),
    member(4, { isLearner: true }),
  ];
  const given = { members: unstarted, matches: { 1: 100, 4: 100 } };
  assert.equal(
    await ask((waiter) => setup(given).reconfiguration.promote(id(4), waiter)),
    errors.memberNotEnoughStarted,
  );
});

test("a follower forwards a promotion to the leader, retries when it is unreachable, and returns its decision", async () => {
  const members = [member(1), member(2), member(4, { isLearner: true })];
  const asked: (readonly string[])[] = [];
  const answers: (readonly ClusterMember[] | EtcdError)[] = [errors.timeout, members];
  const promote: PeerClient["promote"] = (peerUrls) => {
    asked.push(peerUrls);
    const answer = answers.shift()!;
    return "code" in answer ? Promise.reject(new EtcdFault(answer)) : Promise.resolve(answer);
  };
  const start = (): Promise<Outcome> =>
    ask((waiter) => setup({ members, leader: 2, promote }).reconfiguration.promote(id(4), waiter));
  assert.equal(await start(), 3);
  assert.deepEqual(asked, [["http://10.0.0.2:2380"], ["http://10.0.0.2:2380"]]);
  answers.push(errors.learnerNotReady);
  assert.equal(await start(), errors.learnerNotReady);
});

test("without a leader a promotion fails after the request timeout, not earlier", async () => {
  const members = [member(1), member(4, { isLearner: true })];
  const { reconfiguration } = setup({ members, leader: 0 });
  assert.equal(await ask((waiter) => reconfiguration.promote(id(4), waiter)), errors.noLeader);
});
