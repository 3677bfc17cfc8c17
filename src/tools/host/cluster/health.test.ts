// Goal: only a member that was seen to write counts for the quorum, and only one that was seen to fail is called broken.
import assert from "node:assert/strict";
import { test } from "node:test";
import * as health from "./health.ts";
import { memberAt, type Peer } from "./peer.ts";

function peer(id: string, more: Partial<Peer> = {}, revision = 9, clusterId = "1"): Peer {
  const status = {
    memberId: id,
    clusterId,
    leader: "a",
    revision,
    version: "3.7.5",
    dbSize: 1,
    isLearner: false,
  };
  return { ...memberAt(id), id, name: id, state: "serving", status, flush: { millis: 5 }, ...more };
}
const STALLED = { conditions: ["diskStalled", "degraded"] };
const TIMEOUT = { kind: "silent", text: "timeout" } as const;

test("a member counts, is impaired, or is unknown", () => {
  const rows: [Partial<Peer>, counts: boolean, isImpaired: boolean, warning: RegExp][] = [
    [{}, true, false, /^$/],
    [{ conditions: ["degraded"] }, true, false, /b is much slower/],
    [STALLED, false, true, /a disk write of b is stalled/],
    [{ conditions: ["future"] }, false, true, /b reports the condition future/],
    [{ flush: { millis: 5000, failure: TIMEOUT } }, false, true, /test write/],
    [{ state: "waiting", failure: TIMEOUT }, false, true, /reads time out/],
    [{ flush: { millis: 1, failure: { kind: "login", text: "denied" } } }, false, false, /unknown/],
    [{ state: "unreachable", status: undefined, failure: TIMEOUT }, false, false, /^$/],
  ];
  for (const [more, counts, isImpaired, warning] of rows) {
    const b = peer("b", more);
    const seen = [health.countsForQuorum(b), health.impairmentOf(b) !== undefined];
    assert.deepEqual(seen, [counts, isImpaired], JSON.stringify(more));
    assert.match(health.healthWarnings([b]).join(), warning);
  }
});

test("a degraded member leads only as a last resort, and a stalled one never", () => {
  const [stalled, degraded] = [
    peer("b", STALLED),
    peer("c", { conditions: ["degraded"], flush: { millis: 1 } }),
  ];
  const far = peer("d", { flush: { millis: 80 } });
  assert.equal(health.successorAmong([stalled, degraded, far, peer("e")])?.id, "e");
  assert.equal(health.successorAmong([stalled, degraded])?.id, "c");
  assert.equal(health.successorAmong([stalled]), undefined);
});

test("the newest data is safe only on a working disk of the same cluster", () => {
  const own = peer("a", STALLED);
  const isSafe = (other: Peer): boolean => health.isStoredElsewhere(own, [own, other]);
  assert.ok(isSafe(peer("b", {}, 8)));
  assert.ok(isSafe(peer("b", { state: "waiting" })));
  assert.ok(!isSafe(peer("b", { state: "waiting" }, 8)));
  assert.ok(!isSafe(peer("b", STALLED)));
  assert.ok(!isSafe(peer("b", {}, 99, "2")));
  assert.ok(!isSafe(peer("b", { state: "stopped", status: undefined })));
});
