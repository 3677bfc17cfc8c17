// Goal: the memory for bodies received on the peer port is bounded, and small messages from members still arrive.
// Method: send never-ending bodies, and a normal message at the same time.
import assert from "node:assert/strict";
import { connect, type Socket } from "node:net";
import { test } from "node:test";
import { memberId } from "../../base/brand.ts";
import { MessageType } from "../../core/raft/message.ts";
import { messageToWire } from "../../core/raft/wire-message.ts";
import { encodeMessage } from "../../wire/generated/raftpb.ts";
import { BODIES_BYTES_MAX } from "./limits.ts";
import { message, TestMember } from "./testing/test-member.ts";

test("endless bodies share one limit, and a member's message still arrives", async () => {
  const member = await new TestMember(0xbn).start();
  const port = member.network.ports[0]!;
  const head = (length: number): string =>
    `POST /raft HTTP/1.1\r\nHost: x\r\nX-Server-From: a\r\nX-Server-Version: 3.7.4\r\nX-Min-Cluster-Version: 3.0.0\r\n` +
    `X-Etcd-Cluster-ID: c1\r\nConnection: close\r\nContent-Length: ${length}\r\n\r\n`;
  const chunk = Buffer.alloc(1 << 20);
  const each = BODIES_BYTES_MAX / 2;
  const cuts: Promise<void>[] = [];
  const hoard = async (): Promise<Socket> => {
    const socket = connect(port, "127.0.0.1");
    const closed = new Promise<void>((resolve) => socket.once("close", () => resolve()));
    cuts.push(closed);
    socket.on("error", () => {});
    socket.resume();
    socket.write(head(2 * each));
    for (let sent = 0; sent < each && !socket.destroyed; sent += chunk.length) {
      await Promise.race([closed, new Promise<void>((resolve) => socket.write(chunk, () => resolve()))]);
    }
    return socket;
  };
  const sockets = await Promise.all([hoard(), hoard(), hoard()]);
  const other = { localId: memberId(0xan) } as TestMember;
  const body = encodeMessage(messageToWire(message(MessageType.MsgHeartbeat, other, member)));
  const reply = await new Promise<string>((resolve) => {
    let text = "";
    const socket = connect(port, "127.0.0.1");
    socket.on("data", (piece) => (text += piece.toString()));
    socket.on("close", () => resolve(text));
    socket.write(head(body.length));
    socket.write(body);
  });
  assert.match(reply, /^HTTP\/1.1 204 /);
  assert.equal(member.messages.length, 1);
  await Promise.race(cuts); // Three half-sent bodies exceed the limit.
  for (const socket of sockets) socket.destroy();
  await member.close();
});
