// Goal: advancing time expires what is due and nothing else. Method: whole clusters, through the public API.
import assert from "node:assert/strict";
import { test } from "node:test";
import { enableAuthentication, jwtFlag, ROOT } from "./testing/authentication.ts";
import { started } from "./testing/started.ts";

const HOUR = 3_600_000;

for (const members of [1, 3] as const) {
  test(`${members} members: a lease expires on time; sessions, calls and the leader stay`, async (t) => {
    const { cairn, client } = await started(t, { members });
    const session = await client.session({ ttlSeconds: 60 });
    const { id } = await client.lease.grant(3600);
    const before = await client.kv.put("leased", "1", { lease: id });
    await Promise.all([client.put("kept", "1", { lease: session.lease }), cairn.advance(HOUR - 1)]);
    assert.equal(await client.count(), 2);
    await cairn.advance(1);
    assert.equal(await client.get("leased"), undefined);
    const after = await client.kv.get("kept");
    assert.deepEqual(
      [after.count, session.alive, after.header?.raftTerm],
      [1, true, before.header?.raftTerm],
    );
  });
}

test("more leases expire than a leader revokes in one round", async (t) => {
  const { cairn, client } = await started(t);
  const put = async (i: number) => client.put(`${i}`, "", { lease: (await client.lease.grant(5)).id });
  await Promise.all(Array.from({ length: 600 }, (_, i) => put(i)));
  await cairn.advance(5000);
  assert.equal(await client.count(), 0);
});

test("a session survives an advance that begins with the leader's death", async (t) => {
  const { cairn, client } = await started(t, { members: 3 });
  const session = await client.session({ ttlSeconds: 30 });
  await (await cairn.leader()).kill();
  await cairn.advance(120_000);
  assert.ok(session.alive);
});

test("timers run in order, each at its time", async (t) => {
  const { cairn } = await started(t);
  for (const move of [cairn.simulate, cairn.advance]) {
    const from = cairn.clock.now();
    const seen: number[] = [];
    const timers = [7, 3000, 20, 3001].map((delay) =>
      cairn.clock.after(delay, () => seen.push(cairn.clock.now() - from)),
    );
    timers[0]!.cancel();
    await move(3000);
    assert.deepEqual(seen, [20, 3000]);
    await assert.rejects(move(-1), RangeError);
  }
});

test("flowing time continues after it was advanced", async (t) => {
  const { cairn } = await started(t, { time: "flowing" });
  await cairn.advance(HOUR);
  await new Promise<void>((resolve) => cairn.clock.after(2, resolve));
  assert.ok(cairn.clock.now() >= HOUR + 2);
});

test("periodic compaction follows simulated time", async (t) => {
  const { cairn, client } = await started(t, { flags: ["--auto-compaction-retention=1h"] });
  const { revision } = await client.put("a", "1");
  await client.put("a", "2");
  await cairn.advance(3 * HOUR);
  await assert.rejects(client.get("a", { revision }), /compacted/);
});

test("a JSON web token expires in simulated time, and the next one is valid", async (t) => {
  const { cairn, client } = await started(t, { flags: [jwtFlag(60)] });
  await enableAuthentication(client);
  const refusals: string[] = [];
  const root = cairn.client({ ...ROOT, onFailedAttempt: ({ error }) => refusals.push(error.message) });
  await root.put("a", "1");
  await cairn.advance(61_000);
  await Promise.all([root.put("a", "2"), cairn.simulate(100)]);
  assert.deepEqual(refusals, ["etcdserver: invalid auth token"]);
});
