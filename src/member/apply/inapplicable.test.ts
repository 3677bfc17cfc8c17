// Goal: a committed entry that cannot be applied stops the member at every start until an operator skips the entry. The
// member logs the index, the reason and instructions. Method: bypass the API to propose entries that no client can
// create, and corrupt a value on disk that a transaction compares.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { EncodedRequest, MemberId, RequestId } from "../../base/brand.ts";
import { utf8ToBytes } from "../../base/bytes.ts";
import { ConfChangeType } from "../../core/raft/conf-change.ts";
import { encodeConfChange } from "../../core/raft/conf-change-codec.ts";
import { MessageType, newEntry, newMessage } from "../../core/raft/message.ts";
import { putRequest } from "../../sim/client.ts";
import { DATA_DIRECTORY } from "../../sim/machine.ts";
import { raftOf } from "../../sim/raft-of.ts";
import { Serving } from "../../sim/testing/member.ts";
import { type Entry, EntryType } from "../../storage/log/contract.ts";
import { filePath, logDirectory } from "../../storage/log/files/paths.ts";
import {
  CompareResult,
  CompareTarget,
  createCompare,
  createPutRequest,
  createRangeRequest,
  createTxnRequest,
  encodePutRequest,
  encodeTxnRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { CannotContinueError } from "../membership/advice.ts";
import { encodeRequest, RequestField } from "../requests/request.ts";
import { skippedEntry, writeSkipped } from "./skipped-entries.ts";

async function untilDead({ clock, machine }: Serving): Promise<void> {
  for (let steps = 0; machine.on; steps++) {
    assert.ok(steps < 10_000, "the member ends");
    await new Promise((resolve) => setImmediate(resolve));
    if (machine.on) clock.step();
  }
}

/** Proposes an entry and returns it with its index and term. */
function propose({ machine }: Serving, data: Uint8Array): Entry {
  const { engine, log } = machine.member.replica;
  const index = (log.raft.lastIndex() + 1) as Entry["index"];
  assert.equal(engine.propose(data as EncodedRequest), undefined);
  return { index, term: engine.term as Entry["term"], type: EntryType.Normal, data };
}

const CASES: readonly [what: string, data: Uint8Array, why: RegExp][] = [
  [
    "bytes that are no request",
    Uint8Array.of(0x2a, 200),
    /^its data is not a valid request \(proto: cannot parse/,
  ],
  [
    "a request of a later version",
    Uint8Array.of(0xfa, 0xff, 0x03, 0),
    /^it contains no request that this version/,
  ],
];

/** The member stops with instructions at each start, until the entry is skipped. */
async function stopsUntilSkipped(
  serving: Serving,
  entry: Entry,
  why: RegExp,
  steps: string[],
): Promise<void> {
  const { machine } = serving;
  await untilDead(serving);
  for (let start = 0; start < 2; start++) {
    const { fatal } = machine;
    assert.ok(fatal instanceof CannotContinueError, String(fatal));
    assert.equal(fatal.message, `cannot apply the entry at index ${entry.index}, term ${entry.term}`);
    assert.match(String(fatal.fields["why"]), why);
    const given = (fatal.fields["next-steps"] as string[]).join("\n");
    for (const step of steps) assert.ok(given.includes(step), `${step} in ${given}`);
    machine.start().catch(() => {});
    await untilDead(serving);
  }
  machine.disk.restart();
  await writeSkipped(machine.disk.attach(), DATA_DIRECTORY, [skippedEntry(entry)]);
  machine.disk.killProcess();
  await serving.boot();
}

const command = (name: string, { index }: Entry): string =>
  `cairn entry ${name} --data-dir ${DATA_DIRECTORY} --index ${index}`;

for (const [what, data, why] of CASES) {
  test(`${what}: the member stops with instructions, again after a restart, and continues when the entry is skipped`, async () => {
    const serving = await Serving.start();
    await serving.put("before", "1");
    const entry = propose(serving, data);
    await stopsUntilSkipped(serving, entry, why, [command("show", entry), command("skip", entry)]);
    assert.equal(await serving.put("after", "2"), 3);
  });
}

const STRANGER = 0xbadn as MemberId;
type Change = readonly [what: string, type: number, nodeId: MemberId | "own", context: string, why: RegExp];

/** Membership changes at which etcd panics. */
const CHANGES: readonly Change[] = [
  [
    "the removal of the last voter",
    ConfChangeType.RemoveNode,
    "own",
    "",
    /^raft rejected its membership change \(removed all voters\)/,
  ],
  ["a member that cannot be decoded", ConfChangeType.AddNode, STRANGER, "{", /^its member cannot be decoded/],
  ["an unknown kind of change", 9, STRANGER, "{}", /^its membership change type, 9, is unknown/],
  [
    "a member with two ids",
    ConfChangeType.AddLearnerNode,
    STRANGER,
    '{"id":5,"peerURLs":["http://x:1"]}',
    /^it changes member bad, but describes member 5/,
  ],
];

for (const [what, type, nodeId, context, why] of CHANGES) {
  test(`${what}: the member stops with instructions, and continues when the change is skipped`, async () => {
    const serving = await Serving.start();
    const { replica } = serving.machine.member;
    const id = nodeId === "own" ? replica.localId : nodeId;
    const data = encodeConfChange({ version: 1, id: 1n, type, nodeId: id, context: utf8ToBytes(context) });
    const index = (replica.log.raft.lastIndex() + 1) as Entry["index"];
    const entry = { index, term: replica.engine.term as Entry["term"], type: EntryType.ConfChange, data };
    assert.equal(replica.engine.proposeMemberChange(data), undefined);
    await stopsUntilSkipped(serving, entry, why, [command("show", entry), command("skip", entry)]);
    assert.equal(await serving.put("after", "1"), 2);
    assert.equal(serving.machine.member.replica.membership.members().length, 1);
  });
}

test("the rest of a batch is not applied after an entry that stops the member", async () => {
  const change = encodeConfChange({
    version: 1,
    id: 1n,
    type: 9,
    nodeId: STRANGER,
    context: utf8ToBytes("{}"),
  });
  const put = encodeRequest(
    RequestField.Put,
    encodePutRequest(putRequest("k", "v")),
    2n as RequestId,
    undefined,
  );
  for (const first of [
    newEntry(0, 0, EntryType.Normal, CASES[0]![1]),
    newEntry(0, 0, EntryType.ConfChange, change),
  ]) {
    const serving = await Serving.start();
    const { engine, store, localId } = serving.machine.member.replica;
    const entries = [first, newEntry(0, 0, EntryType.Normal, put)];
    raftOf(engine).inbox.receive({ ...newMessage(MessageType.MsgProp, localId), entries });
    await untilDead(serving);
    assert.equal(store.currentRevision, 1);
  }
});

test("a change of an unknown or removed member is rejected without reading the rest, as in etcd", async () => {
  const serving = await Serving.start();
  const { engine } = serving.machine.member.replica;
  for (const type of [ConfChangeType.UpdateNode, ConfChangeType.RemoveNode]) {
    const data = encodeConfChange({
      version: 1,
      id: 1n,
      type,
      nodeId: STRANGER,
      context: utf8ToBytes("{"),
    });
    assert.equal(engine.proposeMemberChange(data), undefined);
    await serving.put("k", "v");
  }
});

const LONG_VALUE = "v".repeat(100_000);

/** Starts a member in which the value of the key "damaged" has a flipped bit on disk and is not cached in memory. */
async function startDamaged(): Promise<Serving> {
  const serving = await Serving.start({ checkpointEntries: 10, catchUpEntries: 1 });
  const { machine } = serving;
  await serving.put("damaged", LONG_VALUE);
  const { store } = machine.member.replica;
  const slot = store.find(utf8ToBytes("damaged"), store.currentRevision);
  const [file, offset] = [store.fileOf(slot), store.offsetOf(slot)];
  for (let i = 0; i < 40; i++) await serving.put("other", `${i}`);
  await serving.pass(10_000);
  machine.kill();
  machine.disk.flipBit(filePath(logDirectory(DATA_DIRECTORY, ""), file, "segment"), offset + 50_000, 3);
  await serving.boot();
  return serving;
}

function comparing(): Uint8Array {
  const compare = {
    ...createCompare(),
    key: utf8ToBytes("damaged"),
    target: CompareTarget.VALUE,
    result: CompareResult.EQUAL,
    targetUnion: { case: "value" as const, value: utf8ToBytes(LONG_VALUE) },
  };
  const value = { ...createPutRequest(), key: utf8ToBytes("k"), value: utf8ToBytes("v") };
  const success = [{ request: { case: "requestPut" as const, value } }];
  return encodeTxnRequest({ ...createTxnRequest(), compare: [compare], success });
}

test("a txn that compares a lost value is not proposed, and the member continues", async () => {
  const serving = await startDamaged();
  assert.equal(await serving.fails("KV/Txn", comparing()), "15 etcdserver: corrupt cluster");
  assert.equal(await serving.put("after", "1"), 43);
});

test("a committed txn that compares a lost value: the member stops and names the file, and continues without the txn", async () => {
  const serving = await startDamaged();
  const id = serving.machine.member.replica.proposer.nextRequestId();
  const entry = propose(serving, encodeRequest(RequestField.Txn, comparing(), id, undefined));
  const why = /^it compares a value that is damaged on this member's disk: \S+ is corrupt at offset \d+/;
  const steps = ["cairn restore", `${command("skip", entry)} --force`];
  await stopsUntilSkipped(serving, entry, why, steps);
  assert.equal(await serving.put("after", "1"), 43);
});

test("a put whose previous value is damaged is applied, and its caller learns of the damage", async () => {
  const serving = await startDamaged();
  const request = {
    ...createPutRequest(),
    key: utf8ToBytes("damaged"),
    value: utf8ToBytes("new"),
    prevKv: true,
  };
  assert.equal(await serving.fails("KV/Put", encodePutRequest(request)), "15 etcdserver: corrupt cluster");
  assert.ok(serving.machine.on);
  assert.equal(serving.machine.member.replica.store.currentRevision, 43);
});

test("a read-only txn with a damaged value fails, and the member continues", async () => {
  const serving = await startDamaged();
  const value = { ...createRangeRequest(), key: utf8ToBytes("damaged") };
  const success = [{ request: { case: "requestRange" as const, value } }];
  const request = encodeTxnRequest({ ...createTxnRequest(), success });
  assert.equal(await serving.fails("KV/Txn", request), "15 etcdserver: corrupt cluster");
  assert.ok(serving.machine.on);
});
