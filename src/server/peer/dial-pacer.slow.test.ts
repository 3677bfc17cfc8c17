// Goal: a member opens few connections to a proxy in front of a stopped member, and reaches that member as soon
// as it runs. Method: sockets whose events the test emits, on a manual clock; then real members on loopback.
import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { test } from "node:test";
import { nodeClock } from "../../node/clock.ts";
import { listenOnLoopback } from "../../node/testing/listen.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { selfSignedCertificate } from "../../node/tls/self-signed.ts";
import { silentLogger } from "../../ports/logger.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import { DialPacer } from "./dial-pacer.ts";
import { NO_TLS } from "./testing/no-tls.ts";
import { append, TestMember } from "./testing/test-member.ts";

class Attempts {
  readonly clock = new ManualClock(1000);
  readonly pacer = new DialPacer(this.clock);
  readonly started: EventEmitter[] = [];

  add(count: number, address = "a"): EventEmitter[] {
    return Array.from({ length: count }, () => {
      const socket = new EventEmitter();
      this.pacer.add(address, socket, () => this.started.push(socket));
      return socket;
    });
  }
}

function fail(socket: EventEmitter, code?: string): void {
  socket.emit("error", Object.assign(new Error("failed"), { code }));
  socket.emit("close");
}

test("an address that accepts and then resets or stays silent gets eight attempts in ten seconds", () => {
  for (const isReset of [true, false]) {
    const attempts = new Attempts();
    const times: number[] = [];
    attempts.add(20);
    for (let millis = 0; millis <= 10_000; millis += 50) {
      for (const socket of attempts.started.splice(0)) {
        times.push(millis);
        socket.emit("connect");
        if (isReset) fail(socket, "ECONNRESET");
      }
      attempts.clock.advance(50);
    }
    assert.deepEqual(times, [0, 250, 750, 1750, 3750, 5750, 7750, 9750]);
  }
});

test("no attempt waits while a connection is established, and they wait again when it has closed", () => {
  const attempts = new Attempts();
  const [first, closed] = attempts.add(4);
  closed!.emit("close");
  assert.deepEqual(attempts.started, [first]);
  first!.emit("connect");
  first!.emit("secureConnect");
  attempts.add(2);
  assert.equal(attempts.started.length, 5);
  for (const socket of attempts.started.splice(0)) socket.emit("close");
  attempts.add(3);
  attempts.add(3, "another address");
  assert.equal(attempts.started.length, 2);
});

test("a refused connection or a TLS alert lets the next attempt start immediately", () => {
  const attempts = new Attempts();
  attempts.add(4);
  fail(attempts.started[0]!, "ECONNREFUSED");
  attempts.started[1]!.emit("connect");
  fail(attempts.started[1]!, "ERR_SSL_TLSV1_ALERT_PROTOCOL_VERSION");
  assert.equal(attempts.started.length, 3);
});

test("the backoff does not grow while the network drops packets", () => {
  const attempts = new Attempts();
  attempts.add(10);
  attempts.clock.advance(1000);
  assert.equal(attempts.started.length, 5);
});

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
