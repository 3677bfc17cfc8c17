// Goal: an HTTP/1.1 connection is framed as in Go, runs one request at a time, and charges its buffers to the memory
// account. Method: hand-written requests over real sockets to a server that echoes bodies.
import assert from "node:assert/strict";
import { once } from "node:events";
import type { ServerResponse } from "node:http";
import { connect, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { InputAccount } from "../../base/input-account.ts";
import { GrowingBuffer } from "../net/growing-buffer.ts";
import { listenOnLoopback } from "../testing/listen.ts";
import { ChunkedFraming, HEAD_LINES_MAX, HeadFraming } from "./framing.ts";
import { createHttpServer, type RequestHandler } from "./server.ts";

const echo: RequestHandler = (request, response) => {
  text(request).then(
    (body) => response.end(`<${request.url} ${body}>`),
    () => {},
  );
};

async function serve(
  t: TestContext,
  handler = echo,
  account = new InputAccount(() => 8 << 20),
): Promise<() => Socket> {
  const server = createHttpServer(handler, { account, lingerMillis: 1e9 });
  const port = await listenOnLoopback(server);
  t.after(() => server.close().closeAllConnections());
  // The server may close a connection before it has read everything.
  return () => connect(port, "127.0.0.1").on("error", () => {});
}

/** Returns all that the server sends until it closes the connection. */
function exchange(socket: Socket, requests: string): Promise<string> {
  let received = "";
  socket.on("data", (bytes) => (received += bytes)).write(requests);
  return new Promise((resolve) => socket.on("close", () => resolve(received)));
}

async function until(isReached: () => boolean): Promise<void> {
  while (!isReached()) await setImmediate();
}

const LAST = "GET /last HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
const CHUNKED = "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n";
const bodiesOf = (responses: string): string[] => responses.match(/<[^<>]*>/g) ?? [];

test("a head may have 1 MiB and 10,000 lines; a larger one gets status 431", async (t) => {
  const dial = await serve(t);
  const status = async (fields: string): Promise<string> =>
    (await exchange(dial(), `GET / HTTP/1.0\r\n${fields}\r\n`)).slice(9, 12);
  assert.equal(await status(`X: ${"a".repeat((1 << 20) - 1000)}\r\n`), "200");
  assert.equal(await status(`X: ${"a".repeat((1 << 20) + 1)}\r\n`), "431");
  assert.equal(await status("X:\r\n".repeat(HEAD_LINES_MAX - 2)), "200");
  assert.equal(await status("X:\r\n".repeat(HEAD_LINES_MAX)), "431");
});

test("the lines of a head may end in a bare line feed, and a body is never rewritten", async (t) => {
  const dial = await serve(t);
  const requests = [
    "GET /a HTTP/1.1\nHost: x\n\n",
    "POST /b HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\n\n\nb",
    `POST /c HTTP/1.1\nHost: x\n${"X:\n".repeat(3000)}Content-Length: 1\n\nc\r\n`,
    `${CHUNKED}1;name=value\r\nd\r\nA \r\n0123456789\r\n0\r\nTrailer: x\r\n\r\n`,
    "GET /e HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n",
  ];
  const bodies = bodiesOf(await exchange(dial(), requests.join("") + LAST));
  assert.deepEqual(bodies, ["</a >", "</b \n\nb>", "</c c>", "</ d0123456789>", "</e >", "</last >"]);
});

test("after a request whose end is ambiguous, nothing is served", async (t) => {
  const dial = await serve(t);
  const post = "POST / HTTP/1.1\r\nHost: x\r\n";
  for (const [request, status] of [
    [`${post}Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n`, 400],
    [`${post}Content-Length: 1\r\nContent-Length: 2\r\n\r\nab`, 400],
    [`${post}X: a\rContent-Length: 1\r\n\r\na`, 400],
    [`${post}Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n`, 501],
    [`${post}Expect: more\r\n\r\n`, 417],
    [`${CHUNKED}1\na\r\n0\r\n\r\n`, 400],
    [`${CHUNKED}1;x\na\r\n0\r\n\r\n`, 400],
    [`${CHUNKED}1\r\nab\r\n0\r\n\r\n`, 400],
    [`${CHUNKED}\r\n\r\n`, 400],
    [`${CHUNKED}${"f".repeat(16)}\r\n`, 400],
    [`${CHUNKED}0\r\nX: ${"a".repeat(5000)}\r\n\r\n`, 400],
    ["GET / HTTP/1.1\r\n\r\n", 400],
    [`${post}Host: y\r\n\r\n`, 400],
    [`${CHUNKED.replace("1.1", "1.0")}0\r\n\r\n`, 400],
    ["PRI * HTTP/2.0\r\n\r\n", 400],
    ["\x16\x03\x01", 400],
  ] as const) {
    const responses = await exchange(dial(), request + LAST);
    assert.deepEqual(responses.match(/HTTP\/1\.1 \d+/g), [`HTTP/1.1 ${status}`], request.slice(0, 100));
  }
});

test("framing does not depend on how the input is split, and merges small chunks", () => {
  for (const [newFraming, input, whole] of [
    [() => new HeadFraming(), "\r\nGET / HTTP/1.1\nHost: x\r\n\n", "GET / HTTP/1.1\r\nHost: x\r\n\r\n"],
    [() => new ChunkedFraming(), "1\r\na\r\n1;x\r\nb\r\n0\r\nX: y\r\n\r\n", "2\r\nab\r\n0\r\n\r\n"],
  ] as const)
    for (let cut = 0; cut < input.length; cut++) {
      const [framing, buffer] = [newFraming(), new GrowingBuffer()];
      const parts = [input.slice(0, cut), `${input.slice(cut)}rest`].map((part) => {
        buffer.append(Buffer.from(part));
        return framing.next(buffer).toString();
      });
      assert.equal(parts.join("").replace("1\r\na\r\n1\r\nb", "2\r\nab"), whole);
      if (cut === 0) assert.equal(parts[1], whole);
      assert.deepEqual([framing.isComplete, buffer.bytes.toString()], [true, "rest"]);
    }
});

test("pipelined requests run one at a time, and not while their responses are unread", async (t) => {
  let [started, running, mostRunning] = [0, 0, 0];
  const body = Buffer.alloc(1 << 20);
  const dial = await serve(t, (request, response) => {
    if (request.url === "/other") return void response.end();
    started++;
    mostRunning = Math.max(mostRunning, ++running);
    response.prependListener("finish", () => running--).end(body);
  });
  const socket = dial().pause();
  socket.write("GET / HTTP/1.1\r\nHost: x\r\n\r\n".repeat(99) + LAST);
  await until(() => started > 0);
  for (let i = 0; i < 20; i++) await exchange(dial(), "GET /other HTTP/1.0\r\n\r\n");
  assert(started < 50, `${started} requests ran for a client that reads nothing`);
  await once(socket.resume(), "close");
  assert.deepEqual([started, mostRunning], [100, 1]);
});

test("a client that half-closes gets its responses, but a stream is canceled", async (t) => {
  const waiting: ServerResponse[] = [];
  const dial = await serve(t, (request, response) => {
    if (request.url === "/stream") response.flushHeaders();
    if (request.url === "/last") response.end("<last>");
    else waiting.push(response);
  });
  const socket = dial();
  const responses = exchange(socket, `GET /slow HTTP/1.1\r\nHost: x\r\n\r\n${LAST}`);
  await once(socket.end(), "finish");
  await until(() => waiting.length === 1);
  await exchange(dial(), LAST);
  waiting[0]!.end("<slow>");
  assert.deepEqual(bodiesOf(await responses), ["<slow>", "<last>"]);
  dial().resume().end(`GET /stream HTTP/1.1\r\nHost: x\r\n\r\n${LAST}`);
  await until(() => waiting[1]?.destroyed === true);
});

test("unfinished heads and waiting requests count against the memory limit, and stalled ones are dropped", async (t) => {
  const account = new InputAccount(() => 1 << 20);
  const dial = await serve(
    t,
    (request, response) => request.url === "/last" && response.end("<ok>"),
    account,
  );
  const waiting = dial();
  waiting.write("POST /never HTTP/1.1\r\nHost: x\r\n\r\n".repeat(100));
  await until(() => account.bytes > 3000);
  waiting.write(Buffer.alloc(32 << 20));
  await until(() => account.bytes > 64 << 10);
  for (let i = 0; i < 10; i++) await exchange(dial(), LAST);
  assert(account.bytes < 256 << 10 && waiting.writableLength > 0, "a waiting connection is not read");
  const head = `GET / HTTP/1.1\r\n${"X:\r\n".repeat(3000)}`;
  const first = exchange(dial(), head);
  await until(() => account.bytes > 760_000);
  const second = dial();
  second.write(head);
  assert.equal(await first, "");
  assert.deepEqual(bodiesOf(await exchange(dial(), LAST)), ["<ok>"]);
  await until(() => account.bytes > 760_000);
  second.destroy();
  await until(() => account.bytes < 256 << 10);
});
