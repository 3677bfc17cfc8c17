// Goal: any request that a member accepts can be logged, replicated, applied, described and replayed after a
// restart. Method: send valid, damaged, deeply nested and unknown-field requests to three members, kill and
// restart all of them, and compare their contents. Seeded.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Index } from "../../base/brand.ts";
import { concatBytes } from "../../base/bytes.ts";
import { describeEntry } from "../../member/observe/describe-request.ts";
import type { Entry } from "../../storage/log/contract.ts";
import { decodeEntryRequest } from "../../wire/entry-request.ts";
import {
  encodeAlarmRequest,
  encodeCompactionRequest,
  encodeDeleteRangeRequest,
  encodeLeaseGrantRequest,
  encodeLeaseRevokeRequest,
  encodePutRequest,
  encodeTxnRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { GROUP_DEPTH_MAX, MESSAGE_DEPTH_MAX } from "../../wire/reader.ts";
import { writeVarint32 } from "../../wire/writer.ts";
import { deleteRequest, op, putRequest, rangeRequest } from "../client.ts";
import { SeededRandom } from "../random.ts";
import { Cluster } from "../testing/cluster.ts";

/** With the default seed, the last request compacts the newest revision. */
const seed = Number(process.env["FUZZ_SEED"] ?? 520_756);
const runs = Number(process.env["FUZZ_RUNS"] ?? 1);
const REQUESTS = 40;

/** Nesting depths near protobuf-go's limits and near the call stack limit. */
const GROUP_DEPTHS = [1, 999, 1000, 1001, GROUP_DEPTH_MAX, GROUP_DEPTH_MAX + 1];
const TXN_DEPTHS = [1, 499, 500, 501, MESSAGE_DEPTH_MAX / 2 - 2, MESSAGE_DEPTH_MAX / 2 - 1];

function varint(value: number): Uint8Array {
  const out = new Uint8Array(5);
  return out.subarray(0, writeVarint32(value, out, 0));
}

const tag = (field: number, wire: number): Uint8Array => varint(field * 8 + wire);

function field(number: number, value: Uint8Array): Uint8Array {
  return concatBytes([tag(number, 2), varint(value.length), value]);
}

function groups(levels: number, number: number): Uint8Array {
  const open = Array<Uint8Array>(levels).fill(tag(number, 3));
  return concatBytes([...open, ...Array<Uint8Array>(levels).fill(tag(number, 4))]);
}

/** A put nested in `levels` transactions. */
function nestedTxn(levels: number): Uint8Array {
  let length = 0;
  const parts = [field(2, field(2, encodePutRequest(putRequest("deep", String(levels)))))];
  length += parts[0]!.length;
  for (let i = 0; i < levels; i++) {
    for (const number of [4, 2]) {
      const head = concatBytes([tag(number, 2), varint(length)]);
      length += head.length;
      parts.push(head);
    }
  }
  return concatBytes(parts.reverse());
}

function whole(random: SeededRandom): readonly [method: string, request: Uint8Array] {
  const key = `k${random.below(20)}`;
  const put = putRequest(key, "v".repeat(random.below(100)), { prevKv: random.below(2) === 0 });
  const all = rangeRequest("k", "l");
  const id = BigInt(1 + random.below(3));
  const requests: (readonly [string, Uint8Array])[] = [
    ["KV/Put", encodePutRequest(put)],
    ["KV/DeleteRange", encodeDeleteRangeRequest(deleteRequest(key))],
    ["KV/Txn", encodeTxnRequest({ compare: [], success: [op.put(put), op.range(all)], failure: [] })],
    ["KV/Txn", nestedTxn(TXN_DEPTHS[random.below(TXN_DEPTHS.length)]!)],
    ["KV/Compact", encodeCompactionRequest({ revision: random.below(20), physical: false })],
    ["Lease/LeaseGrant", encodeLeaseGrantRequest({ id, ttl: 1000 })],
    ["Lease/LeaseRevoke", encodeLeaseRevokeRequest({ id })],
    ["Maintenance/Alarm", encodeAlarmRequest({ action: 2, memberId: 0n, alarm: 1 })],
  ];
  return requests[random.below(requests.length)]!;
}

/** Adds unknown or repeated fields before or after the request, or changes one byte. */
function changed(request: Uint8Array, random: SeededRandom): Uint8Array {
  const number = 1 + random.below(3) * random.below(200);
  const extra = [
    groups(GROUP_DEPTHS[random.below(GROUP_DEPTHS.length)]!, number),
    field(number, groups(random.below(50), 5)),
    concatBytes([tag(number, 0), varint(random.below(2 ** 31))]),
    concatBytes([tag(number, 1), new Uint8Array(8)]),
    concatBytes([tag(number, 5), new Uint8Array(4)]),
    request,
  ][random.below(6)]!;
  switch (random.below(4)) {
    case 0:
      return request;
    case 1:
      return concatBytes([request, extra]);
    case 2:
      return concatBytes([extra, request]);
    default: {
      const broken = request.slice();
      if (broken.length > 0) broken[random.below(broken.length)] = random.below(256);
      return broken;
    }
  }
}

function entriesOf({ machines }: Cluster): Entry[] {
  const { raft } = machines[0]!.member.replica.log;
  const entries = raft.entries(raft.firstIndex(), (raft.lastIndex() + 1) as Index, Number.MAX_SAFE_INTEGER);
  assert.ok(typeof entries !== "string");
  return entries;
}

async function run(random: SeededRandom): Promise<void> {
  const cluster = new Cluster(3, { txnOpsMax: 100_000 });
  await cluster.start();
  let accepted = 0;
  for (let i = 0; i < REQUESTS; i++) {
    const [method, request] = whole(random);
    const machine = cluster.machines[random.below(3)]!;
    if ((await cluster.errorOf(machine, method, changed(request, random))) === undefined) accepted++;
    assert.ok(machine.up, "the member keeps running");
  }
  assert.ok(accepted > 0);
  const before = await cluster.hashes();
  assert.equal(new Set(before).size, 1);
  for (const { type, data } of entriesOf(cluster)) {
    if (type !== 0 || data.length === 0) continue;
    decodeEntryRequest(data);
    assert.notEqual(describeEntry(data), "");
  }
  // Compare at the last entry, not at a revision: a final compaction changes the hash without changing the revision.
  const last = entriesOf(cluster).at(-1)!.index;
  for (const machine of cluster.machines) machine.kill();
  await cluster.start();
  // The newest entries are applied only after the new leader has committed an entry of its own term.
  await cluster.until("everything is replayed", () =>
    cluster.machines.every(({ member }) => member.replica.engine.appliedIndex >= last),
  );
  assert.deepEqual(await cluster.hashes(), before);
  assert.ok(cluster.machines.every(({ fatals }) => fatals === 0));
}

for (let i = 0; i < runs; i++) {
  test(`what is accepted can be applied, described and replayed (FUZZ_SEED=${seed + i})`, async () => {
    await run(new SeededRandom(seed + i));
  });
}
