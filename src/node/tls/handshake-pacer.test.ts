// Goal: a flood of handshakes neither blocks the event loop nor delays clients at other addresses, with or without
// client certificates. Method: real connections that are accepted together, and a clock that advances by 2 ms for each
// chunk passed to OpenSSL.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { type AddressInfo, connect, createServer, Socket } from "node:net";
import { Duplex } from "node:stream";
import { after, afterEach, type TestContext, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { TLSSocket, connect as tlsConnect } from "node:tls";
import { InputAccount } from "../../base/input-account.ts";
import { silentLogger } from "../../ports/logger.ts";
import { listenOnLoopback } from "../testing/listen.ts";
import { temporaryDirectory } from "../testing/temporary-directory.ts";
import { TlsAcceptor } from "./acceptor.ts";
import { TlsContext } from "./context.ts";
import { selfSignedCertificate } from "./self-signed.ts";

const directory = temporaryDirectory();
const certificate = { directory, hosts: ["127.0.0.1:1"], validityYears: 1, clientUsage: true };
const files = await selfSignedCertificate({ ...certificate, logger: silentLogger });
const server = createServer({ pauseOnConnect: true });
await listenOnLoopback(server);
const sockets: Socket[] = [];
afterEach(() => {
  for (const socket of sockets.splice(0)) socket.destroy();
});
after(() => {
  server.close();
});

const HELLO = await new Promise<Buffer>((resolve) => {
  sockets.push(tlsConnect({ socket: new Duplex({ read: () => {}, write: resolve }) }));
});
const sample = new TLSSocket(new Socket());
const TLS_HANDLE: { receive(bytes: Buffer): void } = Object.getPrototypeOf(Reflect.get(sample, "_handle"));
sample.destroy();

/** Returns both ends of a connection that seems to come from `address`. */
async function connection(address: string, sent?: Buffer): Promise<{ near: Socket; far: Socket }> {
  const near = connect((server.address() as AddressInfo).port, "127.0.0.1").on("error", () => {});
  const [far] = (await once(server, "connection")) as [Socket];
  sockets.push(near, Object.defineProperty(far, "remoteAddress", { value: address }));
  if (sent !== undefined) await new Promise((resolve) => near.write(sent, resolve));
  return { near, far };
}

function listen(t: TestContext, trustedCaFile = "", account?: InputAccount) {
  const unset = { ciphers: undefined, minVersion: undefined, maxVersion: undefined, crlFile: "" };
  const checks = { trustedCaFile, clientCertAuth: false, allowedCommonNames: [], allowedHostnames: [] };
  const outcomes: string[] = [];
  const acceptor = new TlsAcceptor({
    tls: new TlsContext({ ...files, ...unset, ...checks }, silentLogger),
    protocols: [],
    account,
    onSecure: () => outcomes.push("secure"),
    onFailure: (_socket, reason) => outcomes.push(reason),
  });
  const { mock: received } = t.mock.method(TLS_HANDLE, "receive");
  t.mock.method(performance, "now", () => 2 * received.callCount());
  return { acceptor, outcomes, received };
}

for (const trustedCaFile of ["", files.certFile])
  test(`a flood shares the CPU with other work and other addresses, ${trustedCaFile ? "with" : "without"} client certificates`, async (t) => {
    const flood: Socket[] = [];
    for (let i = 0; i < 30; i++) flood.push((await connection("10.0.0.1", HELLO)).far);
    const { near, far } = await connection("10.0.0.2");
    const pair = { cert: readFileSync(files.certFile), key: readFileSync(files.keyFile) };
    sockets.push(tlsConnect({ socket: near, ...pair, rejectUnauthorized: false }).on("error", () => {}));
    await nextTurn();
    const { acceptor, outcomes, received } = listen(t, trustedCaFile);
    for (const socket of [...flood, far]) acceptor.accept(socket);
    const isFlood = (call: { arguments: [Buffer] }): boolean => HELLO.equals(call.arguments[0]);
    while (outcomes.length === 0 || received.calls.filter(isFlood).length < flood.length) {
      const before = received.calls.filter(isFlood).length;
      await nextTurn();
      assert.ok(received.calls.filter(isFlood).length - before <= 3, "a slice ends after 5 ms");
    }
    assert.deepEqual(outcomes, ["secure"]);
    assert.equal(
      received.calls.findIndex((call) => !isFlood(call)),
      1,
    );
  });

test("a turn that has accepted a connection right after a slice runs no handshake", async (t) => {
  const waiting: Socket[] = [];
  for (let i = 0; i < 8; i++) waiting.push((await connection("10.0.0.1", HELLO)).far);
  const { acceptor, received } = listen(t);
  for (const socket of waiting.slice(1)) acceptor.accept(socket);
  await nextTurn();
  assert.equal(received.callCount(), 3);
  acceptor.accept(waiting[0]!);
  await nextTurn();
  assert.equal(received.callCount(), 3);
  await nextTurn();
  assert.ok(received.callCount() > 3);
});

test("a client that disconnected while queued costs no key exchange", async (t) => {
  const { near, far } = await connection("10.0.0.1", HELLO);
  await once(near.end(), "finish");
  const { acceptor, outcomes, received } = listen(t);
  acceptor.accept(far);
  await once(far, "close");
  assert.deepEqual([outcomes, received.callCount()], [["EOF"], 0]);
});

test("stalled handshakes are charged for their memory, and are closed to admit a new one", async (t) => {
  const account = new InputAccount(() => 180 << 10);
  const { acceptor, outcomes, received } = listen(t, "", account);
  acceptor.accept((await connection("10.0.0.1")).far);
  for (let count = 1; count <= 2; count++) {
    acceptor.accept((await connection("10.0.0.1", HELLO)).far);
    while (received.callCount() < count) await nextTurn();
  }
  const twoHandshakes = account.bytes;
  const { near, far } = await connection("10.0.0.2");
  sockets.push(tlsConnect({ socket: near, rejectUnauthorized: false }).on("error", () => {}));
  acceptor.accept(far);
  while (outcomes.length < 2) await nextTurn();
  assert.deepEqual(outcomes, ["tls: unfinished handshakes and requests use too much memory", "secure"]);
  assert.equal(account.bytes, twoHandshakes / 2);
});

test("a handshake times out after 10 s, whether or not it has begun", async (t) => {
  const waiting = [await connection("10.0.0.1"), await connection("10.0.0.1", HELLO)];
  const { acceptor, outcomes } = listen(t);
  t.mock.timers.enable({ apis: ["setTimeout"] });
  syncBuiltinESMExports();
  t.after(() => {
    t.mock.timers.reset();
    syncBuiltinESMExports();
  });
  for (const { far } of waiting) acceptor.accept(far);
  for (const [millis, expected] of [
    [9_999, []],
    [1, ["i/o timeout", "i/o timeout"]],
  ] as const) {
    await nextTurn();
    t.mock.timers.tick(millis);
    await nextTurn();
    assert.deepEqual(outcomes, expected);
  }
});
