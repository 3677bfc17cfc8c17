// Goal: a heartbeat response confirms exactly the reads that began before its heartbeat.
import assert from "node:assert/strict";
import { test } from "node:test";
import { assertLinear } from "../../base/testing/linear-work.ts";
import { MessageType, newMessage } from "./message.ts";
import { ReadQueue } from "./read-queue.ts";
import { id, LoneNode } from "./testing/lone-node.ts";

const { voters } = new LoneNode(1, { voters: [1, 2, 3] }).raw.status().config;
const request = newMessage(MessageType.MsgReadIndex, id(1));

test("the context is empty without reads, and otherwise the newest sequence number in eight little-endian bytes", () => {
  const queue = new ReadQueue(id(1));
  assert.equal(queue.heartbeatContext().length, 0);
  for (let index = 1; index <= 258; index++) queue.add(request, index);
  const context = queue.heartbeatContext();
  assert.deepEqual([...context], [2, 1, 0, 0, 0, 0, 0, 0]);
  queue.add(request, 259);
  queue.recordAck(id(2), context);
  while (queue.takeConfirmed(voters) !== undefined);
  assert.deepEqual([queue.waiting.length, queue.waiting.first], [1, { request, index: 259, sequence: 259 }]);
});

test("a context of another length confirms nothing, and an overtaken response withdraws nothing", () => {
  const queue = new ReadQueue(id(1));
  const [first, second] = [1, 2].map((index) => {
    queue.add(request, index);
    return queue.heartbeatContext();
  });
  queue.recordAck(id(2), Uint8Array.of(...first!, 0));
  assert.equal(queue.takeConfirmed(voters), undefined);
  queue.recordAck(id(2), second!);
  queue.recordAck(id(2), first!);
  assert.deepEqual(
    Array.from({ length: 3 }, () => queue.takeConfirmed(voters)?.index),
    [1, 2, undefined],
  );
});

test("confirming reads one at a time takes work in proportion to their number", () => {
  assertLinear((count) => {
    const queue = new ReadQueue(id(1));
    const contexts = Array.from({ length: count }, (_, index) => {
      queue.add(request, index);
      return queue.heartbeatContext();
    });
    for (const [index, context] of contexts.entries()) {
      queue.recordAck(id(2), context);
      assert.equal(queue.takeConfirmed(voters)?.index, index);
    }
  });
});
