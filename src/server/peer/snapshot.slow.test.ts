// Goal: a snapshot arrives unchanged at the receiver's speed, and every failure causes one report and closes
// the body. Method: bodies that count the requested chunks, between two networks on loopback.
import assert from "node:assert/strict";
import { createServer as createHttpServer, get, type IncomingMessage } from "node:http";
import { connect, createServer, type Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { memberId } from "../../base/brand.ts";
import { type Message, MessageType, newSnapshot } from "../../core/raft/message.ts";
import { confState } from "../../core/raft/testing/lone-node.ts";
import type { SnapshotBody } from "../../member/network/transport.ts";
import { listenOnLoopback } from "../../node/testing/listen.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { selfSignedCertificate } from "../../node/tls/self-signed.ts";
import { silentLogger } from "../../ports/logger.ts";
import { SNAPSHOTS_PER_PEER_MAX } from "./limits.ts";
import { ResumableBody } from "./resumable-body.ts";
import { NO_TLS } from "./testing/no-tls.ts";
import { connectedPair, message, TEST_TIMINGS, TestMember } from "./testing/test-member.ts";

const CHUNK_BYTES = 64 * 1024;

/**
 * A body that reuses two chunk buffers, as SnapshotBody allows: a chunk is overwritten once two more have been
 * requested.
 */
class CountingBody implements SnapshotBody {
  readonly bytesTotal: number;
  readonly isCopy: boolean;
  requested = 0;
  closed = 0;
  readonly #chunks: number;
  readonly #short: boolean;
  readonly #onPiece: () => void;

  constructor(chunks: number, options: { copy?: boolean; short?: boolean; onPiece?: () => void } = {}) {
    this.#chunks = chunks;
    this.bytesTotal = chunks * CHUNK_BYTES;
    this.isCopy = options.copy === true;
    this.#short = options.short === true;
    this.#onPiece = options.onPiece ?? (() => {});
  }

  async *chunks(): AsyncIterable<Uint8Array> {
    const chunks = [Buffer.alloc(CHUNK_BYTES), Buffer.alloc(CHUNK_BYTES)];
    for (let i = 0; i < this.#chunks - (this.#short ? 1 : 0); i++) {
      this.requested++;
      const chunk = chunks[i % 2]!.fill(i + 1);
      this.#onPiece();
      yield chunk;
    }
  }

  close(): void {
    this.closed++;
  }
}

function snapshotTo(from: TestMember, to: TestMember): Message {
  const snapshot = newSnapshot(9, 2, confState([1, 2]), Buffer.from("v2 store"));
  return message(MessageType.MsgSnap, from, to, { snapshot });
}

// The receiver fetches a snapshot in Cairn's copy format, whereas the sender POSTs an etcd database.
for (const copy of [false, true]) {
  const way = copy ? "fetched" : "sent";

  test(`a snapshot arrives unchanged and is reported as sent, ${way}`, async () => {
    const [a, b] = await connectedPair();
    const body = new CountingBody(20, { copy });
    a.network.transport.sendSnapshot(snapshotTo(a, b), body);
    await a.logged("snapshot report", { id: b.localId, failed: false });
    const got = b.snapshots[0]!;
    assert.equal(got.body.length, body.bytesTotal);
    for (let i = 0; i < 20; i++) {
      const chunk = got.body.subarray(i * CHUNK_BYTES, (i + 1) * CHUNK_BYTES);
      assert.ok(chunk.every((byte) => byte === i + 1));
    }
    assert.equal(Buffer.from(got.message.snapshot!.data).toString(), "v2 store");
    assert.deepEqual(got.message.snapshot!.metadata.confState.voters, [1n, 2n]);
    assert.equal(body.closed, 1);
    assert.equal(a.metric(`etcd_network_snapshot_send_success{To="b"}`), "1");
    assert.equal(a.metric(`etcd_network_snapshot_send_inflights_total{To="b"}`), "0");
    await Promise.all([a.close(), b.close()]);
  });

  test(`the sender stops when the buffers of a receiver that does not read are full, ${way}`, async () => {
    const [a, b] = await connectedPair();
    let open = (): void => {};
    b.snapshotGate = new Promise((resolve) => {
      open = resolve;
    });
    const body = new CountingBody(600, { copy, onPiece: () => a.event("asked", {}) });
    a.network.transport.sendSnapshot(snapshotTo(a, b), body);
    await a.logged("asked");
    // The buffers of the kernel and of Node are full when no chunk is requested for many turns.
    for (let before = -1; body.requested > before; ) {
      before = body.requested;
      for (let turn = 0; turn < 200; turn++) await new Promise((resolve) => setImmediate(resolve));
    }
    assert.ok(body.requested < 400, `${body.requested} of 600 chunks were asked for`);
    open();
    await a.logged("snapshot report", { failed: false });
    assert.equal(b.snapshots[0]!.body.length, body.bytesTotal);
    await Promise.all([a.close(), b.close()]);
  });

  test(`a rejection, a short body and an unreachable member are each reported once, ${way}`, async () => {
    const [a, b] = await connectedPair();
    const send = async (body: CountingBody, times: number): Promise<void> => {
      a.network.transport.sendSnapshot(snapshotTo(a, b), body);
      await a.logged("snapshot report", { failed: true }, times);
      await a.until(() => body.closed === 1);
    };
    await send(new CountingBody(3, { copy, short: true }), 1);
    assert.equal(b.snapshots.length, 0, "incomplete snapshots are discarded");
    b.removed.add(a.localId);
    await send(new CountingBody(200, { copy }), 2);
    await b.close();
    await send(new CountingBody(3, { copy }), 3);
    assert.equal(a.metric(`etcd_network_snapshot_send_failures{To="b"}`), "3");
    const unknown = new CountingBody(1, { copy });
    a.network.transport.sendSnapshot({ ...snapshotTo(a, b), to: memberId(99n) }, unknown);
    await a.logged("snapshot report", { id: memberId(99n), failed: true });
    assert.equal(unknown.closed, 1);
    await a.close();
  });

  test(`a member that hangs in the middle of a snapshot times out, ${way}`, async () => {
    const deaf = createServer((socket) => socket.pause());
    const port = await listenOnLoopback(deaf);
    const a = await new TestMember(0xan, { timings: { ...TEST_TIMINGS, snapshotStallMillis: 100 } }).start();
    a.network.transport.addPeer(memberId(0xbn), [`http://127.0.0.1:${port}`]);
    const body = new CountingBody(1000, { copy });
    a.network.transport.sendSnapshot({ ...snapshotTo(a, a), to: memberId(0xbn) }, body);
    await a.logged("snapshot report", { failed: true });
    assert.ok(body.requested < 1000);
    assert.equal(body.closed, 1);
    await a.close();
    deaf.close();
  });

  test(`a removed peer's snapshot ends without a report, ${way}`, async () => {
    const [a, b] = await connectedPair();
    b.snapshotGate = new Promise(() => {});
    const body = new CountingBody(600, { copy, onPiece: () => a.event("asked", {}) });
    a.network.transport.sendSnapshot(snapshotTo(a, b), body);
    await a.logged("asked");
    a.network.transport.removePeer(b.localId);
    await a.logged("removed remote peer");
    while (body.closed === 0) await new Promise((resolve) => setImmediate(resolve));
    assert.equal(a.count("snapshot report"), 0);
    await Promise.all([a.close(), b.close()]);
  });
}

test("a copy is sent if the receiver does not know the sender's URL", async () => {
  const a = await new TestMember(0xan).start();
  const b = await new TestMember(0xbn).start();
  a.knows(b);
  const body = new CountingBody(20, { copy: true });
  a.network.transport.sendSnapshot(snapshotTo(a, b), body);
  await a.logged("snapshot report", { id: b.localId, failed: false });
  assert.equal(b.count("cannot fetch the database snapshot; asking the sender to send it"), 1);
  assert.equal(b.snapshots.length, 1);
  assert.equal(b.snapshots[0]!.body.length, body.bytesTotal);
  assert.equal(body.closed, 1);
  await Promise.all([a.close(), b.close()]);
});

test("an interrupted fetch of a copy is a failure, and the copy is not sent afterwards", async () => {
  const posts: IncomingMessage[] = [];
  const half = createHttpServer((request, response) => {
    if (request.method !== "POST" || request.url !== "/raft/snapshot")
      return void response.writeHead(404).end();
    posts.push(request.resume());
    const headers = { "X-Etcd-Cluster-ID": "c1", "X-Server-Version": "3.7.4" };
    const path = `/raft/snapshot/${request.headers["x-cairn-ticket"]}`;
    get({ port: a.network.ports[0], path, headers }, (fetched) => {
      fetched.once("data", () => {
        fetched.destroy();
        response.writeHead(409).end();
      });
    });
  });
  const port = await listenOnLoopback(half);
  const a = await new TestMember(0xan).start();
  a.network.transport.addPeer(memberId(0xbn), [`http://127.0.0.1:${port}`]);
  const body = new CountingBody(1000, { copy: true });
  a.network.transport.sendSnapshot({ ...snapshotTo(a, a), to: memberId(0xbn) }, body);
  await a.logged("snapshot report", { failed: true });
  assert.equal(posts.length, 1);
  assert.equal(body.closed, 1);
  await a.close();
  half.close();
  half.closeAllConnections();
});

test("a fetch needs a member of the cluster and a ticket", async () => {
  const [a, b] = await connectedPair();
  const ask = (path: string, headers: Record<string, string>): Promise<string> =>
    new Promise((resolve, reject) => {
      const socket = connect(a.network.ports[0]!, "127.0.0.1");
      const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
      socket.write(`GET ${path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n${lines.join("")}\r\n`);
      const reply: Buffer[] = [];
      socket.on("data", (bytes) => reply.push(bytes));
      socket.on("end", () => resolve(Buffer.concat(reply).toString("latin1").split("\r\n")[0]!));
      socket.on("error", reject);
    });
  const member = { "X-Etcd-Cluster-ID": "c1", "X-Server-Version": "3.7.4", "X-Min-Cluster-Version": "3.0.0" };
  assert.equal(await ask("/raft/snapshot/00", {}), "HTTP/1.1 412 Precondition Failed");
  assert.equal(await ask("/raft/snapshot/00", member), "HTTP/1.1 404 Not Found");
  await Promise.all([a.close(), b.close()]);
});

test("a snapshot above the limit of transfers is closed and reported as failed", async (t) => {
  const [a, b] = await connectedPair();
  t.after(() => Promise.all([a.close(), b.close()]));
  const bodies = Array.from(
    { length: SNAPSHOTS_PER_PEER_MAX + 1 },
    () => new CountingBody(1, { copy: true }),
  );
  for (const body of bodies) a.network.transport.sendSnapshot(snapshotTo(a, b), body);
  await a.logged("snapshot report", { failed: false }, SNAPSHOTS_PER_PEER_MAX);
  assert.deepEqual([bodies.at(-1)!.closed, a.count("snapshot report", { failed: true })], [1, 1]);
});

/**
 * Two members behind proxies. `cut` closes or silences the connections that exist, and new ones work.
 * A connection is also closed when `closesAt` returns true for a chunk, which is then lost.
 */
async function proxiedPair(t: TestContext, isSecure: boolean, closesAt?: (chunk: Buffer) => boolean) {
  const files = await selfSignedCertificate({
    directory: temporaryDirectory(),
    hosts: ["127.0.0.1:2380"],
    validityYears: 1,
    clientUsage: true,
    logger: silentLogger,
  });
  const tls = isSecure ? { tls: { ...NO_TLS, ...files, selfSigned: true } } : {};
  const options = {
    ...tls,
    timings: { ...TEST_TIMINGS, probeIntervalMillis: 60_000, readTimeoutMillis: 2000 },
  };
  const [a, b] = [await new TestMember(0xan, options).start(), await new TestMember(0xbn, options).start()];
  const sockets: Socket[] = [];
  for (const [from, to] of [
    [a, b],
    [b, a],
  ] as const) {
    const target = to.network.ports[0]!;
    const proxy = createServer((near) => {
      const far = connect(target, "127.0.0.1");
      const inspect = (chunk: Buffer): void => {
        if (closesAt?.(chunk)) for (const socket of [near, far]) socket.destroy();
      };
      if (closesAt !== undefined) for (const socket of [near, far]) socket.on("data", inspect);
      near.pipe(far).pipe(near);
      for (const socket of [near, far]) sockets.push(socket.on("error", () => {}));
    });
    t.after(() => void proxy.close());
    from.network.transport.addPeer(to.localId, [to.url.replace(/\d+$/, `${await listenOnLoopback(proxy)}`)]);
  }
  const cut = (how: "closed" | "silenced"): void => {
    for (const socket of sockets) how === "closed" ? socket.destroy() : socket.unpipe();
  };
  t.after(() => Promise.all([a.close(), b.close()]).then(() => cut("closed")));
  await Promise.all([a.connected(b), b.connected(a)]);
  return { a, b, cut };
}

async function joined(chunks: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const parts: Buffer[] = [];
  for await (const chunk of chunks) parts.push(Buffer.from(chunk));
  return Buffer.concat(parts);
}

for (const [how, isSecure] of [
  ["closed", false],
  ["closed", true],
  ["silenced", false],
] as const)
  test(`a copy is resumed when all connections are ${how}${isSecure ? ", over TLS" : ""}`, async (t) => {
    const { a, b, cut } = await proxiedPair(t, isSecure);
    a.network.transport.sendSnapshot(snapshotTo(a, b), new CountingBody(200, { copy: true }));
    await b.logged("chunk");
    cut(how);
    await a.logged("snapshot report");
    assert.equal(a.count("snapshot report", { failed: false }), 1);
    assert.ok(b.count("incoming database snapshot was interrupted; resuming") > 0);
    assert.equal(b.count("receiving database snapshot"), 1);
    assert.ok(b.snapshots[0]!.body.equals(await joined(new CountingBody(200).chunks())));
  });

for (const [what, pattern, times, posts] of [
  ["its offer", /^POST \/raft\/snapshot/, 1, 0],
  ["its first fetch", /^GET \/raft\/snapshot/, 1, 0],
  ["the response to its first fetch", /^HTTP\/1.1 200.*octet-stream/s, 1, 0],
  ["every fetch", /^GET \/raft\/snapshot/, Number.POSITIVE_INFINITY, 1],
] as const)
  test(`a copy is ${posts === 0 ? "fetched" : "posted"} when ${what} is lost`, async (t) => {
    let seen = 0;
    const { a, b } = await proxiedPair(
      t,
      false,
      (chunk) => pattern.test(chunk.toString("latin1")) && seen++ < times,
    );
    a.network.transport.sendSnapshot(snapshotTo(a, b), new CountingBody(20, { copy: true }));
    await a.logged("snapshot report");
    assert.equal(a.count("snapshot report", { failed: false }), 1);
    assert.equal(b.count("cannot fetch the database snapshot; asking the sender to send it"), posts);
    assert.ok(seen > 1);
    assert.ok(b.snapshots[0]!.body.equals(await joined(new CountingBody(20).chunks())));
  });

test("a sender's next snapshot replaces one whose POST was cut in silence", async (t) => {
  const { a, b, cut } = await proxiedPair(t, false);
  a.network.transport.sendSnapshot(snapshotTo(a, b), new CountingBody(600));
  await b.logged("chunk");
  cut("silenced");
  a.network.transport.updatePeer(b.localId, [b.url]);
  a.network.transport.sendSnapshot(snapshotTo(a, b), new CountingBody(1));
  await a.logged("snapshot report");
  assert.deepEqual(
    b.snapshots.map(({ body }) => body.length),
    [CHUNK_BYTES],
  );
});

test("a body can be read again from every offset in its window, and from no other", async () => {
  const whole = Buffer.from(Array.from({ length: 250 }, (_, n) => n));
  async function* source(): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < whole.length; at += 7) yield whole.subarray(at, at + 7);
  }
  const body = new ResumableBody(source(), 96);
  assert.deepEqual(await joined(body.from(0)), whole);
  for (let at = 154; at <= 250; at++) assert.deepEqual(await joined(body.from(at)), whole.subarray(at));
  for (const at of [153, 251, 200.5, Number.NaN])
    await assert.rejects(joined(body.from(at)), /cannot be resumed/);
});
