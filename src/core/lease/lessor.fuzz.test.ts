// Goal: no lease ends before its TTL has passed since its grant or last renewal, whatever is granted, renewed,
// checkpointed, restored, promoted and spread meanwhile, and every abandoned lease ends. Method: generated histories of
// two lessors that apply one log and take turns as the primary, compared after each step with a table of deadlines.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type LeaseId, leaseId } from "../../base/brand.ts";
import type { SeededRandom } from "../../sim/random.ts";
import { forEachSeed } from "../../sim/testing/seeds.ts";
import { Lessor } from "./lessor.ts";

const TTL_MIN = 2;
const TTLS = [1, 3, 10, 60, 301, 900, 3600];
const PAUSES_MILLIS = [0, 1, 499, 1000, 2999, 3000, 20_000, 299_999, 300_000];
const ELECTION_MILLIS = 1000;
const RETRY_MILLIS = 3000;
/** From this many leases on, an election lets only SPREAD_PER_SECOND of them expire in each second. */
const CROWD = 1000;
const SPREAD_PER_SECOND = 750;

type Row = {
  readonly id: LeaseId;
  readonly ttl: number;
  /** What the client was promised: the time of the grant or of the last renewal, plus the TTL. */
  promised: number;
  /** The seconds that the next primary gives the lease. */
  rest: number;
  /** When the current primary ends the lease. */
  deadline: number;
  reportedAt: number;
  isExtended: boolean;
};

class History {
  readonly #random: SeededRandom;
  readonly #isCheckpointing: boolean;
  readonly #rows = new Map<LeaseId, Row>();
  #primary: Lessor;
  #follower: Lessor;
  #now = 0;
  #electedAt = Number.NEGATIVE_INFINITY;

  constructor(random: SeededRandom) {
    this.#random = random;
    this.#isCheckpointing = !random.once(3);
    this.#primary = new Lessor(TTL_MIN, this.#isCheckpointing);
    this.#follower = new Lessor(TTL_MIN, this.#isCheckpointing);
    this.#primary.promote(0, 0);
  }

  step(): void {
    const random = this.#random;
    const id = leaseId(BigInt(random.between(1, 8)));
    const millis = random.pick(PAUSES_MILLIS);
    random.pick([
      () => this.grant(id, random.pick(TTLS)),
      () => this.grant(id, random.pick(TTLS)),
      () => this.#renew(id),
      () => this.#prolong(id),
      () => this.#revoke(id),
      () => this.#pass(millis),
      () => this.#pass(Math.max(0, (this.#rows.get(id)?.deadline ?? 0) - this.#now - random.below(2))),
      () => this.#refuseRenewals(millis),
      () => this.#pause(millis),
      () => this.#installSnapshot(),
      () => this.elect(),
    ])();
    this.#check();
  }

  grant(id: LeaseId, wanted: number): void {
    this.#apply((lessor) => lessor.grant(id, wanted, this.#now));
    if (this.#rows.has(id)) return;
    const ttl = Math.max(wanted, TTL_MIN);
    const end = this.#now + ttl * 1000;
    const reportedAt = Number.NEGATIVE_INFINITY;
    this.#rows.set(id, { id, ttl, promised: end, rest: ttl, deadline: end, reportedAt, isExtended: false });
  }

  elect(): void {
    this.#primary.demote();
    if (!this.#random.once(4)) [this.#primary, this.#follower] = [this.#follower, this.#primary];
    this.#primary.promote(this.#now, ELECTION_MILLIS);
    this.#electedAt = this.#now;
    const rows = [...this.#rows.values()];
    const spreadMillis = rows.length < CROWD ? 0 : Math.floor(rows.length / SPREAD_PER_SECOND) * 1000;
    for (const row of rows) {
      const { expiry } = this.#primary.lookup(row.id)!;
      const delay = expiry - (this.#now + row.rest * 1000 + ELECTION_MILLIS);
      assert.ok(delay >= 0 && delay <= spreadMillis, `an election moves lease ${row.id} by ${delay} ms`);
      Object.assign(row, { deadline: expiry, reportedAt: Number.NEGATIVE_INFINITY, isExtended: false });
    }
    if (rows.length < CROWD) return;
    const ends = rows.map(({ deadline }) => deadline).sort((a, b) => a - b);
    assert.ok(ends.slice(SPREAD_PER_SECOND).every((end, i) => end >= ends[i]! + 1000));
  }

  #apply(entry: (lessor: Lessor) => unknown): void {
    entry(this.#primary);
    entry(this.#follower);
  }

  /** As a member does, clears the checkpoint through the log. That entry may be applied before the renewal or after. */
  #renew(id: LeaseId): void {
    const row = this.#rows.get(id);
    if (row === undefined || row.deadline <= this.#now) return;
    const clear = (): void => {
      if (row.rest < row.ttl) this.#apply((lessor) => lessor.checkpoint(id, 0, this.#now));
      row.rest = row.ttl;
    };
    if (this.#random.once(2)) clear();
    this.#primary.renew(this.#primary.lookup(id)!, this.#now);
    clear();
    row.promised = this.#now + row.ttl * 1000;
    // The previous leader may renew the lease for an election timeout. Only the time of the spreading is dropped.
    const covered = Math.min(row.deadline, this.#electedAt + ELECTION_MILLIS + row.ttl * 1000);
    row.deadline = Math.max(row.promised, covered);
    row.isExtended = false;
  }

  #prolong(id: LeaseId): void {
    const row = this.#rows.get(id);
    if (row === undefined || row.deadline <= this.#now) return;
    this.#primary.prolong(this.#primary.lookup(id)!, this.#now);
    this.#postpone(row, Number.POSITIVE_INFINITY);
  }

  #revoke(id: LeaseId): void {
    this.#apply((lessor) => lessor.revoke(id));
    this.#rows.delete(id);
  }

  /** Some checkpoints and revocations are proposed but never committed. */
  #pass(millis: number): void {
    this.#now += millis;
    const now = this.#now;
    const hasDue = this.#primary.hasDue(now);
    for (const { id, remainingTtl } of this.#primary.dueCheckpoints(now, Number.POSITIVE_INFINITY)) {
      const row = this.#rows.get(id)!;
      assert.ok(this.#isCheckpointing && hasDue);
      assert.equal(remainingTtl, Math.ceil((row.deadline - now) / 1000), `the checkpoint of lease ${id}`);
      if (this.#random.once(4)) continue;
      this.#apply((lessor) => lessor.checkpoint(id, remainingTtl, now));
      row.rest = remainingTtl;
    }
    const reported = new Set(this.#primary.expired(now, Number.POSITIVE_INFINITY));
    for (const row of this.#rows.values()) {
      const isOver = row.deadline <= now;
      assert.equal(this.#primary.isExpired(this.#primary.lookup(row.id)!, now), isOver);
      if (reported.delete(row.id)) {
        assert.ok(isOver && hasDue && now >= row.promised, `lease ${row.id} is reported early`);
        row.reportedAt = now;
        if (!this.#random.once(4)) this.#revoke(row.id);
      } else assert.ok(!isOver || now < row.reportedAt + RETRY_MILLIS, `lease ${row.id} is not reported`);
    }
    assert.deepEqual([...reported, ...this.#follower.expired(now, 1)], []);
  }

  #refuseRenewals(millis: number): void {
    const since = this.#now;
    this.#now += millis;
    this.#primary.extend(millis, this.#now);
    for (const row of this.#rows.values()) if (row.deadline > since) this.#postpone(row, millis);
  }

  #pause(millis: number): void {
    const since = this.#now;
    this.#now += millis;
    this.#primary.extendOnce(millis, this.#now, since);
    for (const row of this.#rows.values()) {
      const hasHalfLeft = row.deadline - this.#now > (row.ttl * 1000) / 2;
      if (row.isExtended || hasHalfLeft || row.deadline <= since) continue;
      row.isExtended = true;
      this.#postpone(row, millis);
    }
  }

  /** A lease never loses time, and never gets more than a renewal would give it. */
  #postpone(row: Row, millis: number): void {
    const gain = Math.min(millis, this.#now + row.ttl * 1000 - row.deadline);
    if (gain > 0) row.deadline += gain;
  }

  #installSnapshot(): void {
    const received = new Lessor(TTL_MIN, this.#isCheckpointing);
    for (const { id, ttl, remainingTtl } of this.#primary.leases())
      received.restore(id, ttl, remainingTtl, this.#now);
    this.#follower.replaceBy(received);
  }

  #check(): void {
    assert.deepEqual([this.#primary.size, this.#follower.size], [this.#rows.size, this.#rows.size]);
    for (const { id, promised, deadline } of this.#rows.values()) {
      const { expiry } = this.#primary.lookup(id)!;
      if (expiry < promised) assert.fail(`lease ${id} ends ${promised - expiry} ms before its TTL`);
      if (expiry !== deadline) assert.fail(`lease ${id} ends at ${expiry} instead of ${deadline}`);
      assert.equal(this.#follower.lookup(id)!.expiry, Number.POSITIVE_INFINITY);
    }
  }
}

test("no lease ends before its TTL, and every abandoned lease ends", async () => {
  await forEachSeed({ short: 60, long: 2000 }, (random) => {
    const history = new History(random);
    for (let step = 0; step < 150; step++) history.step();
  });
});

test("spreading the expiries of a crowd of leases shortens none", async () => {
  await forEachSeed({ short: 3, long: 100 }, (random) => {
    const history = new History(random);
    const common = random.pick(TTLS);
    const count = random.between(CROWD, 2 * CROWD);
    for (let id = 1; id <= count; id++)
      history.grant(leaseId(BigInt(id)), random.once(20) ? random.pick(TTLS) : common);
    history.elect();
    for (let step = 0; step < 15; step++) history.step();
  });
});

test("a checkpoint of an earlier lease with the same id does not shorten a new lease", () => {
  const id = leaseId(1n);
  const lessor = new Lessor(TTL_MIN);
  lessor.grant(id, 600, 7999);
  lessor.checkpoint(id, 5, 8000);
  lessor.promote(9000, ELECTION_MILLIS);
  assert.equal(lessor.lookup(id)!.expiry, 608_000);
});

test("a lease still expires after thousands of revoked ones have been dropped from the heap", () => {
  const lessor = new Lessor(TTL_MIN);
  lessor.promote(0, 0);
  lessor.grant(leaseId(1n), 10, 0);
  for (let i = 0; i < 3000; i++) {
    lessor.grant(leaseId(2n), 3600, 0);
    lessor.revoke(leaseId(2n));
  }
  assert.deepEqual([lessor.expired(9999, 5), lessor.expired(10_000, 5)], [[], [1n]]);
});
