// Goal: every path of the peer port responds with etcd's codes, headers and messages, and truncated, oversized or
// invalid bodies only affect their own connection. Method: hand-written requests from members and non-members,
// on links in memory.
import assert from "node:assert/strict";
import type { IncomingMessage, OutgoingHttpHeaders } from "node:http";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { type LeaseId, memberId } from "../../base/brand.ts";
import type { Cancellation } from "../../base/cancellation.ts";
import { errors } from "../../base/errors.ts";
import { InputAccount } from "../../base/input-account.ts";
import { MessageType } from "../../core/raft/message.ts";
import { messageToWire } from "../../core/raft/wire-message.ts";
import { RENEWALS_PER_REQUEST } from "../../member/network/transport.ts";
import { EtcdFault } from "../../member/requests/fault.ts";
import type { AuditSink } from "../../service/audit/auditor.ts";
import { encodeMessage } from "../../wire/generated/raftpb.ts";
import { PEER_TIMINGS } from "./limits.ts";
import { MessageEncoder } from "./message-codec.ts";
import { wholeBody } from "./request-body.ts";
import { FROM_A, MemoryNetwork, type Reply } from "./testing/memory-network.ts";
import { CountingBody, snapshotTo } from "./testing/snapshots.ts";
import { append, message, type TestMember } from "./testing/test-member.ts";

function checks(reply: Reply, status: number, body: string): void {
  assert.deepEqual([reply.status, reply.body], [status, body]);
}

test("unsupported methods are rejected, with an Allow header", async (t) => {
  const network = new MemoryNetwork(t);
  const member = network.member(0xbn);
  for (const [method, path, allowed] of [
    ["GET", "/raft", "POST"],
    ["GET", "/raft/snapshot", "POST"],
    ["POST", "/raft/stream/msgapp/a", "GET"],
    ["POST", "/members", "GET"],
    ["GET", "/members/promote/1", "POST"],
    ["POST", "/members/hashkv", "GET"],
    ["POST", "/downgrade/enabled", "GET"],
    ["POST", "/version", "GET"],
    ["GET", "/leases", undefined],
    ["GET", "/leases/internal", undefined],
  ] as const) {
    const reply = await network.call(member, method, path);
    checks(reply, 405, "Method Not Allowed\n");
    assert.equal(reply.headers.allow, allowed, path);
  }
});

test("unknown paths are not found, and unclean ones are redirected", async (t) => {
  const network = new MemoryNetwork(t);
  const member = network.member(0xbn);
  for (const path of ["/", "/raft/other", "/health", "/metrics", "/members/other", "/leases/x"]) {
    checks(await network.call(member, "GET", path), 404, "404 page not found\n");
  }
  assert.equal((await network.call(member, "GET", "//members")).headers.location, "/members");
  assert.equal((await network.call(member, "GET", "/raft/stream")).headers.location, "/raft/stream/");
});

test("members of another cluster or an incompatible version are rejected with the reason", async (t) => {
  const network = new MemoryNetwork(t);
  const member = network.member(0xbn);
  const path = "/raft/stream/message/a";
  const refused = async (headers: OutgoingHttpHeaders, text: string): Promise<void> => {
    const reply = await network.call(member, "GET", path, { ...FROM_A, ...headers });
    checks(reply, 412, text);
    assert.equal(reply.headers["x-etcd-cluster-id"], "c1");
    assert.equal(reply.headers["x-server-version"], "3.7.5");
  };
  await refused({ "X-Etcd-Cluster-ID": "c2" }, "cluster ID mismatch\n");
  await refused({ "X-Server-Version": "2.3.0" }, "incompatible version\n");
  await refused({ "X-Server-Version": "no version" }, "incompatible version\n");
  await refused({ "X-Min-Cluster-Version": "3.8.0" }, "incompatible version\n");
  checks(await network.call(member, "POST", "/raft"), 412, "incompatible version\n");
  const snapshot = await network.call(member, "POST", "/raft/snapshot", {
    ...FROM_A,
    "X-Etcd-Cluster-ID": "1",
  });
  checks(snapshot, 412, "cluster ID mismatch\n");
  const failures = `etcd_network_snapshot_receive_failures{From="UNKNOWN_SNAPSHOT_SENDER"}`;
  assert.equal(member.metric(failures), "1");
});

test("only members get a stream, with valid ids for both sides", async (t) => {
  const network = new MemoryNetwork(t);
  const member = network.member(0xbn);
  const query = (path: string, headers: OutgoingHttpHeaders = {}): Promise<Reply> =>
    network.call(member, "GET", path, { ...FROM_A, "X-Raft-To": "b", ...headers });
  checks(await query("/raft/stream/other/a"), 404, "invalid path\n");
  checks(await query("/raft/stream/message/xyz"), 404, "invalid from\n");
  checks(await query("/raft/stream/message/e"), 404, "error sender not found\n");
  member.removed.add(memberId(0xfn));
  checks(await query("/raft/stream/message/f"), 410, "removed member\n");
  member.network.transport.addPeer(memberId(0xan), ["http://127.0.0.1:1"]);
  checks(await query("/raft/stream/message/a", { "X-Raft-To": "c" }), 412, "to field mismatch\n");
});

test("a single message is accepted, or rejected with the reason", async (t) => {
  const network = new MemoryNetwork(t);
  const member = network.member(0xbn);
  const other = { localId: memberId(0xan) } as TestMember;
  const post = (body: Uint8Array | string): Promise<Reply> =>
    network.call(member, "POST", "/raft", FROM_A, body);
  const encoded = (fields: object): Uint8Array =>
    encodeMessage(messageToWire(message(MessageType.MsgHeartbeat, other, member, fields)));
  checks(await post(encoded({})), 204, "");
  assert.equal(member.messages.length, 1);
  checks(await post(Buffer.of(0xff)), 400, "error unmarshalling raft message\n");
  checks(await post(encoded({ to: 5n })), 500, "error processing raft message\n");
  member.removed.add(memberId(0xan));
  checks(await post(encoded({})), 500, "error processing raft message\n");
  assert.equal(member.messages.length, 1);
});

test("a member that stops accepts no message, so that its peers count one disconnection", async (t) => {
  const network = new MemoryNetwork(t);
  const member = network.member(0xbn);
  const heartbeat = message(MessageType.MsgHeartbeat, { localId: memberId(0xan) } as TestMember, member);
  await member.network.transport.close();
  const reply = await network.call(member, "POST", "/raft", FROM_A, encodeMessage(messageToWire(heartbeat)));
  checks(reply, 500, "error processing raft message\n");
});

test("snapshots with an invalid, truncated or oversized message or a corrupt body are rejected", async (t) => {
  const network = new MemoryNetwork(t);
  const member = network.member(0xbn);
  const other = { localId: memberId(0xan) } as TestMember;
  const head = (type: MessageType, fields: object = {}): Buffer => {
    const encoder = new MessageEncoder();
    const one = message(type, other, member, fields);
    const bytes = Buffer.alloc(encoder.size(one));
    encoder.write(one, bytes, 0);
    return bytes;
  };
  const metadata = {
    index: 9,
    term: 2,
    confState: { voters: [], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false },
  };
  const snapshot = head(MessageType.MsgSnap, { snapshot: { data: Buffer.from("v2"), metadata } });
  const post = (...parts: (Buffer | string)[]): Promise<Reply> =>
    network.call(
      member,
      "POST",
      "/raft/snapshot",
      FROM_A,
      Buffer.concat(parts.map((part) => Buffer.from(part))),
    );
  checks(await post(head(MessageType.MsgApp)), 400, "wrong raft message type\n");
  checks(await post(snapshot.subarray(0, 12)), 400, "failed to decode raft message (unexpected EOF)\n");
  const long = Buffer.from("0000000004000001", "hex");
  checks(await post(long), 400, "failed to decode raft message (rafthttp: error limit exceeded)\n");
  checks(await post(snapshot, "corrupt"), 500, "failed to save KV snapshot (snapshot is corrupt)\n");
  checks(await post(snapshot, "a database"), 204, "");
  assert.equal(member.snapshots[0]!.body.toString(), "a database");
  assert.equal(member.snapshots[0]!.message.snapshot!.metadata.index, 9);
  assert.equal(member.metric(`etcd_network_snapshot_receive_success{From="a"}`), "1");
  assert.equal(member.metric(`etcd_network_snapshot_receive_failures{From="a"}`), "2");
  assert.equal(member.metric(`etcd_network_snapshot_receive_inflights_total{From="a"}`), "0");
  await post(snapshot, "huge");
  assert.equal(member.metric("cairn_snapshots_without_space_total"), "1");
  member.removed.add(memberId(0xan));
  const removed = "failed to process raft message (cannot process message from removed member)\n";
  checks(await post(snapshot), 500, removed);
});

test("members, versions and downgrade are returned as JSON and text", async (t) => {
  const network = new MemoryNetwork(t);
  const member = network.member(0xbn);
  member.memberList.push({
    id: memberId(2n ** 63n + 1n),
    name: "n",
    peerUrls: ["http://p"],
    clientUrls: ["http://c"],
    isLearner: true,
  });
  const list = await network.call(member, "GET", "/members");
  const json = `[{"id":9223372036854775809,"peerURLs":["http://p"],"isLearner":true,"name":"n","clientURLs":["http://c"]}]\n`;
  checks(list, 200, json);
  assert.equal(list.headers["x-etcd-cluster-id"], "c1");
  assert.equal(list.headers["content-type"], "application/json");
  checks(await network.call(member, "POST", "/members/promote/7"), 200, json);
  checks(
    await network.call(member, "GET", "/version"),
    200,
    `{"etcdserver":"3.7.5","etcdcluster":"3.7.0","storage":"3.7.0"}`,
  );
  member.clusterVersion = undefined;
  member.storageVersion = undefined;
  checks(
    await network.call(member, "GET", "/version"),
    200,
    `{"etcdserver":"3.7.5","etcdcluster":"not_decided","storage":"unknown"}`,
  );
  checks(await network.call(member, "GET", "/downgrade/enabled"), 200, "false");
  member.downgrade = new EtcdFault(errors.timeout);
  checks(
    await network.call(member, "GET", "/downgrade/enabled"),
    500,
    "failed linearized read: etcdserver: request timed out\n",
  );
});

test("a failed promotion returns the status code of its reason", async (t) => {
  const network = new MemoryNetwork(t);
  const member = network.member(0xbn);
  const promote = (id: string): Promise<Reply> => network.call(member, "POST", `/members/promote/${id}`);
  checks(await promote("x1"), 404, "member x1 not found in cluster\n");
  checks(await promote("18446744073709551616"), 404, "member 18446744073709551616 not found in cluster\n");
  for (const [error, status, text] of [
    [errors.memberNotFound, 404, "membership: ID not found\n"],
    [errors.memberNotLearner, 412, "membership: can only promote a learner member\n"],
    [
      errors.learnerNotReady,
      412,
      "etcdserver: can only promote a learner member which is in sync with leader\n",
    ],
    [errors.timeout, 500, `{"message":"Internal Server Error"}`],
  ] as const) {
    member.promotion = new EtcdFault(error);
    checks(await promote("7"), status, text);
  }
});

test("lease requests fail if they are invalid, name a missing lease, or reach a member that is not the leader", async (t) => {
  const network = new MemoryNetwork(t);
  const member = network.member(0xbn);
  const post = (path: string, body: Uint8Array | string): Promise<Reply> =>
    network.call(member, "POST", path, {}, body);
  for (const path of ["/leases", "/leases/internal"]) {
    checks(await post(path, Buffer.of(0xff)), 400, "error unmarshalling request\n");
    checks(await post(path, Buffer.alloc(64 * 1024 + 1)), 413, "request body too large\n");
    checks(await post(path, ""), 404, "lease not found\n");
    member.lease = new EtcdFault(errors.timeout);
    checks(await post(path, ""), 408, "waiting for node to catch up its applied index has timed out\n");
    member.lease = new EtcdFault(errors.notPrimary);
    checks(await post(path, ""), path === "/leases" ? 400 : 500, "not a primary lessor\n");
    member.lease = { ttl: -1, grantedTtl: 0, keys: [] };
  }
  for (const bytes of [7, 8 * (RENEWALS_PER_REQUEST + 1)])
    checks(await post("/cairn/leases", Buffer.alloc(bytes)), 400, "error unmarshalling request\n");
});

test("hash requests fail if they are invalid, come from another cluster, or name a missing revision", async (t) => {
  const network = new MemoryNetwork(t);
  const member = network.member(0xbn);
  const query = (body: string, headers: OutgoingHttpHeaders = {}): Promise<Reply> =>
    network.call(member, "GET", "/members/hashkv", { "Content-Length": body.length, ...headers }, body);
  checks(await query("{"), 400, "error unmarshalling request\n");
  // Valid JSON, so only the size limit rejects it.
  checks(await query(`{"revision":3}`.padEnd(70_000)), 400, "error unmarshalling request\n");
  checks(await query("{}", { "X-Etcd-Cluster-ID": "c2" }), 412, "cluster ID mismatch\n");
  checks(await query(`{"revision":3}`), 400, "mvcc: required revision has been compacted\n");
  member.hash = new EtcdFault(errors.futureRevision);
  checks(await query(`{"revision":3}`), 400, "mvcc: required revision is a future revision\n");
  const ids = { memberId: member.localId, clusterId: member.clusterId, term: 4 };
  member.hash = { hash: 4_000_000_000, revision: 7, hashRevision: 6, compactRevision: -1, ...ids };
  const told = `{"header":{"revision":7},"hash":4000000000,"compact_revision":-1,"hash_revision":6}`;
  checks(await query(`{"revision":6}`), 200, told);
});

test("an unknown member that announces too many URLs is not remembered", async (t) => {
  const network = new MemoryNetwork(t);
  const member = network.member(0xbn);
  await network.call(member, "POST", "/raft", { ...FROM_A, "X-PeerURLs": "http://a,".repeat(2000) });
  assert.equal(member.lines("added new remote peer").length, 0);
  await network.call(member, "POST", "/raft", { ...FROM_A, "X-PeerURLs": "http://a,".repeat(1000) });
  assert.equal(member.lines("added new remote peer").length, 1);
});

test("a body that stalls or is cut never reaches raft, but a slow one does", async (t) => {
  const network = new MemoryNetwork(t);
  const member = network.member(0xbn);
  const body = encodeMessage(messageToWire(message(MessageType.MsgHeartbeat, member, member, { commit: 7 })));
  // Without its last field, the message is still valid.
  const begin = () => network.begin(member, "POST /raft", FROM_A, body.length, body.subarray(0, -2));
  const [stalled, cut, slow] = [begin(), begin(), begin()];
  await network.advance();
  cut.client.destroy();
  for (const byte of body.subarray(-2)) {
    assert.ok(stalled.isOpen);
    await network.advance(PEER_TIMINGS.readTimeoutMillis - 100);
    slow.client.write(Buffer.of(byte));
  }
  await network.advance();
  assert.deepEqual([stalled.isOpen, member.count("failed to read Raft message")], [false, 2]);
  assert.deepEqual(
    member.messages.map(({ commit }) => commit),
    [7],
  );
});

test("a hash is abandoned when the requesting member has timed out", async (t) => {
  const network = new MemoryNetwork(t);
  const member = network.member(0xbn);
  let cancellation: Cancellation | undefined;
  member.hashKv = (_revision, given) => {
    cancellation = given;
    return new Promise(() => {});
  };
  const link = network.begin(member, "GET /members/hashkv", {}, 2, Buffer.from("{}"));
  await network.advance();
  assert.equal(cancellation!.isCanceled, false);
  link.client.destroy();
  await network.advance();
  assert.equal(cancellation!.isCanceled, true);
});

test("bodies share one memory limit, and return their share however they end", async () => {
  const account = new InputAccount(() => 10_000);
  const begin = (bytes: number) => {
    const request = new PassThrough();
    request.write(Buffer.alloc(bytes));
    const whole = wholeBody(request as unknown as IncomingMessage, 8000, 3_600_000, account);
    return {
      request,
      result: whole.then(
        ({ length }) => length,
        (error: Error) => error.message,
      ),
    };
  };
  assert.equal(await begin(8001).result, "request body too large");
  const endless = begin(7000);
  await setImmediate();
  const small = begin(3000);
  small.request.end(Buffer.alloc(1));
  assert.deepEqual([await endless.result, await small.result, account.bytes], ["unexpected EOF", 3001, 0]);
});

test("each request that gives or takes data has an audit line", async (t) => {
  const network = new MemoryNetwork(t);
  const uses = new Set<string>();
  const write: AuditSink["write"] = ({ bytes, length }) => {
    const { method, keys = [] } = JSON.parse(`{${Buffer.from(bytes.subarray(1, length))}}`);
    uses.add([method, ...keys.map(({ op }: { op: string }) => op)].join(" "));
  };
  const [a, b] = [network.member(0xan), network.member(0xbn, { audit: { write } })];
  b.lease = { ttl: 1, grantedTtl: 1, keys: [Buffer.from("k")] };
  const { client, transport } = a.network;
  const wanted = [{ kind: "entry", index: 1, term: 1, type: 0, length: 1 } as const];
  const records = async (act: () => unknown, ...expected: string[]): Promise<void> => {
    uses.clear();
    act();
    await network.advance(200);
    uses.delete("PeerConnection");
    assert.deepEqual([...uses], expected);
  };
  await records(() => client.leaseTimeToLive([b.url], 1n as LeaseId, true, 1000), "PeerLease get");
  await records(() => client.renewLeases([b.url], [1n as LeaseId], 1000), "PeerLease");
  await records(() => client.copies([b.url], { history: new Uint8Array(0), wanted }, 1000), "PeerCopies get");
  await records(() => client.holdings([b.url], { term: 1, first: 1, last: 1 }, 1000), "PeerEntries get");
  a.knows(b);
  await records(() => transport.send([message(MessageType.MsgHeartbeat, a, b)]), "PeerMessage");
  await records(() => transport.send([append(a, b, 1, "x")]), "PeerMessage put delete");
  await records(
    () => transport.sendSnapshot(snapshotTo(a, b), new CountingBody(1)),
    "PeerMessage put delete",
  );
  await records(() => b.knows(a), "PeerStream watch");
  await records(
    () => b.network.transport.sendSnapshot(snapshotTo(b, a), new CountingBody(1)),
    "PeerSnapshot get",
  );
});
