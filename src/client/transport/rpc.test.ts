// Goal: calls survive limits and faults of servers, and their errors name the cause. Method: servers on node:http2, an
// independent implementation, that echo requests or misbehave on demand.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type ServerHttp2Stream, type Settings } from "node:http2";
import { type AddressInfo, createServer as createTcpServer, Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { nameResolver } from "../../node/dns/resolver.ts";
import { forwardServerStream, forwardUnary } from "../../server/proxy/forward.ts";
import { Upstream } from "../../server/proxy/upstream.ts";
import { LocalCall } from "../../service/local-call.ts";
import {
  createResponseHeader,
  createWatchResponse,
  encodeAuthenticateResponse,
  encodeWatchResponse,
} from "../../wire/generated/etcdserverpb.ts";
import { type ClientClock, systemClock } from "../clock.ts";
import { type CallOptions, type ClientOptions, Rpc } from "./rpc.ts";

type Handler = (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => void;

function begin(stream: ServerHttp2Stream): ServerHttp2Stream {
  stream.respond({ "content-type": "application/grpc" }, { waitForTrailers: true });
  return stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
}
const echo = (stream: ServerHttp2Stream): void => void stream.pipe(begin(stream));
const reply = (stream: ServerHttp2Stream, bytes: Uint8Array): void =>
  void begin(stream)
    .resume()
    .end(Uint8Array.of(0, 0, 0, 0, bytes.length, ...bytes));
const fail = (stream: ServerHttp2Stream, code: number, text: unknown): void =>
  stream.respond({ "grpc-status": code, "grpc-message": String(text) }, { endStream: true });

async function serve(t: TestContext, handler: Handler, settings: Settings = {}) {
  const sockets: Socket[] = [];
  const server = createServer({ settings, maxSessionMemory: 100 }).listen(0, "127.0.0.1");
  server.on("connection", (socket) => sockets.push(socket));
  server.on("stream", (stream: ServerHttp2Stream, headers) =>
    handler(
      stream.on("error", () => {}),
      headers,
    ),
  );
  await once(server, "listening");
  const cut = (): void => {
    for (const socket of sockets) socket.destroy();
  };
  t.after(() => void server.close());
  return { endpoint: `127.0.0.1:${(server.address() as AddressInfo).port}`, server, sockets, cut };
}

function connect(t: TestContext, servers: { endpoint: string }[], options?: Partial<ClientOptions>): Rpc {
  const rpc = new Rpc({ endpoints: servers.map(({ endpoint }) => endpoint), plainErrors: true, ...options });
  t.after(() => rpc.close());
  return rpc;
}

const put = (rpc: Rpc, options?: CallOptions, text = "x"): Promise<string> =>
  rpc.unary("/KV/Put", Buffer.from(text), (bytes) => Buffer.from(bytes).toString(), options);

test("messages of any size get through small windows and a stream limit", async (t) => {
  const server = await serve(t, echo, { initialWindowSize: 20_000, maxConcurrentStreams: 2 });
  const rpc = connect(t, [server], { sendBytesMax: 1e7 });
  const texts = [0, 1, 2043, 2048, 16_379, 16_380, 70_000, 5_000_000, 3].map((size) =>
    randomBytes(size).toString("hex").slice(size),
  );
  await Promise.all(texts.map(async (text) => assert.ok((await put(rpc, {}, text)) === text)));
  assert.equal(server.sockets.length, 1);
});

test("headers stay correct when the table overflows or a block needs several frames", async (t) => {
  for (const [headerTableSize, size] of [
    [0, 10],
    [300, 100],
    [4096, 1500],
    [4096, 30_000],
  ] as const) {
    const server = await serve(
      t,
      (stream, headers) => fail(stream, 3, `${headers[":path"]}${headers["token"]}`),
      { headerTableSize },
    );
    const token = "X".repeat(size);
    const rpc = connect(t, [server], { token });
    for (let i = 0; i < 40; i++) {
      const path = `/${"p".repeat(300)}/${(i >> 1) % 12}`;
      await assert.rejects(rpc.unary(path, Buffer.of(), String), { description: path + token });
    }
  }
});

test("a write that the server did not process is retried, and a lost one is not", async (t) => {
  let count = 0;
  const server = await serve(t, (stream) => {
    if (++count === 1) stream.close(7);
    else if (count === 2) echo(stream);
    else server.cut();
  });
  const rpc = connect(t, [server]);
  assert.equal(await put(rpc), "x");
  await assert.rejects(put(rpc), {
    message: /was lost/,
    temporary: true,
    maybeApplied: true,
    retryable: false,
  });
  assert.equal(count, 3);
});

test("calls continue on a new connection when the stream ids are used up", async (t) => {
  const server = await serve(t, echo);
  const rpc = connect(t, [server]);
  await put(rpc);
  rpc.channel.pick()!.session!.sender.nextStreamId = 2 ** 31 - 3;
  assert.deepEqual(await Promise.all([put(rpc), put(rpc), put(rpc)]), ["x", "x", "x"]);
  assert.equal(server.sockets.length, 2);
});

test("a paused stream stops its server but no other call, and loses nothing", async (t) => {
  const rpc = connect(t, [await serve(t, echo)]);
  const seen: number[] = [];
  const events = new EventTarget();
  const call = await rpc.stream("/KV/Echo", {
    onMessage: (message) => seen.push(message[0]!),
    onEnd: () => events.dispatchEvent(new Event("end")),
  });
  call.pause();
  const sent = Array.from({ length: 60 }, (_, i) => i);
  for (const i of sent) assert.equal(call.send(Buffer.alloc(100_000, i)), false);
  call.endRequests();
  const stream = rpc.channel.pick()!.session!.sender.streams.get(1)!;
  while (stream.uncreditedBytes < 4 * 1024 * 1024) await put(rpc);
  await put(rpc);
  assert.equal(seen.length, 0);
  call.resume();
  await once(events, "end");
  assert.deepEqual(seen, sent);
});

test("a token from before a restore is replaced, and kept if no login is possible", async (t) => {
  let token = "a.900";
  let hasLeader = true;
  let isCut = false;
  const server = await serve(t, (stream, headers) => {
    if (isCut) server.cut();
    else if (headers["token"] === token) echo(stream);
    else if (headers["token"] !== undefined) fail(stream, 4, "context deadline exceeded");
    else if (hasLeader) reply(stream, encodeAuthenticateResponse({ header: createResponseHeader(), token }));
    else fail(stream, 2, "no login now");
  });
  const rpc = connect(t, [server], { username: "u", password: "p" });
  await put(rpc);
  token = "b.50";
  await assert.rejects(put(rpc), { codeName: "DeadlineExceeded" });
  assert.equal(await put(rpc), "x");
  token = "c.7";
  for (hasLeader of [true, false]) {
    isCut = true;
    await assert.rejects(put(rpc));
    isCut = false;
    assert.equal(await put(rpc), "x");
  }
});

test("a bad token and an HTTP error page are errors of the call", async (t) => {
  const server = await serve(t, (stream) => {
    stream.respond({ ":status": 404 });
    stream.end("<html>not found</html>");
  });
  await assert.rejects(put(connect(t, [server], { token: "a\n" })), {
    message: /"token" contains/,
    maybeApplied: false,
  });
  await assert.rejects(put(connect(t, [server])), /unexpected HTTP status code received from server: 404/);
});

test("connect errors name the reason and what to check", async (t) => {
  const { endpoint } = await serve(t, echo);
  const cases = [
    ["127.0.0.1:1", /^ECONNREFUSED 127.0.0.1:1: .* Check/],
    [`https://${endpoint}`, /does not use TLS/],
    ["nowhere", /Write endpoints as/],
  ] as const;
  for (const [endpoint, message] of cases) {
    const rpc = connect(t, [{ endpoint }], { connectTimeoutMillis: 20, username: "u", password: "p" });
    // On a busy machine the call can time out before the reason is known.
    while ((await put(rpc).catch((error) => error.systemCode)) === "ETIMEDOUT");
    await assert.rejects(put(rpc), { message, codeName: "Unavailable", retryable: true });
  }
});

test("calls avoid a member that is unresponsive or has no leader", async (t) => {
  let refusals = 0;
  const leaderless = await serve(t, (stream) => {
    refusals++;
    fail(stream, 14, "etcdserver: no leader");
  });
  const silent = await serve(t, () => {});
  const rpc = connect(t, [leaderless, silent, await serve(t, echo)]);
  for (const endpoint of rpc.channel.endpoints)
    await rpc.channel.ready(Number.POSITIVE_INFINITY, undefined, endpoint);
  await assert.rejects(
    put(rpc, { endpoint: silent.endpoint, timeoutMillis: 5 }),
    /Put timed out: no response from 127.* within 5 ms/,
  );
  for (let i = 0; i < 6; i++) await put(rpc, { requireLeader: true });
  assert.equal(refusals, 1);
});

test("one caller's signal or deadline does not end a shared login", async (t) => {
  const server = await serve(t, (stream, headers) => headers["token"] === "t" && echo(stream));
  const rpc = connect(t, [server], { username: "u", password: "p" });
  const abort = new AbortController();
  const [first, second] = [put(rpc, { signal: abort.signal }), put(rpc)];
  const [login] = await once(server.server, "stream");
  abort.abort();
  await assert.rejects(first, { codeName: "Canceled", maybeApplied: false });
  await assert.rejects(put(rpc, { timeoutMillis: 1 }), /Authenticate timed out/);
  reply(login, encodeAuthenticateResponse({ header: undefined, token: "t" }));
  assert.equal(await second, "x");
});

test("only other members of the same cluster are added, and are verified again after each reconnect", async (t) => {
  const member = (name: string, ids: { clusterId: bigint; memberId: bigint }) =>
    serve(t, (stream, headers) => {
      const refusal = encodeWatchResponse({
        ...createWatchResponse(),
        header: { ...createResponseHeader(), ...ids },
      });
      reply(stream, headers["token"] === undefined ? refusal : Buffer.from(name));
    });
  const ids = { clusterId: 1n, memberId: 2n };
  const good = await member("good", ids);
  const foreign = await member("foreign", { clusterId: 2n, memberId: 3n });
  const twin = await member("twin", { clusterId: 1n, memberId: 1n });
  const clock = { now: () => 0, after: () => ({ cancel() {} }) };
  const rpc = connect(t, [await member("given", { clusterId: 1n, memberId: 1n })], { token: "t", clock });
  const urls = [
    good.endpoint,
    foreign.endpoint,
    twin.endpoint,
    "http://localhost:0",
    "http://0.0.0.0:2379",
    "127.0.0.1:1",
  ];
  const reached = async () => new Set(await Promise.all(urls.map(() => put(rpc))));
  await rpc.channel.learnEndpoints(urls);
  assert.deepEqual(await reached(), new Set(["given", "good"]));
  ids.clusterId = 9n;
  good.cut();
  while (rpc.channel.endpoints.length > 1) assert.notEqual(await put(rpc).catch(String), "good");
  assert.deepEqual(await reached(), new Set(["given"]));
  assert.equal(await put(rpc, { endpoint: foreign.endpoint }), "foreign");
});

const read = (rpc: Rpc): Promise<string> =>
  rpc.unary("/KV/Range", Buffer.from("x"), (bytes) => Buffer.from(bytes).toString(), undefined, "read");

/** Runs waits of up to one second twenty times faster. Longer waits never fire, so nothing times out. */
const hastyClock: ClientClock = {
  now: () => 20 * systemClock.now(),
  after: (millis, callback) => (millis > 1001 ? { cancel() {} } : systemClock.after(millis / 20, callback)),
};

test("a read bypasses unresponsive members, and the first response wins", async (t) => {
  const held: ServerHttp2Stream[] = [];
  let answering = 2;
  const hold: Handler = (stream) => held.push(stream) === 3 && echo(held.splice(0)[answering]!);
  const rpc = connect(t, [await serve(t, hold), await serve(t, hold), await serve(t, hold)], {
    clock: hastyClock,
  });
  assert.equal(await read(rpc), "x");
  answering = 0;
  assert.equal(await read(rpc), "x", "a slow call is not given up");
});

for (const fault of ["is closed", "is frozen", "falls silent"]) {
  test(`the second address of a name is used if the first one ${fault}`, async (t) => {
    const [well, silent] = [await serve(t, echo), await serve(t, () => {})];
    const frozen = createTcpServer((socket) => socket.on("error", () => {}).resume()).listen(0, "127.0.0.1");
    t.after(() => void frozen.close());
    await once(frozen, "listening");
    const portOf = (server: { address(): unknown }): number => (server.address() as AddressInfo).port;
    const first = fault === "is closed" ? 1 : portOf(fault === "is frozen" ? frozen : silent.server);
    const ports: Record<string, number> = { "192.0.2.1": first, "192.0.2.2": portOf(well.server) };
    t.mock.method(nameResolver, "addresses", async () => Object.keys(ports));
    // Not every system has a second loopback address.
    const dial = Socket.prototype.connect;
    t.mock.method(Socket.prototype, "connect", function (this: Socket, [{ host }]: [{ host: string }]) {
      return Reflect.apply(dial, this, [ports[host], "127.0.0.1"]);
    });
    assert.equal(await read(connect(t, [{ endpoint: "two.test:2379" }], { clock: hastyClock })), "x");
  });
}

test("a server stream that was not processed is opened again, and a lost one is not", async (t) => {
  let count = 0;
  const server = await serve(t, (stream) =>
    ++count === 2 ? echo(stream) : stream.close(count === 1 ? 7 : 2),
  );
  const rpc = connect(t, [server]);
  const first = () => rpc.serverStream("/KV/RangeStream", Buffer.of(1, 2), ({ length }) => length).next();
  assert.equal((await first()).value, 2);
  await assert.rejects(first(), /INTERNAL_ERROR/);
  assert.equal(count, 3);
});

test("the gRPC proxy repeats a write or a server stream only if it was not processed", async (t) => {
  let count = 0;
  const server = await serve(t, (stream) => {
    if (++count === 1) stream.close(7);
    else if (count === 2) echo(stream);
    else server.cut();
  });
  const upstream = new Upstream({
    endpoints: [server.endpoint],
    tls: undefined,
    keepaliveTimeMillis: 0,
    keepaliveTimeoutMillis: 0,
    pingsWithoutCalls: false,
    sendBytesMax: 100,
    receiveBytesMax: 100,
    now: () => 0,
  });
  t.after(() => upstream.close());
  const options = { upstream, path: "/KV/Put", rewrite: undefined };
  for (const method of [forwardUnary(options, false), forwardServerStream(options)]) {
    assert.ok(method.kind !== "bidi");
    count = 0;
    for (const code of [undefined, 14]) {
      const call = new LocalCall({});
      method.handle(call, Buffer.of(1));
      await call.ended;
      assert.equal(call.error?.code, code);
    }
    assert.equal(count, 3);
  }
});
