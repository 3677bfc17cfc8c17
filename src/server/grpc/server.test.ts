// Goal: an independent gRPC client works with our server as with any other. Method: @grpc/grpc-js over
// loopback: unary calls, streams in both directions, errors, deadlines, cancellation, gzip, large messages,
// back-pressure.
import assert from "node:assert/strict";
import { createServer, type Server } from "node:net";
import { after, before, test } from "node:test";
import * as grpc from "@grpc/grpc-js";
import { Code, etcdError } from "../../base/errors.ts";
import { nodeClock } from "../../node/clock.ts";
import { listenOnLoopback } from "../../node/testing/listen.ts";
import type { Method, ServerCall } from "../../ports/call.ts";
import { GrpcServer } from "./server.ts";

const MAX = 2 << 20;
let lastCall: ServerCall | undefined;
let cancelReason = "";
let onCanceled: () => void = () => {};

function unary(handle: (call: ServerCall, message: Uint8Array) => void): Method {
  return { kind: "unary", handle };
}

const methods = new Map<string, Method>([
  [
    "/t.T/Echo",
    unary((call, message) => {
      lastCall = call;
      call.sendCopy(message);
      call.end();
    }),
  ],
  ["/t.T/Fail", unary((call) => call.fail(etcdError(Code.NotFound, "etcdserver: gone 100% ü")))],
  [
    "/t.T/Later",
    unary((call, message) => {
      const copy = message.slice();
      setImmediate(() => {
        call.send(copy);
        call.end();
      });
    }),
  ],
  [
    "/t.T/Never",
    unary((call) => {
      lastCall = call;
      call.cancellation.listen((reason) => {
        cancelReason = reason.message;
        onCanceled();
      });
    }),
  ],
  [
    "/t.T/Count",
    {
      kind: "server-stream",
      handle(call, message) {
        for (let i = 0; i < message[0]!; i++) call.sendShared(Uint8Array.of(i), Uint8Array.of(7, 7));
        call.end();
      },
    },
  ],
  [
    "/t.T/Big",
    {
      kind: "server-stream",
      handle(call, message) {
        const size = Buffer.from(message).readUInt32BE(0);
        let at = 0;
        let wait = false;
        call.sendFrom({
          totalBytes: size,
          next(bytesMax, wake) {
            wait = !wait;
            if (wait) {
              setImmediate(wake);
              return undefined;
            }
            const piece = new Uint8Array(Math.min(bytesMax, size - at)).fill(at & 0xff);
            at += piece.length;
            return piece;
          },
          release() {},
        });
        call.end();
      },
    },
  ],
  [
    "/t.T/Chat",
    {
      kind: "bidi",
      open(call) {
        return {
          message: (bytes) => call.sendCopy(bytes),
          requestsEnded: () => call.end(),
        };
      },
    },
  ],
]);

const clock = nodeClock();
const server = new GrpcServer({
  methods,
  clock,
  maxReceiveBytes: MAX,
  maxConcurrentStreams: 0xffffffff,
  pingLimits: { minTimeMs: 5000, permitWithoutStream: false },
  keepaliveIntervalMs: 7_200_000,
  keepaliveTimeoutMs: 20_000,
  onPlainRequest: undefined,
});
let listener: Server;
let client: grpc.Client;

before(async () => {
  listener = createServer({ allowHalfOpen: true }, (socket) => server.accept(socket, Buffer.alloc(0)));
  const port = await listenOnLoopback(listener);
  client = new grpc.Client(`127.0.0.1:${port}`, grpc.credentials.createInsecure(), {
    "grpc.max_receive_message_length": -1,
    "grpc.max_send_message_length": -1,
  });
});

after(async () => {
  client.close();
  listener.close();
  await server.drain(1000);
});

const identity = (bytes: Buffer): Buffer => bytes;

function call(
  path: string,
  request: Uint8Array,
  metadata = new grpc.Metadata(),
  options: grpc.CallOptions = {},
): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    client.makeUnaryRequest(
      path,
      identity,
      identity,
      Buffer.from(request),
      metadata,
      options,
      (error, reply) => (error === null ? resolve(reply!) : reject(error)),
    );
  });
}

async function failure(promise: Promise<unknown>): Promise<grpc.ServiceError> {
  try {
    await promise;
  } catch (error) {
    return error as grpc.ServiceError;
  }
  throw new Error("the call should have failed");
}

function collect(stream: grpc.ClientReadableStream<Buffer>): Promise<Buffer[]> {
  return new Promise((resolve, reject) => {
    const messages: Buffer[] = [];
    stream.on("data", (message: Buffer) => messages.push(message));
    stream.on("error", reject);
    stream.on("end", () => resolve(messages));
  });
}

test("a unary call responds with its message, of any size up to the limit", async () => {
  for (const size of [0, 1, 100, 5000, 16384, 70_000, MAX]) {
    const request = Buffer.alloc(size, size & 0xff);
    assert.deepEqual(await call("/t.T/Echo", request), request);
  }
});

test("a response sent in a later turn arrives", async () => {
  assert.deepEqual(await call("/t.T/Later", Buffer.from("x")), Buffer.from("x"));
});

test("a thousand concurrent calls each get their own response", async () => {
  const replies = await Promise.all(
    Array.from({ length: 1000 }, (_, i) =>
      call(i % 2 === 0 ? "/t.T/Echo" : "/t.T/Later", Buffer.from(String(i))),
    ),
  );
  assert.deepEqual(
    replies.map(String),
    Array.from({ length: 1000 }, (_, i) => String(i)),
  );
});

test("an error arrives with its code and its exact message", async () => {
  const error = await failure(call("/t.T/Fail", Buffer.alloc(1)));
  assert.equal(error.code, Code.NotFound);
  assert.equal(error.details, "etcdserver: gone 100% ü");
});

test("unknown services, methods and paths get grpc-go's error messages", async () => {
  const cases = [
    ["/x.X/Echo", "unknown service x.X"],
    ["/t.T/Nope", "unknown method Nope for service t.T"],
    ["/nothing", 'malformed method name: "/nothing"'],
  ] as const;
  for (const [path, text] of cases) {
    const error = await failure(call(path, Buffer.alloc(1)));
    assert.equal(error.code, Code.Unimplemented);
    assert.equal(error.details, text);
  }
});

test("a message over the limit is rejected with grpc-go's error", async () => {
  const error = await failure(call("/t.T/Echo", Buffer.alloc(MAX + 1)));
  assert.equal(error.code, Code.ResourceExhausted);
  assert.equal(error.details, `grpc: received message larger than max (${MAX + 1} vs. ${MAX})`);
});

test("gzip requests are read, and a decompression bomb is rejected", async () => {
  const metadata = new grpc.Metadata();
  const options = { "grpc.default_compression_algorithm": 2 };
  const zipped = new grpc.Client(
    client.getChannel().getTarget().replace("dns:", ""),
    grpc.credentials.createInsecure(),
    options,
  );
  const send = (request: Buffer): Promise<Buffer> =>
    new Promise((resolve, reject) => {
      zipped.makeUnaryRequest("/t.T/Echo", identity, identity, request, metadata, (error, reply) =>
        error === null ? resolve(reply!) : reject(error),
      );
    });
  assert.deepEqual(await send(Buffer.alloc(50_000, 5)), Buffer.alloc(50_000, 5));
  const error = await failure(send(Buffer.alloc(MAX + 1)));
  assert.equal(error.code, Code.ResourceExhausted);
  assert.equal(error.details, `grpc: received message after decompression larger than max ${MAX}`);
  zipped.close();
});

test("metadata reaches the method, binary values decoded", async () => {
  const metadata = new grpc.Metadata();
  metadata.set("token", "abc.1");
  metadata.set("blob-bin", Buffer.from([0, 255, 7]));
  await call("/t.T/Echo", Buffer.alloc(1), metadata);
  assert.equal(lastCall!.metadata("token"), "abc.1");
  assert.equal(lastCall!.metadata("blob-bin"), "\x00\xff\x07");
  assert.equal(lastCall!.metadata("absent"), undefined);
  assert.match(lastCall!.peer.remoteAddress, /^127\.0\.0\.1:\d+$/);
});

test("a deadline ends the call on both sides", async () => {
  const told = new Promise<void>((resolve) => {
    onCanceled = resolve;
  });
  // On a busy machine, a short deadline passes before the call has reached the server.
  for (let [millis, before] = [60, lastCall]; lastCall === before; millis *= 2) {
    const options = { deadline: Date.now() + millis };
    const error = await failure(call("/t.T/Never", Buffer.alloc(1), new grpc.Metadata(), options));
    assert.equal(error.code, Code.DeadlineExceeded);
    // A call that is still on its way must not be sent a second time.
    await collect(client.makeServerStreamRequest("/t.T/Count", identity, identity, Buffer.from([1])));
  }
  await told;
  assert.match(cancelReason, /context (deadline exceeded|canceled)/);
  assert.equal(server.deadlines.size, 0);
});

test("cancelling a call cancels its method", async () => {
  const told = new Promise<void>((resolve) => {
    onCanceled = resolve;
  });
  const running = client.makeUnaryRequest("/t.T/Never", identity, identity, Buffer.alloc(1), () => {});
  await call("/t.T/Echo", Buffer.alloc(1));
  running.cancel();
  await told;
  assert.equal(cancelReason, "context canceled");
});

test("a server stream delivers all messages in order", async () => {
  const stream = client.makeServerStreamRequest("/t.T/Count", identity, identity, Buffer.from([200]));
  const messages = await collect(stream);
  assert.deepEqual(
    messages.map((m) => [...m]),
    Array.from({ length: 200 }, (_, i) => [i, 7, 7]),
  );
});

test("a message from a source arrives complete for any chunk and window size", async () => {
  for (const size of [1, 70_000, 3_000_000]) {
    const request = Buffer.alloc(4);
    request.writeUInt32BE(size);
    const [message] = await collect(client.makeServerStreamRequest("/t.T/Big", identity, identity, request));
    assert.equal(message!.length, size);
  }
});

test("a bidirectional stream responds to each message and ends after the half-close", async () => {
  const stream = client.makeBidiStreamRequest("/t.T/Chat", identity, identity);
  const all = collect(stream);
  for (let i = 0; i < 50; i++) stream.write(Buffer.alloc(i * 997, i));
  stream.end();
  const messages = await all;
  assert.deepEqual(
    messages.map((m) => m.length),
    Array.from({ length: 50 }, (_, i) => i * 997),
  );
});

test("after a GOAWAY, a client keeps its running call and opens the next one on a new connection", async () => {
  const chat = client.makeBidiStreamRequest("/t.T/Chat", identity, identity);
  const result = (): Promise<Buffer> => new Promise((resolve) => chat.once("data", resolve));
  const first = result();
  chat.write(Buffer.from("before"));
  assert.equal((await first).toString(), "before");
  server.drainClients();
  assert.equal((await call("/t.T/Echo", Buffer.from("elsewhere"))).toString(), "elsewhere");
  const second = result();
  chat.write(Buffer.from("after"));
  assert.equal((await second).toString(), "after");
  const ended = new Promise((resolve) => chat.once("end", resolve));
  chat.end();
  await ended;
});
