// Goal: the dashboard misses no key, overwrites nothing, isolates users and other sites, and limits its load on the
// members. Method: its HTTP calls against real members.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, connect, Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { Client } from "../../../client/client.ts";
import { systemClock } from "../../../client/clock.ts";
import { MetricsRegistry } from "../../../node/metrics/registry.ts";
import { listenOnLoopback } from "../../../node/testing/listen.ts";
import { startCairn } from "../../../testkit/index.ts";
import { Health } from "../../backup/take/health.ts";
import { compressed } from "../../host/testing/compressed.ts";
import type { Responses } from "../page/api.ts";
import { caller } from "../testing/caller.ts";
import { storedObject } from "../testing/objects.ts";
import { sourceAt } from "../testing/source.ts";
import { enableUsers } from "../testing/users.ts";
import { Dashboard, type DashboardOptions } from "./dashboard.ts";
import { Pacer } from "./pacer.ts";
import { Throttle } from "./throttle.ts";
import { TRANSFER_BYTES_MAX, Transfers } from "./transfers.ts";

async function start(
  t: TestContext,
  options: Partial<DashboardOptions> & { members?: 3; also?: string[]; backupUrl?: string } = {},
) {
  const cairn = await startCairn({ members: options.members ?? 1 });
  const source = sourceAt([cairn.endpoint, ...(options.also ?? [])], options.backupUrl);
  const dashboard = new Dashboard({
    sources: [source],
    writable: true,
    forbidsSecrets: false,
    hosts: [],
    token: "",
    sampleMillis: 0,
    recordMillis: 1e9,
    ...options,
  });
  const port = await listenOnLoopback(dashboard.server);
  t.after(async () => {
    await dashboard.close();
    await cairn.close();
  });
  const url = `http://127.0.0.1:${port}`;
  return { cairn, client: cairn.client(), source, url, call: caller(url, { cluster: "c" }) };
}

async function steps<N extends "list" | "search" | "usage">(
  call: ReturnType<typeof caller>,
  name: N,
  query: object,
) {
  const all: Responses[N][] = [];
  while (all.at(-1)?.next !== null) all.push(await call(name, { from: all.at(-1)?.next, ...query }));
  return all;
}

/** A probe times out after two seconds, which can happen on a slow machine. The page also retries then. */
async function answered<T>(ask: () => Promise<T>): Promise<T> {
  for (;;) {
    const response = await ask();
    if (!/"silent"|no response within/.test(JSON.stringify(response))) return response;
  }
}

test("folders, search and usage miss no key, also across steps and while keys change", async (t) => {
  const { cairn, client, call } = await start(t);
  const named = (count: number, prefix: string) => Array.from({ length: count }, (_, at) => `${prefix}${at}`);
  const keys = [
    Buffer.of(0),
    "a/",
    ...named(2100, "a/"),
    "a0",
    ...named(150, "b"),
    ...named(130, "c/"),
    Buffer.of(255, 255),
  ];
  await Promise.all(keys.map((key) => client.put(key, key === "c/99" ? "a Needle" : "")));
  const rows = (await steps(call, "list", {})).flatMap(({ rows }) => rows);
  assert.deepEqual(
    rows.filter((row) => row.keys),
    [
      { key: "a/", keys: 2101 },
      { key: "c/", keys: 130 },
    ],
  );
  assert.deepEqual([rows.length, rows[0]!.key, rows.at(-1)!.key], [155, "\\x00", "\\xff\\xff"]);
  const groups = (await steps(call, "usage", {})).flatMap(({ groups }) => groups);
  assert.equal(
    groups.reduce((sum, { bytes }) => sum + bytes, 0),
    keys.reduce((sum, { length }) => sum + length, 8),
  );
  const found = async (query: object) =>
    (await steps(call, "search", query)).flatMap(({ rows }) => rows.map(({ key }) => key));
  assert.deepEqual(await found({ text: "needle", values: true }), ["c/99"]);
  assert.deepEqual(await found({ text: "\\xff" }), ["\\xff\\xff"]);
  const { revision, next } = await call("search", { text: "b" });
  await client.delete("b", { prefix: true });
  assert.deepEqual(await found({ text: "b", revision }), named(150, "b").sort());
  await cairn.faults.compact();
  await assert.rejects(call("search", { text: "b", revision, from: next }), { kind: "compacted" });
});

test("a scan that runs from small values into many of 1.5 MB reads them all", async (t) => {
  const { client, call } = await start(t);
  for (let at = 10; at < 44; at++) await client.put(`k${at}`, at < 32 ? "" : `${"x".repeat(1_500_000)}end`);
  assert.equal(
    (await steps(call, "search", { text: "end", values: true })).flatMap(({ rows }) => rows).length,
    12,
  );
  await call("write", { action: "put", key: "quotes", text: '"'.repeat(1_500_000) });
  assert.equal((await call("value", { key: "quotes" })).text.length, 1_500_000);
});

test("a search reads compressed objects, and decompresses only a limited amount in one step", async (t) => {
  const { client, call } = await start(t);
  for (let at = 10; at < 24; at++) await client.put(`k${at}`, compressed(`${"x".repeat(1_500_000)}end`));
  const all = await steps(call, "search", { text: "end", values: true });
  assert.deepEqual(
    all.map(({ rows }) => rows.length),
    [12, 2],
  );
});

test("keys of 1.5 MB do not hide the keys after them", async (t) => {
  const { client, call } = await start(t);
  for (let at = 10; at < 22; at++) await client.put(`k${at}`.padEnd(1_500_000, at < 12 ? "x" : "/"), "");
  await client.put("z", "x");
  const starts = async (name: "list" | "search", query: object) =>
    (await steps(call, name, query)).flatMap(({ rows }) => rows.map(({ key }) => key.slice(0, 3)));
  assert.deepEqual(await starts("search", { text: "x", values: true }), ["k10", "k11", "z"]);
  assert.equal((await starts("list", {})).length, 13);
});

test("a write needs the current revision, keeps the lease, and restores the oldest version byte for byte", async (t) => {
  const { cairn, client, call } = await start(t);
  const { id: lease } = await client.lease.grant(600);
  await client.put("k", "compacted");
  const old = await client.put("k", Buffer.of(0, 255));
  await client.put("other", "");
  await cairn.faults.compact();
  const { revision: expected } = await client.put("k", "new", { lease });
  const { versions, end } = await call("history", { key: "k" });
  assert.deepEqual([versions.map(({ version }) => version), end], [[3, 2], "compacted"]);
  await assert.rejects(call("history", { key: "k", revision: expected + 1 }), /not reached/);
  for (const action of ["put", "delete", "restore"])
    for (const stale of [undefined, old.revision])
      await assert.rejects(call("write", { action, key: "k", expected: stale }), { kind: "conflict" });
  await call("write", { action: "restore", key: "k", expected, ...versions[1] });
  assert.deepEqual([...(await client.get("k").bytes())!], [0, 255]);
  assert.deepEqual((await call("lease", (await call("leases")).leases[0])).keys, ["k"]);
});

test("writes without the flag, other sites, wrong tokens and malformed calls are rejected", async (t) => {
  const { client, url, call } = await start(t, { writable: false, token: "secret" });
  const sending = (headers: object) =>
    caller(url, { cluster: "c" }, { headers: { "x-cairn-token": "secret", ...headers } });
  await assert.rejects(call("list"), { kind: "token" });
  await assert.rejects(sending({})("write", { action: "put", key: "k" }), /read-only/);
  assert.equal(await client.count(), 0);
  for (const headers of [
    { host: "evil.example" },
    { origin: "http://127.0.0.1:1" },
    { origin: "null" },
    { "sec-fetch-site": "same-site" },
    { "content-type": "text/plain" },
  ])
    await assert.rejects(sending(headers)("list"), { status: 403 });
  for (const query of [
    { prefix: 1 },
    { unused: Array(100).fill([]) },
    { revision: -1 },
    { cluster: "__proto__" },
    { from: "x".repeat(300_000) },
  ])
    await assert.rejects(sending({})("list", query), { kind: "invalid" });
  assert.match(
    (await fetch(url, { method: "HEAD" })).headers.get("content-security-policy")!,
    /default-src 'none'/,
  );
});

test("each user has its own permissions, regardless of what another user has read before", async (t) => {
  const { client, call } = await start(t, { sampleMillis: 1e9 });
  await client.put("private", "1");
  await enableUsers(client, "ada");
  await assert.rejects(call("login", { user: "ada", password: "root" }), /Invalid user name/);
  const root = await call("login", { user: "root", password: "root" });
  const ada = await call("login", { user: "ada", password: "ada" });
  assert.equal((await call("overview", root)).members[0]!.role, "leader");
  await assert.rejects(call("overview"), { kind: "login" });
  for (const name of [
    "list",
    "search",
    "usage",
    "head",
    "value",
    "current",
    "deletion",
    "history",
  ] as const) {
    await call(name, { ...root, key: "private" });
    await assert.rejects(call(name, { ...ada, key: "private" }), { kind: "denied" });
    await assert.rejects(call(name, { key: "private" }), { kind: "login" });
  }
  await assert.rejects(call("write", { ...ada, action: "put", key: "app/a" }), { kind: "denied" });
  assert.deepEqual(
    (await call("access", ada)).roles.map(({ permissions }) => permissions[0]!.key),
    ["app/"],
  );
  await call("logout", root);
  await assert.rejects(call("overview", root), { kind: "login" });
});

test("reloads share one sample", async (t) => {
  const { source, call } = await start(t, { sampleMillis: 1e9 });
  const { mock } = t.mock.method(source, "metrics");
  await call("setup");
  assert.equal(mock.callCount(), 0);
  for (let round = 0; round < 10; round++)
    await Promise.all(Array.from({ length: 20 }, () => call("overview")));
  assert.equal(mock.callCount(), 1);
});

test("the plots get points while the page is closed, even before anyone has signed in", async (t) => {
  const { client, source, call } = await start(t, { recordMillis: 20 });
  await enableUsers(client, "ada");
  const { mock } = t.mock.method(source, "metrics");
  const unwatched = async (): Promise<void> => {
    const before = mock.callCount();
    while (mock.callCount() < before + 5) await pause(10);
    assert.equal(mock.calls.at(-1)!.arguments[1], true, "only a peek");
  };
  await unwatched();
  const root = await call("login", { user: "root", password: "root" });
  const first = (await call("overview", root)).points;
  await unwatched();
  const { points } = await call("overview", root);
  assert.ok(first.length >= 4 && points.length >= first.length + 4, `${first.length}, ${points.length}`);
  for (const unseen of [first.slice(0, -1), points.slice(first.length, -1)])
    assert.ok(unseen.some(({ writes, bytes }) => writes !== null && bytes !== null));
});

test("the load of all members is summed, and only root sees its sources", async (t) => {
  const { cairn, client, call } = await start(t, { members: 3 });
  await call("overview");
  for (const member of cairn.members) {
    const own = new Client({ endpoints: member.endpoint });
    await Promise.all(Array.from({ length: 10 }, (_, at) => own.put(`/registry/events/${at}`, "")));
    await own.close();
  }
  await client.kv.get(Buffer.from("\xff/a", "latin1"));
  const { prefixes, callers, sizes, missing } = (await answered(() => call("overview"))).load;
  assert.deepEqual(
    [prefixes.map(({ name }) => name), callers.map(({ name }) => name), missing],
    [["/registry/events", "\\xff"], ["127.0.0.1"], []],
  );
  assert.equal(sizes[0]?.name, "/registry/events/");
  assert.deepEqual(
    (await answered(() => call("overview"))).members.map(({ program }) => program),
    ["Cairn", "Cairn", "Cairn"],
  );
  await enableUsers(client, "ada");
  const ada = await call("login", { user: "ada", password: "ada" });
  const root = await call("login", { user: "root", password: "root" });
  await call("list", { ...ada, prefix: "app/" });
  assert.ok(
    (await answered(() => call("overview", root))).load.callers.some(({ name }) => name === "ada@127.0.0.1"),
  );
  const refused = (await answered(() => call("overview", ada))).load;
  assert.deepEqual([refused.prefixes, refused.callers, refused.missing.length], [[], [], 3]);
  assert.deepEqual(refused.sizes, []);
  assert.ok(refused.missing.some(({ reason }) => reason === "denied"));
  await assert.rejects(call("overview"), { kind: "login" });
});

test("a backup is shown as healthy only while it reports itself healthy", async (t) => {
  const health = new Health({
    print: () => {},
    flushMillis: 2000,
    proveMillis: 3_600_000,
    once: false,
    wallTime: Date.now,
  });
  const metrics = new MetricsRegistry();
  health.register(metrics);
  let isOther = false;
  const backup = createServer(({ url }, response) => {
    if (isOther || url === "/metrics") response.end(isOther ? "ok" : metrics.text());
    else response.writeHead(health.problems.length > 0 ? 503 : 200).end(health.problems.join("\n"));
  });
  await once(backup.listen(0, "127.0.0.1").unref(), "listening");
  const { call } = await start(t, { backupUrl: `127.0.0.1:${(backup.address() as AddressInfo).port}` });
  const state = () => answered(async () => (await call("overview")).backup!);
  assert.deepEqual(await state(), {
    ...{ revision: null, lagSeconds: null, snapshotSeconds: null, verifiedSeconds: null },
    state: "failing",
    problems: ["the timeline has no full snapshot yet"],
  });
  health.hasFullSnapshot = true;
  health.fullSnapshotTime = Date.now() - 3_600_000;
  health.shipped(7, systemClock.now());
  const well = await state();
  assert.deepEqual([well.state, well.revision, well.snapshotSeconds! >= 3599], ["healthy", 7, true]);
  isOther = true;
  assert.match((await state()).problems[0]!, /a different service/);
  backup.close().closeAllConnections();
  assert.equal((await state()).state, "unreachable");
});

test("text never replaces a value that the page shows in another form", async (t) => {
  const { client, call } = await start(t);
  const pod = storedObject("Pod", "web-0", "nginx:1.28");
  const { revision: expected } = await client.put("pod", pod);
  const { text } = await call("value", { key: "pod" });
  await assert.rejects(call("write", { action: "put", key: "pod", expected, text }), /not text/);
  assert.ok(pod.equals((await client.get("pod").bytes())!));
});

test("where Secrets are forbidden, no key is created in their folder", async (t) => {
  const { call } = await start(t, { forbidsSecrets: true });
  const create = (key: string) => call("write", { action: "put", key, expected: 0, text: "x" });
  for (const key of ["/eu/registry/secrets/shop/new", "secrets/new"])
    await assert.rejects(create(key), { kind: "denied" });
  await create("/eu/registry/configmaps/shop/new");
});

test("where Secrets are forbidden, no response depends on their content", async (t) => {
  const responsesWith = async (password: string, forbidsSecrets: boolean) => {
    const { client, call } = await start(t, { forbidsSecrets });
    const manifest = JSON.stringify({ apiVersion: "v1", kind: "Secret", stringData: { password } });
    const annotations = { "kubectl.kubernetes.io/last-applied-configuration": manifest };
    const values = {
      "/registry/secrets/shop/db": `k8s:enc:aescbc:v1:a:\0${password}`,
      "/eu/registry/secrets/shop/db": storedObject("Secret", "db", password),
      "/us/registry/secrets/shop/db": compressed(storedObject("Secret", "db", password)),
      copy: manifest,
      other: JSON.stringify({ apiVersion: "a/v1", kind: "Release", metadata: { annotations } }),
    };
    const answers: unknown[] = [];
    const ask = async (name: keyof Responses, query: object) =>
      answers.push(await call(name, { reveal: true, ...query }).catch(({ kind }) => kind));
    for (const [key, value] of Object.entries(values)) {
      const { revision } = await client.put(key, value);
      for (const name of ["head", "value", "current", "deletion", "history", "list", "usage"] as const)
        await ask(name, { key });
      for (const text of ["hunter", "hunter2", "aHVudGVyMg"]) await ask("search", { text, values: true });
      if (forbidsSecrets)
        for (const action of ["put", "restore", "delete"])
          await assert.rejects(call("write", { action, key, expected: revision, revision }), {
            kind: "denied",
          });
      // The Secret's history stays hidden after the key is overwritten or deleted.
      const { revision: expected } = await client.put(key, "harmless");
      await ask("value", { key, revision });
      await ask("search", { text: "hunter2", values: true, revision });
      await ask("write", { action: "restore", key, expected, revision });
      await client.delete(key);
      await ask("value", { key, seenAt: revision });
    }
    return answers;
  };
  const [closed, alike, open, different] = await Promise.all([
    responsesWith("hunter2", true),
    responsesWith("swordfi", true),
    responsesWith("hunter2", false),
    responsesWith("swordfi", false),
  ]);
  assert.deepEqual(closed, alike);
  assert.notDeepEqual(open, different);
});

test("a lost member shows in the verdict, and endpoints of two clusters are not mixed", async (t) => {
  const { cairn, call } = await start(t, { members: 3 });
  await call("overview");
  await cairn.members[2]!.stop();
  const { members, verdict } = await call("overview");
  assert.deepEqual([members[2]!.role, members[2]!.lag], ["unreachable", null]);
  assert.notEqual(verdict.status, "healthy");
  const mixed = await start(t, { also: [cairn.endpoint] });
  for (const name of ["list", "overview"] as const)
    await assert.rejects(mixed.call(name), /different clusters/);
});

test("reads beyond the queue limit are rejected, and those of a disconnected browser are not run", async () => {
  const pacer = new Pacer();
  const left = new AbortController();
  let runs = 0;
  const reads = Array.from({ length: 20 }, () =>
    pacer.run(left.signal, async () => left.abort(++runs)).catch((error) => error.kind),
  );
  assert.equal((await Promise.all(reads)).filter((kind) => kind === "busy").length, 4);
  assert.equal(runs, 1);
});

test("a flood of requests is throttled, then rejected, and the limit resets afterwards", () => {
  const throttle = new Throttle();
  const delays = Array.from({ length: 1000 }, () => throttle.delayAt(0));
  assert.deepEqual(
    [delays[199], delays[249], delays[999], throttle.delayAt(11_000)],
    [0, 1000, undefined, 0],
  );
});

test("unfinished requests cannot exhaust the dashboard's calls or connections", async (t) => {
  const { url, call } = await start(t);
  const head =
    "Host: localhost\r\nContent-Type: application/json\r\nContent-Length: 9\r\nExpect: 100-continue";
  const closed: Promise<unknown>[] = [];
  for (let count = 0; count < 260; count++) {
    const socket = connect(Number(new URL(url).port), "127.0.0.1").on("error", () => {});
    socket.write(`POST /api/list HTTP/1.1\r\n${head}\r\n\r\n{`);
    closed.push(new Promise((resolve) => socket.once("close", resolve)));
    await once(socket, "data");
  }
  assert.deepEqual((await call("list")).rows, []);
  await closed[0];
});

test("the oldest unfinished transfer is closed to admit a new one", () => {
  const transfers = new Transfers();
  const sockets = Array.from({ length: 4 }, () => new Socket());
  for (const socket of sockets) {
    transfers.begin(socket, TRANSFER_BYTES_MAX / 2);
    transfers.end(sockets[0]!);
  }
  assert.deepEqual(
    sockets.map(({ destroyed }) => destroyed),
    [false, true, false, false],
  );
});
