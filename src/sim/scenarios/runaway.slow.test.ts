// Goal: a prefix that fills the quota can only be cleaned up, while the others go on, and an operator's quota stops one
// prefix without an alarm. Method: three real members in simulated time, with the examples of docs/space.md.
import assert from "node:assert/strict";
import { test } from "node:test";
import { memoryQuotaUsed } from "../../core/apply/memory-quota.ts";
import { databaseBytes } from "../../core/apply/quota.ts";
import type { MemberOptions } from "../../member/options.ts";
import {
  encodeCompactionRequest,
  encodeDeleteRangeRequest,
  encodeLeaseGrantRequest,
  encodePutRequest,
  encodeTxnRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { wrongPrefixSizes } from "../check/prefix-sizes.ts";
import { deleteRequest, op, putRequest } from "../client.ts";
import type { Machine } from "../machine.ts";
import { type Cluster, others, started } from "../testing/cluster.ts";

const QUOTA_BYTES = 400_000;
const [REPORTS, EVENTS, PODS, SECRETS] = [
  "/registry/example.com/reports/",
  "/registry/events/",
  "/registry/pods/",
  "/registry/secrets/",
];
const NODE_LEASE = "/registry/leases/kube-node-lease/node";
const OBJECT = "x".repeat(1000);
/** Objects with a deletion timestamp, in JSON and in protobuf. */
const TERMINATING = [
  '{"metadata":{"deletionTimestamp":"2027-01-02T00:00:00Z"}}',
  "k8s\0\x12\x06\x0a\x04\x4a\x02\x08\x01",
];

/** Sends its requests to each member in turn. */
class Client {
  readonly cluster: Cluster;
  #calls = 0;

  constructor(cluster: Cluster) {
    this.cluster = cluster;
  }

  /** Returns false if there is no space. */
  async call(method: string, request: Uint8Array): Promise<boolean> {
    const running = this.cluster.machines.filter(({ up }) => up);
    const error = await this.cluster.errorOf(running[this.#calls++ % running.length]!, method, request);
    if (error !== undefined) assert.equal(error.message, "etcdserver: mvcc: database space exceeded");
    // Each member decides by what it has applied.
    await this.cluster.pass(10);
    return error === undefined;
  }

  put(key: string, value = OBJECT): Promise<boolean> {
    return this.call("KV/Put", encodePutRequest(putRequest(key, value)));
  }

  txn(keys: readonly string[], value = ""): Promise<boolean> {
    const success = keys.map((key) => op.put(putRequest(key, value)));
    return this.call("KV/Txn", encodeTxnRequest({ compare: [], success, failure: [] }));
  }

  /** Writes until it is refused, and returns the number of writes. */
  async fill(keyOf: (n: number) => string, value = OBJECT): Promise<number> {
    let count = 0;
    while (await this.put(keyOf(count), value)) assert.ok(++count < 5000, "it is never refused");
    return count;
  }

  /** Asks every member. */
  async expect(isAccepted: boolean, keyOf: (n: number) => string, value = "small"): Promise<void> {
    for (let n = 0; n < 3; n++) assert.equal(await this.put(keyOf(n), value), isAccepted, keyOf(n));
  }

  async compact(): Promise<void> {
    assert.ok(await this.put("compact_rev_key", "1"));
    const revision = (await this.cluster.leader()).member.replica.store.currentRevision;
    await this.call("KV/Compact", encodeCompactionRequest({ revision, physical: true }));
    await this.cluster.pass(1000);
  }

  async remove(prefix: string): Promise<void> {
    assert.ok(
      await this.call("KV/DeleteRange", encodeDeleteRangeRequest(deleteRequest(prefix, `${prefix}\x7f`))),
    );
    await this.compact();
  }

  get alarms(): number {
    return this.cluster.machines[0]!.member.replica.applyContext.alarms.get(0).length;
  }
}

const below = (prefix: string) => (n: number) => `${prefix}${n}`;

/** At the end of each scenario, the node still renews its lease, and all members agree. */
function scenario(
  title: string,
  body: (client: Client, cluster: Cluster) => Promise<void>,
  options: Partial<MemberOptions> = {},
  members = 3,
): void {
  test(title, async () => {
    const cluster = await started(members, { quotaBytes: QUOTA_BYTES, ...options });
    const client = new Client(cluster);
    await client.put(NODE_LEASE, "small");
    await body(client, cluster);
    await client.expect(true, () => NODE_LEASE);
    assert.equal(new Set(await cluster.hashes()).size, 1);
    for (const {
      member: { replica },
    } of cluster.machines) {
      assert.ok(databaseBytes(replica) <= 1.15 * replica.options.quotaBytes);
      assert.deepEqual(wrongPrefixSizes(replica.store), []);
    }
  });
}

for (const members of [1, 5])
  scenario(
    `a pile of objects stops only itself, until it is deleted, twice on ${members} members`,
    async (client) => {
      for (const round of ["a", "b"]) {
        await client.fill(below(REPORTS));
        await client.expect(false, below(`${REPORTS}new`));
        await client.expect(true, below(PODS + round));
        await client.expect(true, below("/registry/example.com/others/"));
        await client.remove(REPORTS);
        assert.equal(client.alarms, 0);
      }
    },
    {},
    members,
  );

scenario("a history stops early in the reserve, and its objects can still be cleaned up", async (client) => {
  await client.fill((n) => `${REPORTS}${n % 20}`);
  await client.expect(false, below(REPORTS), `${OBJECT}x`);
  await client.expect(true, below(PODS));
  await client.expect(true, below(REPORTS), OBJECT.slice(20));
  assert.ok(await client.put(`${REPORTS}5`, `k8s:enc:${OBJECT}`));
  // Updates that only look like a clean-up come to an end too.
  for (let length = 999; await client.put(`${REPORTS}6`, OBJECT.slice(0, length)); length--);
  await client.expect(true, below(`${PODS}later`));
  for (const value of TERMINATING) assert.ok(await client.put(`${REPORTS}8`, value));
});

scenario(
  "the deletion of tiny objects stops neither the other prefixes nor the compaction",
  async (client) => {
    for (let n = 0; await client.txn(Array.from({ length: 50 }, (_, at) => `${EVENTS}${n}.${at}`)); n++);
    const all = encodeDeleteRangeRequest(deleteRequest(EVENTS, `${EVENTS}\x7f`));
    assert.ok(await client.call("KV/DeleteRange", all));
    await client.cluster.pass(200);
    await client.expect(true, below(PODS));
    await client.expect(true, () => NODE_LEASE);
    await client.compact();
    await client.expect(true, below(EVENTS));
  },
);

scenario("new keys in the reserve do not lower the size of the largest update", async (client) => {
  const large = OBJECT.repeat(2);
  await client.fill(below(REPORTS), large);
  for (const prefix of [EVENTS, PODS]) await client.fill(below(prefix));
  assert.ok(await client.put(`${REPORTS}0`, TERMINATING[0] + large));
});

scenario("concurrent transactions that write nothing raise no alarm", async (client, cluster) => {
  const success = [op.put(putRequest(`${PODS}a`, OBJECT.repeat(20)))];
  const compare = {
    key: Buffer.from("a"),
    rangeEnd: new Uint8Array(0),
    target: 0,
    result: 1,
    targetUnion: undefined,
  };
  const txn = encodeTxnRequest({ compare: [compare], success, failure: [] });
  const calls = Array.from(
    { length: 60 },
    () => cluster.machines[0]!.call("/etcdserverpb.KV/Txn", txn, () => {})!,
  );
  await cluster.until("all responses", () => calls.every(({ done }) => done));
  assert.deepEqual(
    calls.flatMap(({ error }) => error ?? []),
    [],
  );
  assert.equal(client.alarms, 0);
});

scenario("two culprits are both stopped", async (client) => {
  await client.fill((n) => `${n % 2 === 0 ? REPORTS : EVENTS}${n}`);
  for (const prefix of [REPORTS, EVENTS]) await client.expect(false, below(`${prefix}new`));
  await client.expect(true, below(PODS));
});

scenario(
  "a store with a single prefix creates no key, and has 2 % of its quota for updates",
  async (client) => {
    await client.fill(below("jobs/"));
    await client.expect(false, below("jobs/new"));
    const share = ((await client.fill(() => "jobs/0", "small")) * 55) / QUOTA_BYTES;
    assert.ok(share > 0.017 && share <= 0.022, `${share}`);
  },
  {},
  1,
);

scenario(
  "a flood of lease grants leaves a part of the reserve for pods",
  async (client) => {
    await client.fill(below(REPORTS));
    const grant = encodeLeaseGrantRequest({ id: 0n, ttl: 3600 });
    for (let n = 0; await client.call("Lease/LeaseGrant", grant); n++)
      assert.ok(n < 5000, "it is never refused");
    await client.expect(true, below(PODS), OBJECT);
  },
  {},
  1,
);

scenario("a flood of prefixes beside a culprit leaves a part of the reserve for updates", async (client) => {
  await client.fill(below(REPORTS));
  assert.ok((await client.fill((n) => `flood-${n}/a`, "")) > 100);
  for (let n = 0; n < 50; n++) assert.ok(await client.put(n % 2 ? NODE_LEASE : "flood-0/a", "small"));
});

scenario("a transaction is refused as a whole if any of its puts is", async (client) => {
  await client.fill(below(REPORTS));
  assert.equal(await client.txn([`${PODS}a`, `${REPORTS}new`]), false);
  assert.equal(await client.txn([`${PODS}a`, `${SECRETS}a`, `${REPORTS}0`]), true);
});

scenario(
  "tiny objects that fill the memory quota stop only themselves",
  async (client, { machines }) => {
    // These have most of the bytes, but hardly any memory.
    for (let n = 0; n < 30; n++) await client.put(`${PODS}large-${n}`, OBJECT.repeat(1000));
    const batch = (n: number) => Array.from({ length: 128 }, (_, at) => `${EVENTS}${n}.${at}`.padEnd(100));
    for (let n = 0; await client.txn(batch(n)); n++);
    assert.ok(memoryQuotaUsed(machines[0]!.member.replica) >= 1);
    await client.expect(false, below(`${EVENTS}new`));
    await client.expect(true, below(PODS));
  },
  { quotaBytes: 2 ** 30, memory: { limitBytes: 2 ** 27, heapLimitBytes: 2 ** 30 } },
  1,
);

scenario(
  "a member knows the culprit after a restart, and after a snapshot",
  async (client, cluster) => {
    const leader = await cluster.leader();
    const [stopped, behind] = others(cluster, leader) as [Machine, Machine];
    behind.kill();
    await client.fill(below(REPORTS));
    await cluster.finish("a stop", stopped.stop());
    await cluster.finish("a checkpoint", leader.member.housekeeping.reclaimNow());
    await cluster.start();
    await cluster.hashes();
    assert.ok(cluster.lines.some((line) => /applied snapshot/.test(line)));
    await client.expect(false, below(`${REPORTS}new`), OBJECT);
    await client.expect(true, below(PODS), OBJECT);
  },
  { catchUpEntries: 5 },
);

const TENANTS = {
  prefixQuotas: [
    { prefix: "/a/", quotaBytes: 100_000 },
    { prefix: "/a/events/", quotaBytes: 30_000 },
  ],
};

scenario(
  "an operator's quota stops its prefix without an alarm, also after a restart",
  async (client, cluster) => {
    assert.equal(await client.fill(below("/a/events/")), 28);
    assert.equal(await client.fill(below("/a/secrets/")), 66);
    for (const machine of cluster.machines) await cluster.finish("a stop", machine.stop());
    await cluster.start();
    await client.expect(false, below("/a/pods/"), OBJECT);
    assert.equal(await client.txn(["/b/x", "/a/x"], OBJECT), false);
    await client.expect(true, below("/b/events/"), OBJECT);
    assert.ok((await client.fill(() => "/a/secrets/0")) <= 2);
    assert.ok(await client.put("/a/secrets/1", TERMINATING[0] + OBJECT));
    assert.equal(client.alarms, 0);
    await client.remove("/a/events/");
    await client.expect(true, below("/a/events/"), OBJECT);
  },
  TENANTS,
);

scenario(
  "concurrent writes through one member do not overshoot an operator's quota",
  async (_, cluster) => {
    const leader = await cluster.leader();
    const calls = Array.from(
      { length: 100 },
      (_, n) =>
        leader.call(
          "/etcdserverpb.KV/Put",
          encodePutRequest(putRequest(`/a/events/${n}`, OBJECT)),
          () => {},
        )!,
    );
    await cluster.until("all responses", () => calls.every(({ done }) => done));
    assert.equal(calls.filter(({ error }) => error === undefined).length, 28);
  },
  TENANTS,
);

scenario(
  "a write costs one branch, and the value that it repeats",
  async (client) => {
    const repeat = (key: string) =>
      client.call("KV/Put", encodePutRequest({ ...putRequest(key, ""), ignoreValue: true }));
    const branch = [op.put(putRequest("/a/large", OBJECT.repeat(60)))];
    assert.ok(
      await client.call("KV/Txn", encodeTxnRequest({ compare: [], success: branch, failure: branch })),
    );
    assert.equal(await repeat("/a/large"), false);
    await client.put("/b/large", OBJECT.repeat(60));
    await client.fill(below(REPORTS));
    assert.equal(await repeat("/b/large"), false);
  },
  TENANTS,
);
