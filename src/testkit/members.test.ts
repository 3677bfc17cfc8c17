// Goal: the members of a test cluster are complete servers that can be started and stopped, and leak nothing. Method:
// use them as a test would.
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { mock, test } from "node:test";
import { Client } from "../client/client.ts";
import { temporaryDirectory } from "../node/testing/temporary-directory.ts";
import type { Disk, DiskFile } from "../ports/disk.ts";
import { startTestServer } from "../server/embed/testing/test-server.ts";
import { SimDisk } from "../sim/disk.ts";
import { SeededRandom } from "../sim/random.ts";
import { Clients } from "./clients.ts";
import { Cluster } from "./cluster.ts";
import { startCairn } from "./index.ts";
import { planHosts } from "./plan.ts";
import { Sandbox } from "./sandbox.ts";
import { started } from "./testing/started.ts";
import { Timeline } from "./timeline.ts";

async function advertised(endpoint: string): Promise<string[]> {
  const response = await fetch(`${endpoint}/v3/cluster/member/list`, { method: "POST", body: "{}" });
  const { members } = (await response.json()) as { members: { clientURLs: string[] }[] };
  return members.flatMap((member) => member.clientURLs).sort();
}

test("close leaves no open handle, even while faults are active", async () => {
  const handles = () => process.getActiveResourcesInfo().filter((name) => /TCP|Timeout/.test(name));
  const before = handles();
  const cairn = await startCairn({ members: 3, storage: "disk" });
  await cairn.client().session();
  cairn.faults.slowDisk(60_000);
  await cairn.members[0]!.kill();
  const restart = Promise.allSettled([cairn.members[1]!.restart()]);
  await Promise.all([cairn.close(), cairn[Symbol.asyncDispose](), restart]);
  assert.deepEqual(handles(), before);
  assert.throws(() => cairn.client(), /closed/);
});

for (const storage of ["memory", "disk"] as const) {
  test(`${storage}: data and advertised ports survive restarts and kills`, async (t) => {
    const { cairn, client } = await started(t, { members: 3, storage });
    const value = "v".repeat(300_000);
    await client.put("a", value);
    for (const member of cairn.members) await member.restart();
    for (const member of cairn.members) await member.kill();
    await assert.rejects(fetch(cairn.endpoint));
    for (const member of cairn.members) await member.start();
    const outside = new Client({ endpoints: cairn.endpoints, timeoutMillis: 0 });
    assert.equal(
      await outside
        .get("a")
        .text()
        .finally(() => outside.close()),
      value,
    );
    assert.deepEqual(await advertised(cairn.endpoint), cairn.endpoints.toSorted());
  });
}

test("dataDir is locked and kept, and a server on it advertises its chosen port", async (t) => {
  const dataDir = temporaryDirectory();
  const first = await started(t, { dataDir });
  await first.client.put("a", "1");
  await assert.rejects(startCairn({ dataDir }), /lock|in use/);
  await first.cairn.close();
  const second = await started(t, { dataDir });
  assert.equal(await second.client.get("a").text(), "1");
  await second.cairn.close();
  const server = await startTestServer(`${dataDir}/member-0`);
  const endpoint = `http://127.0.0.1:${server.clientPorts[0]}`;
  assert.deepEqual(await advertised(endpoint).finally(() => server.close()), [endpoint]);
});

test("a dataDir is refused for another number of members", async (t) => {
  const dataDir = temporaryDirectory();
  await (await started(t, { dataDir })).cairn.close();
  await assert.rejects(startCairn({ dataDir, members: 3 }), /members: 1, not 3/);
});

test("of two clusters that start on a new dataDir at once, one is refused because of the lock", async (t) => {
  const dataDir = temporaryDirectory();
  const results = await Promise.allSettled([started(t, { dataDir }), started(t, { dataDir })]);
  const refusals = results.flatMap((result) => (result.status === "rejected" ? [String(result.reason)] : []));
  assert.equal(refusals.length, 1, refusals.join("\n"));
  assert.match(refusals[0]!, /is in use/);
});

test("invalid options are rejected with an explanation", async () => {
  await assert.rejects(startCairn({ members: 2 as 3 }), /one of 1, 3, 5/);
  await assert.rejects(startCairn({ flags: ["--name=a"] }), /use embed/);
  await assert.rejects(startCairn({ flags: ["--nonsense"] }), /not defined: -nonsense/);
});

test("a fatal error stops the member, not the process", async (t) => {
  const plans = planHosts({}, undefined);
  const cluster = new Cluster(plans, false);
  const clients = new Clients(cluster);
  t.after(() => clients.close().then(() => cluster.close()));
  await cluster.start();
  (plans[0]!.disk as SimDisk).fault = (kind) => (kind === "sync" ? { code: "EIO" } : undefined);
  await Promise.all([assert.rejects(clients.create().put("a", "1")), cluster.simulate(11_000)]);
  assert.match(String(cluster.failure), /member-0 exited with a fatal error.*EIO/);
  await assert.rejects(cluster.members[0]!.start(), /EIO/);
});

test("close lets a stop that has begun write its checkpoint", async (t) => {
  const dataDir = temporaryDirectory();
  const { cairn } = await started(t, { members: 3, dataDir });
  const leader = await cairn.leader();
  await Promise.all([leader.stop(), cairn.close()]);
  assert.ok(existsSync(`${dataDir}/${leader.name}/member/cairn/MANIFEST`));
});

test("a stop that ends in a kill rejects", async (t) => {
  const { cairn, client, faults } = await started(t);
  await client.put("a", "1");
  faults.slowDisk(60_000);
  await assert.rejects(cairn.members[0]!.stop(), /did not stop in 30000 simulated ms, and was killed/);
  await cairn.members[0]!.start();
  assert.equal(await cairn.client().get("a").text(), "1");
});

test("simulated time waits for every asynchronous operation of a disk", async () => {
  const timeline = new Timeline(false);
  const tracked = mock.method(timeline, "track");
  const disk = new Sandbox(timeline, assert.ifError).disk(
    new SimDisk({ random: new SeededRandom(1) }),
    async () => {},
  );
  await disk.makeDirectory("/d");
  const file = await disk.open("/d/file", "create");
  const bytes = new Uint8Array(1);
  type Asynchronous<T> = {
    [K in keyof T as T[K] extends (...args: never[]) => Promise<unknown> ? K : never]: () => unknown;
  };
  // The type asks for an entry when the port gets another operation.
  const operations: Asynchronous<DiskFile> & Asynchronous<Disk> = {
    write: () => file.write([bytes], 0),
    sync: () => file.sync(),
    read: () => file.read(bytes, 0),
    name: () => file.name(),
    size: () => file.size(),
    truncate: () => file.truncate(0),
    allocate: () => file.allocate(1),
    close: () => file.close(),
    open: () => disk.open("/d/other", "create"),
    exists: () => disk.exists("/d"),
    list: () => disk.list("/d"),
    rename: () => disk.rename("/d/other", "/d/new"),
    remove: () => disk.remove("/d/new"),
    makeDirectory: () => disk.makeDirectory("/e"),
    syncDirectory: () => disk.syncDirectory("/d"),
    lock: () => disk.lock("/d/lock"),
    freeBytes: () => disk.freeBytes("/d"),
  };
  for (const [name, operation] of Object.entries(operations)) {
    tracked.mock.resetCalls();
    await operation();
    assert.equal(tracked.mock.callCount(), 1, name);
  }
});

test("with authentication, faults need no user and clients outlast their tokens", async (t) => {
  const { cairn, client, faults } = await started(t);
  const post = async (path: string, body: object) =>
    (await fetch(`${cairn.endpoint}/v3/auth/${path}`, { method: "POST", body: JSON.stringify(body) })).text();
  await post("user/add", { name: "root", password: "secret" });
  await post("user/grant", { user: "root", role: "root" });
  await post("enable", {});
  await assert.rejects(client.put("a", "1"), /user name is empty/);
  const root = cairn.client({ username: "root", password: "secret" });
  await root.put("a", "1");
  await cairn.advance(600_000);
  await Promise.all([root.put("a", "2"), cairn.simulate(1000)]);
  assert.equal(await faults.compact(), 3);
});

test("a second start changes nothing, a kill breaks connections, and a fatal error fails a stop", async (t) => {
  const cluster = new Cluster(planHosts({}, undefined), false);
  const clients = new Clients(cluster);
  t.after(() => clients.close().then(() => cluster.close()));
  await cluster.start();
  const [host, client] = [cluster.hosts[0]!, clients.create()];
  const { member } = host;
  await host.start();
  assert.ok(host.member === member);
  host.flushes.set(60_000);
  const outcome = client.put("a", "1").catch(String);
  await cluster.simulate(0);
  await Promise.all([host.kill(), cluster.simulate(11_000)]);
  assert.match(`${await outcome}`, /was lost/);
  await cluster.members[0]!.start();
  t.mock.method(host.member!, "close", () => Promise.reject(new Error("EIO")));
  await assert.rejects(host.stop(), /fatal error: EIO/);
});
