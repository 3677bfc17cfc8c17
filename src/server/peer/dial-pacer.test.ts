// Goal: attempts to dial an address that accepts but never responds are paced, and no others are delayed. Method: sockets
// whose events the test emits, on a manual clock.
import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { test } from "node:test";
import { ManualClock } from "../../sim/manual-clock.ts";
import { DialPacer } from "./dial-pacer.ts";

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
