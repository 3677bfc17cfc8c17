// Goal: costly writes take turns by owner, and are rejected for overload but not for age. Method: a replica that only
// records proposals.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errors } from "../../base/errors.ts";
import { LANE_SIZE_MAX } from "../../base/lanes.ts";
import { Proposals, type Waiter } from "../../member/requests/proposals.ts";
import { RequestField } from "../../member/requests/request.ts";
import { NOBODY } from "../../ports/call.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import { LocalCall } from "../local-call.ts";
import { LATE, requestOf } from "../testing/requests.ts";
import { CostlyWrites } from "./costly-writes.ts";

/** Each write fills its lane, has its client's address as its body, and has arrived at time 0. */
function setup() {
  const clock = new ManualClock();
  const proposed: string[] = [];
  const waiters: Waiter[] = [];
  const propose = (_: RequestField, body: Uint8Array, waiter: Waiter): void => {
    proposed.push(Buffer.from(body).toString());
    waiters.push(waiter);
  };
  const proposals = new Proposals();
  const writes = new CostlyWrites({ clock, proposer: { propose }, proposals }, { of: () => NOBODY });
  const send = (address: string): LocalCall => {
    const call = new LocalCall({ relay: { via: "gateway", address, commonName: undefined, userAgent: "" } });
    const body = Buffer.from(address);
    const waiter: Waiter = { applied: () => call.end(), failed: (error) => call.fail(error) };
    writes.propose(requestOf(body, call), { field: RequestField.Put, body, waiter }, LANE_SIZE_MAX);
    body.fill(0);
    return call;
  };
  /** Ends each proposed write. */
  const drain = (): void => {
    for (const waiter of waiters) {
      waiter.failed(errors.stopped);
      while (clock.turn());
    }
  };
  return { clock, proposals, proposed, waiters, send, drain };
}

test("more connections give a client no more turns", () => {
  const { proposed, send, drain } = setup();
  for (const address of ["a:1", "a:2", "a:3", "a:4", "b:1"]) send(address);
  drain();
  assert.deepEqual(proposed, ["a:1", "a:2", "b:1", "a:3", "a:4"]);
});

test("an old write is proposed, and only one whose ticket is late is rejected", () => {
  const { clock, proposed, send, drain } = setup();
  const [, late] = ["a:1", "a:2", "a:3"].map(send);
  late!.ticket = LATE;
  clock.time += 60_000;
  drain();
  assert.deepEqual(proposed, ["a:1", "a:3"]);
  assert.equal(late!.error, errors.tooManyRequests);
});

test("a write that was lost with its leader gives up its place, and only once", () => {
  const { clock, proposed, proposals, waiters, send } = setup();
  for (const address of ["a:1", "a:2", "a:3"]) send(address);
  proposals.leaderLost();
  while (clock.turn());
  assert.deepEqual(proposed, ["a:1", "a:2"]);
  waiters[0]!.failed(errors.timeout);
  while (clock.turn());
  assert.deepEqual(proposed, ["a:1", "a:2"]);
});
