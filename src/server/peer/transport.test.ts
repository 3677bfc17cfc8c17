// Goal: a message reaches only the member that it names, a proposal is never posted twice, and every loss is reported.
// Method: members on links in memory, and peer ports whose responses the test chooses.
import assert from "node:assert/strict";
import type { ServerResponse } from "node:http";
import { test } from "node:test";
import { memberId } from "../../base/brand.ts";
import { EMPTY } from "../../base/bytes.ts";
import { type Message, MessageType, NONE, newEntry } from "../../core/raft/message.ts";
import { MetricsRegistry } from "../../node/metrics/registry.ts";
import {
  PEER_TIMINGS,
  PIPELINE_CONNECTIONS,
  PIPELINE_QUEUE_BYTES_MAX,
  PIPELINE_QUEUE_MAX,
  REMOTES_MAX,
  STREAM_QUEUE_MESSAGES_MAX,
} from "./limits.ts";
import { parseMessage } from "./message-codec.ts";
import { PeerMetrics, SENDERS_MAX } from "./peer-metrics.ts";
import { FROM_A, type MemberOptions, MemoryNetwork } from "./testing/memory-network.ts";
import { append, message, type TestMember } from "./testing/test-member.ts";
import type { HttpTransport } from "./transport.ts";
import { UrlPicker } from "./url-picker.ts";

const { MsgHeartbeat, MsgProp } = MessageType;
const B = { localId: memberId(0xbn) } as TestMember;
const DROPPED = "dropped internal Raft message since sending buffer is full";

/** Member a, whose peer b never opens a stream. `posts` are the posted messages, with their unsent responses. */
function withPipeline(network: MemoryNetwork, options: MemberOptions = {}) {
  const posts: { readonly index: number; readonly response: ServerResponse }[] = [];
  const url = network.serve("b", async (request, response) => {
    const { index } = parseMessage(Buffer.concat(await request.toArray()));
    posts.push({ index, response });
  });
  network.onDial = (link) => link.request.startsWith("GET") && "lost";
  const a = network.member(0xan, options);
  a.network.transport.addPeer(B.localId, [url]);
  const send = (type: MessageType, ...indexes: number[]): Promise<void> => {
    a.network.transport.send(indexes.map((index) => message(type, a, B, { index })));
    return network.advance();
  };
  const respond = (at: number, status = 204, text = ""): Promise<void> => {
    posts[at]!.response.writeHead(status).end(text);
    return network.advance();
  };
  return { a, posts, send, respond, posted: () => posts.map(({ index }) => index) };
}

test("a message whose reused connection closes is posted once more, but a proposal never", async (t) => {
  const network = new MemoryNetwork(t);
  for (const [type, isReused, expected] of [
    [MsgHeartbeat, true, [1, 2, 3, 3]],
    [MsgHeartbeat, false, [3]],
    [MsgProp, true, [1, 2, 3]],
    [MsgProp, false, [3]],
  ] as const) {
    const { a, posts, send, respond, posted } = withPipeline(network);
    if (isReused) {
      await send(type, 1, 2);
      for (const at of [0, 1]) await respond(at);
    }
    await send(type, 3);
    for (let at = isReused ? 2 : 0; at < posts.length; at++) {
      posts[at]!.response.destroy();
      await network.advance();
    }
    assert.deepEqual([posted(), a.count("unreachable")], [expected, 1]);
    await network.clear();
  }
});

test("only 204 is a delivery, and only 403 stops the member", async (t) => {
  const network = new MemoryNetwork(t);
  const { a, send, respond } = withPipeline(network);
  let failures = 0;
  for (const [at, status] of [204, 200, 404, 410, 412, 500, 204, 403].entries()) {
    await send(MsgProp, at);
    await respond(at, status);
    if (status !== 204) failures++;
    const isActive = a.network.transport.activeSince(B.localId) !== undefined;
    assert.deepEqual(
      [isActive, a.count("unreachable"), a.removedSelf],
      [status === 204, failures, Number(status === 403)],
      `${status}`,
    );
  }
});

test("a pipeline posts four messages at a time, in order, and skips proposals whose clients have timed out", async (t) => {
  const network = new MemoryNetwork(t);
  const { a, send, respond, posted } = withPipeline(network);
  await send(MsgHeartbeat, 1, 2, 3, 4, 5, 6, 7, 8, 9);
  await send(MsgProp, 10);
  await send(MsgHeartbeat, 11);
  assert.deepEqual(posted(), [1, 2, 3, 4]);
  await network.advance(PEER_TIMINGS.readTimeoutMillis + 10);
  assert.deepEqual(posted().slice(4), [5, 6, 7, 8], "a request that times out is not repeated");
  assert.ok(a.count("unreachable") > 0);
  await send(MsgProp, 12);
  await network.advance(PEER_TIMINGS.proposalLifetimeMillis - PEER_TIMINGS.readTimeoutMillis);
  for (const at of [4, 5, 6, 7]) await respond(at);
  assert.deepEqual(posted().slice(8), [9, 11, 12]);
});

test("a pipeline keeps a limited number of messages, proposals and bytes, and frees what leaves its queue", async (t) => {
  const network = new MemoryNetwork(t);
  const accepted = (a: TestMember, one: Message, tries: number): number => {
    const before = a.count(DROPPED);
    a.network.transport.send(Array(tries).fill(one));
    return tries - (a.count(DROPPED) - before);
  };
  const { a } = withPipeline(network);
  assert.equal(accepted(a, message(MsgHeartbeat, a, B), 100), PIPELINE_CONNECTIONS + PIPELINE_QUEUE_MAX);
  assert.equal(
    accepted(a, message(MsgProp, a, B), STREAM_QUEUE_MESSAGES_MAX),
    STREAM_QUEUE_MESSAGES_MAX - PIPELINE_QUEUE_MAX,
  );
  await network.clear();
  const other = withPipeline(network, { timings: { ...PEER_TIMINGS, proposalLifetimeMillis: 1000 } });
  await other.send(MsgHeartbeat, 1, 2, 3, 4);
  const entries = [newEntry(1, 1, 0, new Uint8Array(PIPELINE_QUEUE_BYTES_MAX / 2))];
  const small = message(MsgProp, other.a, B);
  const large = { ...small, entries };
  assert.deepEqual([accepted(other.a, large, 3), accepted(other.a, small, 1)], [2, 0]);
  network.onDial = () => "lost";
  other.posts[0]!.response.destroy();
  await network.advance();
  assert.equal(accepted(other.a, large, 2), 1);
  await network.advance(1100);
  // A new stream takes the proposals out of the queue, and is then lost.
  const stream = network.begin(
    other.a,
    "GET /raft/stream/message/b",
    { ...FROM_A, "X-Raft-To": "a" },
    0,
    EMPTY,
  );
  network.onDial = (link) => link !== stream && "lost";
  await network.advance();
  stream.reset();
  await network.advance();
  assert.deepEqual([other.a.count("connected"), accepted(other.a, small, 1)], [1, 1]);
});

test("the posts to a peer end when it is removed, and those to an unknown member when it becomes a peer", async (t) => {
  const network = new MemoryNetwork(t);
  const { a, send, posted } = withPipeline(network);
  const transport = a.network.transport as HttpTransport;
  await send(MsgProp, 1, 2, 3, 4, 5);
  transport.removePeer(B.localId);
  transport.addRemote(B.localId, "http://b:2380");
  await send(MsgProp, 6);
  transport.addPeer(B.localId, ["http://b:2380"]);
  await network.advance();
  assert.deepEqual([posted(), a.count("unreachable")], [[1, 2, 3, 4, 6], 0]);
  assert.ok(network.linksOf("POST").every((link) => !link.isOpen));
});

test("a post that fails after the streams are back is not reported to raft", async (t) => {
  const network = new MemoryNetwork(t);
  const [a, b] = [network.member(0xan), network.member(0xbn)];
  a.knows(b);
  network.onDial = (link) => link.request.startsWith("POST") && link.stall();
  a.network.transport.send([message(MsgHeartbeat, a, b)]);
  b.knows(a);
  await network.advance(200);
  network.linksOf("POST")[0]!.reset();
  await network.advance();
  assert.deepEqual([a.count("unreachable"), a.network.transport.activeSince(b.localId)], [0, undefined]);
  await network.advance(PEER_TIMINGS.heartbeatIntervalMillis);
  assert.notEqual(a.network.transport.activeSince(b.localId), undefined);
});

test("the messages of one call go to their own members, and nowhere if the member is unknown", async (t) => {
  const network = new MemoryNetwork(t);
  const [a, b] = await network.pair();
  const c = network.member(0xcn);
  a.knows(c);
  a.knows(c);
  c.knows(a);
  await network.advance();
  const beat = (to: bigint, index: number): Message => ({
    ...message(MsgHeartbeat, a, b, { index }),
    to: memberId(to),
  });
  a.network.transport.send([beat(NONE, 1), beat(0xbn, 2), beat(0xdn, 3), append(a, c, 4), beat(0xbn, 5)]);
  await network.advance();
  assert.deepEqual(
    [b, c].map(({ messages }) => messages.map(({ index }) => index)),
    [[2, 5], [4]],
  );
  assert.equal(network.links.length, 8);
});

test("raft gets no message from a removed member or for another member, on a stream or in a post", async (t) => {
  const network = new MemoryNetwork(t);
  for (const hasStreams of [true, false]) {
    network.onDial = (link) => !hasStreams && link.request.startsWith("GET") && "lost";
    const [a, b] = await network.pair();
    const deliver = async (fields: Partial<Message>): Promise<number> => {
      const transport = a.network.transport as HttpTransport;
      transport.peer(b.localId)!.send(message(MsgHeartbeat, a, b, fields));
      transport.peer(b.localId)!.flush();
      await network.advance();
      return b.messages.splice(0).length;
    };
    assert.deepEqual([await deliver({}), await deliver({ to: memberId(0xcn) })], [1, 0]);
    b.removed.add(a.localId);
    assert.equal(await deliver({}), 0);
    assert.equal(a.removedSelf, 0, "a misdirected message does not stop its sender");
    await network.clear();
  }
});

test("a removed peer and a closed transport have no connections, dial nothing and report nothing", async (t) => {
  const network = new MemoryNetwork(t);
  for (const how of ["removed", "closed"]) {
    const [a, b] = await network.pair({ timings: PEER_TIMINGS });
    const { transport } = a.network;
    if (how === "removed") transport.removePeer(b.localId);
    else await transport.close();
    b.network.transport.send([append(b, a, 1, "lost")]);
    await network.advance();
    assert.ok(
      network.links.every((link) => !link.isOpen),
      "without help from the other member",
    );
    if (how === "closed") a.knows(b);
    transport.send([append(a, b, 1, "lost")]);
    b.network.transport.removePeer(a.localId);
    await network.advance(10_000);
    assert.deepEqual(
      network.links.map((link) => link.isOpen),
      [false, false, false, false],
      how,
    );
    assert.deepEqual(
      [a.messages, b.messages, a.count("unreachable"), transport.activeSince(b.localId)],
      [[], [], 0, undefined],
    );
    if (how === "removed") assert.doesNotMatch(a.metrics.text(), /="b"/);
    await network.clear();
  }
});

test("a URL that fails is followed by the next, and an update replaces them all", async (t) => {
  const network = new MemoryNetwork(t);
  const [a, b, moved] = [network.member(0xan), network.member(0xbn), network.member(0xcn)];
  network.onDial = (link) => link.request.startsWith("GET") && "lost";
  const { transport } = a.network;
  transport.addPeer(b.localId, ["http://nobody:2380", b.url]);
  const post = async (): Promise<string> => {
    transport.send([message(MsgHeartbeat, a, b)]);
    await network.advance();
    return `http://${network.linksOf("POST").at(-1)!.authority}`;
  };
  assert.deepEqual([await post(), await post(), await post()], ["http://nobody:2380", b.url, b.url]);
  transport.updatePeer(b.localId, [moved.url]);
  transport.updatePeer(b.localId, []);
  assert.equal(await post(), moved.url);
  await network.clear();
  const reader = network.member(0xan);
  network.member(0xbn).knows(reader);
  reader.network.transport.addPeer(b.localId, ["http://nobody:2380", b.url]);
  await network.advance(PEER_TIMINGS.redialIntervalMillis);
  assert.equal(network.links.filter((link) => link.isOpen && link.authority === "b:2380").length, 2);
  const picker = new UrlPicker(["1", "2", "3"]);
  for (const url of ["1", "1", "3"]) picker.unreachable(url);
  assert.deepEqual(picker.urls, ["2", "3", "1"], "one failure that is reported twice skips no URL");
});

test("peers that are added, updated and removed before the member exists are dialled as they were left", async (t) => {
  const network = new MemoryNetwork(t);
  const a = network.unconnectedMember(0xan);
  const { transport } = a.network;
  for (const id of [0xbn, 0xcn]) transport.addPeer(memberId(id), ["http://old:2380"]);
  for (const id of [0xbn, 0xdn]) transport.updatePeer(memberId(id), ["http://new:2380"]);
  transport.removePeer(memberId(0xcn));
  assert.equal((await network.call(a, "GET", "/members")).status, 503);
  a.network.connect(a, a);
  assert.deepEqual(
    network.links.slice(1).map(({ authority }) => authority),
    ["new:2380", "new:2380"],
  );
});

test("a member that is not in the configuration yet gets responses at its announced URL, unless it was removed", async (t) => {
  const network = new MemoryNetwork(t);
  for (const state of ["unknown", "removed before", "removed afterwards"]) {
    const [a, b] = [network.member(0xan), network.member(0xbn)];
    if (state === "removed before") b.removed.add(a.localId);
    await network.call(b, "POST", "/raft", { ...FROM_A, "X-PeerURLs": `nonsense, ${a.url}` });
    if (state === "removed afterwards") b.network.transport.removePeer(a.localId);
    b.network.transport.send([message(MessageType.MsgAppResp, b, a)]);
    await network.advance();
    assert.equal(a.messages.length, Number(state === "unknown"), state);
    await network.clear();
  }
});

test("unknown senders occupy a limited number of pipelines and metric labels", (t) => {
  const a = new MemoryNetwork(t).member(0xan);
  const transport = a.network.transport as HttpTransport;
  transport.addRemote(a.localId, "http://x:2380");
  for (let id = 0x100n; id < 0x100 + REMOTES_MAX + 5; id++)
    transport.addRemote(memberId(id), "http://x:2380");
  assert.deepEqual(
    [a.count("added new remote peer"), a.count("added new remote peer", { "remote-peer-id": "a" })],
    [REMOTES_MAX, 0],
  );
  const registry = new MetricsRegistry();
  const metrics = new PeerMetrics(registry, a.localId, () => false);
  for (let id = 0n; id < SENDERS_MAX + 5; id++) metrics.received(id, 1);
  assert.match(registry.text(), /received_bytes_total\{From="unknown"\} 5\n/);
});

test("probes warn of a member that does not respond, and of one whose clock is behind", async (t) => {
  const network = new MemoryNetwork(t);
  network.onDial = (link) => link.request.startsWith("GET /raft/stream") && "lost";
  const late = network.serve("c", (_, response) => response.end('{"OK":true,"Now":"2001-01-01T00:00:00Z"}'));
  const a = network.member(0xan, { timings: PEER_TIMINGS });
  for (const [id, url] of [
    [0xbn, network.member(0xbn).url],
    [0xcn, late],
    [0xdn, "http://nobody:2380"],
  ] as const)
    a.network.transport.addPeer(memberId(id), [url]);
  await network.advance(5000);
  const warned = (line: string, ...ids: string[]): number[] =>
    ids.map((id) => a.count(line, { "remote-peer-id": id }));
  assert.deepEqual(warned("prober detected unhealthy status", "b", "c", "d"), [0, 0, 2]);
  assert.deepEqual(warned("prober found high clock drift", "c", "d"), [2, 0]);
});
