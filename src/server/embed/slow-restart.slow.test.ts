// Goal: a restart that takes long passes the liveness probes, and no other probe, until the member serves. Method: hold a
// real server's start at the reading of one file.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { VoteFile } from "../../member/damage/rebuild/vote-file.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { ClientListeners } from "./client-listeners.ts";
import { startTestServer } from "./testing/test-server.ts";

test("during a slow restart, a member is live but not ready", async (t) => {
  const directory = temporaryDirectory();
  await (await startTestServer(directory)).close();
  const hold = new AbortController();
  const released = once(hold.signal, "abort");
  const [{ read }, { open }] = [VoteFile.prototype, ClientListeners.prototype];
  t.mock.method(VoteFile.prototype, "read", function (this: VoteFile) {
    return released.then(() => read.call(this));
  });
  const listening = new Promise<string>((resolve) => {
    t.mock.method(ClientListeners.prototype, "open", async function (this: ClientListeners) {
      await open.call(this);
      resolve(this.clients[0]!.listener.address);
    });
  });
  const starting = startTestServer(directory);
  t.after(async () => {
    hold.abort();
    await (await starting).close();
  });
  const address = await listening;
  const probe = async (path: string) => [
    (await fetch(`http://${address}${path}`)).status,
    hold.signal.aborted,
  ];
  const held = ["/readyz", "/health"].map(probe);
  for (const path of ["/livez", "/health?exclude=NOSPACE&serializable=true"])
    assert.deepEqual(await probe(path), [200, false], path);
  hold.abort();
  for (const response of held) assert.deepEqual(await response, [200, true]);
});
