// Goal: the oracle demands service exactly when a connected quorum can flush, and its bounds follow from that quorum.
// Method: plans of faults that are written by hand. Member 0 leads.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Expectation, expectationOf } from "./oracle.ts";
import { HUNG_MILLIS, type LastingFault } from "./plan.ts";

const TIMING = { heartbeatMillis: 100, electionMillis: 1000 };
const period = { firstMillis: 0, forMillis: 6000, everyMillis: 15_000 };

const ofThree = (...faults: LastingFault[]): Expectation | undefined => expectationOf(faults, 3, TIMING);
const fsync = (member: number, millis: number): LastingFault => ({ kind: "fsync", member, millis });
const cpu = (member: number, millis: number): LastingFault => ({
  kind: "cpu",
  member,
  millis,
  burstMillis: 30,
});
const dead = (member: number): LastingFault => ({ kind: "dead", member });

test("nothing is expected without a connected quorum that can flush", () => {
  const seconds: LastingFault[] = [
    dead(1),
    fsync(1, HUNG_MILLIS),
    cpu(1, 3000),
    { kind: "full-disk", member: 1 },
    { kind: "memory", member: 1, share: 1.2 },
    { kind: "partition", member: 1, drops: "out" },
    { kind: "dead", member: "leader", period },
  ];
  for (const second of seconds) {
    assert.notEqual(ofThree(second), undefined, second.kind);
    assert.equal(ofThree(dead(2), second), undefined, second.kind);
    assert.notEqual(expectationOf([dead(2), second], 5, TIMING), undefined, second.kind);
  }
});

test("a slow disk counts only for its own clients, until the quorum needs it", () => {
  assert.deepEqual(ofThree(fsync(1, 700))?.requestMillis, [1000, 3800, 1000]);
  assert.deepEqual(ofThree(fsync(1, 700))?.mayRefuse, [false, true, false]);
  const needed = ofThree(fsync(1, 700), dead(2));
  assert.deepEqual(needed?.requestMillis, [3800, 3800, Number.POSITIVE_INFINITY]);
  assert.deepEqual(needed?.mayRefuse, [false, false, false]);
});

test("a leader must stay unless it holds clients back and a quorum of the others is better", () => {
  assert.equal(ofThree({ kind: "fsync", millis: 80, member: "leader", period })?.termsMax, 0);
  assert.equal(ofThree(fsync(0, 1500), fsync(1, 1500))?.termsMax, 0);
  assert.equal(ofThree(fsync(0, 1500), dead(1))?.termsMax, 0);
  assert.equal(ofThree({ kind: "partition", member: 1, drops: "in" })?.termsMax, 0);
  assert.equal(ofThree(fsync(0, HUNG_MILLIS))?.change, "transfer");
  assert.equal(ofThree(cpu(0, 170))?.change, "transfer");
  assert.equal(ofThree(cpu(0, 3000))?.change, "election");
  assert.equal(ofThree({ kind: "partition", member: 0, drops: "in" })?.change, "election");
});

test("a distant leader may stay, and a distant follower costs the others nothing", () => {
  assert.equal(ofThree({ kind: "distance", member: 0, millis: 100 })?.clusterMillis, 1600);
  assert.equal(ofThree({ kind: "distance", member: 1, millis: 100 })?.clusterMillis, 1000);
});

test("a member that does not reach the leader need not serve", () => {
  const expected = ofThree({ kind: "partition", member: 2, drops: "out", peer: 0 });
  assert.deepEqual(expected?.requestMillis, [1000, 1000, Number.POSITIVE_INFINITY]);
});

test("an election may take longer on slow disks", () => {
  assert.ok(ofThree(dead(0), fsync(1, 1500))!.recoveryMillis > ofThree(dead(0))!.recoveryMillis);
});
