// Goal: the stages that depend on a member's state refuse, hold and explain exactly the documented calls. Method: each
// stage alone, in front of a fake replica, with a table of calls for each state.
import assert from "node:assert/strict";
import { test } from "node:test";
import { CANNOT_KEEP_UP, errors, NO_CONNECTION, OUT_OF_MEMORY } from "../../base/errors.ts";
import { Conditions, EFFECTS } from "../../member/health/conditions.ts";
import { unhealthy } from "../../member/health/problems.ts";
import type { Replica } from "../../member/replica.ts";
import { AppliedWaits } from "../../member/requests/applied-waits.ts";
import { op, putRequest, rangeRequest } from "../../sim/client.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import { encodeRangeRequest, encodeTxnRequest } from "../../wire/generated/etcdserverpb.ts";
import { LocalCall, type LocalCallOptions } from "../local-call.ts";
import type { Stage } from "../pipeline.ts";
import { Request } from "../request.ts";
import { Divert } from "./divert.ts";
import { settling } from "./settle.ts";
import { TimeoutReasons } from "./timeout-reasons.ts";

const range = (...request: Parameters<typeof rangeRequest>) => encodeRangeRequest(rangeRequest(...request));

function setup() {
  const [clock, conditions] = [new ManualClock(), new Conditions()];
  const engine = { leader: 1n, term: 1, appliedIndex: 5, raft: { earlyCommit: { announced: 5 } } };
  const others = {
    appliedWaits: new AppliedWaits(),
    store: { currentRevision: 3 },
    options: { electionMillis: 1000 },
  };
  return {
    clock,
    conditions,
    engine,
    replica: { clock, conditions, engine, ...others } as unknown as Replica,
  };
}

/** Returns the call's error, "waits" or "runs". */
function verdict(
  stage: Stage,
  name: string,
  bytes: Uint8Array = new Uint8Array(0),
  call = new LocalCall(),
): unknown {
  const kind = /Watch|KeepAlive/.test(name) ? "bidi" : "unary";
  const request = new Request(call, { path: `/etcdserverpb.${name}`, kind, timeoutMillis: 7000 }, bytes, 0);
  const result = stage.checkFor(request.rpc)?.(request);
  return typeof result === "function" ? "waits" : (result ?? "runs");
}

test("a member that sends its clients away refuses all but Status, cleanups and, if it only lags, keepalives", () => {
  for (const [condition, refusal] of [
    ["lagging", CANNOT_KEEP_UP],
    ["outOfMemory", OUT_OF_MEMORY],
    ["rebuilding", errors.noLeader],
  ] as const) {
    const { conditions, replica } = setup();
    const divert = new Divert(replica);
    const streams = ["Watch/Watch", "Lease/LeaseKeepAlive"].map((name) => ({ name, call: new LocalCall() }));
    for (const { name, call } of streams) assert.equal(verdict(divert, name, undefined, call), "runs");
    conditions.set(condition, true);
    const renewal = condition === "lagging" ? "runs" : refusal;
    assert.deepEqual(
      streams.map(({ call }) => call.error ?? "runs"),
      [refusal, renewal],
    );
    const clientV3 = { metadata: { "client-api-version": "3.7" } };
    const rows: [string, LocalCallOptions, unknown][] = [
      ["KV/Range", clientV3, refusal],
      ["KV/Put", {}, refusal],
      ["KV/Put", clientV3, NO_CONNECTION],
      ["Auth/AuthStatus", clientV3, NO_CONNECTION],
      ["KV/DeleteRange", { isCleanup: true }, "runs"],
      ["Watch/Watch", {}, refusal],
      ["Lease/LeaseKeepAlive", {}, renewal],
      ["Maintenance/Status", {}, condition === "rebuilding" ? refusal : "runs"],
    ];
    for (const [name, options, expected] of rows)
      assert.equal(
        verdict(divert, name, undefined, new LocalCall(options)),
        expected,
        `${condition} ${name}`,
      );
  }
});

test("an unhealthy member that still serves fails only the health check of etcdctl", () => {
  const { conditions, replica } = setup();
  conditions.set("diskStalled", true);
  const reads = [
    range("health"),
    range("health", "i"),
    range("health", "", { serializable: true }),
    range("a"),
  ];
  assert.deepEqual(
    reads.map((bytes) => verdict(new Divert(replica), "KV/Range", bytes)),
    [unhealthy(EFFECTS.diskStalled.summary), "runs", "runs", "runs"],
  );
});

test("a restarted member holds the calls that it would authorize by outdated users", () => {
  const { conditions, engine, replica } = setup();
  const stage = settling(replica, new TimeoutReasons(replica));
  const free =
    "KV/Range KV/RangeStream KV/Put KV/DeleteRange KV/Txn Auth/Authenticate Maintenance/Status Maintenance/HashKV Cluster/MemberList";
  for (const name of free.split(" ")) assert.equal(verdict(stage, name), "runs", name);
  const held = () => [
    ...["Watch/Watch", "Maintenance/Snapshot", "Maintenance/Alarm"].map((name) => verdict(stage, name)),
    verdict(stage, "Maintenance/Alarm", Uint8Array.of(8, 2)),
    verdict(stage, "KV/Compact", undefined, new LocalCall({ metadata: { hasleader: "true" } })),
  ];
  assert.deepEqual(held(), Array(5).fill("waits"));
  engine.leader = 0n;
  conditions.set("diskFull", true);
  assert.deepEqual(held(), ["waits", "runs", "runs", "waits", errors.noLeader]);
  conditions.set("starting", false);
  assert.deepEqual(held(), Array(5).fill("runs"));
});

test("a leader holds the reads of its newest state until it has applied what it has announced", () => {
  const { conditions, engine, replica } = setup();
  conditions.set("starting", false);
  const stage = settling(replica, new TimeoutReasons(replica));
  const local = (revision: number) => rangeRequest("a", "", { serializable: true, revision });
  const txns = [op.range(local(0)), op.put(putRequest("a", ""))];
  const held = () =>
    [
      ...[0, 1, 3, 4].map((revision) => verdict(stage, "KV/Range", encodeRangeRequest(local(revision)))),
      ...[encodeRangeRequest(local(0)), range("a")].map((bytes) => verdict(stage, "KV/RangeStream", bytes)),
      ...txns.map((one) =>
        verdict(stage, "KV/Txn", encodeTxnRequest({ compare: [], success: [one], failure: [] })),
      ),
      ...["Status", "Hash", "HashKV", "Snapshot", "Alarm"].map((name) =>
        verdict(stage, `Maintenance/${name}`),
      ),
    ].join(" ");
  assert.doesNotMatch(held(), /waits/);
  engine.raft.earlyCommit.announced++;
  assert.equal(held(), "waits runs runs waits waits runs waits runs waits waits waits waits runs");
});

test("a call is told the cause 400 ms before its deadline, but a write is never told that there is no leader", () => {
  const { timeoutError } = EFFECTS.diskFull;
  for (const [leader, later, expected] of [
    [0n, 0n, [errors.noLeader, undefined, undefined]],
    [0n, 1n, [undefined, undefined, undefined]],
    [1n, 1n, [timeoutError, timeoutError, undefined]],
  ] as const) {
    const { clock, conditions, engine, replica } = setup();
    engine.leader = leader;
    conditions.set("diskFull", leader !== 0n);
    const stage = new TimeoutReasons(replica);
    const calls = ["KV/Range", "KV/Put", "KV/Range"].map((name) => {
      const call = new LocalCall({ deadline: 1000, reading: false });
      verdict(stage, name, undefined, call);
      return call;
    });
    calls[2]!.send(Uint8Array.of(1));
    clock.advance(599);
    assert.ok(calls.every(({ error }) => error === undefined));
    engine.leader = later;
    clock.advance(1);
    assert.deepEqual([calls.map(({ error }) => error), clock.pendingTimers], [expected, 0]);
  }
});
