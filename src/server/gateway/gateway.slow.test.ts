// Goal: a gateway call has the permissions, deadline and lifetime of its HTTP request, and a client that reads slowly
// or sends endlessly cannot cause unbounded memory use. Method: a real HTTP server on loopback with fake methods that
// record what they get.
import assert from "node:assert/strict";
import { once } from "node:events";
import { request } from "node:http";
import { connect, type Socket } from "node:net";
import { text as readText } from "node:stream/consumers";
import { after, before, test } from "node:test";
import { WebSocket } from "ws";
import { type EtcdError, errors } from "../../base/errors.ts";
import { HeldMemory } from "../../base/held-memory.ts";
import { BUFFER_OVERHEAD_BYTES, InputAccount } from "../../base/input-account.ts";
import { nodeClock } from "../../node/clock.ts";
import { createHttpServer, type HttpServer } from "../../node/http1/server.ts";
import { InputQueue } from "../../node/net/input-queue.ts";
import { listenOnLoopback } from "../../node/testing/listen.ts";
import type { Method, ServerCall } from "../../ports/call.ts";
import {
  createRangeResponse,
  createWatchResponse,
  encodeRangeResponse,
  encodeWatchResponse,
} from "../../wire/generated/etcdserverpb.ts";
import { createEvent, createKeyValue } from "../../wire/generated/mvccpb.ts";
import { Gateway } from "./gateway.ts";
import { RequestMessages } from "./request-messages.ts";
import { gatewayRoutes } from "./routes.ts";

const RANGE = "/etcdserverpb.KV/Range";
const WATCH = "/etcdserverpb.Watch/Watch";
const unused: Method = { kind: "unary", handle: (call) => call.fail(errors.unknownService) };
const methods = new Map<string, Method>([...gatewayRoutes.values()].map((path) => [path, unused]));
let handle: (call: ServerCall) => void = () => {};
let opened: (call: ServerCall) => void = () => {};
/** Requests that the stream has received. Each gets a large response. */
let received = 0;
const reply = encodeWatchResponse({ ...createWatchResponse(), cancelReason: "x".repeat(50_000) });
methods.set(RANGE, { kind: "unary", handle: (call) => handle(call) });
methods.set(WATCH, {
  kind: "bidi",
  open: (call) => {
    opened(call);
    return {
      message: () => {
        received++;
        call.send(reply);
      },
      requestsEnded: () => call.end(),
    };
  },
});

const memory = new HeldMemory({ responseBytesMax: 32 << 20 });
let gateway: Gateway;
let server: HttpServer;
let port = 0;

before(async () => {
  gateway = new Gateway({
    methods,
    clock: nodeClock(),
    memory,
    maxReceiveBytes: 1 << 20,
  });
  server = createHttpServer((incoming, response) => gateway.handle(incoming, response, incoming.url!));
  port = await listenOnLoopback(server);
});

after(() => {
  gateway.close();
  server.closeAllConnections();
  server.close();
});

function post(path: string, headers: Record<string, string> = {}): Promise<string> {
  return new Promise((resolve, reject) => {
    const options = { host: "127.0.0.1", port, path, method: "POST", agent: false, headers };
    const sent = request(options, (response) => {
      let text = `${response.statusCode} `;
      response.on("data", (chunk: Buffer) => {
        text += chunk.toString();
      });
      response.on("end", () => resolve(text));
    });
    sent.on("error", reject);
    sent.end("{}");
  });
}

/** Waits until the value has not changed for many turns of the event loop. */
async function settled(value: () => number): Promise<number> {
  for (let last = value(), turns = 0; ; turns++) {
    await new Promise((resolve) => setImmediate(resolve));
    if (turns === 500) return last;
    if (value() !== last) turns = 0;
    last = value();
  }
}

test("the method gets the request's token, but no common name from the connection", async () => {
  let seen: (string | undefined)[] = [];
  handle = (call) => {
    const names = ["authorization", "hasleader", "grpcgateway-accept", "x-other"];
    seen = [...names.map((name) => call.metadata(name)), call.peer.commonName];
    call.fail(errors.invalidAuthToken);
  };
  const headers = { authorization: "abc", "grpc-metadata-hasleader": "true", "x-other": "1" };
  const outcome = await post("/v3/kv/range", headers);
  assert.equal(outcome, '401 {"code":16,"message":"etcdserver: invalid auth token"}');
  assert.deepEqual(seen, ["abc", "true", "*/*", undefined, undefined]);
});

test("the method gets the address of the client", async () => {
  const client = connect(port, "127.0.0.1");
  client.write("POST /v3/kv/range HTTP/1.1\r\nhost: x\r\ncontent-length: 2\r\n\r\n{}");
  const call = await new Promise<ServerCall>((resolve) => {
    handle = resolve;
  });
  assert.equal(call.peer.remoteAddress, `127.0.0.1:${client.localPort}`);
  client.destroy();
});

test("a call is canceled by its timeout, and when its client disconnects", async () => {
  const reasons: EtcdError[] = [];
  const { promise: canceled, resolve: wake } = Promise.withResolvers<void>();
  handle = (call) => {
    call.cancellation.listen((reason) => {
      reasons.push(reason);
      if (reasons.length === 2) wake();
    });
    if (reasons.length === 1) client.destroy();
  };
  const late = await post("/v3/kv/range", { "grpc-timeout": "20m" });
  assert.equal(late, '504 {"code":4,"message":"context deadline exceeded"}');
  const client = connect(port, "127.0.0.1");
  client.write("POST /v3/kv/range HTTP/1.1\r\nhost: x\r\ncontent-length: 2\r\n\r\n{}");
  await canceled;
  assert.deepEqual(reasons, [errors.deadlineExceeded, errors.canceled]);
});

test("a timeout does not cut off a response that has begun", async () => {
  const head = encodeRangeResponse({ ...createRangeResponse(), kvs: [{ ...createKeyValue(), version: 1 }] });
  const tail = encodeRangeResponse({ ...createRangeResponse(), count: 1 });
  let release = (): void => {};
  handle = (call) => {
    if (call.metadata("authorization") === undefined) return;
    const parts = [head];
    const next = (_: number, wake: () => void) => {
      release = () => {
        parts.push(tail);
        wake();
      };
      return parts.shift();
    };
    call.sendFrom({ totalBytes: head.length + tail.length, next, release: () => {} });
    call.end();
    // A later call with the same timeout shows that the first one's has passed.
    void post("/v3/kv/range", { "grpc-timeout": "20m" }).then(() => release());
  };
  const text = await post("/v3/kv/range", { "grpc-timeout": "20m", authorization: "a" });
  assert.equal(text, '200 {"kvs":[{"version":"1"}],"count":"1"}');
});

test("a large response is read only as fast as the client reads it", async () => {
  const value = Buffer.alloc(1 << 20, "x");
  const one = encodeRangeResponse({ ...createRangeResponse(), kvs: [{ ...createKeyValue(), value }] });
  const count = 40;
  let given = 0;
  let released = 0;
  handle = (call) => {
    call.sendFrom({
      totalBytes: count * one.length,
      next: () => {
        given++;
        return one;
      },
      release: () => released++,
    });
    call.end();
  };
  const client = connect(port, "127.0.0.1");
  client.pause();
  client.write("POST /v3/kv/range HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: 2\r\n\r\n{}");
  const before = await settled(() => given);
  assert(before < count - 10, `${before} MiB were taken for a client that does not read`);
  let bytes = 0;
  client.on("data", (chunk: Buffer) => {
    bytes += chunk.length;
  });
  client.resume();
  await new Promise((resolve) => client.on("close", resolve));
  assert.deepEqual([given, released], [count, 1]);
  assert(bytes > count * value.length * (4 / 3));
});

function eventOf(valueBytes: number): Uint8Array {
  const events = [{ ...createEvent(), kv: { ...createKeyValue(), value: Buffer.alloc(valueBytes, "x") } }];
  return encodeWatchResponse({ ...createWatchResponse(), events });
}

/** Opens a watch that gets these messages. Its client does not read yet. */
function watch(messages: readonly Uint8Array[]): Promise<{ client: Socket; call: ServerCall }> {
  const client = connect(port, "127.0.0.1").pause();
  client.write("POST /v3/watch HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
  return new Promise((resolve) => {
    opened = (call) => {
      opened = () => {};
      for (const message of messages) call.send(message);
      resolve({ client, call });
    };
  });
}

test("each message of a stream is one HTTP chunk", async () => {
  const sizes = [100, 100, 70_000, 1, 1_000_000, 65_530, 100];
  const { client } = await watch(sizes.map(eventOf));
  const body = (await readText(client)).split("\r\n\r\n")[1]!;
  const chunks = body.split("\r\n").filter((_, at) => at % 2 === 1);
  const values = chunks.map((chunk) => Buffer.from(JSON.parse(chunk).result.events[0].kv.value, "base64"));
  assert.deepEqual(
    values.map((value) => value.length),
    sizes,
  );
});

test("large messages of a stream wait for their client, and count as unread", async () => {
  const { client, call } = await watch(Array(8).fill(eventOf(3 << 20)));
  const unread = await settled(() => call.bufferedBytes);
  assert(unread > 4 << 20, `${unread} bytes are unread`);
  assert((await readText(client)).length > 32 << 20);
  assert.equal(call.bufferedBytes, 0);
});

test("when large unread messages use too much memory, the connection with the largest one is closed", async () => {
  const longest = await watch([eventOf(13 << 20)]);
  await settled(() => longest.call.bufferedBytes);
  const other = await watch([eventOf(7 << 20)]);
  assert((await readText(other.client)).length > 8 << 20);
  assert((await readText(longest.client)).length < 13 << 20);
});

for (const protocol of ["HTTP", "WebSockets"])
  test(`unread events over ${protocol} have a total, at which the slowest streams are cut off`, async (t) => {
    const onLimit = t.mock.method(memory, "onLimit");
    const calls: ServerCall[] = [];
    const endings: Promise<unknown>[] = [];
    for (let i = 0; i < 48; i++) {
      const call = new Promise<ServerCall>((resolve) => {
        opened = resolve;
      });
      if (protocol === "HTTP") {
        const sent = request(`http://127.0.0.1:${port}/v3/watch`, { method: "POST", agent: false });
        sent.on("error", () => {}).flushHeaders();
        const body = once(sent, "response").then(([response]) => readText(response));
        endings.push(
          body.then(
            () => true,
            () => false,
          ),
        );
      } else {
        const socket = new WebSocket(`ws://127.0.0.1:${port}/v3/watch`);
        endings.push(once(socket, "close").then(([code]) => code === 1000));
      }
      calls.push(await call);
    }
    // No client can read during this turn.
    const event = eventOf(30_000);
    let canceled = 0;
    for (const call of calls) {
      call.cancellation.listen(() => canceled++);
      for (let i = 0; i < 35; i++) call.send(event);
    }
    const unread = calls.reduce((sum, call) => sum + call.bufferedBytes, 0);
    assert(unread <= memory.limits.responseBytesMax, `${unread} bytes are unread`);
    assert.equal(canceled, 0, "a method was re-entered while it was sending");
    assert.deepEqual(onLimit.mock.calls[0]?.arguments, ["unread-answers"]);
    calls[0]!.end();
    assert.deepEqual(await Promise.all(endings.slice(0, 2)), [false, false]);
    assert(canceled > 0);
    for (const call of calls) call.end();
    assert.equal((await Promise.all(endings)).at(-1), true);
  });

test("a large unary response is a complete message of a WebSocket", async () => {
  const kvs = [{ ...createKeyValue(), value: Buffer.alloc(300_000) }];
  handle = (call) => {
    call.send(encodeRangeResponse({ ...createRangeResponse(), kvs }));
    call.end();
  };
  const socket = new WebSocket(`ws://127.0.0.1:${port}/v3/kv/range`);
  const lengths: number[] = [];
  socket.on("open", () => socket.send("{}"));
  socket.on("message", (data: Buffer) => lengths.push(JSON.parse(data.toString()).kvs[0].value.length));
  await new Promise((resolve) => socket.on("close", resolve));
  assert.deepEqual(lengths, [400_000]);
});

test("a stream takes no more requests while its client does not read the responses", async () => {
  const client = connect(port, "127.0.0.1");
  client.pause();
  client.on("error", () => {});
  const body = "{}".repeat(600);
  client.write(`POST /v3/watch HTTP/1.1\r\nhost: x\r\ncontent-length: ${body.length}\r\n\r\n${body}`);
  const taken = await settled(() => received);
  assert(taken > 0 && taken < 500, `${taken} of 600 requests were taken`);
  client.resume();
  while (received < 600) await new Promise((resolve) => setImmediate(resolve));
  client.destroy();
});

test("when unfinished input needs too much memory, the stalled body is dropped", () => {
  const dropped: string[] = [];
  const limits = {
    account: new InputAccount(() => 100),
    queue: new InputQueue(nodeClock()),
    maxReceiveBytes: 1000,
  };
  const of = (name: string): RequestMessages =>
    new RequestMessages("etcdserverpb.PutRequest", limits, {
      dropped: () => dropped.push(name),
      proceed: () => {},
    });
  const [long, short] = [of("long"), of("short")];
  assert.equal(long.add(Buffer.alloc(80, " ")), undefined);
  assert.equal(short.add(Buffer.alloc(30, " ")), undefined);
  assert.deepEqual(dropped, ["long"]);
  assert.equal(short.add(Buffer.alloc(90, " ")), errors.tooManyRequests);
  assert.equal(limits.account.bytes, 0);
});

test("an unfinished WebSocket message is charged with its fragments, until it is complete or abandoned", async () => {
  const charged = async (isRight: (bytes: number) => boolean): Promise<void> => {
    while (!isRight(memory.unfinished.bytes)) await new Promise((resolve) => setImmediate(resolve));
  };
  const socket = new WebSocket(`ws://127.0.0.1:${port}/v3/watch`);
  await once(socket, "open");
  for (let i = 0; i < 1000; i++) socket.send(" ", { fin: false });
  socket.ping();
  await once(socket, "pong");
  assert(memory.unfinished.bytes >= 1000 * BUFFER_OVERHEAD_BYTES);
  socket.send(" ".repeat(70_000), { fin: true });
  await charged((bytes) => bytes === 0);
  socket.send(" ".repeat(300_000), { fin: false });
  await charged((bytes) => bytes >= 300_000);
  socket.terminate();
  await charged((bytes) => bytes === 0);
});

function webSocket(path: string, protocols: string[], first: string): Promise<unknown[]> {
  return new Promise((resolve, reject) => {
    const socket = new WebSocket(`ws://127.0.0.1:${port}${path}`, protocols);
    const texts: string[] = [];
    socket.on("open", () => socket.send(first));
    socket.on("message", (data: Buffer) => texts.push(data.toString()));
    socket.on("close", (code) => resolve([socket.protocol, code, ...texts]));
    socket.on("error", reject);
  });
}

test("a WebSocket carries requests and responses, and the token in its subprotocol", async () => {
  let token: string | undefined;
  handle = (call) => {
    token = call.metadata("authorization");
    call.send(encodeRangeResponse({ ...createRangeResponse(), count: 5 }));
    call.end();
  };
  assert.deepEqual(await webSocket("/v3/kv/range", ["Bearer", "a.1"], "{}"), [
    "Bearer",
    1000,
    '{"count":"5"}',
  ]);
  assert.equal(token, "Bearer a.1");
  const missing = await webSocket("/v3/nothing", [], "{}");
  assert.deepEqual(missing, ["", 1000, '{"code":5,"message":"Not Found"}']);
});

test("a handshake without a key is rejected as in Go", async () => {
  const client = connect(port, "127.0.0.1");
  client.write("GET /v3/watch HTTP/1.1\r\nhost: x\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n");
  let text = "";
  client.on("data", (chunk: Buffer) => {
    text += chunk.toString();
  });
  await new Promise((resolve) => client.on("close", resolve));
  assert.match(text, /^HTTP\/1\.1 400 Bad Request\r\n[\s\S]*\r\n\r\nBad Request\n$/);
});

for (const protocol of ["a length", "chunks", "a WebSocket"])
  test(`a burst of large requests with ${protocol} is served, although it exceeds the memory for input`, async (t) => {
    const small = new HeldMemory({ unfinishedBytesMax: 16 << 20 });
    // The clients run in this process, so a slow machine must not make them look stalled.
    const clock = { ...nodeClock(), after: () => ({ cancel() {} }) };
    const own = new Gateway({ methods, clock, memory: small, maxReceiveBytes: 1 << 20 });
    const listener = createHttpServer((incoming, response) => own.handle(incoming, response, incoming.url!));
    const url = `//127.0.0.1:${await listenOnLoopback(listener)}/v3/kv/range`;
    t.after(() => {
      own.close();
      listener.closeAllConnections();
      listener.close();
    });
    handle = (call) => {
      call.send(encodeRangeResponse({ ...createRangeResponse(), count: 1 }));
      call.end();
    };
    const body = Buffer.from(JSON.stringify({ key: "A".repeat(1_000_000) }));
    const send = async (): Promise<string> => {
      if (protocol !== "a WebSocket") {
        const headers = protocol === "chunks" ? { "transfer-encoding": "chunked" } : {};
        const sent = request(`http:${url}`, { method: "POST", agent: false, headers }).end(body);
        return await readText((await once(sent, "response"))[0]);
      }
      const socket = new WebSocket(`ws:${url}`);
      await once(socket, "open");
      socket.send(body);
      return String((await Promise.race([once(socket, "message"), once(socket, "close")]))[0]);
    };
    assert.deepEqual(
      new Set(await Promise.all(Array.from({ length: 40 }, send))),
      new Set(['{"count":"1"}']),
    );
  });

test("a client that does not read one large value is closed at the limit for unread responses", async (t) => {
  const kvs = [{ ...createKeyValue(), value: new Uint8Array(10 << 20) }];
  const response = encodeRangeResponse({ ...createRangeResponse(), kvs });
  handle = (call) => {
    // As in a list, whose parts are whole rows.
    call.sendFrom({ totalBytes: response.length, next: () => response, release() {} });
    call.end();
  };
  const limit = new Promise((resolve) => t.mock.method(memory, "onLimit", resolve));
  for (let i = 0; i < 3; i++) {
    const socket = connect(port, "127.0.0.1")
      .pause()
      .on("error", () => {});
    socket.write("POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n{}");
    t.after(() => socket.destroy());
  }
  assert.equal(await limit, "unread-answers");
});
