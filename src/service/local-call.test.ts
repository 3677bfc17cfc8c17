// Goal: a call, and the buffers that it sends from, keep their memory exactly as long as a reader needs it. Method: calls
// without a member, whose client reads when the test says so.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errors } from "../base/errors.ts";
import { HeldMemory } from "../base/held-memory.ts";
import { ResponseBudget } from "../core/apply/response-budget.ts";
import type { StreamDigest } from "../ports/digest.ts";
import * as pb from "../wire/generated/etcdserverpb.ts";
import { ChunkRing } from "./chunk-ring.ts";
import { Headers } from "./headers.ts";
import { sendReply } from "./held-reply.ts";
import { LeaseKeys } from "./lease-keys.ts";
import { LocalCall } from "./local-call.ts";

test("a response above 256 KiB and the memory of its call are counted until it is read or its client leaves", () => {
  for (const length of [256 << 10, (256 << 10) + 1])
    for (const end of ["read", "cancel"] as const) {
      const [budget, memory] = [new ResponseBudget(), new HeldMemory({ requestBytesMax: 10 })];
      const call = new LocalCall({ reading: false, memory });
      const log: unknown[] = [];
      budget.hold = (bytes) => void log.push(bytes);
      budget.release = (bytes) => void log.push(-bytes);
      call.ticket = { isLate: () => false, ended: (error) => void log.push(error) };
      assert.deepEqual([call.keep(10), call.keep(1)], [true, false]);
      sendReply(call, new Uint8Array(length), budget);
      call.fail(errors.timeout);
      call[end]();
      assert.deepEqual(log, [
        ...(length > 256 << 10 ? [length, -length] : []),
        end === "read" ? undefined : errors.canceled,
      ]);
      assert.deepEqual([call.messages[0]?.length, memory.requests], [end === "read" ? length : undefined, 0]);
    }
});

test("a buffer of the ring is reused only after both the digest and the socket have finished with it", () => {
  const [call, digest] = [new LocalCall({ reading: false }), { updatesDone: 0 }];
  const ring = new ChunkRing(call, digest as StreamDigest, new Uint8Array(8), 4);
  const offset = () => ring.take(4)?.byteOffset;
  for (const expected of [0, 4]) {
    assert.equal(offset(), expected);
    for (const bytes of [3, 1]) call.send(new Uint8Array(bytes));
    ring.give(4);
  }
  for (const [updatesDone, read, expected] of [
    [1, 1, undefined],
    [0, 1, undefined],
    [1, 0, 0],
  ] as const) {
    digest.updatesDone = updatesDone;
    call.read(read);
    assert.equal(offset(), expected);
  }
  assert.deepEqual([ring.take(4)!.buffer.byteLength, ring.take(5)!.length], [8, 5]);
});

test("the keys of a lease are sent in bounded chunks, after a header that follows the term", () => {
  const source = {
    membership: { clusterId: 1n << 63n, localId: 2n },
    engine: { term: 0 },
    store: { currentRevision: 1 },
  };
  const headers = new Headers(source);
  const keys = Array.from({ length: 5 }, (_, n) => new Uint8Array(n === 2 ? 1 : 40_000).fill(n));
  for (const term of [1, 300]) {
    source.engine.term = term;
    const head = new Uint8Array(headers.size(200));
    headers.write(200, head, 0);
    let chunks = 0;
    const call = new LocalCall({ onChunk: () => chunks++ });
    call.sendFrom(new LeaseKeys(head, keys));
    const response = pb.decodeLeaseTimeToLiveResponse(call.messages[0]!);
    assert.deepEqual(response.header, { clusterId: 1n << 63n, memberId: 2n, revision: 200, raftTerm: term });
    assert.deepEqual(
      [response.keys.map((key, at) => Buffer.compare(key, keys[at]!)), chunks],
      [[0, 0, 0, 0, 0], 3],
    );
  }
});
