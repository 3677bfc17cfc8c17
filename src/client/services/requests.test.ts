// Goal: each call sends exactly its arguments, with the caller's options and at the right time, and only a call without
// writes is repeated. Method: a scripted server that records the requests, and a manual clock.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY } from "../../base/bytes.ts";
import { errors } from "../../base/errors.ts";
import * as pb from "../../wire/generated/etcdserverpb.ts";
import { createKeyValue } from "../../wire/generated/mvccpb.ts";
import { Client, op, SortOrder, SortTarget } from "../index.ts";
import { take } from "../testing/behaviours.ts";
import { headerAt, ScriptedServer, type Status } from "../testing/scripted-server.ts";

function setUp() {
  const server = new ScriptedServer();
  return { server, client: new Client({ ...server.options, keepaliveTimeMillis: 0 }) };
}

test("each method sends its arguments and the options of the call", async () => {
  const { server, client } = setUp();
  const { kv, lease, cluster, maintenance, auth } = client;
  server.handle = (call) => call.end(errors.permissionDenied);
  const o = { timeoutMillis: 123, requireLeader: true };
  const [key, rangeEnd, peerUrls] = [Buffer.from("k"), Buffer.from("l"), ["http://b:1"]];
  const [perm, id, name, role, password] = [{ permType: 1, key, rangeEnd } as const, 7n, "n", "r", "p"];
  const oldest = { sortOrder: SortOrder.ASCEND, sortTarget: SortTarget.CREATE, limit: 1 };
  const rows: [method: string, call: Promise<unknown>, fields?: object][] = [
    ["Range", client.get(key, { ...o, serializable: true }), { key, serializable: true }],
    ["Range", client.count(key, o), { key, rangeEnd, countOnly: true }],
    ["Range", client.list(key, { ...o, limit: Number.POSITIVE_INFINITY }), { key, rangeEnd, limit: 256 }],
    ["Range", kv.get(key, { ...o, sortOrder: SortOrder.ASCEND }), { key }],
    [
      "Range",
      client.election("").leader(o),
      { key: Buffer.from("/"), rangeEnd: Buffer.from("0"), ...oldest },
    ],
    ["Range", client.stm((stm) => stm.get(key), o), { key }],
    ["Put", client.put(key, key, o), { key, value: key }],
    ["DeleteRange", client.delete(key, o), { key }],
    ["Txn", client.txn({}, o)],
    ["Txn", client.stm((stm) => stm.delete(key), o), { success: [op.delete(key)] }],
    ["Compact", kv.compact(5, o), { revision: 5 }],
    ["Compact", kv.compact(5, { ...o, physical: true }), { revision: 5, physical: true }],
    ["LeaseGrant", lease.grant(5, { ...o, id }), { ttl: 5, id }],
    ["LeaseGrant", client.session({ ...o, ttlSeconds: 0.1 }), { ttl: 1 }],
    ["LeaseRevoke", lease.revoke(id, o), { id }],
    ["LeaseTimeToLive", lease.timeToLive(id, o), { id }],
    ["LeaseTimeToLive", lease.timeToLive(id, { ...o, keys: true }), { id, keys: true }],
    ["LeaseLeases", lease.list(o)],
    ["MemberAdd", cluster.memberAdd(peerUrls, o), { peerUrls }],
    ["MemberAdd", cluster.memberAdd(peerUrls, { ...o, isLearner: true }), { peerUrls, isLearner: true }],
    ["MemberRemove", cluster.memberRemove(id, o), { id }],
    ["MemberUpdate", cluster.memberUpdate(id, peerUrls, o), { id, peerUrls }],
    ["MemberPromote", cluster.memberPromote(id, o), { id }],
    ["MemberList", client.sync(o), { linearizable: true }],
    ["MemberList", cluster.memberList({ ...o, serializable: true })],
    ["Alarm", maintenance.alarmDisarm(0n, 0, o)],
    ["Alarm", maintenance.alarmDisarm(id, 0, o), { action: 2, memberId: id }],
    ["Alarm", maintenance.alarmDisarm(0n, 1, o), { action: 2, alarm: 1 }],
    ["Status", maintenance.status(o)],
    ["Defragment", maintenance.defragment(o)],
    ["HashKV", maintenance.hashKv(5, o), { revision: 5 }],
    ["MoveLeader", maintenance.moveLeader(id, o), { targetId: id }],
    ["Downgrade", maintenance.downgrade(1, "3.6", o), { action: 1, version: "3.6" }],
    ["Snapshot", client.snapshot(o).next()],
    ["AuthEnable", auth.enable(o)],
    ["AuthDisable", auth.disable(o)],
    ["AuthStatus", auth.status(o)],
    [
      "UserAdd",
      auth.userAdd(name, password, undefined, o),
      { name, password, options: { noPassword: false } },
    ],
    ["UserAdd", auth.userAdd(name, "", true, o), { name, options: { noPassword: true } }],
    ["UserGet", auth.userGet(name, o), { name }],
    ["UserList", auth.userList(o)],
    ["UserDelete", auth.userDelete(name, o), { name }],
    ["UserChangePassword", auth.userChangePassword(name, password, o), { name, password }],
    ["UserGrantRole", auth.userGrantRole(name, role, o), { user: name, role }],
    ["UserRevokeRole", auth.userRevokeRole(name, role, o), { name, role }],
    ["RoleAdd", auth.roleAdd(name, o), { name }],
    ["RoleGet", auth.roleGet(role, o), { role }],
    ["RoleList", auth.roleList(o)],
    ["RoleDelete", auth.roleDelete(role, o), { role }],
    ["RoleGrantPermission", auth.roleGrantPermission(name, perm, o), { name, perm }],
    ["RoleRevokePermission", auth.roleRevokePermission(role, key, rangeEnd, o), { role, key, rangeEnd }],
  ];
  await Promise.all(rows.map(([, call]) => assert.rejects(call, /permission denied/)));
  for (const call of [cluster.memberAdd(["b"]), cluster.memberUpdate(id, ["b"])]) call.catch(() => {});
  await server.pass();
  const expected = rows.map(([method, , fields]) => {
    const type = `${method.replace(/^(User|Role)/, "Auth$1").replace("Compact", "Compaction")}Request`;
    const bytes = Reflect.get(pb, `encode${type}`)({ ...Reflect.get(pb, `create${type}`)(), ...fields });
    return `${method} 123m true ${bytes.join()}`;
  });
  const sent = server.calls.map(({ method, headers, messages }) =>
    [method, headers["grpc-timeout"], headers["hasleader"], ...messages].join(" "),
  );
  assert.deepEqual(sent.sort(), expected.sort());
});

test("a transaction is repeated only if no branch at any depth writes", async () => {
  const [get, put] = [op.get("k"), op.put("k", "")];
  for (const [transaction, attempts] of [
    [{ success: [get], failure: [get, op.txn({ success: [get], failure: [get] })] }, 2],
    [{ success: [get, put] }, 1],
    [{ success: [get], failure: [get, op.delete("k")] }, 1],
    [{ success: [op.txn({ failure: [put] })] }, 1],
    [{ failure: [op.txn({ success: [put] })] }, 1],
  ] as const) {
    const { server, client } = setUp();
    server.handle = (call) => call.end(server.calls.length === 1 ? errors.timeout : EMPTY);
    await server.outcome(client.kv.txn(transaction), 100);
    assert.equal(server.calls.length, attempts);
  }
});

test("pages continue after the last key at one revision, up to the limit or the end", async () => {
  for (const [options, expected] of [
    [{}, ["k 0 256", "k1\0 9 1024", "k2\0 9 4096", "k3\0 9 10000"]],
    [{ limit: 301, revision: 4 }, ["k 4 256", "k1\0 4 45"]],
    [{ limit: 256 }, ["k 0 256"]],
    [{ sortOrder: SortOrder.DESCEND }, ["k 0 0"]],
    [{ sortTarget: SortTarget.MOD }, ["k 0 0"]],
  ] as const) {
    const { server, client } = setUp();
    const asked: string[] = [];
    server.handle = (call, message) => {
      const { key, revision, limit } = pb.decodeRangeRequest(message);
      const page = asked.push(`${Buffer.from(key)} ${revision} ${limit}`);
      const kvs = Array(Math.min(limit, 256)).fill({ ...createKeyValue(), key: Buffer.from(`k${page}`) });
      call.end(pb.encodeRangeResponse({ header: headerAt(8 + page), kvs, more: page < 4, count: 0 }));
    };
    await take(client.kv.pages("k", options), 9);
    assert.deepEqual(asked, expected);
  }
});

test("disarming without arguments disarms each alarm, and sync dials only started voters", async () => {
  const { server, client } = setUp();
  const alarms = ([1, 2] as const).map((alarm) => ({ memberId: BigInt(alarm + 5), alarm }));
  server.handle = (call, message) => {
    const { action, ...alarm } = pb.decodeAlarmRequest(message);
    call.end(pb.encodeAlarmResponse({ header: undefined, alarms: [alarms, [], [alarm]][action]! }));
  };
  assert.deepEqual((await client.maintenance.alarmDisarm()).alarms, alarms);
  const members = ["voter", "learner", ""].map((name) => {
    return { ...pb.createMember(), name, isLearner: name === "learner", clientUrls: [`${name}x:1`] };
  });
  server.handle = (call) => call.end(pb.encodeMemberListResponse({ header: undefined, members }));
  await server.outcome(client.sync());
  assert.equal(server.dials.map(({ endpoint }) => endpoint).join(), "a:1,voterx:1");
});

/** Grants leases of 9 s after a delay. Renewals get `results` in turn, a TTL or a status, and then no response. */
function leasing(results: (number | Status)[], grantMillis = 0) {
  const { server, client } = setUp();
  const sent: string[] = [];
  const lease = { header: undefined, id: 7n, ttl: 9, error: "" };
  server.handle = (call) => {
    const result = call.method === "LeaseKeepAlive" ? results.shift() : undefined;
    if (call.method === "LeaseGrant")
      server.clock.after(grantMillis, () => call.end(pb.encodeLeaseGrantResponse(lease)));
    else sent.push(`${call.method === "LeaseRevoke" ? "revoke@" : ""}${server.now}`);
    if (typeof result === "number") call.send(pb.encodeLeaseKeepAliveResponse({ ...lease, ttl: result }));
    else if (result !== undefined) call.end(result);
  };
  return { server, client, sent };
}

test("a session renews three times per TTL, retries what may pass, and revokes a lease that it has lost", async () => {
  const passing = [
    errors.noLeader,
    errors.notSupportedForLearner,
    { code: 13, message: "" },
    { code: 0, message: "" },
  ];
  for (const [results, grantMillis, expected] of [
    [[9, 6, 0], 0, "3000 6000 8000 revoke@8000"],
    [[...passing, 9, 0], 0, "3000 3200 3400 3600 3800 6800 revoke@6800"],
    [[errors.permissionDenied], 0, "3000 revoke@3000"],
    [[], 0, "3000 5000 6334 7223 7816 revoke@8100"],
    [[0], 3000, "3000 revoke@3000"],
    [[9, 0], 3001, "3001 6001 revoke@6001"],
  ] as const) {
    const { server, client, sent } = leasing([...results], grantMillis);
    const opening = client.session();
    await server.pass(12_000);
    const session = await opening;
    assert.deepEqual(
      [sent.join(" "), session.ttlSeconds, session.signal.reason.name],
      [expected, 9, "LostError"],
    );
    assert.deepEqual([await server.outcome(session.done), server.timers.nextDue], [undefined, Infinity]);
    assert.equal(server.calls.at(-2)!.headers["hasleader"], "true");
  }
});

test("a session is not alive after a blocked event loop, and its close waits two seconds for the server", async () => {
  const { server, client } = leasing([]);
  const [session] = await Promise.all([client.session(), server.pass()]);
  const isAliveAt = (now: number): boolean => Boolean(Object.assign(server, { now })) && session.alive;
  assert.deepEqual([8099, 8100, 0].map(isAliveAt), [true, false, true]);
  void session.close();
  assert.deepEqual([session.alive, await server.outcome(session.done, 1999)], [false, "pending"]);
  assert.deepEqual([await server.outcome(session.close(), 1), server.calls.length], [undefined, 2]);
});

test("a single renewal is retried until its deadline, and leaves no stream open", async () => {
  const { server, client, sent } = leasing([errors.noLeader, errors.noLeader, 9]);
  const once = () =>
    server.outcome(
      client.lease.keepAliveOnce(7n, { timeoutMillis: 400 }).then(({ ttl }) => ttl),
      400,
    );
  assert.deepEqual(
    [await once(), await once(), await once()],
    [errors.noLeader.message, 9, "context deadline exceeded"],
  );
  assert.deepEqual([sent.join(), server.calls[2]!.isReset], ["0,200,400,800", true]);
});
