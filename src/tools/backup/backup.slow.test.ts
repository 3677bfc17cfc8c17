// Goal: every restore point in the retention window restores the cluster's data, and a restore is safe. Method: back up
// an in-process member to a directory, and compare with the member's own HashKV.
import assert from "node:assert/strict";
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { generateIdentity } from "age-encryption";
import { Client, CompactedError, op } from "../../client/index.ts";
import { shown, take } from "../../client/testing/behaviours.ts";
import { startTestServer } from "../../server/embed/testing/test-server.ts";
import { SeededRandom } from "../../sim/random.ts";
import { Catalog } from "./catalog.ts";
import { prune, windowOf } from "./retention.ts";
import { HOUR, WORK } from "./testing/memory-store.ts";
import { Rig } from "./testing/rig.ts";

async function change(client: Client, random: SeededRandom): Promise<void> {
  const key = Uint8Array.of(0xff, random.below(3), random.below(4));
  const lease = random.once(5) ? (await client.lease.grant(600)).id : 0n;
  const success = [op.put(key, random.bytes(random.below(6000)), { lease })];
  if (random.once(3)) success.push(op.delete(Uint8Array.of(0xff, (key[1]! + 1) % 3), { prefix: true }));
  await client.txn({ success });
  if (lease !== 0n && random.once(2)) await client.lease.revoke(lease);
}

test("every point has the cluster's HashKV, also when a clean-up is interrupted at any step", async (context) => {
  const rig = new Rig(context);
  const cairn = await rig.cluster();
  const client = cairn.client();
  const random = new SeededRandom(1);
  await rig.once(cairn);
  const points = [];
  for (let round = 0; round < 4; round++) {
    await cairn.faults.compact();
    for (let n = 0; n < 8; n++) {
      await change(client, random);
      points.push(await client.maintenance.hashKv(0));
    }
    await rig.once(cairn);
  }
  for (const each of points)
    assert.equal(await rig.hashAt(each.hashRevision, each.compactRevision), each.hash);
  const retention = { windowMillis: 1, hourly: 0, daily: 0, weekly: 0 };
  for (let allowed = 1, isDone = false; !isDone; allowed++) {
    let left = allowed;
    rig.store.fault = () => (left-- > 0 ? undefined : "before");
    isDone = await prune(await Catalog.load(rig.repository), retention, WORK).then(
      () => true,
      () => false,
    );
    assert.equal((await rig.command("backup", "verify")).code, 0);
    for (const each of [points[23]!, points[24]!, points[31]!])
      assert.equal(await rig.hashAt(each.hashRevision, each.compactRevision), each.hash);
  }
  assert.equal(readdirSync(join(rig.store.url, "snapshots")).length, 2);
  await assert.rejects(rig.point({ revision: points[22]!.hashRevision }), /is not in the backup/);
});

test("a restore needs --apply and a stopped member, keeps the old data, and the backup continues", async (context) => {
  const rig = new Rig(context);
  const data = join(rig.directory, "data");
  const start = async () => {
    const server = await startTestServer(data);
    const endpoints = [server.endpoint];
    const client = new Client(endpoints);
    const stop = () => client.close().then(() => server.close());
    context.after(stop);
    return { endpoints, client, stop };
  };
  const old = await start();
  await rig.once(old);
  const { id } = await old.client.lease.grant(777);
  const { revision } = await old.client.put("a", "good", { lease: id });
  await old.client.put("a", "bad");
  await rig.once(old);
  const restore = [
    "restore",
    "--data-dir",
    data,
    "--revision",
    `${revision}`,
    "--initial-cluster-token",
    "another",
  ];
  assert.match((await rig.command(...restore)).text, /1 key at[\s\S]*dry run[\s\S]*--accept-loss --apply/);
  assert.match((await rig.command(...restore, "--apply")).text, /is in use/);
  assert.deepEqual(
    readdirSync(data).filter((name) => name.startsWith("member")),
    ["member"],
  );
  await old.stop();
  const { text } = await rig.command(...restore, "--accept-loss", "--apply");
  assert.ok(existsSync(`${/old data is now in (.*)\./.exec(text)?.[1]}/cairn`), text);
  const restored = await start();
  const listing = await restored.client.list();
  assert.deepEqual(
    [shown(listing), listing.revision],
    [["a=good"], Number(/continues at revision (\d+)/.exec(text)?.[1])],
  );
  assert.equal((await restored.client.lease.timeToLive(id)).grantedTtl, 777);
  await assert.rejects(take(restored.client.watch("a", { revision: revision + 2 }), 1), CompactedError);
  await rig.once(restored);
  await restored.client.put("b", "later");
  await rig.once(restored);
  assert.match(
    (await rig.command("restore", "--data-dir", data)).text,
    RegExp(`revision ${listing.revision + 1}.*timeline 2.*2 keys.*Nothing will be lost`, "s"),
  );
});

test("an encrypted backup shows no value, and a wrong or missing key fails at the start", async (context) => {
  const rig = new Rig(context);
  const cairn = await rig.cluster();
  await cairn.client().put("a", "a secret");
  const [right, wrong, short] = [await generateIdentity(), await generateIdentity(), "1".repeat(64)].map(
    (key) => {
      writeFileSync(join(rig.directory, key), `${key}\n`);
      return `--encryption-key-file=${join(rig.directory, key)}`;
    },
  ) as [string, string, string];
  const run = ["backup", "run", "--endpoints", cairn.endpoint, "--flush-interval", "10ms"];
  assert.equal((await rig.command(...run, "--once", right)).code, 0);
  for (const { name } of await rig.store.list())
    assert.match(readFileSync(join(rig.store.url, name), "latin1"), /^age-encryption.org/);
  assert.match((await rig.command(...run, wrong)).text, /key cannot decrypt/);
  assert.match((await rig.command(...run, short)).text, /is not an age identity/);
  assert.match((await rig.command(...run)).text, /is encrypted/);
  const file = join(rig.directory, "out.db");
  assert.equal((await rig.command("export", file, right)).code, 0);
  assert.ok(readFileSync(file).includes("a secret"));
});

test("a time selects the last revision before it, unless an outage or a clock change makes it ambiguous", async (context) => {
  const rig = new Rig(context);
  const cairn = await rig.cluster();
  const writeAt = async (hours: number): Promise<void> => {
    await cairn.client().put("a", "");
    await rig.once(cairn, { wallTime: () => hours * HOUR });
  };
  for (const hours of [10, 12, 14]) await writeAt(hours);
  assert.equal((await rig.point({ time: 12 * HOUR })).revision, 3);
  assert.equal((await rig.point({ time: 12 * HOUR, full: 1 })).revision, 3, "found in the log");
  await assert.rejects(
    rig.point({ time: 13 * HOUR }),
    /stopped or behind from \S+T12:00:00Z.* --revision 3 /,
  );
  await assert.rejects(rig.point({ time: 9 * HOUR }), /the backup begins at/);
  assert.match((await rig.command("restore", "--time", "2999-01-01T00:00:00Z")).text, /in the future/);
  await writeAt(11);
  await assert.rejects(rig.point({ time: 13 * HOUR }), /clock went back/);
  assert.equal((await rig.point()).revision, 5);
});

for (const [name, wrong] of [
  ["behind", 1],
  ["ahead", 14.5],
  ["centuries ahead", 5e6],
] as const) {
  test(`a clock that was ${name} for a while makes only the times around that ambiguous`, async (context) => {
    const rig = new Rig(context);
    const cairn = await rig.cluster();
    for (const hours of [10, wrong, 14, 16, 18]) {
      await cairn.client().put("a", "");
      await rig.once(cairn, { wallTime: () => hours * HOUR });
    }
    await assert.rejects(rig.point({ time: 11 * HOUR }), /clock went back/);
    assert.equal((await rig.point({ time: 16 * HOUR })).revision, 5);
  });
}

test("retention keeps the last full snapshot of each day and week, and a clock jump does not shorten the window", () => {
  const monday = Date.parse("2026-01-05T00:30:00Z");
  const fullSnapshots = Array.from({ length: 35 * 24 }, (_, n) => ({
    number: n + 1,
    time: monday + n * HOUR,
    elapsedMillis: HOUR,
  }));
  const retention = { windowMillis: 24 * HOUR, hourly: 24, daily: 7, weekly: 4 };
  const days = [14, 21, 28, 29, 30, 31, 32, 33];
  assert.deepEqual(windowOf(fullSnapshots, retention, 0), {
    from: 34 * 24,
    kept: days.map((day) => day * 24),
  });
  fullSnapshots.at(-1)!.time += 100_000 * HOUR;
  assert.equal(windowOf(fullSnapshots, retention, 0).from, 34 * 24);
  assert.equal(windowOf(fullSnapshots, retention, 830).from, 830, "a deleted log does not come back");
});

test("an accident is detected from the key count, and a restore does not silently split a cluster", async (context) => {
  const rig = new Rig(context);
  const cairn = await rig.cluster(3);
  await rig.once(cairn);
  for (const key of ["a/1", "b/1"]) await cairn.client().put(key, "");
  await cairn.client().delete("", { prefix: true });
  await rig.once(cairn);
  const changes = await rig.command("backup", "changes", "--deletions", "--prefix", "a/");
  assert.match(changes.text, /^\S+Z timeline 1 revision 4 delete "a\/1"\n$/);
  mkdirSync(join(rig.directory, "member"));
  const { text } = await rig.command("restore", "--data-dir", rig.directory, "--apply");
  assert.match(text, /Error: .* does not say which member this is.*The data is from \S+, \S+, \S+/);
  assert.deepEqual(readdirSync(join(rig.directory, "member")), []);
});
