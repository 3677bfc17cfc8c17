// Goal: what a replica puts into the log, under whose name, and when it lets a read go ahead. Method: a replica with real
// tables and an engine that only records.
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, memberId } from "../base/brand.ts";
import { utf8ToBytes } from "../base/bytes.ts";
import { Cancellation } from "../base/cancellation.ts";
import { type EtcdError, errors } from "../base/errors.ts";
import { AlarmType } from "../core/cluster/alarms.ts";
import { Store } from "../core/mvcc/store.ts";
import { NOBODY } from "../ports/call.ts";
import { silentLogger } from "../ports/logger.ts";
import { silentMetrics } from "../ports/metrics.ts";
import { putRequest } from "../sim/client.ts";
import { SimClock } from "../sim/clock.ts";
import { SIM_MEMBER_OPTIONS } from "../sim/machine.ts";
import { decodeEntryRequest } from "../wire/entry-request.ts";
import { encodePutRequest } from "../wire/generated/etcdserverpb.ts";
import type { Withdrawal } from "./consensus/engine.ts";
import { LONE_NETWORK } from "./network/network.ts";
import { Replica, type ReplicaParts } from "./replica.ts";
import { RequestField } from "./requests/request.ts";
import { replayContext } from "./snapshot/replayer.ts";
import { newSmallTables } from "./snapshot/small-tables.ts";

const putOf = (value: string): Uint8Array => encodePutRequest(putRequest("k", value));

class RecordingEngine {
  leader = 1n;
  holdsProposals = false;
  appliedIndex = 10;
  committedIndex = 10;
  refusal: EtcdError | undefined;
  readonly log: { data: Uint8Array; asLeader: boolean; withdrawal?: Withdrawal | undefined }[] = [];
  readonly barriers: { ready(): void; failed(error: EtcdError): void }[] = [];

  propose(data: Uint8Array, withdrawal?: Withdrawal): EtcdError | undefined {
    this.log.push({ data, asLeader: false, withdrawal });
    return this.refusal;
  }

  proposeAsLeader(data: Uint8Array): void {
    this.log.push({ data, asLeader: true });
  }

  barrier(ready: () => void, failed: (error: EtcdError) => void): void {
    this.barriers.push({ ready, failed });
  }

  stop(): void {}
}

function prepared() {
  const clock = new SimClock();
  const ids = { clusterId: clusterId(1n), localId: memberId(1n) };
  const tables = newSmallTables({ ...ids, learnersMax: 1, leaseSecondsMin: 1, clock });
  const store = new Store({ seed: 1 });
  const replica = new Replica({
    ...tables,
    clock,
    store,
    options: { ...SIM_MEMBER_OPTIONS, requestBytesMax: 100 },
    logger: silentLogger,
    metrics: silentMetrics,
    log: { values: { cold: { stop() {} } } },
    applyContext: replayContext(tables, store, undefined as never),
    firstRequestId: 100n,
  } as unknown as ReplicaParts);
  const engine = new RecordingEngine();
  replica.connect(engine as never, LONE_NETWORK);
  const outcomes: unknown[] = [];
  const waiter = {
    applied: () => outcomes.push("applied"),
    ready: () => outcomes.push("ready"),
    failed: (error: EtcdError) => outcomes.push(error),
  };
  const logged = () => engine.log.map(({ data }) => decodeEntryRequest(data));
  return { ...tables, replica, engine, outcomes, waiter, logged };
}

test("each entry has a new id and names its proposer, and only a leader's decision is tied to the leadership", () => {
  const { replica, engine, access, membership, waiter, outcomes, logged } = prepared();
  membership.version = "3.7.0";
  access.store.restore({ enabled: true, revision: 9, users: [], roles: [] });
  const user = { ...NOBODY, name: "user", revision: 8 };
  for (const by of [user, NOBODY, "member", "leader"] as const)
    replica.proposer.propose(RequestField.Put, putOf(""), waiter, by);
  for (const by of [undefined, "leader"] as const)
    replica.proposer.proposeUnconfirmed(RequestField.Put, putOf(""), by);
  assert.deepEqual(
    logged().map(
      ({ header }, at) =>
        `${header!.id} ${header!.username} ${header!.authRevision} ${engine.log[at]!.asLeader}`,
    ),
    [
      "101 user 8 false",
      "102  0 false",
      "103 root 9 false",
      "104 root 9 true",
      "105 root 9 false",
      "106 root 9 true",
    ],
  );
  assert.deepEqual(
    [101n, 104n, 105n].map((id) => replica.proposals.has(id)),
    [true, true, false],
  );
  replica.proposer.propose(RequestField.Put, putOf(""), waiter, {
    ...user,
    refusal: errors.invalidAuthToken,
  });
  assert.deepEqual([outcomes, engine.log.length], [[errors.invalidAuthToken], 6]);
});

test("a request that is refused as too large or too many is not in the log, and a refused one is not pending", () => {
  const { replica, engine, waiter, outcomes } = prepared();
  replica.proposer.propose(RequestField.Put, putOf("v".repeat(93)), waiter);
  engine.committedIndex += 5001;
  replica.proposer.propose(RequestField.Put, putOf(""), waiter);
  assert.deepEqual([outcomes.splice(0), engine.log], [[errors.requestTooLarge, errors.tooManyRequests], []]);
  engine.refusal = errors.noLeader;
  replica.proposer.propose(RequestField.Put, putOf(""), waiter, "member", { inner: "cleanup" });
  assert.deepEqual([outcomes, replica.proposals.size], [[errors.noLeader], 0]);
});

test("a write that waits for a leader is withdrawn when its call has ended, and not before", () => {
  const { replica, engine, waiter, outcomes } = prepared();
  const call = { cancellation: new Cancellation() };
  engine.holdsProposals = true;
  replica.proposer.propose(RequestField.Put, putOf(""), waiter, NOBODY, call);
  const { withdrawal } = engine.log[0]!;
  assert.equal(withdrawal!.cancellation, call.cancellation);
  call.cancellation.cancel(errors.canceled);
  assert.deepEqual([outcomes, replica.proposals.size], [[], 1], "only the engine knows whether it has left");
  withdrawal!.withdrawn();
  assert.deepEqual([outcomes, replica.proposals.size], [[errors.canceled], 0]);
  replica.proposer.propose(RequestField.Put, putOf(""), waiter, NOBODY, call);
  assert.deepEqual([outcomes.length, engine.log.length], [2, 1], "a call that has ended proposes nothing");
});

for (const meanwhile of ["nothing", "the alarm is disarmed", "the call ends"] as const)
  test(`beside older members, a write under an alarm is judged on the newest state: ${meanwhile}`, () => {
    const { replica, engine, alarms, membership, waiter, outcomes, logged } = prepared();
    const members = [1n, 2n].map((id) => ({
      id: memberId(id),
      name: "",
      peerUrls: [],
      clientUrls: [],
      isLearner: false,
    }));
    membership.restore(members, [], "3.5.0");
    alarms.activate(memberId(2n), AlarmType.NoSpace);
    const [body, call] = [putOf("kept"), { done: false }];
    replica.proposer.propose(RequestField.Put, body, waiter, NOBODY, call);
    body.fill(0);
    assert.deepEqual([outcomes.length, engine.log.length], [0, 0]);
    if (meanwhile !== "nothing") alarms.restore([]);
    call.done = meanwhile === "the call ends";
    engine.barriers[0]!.ready();
    assert.deepEqual(
      [...outcomes, ...logged().map(({ put }) => Uint8Array.from(put!.value))],
      [
        meanwhile === "nothing"
          ? errors.noSpace
          : call.done
            ? errors.canceled
            : Uint8Array.from(utf8ToBytes("kept")),
      ],
    );
  });

test("a read goes ahead only behind the engine's barrier", () => {
  const { replica, engine, waiter, outcomes } = prepared();
  replica.read(waiter);
  replica.read(waiter);
  assert.equal(outcomes.length, 0);
  engine.barriers[0]!.failed(errors.leaderChanged);
  engine.barriers[1]!.ready();
  assert.deepEqual(outcomes, [errors.leaderChanged, "ready"]);
});

test("a member has caught up when it has applied what was committed at the time of the question", () => {
  for (const behind of [0, 1, 3]) {
    const { replica, engine, waiter, outcomes } = prepared();
    engine.committedIndex += behind;
    replica.whenCaughtUp(waiter);
    engine.committedIndex += 5;
    while (outcomes.length === 0 && engine.appliedIndex < engine.committedIndex)
      if (replica.appliedWaits.reached(++engine.appliedIndex)) replica.appliedWaits.release();
    assert.deepEqual([outcomes, engine.appliedIndex], [["ready"], 10 + behind]);
  }
});

test("a stop fails every request that waits", () => {
  const { replica, engine, waiter, outcomes } = prepared();
  engine.committedIndex++;
  replica.whenCaughtUp(waiter);
  replica.proposer.propose(RequestField.Put, putOf(""), waiter);
  replica.stop();
  assert.deepEqual(outcomes, [errors.stopped, errors.stopped]);
});
