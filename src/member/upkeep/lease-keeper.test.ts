// Goal: no lease ends before the time that its client was promised, under this leader or the next, and every abandoned one
// ends. Method: a real lessor, random renewals and transfers, and a log whose entries and proofs of leadership complete
// late. Each proposal and each response is checked when it is made.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { LeaseId } from "../../base/brand.ts";
import { errors } from "../../base/errors.ts";
import { Lessor } from "../../core/lease/lessor.ts";
import { fuzzRuns } from "../../node/testing/fuzz-runs.ts";
import { silentLogger } from "../../ports/logger.ts";
import { ETCD_RULES } from "../../sim/etcd-member.ts";
import { SIM_MEMBER_OPTIONS } from "../../sim/machine.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import { SeededRandom } from "../../sim/random.ts";
import { decodeLeaseCheckpointRequest, decodeLeaseRevokeRequest } from "../../wire/generated/etcdserverpb.ts";
import { RENEW_ALONE } from "../network/transport.ts";
import { Counters } from "../observe/counters.ts";
import type { MemberOptions } from "../options.ts";
import type { Replica } from "../replica.ts";
import type { ReadWaiter } from "../requests/applied-waits.ts";
import type { Waiter } from "../requests/proposals.ts";
import { RequestField } from "../requests/request.ts";
import { seed } from "../testing/snapshots.ts";
import { LeaseKeeper } from "./lease-keeper.ts";

const { electionMillis, heartbeatMillis } = SIM_MEMBER_OPTIONS;
const LEASE = 1n as LeaseId;

type Promised = {
  readonly ttl: number;
  /** The lease must live until then, because of a renewal that has arrived in time. */
  until: number;
  isRevoked: boolean;
  /** The checkpoint that a next leader may find: the applied one first, and then those in the log. */
  readonly checkpoints: number[];
};

/** A leader's lease keeper. What it proposes or waits for completes in order, when the test calls `complete`. */
class Leader {
  readonly clock = new ManualClock();
  readonly lessor: Lessor;
  readonly keeper: LeaseKeeper;
  readonly engine = { isLeader: true, isActive: true, canReadNow: false };
  readonly promised = new Map<bigint, Promised>();
  readonly pending: (() => void)[] = [];
  readonly responses: (number | string)[][] = [];
  /** The start of the newest round trip that has confirmed the leadership. */
  #provedAt = -1;

  constructor(settings: Partial<MemberOptions> = {}) {
    const { clock, engine, pending } = this;
    this.lessor = new Lessor(1, settings.leaseCheckpoint);
    const replica = {
      clock,
      engine,
      lessor: this.lessor,
      options: { ...SIM_MEMBER_OPTIONS, ...settings },
      logger: silentLogger,
      counters: new Counters(),
      proposer: {
        propose: (field: RequestField, body: Uint8Array, waiter: Waiter, by?: string) =>
          this.#propose(field, body, by, waiter),
        proposeUnconfirmed: (field: RequestField, body: Uint8Array, by?: string) =>
          this.#propose(field, body, by),
      },
      whenCaughtUp: (waiter: ReadWaiter) =>
        pending.length > 0 ? pending.push(waiter.ready) : waiter.ready(),
      read: (waiter: ReadWaiter) => this.#prove(waiter),
    };
    const input = { inputWaitsSince: Number.POSITIVE_INFINITY };
    this.keeper = new LeaseKeeper(replica as unknown as Replica, input, undefined);
    this.keeper.promote();
  }

  grant(id: LeaseId, ttl: number): void {
    this.lessor.grant(id, ttl, this.clock.time);
    this.promised.set(id, { ttl, until: this.clock.time + ttl * 1000, isRevoked: false, checkpoints: [0] });
  }

  /** Returns the list to which the response is added. */
  renew(id: LeaseId): (number | string)[] {
    const { clock, engine, lessor } = this;
    const [arrived, lease, response] = [clock.time, this.promised.get(id), [] as (number | string)[]];
    const needsProof = !engine.canReadNow && (!engine.isActive || lessor.lookup(id) === undefined);
    const isInTime = lease !== undefined && arrived < lease.until;
    if (isInTime) lease.until = Math.max(lease.until, arrived + lease.ttl * 1000);
    this.responses.push(response);
    this.keeper.renew(id, {
      renewed: (ttl) => {
        response.push(ttl);
        assert.ok(!needsProof || this.#provedAt >= arrived, "the leadership is confirmed");
        if (ttl === 0) return assert.equal(lessor.lookup(id), undefined);
        assert.ok(engine.isLeader && lease !== undefined && !lease.isRevoked, "no revocation is proposed");
        assert.deepEqual([ttl, Math.max(...lease.checkpoints)], [lease.ttl, 0]);
        lease.until = clock.time + ttl * 1000;
      },
      notPrimary: () => response.push("not primary"),
      failed: ({ message }) => response.push(message),
    });
    return response;
  }

  pass(millis: number): void {
    for (let left = millis; left > 0; left -= heartbeatMillis) {
      this.clock.time += heartbeatMillis;
      this.keeper.tick();
    }
  }

  complete(count = Number.POSITIVE_INFINITY): void {
    for (let n = 0; n < count && this.pending.length > 0; n++) this.pending.shift()!();
  }

  stepDown(): void {
    this.engine.isLeader = false;
    this.keeper.demote();
  }

  #prove(waiter: ReadWaiter): void {
    const began = this.clock.time;
    this.pending.push(() => {
      if (!this.engine.isLeader) return waiter.failed(errors.leaderChanged);
      this.#provedAt = began;
      waiter.ready();
    });
  }

  #propose(field: RequestField, body: Uint8Array, by: string | undefined, waiter?: Waiter): void {
    const effects =
      field === RequestField.LeaseRevoke
        ? [this.#revocation(decodeLeaseRevokeRequest(body).id as LeaseId, by)]
        : decodeLeaseCheckpointRequest(body).checkpoints.map(({ id, remainingTtl }) =>
            this.#checkpoint(id as LeaseId, remainingTtl, by),
          );
    this.pending.push(() => {
      for (const apply of effects) apply();
      waiter?.applied({ id: 0n, op: "", response: undefined, error: undefined });
    });
  }

  #revocation(id: LeaseId, by: string | undefined): () => void {
    const lease = this.promised.get(id)!;
    const provedAt = this.engine.canReadNow ? this.clock.time : this.#provedAt;
    assert.ok(lease.until <= provedAt, "the leadership is confirmed after the end of the lease");
    assert.equal(by, "leader");
    lease.isRevoked = true;
    return () => {
      this.lessor.revoke(id);
      this.keeper.revoked(id);
    };
  }

  #checkpoint(id: LeaseId, seconds: number, by: string | undefined): () => void {
    const { until, checkpoints } = this.promised.get(id)!;
    if (seconds > 0) {
      const left = until - this.clock.time;
      assert.ok(seconds * 1000 + electionMillis >= left, "the next leader keeps the promise");
      assert.equal(by, "leader");
    }
    checkpoints.push(seconds);
    return () => {
      checkpoints.shift();
      this.lessor.checkpoint(id, seconds, this.clock.time);
    };
  }
}

test("a lease lives as long as promised, an abandoned one ends, and each renewal gets one response", () => {
  const seen = new Set<number | string>();
  for (let run = 0; run < fuzzRuns({ short: 150, long: 5000 }); run++) {
    const random = new SeededRandom(seed + run);
    const leader = new Leader({ fastLeaseKeepAlive: random.once(2) });
    for (const id of [1n, 2n]) leader.grant(id as LeaseId, random.pick([2, 5]));
    const renew = () => leader.renew(BigInt(random.between(1, 3)) as LeaseId);
    const actions = [
      renew,
      renew,
      () => leader.pass(random.pick([100, 500, 1000])),
      () => leader.complete(random.between(1, 3)),
      () => leader.keeper.proposeWhatIsDue(),
      () => leader.keeper.beforeTransfer(),
      () => Object.assign(leader.engine, { isActive: random.once(2), canReadNow: random.once(4) }),
    ];
    for (let step = 0; step < 60; step++) random.pick(actions)();
    if (random.once(3)) {
      leader.stepDown();
      renew();
    } else {
      leader.complete();
      leader.pass(5000);
      leader.keeper.proposeWhatIsDue();
      leader.complete();
      assert.equal(leader.lessor.size, 0, `seed ${seed + run}`);
    }
    // After a change of leader, the log may never continue.
    assert.ok(leader.responses.every(({ length }) => length === 1));
    leader.complete();
    assert.ok(leader.responses.every(({ length }) => length === 1));
    for (const [response] of leader.responses) seen.add(response!);
  }
  if (fuzzRuns({ short: 150, long: 5000 }) > 100) assert.deepEqual(seen, new Set([0, 2, 5, "not primary"]));
});

test("without fast keepalives, a renewal waits for a revocation that is already committed", () => {
  const leader = new Leader({ fastLeaseKeepAlive: false });
  leader.grant(LEASE, 5);
  leader.pending.push(() => leader.lessor.revoke(LEASE));
  const response = leader.renew(LEASE);
  leader.complete();
  assert.deepEqual(response, [0]);
});

test("a batch waits neither for a revocation nor for a stalled log, and fails as a whole on a follower", async () => {
  const leader = new Leader();
  const [live, expired, unknown] = [1n, 2n, 3n] as [LeaseId, LeaseId, LeaseId];
  leader.grant(live, 60);
  leader.grant(expired, 2);
  leader.pass(3000);
  assert.deepEqual(await leader.keeper.renewedAll([expired, live]), [RENEW_ALONE, 60]);
  const proved = leader.keeper.renewedAll([unknown, live]);
  leader.complete();
  assert.deepEqual(await proved, [0, 60]);
  const stalled = leader.keeper.renewedAll([unknown, live]);
  leader.clock.advance(electionMillis / 2);
  assert.deepEqual(await stalled, [RENEW_ALONE, 60]);
  leader.stepDown();
  await assert.rejects(leader.keeper.renewedAll([expired, live]), { etcdError: errors.notPrimary });
});

test("a revocation looks only at the renewals that wait for it", (t) => {
  const leader = new Leader();
  const ids = Array.from({ length: 400 }, (_, at) => BigInt(at + 1) as LeaseId);
  for (const id of ids) leader.grant(id, 2);
  leader.pass(3000);
  const responses = ids.map((id) => leader.renew(id));
  leader.keeper.proposeWhatIsDue();
  const lookup = t.mock.method(leader.lessor, "lookup");
  leader.complete();
  assert.deepEqual(responses.flat(), Array(ids.length).fill(0));
  assert.ok(lookup.mock.callCount() <= 3 * ids.length);
});

test("a new leader gives each lease its TTL and an election timeout", () => {
  const leader = new Leader();
  leader.grant(LEASE, 5);
  leader.stepDown();
  leader.pass(3000);
  leader.keeper.promote();
  assert.equal(leader.lessor.lookup(LEASE)!.expiry, 8000 + electionMillis);
});

test("a renewal that has waited in a socket during a stall still counts, and no lease expires meanwhile", () => {
  const leader = new Leader();
  leader.grant(LEASE, 2);
  leader.clock.time += 3000;
  leader.keeper.proposeWhatIsDue();
  leader.complete();
  assert.deepEqual(leader.renew(LEASE), [2]);
});

test("the checkpoints of a transfer cover any number of leases, and the next leader removes them", () => {
  const leader = new Leader();
  for (let id = 1n; id <= 1001n; id++) leader.grant(id as LeaseId, 60);
  const remainders = () => new Set(leader.lessor.unsortedLeases().map(({ remainingTtl }) => remainingTtl));
  leader.pass(10_000);
  leader.keeper.beforeTransfer();
  leader.complete();
  leader.keeper.proposeWhatIsDue();
  leader.complete();
  assert.deepEqual(remainders(), new Set([49]));
  leader.keeper.promote();
  leader.keeper.proposeWhatIsDue();
  leader.complete();
  assert.deepEqual(remainders(), new Set([0]));
});

test("a periodic checkpoint stays in the log until the lease is renewed", () => {
  const leader = new Leader({ leaseCheckpoint: true });
  leader.grant(LEASE, 400);
  leader.pass(300_000);
  for (let round = 0; round < 2; round++) {
    leader.keeper.proposeWhatIsDue();
    leader.complete();
    assert.equal(leader.lessor.lookup(LEASE)!.remainingTtl, 100);
    leader.keeper.promote();
  }
  const response = leader.renew(LEASE);
  leader.complete();
  assert.deepEqual(response, [400]);
});

for (const meanwhile of ["nothing", "a grant", "a new leader"] as const)
  test(`a lease is reported as missing only after a proof of leadership, during which ${meanwhile} happens`, () => {
    const leader = new Leader();
    const outcomes: unknown[] = [];
    leader.keeper.timeToLiveHere(LEASE, false, {
      found: ({ ttl }) => outcomes.push(ttl),
      failed: (error) => outcomes.push(error),
    });
    assert.deepEqual(outcomes, []);
    if (meanwhile === "a grant") leader.grant(LEASE, 5);
    if (meanwhile === "a new leader") leader.keeper.demote();
    leader.complete();
    assert.deepEqual(outcomes, [meanwhile === "nothing" ? -1 : errors.leaderChanged]);
  });

for (const isEtcd of [false, true])
  test(`a new leader's renewal ${isEtcd ? "drops, as in etcd," : "keeps"} the time that covers its predecessor's`, () => {
    const leader = new Leader(isEtcd ? { rules: ETCD_RULES } : {});
    const granted = 2n as LeaseId;
    const renewed = (id: LeaseId): number => {
      assert.deepEqual(leader.renew(id), [5]);
      return leader.lessor.lookup(id)!.expiry - leader.clock.time;
    };
    leader.grant(LEASE, 5);
    leader.keeper.promote();
    leader.grant(granted, 5);
    leader.pass(heartbeatMillis);
    assert.equal(renewed(LEASE), 5000 + (isEtcd ? 0 : electionMillis - heartbeatMillis));
    assert.equal(renewed(granted), 5000, "the predecessor does not know this lease");
    leader.pass(electionMillis);
    assert.equal(renewed(LEASE), 5000);
  });
