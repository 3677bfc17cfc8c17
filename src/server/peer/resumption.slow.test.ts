// Goal: a forwarded proposal survives the replacement of its stream, and never arrives twice. Method: the two counting
// ends alone, and two real networks with a proxy that withholds the data of existing connections.
import assert from "node:assert/strict";
import { createServer as createHttpServer } from "node:http";
import { connect, createServer, type Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { memberId } from "../../base/brand.ts";
import { PEER_HEADERS } from "../../base/peer-headers.ts";
import { type Message, MessageType, newEntry, newMessage } from "../../core/raft/message.ts";
import { listenOnLoopback } from "../../node/testing/listen.ts";
import { STREAM_QUEUE_BYTES_MAX, UNACKNOWLEDGED_PROPOSALS_MAX } from "./limits.ts";
import { ReceivedProposals, SentProposals } from "./resumption.ts";
import { TEST_TIMINGS, TestMember } from "./testing/test-member.ts";

const ESTABLISHED = "established TCP streaming connection with remote peer";
const READER = { "stream-reader-type": "stream Message" };
const LEADER = memberId(0xan);

function proposal(index: number): Message {
  return { ...newMessage(MessageType.MsgProp, LEADER), from: memberId(0xbn), index };
}

function indexes(messages: readonly Message[]): number[] {
  return messages.map(({ index }) => index);
}

/** Both ends of a session in which three proposals were sent and none has arrived. */
function session(now = () => 0): { sent: SentProposals; received: ReceivedProposals } {
  const sent = new SentProposals({ now }, 7000);
  const received = new ReceivedProposals();
  received.resume(sent.resume(received).start!);
  for (const index of [1, 2, 3]) sent.add(proposal(index));
  return { sent, received };
}

test("a proposal that arrives on the old connection during the dial is skipped on the new one", () => {
  const { sent, received } = session();
  received.admit();
  const { start, missed } = sent.resume(received);
  received.admit();
  received.resume(start!);
  assert.deepEqual(indexes(missed), [2, 3]);
  assert.deepEqual(indexes(missed.filter(() => received.admit())), [3]);
});

test("nothing is sent again to a restarted reader or to etcd", () => {
  assert.deepEqual(session().sent.resume(new ReceivedProposals()).missed, []);
  assert.deepEqual(session().sent.resume(undefined), { start: undefined, missed: [] });
});

test("proposals are kept until they are acknowledged, too old, too many or too large", () => {
  let now = 0;
  const { sent, received } = session(() => now);
  const kept = (): number[] => indexes(sent.resume(received).missed);
  sent.acknowledge({ session: received.session + 1, count: 3 });
  sent.acknowledge({ session: received.session, count: 1 });
  assert.deepEqual(kept(), [2, 3]);
  now = 7001;
  assert.deepEqual(kept(), []);
  for (let i = 0; i <= UNACKNOWLEDGED_PROPOSALS_MAX; i++) sent.add(proposal(i));
  assert.equal(kept().length, UNACKNOWLEDGED_PROPOSALS_MAX);
  const entries = [newEntry(0, 0, 0, new Uint8Array(STREAM_QUEUE_BYTES_MAX / 2))];
  for (const index of [1, 2, 3]) sent.add({ ...proposal(index), entries });
  assert.deepEqual(kept(), [2, 3]);
});

/** The leader dials the follower through a proxy. `stall` stops its connections, and returns what continues them. */
async function proxiedPair(t: TestContext, rewrite: (request: string) => string) {
  const leader = await new TestMember(LEADER).start();
  const follower = await new TestMember(0xbn).start();
  const pairs: (readonly [Socket, Socket])[] = [];
  const proxy = createServer((near) => {
    const far = connect(follower.network.ports[0]!, "127.0.0.1").on("error", () => {});
    near.on("error", () => {}).on("data", (request) => far.write(rewrite(request.toString())));
    far.pipe(near);
    pairs.push([far, near]);
  });
  t.after(async () => {
    await Promise.all([leader.close(), follower.close()]);
    for (const socket of pairs.flat()) socket.destroy();
    proxy.close();
  });
  follower.knows(leader);
  leader.network.transport.addPeer(follower.localId, [`http://127.0.0.1:${await listenOnLoopback(proxy)}`]);
  await leader.logged(ESTABLISHED, READER);
  const stall = (): (() => void) => {
    const stalled = [...pairs];
    for (const [far, near] of stalled) far.unpipe(near);
    return () => {
      for (const [far, near] of stalled) far.pipe(near);
    };
  };
  return { leader, stall, forward: (...all: number[]) => follower.network.transport.send(all.map(proposal)) };
}

test("the proposals in a dead stream arrive once and in order on its successor", async (t) => {
  const { leader, stall, forward } = await proxiedPair(t, (request) => request);
  forward(1);
  await leader.received(1);
  stall();
  forward(2, 3);
  await leader.logged(ESTABLISHED, READER, 2);
  forward(4);
  await leader.until(() => indexes(leader.messages).includes(4));
  assert.deepEqual(indexes(leader.messages), [1, 2, 3, 4]);
});

test("the replaced stream of a writer that cannot resume is read to its end", async (t) => {
  const { leader, stall, forward } = await proxiedPair(t, (request) =>
    request.replace(PEER_HEADERS.position.name, "x-ignored"),
  );
  const proceed = stall();
  forward(1, 2);
  await leader.logged(ESTABLISHED, READER, 2);
  proceed();
  await leader.received(2);
  assert.deepEqual(indexes(leader.messages), [1, 2]);
});

test("a posted proposal whose response is lost is not posted again", async (t) => {
  let posts = 0;
  const leader = createHttpServer((request, response) => {
    if (request.method !== "POST") return;
    if (++posts === 1) response.writeHead(204).end();
    else request.socket.destroy();
  });
  const follower = await new TestMember(0xbn, {
    timings: { ...TEST_TIMINGS, probeIntervalMillis: 3_600_000 },
  }).start();
  t.after(async () => {
    await follower.close();
    leader.close();
  });
  const { transport } = follower.network;
  transport.addPeer(LEADER, [`http://127.0.0.1:${await listenOnLoopback(leader)}`]);
  transport.send([proposal(1)]);
  await follower.logged("peer became active");
  transport.send([proposal(2)]);
  await follower.logged("unreachable");
  assert.equal(posts, 2);
});
