// Goal: a member's late progress response makes no client skip or repeat events. Method: sources that respond on demand.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY } from "../../base/bytes.ts";
import { Cancellation } from "../../base/cancellation.ts";
import type { ServerCall } from "../../ports/call.ts";
import {
  createWatchCreateRequest,
  decodeWatchResponse,
  encodeWatchRequest,
} from "../../wire/generated/etcdserverpb.ts";
import type { Watch, WatchSource } from "./watch-contract.ts";
import { WatchStream } from "./watch-stream.ts";

const headerAt = (revision: number) => ({ clusterId: 1n, memberId: 1n, revision, raftTerm: 1 });
const PROGRESS = encodeWatchRequest({ requestUnion: { case: "progressRequest", value: {} } });
const CREATE = encodeWatchRequest({
  requestUnion: { case: "createRequest", value: createWatchCreateRequest() },
});

function setUp() {
  const reported: number[] = [];
  const sources: WatchSource[] = [];
  const send = (bytes: Uint8Array) => reported.push(decodeWatchResponse(bytes).header!.revision);
  const call = {
    cancellation: new Cancellation(),
    keep: () => true,
    send,
    sendShared: () => {},
  } as unknown as ServerCall;
  const create = (watch: Watch): void => {
    watch.source = { begin: () => {}, leave: () => {}, requestProgress: () => {} };
    sources.push(watch.source);
    watch.stream.created(watch, { bytes: EMPTY, header: headerAt(5), isRefused: false });
  };
  return { stream: new WatchStream(call, { create, resume: () => {} }), sources, reported };
}

test("progress also waits for a watch that was created after the request", () => {
  const { stream, sources, reported } = setUp();
  for (const request of [CREATE, PROGRESS, CREATE]) stream.message(request);
  stream.progressed(sources[0]!, 5);
  assert.deepEqual(reported, []);
  stream.progressed(sources[1]!, 5);
  assert.deepEqual(reported, [5]);
});

test("progress that an event has overtaken is not reported", () => {
  const { stream, sources, reported } = setUp();
  for (const request of [CREATE, CREATE, PROGRESS]) stream.message(request);
  stream.progressed(sources[0]!, 5);
  stream.deliver(0n, EMPTY, headerAt(6));
  stream.progressed(sources[1]!, 6);
  assert.deepEqual(reported, []);
});
