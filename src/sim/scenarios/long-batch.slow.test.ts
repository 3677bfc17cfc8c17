// Goal: clients are served between batches, however many entries are committed together. Method: thousands of puts in
// one turn on a simulated clock that advances with each applied batch; count the batches per event.
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodePutRequest } from "../../wire/generated/etcdserverpb.ts";
import { putRequest } from "../client.ts";
import { started } from "../testing/cluster.ts";

/**
 * How long a batch takes here. raft-engine.ts allows four milliseconds per turn, so a turn ends after the
 * third batch.
 */
const BATCH_MILLIS = 2;
const BATCHES_MAX = 3;

test("a turn ends at its time limit, and the next one applies the remaining entries", async () => {
  const cluster = await started(1);
  const [machine] = cluster.machines;
  const { member } = machine!;
  const value = "v".repeat(300);
  const putAll = () =>
    Array.from(
      { length: 3000 },
      (_, n) =>
        machine!.call("/etcdserverpb.KV/Put", encodePutRequest(putRequest(`k${n}`, value)), () => {})!,
    );
  // A member proposes only as much at once as it has recently applied.
  const earlier = [...putAll(), ...putAll()];
  await cluster.until("the earlier puts are answered", () => earlier.every((call) => call.done));
  let applied = 0;
  let spent = 0;
  const { clock, hub } = member.replica;
  const now = clock.now.bind(clock);
  clock.now = () => now() + spent;
  const flush = hub.flush.bind(hub);
  hub.flush = () => {
    applied++;
    spent += BATCH_MILLIS;
    flush();
  };

  const calls = putAll();
  let before = applied;
  let most = 0;
  await cluster.until("all puts are answered", () => {
    most = Math.max(most, applied - before);
    before = applied;
    return calls.every((call) => call.done);
  });
  assert.ok(applied > 3 * BATCHES_MAX, `${applied} batches are several turns' work`);
  assert.equal(most, BATCHES_MAX);
  for (const call of calls) assert.equal(call.error, undefined);
});
