// Goal: a message of another history never reaches raft, one of the same history always does, and a leader sends its
// summary until the receiver responds. Method: one guard over a log in memory.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY } from "../../base/bytes.ts";
import {
  decodeSummary,
  encodeSummary,
  historyFrom,
  type LogSummary,
  recordOf,
  type TermHistory,
} from "../../core/cluster/term-history.ts";
import { describeMessageType } from "../../core/raft/describe.ts";
import {
  type Entry,
  EntryType,
  type Message,
  newSnapshot,
  MessageType as T,
} from "../../core/raft/message.ts";
import { RaftLog } from "../../core/raft/raft-log.ts";
import { confState, id } from "../../core/raft/testing/lone-node.ts";
import { MemoryStorage } from "../../core/raft/testing/memory-storage.ts";
import { silentLogger } from "../../ports/logger.ts";
import { type Fork, HistoryGuard } from "./history-guard.ts";
import { entry, manualClock, message } from "./testing/fixtures.ts";

/** The checksum of an entry is the length of its data. */
const LOG = [entry(1, 1, "x"), entry(2, 2), entry(2, 3, "abc"), entry(2, 4, "x"), entry(2, 5, "x")];

/** Each record is a term, its first index, the index of its first request, and the checksum of that. */
const history = (...records: number[][]): TermHistory => records.map(recordOf);
const OWN = history([1, 1], [2, 2, 3, 3]);
const OTHER_REQUEST = history([1, 1], [2, 2, 3, 9]);
/** The leader of term 3 had only the first three entries. */
const SHORTER = history([1, 1], [2, 2, 3, 3], [3, 4]);

/** A follower of member 2 in term 2, which has applied entry 1. */
function fixture(committed = 4, entries: readonly Entry[] = LOG) {
  const storage = new MemoryStorage();
  storage.append(entries);
  const log = new RaftLog(storage, silentLogger, 1000);
  log.committed = committed;
  const node = { log, term: 2, lead: id(2), hasActiveLeader: true };
  const [clock, state, forks] = [manualClock(1000), { terms: historyFrom(1, 1) }, [] as Fork[]];
  const options = { state, crc32: ({ length }: Uint8Array) => length, onFork: forks.push.bind(forks) };
  const guard = new HistoryGuard(options, node, { clock, heartbeatMillis: 100 });
  guard.restored(1, 1);
  const summaryIn = (type: T, fields?: Partial<Message>): LogSummary | undefined =>
    decodeSummary(guard.outgoing(message(type, { to: id(2), ...fields })).logSummary);
  /** "admitted", "dropped", or the fork that was reported. */
  const verdictOn = (received: Message): string => {
    const verdict = guard.admits(received) ? ["admitted"] : [];
    for (const { index, isFatal } of forks.splice(0))
      verdict.push(`${isFatal ? "fatal " : ""}fork at ${index}`);
    return verdict.join() || "dropped";
  };
  return { guard, node, storage, clock, state, forks, summaryIn, verdictOn };
}

function summarized(type: T, terms: TermHistory, fields: Partial<Message & LogSummary> = {}): Message {
  const { last = 5, committed = 1, ...rest } = fields;
  return message(type, { logSummary: encodeSummary({ terms, last, committed }), ...rest });
}

const FROM_LEADER = [T.MsgApp, T.MsgHeartbeat, T.MsgReadIndexResp, T.MsgSnap, T.MsgTimeoutNow];

test("the messages of leaders and candidates carry the summary of the whole log, and no others do", () => {
  for (const type of Object.values(T)) {
    const hasSummary = [...FROM_LEADER, T.MsgVote, T.MsgPreVote].some((each) => each === type);
    const expected = hasSummary ? { terms: OWN, last: 5, committed: 4 } : undefined;
    assert.deepEqual(fixture().summaryIn(type), expected, describeMessageType(type));
  }
});

for (const [name, response, endsSummaries] of [
  ["a heartbeat response", message(T.MsgHeartbeatResp), true],
  ["an acknowledgement", message(T.MsgAppResp, { index: 5 }), true],
  ["the response to a stale leader", message(T.MsgAppResp), false],
  ["a response of an earlier term", message(T.MsgHeartbeatResp, { term: 1 }), false],
  ["another member's response", message(T.MsgHeartbeatResp, { from: id(3) }), false],
  ["a forwarded proposal", message(T.MsgProp), false],
] as const)
  test(`${name} ${endsSummaries ? "ends" : "does not end"} a leader's summaries`, () => {
    const { summaryIn, verdictOn } = fixture();
    summaryIn(T.MsgHeartbeat);
    assert.equal(verdictOn(response), "admitted");
    assert.equal(summaryIn(T.MsgHeartbeat) === undefined, endsSummaries);
  });

test("the summary is sent again with a snapshot, in a new term, after three silent heartbeats and on a new connection", () => {
  const { guard, clock, summaryIn } = fixture();
  const hasSummary = (type: T, term = 2): boolean => summaryIn(type, { term }) !== undefined;
  const respond = (term = 2): boolean => guard.admits(message(T.MsgHeartbeatResp, { term }));
  summaryIn(T.MsgApp);
  respond();
  assert.deepEqual([hasSummary(T.MsgSnap), hasSummary(T.MsgApp, 3)], [true, true]);
  respond(1);
  clock.time += 299;
  assert.equal(hasSummary(T.MsgApp), false);
  clock.time += 1;
  assert.equal(hasSummary(T.MsgApp), true);
  respond();
  guard.forget(id(2));
  respond();
  assert.equal(hasSummary(T.MsgApp), true, "that response was to no summary");
});

test("applied entries extend the stored history, so that the summary outlives their compaction", () => {
  const { guard, storage, state, summaryIn } = fixture();
  guard.applied(LOG.slice(1, 2));
  assert.deepEqual(state.terms, history([1, 1], [2, 2]));
  guard.applied(LOG.slice(2, 4));
  assert.deepEqual(state.terms, OWN);
  storage.compact(4);
  assert.deepEqual(summaryIn(T.MsgVote)?.terms, OWN);
});

test("a v2 request counts as what an import makes of it, and a membership change as it is", () => {
  // Request 1 with the method SYNC, which an import turns into an empty entry.
  const sync = entry(2, 3, "\x08\x01\x12\x04SYNC");
  const termsWith = (third: Entry) => fixture(1, [...LOG.slice(0, 2), third]).summaryIn(T.MsgVote)?.terms;
  assert.deepEqual(termsWith(sync), history([1, 1], [2, 2]));
  assert.deepEqual(termsWith({ ...sync, type: EntryType.ConfChange }), history([1, 1], [2, 2, 3, 8]));
});

test("a stored history is kept only if it describes the restored entry", () => {
  for (const [index, term, before, after] of [
    [2, 2, OWN, OWN],
    [9, 2, OWN, OWN],
    [1, 2, OWN, history([2, 1])],
    [9, 3, OWN, history([3, 9])],
    [9, 3, [], history([3, 9])],
  ] as const) {
    const { guard, state } = fixture();
    state.terms = before;
    guard.restored(index, term);
    assert.deepEqual(state.terms, after);
  }
});

test("while a snapshot is being installed, the summary begins with it", () => {
  const { node, summaryIn } = fixture();
  node.log.restore(newSnapshot(9, 4, confState([1, 2, 3]), EMPTY));
  assert.deepEqual(summaryIn(T.MsgVote), { terms: history([4, 9]), last: 9, committed: 9 });
});

test("a summary reads only the first entries of each term, and ends before one that is unreadable", () => {
  const summaryWithout = (unreadable: number, committed: number): LogSummary | undefined => {
    const { node, summaryIn } = fixture(committed, [...LOG, entry(3, 6)]);
    const slice = node.log.slice.bind(node.log);
    node.log.slice = (low, ...rest) => (low === unreadable ? "unreadable" : slice(low, ...rest));
    return summaryIn(T.MsgVote);
  };
  assert.deepEqual(summaryWithout(4, 6), { terms: [...OWN, ...history([3, 6])], last: 6, committed: 6 });
  assert.deepEqual(summaryWithout(6, 6), { terms: OWN, last: 5, committed: 5 });
  assert.deepEqual(summaryWithout(6, 4), { terms: OWN, last: 5, committed: 4 });
});

const append = (logTerm: number, index: number, entries: Entry[], fields?: Partial<Message>): Message =>
  message(T.MsgApp, { logTerm, index, entries, ...fields });
const THIRD = { from: id(3) };

for (const [name, received, verdict] of [
  ["the same history", summarized(T.MsgHeartbeat, OWN), "admitted"],
  ["an overtaken message of the same leader", summarized(T.MsgHeartbeat, OWN, { last: 3 }), "admitted"],
  ["a leader with another first request", summarized(T.MsgHeartbeat, OTHER_REQUEST), "fatal fork at 3"],
  ["a second leader beside a working one", summarized(T.MsgHeartbeat, OTHER_REQUEST, THIRD), "fork at 3"],
  ["a candidate with another first request", summarized(T.MsgVote, OTHER_REQUEST), "fork at 3"],
  [
    "a new leader that lacks a committed entry",
    summarized(T.MsgApp, SHORTER, { term: 3 }),
    "fatal fork at 4",
  ],
  ["a leader of this term that lacks it", summarized(T.MsgApp, SHORTER), "fatal fork at 4"],
  ["a stale leader that lacks it", summarized(T.MsgApp, SHORTER, { term: 1 }), "admitted"],
  ["a candidate that lacks it", summarized(T.MsgVote, SHORTER, { term: 4, committed: 3 }), "admitted"],
  [
    "a candidate that has committed another entry",
    summarized(T.MsgVote, SHORTER, { term: 4, committed: 4 }),
    "fork at 4",
  ],
  [
    "a leader that lacks entries of its own term, and shows no request",
    summarized(T.MsgHeartbeat, history([1, 1], [2, 2]), { last: 2 }),
    "dropped",
  ],
  ["a candidate that lacks them", summarized(T.MsgVote, history([1, 1], [2, 2]), { last: 2 }), "admitted"],
  [
    "a stale leader that lacks entries of a later term",
    summarized(T.MsgHeartbeat, history([1, 1]), { last: 1, term: 1 }),
    "admitted",
  ],
  ["a summary in an unknown format", message(T.MsgHeartbeat, { logSummary: Uint8Array.of(7) }), "admitted"],
  ["etcd's next entry", append(2, 5, [entry(2, 6)]), "admitted"],
  ["etcd's probe beyond the log", append(3, 6, []), "admitted"],
  ["etcd's probe at an uncommitted last entry", append(3, 5, [], { term: 3 }), "admitted"],
  ["etcd's repetition of entries", append(1, 1, LOG.slice(1)), "admitted"],
  ["etcd's replacement of an uncommitted entry", append(2, 4, [entry(3, 5)], { term: 3 }), "admitted"],
  ["etcd's replacement of a committed entry", append(2, 3, [entry(3, 4)], { term: 3 }), "fatal fork at 4"],
  ["etcd's entries with another first request", append(2, 2, [entry(2, 3, "other")]), "fatal fork at 3"],
] as const)
  test(`${name}: ${verdict}`, () => {
    assert.equal(fixture().verdictOn(received), verdict);
  });

test("etcd's probe at a committed last entry must have its term", () => {
  const { verdictOn } = fixture(5);
  assert.equal(verdictOn(append(2, 5, [], { term: 3 })), "admitted");
  assert.equal(verdictOn(append(3, 5, [], { term: 3 })), "fatal fork at 5");
});

test("without a working leader, any leader of another history is fatal, but no candidate is", () => {
  const { guard, node, forks } = fixture();
  node.hasActiveLeader = false;
  for (const type of [T.MsgHeartbeat, T.MsgVote]) guard.admits(summarized(type, OTHER_REQUEST, THIRD));
  assert.deepEqual(forks, [
    { peer: 3n, index: 3, committed: 4, isFatal: true },
    { peer: 3n, index: 3, committed: 4, isFatal: false },
  ]);
});

test("in a term without a request, a leader must have all entries that this member has", () => {
  const { verdictOn } = fixture(1, [entry(1, 1), entry(2, 2), entry(2, 3)]);
  const heartbeat = (last: number): Message => summarized(T.MsgHeartbeat, history([1, 1], [2, 2]), { last });
  assert.deepEqual([2, 3, 4].map(heartbeat).map(verdictOn), ["dropped", "admitted", "admitted"]);
});

test("etcd's read index of a later term is dropped if this member has already applied that index", () => {
  const { guard, verdictOn } = fixture();
  guard.applied(LOG.slice(1, 4));
  const verdict = (term: number, index: number) => verdictOn(message(T.MsgReadIndexResp, { term, index }));
  assert.deepEqual([verdict(3, 4), verdict(3, 5), verdict(2, 4)], ["dropped", "admitted", "admitted"]);
});

test("in a history of several terms, only the newest one counts as the member's own", () => {
  const entries = [...LOG, entry(3, 6), entry(3, 7, "ab"), entry(3, 8)];
  const terms = [...OWN, ...history([3, 6, 7, 2])];
  const { guard, state, verdictOn } = fixture(1, entries);
  const heartbeat = (own: TermHistory, last: number) => summarized(T.MsgHeartbeat, own, { term: 3, last });
  assert.equal(verdictOn(heartbeat(terms, 7)), "admitted");
  assert.equal(verdictOn(heartbeat([...OWN, ...history([3, 6])], 6)), "dropped");
  guard.applied(entries.slice(1));
  assert.equal(verdictOn(message(T.MsgReadIndexResp, { term: 3, index: 8 })), "admitted");
  guard.restored(8, 3);
  assert.deepEqual(state.terms, terms);
});
