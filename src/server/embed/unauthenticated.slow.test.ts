// Goal: an exception closes only its own connection, unless it affects the replicated state. Method: a real member
// and a dashboard, with exceptions injected into their parsers.
import assert from "node:assert/strict";
import { once } from "node:events";
import { IncomingMessage, ServerResponse } from "node:http";
import { connect } from "node:http2";
import { Socket } from "node:net";
import { test } from "node:test";
import { AssertionError } from "../../base/assert.ts";
import type { Message } from "../../core/raft/message.ts";
import { newReceiver } from "../../member/consensus/receiver.ts";
import { Callers } from "../../member/requests/callers.ts";
import { ChunkedFraming, HeadFraming } from "../../node/http1/framing.ts";
import { FrameReader } from "../../node/http2/frame-reader.ts";
import { boundedLogger, LINES_PER_MINUTE } from "../../node/logger/bounded.ts";
import { Containment } from "../../node/net/containment.ts";
import { InputQueue } from "../../node/net/input-queue.ts";
import { TlsAcceptor } from "../../node/tls/acceptor.ts";
import { TlsContext } from "../../node/tls/context.ts";
import { type Fields, silentLogger } from "../../ports/logger.ts";
import { LocalCall } from "../../service/local-call.ts";
import { Transfers } from "../../tools/dashboard/server/transfers.ts";
import { RequestMessages } from "../gateway/request-messages.ts";
import { message } from "../grpc/testing/wire.ts";
import { PeerMetrics, SENDERS_MAX } from "../peer/peer-metrics.ts";
import { type Headers, http1, http2, type Request, UPGRADE } from "./testing/hostile-input.ts";
import { openMember, type Port, received } from "./testing/open-member.ts";

function post(path: string, body: string | Buffer = "{}", more: Headers = {}): Request {
  const headers = {
    host: "localhost",
    "content-type": "application/json",
    "content-length": `${body.length}`,
    ...more,
  };
  return { method: "POST", path, headers, body: Buffer.from(body) };
}

function planted(): never {
  throw new TypeError("planted");
}

const RANGE = post("/v3/kv/range");
const GRPC = post("/etcdserverpb.KV/Range", message(Buffer.of(10, 1, 97)), {
  "content-type": "application/grpc",
});
const CHUNKED = "POST /v3/kv/range HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n";
const OPENING = http1([{ ...post("/v3/watch", "", UPGRADE), method: "GET" }]);
const FAULTS: readonly (readonly [string, Port, { prototype: object }, string, Buffer])[] = [
  ["before a handshake", "secure", TlsAcceptor, "accept", http2([])],
  ["after a handshake", "secure", TlsContext, "refusal", http2([])],
  ["HTTP/2", "client", FrameReader, "read", http2([])],
  ["HTTP/2 over TLS", "secure", FrameReader, "read", http2([])],
  ["queued input", "client", FrameReader, "read", http2([post("/", "x".repeat(60_000))])],
  ["HTTP/1 head", "client", HeadFraming, "next", http1([post("/version")])],
  ["HTTP/1 chunks", "client", ChunkedFraming, "next", Buffer.from(`${CHUNKED}0\r\n\r\n`)],
  ["HTTP/1", "client", ServerResponse, "writeHead", http1([post("/version")])],
  ["gateway", "client", RequestMessages, "next", http1([RANGE])],
  ["gateway over HTTP/2", "secure", RequestMessages, "next", http2([RANGE])],
  [
    "WebSocket",
    "client",
    RequestMessages,
    "next",
    Buffer.concat([OPENING, Buffer.of(0x81, 0x80, 0, 0, 0, 0)]),
  ],
  ["token", "client", Callers, "identify", http2([GRPC])],
  ["token of the gateway", "client", Callers, "identify", http1([RANGE])],
  ["peer head", "peer", ServerResponse, "writeHead", http1([post("/%")])],
  ["peer body", "peer", IncomingMessage, "isPaused", http1([post("/leases")])],
  ["metrics", "metrics", ServerResponse, "writeHead", http1([post("/metrics")])],
  ["dashboard", "dashboard", Transfers, "begin", http1([post("/api/list")])],
];

test("an exception in any parser closes its connection, is counted, and is logged at a bounded rate", async (t) => {
  const { server, dial, exceptions } = await openMember(t);
  const bystander = dial("client");
  const counted = (port: Port): number => {
    const series = `cairn_connection_exceptions_total{listener="${port === "secure" ? "client" : port}"} `;
    return Number.parseInt(server.metrics.text().split(series)[1]!, 10);
  };
  for (const [name, port, { prototype }, method, bytes] of [
    ...FAULTS,
    ...Array(20).fill(FAULTS.at(-1)),
  ] as typeof FAULTS) {
    const before = counted(port);
    t.mock.method(prototype as Record<string, () => void>, method, planted);
    t.mock.method(InputQueue.prototype, "admits", () => false);
    t.mock.getter(Callers.prototype, "needed", () => true);
    const socket = dial(port);
    socket.write(bytes);
    await received(socket);
    t.mock.reset();
    assert.equal(counted(port), before + 1, name);
  }
  const lines = (await exceptions()).filter((line) => line.includes('"listener":"dashboard"'));
  assert.equal(lines.length, LINES_PER_MINUTE);
  assert.match(lines[0]!, /"remote-addr":"127.0.0.1:\d+".*TypeError: planted/);
  bystander.write(http1([post("/v3/kv/put", '{"key":"YQ=="}', { connection: "close" })]));
  assert.match(await received(bystander), /200 OK/);
});

test("an exception in raft is never contained", async (t) => {
  const { replica } = (await openMember(t)).server.member;
  const receiver = newReceiver(
    replica,
    { receive: planted, reportUnreachable: planted } as never,
    undefined as never,
    { lineage: undefined, tailLost: () => {} },
  );
  const socket = new Socket()
    .on("timeout", () => receiver.reportUnreachable(replica.localId))
    .on("data", () => receiver.receive({ from: 1n } as Message));
  new Containment("peer", silentLogger).accept(socket);
  for (const event of ["data", "timeout"]) assert.throws(() => socket.emit(event), AssertionError);
});

test("a bounded log shortens its fields, and reports how many lines it left out", () => {
  const lines: (Fields | undefined)[] = [];
  let now = 0;
  const logger = boundedLogger({ ...silentLogger, warn: (_, fields) => lines.push(fields) }, () => now);
  for (; now <= 60_000; now += 600) logger.warn("flood", { text: "x".repeat(5000) });
  assert.deepEqual(lines.slice(LINES_PER_MINUTE), [{ text: "x".repeat(4096), "suppressed-lines": 90 }]);
});

test("response headers that quote a large request arrive complete", async (t) => {
  const { ports } = await openMember(t);
  const session = connect(`https://127.0.0.1:${ports.secure}`, { rejectUnauthorized: false });
  const reply = async (headers: Headers) =>
    (await once(session.request(headers).end().resume(), "response"))[0];
  const path = `/${"x".repeat(20_000)}`;
  assert.equal((await reply({ ":path": `/${path}` })).location, path);
  assert.equal((await reply({ ":path": `/${path}${path}` }))[":status"], 414);
  const call = {
    ":method": "POST",
    ":path": `/${"\xff".repeat(5000)}/a`,
    "content-type": "application/grpc",
  };
  assert.equal((await reply(call))["grpc-status"], "12");
  session.destroy();
});

test("requests wait behind a watch, which is canceled when its client disconnects", async (t) => {
  const { server, dial, exceptions } = await openMember(t);
  const { cancel } = LocalCall.prototype;
  await new Promise<void>((resolve) => {
    t.mock.method(
      LocalCall.prototype,
      "cancel",
      function (this: LocalCall, ...reason: Parameters<typeof cancel>) {
        cancel.apply(this, reason);
        resolve();
      },
    );
    const socket = dial("client").once("data", () => socket.end(OPENING));
    socket.write(http1(Array(3).fill(post("/v3/watch", '{"create_request":{"key":"YQ=="}}'))));
  });
  assert.match(server.metrics.text(), /^grpc_server_started_total{grpc_method="Watch".*} 1$/m);
  assert.deepEqual(await exceptions(), []);
});

test("made-up sender ids add a bounded number of series", async (t) => {
  const { metrics, member } = (await openMember(t)).server;
  const peers = new PeerMetrics(metrics, member.replica.localId, () => false);
  for (let id = 0n; id < 1000n; id++) {
    peers.received(id, 1);
    peers.receivedFailures(`127.0.0.1:${id}`);
    peers.snapshotsFrom(`f${id}`);
  }
  assert.equal(new Set(metrics.text().match(/From="[^"]*"/g)).size, SENDERS_MAX + 1);
});
