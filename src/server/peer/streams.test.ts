// Goal: a stream carries its messages unchanged and in order, holds a bounded queue, and is replaced when it is dead but
// not when it is merely slow. Method: two members on links in memory, whose bytes the test releases, on virtual time.
import assert from "node:assert/strict";
import type { RequestListener } from "node:http";
import { test } from "node:test";
import { memberId } from "../../base/brand.ts";
import { type Message, MessageType, newEntry } from "../../core/raft/message.ts";
import { messageToWire } from "../../core/raft/wire-message.ts";
import { SeededRandom } from "../../sim/random.ts";
import { forEachSeed } from "../../sim/testing/seeds.ts";
import { encodeMessage } from "../../wire/generated/raftpb.ts";
import { PEER_TIMINGS, peerTimings, STREAM_QUEUE_BYTES_MAX, STREAM_QUEUE_MESSAGES_MAX } from "./limits.ts";
import { LINK_WINDOW_BYTES, type MemoryLink } from "./testing/memory-link.ts";
import { MemoryNetwork } from "./testing/memory-network.ts";
import { append, message, type TestMember } from "./testing/test-member.ts";

/** The requests for the two streams from a to b. */
const APPENDS = "GET /raft/stream/msgapp/b";
const MESSAGES = "GET /raft/stream/message/b";
const LOST = "lost TCP streaming connection with remote peer";
const DROPPED = "dropped internal Raft message since sending buffer is full";
const STREAM_HEADERS = { "X-Server-Version": "3.7.5" };

function appendOf(from: TestMember, to: TestMember, index: number, data: Uint8Array): Message {
  return { ...append(from, to, index), entries: [newEntry(1, index + 1, 0, data)] };
}

function summary({ type, from, to, term, logTerm, index, commit, entries }: Message): unknown[] {
  const contents = entries.map((entry) => [entry.index, Buffer.from(entry.data).toString("latin1")]);
  return [type, from, to, term, logTerm, index, commit, contents];
}

test("each stream delivers its messages unchanged and in order, however slowly and unevenly it is read", async (t) => {
  const network = new MemoryNetwork(t);
  const pool = Buffer.alloc(4 * LINK_WINDOW_BYTES, new SeededRandom(0).bytes(4099));
  await forEachSeed({ short: 4, long: 300 }, async (random, seed) => {
    const [a, b] = await network.pair();
    const writers = [APPENDS, MESSAGES].map((stream) => network.linksOf(stream)[0]!.server);
    // Small messages share a block, which a blocked socket still refers to. Large ones are written in pieces.
    const windowBytes = seed % 2 === 0 ? LINK_WINDOW_BYTES : 200;
    for (const writer of writers) {
      writer.windowBytes = windowBytes;
      writer.readBytes = () => random.between(1, random.pick([20, windowBytes]));
    }
    const sent: Message[] = [];
    for (let turn = 0, index = 0; turn < 20; turn++) {
      const batch = Array.from({ length: random.between(1, 4) }, () => {
        const length = random.below(random.once(15) ? 3 * windowBytes : random.pick([50, windowBytes / 8]));
        const one = appendOf(a, b, index, pool.subarray(random.below(4099)).subarray(0, length));
        if (random.once(3)) return { ...one, type: MessageType.MsgReadIndexResp };
        index++;
        return one;
      });
      sent.push(...batch);
      a.network.transport.send(batch);
      for (const writer of writers)
        writer.allow(random.below(random.pick([1, windowBytes, 2 * windowBytes])));
      if (!random.once(3)) await network.advance(random.below(60));
    }
    for (const writer of writers) writer.allow();
    await network.advance();
    for (const type of [MessageType.MsgApp, MessageType.MsgReadIndexResp]) {
      const ofType = (all: Message[]): unknown[] => all.filter((one) => one.type === type).map(summary);
      assert.deepEqual(ofType(b.messages), ofType(sent));
    }
    assert.equal(a.count("unreachable") + b.count(LOST), 0);
    await network.clear();
  });
});

test("an append takes its own stream, else the message stream, else the pipeline", async (t) => {
  const network = new MemoryNetwork(t);
  const [a, b] = await network.pair();
  network.onDial = (link) => link.request.startsWith("GET") && "lost";
  const carriers = async (one: Message): Promise<string[]> => {
    const toB = ({ request, client, server }: MemoryLink) =>
      (request.startsWith("GET") ? server : client).delivered;
    const before = network.links.map(toB);
    a.network.transport.send([one]);
    await network.advance();
    assert.deepEqual(summary(b.messages.pop()!), summary(one));
    const used = network.links.filter((link, at) => toB(link) > (before[at] ?? 0));
    return used.map(({ request }) => request.split(" HTTP")[0]!);
  };
  const beat = message(MessageType.MsgHeartbeat, a, b);
  for (const [lost, ofAppend, ofOthers] of [
    [undefined, APPENDS, MESSAGES],
    [APPENDS, MESSAGES, MESSAGES],
    [MESSAGES, "POST /raft", "POST /raft"],
  ] as const) {
    if (lost !== undefined) network.linksOf(lost)[0]!.reset();
    await network.advance();
    assert.deepEqual(await carriers(append(a, b, 1, "x")), [ofAppend]);
    assert.deepEqual(await carriers(beat), [ofOthers]);
  }
  assert.equal(a.count("unreachable", { id: b.localId }), 2, "raft learns of each lost stream");
  assert.equal(a.count("connected", { id: b.localId }), 1);
});

test("a new connection starts without the state and the partial frame of the previous one", async (t) => {
  const network = new MemoryNetwork(t);
  const [a, b] = await network.pair();
  const [first, lost, next] = [append(a, b, 4, "one"), append(a, b, 5, "two"), append(a, b, 6, "three")];
  a.network.transport.send([first]);
  await network.advance();
  const [link] = network.linksOf(APPENDS);
  link!.resetAfter(link!.server, 20);
  a.network.transport.send([lost]);
  await network.advance(PEER_TIMINGS.redialIntervalMillis);
  a.network.transport.send([next]);
  await network.advance();
  assert.deepEqual(b.messages.map(summary), [first, next].map(summary));
  assert.equal(network.linksOf(APPENDS).length, 2);
});

test("a full queue drops and reports messages, omits empty appends silently, and has room again once it is read", async (t) => {
  const network = new MemoryNetwork(t);
  const [a, b] = await network.pair();
  const { transport } = a.network;
  const [link] = network.linksOf(APPENDS);
  for (const round of [1, 2]) {
    link!.stall();
    transport.send([appendOf(a, b, 0, new Uint8Array(2 * LINK_WINDOW_BYTES))]);
    await network.advance();
    transport.send(Array(STREAM_QUEUE_MESSAGES_MAX).fill(append(a, b, 1)));
    assert.equal(a.count(DROPPED), 3 * (round - 1));
    transport.send(Array(STREAM_QUEUE_MESSAGES_MAX / 2 + 3).fill(append(a, b, 1, "x")));
    assert.equal(a.count(DROPPED), 3 * round);
    assert.equal(a.count("unreachable"), round - 1, "raft is not called from within its own call");
    link!.proceed();
    await network.advance();
    assert.equal(a.count("unreachable"), round);
    assert.equal(b.messages.splice(0).length, STREAM_QUEUE_MESSAGES_MAX);
  }
});

test("the bytes that wait for a member that does not read are bounded, whether or not they were flushed", async (t) => {
  const network = new MemoryNetwork(t);
  const [a, b] = await network.pair();
  // Bytes that were delivered no longer count.
  const small = appendOf(a, b, 0, new Uint8Array(100_000));
  a.network.transport.send([small]);
  await network.advance();
  network.linksOf(APPENDS)[0]!.stall();
  const large = appendOf(a, b, 0, new Uint8Array(STREAM_QUEUE_BYTES_MAX / 4 - 10_000));
  a.network.transport.send([large, large]);
  a.network.transport.send([large, large, small, small]);
  assert.equal(a.count(DROPPED), 1);
});

test("a blocked writer gives up after the write timeout, later while it hears the member, and never while bytes move", async (t) => {
  const network = new MemoryNetwork(t);
  const timings = { ...PEER_TIMINGS, writeTimeoutMillis: 1000, probeIntervalMillis: 3_600_000 };
  for (const [state, expected] of [
    ["unheard", 1500],
    ["heard", 12_500],
    ["moving", undefined],
  ] as const) {
    const [a, b] = await network.pair({ timings });
    network.onDial = () => "lost";
    const [link] = network.linksOf(APPENDS);
    link!.stall();
    if (state !== "heard") for (const other of network.links) other.stall();
    a.network.transport.send([appendOf(a, b, 0, new Uint8Array(8 * LINK_WINDOW_BYTES))]);
    const isLost = (): boolean => link!.server.destroyed;
    if (expected === undefined) {
      for (let step = 0; step < 6; step++) {
        link!.server.allow(LINK_WINDOW_BYTES + 100);
        await network.advance(900);
      }
      assert.ok(!isLost());
    } else {
      // The reader's own timeout must not end the connection first.
      const reading = setInterval(() => link!.server.allow(1), 400);
      const millis = await network.until(isLost);
      clearInterval(reading);
      assert.ok(millis >= expected && millis <= expected + 500, `${state}: ${millis} ms`);
      assert.ok(a.count("unreachable") > 0);
    }
    await network.clear();
  }
});

test("idle streams stay open, and their link heartbeats never reach raft", async (t) => {
  const network = new MemoryNetwork(t);
  const [a, b] = await network.pair();
  const since = a.network.transport.activeSince(b.localId);
  await network.advance(15_000);
  assert.deepEqual(
    network.links.map((link) => link.isOpen),
    [true, true, true, true],
  );
  assert.deepEqual([a.messages, b.messages, a.network.transport.activeSince(b.localId)], [[], [], since]);
  assert.equal(b.count("failed to process Raft message"), 0);
  assert.equal(peerTimings({ readTimeoutMillis: 900 }).heartbeatIntervalMillis, 300);
});

test("a silent stream is replaced after three heartbeats, but in the middle of a message only if the other is silent too", async (t) => {
  const network = new MemoryNetwork(t);
  for (const [bytes, isOutage, expected] of [
    [0, false, 2000],
    [30, false, 5500],
    [30, true, 2500],
  ] as const) {
    const [a, b] = await network.pair();
    const [link] = network.linksOf(APPENDS);
    link!.server.allow(bytes);
    if (isOutage) network.linksOf(MESSAGES)[0]!.stall();
    a.network.transport.send([append(a, b, 1, "x".repeat(100))]);
    const millis = await network.until(() => network.linksOf(APPENDS).length > 1);
    assert.ok(millis <= expected && millis >= expected - 500, `${millis} ms instead of ${expected}`);
    assert.equal(b.network.transport.activeSince(a.localId), undefined);
    await network.advance();
    assert.notEqual(b.network.transport.activeSince(a.localId), undefined);
    link!.proceed();
    await network.advance();
    assert.deepEqual(b.messages, [], "a replaced stream of appends delivers nothing");
    await network.clear();
  }
});

test("a stream of etcd, which announces no heartbeats, is replaced only after the read timeout", async (t) => {
  const network = new MemoryNetwork(t);
  const url = network.serve("a", (_, response) => response.writeHead(200, STREAM_HEADERS).flushHeaders());
  network.member(0xbn).network.transport.addPeer(memberId(0xan), [url]);
  assert.equal(await network.until(() => network.links.length > 2), 5500);
});

test("during an outage at most four attempts wait, the oldest among them, and a revived stream ends them", async (t) => {
  const network = new MemoryNetwork(t);
  const [a, b] = await network.pair();
  const [link] = network.linksOf(MESSAGES);
  link!.stall();
  a.network.transport.send([message(MessageType.MsgHeartbeat, a, b)]);
  network.onDial = () => "lost";
  const waiting = (): boolean[] =>
    network
      .linksOf(MESSAGES)
      .slice(1)
      .map((attempt) => attempt.isOpen);
  await network.advance(2000 + 5 * 250);
  assert.deepEqual(waiting(), [true, false, false, true, true, true]);
  link!.proceed();
  await network.advance(1000);
  assert.deepEqual(waiting(), Array(6).fill(false));
  assert.deepEqual([b.messages.length, link!.isOpen], [1, true]);
});

test("a stream without a successor is closed when no proposal in it can matter any more", async (t) => {
  const network = new MemoryNetwork(t);
  await network.pair();
  const [link] = network.linksOf(MESSAGES);
  link!.stall();
  network.onDial = () => "lost";
  assert.equal(await network.until(() => link!.client.destroyed), 12_500);
});

test("a refused, ended or invalid stream delivers nothing, and is dialled again at the redial interval", async (t) => {
  const network = new MemoryNetwork(t);
  const refuse =
    (status: number, text = "", headers = STREAM_HEADERS): RequestListener =>
    (_, response) =>
      response.writeHead(status, headers).end(text);
  const cases: [RequestListener, reason: string | undefined][] = [
    [refuse(410), "the member has been permanently removed from the cluster"],
    [refuse(404), "peer a failed to find local node b"],
    [refuse(403), "unhandled http status 403"],
    [refuse(503), "unhandled http status 503"],
    [refuse(412, "cluster ID mismatch\n"), "cluster ID mismatch"],
    [refuse(412, "incompatible version\n"), "incompatible version"],
    [refuse(412, "the members have different histories\n"), "the members have different histories"],
    [refuse(412, "other\n"), 'unhandled error "other\\n" when precondition failed'],
    // A proxy that responds with 410 sends no version, and must not stop the member.
    [refuse(410, "", { "X-Server-Version": "" }), undefined],
    [refuse(200), undefined],
    [
      (_, response) => response.writeHead(200, STREAM_HEADERS).write(Buffer.alloc(9, 0xff)),
      "rafthttp: error limit exceeded",
    ],
    [(request) => request.socket.destroy(), "EOF"],
    [(request) => request.socket.write("nonsense\r\n\r\n"), 'malformed HTTP response "nonsense"'],
  ];
  for (const [handler, reason] of cases) {
    let otherClusters = 0;
    const b = network.member(0xbn, {
      lineage: { text: "x", admits: () => true, metOtherCluster: () => otherClusters++ },
    });
    b.network.transport.addPeer(memberId(0xan), [network.serve("a", handler)]);
    await network.advance(150);
    assert.deepEqual(
      network.linksOf(MESSAGES).map((link) => link.client.destroyed),
      [true, true],
      reason,
    );
    const errors = [
      ...b.lines("peer deactivated again"),
      ...b.lines("peer became inactive (message send to peer failed)"),
    ].map((line) => JSON.parse(line).error);
    assert.ok(
      reason === undefined ? errors.length === 0 : errors.some((error) => error.endsWith(`(${reason})`)),
      `${reason}: ${errors}`,
    );
    assert.equal(b.removedSelf > 0, handler === cases[0]![0], reason);
    assert.equal(otherClusters > 0, reason === "cluster ID mismatch");
    assert.deepEqual(b.messages, []);
    await network.clear();
  }
});

test("the first attempt that connects ends the others, and no further one starts while it waits for its response", async (t) => {
  const network = new MemoryNetwork(t);
  await network.pair();
  network.linksOf(MESSAGES)[0]!.stall();
  network.onDial = () => "lost";
  await network.advance(2300);
  network.onDial = (link) => link.stall();
  await network.advance(1000);
  assert.deepEqual(
    network.linksOf(MESSAGES).map((link) => link.isOpen),
    [true, false, false, true],
  );
});

test("nothing behind an invalid frame is delivered, even if it arrives in the same packet", async (t) => {
  const network = new MemoryNetwork(t);
  const b = network.member(0xbn);
  const valid = Buffer.from(encodeMessage(messageToWire(message(MessageType.MsgHeartbeat, b, b))));
  const chunks = [valid, Buffer.of(0xff), valid].map(
    (frame) =>
      `${(8 + frame.length).toString(16)}\r\n${"\0".repeat(7)}${String.fromCharCode(frame.length, ...frame)}\r\n`,
  );
  const head = "HTTP/1.1 200 OK\r\nX-Server-Version: 3.7.5\r\nTransfer-Encoding: chunked\r\n\r\n";
  const url = network.serve("a", ({ socket }) => socket.write(head + chunks.join(""), "latin1"));
  network.onDial = (link) => link.request.startsWith(APPENDS) && "lost";
  b.network.transport.addPeer(memberId(0xan), [url]);
  await network.advance();
  assert.deepEqual([b.messages.length, b.count(LOST)], [1, 1]);
});

test("a member that has ended is reported once, and one that is still connected never is", async (t) => {
  const network = new MemoryNetwork(t);
  const [a, b] = await network.pair();
  a.network.transport.updatePeer(b.localId, ["http://nowhere:2380"]);
  for (const link of network.linksOf("GET /raft/stream/message/a")) link.server.destroy();
  await network.advance(1000);
  assert.equal(a.count("exited"), 0);
  await network.stop(b);
  await network.advance(1000);
  assert.equal(a.count("exited", { id: b.localId }), 1);
});
