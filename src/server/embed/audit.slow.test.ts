// Goal: no way into a member misses the audit log, each revision has one line in the cluster, and no line has a secret.
// Method: real servers, and requests that are built from the table of RPCs.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:http2";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { WebSocket } from "ws";
import { Client } from "../../client/client.ts";
import { compare, op } from "../../client/services/kv.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { parseLine, type RequestLine } from "../../service/audit/line.ts";
import { WINDOW_MILLIS } from "../../service/audit/refusals.ts";
import { SeededRandom } from "../../sim/random.ts";
import { freePorts } from "../../tools/lab/engine/ports.ts";
import { makeCa, writeCertificates } from "../../tools/lab-state/certificates.ts";
import { fieldsOf, methodOf } from "../../wire/descriptor.ts";
import { LOAD_PATH } from "../../wire/load.ts";
import { RPCS } from "../../wire/rpcs.ts";
import { clientUrlFlags, startTestServer } from "./testing/test-server.ts";

const SECRET = "s3cr3t";
const EVERYTHING = "rules: [{ record: true }]";

async function start(t: TestContext, policy: string, ...flags: string[]) {
  const directory = temporaryDirectory({ policy });
  const path = join(directory, "audit.log");
  const audit = [
    `--audit-log-path=${path}`,
    `--audit-policy-file=${join(directory, "policy")}`,
    "--bcrypt-cost=4",
  ];
  const server = await startTestServer(join(directory, "data"), ...audit, ...flags);
  const client = new Client({ endpoints: server.endpoint });
  t.after(async () => {
    await client.close();
    await server.close();
  });
  const text = (): string => readFileSync(path, "latin1");
  const lines = (): RequestLine[] =>
    (text().split("\n").slice(0, -1).map(parseLine) as RequestLine[]).filter((line) => !("event" in line));
  /** Stops the server, which completes its log. */
  const lineOf = async (matches: (line: RequestLine) => boolean): Promise<RequestLine> => {
    await server.close();
    return lines().find(matches) ?? assert.fail(`no line matches ${matches}:\n${text()}`);
  };
  return { server, client, text, lines, lineOf };
}

/** A valid message. Values and passwords are SECRET. */
function someMessage(random: SeededRandom, type: string, depth = 0): Buffer {
  const parts: Buffer[] = [];
  const varint = (value: number): number[] =>
    value < 128 ? [value] : [(value & 127) | 128, ...varint(value >> 7)];
  for (const { name, kind, number, typeName, repeated } of fieldsOf(type) ?? []) {
    const isSecret = /^value$|assword$/.test(name);
    const isNeeded = isSecret || /^(key|name|TTL|create_request|leader)$/.test(name);
    for (let count = repeated ? random.below(3) : Number(isNeeded || random.once(3)); count > 0; count--) {
      if (kind === "message" && depth > 3) continue;
      let bytes: Buffer | undefined;
      if (kind === "message") bytes = someMessage(random, typeName, depth + 1);
      else if (kind === "bytes" || kind === "string")
        bytes = Buffer.from(isSecret ? SECRET : random.pick(["a", "a/1", "b", "c"]));
      if (bytes === undefined)
        parts.push(Buffer.from([...varint(number * 8), random.below(kind === "bool" ? 2 : 4)]));
      else parts.push(Buffer.from([...varint(number * 8 + 2), ...varint(bytes.length)]), bytes);
    }
  }
  return Buffer.concat(parts);
}

/** Returns a function that makes a call, and cancels it at its first response or when `patience` resolves. */
function rawClient(t: TestContext, endpoint: string) {
  const open = () => {
    const opened = connect(`http://${endpoint}`).on("error", () => {});
    t.after(() => opened.destroy());
    return opened;
  };
  let session = open();
  return async (path: string, message: Buffer, patience: Promise<unknown>): Promise<void> => {
    // A member sends GOAWAY if a change of leader takes long.
    if (session.closed || session.destroyed) session = open();
    const stream = session.request({
      ":method": "POST",
      ":path": path,
      "content-type": "application/grpc",
      te: "trailers",
    });
    const prefix = Buffer.alloc(5);
    prefix.writeUInt32BE(message.length, 1);
    stream.on("error", () => {}).end(Buffer.concat([prefix, message]));
    await Promise.race([once(stream, "response").catch(() => {}), patience]);
    stream.destroy();
  };
}

const NEVER = new Promise(() => {});
const nameOf = (path: string): string => (path.includes("Health") ? "Health" : "") + path.split("/")[2];

test("every RPC gets a line", async (t) => {
  const { server, lines, text } = await start(t, EVERYTHING);
  const call = rawClient(t, server.endpoint);
  const valid: Record<string, Buffer> = {
    Watch: Buffer.from("0a030a0161", "hex"),
    // Campaign has taken the empty name.
    Lock: Buffer.from("0a0161", "hex"),
  };
  const paths = [...Object.keys(RPCS), LOAD_PATH];
  for (const path of paths) await call(path, valid[nameOf(path)] ?? Buffer.alloc(0), NEVER);
  await server.close();
  const recorded = new Set(lines().map(({ method }) => method));
  assert.deepEqual(
    paths.map(nameOf).filter((name) => !recorded.has(name)),
    [],
    text(),
  );
});

test("in a random run with changes of leader, each revision has one line, and none has a value or password", async (t) => {
  const peers = (await freePorts(3)).map((port) => `http://127.0.0.1:${port}`);
  const cluster = `--initial-cluster=${peers.map((url, at) => `m${at}=${url}`)}`;
  const members = await Promise.all(
    peers.map((url, at) =>
      start(
        t,
        EVERYTHING,
        `--name=m${at}`,
        cluster,
        `--listen-peer-urls=${url}`,
        `--initial-advertise-peer-urls=${url}`,
      ),
    ),
  );
  const calls = members.map(({ server }) => rawClient(t, server.endpoint));
  const random = new SeededRandom(Number(process.env["FUZZ_SEED"] ?? 58));
  // Alarms would stop all writes. They, and changes that would lock the run out, are sent as empty requests.
  const isRisky = /Alarm|MemberAdd|Downgrade|AuthEnable/;
  const paths = Object.keys(RPCS).flatMap((path) =>
    Array<string>(/Put|Txn|Delete.ange|Grant$|Revoke$/.test(path) ? 8 : 1).fill(path),
  );
  const terms = new Set<number>();
  const work = async (): Promise<void> => {
    for (let step = 0; step < 40; step++) {
      const path = random.pick(paths);
      const message = isRisky.test(path) ? Buffer.alloc(0) : someMessage(random, methodOf(path)!.request);
      // Some clients leave before their write is applied. A lock may never be granted, and Raft drops a membership
      // change while another is pending.
      const leaves = random.once(5) || /Lock$|Campaign|Observe|Watch|Member[RUP]/.test(path);
      await random.pick(calls)(
        path,
        message,
        leaves ? members[0]!.client.maintenance.status().catch(() => {}) : NEVER,
      );
    }
  };
  const { client } = members[0]!;
  const replicas = members.map(({ server }) => server.member.replica);
  const leaderAfter = (term: number) => replicas.find(({ engine }) => engine.isLeader && engine.term > term);
  for (let round = 0; round < 3; round++) {
    const term = Math.max(...replicas.map(({ engine }) => engine.term));
    terms.add(term);
    const workers = Array.from({ length: 8 }, work);
    await client.put("before the change", SECRET);
    // Raft may abandon a transfer, on which MoveLeader would time out. Any new leader will do here.
    while (leaderAfter(term) === undefined) {
      for (const [at, { engine }] of replicas.entries())
        if (engine.isLeader) engine.transferLeader(replicas[(at + 1) % 3]!.localId);
      await client.maintenance.status();
    }
    await Promise.all(workers);
  }
  await client.put("expires", SECRET, { lease: (await client.lease.grant(3600)).id });
  // A short lease could expire before the put. Instead, the leader's leases are made two hours old.
  while ((await client.kv.get("expires")).count > 0)
    for (const { lessor, clock } of replicas)
      if (lessor.isPrimary) {
        lessor.demote();
        lessor.promote(clock.now() - 7_200_000, 0);
      }
  for (const { id } of (await client.lease.list()).leases) await client.lease.revoke(id).catch(() => {});
  const last = (await client.kv.put("last", SECRET)).header!.revision;
  for (const member of members) await member.client.kv.get("last");
  for (const { server } of members) await server.close();
  const lines = members.flatMap((member) => member.lines());
  const revisions = lines.flatMap(({ revision }) =>
    revision === undefined || revision > last ? [] : [revision],
  );
  assert.deepEqual(
    revisions.sort((a, b) => a - b),
    Array.from({ length: last - 1 }, (_, i) => i + 2),
  );
  assert.ok(terms.size === 3 && last > 50, `${terms.size} terms, ${last} revisions`);
  assert.ok(lines.some(({ method, keys }) => method === "LeaseExpiry" && keys?.[0]?.key === "expires"));
  for (const { text } of members)
    assert.doesNotMatch(text(), new RegExp(`${SECRET}|${btoa(SECRET)}|\\$2a\\$`));
  t.diagnostic(
    `${lines.length} lines, ${last - 1} revisions, ${new Set(lines.map(({ method }) => method)).size} methods`,
  );
});

test("a write that is applied after its timeout gets the line of its revision then", async (t) => {
  const { server, client, lineOf } = await start(t, "rules: []");
  const { replica } = server.member;
  const add = replica.proposals.add.bind(replica.proposals);
  t.mock.method(replica.proposals, "add", (pending: Parameters<typeof add>[0]) => {
    add(pending);
    queueMicrotask(() => replica.proposals.failAll());
  });
  await assert.rejects(client.kv.put("late", ""));
  t.mock.restoreAll();
  await client.kv.put("applied after it", "");
  assert.equal((await lineOf(({ undecided }) => undecided === true)).result, "Unavailable");
  assert.equal((await lineOf(({ revision }) => revision === 2)).keys![0]!.key, "late");
});

test("a transaction lists the branch that it took, and a lease leads from its keys to its client", async (t) => {
  const { client, lineOf, lines } = await start(t, "rules: []");
  const { id } = await client.lease.grant(60);
  await client.kv.get("unrecorded");
  await client.txn({
    compare: [compare.version("a", ">", 0)],
    success: [op.delete("a")],
    failure: [op.put("b", SECRET, { lease: id })],
  });
  await client.lease.revoke(id);
  const lease = id.toString(16);
  const revoked = await lineOf(({ method }) => method === "LeaseRevoke");
  const [grant, txn] = lines();
  assert.deepEqual([lines().length, grant!.details, txn!.succeeded], [3, { lease, ttl: 60 }, false]);
  assert.match(grant!.address!, /^127\.0\.0\.1:\d+$/);
  assert.deepEqual(txn!.keys, [{ op: "put", key: "b", lease }]);
  assert.deepEqual(
    [revoked.keys, revoked.details, revoked.deleted],
    [[{ op: "delete", key: "b" }], { lease }, 1],
  );
});

test("the gateway and its WebSockets name their client", async (t) => {
  const { server, lineOf } = await start(t, EVERYTHING);
  const headers = { "user-agent": "probe" };
  const body = JSON.stringify({ key: btoa("k"), value: btoa(SECRET) });
  await (await fetch(`http://${server.endpoint}/v3/kv/put`, { method: "POST", headers, body })).text();
  const socket = new WebSocket(`ws://${server.endpoint}/v3/watch`, { headers });
  await once(socket, "open");
  socket.send(JSON.stringify({ create_request: { key: btoa("k") } }));
  await once(socket, "message");
  socket.terminate();
  for (const [name, way] of [
    ["Put", "gateway"],
    ["Watch", "websocket"],
  ]) {
    const { via, userAgent, address, keys } = await lineOf(({ method }) => method === name);
    assert.deepEqual([via, userAgent, keys![0]!.key], [way, "probe", "k"]);
    assert.match(address!, /^127\.0\.0\.1:\d{4,}$/);
  }
});

test("a line names the client's certificate, and a rule can select it", async (t) => {
  const directory = temporaryDirectory();
  writeCertificates(directory, makeCa("test CA"), ["server", "recorded", "omitted"]);
  const { server, lineOf, lines } = await start(
    t,
    "rules: [{ certificates: [omitted], record: false }]",
    ...clientUrlFlags("https://127.0.0.1:0"),
    `--cert-file=${join(directory, "server.crt")}`,
    `--key-file=${join(directory, "server.key")}`,
    `--trusted-ca-file=${join(directory, "ca.crt")}`,
  );
  const read = (name: string): Buffer => readFileSync(join(directory, name));
  const url = `https://${server.endpoint}`;
  for (const name of ["recorded", "omitted"]) {
    const tls = { ca: read("ca.crt"), cert: read(`${name}.crt`), key: read(`${name}.key`) };
    const client = new Client({ endpoints: url, tls });
    await client.put("k", "").finally(() => client.close());
    const session = connect(url, tls);
    const request = session.request({ ":method": "POST", ":path": "/v3/kv/put" }).end('{"key":"YQ=="}');
    await once(request, "response").finally(() => session.destroy());
  }
  for (const way of [undefined, "gateway"])
    assert.equal((await lineOf(({ via }) => via === way)).certificate, "recorded");
  assert.equal(lines().length, 2);
});

test("a snapshot is recorded as a read of all keys", async (t) => {
  const { client, lineOf } = await start(
    t,
    "rules: [{ prefixes: [/secrets/], record: true }, { record: false }]",
  );
  for await (const _ of client.maintenance.snapshot());
  assert.deepEqual((await lineOf(({ method }) => method === "Snapshot")).keys, [
    { op: "get", key: "", end: "\0" },
  ]);
});

test("failed logins and denied requests are recorded whatever the policy says, and tokens never", async (t) => {
  const { server, client, lineOf, text } = await start(
    t,
    "rules: [{ users: [root], record: true }, { record: false }]",
  );
  await client.auth.userAdd("root", SECRET);
  await client.auth.userAdd("guest", SECRET);
  await client.auth.roleAdd("root");
  await client.auth.userGrantRole("root", "root");
  await client.auth.enable();
  const as = (username: string, password = SECRET): Client => {
    const user = new Client({ endpoints: server.endpoint, username, password });
    t.after(() => user.close());
    return user;
  };
  await assert.rejects(as("guest", `wrong ${SECRET}`).kv.get("a"));
  await assert.rejects(as("guest").kv.get("b"));
  await assert.rejects(async () => {
    for await (const _ of as("guest").watch("c"));
  });
  await as("root").put("d", SECRET);
  assert.deepEqual((await lineOf(({ method }) => method === "Authenticate")).details, { user: "guest" });
  for (const [key, user, result] of [
    ["b", "guest", "PermissionDenied"],
    ["c", "guest", "PermissionDenied"],
    ["d", "root", "OK"],
  ]) {
    const line = await lineOf(({ keys }) => keys?.[0]?.key === key);
    assert.deepEqual([line.user, line.result], [user, result]);
  }
  assert.doesNotMatch(text(), new RegExp(`${SECRET}|[a-zA-Z]{16}\\.\\d`));
});

test("a member does not start with an invalid policy or an unusable path", async (t) => {
  await assert.rejects(start(t, "rules: [{ recrod: true }]"), /cannot use the audit policy/);
  await assert.rejects(
    start(t, "rules: []", `--audit-log-path=${temporaryDirectory()}`),
    /cannot open the audit log/,
  );
});

test("a stranger's calls of every RPC leave few and short lines, and their counts are written at the stop", async (t) => {
  const { server, client, lineOf, lines, text } = await start(t, EVERYTHING);
  for (const name of ["root", "guest"]) await client.auth.userAdd(name, SECRET);
  await client.auth.roleAdd("root");
  await client.auth.userGrantRole("root", "root");
  await client.auth.enable();
  // Only the stop ends the window, however slow this machine is.
  const { clock } = server.member.replica;
  const after = clock.after.bind(clock);
  t.mock.method(clock, "after", (delay: number, callback: () => void) =>
    after(delay, delay === WINDOW_MILLIS ? () => {} : callback),
  );
  const call = rawClient(t, server.endpoint);
  const nested = (bytes: Buffer): Buffer =>
    Buffer.concat([Buffer.of(0x0a, (bytes.length & 127) | 128, bytes.length >> 7), bytes]);
  const long = nested(Buffer.alloc(1000, 1));
  const paths = Object.keys(RPCS);
  for (const message of [nested(long), Buffer.of(0xff)])
    await Promise.all(paths.map((path) => call(path, message, NEVER)));
  for (let i = 0; i < 30; i++) await call("/grpc.health.v1.Health/Check", Buffer.alloc(0), NEVER);
  // Otherwise a stranger could have the leader write a line for each expiry.
  await assert.rejects(client.lease.grant(1));
  const guest = new Client({ endpoints: server.endpoint, username: "guest", password: SECRET });
  await assert.rejects(guest.kv.get("denied").finally(() => guest.close()));
  assert.equal((await lineOf(({ user }) => user === "guest")).keys![0]!.key, "denied");
  await lineOf(({ method, result }) => method === "Authenticate" && result === "OK");
  await lineOf(({ method, count = 0 }) => method === "HealthCheck" && count >= 29);
  assert.ok(lines().length < 70, text());
  assert.ok(lines().reduce((sum, { count = 1 }) => sum + count, 0) >= 2 * paths.length + 30);
  assert.doesNotMatch(text(), /^.{1024}/m);
});

test("a failed transaction that has compared a value is never only counted", async (t) => {
  const { server, client, lines } = await start(t, EVERYTHING);
  const guess = () =>
    client.txn({
      compare: [compare.value("k", "=", "guess")],
      failure: [op.put("other", "", { lease: 7n })],
    });
  await Promise.all([1, 2, 3].map(() => assert.rejects(guess(), /lease not found/)));
  await server.close();
  assert.equal(lines().filter(({ keys }) => keys?.some(({ key }) => key === "k")).length, 3);
});
