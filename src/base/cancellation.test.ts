// Goal: each listener hears of a cancellation exactly once, whenever it was added, unless it was removed before.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Cancellation } from "./cancellation.ts";
import { errors } from "./errors.ts";

test("listeners are called once and in order, also those that come during or after the cancellation", () => {
  const cancellation = new Cancellation();
  const heard: string[] = [];
  const named = (name: string) => (reason: unknown) => {
    assert.deepEqual([reason, cancellation.isCanceled], [errors.noLeader, true]);
    heard.push(name);
  };
  const [removedBefore, removedDuring] = [named("removed before"), named("removed during")];
  cancellation.listen(named("first"));
  cancellation.listen(removedBefore);
  cancellation.listen(() => {
    cancellation.unlisten(removedDuring);
    cancellation.listen(named("during"));
    cancellation.cancel(errors.timeout);
  });
  cancellation.listen(removedDuring);
  cancellation.listen(named("last"));
  cancellation.unlisten(removedBefore);
  assert.equal(cancellation.isCanceled, false);
  cancellation.cancel(errors.noLeader);
  cancellation.cancel(errors.timeout);
  cancellation.listen(named("after"));
  assert.deepEqual(heard, ["first", "during", "last", "after"]);
  assert.equal(cancellation.reason, errors.noLeader);
});
