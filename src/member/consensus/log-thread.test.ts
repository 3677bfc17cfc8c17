// Goal: no response is delivered before the fsync that it depends on, one fsync covers everything staged, and a
// snapshot is installed without concurrent writes. Method: a log writer whose fsyncs the test completes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type MemberId, memberId } from "../../base/brand.ts";
import {
  EMPTY_CONF_STATE,
  LOCAL_APPEND_THREAD,
  type Message,
  MessageType,
  newEntry,
  newMessage,
  newSnapshot,
  type Snapshot,
} from "../../core/raft/message.ts";
import { SimClock } from "../../sim/clock.ts";
import type { Entry, HardState, LogWriter } from "../../storage/log/contract.ts";
import { LogThread } from "./log-thread.ts";

const LEADER: MemberId = memberId(1n);
const OTHER: MemberId = memberId(2n);

class HandWriter implements LogWriter {
  readonly staged: string[] = [];
  readonly flushes: (() => void)[] = [];
  prefersSync = false;
  readonly failed = false;
  readonly flushing = false;
  readonly appendedBytes = 0;
  readonly writtenMillis = 0;

  append(entries: readonly Entry[], state: HardState | undefined): void {
    this.staged.push(
      `${entries.map(({ index }) => index).join()}${state === undefined ? "" : ` t${state.term}`}`,
    );
  }

  appendAndWrite(): never {
    throw new Error("not used by this test");
  }

  locationOf(): never {
    throw new Error("not used by this test");
  }

  tryFlushSync(): boolean {
    this.flushSync();
    return true;
  }

  flushSync(): void {
    this.staged.push("sync");
  }

  flush(done: () => void): void {
    this.flushes.push(done);
  }
}

function thread(): {
  writer: HandWriter;
  log: LogThread;
  delivered: string[];
  installs: { snapshot: Snapshot; done: () => void }[];
} {
  const writer = new HandWriter();
  const delivered: string[] = [];
  const installs: { snapshot: Snapshot; done: () => void }[] = [];
  const log = new LogThread({
    runningMillis: () => 0,
    isAlone: () => true,
    writer,
    clock: new SimClock(),
    deliver: (responses) => {
      for (const { to, index } of responses) delivered.push(`${to}:${index}`);
    },
    install: (snapshot, done) => installs.push({ snapshot, done }),
    onDone: () => log.flush(false),
    onFlushed: () => {},
  });
  return { writer, log, delivered, installs };
}

function append(indexes: readonly number[], answers: readonly (readonly [MemberId, number])[]): Message {
  const message = newMessage(MessageType.MsgStorageAppend, LOCAL_APPEND_THREAD);
  message.entries = indexes.map((index) => newEntry(1, index, 0, new Uint8Array(1)));
  message.responses = answers.map(([to, index]) => {
    const response = newMessage(MessageType.MsgAppResp, to);
    response.index = index;
    return response;
  });
  return message;
}

test("an acknowledgement waits for the fsync that began after its entries were staged", () => {
  const { writer, log, delivered } = thread();
  log.append(append([1], [[LEADER, 1]]), true);
  log.flush(false);
  log.append(append([2], [[LEADER, 2]]), true);
  log.flush(false);
  assert.equal(writer.flushes.length, 1, "one flush at a time");
  assert.deepEqual(delivered, []);
  writer.flushes[0]!();
  assert.deepEqual(delivered, ["1:1"]);
  assert.equal(writer.flushes.length, 2);
  writer.flushes[1]!();
  assert.deepEqual(delivered, ["1:1", "1:2"]);
});

test("staged acknowledgements to one member are merged into the last one", () => {
  const { writer, log, delivered } = thread();
  log.append(append([1], [[LEADER, 1]]), true);
  log.append(append([2], [[LEADER, 2]]), true);
  log.append(append([3], [[OTHER, 3]]), true);
  log.flush(false);
  writer.flushes[0]!();
  assert.deepEqual(delivered, ["1:2", "2:3"]);
});

test("raft gets one response per fsync, and one per snapshot", () => {
  const { writer, log, delivered } = thread();
  const write = (index: number, snapshot?: Snapshot): Message => {
    const message = append([], [[OTHER, index]]);
    const safe = newMessage(MessageType.MsgStorageAppendResp, LEADER);
    message.responses = [...message.responses, Object.assign(safe, { index, term: 1, snapshot })];
    return message;
  };
  log.append(write(7), true);
  log.flush(false);
  log.append(write(7), false);
  log.append(write(8), false);
  writer.flushes.shift()!();
  assert.deepEqual(delivered, ["2:8", "1:8"]);
  log.append(write(9, newSnapshot(9, 1, EMPTY_CONF_STATE, new Uint8Array())), true);
  log.append(write(9), true);
  log.flush(false);
  writer.flushes.shift()!();
  assert.deepEqual(delivered.slice(2), ["1:9", "2:9", "1:9"]);
});

test("a response without a write of its own waits only for earlier writes", () => {
  const { writer, log, delivered } = thread();
  log.append(append([], [[LEADER, 7]]), false);
  assert.deepEqual(delivered, ["1:7"]);
  log.append(append([8], [[LEADER, 8]]), true);
  log.flush(false);
  log.append(append([], [[OTHER, 8]]), false);
  assert.deepEqual(delivered, ["1:7"]);
  writer.flushes[0]!();
  assert.deepEqual(delivered, ["1:7", "1:8", "2:8"]);
  assert.equal(writer.flushes.length, 1);
});

test("a hung disk holds only the newest pre-vote for each member", () => {
  const { writer, log, delivered } = thread();
  log.append(append([1], []), true);
  log.flush(false);
  for (const to of [LEADER, OTHER, LEADER, OTHER])
    log.append({ ...append([], []), responses: [newMessage(MessageType.MsgPreVoteResp, to)] }, false);
  writer.flushes[0]!();
  assert.deepEqual(delivered, ["1:0", "2:0"]);
});

test("an idle log on a fast disk uses a blocking fsync", () => {
  const { writer, log, delivered } = thread();
  writer.prefersSync = true;
  log.append(append([1], [[LEADER, 1]]), true);
  log.flush(false);
  assert.deepEqual(writer.staged, ["1", "sync"]);
  assert.deepEqual(delivered, ["1:1"]);
});

test("a snapshot waits for the fsync before it, and later writes wait for its installation", () => {
  const { writer, log, delivered, installs } = thread();
  log.append(append([1], [[LEADER, 1]]), true);
  log.flush(false);
  const snapshot = append([], [[LEADER, 9]]);
  snapshot.snapshot = newSnapshot(9, 1, EMPTY_CONF_STATE, new Uint8Array(0));
  log.append(snapshot, false);
  log.append(append([10], [[LEADER, 10]]), true);
  assert.equal(installs.length, 0);
  writer.flushes[0]!();
  assert.equal(installs.length, 1);
  assert.deepEqual(writer.staged, ["1"]);
  installs[0]!.done();
  assert.deepEqual(writer.staged, ["1", "10"]);
  assert.deepEqual(delivered, ["1:1"]);
  writer.flushes[1]!();
  assert.deepEqual(delivered, ["1:1", "1:10"]);
});
