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
import { LogThread, type LogThreadOptions } from "./log-thread.ts";
import { manualClock } from "./testing/fixtures.ts";

const LEADER: MemberId = memberId(1n);
const OTHER: MemberId = memberId(2n);

class HandWriter implements LogWriter {
  readonly staged: string[] = [];
  readonly flushes: (() => void)[] = [];
  prefersSync = false;
  failed = false;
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

  flush(done: () => void, isAlone?: boolean): void {
    assert.equal(isAlone, true, "nothing else writes to a Raft log, so whole pages may be written");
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

test("in any order of writes and fsyncs, no response overtakes a write that was staged before it", () => {
  const STEPS = ["entry", "response", "begin", "end"] as const;
  const LENGTH = 5;
  for (let order = 0; order < STEPS.length ** LENGTH; order++) {
    const steps = Array.from({ length: LENGTH }, (_, at) => STEPS[(order >> (2 * at)) % STEPS.length]!);
    const { writer, log, delivered } = thread();
    // For each fsync that has begun, the last entry that it covers.
    const covered: number[] = [];
    let [last, durable, ended] = [0, 0, 0];
    for (const step of steps) {
      if (step === "entry") log.append(append([++last], [[LEADER, last]]), true);
      else if (step === "response") log.append(append([], [[OTHER, last]]), false);
      else if (step === "begin") log.flush(false);
      else if (ended < covered.length) {
        durable = covered[ended]!;
        writer.flushes[ended++]!();
      }
      if (covered.length < writer.flushes.length) covered.push(last);
      const early = delivered.filter((response) => Number(response.split(":")[1]) > durable);
      assert.deepEqual(early, [], steps.join());
    }
  }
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

/** A log thread with a vote file and a gate, which records what it does. Its clock shows 1000. */
function recorded(options: Partial<LogThreadOptions> = {}) {
  const [writer, clock, calls] = [new HandWriter(), manualClock(1000), [] as string[]];
  const waiting = { vote: [] as (() => void)[], look: [] as (() => void)[], gate: [] as (() => void)[] };
  const installs: (() => void)[] = [];
  const gate = {
    isClosed: false,
    isOpen: () => !gate.isClosed,
    whenOpen: (done: () => void) => (gate.isClosed ? waiting.gate.push(done) : done()),
    afterLooking: (done: () => void) => waiting.look.push(done),
  };
  const log = new LogThread({
    writer,
    clock,
    gate,
    votes: { stage: ({ vote }) => vote !== 0n, flush: (done) => waiting.vote.push(done) },
    runningMillis: () => clock.now(),
    isAlone: () => true,
    deliver: (responses) => calls.push(...responses.map(({ index }) => `deliver ${index}`)),
    install: (_snapshot, done) => installs.push(done),
    onDone: () => calls.push("done"),
    onFlushed: (millis) => calls.push(`flushed in ${millis}`),
    ...options,
  });
  /** Stages an entry and its acknowledgement. */
  const stage = (index: number, fields?: Partial<Message>): void =>
    log.append({ ...append([index], [[LEADER, index]]), ...fields }, true);
  /** Ends the oldest of the operations, and returns the calls since the last one. */
  const end = (operations: (() => void)[]): string[] => {
    operations.shift()!();
    return calls.splice(0);
  };
  return { log, writer, clock, calls, gate, waiting, installs, stage, end };
}

const VOTE = { term: 2, vote: LEADER };
const SNAPSHOT = { entries: [], snapshot: newSnapshot(9, 1, EMPTY_CONF_STATE, new Uint8Array(0)) };

test("a commit index is written without an fsync, and a message without news writes nothing", () => {
  const { log, writer } = recorded();
  log.append(append([], []), false);
  log.append({ ...append([], []), term: 2, commit: 5 }, false);
  log.flush(true);
  assert.deepEqual([writer.staged, writer.flushes, log.isStoringVote], [[" t2"], [], false]);
});

test("an fsync blocks the thread only on request, or if the member is alone and its disk is fast", () => {
  for (const [inline, isAlone, prefersSync, blocks] of [
    [true, false, false, true],
    [false, true, true, true],
    [false, false, true, false],
    [false, true, false, false],
  ] as const) {
    const { log, writer, clock, calls, stage } = recorded({ isAlone: () => isAlone });
    writer.prefersSync = prefersSync;
    writer.flushSync = () => clock.advance(3);
    stage(1);
    log.flush(inline);
    assert.deepEqual([calls, log.busy], blocks ? [["flushed in 3", "deliver 1"], false] : [[], true]);
  }
});

test("a vote is stored in the log and in its own file before its response leaves", () => {
  const { log, writer, waiting, stage, end } = recorded();
  stage(1, VOTE);
  assert.equal(log.isStoringVote, true);
  log.flush(true);
  assert.deepEqual(
    [end(writer.flushes), waiting.vote],
    [[], []],
    "the vote file waits for a look at the gate",
  );
  assert.deepEqual([end(waiting.look), log.isStoringVote], [[], true]);
  assert.deepEqual([end(waiting.vote), log.isStoringVote], [["flushed in 0", "deliver 1", "done"], false]);
  stage(2);
  log.flush(false);
  assert.deepEqual([log.isStoringVote, end(writer.flushes)], [false, ["flushed in 0", "deliver 2", "done"]]);
});

test("nothing is acknowledged while the gate is closed, and that wait does not count as the disk's", () => {
  const { log, writer, clock, gate, waiting, stage, end } = recorded();
  gate.isClosed = true;
  stage(1);
  log.flush(true);
  clock.time += 5;
  assert.deepEqual(end(writer.flushes), []);
  clock.time += 500;
  assert.deepEqual(end(waiting.gate), ["flushed in 5", "deliver 1", "done"]);
});

test("a blocking fsync on a full disk is repeated in the background", () => {
  const { log, writer, calls, stage, end } = recorded();
  writer.tryFlushSync = () => false;
  stage(1);
  log.flush(true);
  assert.deepEqual(calls, []);
  assert.deepEqual(end(writer.flushes), ["flushed in 0", "deliver 1", "done"]);
});

test("after a failed fsync nothing is acknowledged or flushed, and an error that the log has not reported is thrown", () => {
  const { log, writer, calls, stage } = recorded();
  writer.flushSync = () => assert.fail("EIO");
  stage(1);
  assert.throws(() => log.flush(true), /EIO/);
  writer.failed = true;
  for (const inline of [true, false]) {
    stage(2);
    log.flush(inline);
  }
  assert.deepEqual([calls, writer.flushes], [[], []]);
});

test("the disk is prompt while the last fsync and the running one take less than 20 ms", () => {
  const { log, writer, clock, stage, end } = recorded();
  assert.deepEqual([log.isPrompt, log.flushingMillis], [true, undefined]);
  stage(1);
  log.flush(false);
  clock.time += 19;
  assert.deepEqual([log.isPrompt, log.flushingMillis], [true, 19]);
  clock.time += 1;
  assert.equal(log.isPrompt, false);
  stage(2);
  end(writer.flushes);
  assert.deepEqual([log.isPrompt, log.flushingMillis], [false, 0]);
  end(writer.flushes);
  assert.deepEqual([log.isPrompt, log.flushingMillis], [true, undefined]);
});

test("staged writes are flushed before a snapshot, and a second snapshot waits for the first", () => {
  const { log, writer, installs, stage, end } = recorded();
  stage(1);
  stage(9, SNAPSHOT);
  stage(10, SNAPSHOT);
  assert.equal(installs.length, 0);
  assert.deepEqual([end(writer.flushes), log.busy], [["flushed in 0", "deliver 1", "done"], true]);
  assert.deepEqual([end(installs), installs.length], [["done"], 0]);
  assert.deepEqual(end(writer.flushes), ["flushed in 0", "deliver 9", "done"]);
  assert.deepEqual(end(installs), ["done"]);
  assert.deepEqual([end(writer.flushes), log.busy], [["flushed in 0", "deliver 10", "done"], false]);
});

test("a stopped thread ignores the end of an fsync and of an installation", () => {
  const [flushing, installing] = [recorded(), recorded()];
  flushing.stage(1);
  flushing.log.flush(false);
  flushing.log.stop();
  assert.deepEqual(flushing.end(flushing.writer.flushes), []);
  installing.stage(9, { ...SNAPSHOT, term: 2 });
  installing.log.stop();
  assert.deepEqual([installing.end(installing.installs), installing.writer.staged], [[], []]);
});

test("a hung disk holds only the newest rejection for each member, beside its acknowledgement and votes", () => {
  const { log, writer, stage, end } = recorded();
  const { MsgAppResp, MsgVoteResp, MsgPreVoteResp } = MessageType;
  const responses = [
    { type: MsgAppResp, reject: true },
    { type: MsgAppResp },
    { type: MsgAppResp, reject: true, to: OTHER },
    { type: MsgVoteResp, reject: true },
    { type: MsgVoteResp, reject: true },
    { type: MsgAppResp, reject: true },
    { type: MsgPreVoteResp },
  ].map((fields, index) => ({ ...newMessage(fields.type, LEADER), index, ...fields }));
  stage(1, { responses });
  log.flush(false);
  assert.deepEqual(
    end(writer.flushes).slice(1, -1),
    [1, 2, 3, 4, 5, 6].map((index) => `deliver ${index}`),
  );
});
