// Goal: incomplete input stays within its memory limit, and stalled input is dropped before new input. Method: charge
// memory to the account, and record which charges it drops.
import assert from "node:assert/strict";
import { test } from "node:test";
import { InputAccount, newCharge } from "./input-account.ts";

test("a dropped charge frees its memory, is reported once, and cannot grow again", () => {
  const events: string[] = [];
  const account = new InputAccount(
    () => 100,
    () => events.push("reported"),
  );
  const [long, short, last] = ["long", "short", "last"].map((name) => newCharge(() => events.push(name)));
  assert(account.set(long!, 60) && account.set(short!, 30) && account.set(last!, 20));
  assert.deepEqual(events, ["reported", "long"]);
  assert.equal(account.set(long!, 1), false);
  assert.equal(account.bytes, 50);
  assert.equal(account.set(last!, 110), false);
  assert.deepEqual(events.slice(2), ["reported"], "the caller learns it from the result");
  account.set(short!, 0);
  assert.equal(account.bytes, 0);
});

test("many small stalled requests do not lock out a larger new one", () => {
  const account = new InputAccount(() => 100_000);
  const stalled = Array.from({ length: 1000 }, () => newCharge(() => {}));
  for (const charge of stalled) account.set(charge, 100);
  assert(account.set(newCharge(assert.fail), 2000));
  assert(stalled[0]!.isDropped && !stalled.at(-1)!.isDropped);
  assert(account.bytes <= 100_000);
});
