// Goal: a member opens few connections to a proxy in front of a stopped member, and reaches that member as soon
// as it runs. Method: real members on loopback.
import assert from "node:assert/strict";
import { connect, createServer, type Socket } from "node:net";
import { test } from "node:test";
import { nodeClock } from "../../node/clock.ts";
import { listenOnLoopback } from "../../node/testing/listen.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { selfSignedCertificate } from "../../node/tls/self-signed.ts";
import { silentLogger } from "../../ports/logger.ts";
import { NO_TLS } from "./testing/no-tls.ts";
import { append, TestMember } from "./testing/test-member.ts";

test("a member dials a proxy once while nothing runs behind it, and again when the member behind it connects", async (t) => {
  const directory = temporaryDirectory();
  const certificate = { directory, hosts: ["127.0.0.1:2380"], validityYears: 1, clientUsage: true };
  const files = await selfSignedCertificate({ ...certificate, logger: silentLogger });
  const tls = { ...NO_TLS, ...files, selfSigned: true };
  // With this clock, a backoff never expires.
  const clock = { ...nodeClock(), after: () => ({ cancel: () => {} }) };
  const a = await new TestMember(0xan, { tls, clock }).start();
  const b = await new TestMember(0xbn, { tls }).start();
  let isRunning = false;
  let lost = 0;
  const proxy = createServer((socket: Socket) => {
    socket.on("error", () => {});
    if (!isRunning) lost++;
    if (isRunning) socket.pipe(connect(b.network.ports[0]!).on("error", () => {})).pipe(socket);
    else socket.resetAndDestroy();
  });
  const port = await listenOnLoopback(proxy);
  t.after(() => Promise.all([proxy.close(), a.close(), b.close()]));

  a.network.transport.addPeer(b.localId, [`https://127.0.0.1:${port}`]);
  a.network.transport.send([1, 2, 3, 4].map((index) => append(a, b, index, "x")));
  await a.logged("peer deactivated again");
  await a.network.client.versions([b.url], 60_000);
  assert.equal(lost, 1);

  isRunning = true;
  b.knows(a);
  await b.connected(a);
});
