// Goal: calls that wait for the entry of their token survive their age, continue in slices, and cost nothing once they
// have ended. Method: the gate alone, on a manual clock that each request advances by a millisecond.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY } from "../../base/bytes.ts";
import type { AccessControl } from "../../core/auth/access-control.ts";
import { AppliedWaits } from "../../member/requests/applied-waits.ts";
import { Callers } from "../../member/requests/callers.ts";
import { fakeReplica } from "../../member/testing/fake-replica.ts";
import { nodeDigest } from "../../node/digest.ts";
import { TimeBudget } from "../../ports/time-budget.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import { LocalCall } from "../local-call.ts";
import { requestOf } from "../testing/requests.ts";
import { identifying } from "./caller-gate.ts";

/** Each request has arrived at time 0, with the token of entry 5. */
function setup() {
  const [clock, appliedWaits] = [new ManualClock(), new AppliedWaits()];
  const counts = { identified: 0, resumed: 0 };
  const tokens = { userOf: (): string => `user ${++counts.identified}` };
  const access = { enabled: true, tokens, store: { revision: 1 } } as unknown as AccessControl;
  const replica = fakeReplica({
    clock,
    appliedWaits,
    stopped: false,
    engine: { appliedIndex: 4 },
    timeBudget: new TimeBudget(clock),
    applyContext: { access },
  });
  const gate = identifying(new Callers({ replica, digest: nodeDigest(), signedTokens: undefined }));
  const send = (): LocalCall => {
    const call = new LocalCall({ metadata: { token: "abcdefghijklmnop.4" } });
    const request = requestOf(EMPTY, call);
    const wait = gate.checkFor(request.rpc)!(request);
    assert.ok(typeof wait === "function");
    wait(request, () => {
      counts.resumed++;
      clock.time++;
    });
    return call;
  };
  const apply = (): void => {
    if (appliedWaits.reached(5)) appliedWaits.release();
  };
  return { clock, appliedWaits, counts, send, apply };
}

test("an old request waits a whole timeout for the entry of its token", () => {
  const { clock, appliedWaits, counts, send } = setup();
  clock.time = 8000;
  send();
  for (const now of [14_999, 15_000]) {
    appliedWaits.expire(now);
    clock.settle();
    assert.equal(counts.resumed, now < 15_000 ? 0 : 1);
  }
});

test("the calls of one token continue in slices, without those that have ended", () => {
  const { clock, counts, send, apply } = setup();
  const [withdrawn, canceled] = Array.from({ length: 100 }, send);
  withdrawn!.cancel();
  apply();
  canceled!.cancel();
  clock.turn();
  assert.equal(counts.resumed, 4);
  clock.settle();
  assert.deepEqual(counts, { identified: 98, resumed: 98 });
});
