// Goal: damage is detected, a backup is never mixed with another history, and store or cluster failures lose no data
// and raise an alarm that later clears. Method: an in-process member, and a directory store with injected faults and
// modified files.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { generateIdentity } from "age-encryption";
import { MetricsRegistry } from "../../node/metrics/registry.ts";
import { listenOnLoopback } from "../../node/testing/listen.ts";
import type { Cairn } from "../../testkit/index.ts";
import { Catalog } from "./catalog.ts";
import { BackupError, DamageError } from "./errors.ts";
import { parseKey } from "./format/key.ts";
import { pack, unpack } from "./format/packing.ts";
import { deltaName } from "./format/records.ts";
import { Repository } from "./repository.ts";
import { prune } from "./retention.ts";
import { WORK } from "./testing/memory-store.ts";
import { Rig } from "./testing/rig.ts";

/** Creates full snapshots at revisions 2, 3 and 4, and deltas for 3 and 4. */
async function threeRounds(rig: Rig): Promise<Cairn> {
  const cairn = await rig.cluster();
  for (const value of ["1", "2", "3"]) {
    await cairn.client().put("a", value);
    await rig.once(cairn);
  }
  return cairn;
}

const flipped = (bytes: Buffer, at: number): Buffer =>
  Buffer.from(bytes.map((byte, n) => (n === at ? byte ^ 1 : byte)));

test("every flipped byte of an object is detected", async () => {
  for (const key of [undefined, await parseKey("", await generateIdentity())]) {
    const object = Buffer.from(await pack("a", Buffer.from("content"), key));
    assert.equal(`${await unpack("a", object, key)}`, "content");
    for (let at = 0; at < object.length; at++)
      await assert.rejects(unpack("a", flipped(object, at), key), DamageError);
    await assert.rejects(unpack("b", object, key), /checksum/);
  }
});

test("an encrypted snapshot can be read after a key rotation, and damage is distinguished from other failures", async (context) => {
  const rig = new Rig(context);
  const cairn = await rig.cluster();
  await cairn.client().put("a", randomBytes(600_000));
  const old = await generateIdentity();
  rig.repository = new Repository(rig.store, await parseKey("", old));
  await rig.once(cairn);
  rig.repository = new Repository(
    rig.store,
    await parseKey("", `# new\n${await generateIdentity()}\n${old}`),
  );
  const { full } = await rig.point();
  const read = (take = () => {}) => rig.repository.readSnapshot(full, take, WORK);
  await read();
  const noSpace = new BackupError("no space");
  await assert.rejects(
    read(() => {
      throw noSpace;
    }),
    noSpace,
  );
  const path = join(rig.store.url, full.snapshot);
  const good = readFileSync(path);
  for (const bad of [
    flipped(good, 40),
    flipped(good, 100_000),
    good.subarray(0, -1),
    Buffer.concat([good, good]),
  ]) {
    writeFileSync(path, bad);
    await assert.rejects(read(), DamageError);
  }
  rmSync(path);
  await assert.rejects(read(), /is missing/);
});

test("verify names each object that is modified, truncated, missing or from another backup", async (context) => {
  const [rig, other] = [new Rig(context), new Rig(context)];
  await Promise.all([threeRounds(rig), threeRounds(other)]);
  for (const { name } of await rig.store.list()) {
    const path = join(rig.store.url, name);
    const bytes = readFileSync(path);
    const changes = [flipped(bytes, bytes.length >> 1), bytes.subarray(0, -1), Buffer.of()].map(
      (each) => () => writeFileSync(path, each),
    );
    if (!/^(proofs|heartbeats|users)/.test(name)) changes.push(() => rmSync(path));
    if (name.startsWith("log"))
      changes.push(() => writeFileSync(path, readFileSync(join(other.store.url, name))));
    for (const change of changes) {
      change();
      const { code, text } = await rig.command("backup", "verify");
      assert.ok(code === 1 && text.includes(name), `${name}: ${text}`);
    }
    writeFileSync(path, bytes);
  }
  assert.equal((await rig.command("backup", "verify")).code, 0);
});

test("damage stops a restore and a clean-up, and the points around it still restore", async (context) => {
  const rig = new Rig(context);
  const cairn = await threeRounds(rig);
  writeFileSync(join(rig.store.url, (await rig.point()).full.snapshot), "");
  const restore = ["restore", "--data-dir", join(rig.directory, "data")];
  assert.match(
    (await rig.command(...restore, "--apply")).text,
    /Nothing was changed. Try an older --full-snapshot/,
  );
  await assert.rejects(
    prune(await Catalog.load(rig.repository), { windowMillis: 0, hourly: 0, daily: 0, weekly: 0 }, WORK),
    /has 0 bytes/,
  );
  assert.match(
    (await rig.command(...restore, "--full-snapshot", "2")).text,
    /revision 4.*\nFrom +full snapshot 2 and 1 rev/,
  );
  writeFileSync(join(rig.store.url, deltaName(1, 4)), "");
  assert.match((await rig.command(...restore, "--full-snapshot", "2")).text, /Try --revision 3/);
  assert.equal((await rig.command(...restore, "--revision", "3")).code, 0);
  await rig.once(cairn);
  await rig.line(/timeline 2 begins.*checksum/);
});

test("changes that arrive during a store outage are stored later, even if the cluster is gone by then", async (context) => {
  const rig = new Rig(context);
  const cairn = await rig.cluster();
  const backup = rig.start(cairn);
  const metrics = new MetricsRegistry();
  backup.health.register(metrics);
  await rig.line(/test restore passed/);
  rig.store.fault = () => "after";
  await cairn.client().put("a", "the response to this delta is lost");
  await rig.line(/ALARM store/);
  await rig.line(/alarm cleared: store/);
  rig.store.fault = () => "before";
  await cairn.client().put("a", new Uint8Array(1_500_000));
  const { hash } = await cairn.client().maintenance.hashKv(0);
  await rig.line(/ALARM store/);
  assert.match(metrics.text(), /alarm\{part="store"\} 1[\s\S]*recovery_point_revision 2\n/);
  await cairn.members[0]!.kill();
  await rig.line(/ALARM cluster/);
  rig.store.fault = () => undefined;
  await rig.line(/alarm cleared: store/);
  assert.equal(await rig.hashAt(3, 0), hash);
  await cairn.members[0]!.start();
  await rig.line(/alarm cleared: cluster/);
  rig.store.fault = () => "before";
  await cairn.client().put("a", "");
  await rig.line(/ALARM store/);
  await assert.rejects(backup.stop(), /revisions 4 to 4 not stored/);
});

test("a round fails if any of its writes fails, and the next round continues", async (context) => {
  const rig = new Rig(context);
  const cairn = await rig.cluster();
  await rig.once(cairn);
  for (const kind of ["log", "snapshots", "bases", "proofs"]) {
    await cairn.client().put("a", kind);
    rig.store.fault = (name) => (name.startsWith(kind) ? "before" : undefined);
    await assert.rejects(rig.once(cairn), /injected/);
    assert.equal((await rig.command("backup", "verify")).code, 0);
  }
  rig.store.fault = () => undefined;
  await rig.once(cairn);
  assert.match((await rig.command("backup", "status")).text, /every revision from 1 at .* to 5 at/);
});

test("a failed test restore raises an alarm, which a new timeline clears", async (context) => {
  const rig = new Rig(context);
  const backup = rig.start(await rig.cluster(), { proveMillis: 1 });
  await rig.line(/test restore passed/);
  rmSync(join(rig.store.url, "snapshots"), { recursive: true });
  for (const line of [
    /ALARM test_restore: .* is missing/,
    /timeline 2 begins/,
    /alarm cleared: test_restore/,
  ])
    await rig.line(line);
  await backup.stop();
});

test("a different history under the same cluster id never continues the timeline", async (context) => {
  const rig = new Rig(context);
  const withValues = async (...values: string[]): Promise<Cairn> => {
    const cairn = await rig.cluster();
    for (const value of values) await cairn.client().put("a", value);
    return cairn;
  };
  await threeRounds(rig);
  await rig.once(await withValues("1"));
  await rig.line(/timeline 2 begins.*fell from 4 to 2/);
  await assert.rejects(rig.point({ revision: 2 }), /timelines 1 and 2 .* --timeline/);
  const ahead = await withValues("x", "y", "z");
  await rig.once(ahead);
  await rig.line(/timeline 3 begins.*revision 2 of the cluster differs/);
  await ahead.client().put("a", "missed");
  await ahead.faults.compact();
  await rig.once(ahead);
  await rig.line(/timeline 4 begins.*compacted revision 4/);
  // The last revision is the same, so only the hash shows that the earlier history differs.
  await rig.once(await withValues("x", "y", "z", "missed"));
  await rig.line(/timeline 5 begins.*revision 5 of the cluster differs/);
});

for (const variant of [
  "stopped",
  "running",
  "compacted before the last write",
  "compacted at the last write",
])
  test(`a fork that repeats the last write is never stored in the old timeline: ${variant}`, async (context) => {
    const rig = new Rig(context);
    const [old, fork] = [await rig.cluster(), await rig.cluster()];
    for (const [at, cairn] of [old, fork].entries()) {
      await cairn.client().put("differs", `${at}`);
      for (const value of ["1", "2"]) await cairn.client().put("heartbeat", value);
    }
    await fork.client().put("later", "");
    if (variant.startsWith("compacted")) await fork.client().kv.compact(variant.includes("before") ? 3 : 4);
    await fork.members[0]!.stop();
    let backup = rig.start({ endpoints: [old.endpoint, fork.endpoint] });
    await rig.line(/test restore passed/);
    if (variant !== "running") await backup.stop();
    await old.members[0]!.kill();
    await fork.members[0]!.start();
    if (variant !== "running") backup = rig.start(fork, { proveMillis: 1 });
    await rig.line(/timeline 2 begins/);
    await rig.line(/test restore passed/);
    await backup.stop();
    const catalog = await Catalog.load(rig.repository);
    assert.equal(catalog.witnessed(1), 4);
    assert.deepEqual(
      catalog.pins.map(({ timeline, revision }) => [timeline, revision]),
      [[1, 4]],
    );
  });

test("a compaction of what the backup has stored does not end its timeline", async (context) => {
  const rig = new Rig(context);
  const cairn = await threeRounds(rig);
  await cairn.faults.compact();
  for (let round = 0; round < 2; round++) await rig.once(cairn);
  assert.equal((await Catalog.load(rig.repository)).records.timelines.length, 1);
});

test("the backup of another cluster, and a directory with other files, are left alone", async (context) => {
  const rig = new Rig(context);
  const owner = await rig.cluster();
  await owner.client().put("a", "");
  await rig.once(owner);
  const before = await rig.store.list();
  const other = await rig.cluster(3);
  await assert.rejects(rig.start(other).done, /contains the backup of cluster .* --accept-loss/);
  assert.deepEqual(await rig.store.list(), before);
  await rig.once(other, { acceptLoss: true });
  const used = new Rig(context);
  mkdirSync(used.store.url);
  writeFileSync(join(used.store.url, "notes"), "");
  await assert.rejects(used.start(other).done, /contains other files, such as notes/);
});

test("a change of users is stored while the keys stay as they are", async (context) => {
  const rig = new Rig(context);
  const cairn = await rig.cluster();
  const backup = rig.start(cairn);
  await rig.line(/test restore passed/);
  await cairn.client().auth.roleAdd("new");
  await rig.line(/users and roles stored/);
  await backup.stop();
  assert.deepEqual(await rig.rolesAt(1), ["new"]);
});

test("a denied sweep fails the clean-up, but old full snapshots are still deleted", async (context) => {
  const rig = new Rig(context);
  await threeRounds(rig);
  rig.store.sweep = () => Promise.reject(new Error("denied"));
  const retention = { windowMillis: 0, hourly: 0, daily: 0, weekly: 0 };
  await assert.rejects(prune(await Catalog.load(rig.repository), retention, WORK), /denied/);
  assert.equal((await Catalog.load(rig.repository)).records.bases.length, 1);
});

test("the backup switches from an unresponsive member when others respond, without waiting for a timeout", async (context) => {
  const rig = new Rig(context);
  const cairn = await rig.cluster(3);
  const leader = await cairn.leader();
  const [first, second] = cairn.members.filter((member) => member !== leader);
  const sockets: Socket[] = [];
  const link = createServer((near) => {
    const far = connect(Number(first!.endpoint.split(":").at(-1)), "127.0.0.1");
    sockets.push(...[near, far].map((socket) => socket.on("error", () => {})));
    near.pipe(far).pipe(near);
  });
  const port = await listenOnLoopback(link);
  context.after(() => {
    link.close();
    for (const socket of sockets) socket.destroy();
  });
  await second!.stop();
  const backup = rig.start({
    endpoints: [`127.0.0.1:${port}`, second!.endpoint],
  });
  await rig.line(/test restore passed/);
  for (const socket of sockets) socket.unpipe();
  await second!.start();
  await rig.line(/ALARM cluster: .* is not responding/);
  await rig.line(/alarm cleared: cluster/);
  await backup.stop();
});

test("a lease that a fork has granted with another TTL is looked up again", async (context) => {
  const rig = new Rig(context);
  const [old, fork] = [await rig.cluster(), await rig.cluster()];
  for (const [at, cairn] of [old, fork].entries()) await cairn.client().lease.grant(1000 + at, { id: 7n });
  for (const key of ["a", "b"]) await fork.client().kv.put(key, "", { lease: 7n });
  await fork.members[0]!.stop();
  const backup = rig.start({ endpoints: [old.endpoint, fork.endpoint] }, { proveMillis: 1 });
  await rig.line(/test restore passed/);
  await old.client().kv.put("a", "", { lease: 7n });
  await rig.line(/test restore passed: revision 2/);
  await old.members[0]!.kill();
  await fork.members[0]!.start();
  await rig.line(/test restore passed: revision 3/);
  await backup.stop();
  const times: unknown[] = [];
  for await (const { leases } of (await Catalog.load(rig.repository)).log(1, 1, 3)) times.push(leases["7"]);
  assert.deepEqual(times, [1000, 1001]);
});
