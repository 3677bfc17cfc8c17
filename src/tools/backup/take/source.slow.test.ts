// Goal: the backup does not leave a member whose response is behind its own snapshot. Method: scripted traffic, on a
// clock whose timers fire at once. It also refuses a proxy that hides its connections.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Code } from "../../../base/errors.ts";
import { RpcError } from "../../../client/errors.ts";
import { Kv } from "../../../client/services/kv.ts";
import { Source } from "./source.ts";

test("a member counts as silent only after the data ahead of the call has stopped", async (t) => {
  let now = 0;
  const after = (millis: number, callback: () => void) => {
    now += millis;
    const timer = setImmediate(callback);
    return { cancel: () => clearImmediate(timer) };
  };
  const source = new Source({ endpoints: ["127.0.0.1:1", "127.0.0.1:2"], clock: { now: () => now, after } });
  t.after(() => source.close());
  t.mock.method(Kv.prototype, "get", async () => ({ header: { clusterId: 1n, revision: 1 } }));
  t.mock.method(source.member, "trafficAhead", () => () => Math.min(now, 20_000));
  await assert.rejects(source.watchSilence(new AbortController().signal), /is not responding/);
  assert.equal(now, 20_800);
});

test("a proxy that cannot show the loss of its member is refused, and a server without elections is not", async (t) => {
  const source = new Source({ endpoints: ["127.0.0.1:1"] });
  t.after(() => source.close());
  t.mock.method(Kv.prototype, "get", async () => ({ header: { clusterId: 1n, revision: 1 } }));
  let error = new RpcError(Code.Unimplemented, "unknown service");
  t.mock.method(source.member, "observeElection", async function* () {
    yield await Promise.reject(error);
  });
  const { signal } = new AbortController();
  await source.requireVisibleConnection(signal);
  error = new RpcError(Code.Unknown, "EOF");
  await assert.rejects(source.requireVisibleConnection(signal), /members' own addresses/);
});
