// Goal: connections reach the right address, trust only the right name, and respect their limits. Method: servers on
// the loopback interface, and attempts that the test ends by hand.
import assert from "node:assert/strict";
import { once } from "node:events";
import { request } from "node:http";
import { get } from "node:https";
import { type AddressInfo, createServer, type Server, Socket } from "node:net";
import { PassThrough } from "node:stream";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { createServer as createTlsServer } from "node:tls";
import { nameResolver } from "../../node/dns/resolver.ts";
import { issue, makeCa } from "../../tools/lab-state/certificates.ts";
import { ScriptedServer } from "../testing/scripted-server.ts";
import { AddressRace, type Attempt } from "./address-race.ts";
import { Connection } from "./connection.ts";
import { parseEndpoint } from "./endpoint.ts";
import { httpGet, responseTo } from "./http-get.ts";
import { httpsAgent } from "./https-agent.ts";
import { tunnel } from "./proxy.ts";
import { secureContextOf } from "./secure-context.ts";

const HOUR = 3_600_000;
const SETTINGS = Buffer.of(0, 0, 0, 4, 0, 0, 0, 0, 0);
const NO_PINGS = { keepaliveTimeMillis: 0, keepaliveTimeoutMillis: 0 };
const reply = (code: number): string => `HTTP/1.1 ${code} X\r\nConnection: close\r\n\r\nä\nb`;

async function listen(t: TestContext, server: Server): Promise<string> {
  server.on("connection", (socket) => t.after(() => socket.destroy()));
  t.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Responds to each request with the next of `responses`, and closes after the last. */
async function scripted(t: TestContext, ...responses: string[]) {
  const requests: string[] = [];
  const server = createServer((socket) => {
    socket.on("error", () => {});
    socket.on("data", (chunk) => {
      requests.push(chunk.toString("latin1"));
      socket.write(responses.shift() ?? "");
      if (responses.length === 0) socket.end();
    });
  });
  return { requests, address: await listen(t, server) };
}

test("a tunnel sends its target and login, and carries data only after the proxy has agreed", async (t) => {
  const socks = /^.{3}\|.{5}etcd\tK\|ping$/s;
  for (const [scheme, responses, expected] of [
    ["u:%40@", ["HTTP/1.1 200 OK\r\n\r\n"], /^CONNECT etcd:2379 .*Basic dTpA\r.*\|ping$/s],
    ["socks5://", ["\x05\0", "\x05\0\0\x01abcdpp"], socks],
    ["socks5://", ["\x05\0", "\x05\0\0\x03\x01app"], socks],
    ["http://u:secret@", [reply(407)], undefined],
    ["socks5://", ["\x05\0", "\x05\x02\0\x01abcdpp"], undefined],
  ] as const) {
    const { address, requests } = await scripted(t, ...responses, "pong");
    const stream = tunnel(scheme + address, { host: "etcd", port: 2379 });
    stream.write("ping");
    if (expected === undefined)
      await assert.rejects(text(stream), { code: "ERR_PROXY", message: /^(?!.*secret)/ });
    else {
      assert.equal(await text(stream), "pong");
      assert.match(requests.join("|"), expected);
    }
  }
});

test("a body has a size limit, and only a successful one is passed on in lines", async (t) => {
  for (const [code, bytesMax, wantsLines, expected] of [
    [200, 4, false, "200 ä\nb "],
    [200, 3, false, "the response is larger than 3 bytes"],
    [200, 3, true, "200  ä,b"],
    [403, 4, true, "403 ä\nb "],
  ] as const) {
    const lines: string[] = [];
    const call = request(`http://${(await scripted(t, reply(code))).address}`);
    const response = responseTo(call, HOUR, bytesMax, wantsLines ? (line) => lines.push(line) : undefined);
    const shown = response.then(({ code, body }) => `${code} ${body} ${lines}`);
    assert.equal(await shown.catch((error: Error) => error.message), expected);
  }
  const { address, requests } = await scripted(t, "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nshort");
  assert.equal((await httpGet(`http://${address}/p`, HOUR, undefined, { token: "t" })).ok, false);
  assert.match(requests[0]!, /^GET \/p .*token: t\r/s);
});

test("gRPC, a GET and an agent each verify the CA and the server name", async (t) => {
  const ca = makeCa("ca");
  const server = createTlsServer(issue(ca, "server"), (socket) => {
    socket.on("error", () => {});
    socket.once("data", (chunk) =>
      `${chunk}`.startsWith("GET") ? socket.end(reply(200)) : socket.write(SETTINGS),
    );
  });
  const url = `https://${await listen(t, server)}`;
  for (const [tls, isTrusted] of [
    [{ ca: ca.pem }, true],
    [{ ca: ca.pem, serverName: "other" }, false],
    [{ ca: makeCa("other").pem }, false],
  ] as const) {
    const { clock } = new ScriptedServer();
    const settings = {
      tls,
      secureContext: secureContextOf(tls),
      ...NO_PINGS,
    };
    let changed = (): void => {};
    const connection = new Connection(parseEndpoint(url), { ...settings, clock }, () => changed());
    await new Promise<void>((resolve) => {
      changed = resolve;
      connection.wake();
    });
    const { ready } = connection;
    await connection.close();
    const viaAgent = await responseTo(get(url, { agent: httpsAgent(tls, {}, false) }), HOUR, 9).catch(
      () => {},
    );
    const { ok } = await httpGet(url, HOUR, tls);
    assert.deepEqual([ready, viaAgent !== undefined, ok], [isTrusted, isTrusted, isTrusted]);
  }
});

test("the next address is tried after a failure or 500 ms, and the race ends with a winner or the best reason", async () => {
  for (const wins of [false, true]) {
    const [time, attempts, seen] = [new ScriptedServer(), [] as Attempt[], [] as unknown[]];
    const dial = (attempt: Attempt): void => {
      attempts.push(
        Object.assign(attempt, { socket: new PassThrough(), isAccepted: attempt.address === "b" }),
      );
      seen.push(attempt.address + time.now);
    };
    const race = new AddressRace(time.clock, dial, (failure) => seen.push(failure));
    const fail = (at: number) => race.failed(attempts[at]!, attempts[at]!.address as never);
    race.start([..."abcd"]);
    await time.pass(100);
    fail(0);
    await time.pass(500);
    if (wins) race.end(attempts[2]);
    await time.pass(2000);
    for (let at = 1; at < attempts.length; at++) fail(at);
    assert.deepEqual(
      [seen.join(" "), attempts[1]!.socket!.destroyed, attempts[2]!.socket!.destroyed],
      [wins ? "a0 b100 c600" : "a0 b100 c600 d1100 b", wins, false],
    );
  }
});

test("an avoided connection moves to the next address of its name, at most once a second", async (t) => {
  const server = createServer((socket) => socket.on("error", () => {}).write(SETTINGS));
  const endpoint = parseEndpoint((await listen(t, server)).replace("127.0.0.1", "name"));
  const lookups = t.mock.method(nameResolver, "addresses", async () => [..."abc"]);
  const { connect } = Socket.prototype;
  let dialed = "";
  t.mock.method(Socket.prototype, "connect", function (this: Socket, [{ host }]: [{ host: string }]) {
    dialed += host;
    return Reflect.apply(connect, this, [endpoint.port, "127.0.0.1"]);
  });
  const time = new ScriptedServer();
  const settings = { tls: undefined, secureContext: secureContextOf(), clock: time.clock };
  let changed = (): void => {};
  const connection = new Connection(endpoint, { ...settings, ...NO_PINGS }, () => changed());
  t.after(() => connection.close());
  const change = () => new Promise<void>((resolve) => (changed = resolve));
  connection.wake();
  await change();
  for (const expected of ["ab", "abc", "abca"]) {
    const { socket } = connection.session!;
    connection.avoid();
    await change();
    assert.deepEqual([dialed, socket.destroyed, connection.avoidedUntil], [expected, true, 0]);
    await time.pass(999);
    connection.avoid();
    assert.equal(lookups.mock.callCount(), expected.length);
    await time.pass(1);
  }
});
