// Goal: one command at a time holds the cluster's lock, and no failure of the lock prevents a repair. Method: a lease
// service in memory, in virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type EtcdError, errors } from "../../../base/errors.ts";
import { sleep, systemClock } from "../../../client/clock.ts";
import type { ServiceClient } from "../../../client/services/service-client.ts";
import type { Network } from "../cluster/ask.ts";
import { TURN_LEASE } from "../cluster/turn-lease.ts";
import { rpcError } from "../testing/history.ts";
import { useVirtualTime } from "../testing/virtual-time.ts";
import { peer } from "./testing/surveys.ts";
import { Turn } from "./turn.ts";

const PEERS = ["a", "b", "c"].map((name) => peer(name, "serving"));

class Leases {
  expires = 0;
  failure: EtcdError | undefined;
  /** While this is set, no renewal arrives. */
  isHolderDead = false;
  revocations = 0;
  readonly names = new Set<bigint>();
  readonly lines: string[] = [];

  turnOf(at: number): Turn {
    const client = { close() {}, lease: this } as unknown as ServiceClient;
    const network = { connect: () => client } as unknown as Network;
    const access = { options: {}, peerTls: undefined, timeoutMillis: 1000, network };
    const local = { ...PEERS[at]!, dataDirectory: "" };
    return new Turn({ local, endpoints: [] }, access, (line) => this.lines.push(line), "restart");
  }

  async grant(seconds: number, { id }: { id: bigint }): Promise<object> {
    if (id !== TURN_LEASE) return this.names.add(id);
    if (this.failure !== undefined) throw rpcError(this.failure);
    if (systemClock.now() < this.expires) throw rpcError(errors.leaseExist);
    this.expires = systemClock.now() + seconds * 1000;
    return {};
  }

  async timeToLive(id: bigint): Promise<object> {
    if (id !== TURN_LEASE) return { ttl: this.names.has(id) ? 1 : -1 };
    if (this.failure !== undefined) throw rpcError(this.failure);
    return { ttl: systemClock.now() < this.expires ? 1 : -1 };
  }

  async *keepAlive(id: bigint, { signal }: { signal: AbortSignal }): AsyncGenerator<object> {
    while (id === TURN_LEASE && !signal.aborted && !this.isHolderDead) {
      this.expires = systemClock.now() + 20_000;
      yield { expires: this.expires };
      await sleep(7000);
    }
  }

  async revoke(id: bigint): Promise<void> {
    if (this.names.delete(id)) return;
    this.expires = 0;
    this.revocations++;
  }
}

test("commands that begin together hold the lock one after the other, also across an election", async (t) => {
  useVirtualTime(t);
  const leases = new Leases();
  const events: string[] = [];
  const command = async (at: number): Promise<void> => {
    const turn = leases.turnOf(at);
    assert.equal(await turn.take(PEERS), true);
    assert.equal(await turn.take(PEERS), false);
    events.push("stop");
    await sleep(1000);
    leases.failure = errors.noLeader;
    await sleep(5000);
    leases.failure = undefined;
    await sleep(40_000);
    turn.requireHeld();
    events.push("start");
    await turn.release();
  };
  await Promise.all([0, 1, 2].map(command));
  assert.equal(events.join(), "stop,start,stop,start,stop,start");
  assert.match(leases.lines.join("\n"), /Waiting \(\d+ s\): "cairn member restart" on a/);
});

test("the lock of a holder that has stalled goes to the next, and the first neither acts nor revokes it", async (t) => {
  useVirtualTime(t);
  const leases = new Leases();
  const [first, second] = [leases.turnOf(0), leases.turnOf(1)];
  leases.isHolderDead = true;
  await first.take(PEERS);
  await second.take(PEERS);
  assert.ok(systemClock.now() >= 20_000);
  assert.throws(() => first.requireHeld(), /has expired/);
  await first.release();
  assert.equal(leases.revocations, 0);
});

test("a command goes on without the lock if none can be had, and at a full quota each member at another time", async (t) => {
  useVirtualTime(t);
  const leases = new Leases();
  assert.equal(await leases.turnOf(0).take(["a", "b"].map((name) => peer(name, "waiting"))), false);
  const secondsOf = async (at: number): Promise<number> => {
    const [turn, began] = [leases.turnOf(at), systemClock.now()];
    while (await turn.take(PEERS));
    turn.requireHeld();
    return Math.round((systemClock.now() - began) / 1000);
  };
  for (const failure of [errors.timeout, errors.corrupt]) {
    leases.failure = failure;
    assert.equal(await secondsOf(2), 0);
  }
  leases.failure = errors.noSpace;
  assert.deepEqual(await Promise.all([0, 1, 2].map(secondsOf)), [0, 10, 20]);
  assert.match(leases.lines[0]!, /lock cannot be taken/);
});

test("a command that waits names the holder", async (t) => {
  useVirtualTime(t);
  const leases = new Leases();
  const [holder, waiter] = [leases.turnOf(1), leases.turnOf(0)];
  await holder.take(PEERS);
  await Promise.all([waiter.take(PEERS), sleep(1000).then(() => holder.release())]);
  await waiter.release();
  assert.match(leases.lines[0]!, /^Waiting, because "cairn member restart" on b is/);
  assert.equal(leases.names.size, 0);
});
