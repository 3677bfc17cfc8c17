// Goal: a request to another member observes its timeout, is not repeated, and uses the configured local address.
// Method: a peer port that responds to the first request, keeps the connection, and never responds to the next.
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { test } from "node:test";
import { nodeClock } from "../../node/clock.ts";
import { listenOnLoopback } from "../../node/testing/listen.ts";
import { silentLogger } from "../../ports/logger.ts";
import { HttpPeerClient } from "./client.ts";
import { DialTls } from "./dial-tls.ts";
import { Dialer } from "./dialer.ts";
import { NO_TLS } from "./testing/no-tls.ts";
import { TEST_TIMINGS } from "./testing/test-member.ts";

const tls = new DialTls({ ...NO_TLS, skipVerification: false }, silentLogger);
const OPTIONS = { dialTimeoutMillis: 1000, tls, clock: nodeClock(), timings: TEST_TIMINGS };

test("a request that times out is not repeated on another connection", async () => {
  let asked = 0;
  const server = createServer((_, response) => {
    if (asked++ === 0) response.end(JSON.stringify({ etcdserver: "3.7.5", etcdcluster: "3.7.0" }));
  });
  const port = await listenOnLoopback(server);
  const urls = [`http://127.0.0.1:${port}`];
  const dialer = new Dialer(OPTIONS);
  const client = new HttpPeerClient(dialer, silentLogger);
  try {
    assert.equal((await client.versions(urls, 10_000)).server, "3.7.5");
    await assert.rejects(client.downgradeEnabled(urls, 50));
    assert.equal(asked, 2);
  } finally {
    dialer.close();
    server.closeAllConnections();
    server.close();
  }
});

test("a member connects from its configured local address, which must belong to this host", async () => {
  const dialer = new Dialer({ ...OPTIONS, localAddress: "192.0.2.77" });
  const call = { method: "GET", url: "http://127.0.0.1:1", path: "/", headers: {}, once: false } as const;
  const error = await new Promise<Error>((resolve, reject) => {
    dialer.call(call, () => reject(new Error("answered")), resolve).end();
  });
  assert.match(error.message, /EADDRNOTAVAIL.*192\.0\.2\.77/);
  dialer.close();
});

test("no peer URL causes an exception, because committed URLs are dialled at every start", async () => {
  const dialer = new Dialer(OPTIONS);
  const odd = [
    "http://127.0.0.1:99999",
    "https://127.0.0.1:99999",
    "http://\u4e2d\0:1",
    "https://\u4e2d\0:1",
    "https://:1",
    "http://[::1:1",
    "http://[x]:1",
    "unix://a\0b",
    `unix:///${"a".repeat(200)}`,
    "unix://a\r\nX: y",
    "unixs://\u4e2d",
    "ftp://a:1",
    "",
  ];
  for (const url of odd) {
    const errors = await Promise.all([
      new Promise<Error>((resolve, reject) => {
        const answered = (): void => reject(new Error("answered"));
        dialer.call({ method: "GET", url, path: "/", headers: {}, once: true }, answered, resolve).end();
      }),
      new Promise<Error>((resolve) => {
        const onread = { buffer: new Uint8Array(10), callback: () => true };
        dialer.get({ url, path: "/", headers: {} }, onread, resolve);
      }),
    ]);
    for (const error of errors) assert.ok(error instanceof Error, url);
    if (url.endsWith("99999")) assert.equal(errors[0]!.message, "dial tcp: address 99999: invalid port");
  }
  dialer.close();
});

test("a response that keeps arriving may take longer than the timeout", async (t) => {
  const server = createServer((_, response) => {
    let left = 30;
    const trickle = setInterval(
      () => (left-- > 0 ? response.write(" ") : response.end('{"etcdserver":"3.7.5"}')),
      50,
    );
    response.once("close", () => clearInterval(trickle)).flushHeaders();
  });
  const urls = [`http://127.0.0.1:${await listenOnLoopback(server)}`];
  const dialer = new Dialer(OPTIONS);
  t.after(() => {
    dialer.close();
    server.close();
  });
  assert.equal((await new HttpPeerClient(dialer, silentLogger).versions(urls, 1400)).server, "3.7.5");
});
