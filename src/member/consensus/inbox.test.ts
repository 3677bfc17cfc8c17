// Goal: raft sees a message or a report only if the member can take it. Method: the inbox alone, between fakes that record
// their calls.
import assert from "node:assert/strict";
import { test } from "node:test";
import { describeMessageType } from "../../core/raft/describe.ts";
import { type Message, MessageType as T } from "../../core/raft/message.ts";
import type { RawNode } from "../../core/raft/raw-node.ts";
import { id } from "../../core/raft/testing/lone-node.ts";
import type { ElectionTimer } from "./elections.ts";
import type { HistoryGuard } from "./history-guard.ts";
import { Inbox } from "./inbox.ts";
import { ampleMemory, entry, message } from "./testing/fixtures.ts";

function fixture({ isOwnHistory = true, isTimely = true, entryBytesMax = 512 << 20 } = {}) {
  const calls: string[] = [];
  const record =
    (name: string) =>
    (...values: unknown[]): void =>
      void calls.push([name, ...values].join(" "));
  const node: Partial<RawNode> = {
    term: 2,
    transferLeader: record("transfer"),
    reportUnreachable: record("unreachable"),
    reportSnapshot: record("snapshot"),
  };
  const history: Partial<HistoryGuard> = { admits: () => isOwnHistory, forget: record("forget") };
  const timer: Partial<ElectionTimer> = { admits: () => isTimely, connected: record("end backoff") };
  const memory = ampleMemory();
  const inbox = new Inbox({
    node: node as RawNode,
    history: history as HistoryGuard,
    electionTimer: timer as ElectionTimer,
    memory,
    entryBytesMax: () => entryBytesMax,
    onLimit: record("limit"),
    step: ({ type }) => calls.push(describeMessageType(type)),
    wake: record("wake"),
  });
  const receive = (type: T, fields?: Partial<Message>): string[] => {
    inbox.receive(message(type, fields));
    return calls.splice(0);
  };
  return { inbox, memory, calls, receive };
}

test("a message reaches raft unless it is local, of another history, or refused by the election timer", () => {
  assert.deepEqual(fixture().receive(T.MsgApp), ["MsgApp", "wake"]);
  assert.deepEqual(fixture().receive(T.MsgStorageAppendResp), []);
  assert.deepEqual(fixture({ isOwnHistory: false }).receive(T.MsgApp), []);
  assert.deepEqual(fixture({ isTimely: false }).receive(T.MsgPreVote), []);
});

test("a member without memory passes a transfer of the current term on, and never campaigns for it", () => {
  const { memory, receive } = fixture();
  assert.deepEqual(receive(T.MsgTimeoutNow), ["MsgTimeoutNow", "wake"]);
  memory.isOutOfMemory = true;
  assert.deepEqual(receive(T.MsgTimeoutNow), ["wake"]);
  memory.alternativeSuccessor = (leader) => id(Number(leader) + 1);
  assert.deepEqual(receive(T.MsgTimeoutNow), ["transfer 3", "wake"]);
  assert.deepEqual(receive(T.MsgTimeoutNow, { term: 1 }), ["wake"]);
  assert.deepEqual(receive(T.MsgTimeoutNow, { term: 3 }), ["wake"]);
});

test("a member without memory takes entries until it is cut off, and votes even then", () => {
  const { memory, receive } = fixture();
  memory.isOutOfMemory = true;
  assert.deepEqual(receive(T.MsgApp), ["MsgApp", "wake"]);
  memory.isCutOff = true;
  assert.deepEqual(receive(T.MsgApp), ["wake"]);
  assert.deepEqual(receive(T.MsgVote), ["MsgVote", "wake"]);
});

const MEBIBYTE = entry(2, 1, new Uint8Array(1 << 20));
const mebibytes = (length: number) => ({ entries: Array.from({ length }, () => MEBIBYTE) });
const ONE_BYTE = { entries: [entry(2, 1, "x")] };

test("up to 64 MiB of entries are taken between two fsyncs, and dropped ones do not count", () => {
  const { inbox, receive } = fixture();
  assert.deepEqual(receive(T.MsgApp, mebibytes(60)), ["MsgApp", "wake"]);
  assert.deepEqual(receive(T.MsgApp, mebibytes(5)), ["limit peer-entries", "wake"]);
  assert.deepEqual(receive(T.MsgProp, mebibytes(4)), ["MsgProp", "wake"]);
  assert.deepEqual(receive(T.MsgProp, ONE_BYTE), ["limit peer-entries", "wake"]);
  inbox.flushed();
  assert.deepEqual(receive(T.MsgProp, ONE_BYTE), ["MsgProp", "wake"]);
});

test("the first message may exceed that limit, and heartbeats and read indexes are exempt from it", () => {
  const { receive } = fixture();
  assert.deepEqual(receive(T.MsgApp, mebibytes(65)), ["MsgApp", "wake"]);
  assert.deepEqual(receive(T.MsgHeartbeat), ["MsgHeartbeat", "wake"]);
  assert.deepEqual(receive(T.MsgReadIndexResp, ONE_BYTE), ["MsgReadIndexResp", "wake"]);
});

test("a member that connects or becomes unreachable is checked again, and delivery reports reach raft", () => {
  const { inbox, calls } = fixture();
  inbox.reportConnected(id(2));
  assert.deepEqual(calls.splice(0), ["forget 2", "end backoff 2"]);
  inbox.reportUnreachable(id(3));
  assert.deepEqual(calls.splice(0), ["forget 3", "unreachable 3", "wake"]);
  inbox.reportSnapshot(id(2), false, 9);
  assert.deepEqual(calls, ["snapshot 2 false 9", "wake"]);
});

test("nothing reaches raft after the inbox is closed", () => {
  const { inbox, receive } = fixture();
  inbox.close();
  inbox.reportSnapshot(id(2), true);
  assert.deepEqual(receive(T.MsgApp), []);
});

test("a member with little memory takes fewer entries between two fsyncs", () => {
  const { receive } = fixture({ entryBytesMax: 16 << 20 });
  assert.deepEqual(receive(T.MsgApp, mebibytes(16)), ["MsgApp", "wake"]);
  assert.deepEqual(receive(T.MsgApp, ONE_BYTE), ["limit peer-entries", "wake"]);
});
