// Goal: the queue for a member that does not read is bounded, and concurrent snapshots beyond a fixed number are
// rejected. Method: a pipeline whose calls never complete, and raw requests with unfinished bodies.
import assert from "node:assert/strict";
import { connect, type Socket } from "node:net";
import { test } from "node:test";
import { memberId } from "../../base/brand.ts";
import { type Message, MessageType, newEntry, newSnapshot } from "../../core/raft/message.ts";
import { confState } from "../../core/raft/testing/lone-node.ts";
import { messageToWire } from "../../core/raft/wire-message.ts";
import { silentLogger } from "../../ports/logger.ts";
import { encodeMessage } from "../../wire/generated/raftpb.ts";
import {
  PEER_TIMINGS,
  PIPELINE_CONNECTIONS,
  PIPELINE_QUEUE_BYTES_MAX,
  PIPELINE_QUEUE_MAX,
  SNAPSHOTS_RECEIVED_MAX,
} from "./limits.ts";
import { Pipeline, type PipelineOptions } from "./pipeline.ts";
import { CLUSTER, message, TestMember } from "./testing/test-member.ts";

const from = { localId: memberId(0xan) } as TestMember;
const to = { localId: memberId(0xbn) } as TestMember;

/** A pipeline to a member that never responds. */
function stalledPipeline(): { readonly pipeline: Pipeline; readonly calls: () => number } {
  let calls = 0;
  const call = { setTimeout: () => {}, end: () => {}, destroy: () => {} };
  const options = {
    remote: to.localId,
    introduction: { clusterId: CLUSTER, localId: from.localId, serverVersion: "3.7.4", peerUrls: [] },
    dialer: {
      call: () => {
        calls++;
        return call;
      },
    },
    picker: { pick: () => "http://127.0.0.1:1" },
    logger: silentLogger,
    timings: PEER_TIMINGS,
  };
  return { pipeline: new Pipeline(options as unknown as PipelineOptions), calls: () => calls };
}

/** Returns how many messages the pipeline accepts. */
function accepted(pipeline: Pipeline, one: Message): number {
  let count = 0;
  while (pipeline.enqueue(one)) count++;
  return count;
}

test("a pipeline keeps a limited number of messages and bytes for a member that does not respond", () => {
  const short = stalledPipeline();
  const heartbeat = message(MessageType.MsgHeartbeat, from, to);
  assert.equal(accepted(short.pipeline, heartbeat), PIPELINE_CONNECTIONS + PIPELINE_QUEUE_MAX);
  assert.equal(short.calls(), PIPELINE_CONNECTIONS);
  const long = stalledPipeline();
  const entries = [newEntry(1, 1, 0, Buffer.alloc(PIPELINE_QUEUE_BYTES_MAX / 4))];
  assert.equal(
    accepted(long.pipeline, message(MessageType.MsgApp, from, to, { entries })),
    PIPELINE_CONNECTIONS + 4,
  );
  short.pipeline.stop();
  long.pipeline.stop();
});

test("a member receives a limited number of snapshots at a time", async () => {
  const receiver = await new TestMember(0xbn).start();
  const port = receiver.network.ports[0]!;
  const begin = (sender: number): Socket => {
    const self = { localId: memberId(BigInt(sender)) } as TestMember;
    const snapshot = newSnapshot(9, 2, confState([1, 2]), Buffer.alloc(1));
    const head = encodeMessage(messageToWire(message(MessageType.MsgSnap, self, receiver, { snapshot })));
    const length = Buffer.alloc(8);
    length.writeBigUInt64BE(BigInt(head.length));
    const socket = connect(port, "127.0.0.1");
    socket.on("error", () => {});
    socket.write(
      `POST /raft/snapshot HTTP/1.1\r\nHost: x\r\nX-Server-From: ${sender.toString(16)}\r\nX-Server-Version: 3.7.4\r\n` +
        "X-Min-Cluster-Version: 3.0.0\r\nX-Etcd-Cluster-ID: c1\r\nContent-Length: 1000000\r\n\r\n",
    );
    socket.write(Buffer.concat([length, head, Buffer.alloc(100)]));
    return socket;
  };
  const senders = Array.from({ length: SNAPSHOTS_RECEIVED_MAX }, (_, at) => 0x100 + at);
  const sockets = senders.map(begin);
  const isReceived = (sender: number): boolean =>
    receiver.metric(`etcd_network_snapshot_receive_inflights_total{From="${sender.toString(16)}"}`) === "1";
  while (!senders.every(isReceived)) await new Promise((resolve) => setImmediate(resolve));
  const refused = begin(0x200);
  const reply = await new Promise<string>((resolve) =>
    refused.once("data", (piece) => resolve(piece.toString())),
  );
  assert.match(reply, /^HTTP\/1.1 500 .*another snapshot is being received/s);
  for (const socket of [...sockets, refused]) socket.destroy();
  await receiver.close();
});
