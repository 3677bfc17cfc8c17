// Goal: within one batch, each caller gets its own result after its events, and each wait sees the state right after its
// entry. Method: a real member, to which many puts are proposed in one turn.
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8ToBytes } from "../../base/bytes.ts";
import { putRequest } from "../../sim/client.ts";
import { Serving } from "../../sim/testing/member.ts";
import {
  createWatchCreateRequest,
  encodePutRequest,
  encodeWatchRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { RequestField } from "../requests/request.ts";
import { isSkipped, skippedEntry } from "./skipped-entries.ts";

test("events come before the result of their write, and a wait ends between its entry and the next", async () => {
  const serving = await Serving.start();
  const revision = await serving.put("k", "");
  const { replica } = serving.machine.member;
  const value = { ...createWatchCreateRequest(), key: utf8ToBytes("k") };
  serving
    .open("Watch/Watch")
    .requests.message(encodeWatchRequest({ requestUnion: { case: "createRequest", value } }));
  await serving.pass(1);
  const seen: string[] = [];
  const failed = (): never => assert.fail();
  for (let n = 1; n <= 5; n++)
    replica.proposer.propose(RequestField.Put, encodePutRequest(putRequest("k", `${n}`)), {
      applied: () => seen.push(`result ${n} after ${replica.hub.eventsTotal} events`),
      failed,
    });
  const ready = () => seen.push(`wait at ${replica.store.currentRevision - revision}`);
  replica.appliedWaits.add(replica.engine.appliedIndex + 2, Number.POSITIVE_INFINITY, { ready, failed });
  await serving.pass(10);
  assert.deepEqual(seen, [
    "result 1 after 2 events",
    "result 2 after 2 events",
    "wait at 2",
    "result 3 after 5 events",
    "result 4 after 5 events",
    "result 5 after 5 events",
  ]);
});

test("a permission to skip an entry applies to no entry of another index, term or content", () => {
  const entry = { index: 7, term: 3, type: 0, data: Uint8Array.of(1) };
  const allowed = [skippedEntry(entry as never)];
  assert.equal(isSkipped(allowed, entry as never), true);
  for (const change of [{ index: 8 }, { term: 4 }, { data: Uint8Array.of(2) }])
    assert.equal(isSkipped(allowed, { ...entry, ...change } as never), false);
});
