// Goal: calls are rejected and running streams closed in the same cases as by etcd's interceptors. BidiMethod: a fake
// member, a manual clock, and calls that record how they end.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type EtcdError, errors } from "../../base/errors.ts";
import type { BidiMethod } from "../../ports/call.ts";
import { ALLOWANCES } from "../../ports/time-budget.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import { createRangeRequest, encodeRangeRequest } from "../../wire/generated/etcdserverpb.ts";
import { LocalCall } from "../local-call.ts";
import { pipelineOf } from "../testing/requests.ts";
import { Gate } from "./gate.ts";

const RANGE = "/etcdserverpb.KV/Range";
const WATCH = "/etcdserverpb.Watch/Watch";
const CANCELS_PER_TURN = ALLOWANCES.leaderlessStreams.sliceItems;
const EMPTY: Uint8Array = new Uint8Array(0);

function setup() {
  const clock = new ManualClock();
  const member = {
    engine: { leader: 1n },
    membership: {
      version: "3.7.0" as string | undefined,
      local: { isLearner: false } as { isLearner: boolean } | undefined,
    },
    clock,
    options: { electionMillis: 1000 },
    stopped: false,
  };
  const gate = new Gate(member);
  const unary = (path: string, message: Uint8Array = EMPTY, metadata = {}): EtcdError | "ran" => {
    const method = pipelineOf({ gate }).method(path, { kind: "unary", handle: ({ call }) => call.end() });
    const call = new LocalCall({ metadata });
    assert.ok(method.kind === "unary");
    method.handle(call, message);
    return call.error ?? "ran";
  };
  const stream = (path: string, metadata = {}): LocalCall => {
    const method = pipelineOf({ gate }).method(path, bidi);
    const call = new LocalCall({ metadata });
    assert.ok(method.kind === "bidi");
    method.open(call);
    return call;
  };
  const tick = (): void => clock.advance(1000);
  return { member, unary, stream, tick, clock };
}

const bidi: BidiMethod = { kind: "bidi", open: () => ({ message() {}, requestsEnded() {} }) };

test("all calls run on a voting member with a leader and a known or undecided cluster version", () => {
  const { member, unary, stream } = setup();
  assert.equal(unary(RANGE), "ran");
  assert.equal(stream(WATCH, { hasleader: "true" }).done, false);
  member.membership.version = undefined;
  assert.equal(unary(RANGE), "ran");
});

test("a cluster version that this server does not know rejects every call as not capable", () => {
  const { member, unary, stream } = setup();
  member.membership.version = "3.8.0";
  assert.equal(unary(RANGE), errors.notCapable);
  assert.equal(stream(WATCH).error, errors.notCapable);
});

test("a learner only serves Status, serializable ranges and snapshots", () => {
  const { member, unary, stream } = setup();
  member.membership.local = { isLearner: true };
  const serializable = encodeRangeRequest({ ...createRangeRequest(), serializable: true });
  assert.equal(unary("/etcdserverpb.Maintenance/Status"), "ran");
  assert.equal(unary(RANGE, serializable), "ran");
  assert.equal(unary(RANGE), errors.notSupportedForLearner);
  assert.equal(unary("/etcdserverpb.Cluster/MemberList"), errors.notSupportedForLearner);
  assert.equal(stream(WATCH).error, errors.notSupportedForLearner);
  assert.equal(stream("/etcdserverpb.Maintenance/Snapshot").done, false);
});

test("without a leader, only callers that require one are rejected", () => {
  const { member, unary, stream } = setup();
  member.engine.leader = 0n;
  assert.equal(unary(RANGE), "ran");
  assert.equal(unary(RANGE, EMPTY, { hasleader: "true" }), errors.noLeader);
  assert.equal(stream(WATCH).done, false);
  assert.equal(stream(WATCH, { hasleader: "true" }).error, errors.noLeader);
});

test("a running stream that requires a leader is cancelled after three checks without one", () => {
  const { member, stream, tick } = setup();
  const wanting = stream(WATCH, { hasleader: "true" });
  const content = stream(WATCH);
  let told: EtcdError | undefined;
  wanting.cancellation.listen((reason) => {
    told = reason;
  });
  member.engine.leader = 0n;
  tick();
  tick();
  member.engine.leader = 1n;
  tick();
  member.engine.leader = 0n;
  tick();
  tick();
  assert.equal(wanting.done, false);
  tick();
  assert.equal(wanting.error, errors.noLeader);
  assert.equal(told, errors.noLeader);
  assert.equal(content.done, false);
});

test("streams are canceled in slices, and no longer once there is a leader", () => {
  const { member, stream, tick, clock } = setup();
  const streams = Array.from({ length: 3 * CANCELS_PER_TURN }, () => stream(WATCH, { hasleader: "true" }));
  const canceledSlices = (): number => streams.filter(({ done }) => done).length / CANCELS_PER_TURN;
  member.engine.leader = 0n;
  tick();
  tick();
  clock.fireTimer();
  clock.turn();
  assert.equal(canceledSlices(), 1);
  clock.turn();
  assert.equal(canceledSlices(), 2);
  member.engine.leader = 1n;
  tick();
  assert.equal(canceledSlices(), 2);
  member.engine.leader = 0n;
  for (let checks = 0; checks < 3; checks++) tick();
  assert.equal(canceledSlices(), 3, "the spared streams still require a leader");
});

test("the checks stop when no stream requires a leader", () => {
  const { stream, tick, clock } = setup();
  stream(WATCH, { hasleader: "true" }).end();
  tick();
  assert.equal(clock.pendingTimers, 0);
});

test("a leadership transfer does not count as a lack of a leader", () => {
  const { member, unary, stream } = setup();
  Object.assign(member.engine, { leader: 0n, raft: { isHandingOver: true } });
  assert.deepEqual(
    [unary(RANGE, EMPTY, { hasleader: "true" }), stream(WATCH, { hasleader: "true" }).done],
    ["ran", false],
  );
});
